"""Tests records for NULL, and converts between records, the rows of set-returning functions, and JSON objects."""

from collections.abc import Iterable, Iterator
from typing import Any

from exdbsql.engine.query.library.jsonb_reading import jsonb_to_record, jsonb_to_recordset
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.record import Record, Shape

Rows = list[tuple[Any, ...]]


def has_only_nulls(record: Record | None) -> bool:
    """``record IS NULL``."""
    return record is None or all(value is None for value in record.values)


def has_no_nulls(record: Record | None) -> bool:
    """``record IS NOT NULL``."""
    return record is not None and all(value is not None for value in record.values)


def as_records(shape: Shape, rows: Iterable[tuple[Any, ...]]) -> Rows:
    """Rows of several columns as rows of one record."""
    return [(Record(row, shape),) for row in rows]


def record_fields(shape: Shape, rows: Iterable[tuple[Record | None]]) -> Rows:
    """Rows of one record as rows of its fields, which must have the types of `shape`."""
    return [(None,) * len(shape.attributes) if one is None else _checked(shape, one) for (one,) in rows]


def _checked(shape: Shape, record: Record) -> tuple[Any, ...]:
    if [kind.name for _, kind in record.attributes] != [kind.name for _, kind in shape.attributes]:
        message = "function return row and query-specified return row do not match"
        raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)
    return record.values


def populate_record(shape: Shape, base: Record | None, document: Jsonb | None) -> Record | None:
    """``jsonb_populate_record``: `base` with the fields that the document has."""
    if document is None:
        return base
    return next(_merged(shape, base, [document.root], jsonb_to_record(document, shape.names, shape.types)))


def populate_recordset(shape: Shape, base: Record | None, document: Jsonb | None) -> Rows:
    """``jsonb_populate_recordset``."""
    if document is None:
        return []
    rows = jsonb_to_recordset(document, shape.names, shape.types)
    return [(record,) for record in _merged(shape, base, document.root, rows)]


def _merged(shape: Shape, base: Record | None, objects: Any, rows: Rows) -> Iterator[Record]:
    for members, row in zip(objects, rows, strict=True):
        kept = row if base is None else base.values
        yield shape(*(new if name in members else old for name, new, old in zip(shape.names, row, kept, strict=True)))
