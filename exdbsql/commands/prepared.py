"""Prepared statements: PREPARE, EXECUTE and DEALLOCATE.

The session stores the SQL text under its name. EXECUTE finds the plan in the statement cache, which replans after DDL.
A separate SELECT evaluates the arguments and casts them to the parameters' types. Prepared statements end with the
session.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field, replace
from itertools import zip_longest
from time import time

from exdbsql.commands.context import CommandSession
from exdbsql.commands.placeholders import placeholder_number, with_casts
from exdbsql.common.result import Answer, Shape
from exdbsql.engine.query.functions.conversions import can_assign
from exdbsql.engine.query.parser.explain_options import read_explain
from exdbsql.monitoring.query_text import ParameterValues
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.tokens import scan, tokenize
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.parse import is_utility
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.sql_types import REAL, TEXT, SqlType, array_of
from exdbsql.schema.types.type_names import is_built_in, read_array_suffix, read_type
from exdbsql.schema.types.utility_reader import UtilityReader


@lazy_dataclass(frozen=True)
class Prepare:
    """PREPARE name (types) AS text.

    Attributes:
        source: the whole statement.
        parameter_types: the declared and inferred types, once the statement is prepared.
        prepared_at: seconds since the epoch.
    """

    name: str
    types: tuple[str, ...]
    text: str
    source: str = field(default="", kw_only=True, compare=False)
    parameter_types: tuple[str, ...] = field(default=(), kw_only=True)
    prepared_at: float = field(default_factory=time, kw_only=True, compare=False)

    @property
    def size_bytes(self) -> int:
        """An estimate of the memory that it keeps."""
        return len(self.name) + len(self.text) + len(self.source)

    @property
    def is_from_sql(self) -> bool:
        """Whether PREPARE made it, and not the Parse message."""
        return type(self) is Prepare


@lazy_dataclass(frozen=True)
class Execute:
    """EXECUTE name (expressions). `explain` is the text of a preceding EXPLAIN with its options."""

    name: str
    arguments: tuple[str, ...]
    explain: str = ""


@lazy_dataclass(frozen=True)
class Deallocate:
    """DEALLOCATE name; None is ALL."""

    name: str | None


def read_prepare(reader: UtilityReader) -> Prepare:
    """What follows PREPARE."""
    if reader.next_is("transaction"):
        raise reader.unsupported("PREPARE TRANSACTION (two-phase commit)")
    name = reader.name("a name")
    types: list[str] = []
    if reader.accept("("):
        while True:
            types.append(_parameter_type(reader))
            if not reader.accept(","):
                break
        reader.expect(")")
    reader.expect("as")
    if reader.key == END:
        raise reader.error(expected="a statement")
    start = reader.start
    while reader.key != END:
        reader.take()
    return Prepare(name, tuple(types), reader.slice(start, reader.end), source=reader.text)


def read_execute(reader: UtilityReader) -> Execute:
    """What follows EXECUTE."""
    name = reader.name("a name")
    if not reader.next_is("("):
        return Execute(name, ())
    reader.take()
    arguments: list[str] = []
    depth, start = 0, reader.start
    while True:
        if reader.key == END:
            raise reader.error(expected="a closing parenthesis")
        token = reader.token()
        assert token is not None
        if depth == 0 and token.is_symbol(",", ")"):
            arguments.append(reader.slice(start, token.start).strip())
            reader.take()
            if token.is_symbol(")"):
                break
            start = reader.start
            continue
        depth += token.is_symbol("(", "[") - token.is_symbol(")", "]")
        reader.take()
    if any(not argument for argument in arguments):
        raise reader.error(expected="a value")
    return Execute(name, tuple(arguments))


def read_explain_execute(reader: UtilityReader) -> Execute | None:
    """What follows EXPLAIN, or None if it explains another statement than EXECUTE."""
    options = read_explain(reader.text)
    assert options is not None
    while reader.key != END and reader.start < options.start:
        reader.take()
    if not reader.accept("execute"):
        return None
    return replace(read_execute(reader), explain=reader.text[: options.start])


def read_deallocate(reader: UtilityReader) -> Deallocate:
    """What follows DEALLOCATE."""
    reader.accept("prepare")
    return Deallocate(None) if reader.accept("all") else Deallocate(reader.name("a name or ALL"))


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


def _parameter_type(reader: UtilityReader) -> str:
    """Consume the name of a type."""
    if reader.accept("pg_catalog"):
        reader.expect(".")
    first = reader.token()
    if first is not None and first.value not in ("double", "pg_catalog") and not is_built_in(first.value):
        reader.dotted_name()  # The cast to it resolves the name.
        read_array_suffix(reader)
        return reader.slice(first.start, reader.end)
    return str(read_type(reader))
