"""Certifies writes against partial and expression indexes exactly as a node of an earlier feature level does.

Such a node evaluates index expressions under its version of :mod:`exdbsql.schema.base.coercion_rules`. All members must
reach the same outcome (R2), so every entry is certified under the rules of the level that is active at its position.

Queries need the current values, and the index holds these. The few rows with a different old value are also kept in a
second index, which is built on first use.
"""

import weakref
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from exdbsql.engine.mvcc.computed_index import ComputedIndex
from exdbsql.engine.mvcc.keys import same
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.schema.base.coercion_rules import LEVEL_0_RULES
from exdbsql.schema.errors import Error, IntegrityError
from exdbsql.schema.model.table import REPLICATED

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction


def old_violation(store: TableStore, writes: Mapping[Key, Row | None], version: int) -> Error | None:
    """Like `constraints.newest_violation`, under a version of the rules. The caller holds the commit lock."""
    try:
        for index in store.checked_indexes:
            if isinstance(index, ComputedIndex):
                _check(index, writes, version)
            elif (violation := constraints.index_violation(store, index, writes)) is not None:
                return violation
    except Error as error:
        if constraints.newest_violation(store, writes) is None:
            level = 1 if version == LEVEL_0_RULES else 2
            error.hint = (
                f"Until feature level {level} is active, rows must also satisfy the index as older nodes evaluate it."
            )
            if isinstance(error, IntegrityError):
                error.table = None  # ON CONFLICT cannot find the other row, so a retry would not help
        return error
    return None


def depends_on_rules(transaction: "Transaction", version: int) -> bool:
    """Whether earlier rules give a replicated row of the transaction another unique value, or an error."""
    for store in transaction.by_table:
        for index in store.checked_indexes:
            if (
                isinstance(index, ComputedIndex)
                and store.kind is REPLICATED
                and _differ(index, transaction.by_table[store].writes.values(), version)
            ):
                return True
    return False


def _differ(index: ComputedIndex, rows: Iterable[Row | None], version: int) -> bool:
    try:
        for row in filter(None, rows):
            old = index.old_verify[version](row)
            if index.unique and not same(old, index.value_of(row)):
                return True
    except Error:
        return True
    return False


def drop_old_values(store: TableStore) -> None:
    """Stop maintaining the second indexes of a table. The caller holds the commit lock."""
    for index in store.unique_indexes:
        if isinstance(index, ComputedIndex) and index.old_values is not None:
            store.retired.remove(weakref.ref(index.old_values))
            store.adopt_indexes(store.indexes)
            index.old_values = None


def _check(index: ComputedIndex, writes: Mapping[Key, Row | None], version: int) -> None:
    claimed = set()
    for value in map(index.old_verify[version], filter(None, writes.values())):
        if index.unique and not index.is_null(value):
            if value in claimed or _is_taken(index, value, writes, version):
                raise constraints.unique_violation(index.store, index, value)
            claimed.add(value)


def _is_taken(index: ComputedIndex, value: Any, writes: Mapping[Key, Row | None], version: int) -> bool:
    """Whether a row outside `writes` has this value under the old rules."""
    for key in index.keys(value) + _old_values(index, version).keys(value):
        if key not in writes and same(index.old_verify[version](index.store.rows[key]), value):
            return True
    return False


def _old_values(index: ComputedIndex, version: int) -> ComputedIndex:
    if index.old_values is None:
        store = index.store
        index.old_values = index.build_old_values(version)
        store.retired.append(weakref.ref(index.old_values))  # commits maintain it, but no plan can choose it
        store.adopt_indexes(store.indexes)
    return index.old_values
