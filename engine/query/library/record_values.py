"""Tests and compares rows, and converts between records, the rows of set-returning functions, and JSON objects."""

from collections.abc import Callable, Iterable
from typing import Any

from exdbsql.engine.query.ir.expressions import COMPARATORS
from exdbsql.engine.query.library.json_records import json_to_record
from exdbsql.engine.query.library.json_texts import json_array_elements, raw_members
from exdbsql.engine.query.library.jsonb_reading import jsonb_array_elements, jsonb_to_record
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.record import Record, Shape

Rows = list[tuple[Any, ...]]


def has_only_nulls(record: Record | None) -> bool:
    """``record IS NULL``."""
    return record is None or all(value is None for value in record.values)


def has_no_nulls(record: Record | None) -> bool:
    """``record IS NOT NULL``."""
    return record is not None and all(value is not None for value in record.values)


def ordered_as(op: str, pairs: tuple[Callable[[], tuple[Any, Any]], ...]) -> bool | None:
    """Whether two rows of one width are in an order (PostgreSQL's manual, section 9.24.5).

    The first pair of values that differ decides, and NULL in it makes the result NULL.
    """
    for pair in yielding(pairs):
        left, right = pair()
        if left is None or right is None:
            return None
        if left != right:
            return COMPARATORS[op](left, right)
    return op.endswith("=")


def with_field(shape: Shape, record: Record | None, at: int, value: Any) -> Record:
    """A record with another value in one field. NULL counts as a record of NULLs."""
    values = (None,) * len(shape.names) if record is None else record.values
    return Record((*values[:at], value, *values[at + 1 :]), shape)


def as_records(shape: Shape, rows: Iterable[tuple[Any, ...]]) -> Rows:
    """Rows of several columns as rows of one record."""
    return [(Record(row, shape),) for row in yielding(rows)]


def record_fields(shape: Shape, rows: Iterable[tuple[Record | None]]) -> Rows:
    """Rows of one record as rows of its fields, which must have the types of `shape`."""
    return [(None,) * len(shape.attributes) if one is None else _checked(shape, one) for (one,) in yielding(rows)]


def _checked(shape: Shape, record: Record) -> tuple[Any, ...]:
    if [kind.name for _, kind in record.attributes] != [kind.name for _, kind in shape.attributes]:
        message = "function return row and query-specified return row do not match"
        raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)
    return record.values


def populate_record(shape: Shape, base: Record | None, document: Jsonb | str | None) -> Record | None:
    """``jsonb_populate_record``, or ``json_populate_record`` for a text: `base` with the fields that the document has."""
    if document is None:
        return base
    if isinstance(document, Jsonb):
        (row,) = jsonb_to_record(document, shape.names, shape.types)
    else:
        (row,) = json_to_record(document, shape.names, shape.types)
    return shape(*row) if base is None else _with_defaults(shape(*row), base, document)


def _with_defaults(record: Record, base: Record, document: Any) -> Record:
    """`record` with the fields of `base` that an object lacks, also in nested rows.

    The object is the text of json, a jsonb value, or a member of one.
    """
    is_text = isinstance(document, str)
    members = dict(raw_members(document)) if is_text else document.root if isinstance(document, Jsonb) else document

    def field(name: str, new: Any, old: Any) -> Any:
        if name not in members:
            return old
        member = members[name]
        is_object = member.startswith("{") if is_text else not isinstance(member, str)
        is_nested = isinstance(new, Record) and isinstance(old, Record) and is_object
        return _with_defaults(new, old, member) if is_nested else new

    return record.shape(*map(field, record.names, record.values, base.values))


def populate_recordset(shape: Shape, base: Record | None, document: Jsonb | str | None) -> Rows:
    """``jsonb_populate_recordset`` or ``json_populate_recordset``."""
    if document is None:
        return []
    objects = jsonb_array_elements(document) if isinstance(document, Jsonb) else json_array_elements(document)
    return [(populate_record(shape, base, one),) for (one,) in objects if not preempted or give_way()]
