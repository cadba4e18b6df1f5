"""The privileges for expressions that run without a session: those of indexes, and of an added generated column.

Their calls cannot be checked as they happen. A statement therefore needs the privileges of all calls that can happen.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.definitions.index_routines import reachable
from exdbsql.engine.query.ir.volatility import called_routines
from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.base.tokens import scan
from exdbsql.schema.model.access import Requirement, schema_key
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import referenced_columns
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import note_names
from exdbsql.schema.model.table import Table
from exdbsql.schema.model.table_rules import index_expressions


def index_requirements(dictionary: Dictionary, table: Table, assigned: Collection[str] | None) -> Iterator[Requirement]:
    """The privileges for the index keys of new rows. `assigned` has the columns of an UPDATE."""
    generated = [column.name for column in table.columns if column.generated is not None]
    for index in dictionary.indexes_of(table.name) if dictionary.routines else ():
        for text, _ in index_expressions(index):
            if assigned is None or not {*assigned, *generated}.isdisjoint(referenced_columns(text)):
                yield from expression_requirements(dictionary, table, text)


def expression_requirements(dictionary: Dictionary, table: Table, text: str) -> Iterator[Requirement]:
    """The privileges for an expression over a row. The role "" is the one on whose behalf it runs."""
    called = list(called_routines(stored_expression(text, dictionary, table, ROW_REL, "a definition")[2]))
    yield from (Requirement(routine.key, "EXECUTE", "") for routine in called)
    todo = [("", [one for one in called if not one.is_security_definer])]
    definers = {one.key: one for one in (*called, *_reached(dictionary, called)) if one.is_security_definer}
    todo += [(dictionary.access.acl(key).owner, [one]) for key, one in definers.items()]
    closed = _without_bodies(dictionary, definers.values())
    for role, roots in todo:
        direct = _reached(closed, roots)
        bodies = (one.body for one in (*roots, *direct) if one.body_form == "string")
        words = {bare_name(token.value) for body in bodies for token in scan(body)}
        for routine in _reached(dictionary, roots):
            note_names(routine.name)
            is_named = bare_name(routine.name) in words or "execute" in words  # Dynamic SQL can name any of them.
            if is_named:
                yield Requirement(schema_key(routine.name), "USAGE", role)
            if is_named or any(one.key == routine.key for one in direct):
                yield Requirement(routine.key, "EXECUTE", role)


def _reached(dictionary: Dictionary, roots: Iterable[Routine]) -> list[Routine]:
    return [one for overloads in reachable(dictionary, roots).routines.values() for one in overloads]


def _without_bodies(dictionary: Dictionary, routines: Iterable[Routine]) -> Dictionary:
    """The dictionary in which a search for calls ends at these routines."""
    known = dictionary.routines
    for routine in routines:
        overloads = (replace(one, body="") if one.key == routine.key else one for one in known[routine.name])
        known = known.set(routine.name, tuple(overloads))
    return replace(dictionary, routines=known)
