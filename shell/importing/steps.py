"""The interface between the sources of an import and its loader.

A source never sees the target, and the loader knows no source format.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple

from exdbsql.shell.importing.losses import Loss, Verdict

ENCODING_HINT: Final = "If the file has another encoding, name it, as with --encoding cp1252 for Excel's files."


@dataclass(frozen=True, slots=True)
class Options:
    """The user's choices about reading a source. None means that the source decides."""

    keep_case: bool = False
    format: str | None = None  # of data files: "csv", "jsonl", "parquet" or "excel"
    collation: str | None = None  # "source", or the locale of the text columns
    append: bool = False  # the rows go into existing tables
    table: str | None = None
    encoding: str | None = None
    delimiter: str | None = None
    header: bool | None = None
    quotes: str | None = None  # "double", "backslash" or "none"
    skip_lines: int | None = None
    skip_footer: int | None = None
    pad_rows: bool = False
    sheet: str | None = None
    null: str | None = None
    decimal: Literal[".", ","] | None = None
    date_order: Literal["dmy", "mdy", "ymd"] | None = None
    # SQL types by "column" or "table.column". They replace the inferred or translated types.
    types: Mapping[str, str] = field(default_factory=dict)


class Name(NamedTuple):
    """An unquoted name in the target. Without a schema, the search path decides."""

    schema: str | None
    name: str


@dataclass(frozen=True, slots=True)
class Definition:
    """A statement in the target's dialect. If the target refuses one that is not required, it becomes an `Omission`."""

    subject: str  # for messages, such as `index "by_name"`
    sql: str
    required: bool = False
    fallback: Definition | None = None  # runs if the target refuses `sql`
    schema: str | None = None  # of unqualified names, if the source has changed the search path
    is_confined: bool = False  # `Ownership` keeps it away from what the script has not created.
    changes_rows: bool = False  # It can change rows, so it does not run for existing tables.
    loss: Loss | None = None  # if the target refuses it; by default, its SQL decides


@dataclass(frozen=True, slots=True)
class Omission:
    """A part of the source that does not reach the target, or that behaves differently there."""

    subject: str
    reason: str
    loss: Verdict  # a `Finding`


class Chunk(NamedTuple):
    """Whole rows in COPY's text format and UTF-8."""

    data: bytes
    rows: int


@dataclass(frozen=True, slots=True)
class Table:
    """A table with its rows."""

    name: Name
    create: str  # empty if the source has only the rows
    columns: Sequence[str]  # empty for all columns of an existing table
    # Streams the rows. The argument has the SQL type of each column in the target, which can differ from `create` if
    # the table existed.
    read: Callable[[Sequence[str]], Iterator[Chunk]]
    # Names the place of a row in the source, such as "a.csv, line 7". Rows count from 1. Only errors call it.
    locate: Callable[[int], str]
    # The source's own count, if it is known before reading.
    row_count: int | None = None
    # What follows FROM STDIN in a script. The chunks then have that format, and their `rows` are lines.
    copy_options: str = ""


@dataclass(frozen=True, slots=True)
class Writes:
    """Data in the form of statements, which insert into a table or, without a name, write large objects."""

    name: Name | None
    read: Callable[[], Iterator[Definition]]


Step = Definition | Table | Writes


@dataclass(frozen=True, slots=True)
class Plan:
    """The contents of a source, in the order of loading."""

    before: Sequence[Definition] = ()  # schemas, types, extensions
    tables: Sequence[Table] = ()
    after: Sequence[Definition] = ()  # defaults, checks, indexes, foreign keys, views
    # The next value of the sequence of each table and column.
    next_values: Mapping[tuple[Name, str], int] = field(default_factory=dict)
    omissions: list[Omission] = field(default_factory=list)  # `Table.read` can add more
    # A source in the target's own dialect keeps its order. Its definitions create its tables.
    script: Sequence[Step] = ()
    has_counts: bool = True  # False if a script's statements change rows, so that only the target can count them
    reads_rows: bool = False  # An INSERT has a query, so the tables must be filled in the script's order.
    # The arguments of setval(), by the name of the sequence as SQL. A script also has these calls among its steps.
    positions: Mapping[str, tuple[int, bool]] = field(default_factory=dict)
    large_objects: Sequence[int] = ()
    # The locale by which the source sorts text, or "" if it is unknown. The `binary` columns sort by code point.
    locale: str = "C"
    binary: Collection[tuple[Name, str]] = ()
    caseless: Mapping[Name, Collection[str]] = field(default_factory=dict)  # the columns of views that ignore case
    collation: str = ""  # that the text columns get in the target
    remarks: Sequence[str] = ()  # for the report; unlike omissions, they pass --strict

    def steps(self) -> list[Step]:
        """Returns everything to run, in order. As a step, a `Table` stands only for its rows."""
        creates = [
            Definition(f'table "{table.name.name}"', table.create, required=True)
            for table in self.tables
            if table.create
        ]
        return [*self.before, *creates, *self.tables, *self.after, *self.script]
