"""Prepared statements: PREPARE, EXECUTE and DEALLOCATE.

The session stores the SQL text under its name. EXECUTE finds the plan in the statement cache, which replans after DDL.
A separate SELECT evaluates the arguments and casts them to the parameters' types. Prepared statements end with the
session.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import zip_longest
from time import time

from exdbsql.commands.context import CommandSession
from exdbsql.commands.placeholders import placeholder_number, with_casts
from exdbsql.commands.syntax.prepared_syntax import (
    Deallocate,
    Execute,
    Prepare,
    read_execute,
)
from exdbsql.common.result import Answer, Shape
from exdbsql.engine.query.functions.conversions import can_assign
from exdbsql.monitoring.query_text import ParameterValues
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.tokens import scan, tokenize
from exdbsql.schema.syntax.parse import is_utility
from exdbsql.schema.types.sql_types import REAL, TEXT, SqlType, array_of
from exdbsql.schema.types.utility_reader import UtilityReader


def run_prepared(session: CommandSession, statement: Prepare | Execute | Deallocate) -> Answer:
    """Carry out one of them.

    Raises:
        ProgrammingError: a name that is taken (42P05) or not there (26000), a wrong number of values (42601).
    """
    known = session.prepared
    match statement:
        case Prepare(name):
            if name in known:
                raise ProgrammingError(
                    f'prepared statement "{name}" already exists', sqlstate=states.DUPLICATE_PREPARED_STATEMENT
                )
            text, planned = session.check_preparable(statement.text, with_casts(statement.text, statement.types))
            inferred = [str((slot.type or TEXT).unconstrained) for slot in planned.statement.slots]
            types = (*statement.types, *inferred[len(statement.types) :])
            known[name] = replace(statement, text=text, parameter_types=types, prepared_at=time())
            return Shape("PREPARE"), None, 0, None
        case Execute(name, arguments):
            found = _known(session, name)
            text = statement.explain + with_casts(found.text, found.types)
            return session.run(text, _values(session, found, arguments) or None)
        case Deallocate(name):
            if name is None:
                known.clear()
                return Shape("DEALLOCATE ALL"), None, 0, None
            _known(session, name)
            del known[name]
    return Shape("DEALLOCATE"), None, 0, None


def executed_query(session: CommandSession, text: str) -> tuple[str, tuple[object, ...] | None]:
    """The query and the values for the EXECUTE in a CREATE TABLE AS."""
    reader = UtilityReader(text, tokenize(text))
    reader.expect("execute")
    statement = read_execute(reader)
    reader.expect_end()
    found = _known(session, statement.name)
    query, values = with_casts(found.text, found.types), _values(session, found, statement.arguments) or None
    if is_utility(query) or session.plan(query, values).shape.kind != "SELECT":
        raise ProgrammingError("prepared statement is not a SELECT", sqlstate=states.WRONG_OBJECT_TYPE)
    return query, values


def _known(session: CommandSession, name: str) -> Prepare:
    found = session.prepared.get(name)
    if found is None:
        raise ProgrammingError(
            f'prepared statement "{name}" does not exist',
            sqlstate=states.UNDEFINED_PREPARED_STATEMENT,
            hint=did_you_mean(name, session.prepared),
        )
    return found


def _values(session: CommandSession, found: Prepare, arguments: tuple[str, ...]) -> tuple[object, ...]:
    used = max(map(placeholder_number, scan(found.text)))
    expected = max(used, len(found.types))
    if expected and expected != len(arguments):
        raise ProgrammingError(
            f'wrong number of parameters for prepared statement "{found.name}"',
            sqlstate=states.SYNTAX_ERROR,
            detail=f"Expected {expected} parameters but got {len(arguments)}.",
        )
    if not arguments:
        return ()
    casts = [a if t is None else f"CAST(({a}) AS {t})" for a, t in zip_longest(arguments, found.types)]
    for at, inferred in _inferred_casts(session, found, casts) if used > len(found.types) else ():
        casts[at] = f"CAST(({arguments[at]}) AS {inferred})"
    shape, rows, _, _ = session.run(ParameterValues("SELECT " + ", ".join(casts)))
    assert rows is not None
    stored = {t.name: t.coerce for t in (REAL, array_of(REAL))}  # a result has reals in their output form
    pairs = zip(shape.columns or (), rows[0], strict=True)
    return tuple(stored[c.type_name](value) if c.type_name in stored else value for c, value in pairs)[: used or None]


def _inferred_casts(session: CommandSession, found: Prepare, arguments: list[str]) -> Iterator[tuple[int, SqlType]]:
    """The position and type of each undeclared parameter whose argument needs an assignment cast.

    Strings are left out, because text is also the type of a parameter that takes any value, as in ``to_jsonb($1)``.
    """
    text, values = with_casts(found.text, found.types), ParameterValues("SELECT " + ", ".join(arguments))
    if is_utility(text):
        return
    slots = session.check_preparable(text, text)[1].statement.slots
    columns = session.check_preparable(values, values)[1].statement.columns or ()
    for at, (slot, column) in enumerate(zip(slots, columns, strict=False)):
        wanted = (slot.type or TEXT).unconstrained
        if (
            at >= len(found.types)
            and not (column.type.is_text or wanted.is_text)
            and column.type != wanted
            and can_assign(column.type, wanted)
        ):
            yield at, wanted
