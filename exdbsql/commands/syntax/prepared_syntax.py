"""Parses PREPARE, EXECUTE and DEALLOCATE."""

from __future__ import annotations

from dataclasses import field, replace
from time import time

from exdbsql.commands.statement import Control, Independent
from exdbsql.engine.query.parser.explain_options import read_explain
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.type_names import is_built_in, read_array_suffix, read_type
from exdbsql.schema.types.utility_reader import UtilityReader


@lazy_dataclass(frozen=True)
class Prepare(Control):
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
class Execute(Control):
    """EXECUTE name (expressions). `explain` is the text of a preceding EXPLAIN with its options."""

    name: str
    arguments: tuple[str, ...]
    explain: str = ""


@lazy_dataclass(frozen=True)
class Deallocate(Independent):
    """DEALLOCATE name; None is ALL."""

    name: str | None


def read_prepare(reader: UtilityReader) -> Prepare:
    """What follows PREPARE."""
    if reader.next_is("transaction"):
        raise reader.unsupported("PREPARE TRANSACTION (two-phase commit)")
    name = reader.name("a name")
    types = reader.in_parentheses(_parameter_type) if reader.next_is("(") else []
    reader.expect("as")
    return Prepare(name, tuple(types), reader.rest("a statement"), source=reader.text)


def read_execute(reader: UtilityReader) -> Execute:
    """What follows EXECUTE."""
    name = reader.name("a name")
    arguments = reader.in_parentheses(_argument) if reader.next_is("(") else []
    if not all(arguments):
        raise reader.error(expected="a value")
    return Execute(name, tuple(arguments))


def _argument(reader: UtilityReader) -> str:
    start, _ = reader.skip_item()
    if reader.key == END:
        raise reader.error(expected="a closing parenthesis")
    return reader.slice(start, reader.start).strip()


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
