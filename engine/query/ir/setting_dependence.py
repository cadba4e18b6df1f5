"""Finds the expressions that read settings, and the statements that may change them. The current role counts as one.

If a statement changes settings, its folded constants, stable calls and caches of correlated subqueries last only until
the next change. An uncorrelated subquery still runs once.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import Call
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.statements import BoundStatement, SettingChanges
from exdbsql.engine.query.ir.volatility import called_routines, evaluated_parts
from exdbsql.engine.query.ir.zone_dependence import reads_style
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import note_names

IN_SESSION: Final = "in_session"
"""The name of an optional last entry in `Call.names`. Unlike the first entry, it uses the session's current search
path and role, and not those of the plan."""

_SETTERS: Final = frozenset(("set_config", "set_limit"))


def reads_settings(value: Any) -> bool:
    """Whether a plan or an expression may give another result under other settings."""
    return any(type(part) is Call and _reads(part) for part in walk(value))


def calls_setter(value: Any) -> bool:
    """Whether a plan or an expression itself calls a function such as ``set_config``."""
    return any(type(part) is Call and part.name in _SETTERS for part in walk(value))


def with_session_names(call: Call) -> Call:
    """The call with its `IN_SESSION` function, if it has one."""
    if call.names and call.names[-1][0] == IN_SESSION:
        return replace(call, names=((call.names[0][0], call.names[-1][1]),), volatility="stable")
    return call


def _reads(call: Call) -> bool:
    call = with_session_names(call)
    if call.routine is not None:
        return call.routine.routine.volatility != "immutable"
    return call.volatility != "volatile" and (
        call.volatility == "stable" or "txn" in call.template or reads_style(call)
    )


def setting_changes(bound: BoundStatement, dictionary: Dictionary) -> SettingChanges:
    """Classify a statement. Its plan then depends on the routines that were examined."""
    parts = evaluated_parts(bound)
    if calls_setter(parts):
        return "expected"
    if not dictionary.routines:
        return "none"
    routines = list(called_routines(parts))
    firings = [change.row.firing for change in bound.changes if change.row.firing]
    triggers = [trigger for one in firings for table in (one.own, *one.reached) for trigger, _ in table.triggers]
    early = {trigger.function for trigger in triggers if trigger.timing != "AFTER"}
    if _reaches_setter(dictionary, early | {one.name for one in routines}):
        return "expected"
    return "possible" if early or any(one.volatility == "volatile" for one in routines) else "none"


def _reaches_setter(dictionary: Dictionary, names: set[str]) -> bool:
    """Follow the calls of routines, to any overload in any schema."""
    seen: set[str] = set()
    while names:
        seen |= names
        note_names(*names)
        called = {call for name in names for one in dictionary.routines.get(name, ()) for call in _calls(one.body)}
        if called & _SETTERS:
            return True
        names = {name for name in dictionary.routines if bare_name(name) in called} - seen
    return False


@text_cache(256)
def _calls(body: str) -> frozenset[str]:
    """The names that a body may call, or only ``set_config`` if it has a SET, RESET or EXECUTE."""
    found, previous = set(), ";"
    with suppress(Error):  # A call of the routine reports it.
        for token in scan(body):
            if token.is_symbol("("):
                found.add(previous)
            elif token.is_word("set", "reset", "execute") and previous in (";", "begin", "then", "else", "loop"):
                return frozenset({"set_config"})
            previous = token.value
    return frozenset(found)
