"""Statement results for local and remote sessions.

On the hot path, ``run`` returns an :data:`Answer`: a tuple of a :class:`Shape` and the outcome. The shape is cached
with the statement. :class:`Result` holds the same data in named fields, for applications and the shell.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType

Row = tuple[Any, ...]
Parameters = Sequence[Any] | dict[str, Any] | None
"""Values for the placeholders of a statement: a sequence for `?` and `$1`, a mapping for `:name`."""


@dataclass(frozen=True, slots=True)
class ColumnInfo:
    """A column of a result: its name, and its type by the name that PostgreSQL gives it, with the type's sizes."""

    name: str
    type_name: str
    size: int | None = None
    precision: int | None = None
    scale: int | None = None
    sql_type: SqlType | None = field(default=None, compare=False, repr=False)
    """The exact type, if the statement was planned in this process."""
    origin: tuple[int, int] | None = field(default=None, compare=False, repr=False)
    """Likewise, the OID of the table or view and the number of the column that the result column repeats."""
    collation: str | None = field(default=None, compare=False, repr=False)
    """Likewise, its collation."""
    domain: Domain | None = field(default=None, compare=False, repr=False)
    """Likewise, its domain."""

    @property
    def description(self) -> tuple[str, str, None, int | None, int | None, int | None, None]:
        """PEP 249's seven items. Whether a result may hold NULL is not known, and says so with None."""
        return (self.name, bare_name(self.type_name), None, self.size, self.precision, self.scale, None)


class Shape:
    """The part of an answer that does not change between runs of a statement.

    Attributes:
        kind: the statement's first word or words, as the command tag shows them.
        columns: the result's columns, or None for a statement that gives no rows.
        named_types: the types of all columns if one contains a type such as regclass, and else none.
        typed_positions: the positions of the columns that hold a `NamedOid`, a `TypedValue` or an array of the latter.
    """

    __slots__ = ("columns", "description", "kind", "named_types", "typed_positions")

    def __init__(self, kind: str, columns: tuple[ColumnInfo, ...] | None = None) -> None:
        self.kind = kind
        self.columns = columns
        self.description = None if columns is None else [column.description for column in columns]
        types = [column.sql_type for column in columns or ()]
        self.named_types = types if any(t and t.names_objects for t in types) else []
        self.typed_positions = tuple(
            at
            for at, column in enumerate(columns or ())
            if TYPES.in_folder(column.type_name.removesuffix("[]"))
            or (column.sql_type and column.sql_type.is_oid_alias)
        )

    def tag(self, count: int) -> str:
        """PostgreSQL's command tag: ``SELECT 3``, ``INSERT 0 1``, ``UPDATE 2``, ``CREATE TABLE``."""
        if self.kind == "INSERT":
            return f"INSERT 0 {count}"
        if self.kind in _COUNTED:
            return f"{self.kind} {count}"
        return self.kind


_COUNTED = frozenset(
    {"SELECT", "UPDATE", "DELETE", "MERGE", "SCATTER", "GATHER", "EVICT", "QUARANTINE", "COPY", "FETCH", "MOVE"}
)

NextPage = Callable[[], list[Row] | None]
"""Gives the next rows of a result that did not come whole, and None after the last."""

Answer = tuple[Shape, list[Row] | None, int, NextPage | None]
"""Shape, rows (None where the statement gives none), row count (-1: not known), and how to get more rows."""


@dataclass(frozen=True, slots=True)
class Result:
    """The complete result of a statement.

    Attributes:
        columns: names and types, or None if the statement has no result set.
        rows: all rows as tuples.
        rowcount: the number of rows returned or changed; 0 for other statements.
        tag: PostgreSQL's command tag.
        notices: the server's notices, one line each.
    """

    columns: tuple[ColumnInfo, ...] | None
    rows: list[Row]
    rowcount: int
    tag: str
    notices: tuple[str, ...] = field(default=())


def result_of(answer: Answer, notices: tuple[str, ...] = ()) -> Result:
    """Name the parts of an answer, and fetch what has not come yet."""
    shape, rows, count, next_page = answer
    whole = rows or []
    while next_page is not None and (page := next_page()) is not None:
        whole = whole + page
    if shape.columns is not None and count < 0:
        count = len(whole)
    return Result(shape.columns, whole, max(count, 0), shape.tag(max(count, 0)), notices)
