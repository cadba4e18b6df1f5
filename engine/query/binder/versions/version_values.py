"""What :mod:`.version_flow` knows about a value: the cells that it comes from, also within records and documents."""

import re
from collections.abc import Callable, Iterable, Sequence
from functools import reduce
from typing import Final, NamedTuple

from exdbsql.engine.query.binder.versions.row_identity import XMIN, Cell, Row
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.schema.types.sql_types import SqlType

TRANSACTION: Final = Cell(Row("", ()), XMIN)
"""A transaction ID counts as the version of a row that is no other row."""


class Trace(NamedTuple):
    """A cell that a value comes from. `path` leads to its field in a record."""

    cell: Cell
    path: tuple[int, ...] = ()


Value = frozenset[Trace]
NOTHING: Final[Value] = frozenset()


def record(fields: Iterable[Value]) -> Value:
    """The value of a row."""
    return frozenset(Trace(cell, (at, *path)) for at, value in enumerate(fields) for cell, path in value)


def field(value: Value, at: int) -> Value:
    """One field of a `record`."""
    return frozenset(Trace(cell, path[1:]) for cell, path in value if path[:1] == (at,))


def versions(*values: Value) -> set[Row]:
    """The rows whose ``xmin`` is in some values."""
    return {cell.row for value in values for cell, _ in value if cell.column == XMIN and cell != TRANSACTION}


class _Member(NamedTuple):
    """Replaces the column of a cell in a JSON document. A version thus limits nothing until it is extracted."""

    key: str | None  # None for any element of an array
    trace: Trace


def nested(key: str | None, value: Value) -> Value:
    """A JSON object or array with one member."""
    return frozenset(Trace(Cell(one.cell.row, _Member(key, one))) for one in value)


def _member(value: Value, key: str | None) -> Value:
    members = (cell.column for cell, _ in value if isinstance(cell.column, _Member))
    return frozenset(one.trace for one in members if one.key in (key, None))


def as_document(value: Value, kind: SqlType) -> Value:
    """A value after ``to_jsonb``."""
    if kind.element is not None:
        return nested(None, as_document(value, kind.element))
    parts = [nested(name, as_document(field(value, at), one)) for at, (name, one) in enumerate(kind.attributes or ())]
    return NOTHING.union(*parts) if kind.is_record else value


def json_result(call: Call, args: Sequence[Value], constant: Callable[[Expr], str | None]) -> Value:
    """The result of a function that takes or returns JSON. Only constant keys are followed."""
    parts = [as_document(value, arg.known_type) for value, arg in zip(args, call.args, strict=True)]
    match re.sub("^jsonb?_|_text$", "", call.name):
        case "to_json" | "to_jsonb" | "row_to_json" | "array_to_json" | "json" | "-" | "#-" | "set" | "strip_nulls":
            return parts[0]
        case "||":
            return NOTHING.union(*parts)
        case "build_object":
            return NOTHING.union(*map(nested, (constant(key) or "" for key in call.args[::2]), parts[1::2]))
        case "build_array":
            return NOTHING.union(*(nested(str(at), one) for at, one in enumerate(parts)))
        case "array_elements":
            return _member(parts[0], None)
        case "->" | "->>" | "extract_path":
            return reduce(_member, map(constant, call.args[1:]), parts[0])
        case "#>" | "#>>" | "path_query" | "path_query_first":
            keys = re.findall(r'[^{}\[\],.$" ]+', constant(call.args[1]) or "")
            return reduce(_member, keys, parts[0])
        case "to_record" | "to_recordset" | "populate_record" | "populate_recordset" as function:
            document = _member(parts[-1], None) if function.endswith("set") else parts[-1]
            names = dict(call.names).get("record_names") or dict(call.known_type.attributes or ())
            return record(_member(document, name) for name in names)
    return NOTHING
