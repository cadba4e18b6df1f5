"""Tests what a trusted sender has already tested: the types of values, the keys, and the constraints on single rows."""

from collections.abc import Sequence
from operator import is_
from typing import Any, Final

from exdbsql.engine.distributed.sites.rights import is_row_error, row_of_key
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.txn.integrity.constraints import partition_violation
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import DataError, Error, ProtocolError
from exdbsql.schema.types.codec import is_identical
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.sql_types import SqlType

_ROW_IDS: Final = range(1 << 102)


def checked_keys(store: StoredTable, keys: Sequence[Key], rows: Sequence[Row | None]) -> Sequence[Key]:
    """Return the keys in their stored form. Raises ProtocolError for changes that no table of this definition has."""
    table = store.definition
    try:
        whole: Any = (
            rows
            if all(rows)
            else [row if type(row) is tuple else row_of_key(table, key) for key, row in zip(keys, rows, strict=True)]
        )
        columns = list(zip(*whole, strict=True))
        is_valid = all(_are_stored(one.type, values) for one, values in zip(table.columns, columns, strict=True))
        if store.key_of is None:
            is_valid &= all(
                key in _ROW_IDS if type(key) is int else type(key) is tuple and encode_key(key) for key in keys
            )
        else:
            is_valid &= not any(None in columns[at] for at in table.key_positions)
            keys = list(map(store.key_of, whole))
        if is_valid and len(set(keys)) == len(keys):
            return keys
    except (Error, ValueError, TypeError, LookupError, AttributeError, ArithmeticError):
        pass
    raise ProtocolError(f"received a row that does not fit the columns of table {store.name}")


def _needs_parsing(kind: SqlType, values: Sequence[Any]) -> bool:
    """Whether a text or tuple stands for a value that can have numbers. Converting it could take any time."""
    if not (kind.is_array or kind.attributes or kind.subtype or kind.name in ("numeric", "jsonb")):
        return False
    if not {str, bytes, tuple}.isdisjoint(map(type, values)):
        return True
    if kind.element is not None:
        return _needs_parsing(kind.element, [part for one in values if one is not None for part in one.elements])
    fields = enumerate(kind.attributes or ())
    return any(
        _needs_parsing(field, [one.values[at] for one in values if one is not None]) for at, (_, field) in fields
    )


def _are_stored(kind: SqlType, values: Sequence[Any]) -> bool:
    if _needs_parsing(kind, values):
        return False
    converted = tuple(map(kind.coerce, values))
    is_nested = kind.is_json or not (kind.exact or kind.is_numeric or kind.is_temporal)
    if is_nested:  # The conversion does not look into all of its parts.
        for value in filter(None, values):
            kind.format(value)
    if all(map(is_, converted, values)):
        return True
    if kind.is_numeric:  # This is faster than encoding them.
        return [*map(repr, converted)] == [*map(repr, values)]
    if is_identical(converted, tuple(values)):
        return True
    # The text of a tsquery loses redundant grouping when it is read again.
    return "tsquery" in (one.name for one in kind.scalar_types) and [*map(type, converted)] == [*map(type, values)]


def violations(
    store: StoredTable, view: Transaction, keys: Sequence[Key], rows: Sequence[Row | None]
) -> dict[Key, Error]:
    """Return the errors of an INSERT for NOT NULL, CHECK, generated columns and partition bounds."""
    accepted, errors = view.row_rules(store).accepted, dict[Key, Error]()
    is_in_bounds = admits(view.dictionary, store.name) if store.definition.partition_of else None
    for key, row in zip(keys, rows, strict=True):
        try:
            if row is None:
                continue
            if (made := accepted(row, view)) is not row and not is_identical(made, row):
                raise DataError(f'a generated column of table "{store.name}" has a wrong value')
            if is_in_bounds is not None and not is_in_bounds(row):
                partition_violation(store.name)
        except Error as error:
            if not is_row_error(error):
                raise
            errors[key] = error.with_traceback(None)
    return errors
