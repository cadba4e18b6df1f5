"""Estimates the memory of tables and indexes on this node, with the constants of the memory limit."""

from typing import Any

from exdbsql.engine.mvcc.index import OUTSIDE
from exdbsql.engine.mvcc.inverted_index import COMPANION
from exdbsql.engine.mvcc.memory import KEY_ENTRY_BYTES, row_size_function


def table_bytes(transaction: Any, table: str) -> int:
    """The size of a table's rows."""
    store = transaction.table(table)
    size, of_keys = row_size_function(store.definition), KEY_ENTRY_BYTES * len(store.definition.uniques)
    return sum(size(row) - of_keys for row in transaction.rows(store))


def index_bytes(transaction: Any, table: str, index: str | None = None) -> int:
    """The size of one index of a table, or of all."""
    store = transaction.table(table)
    rows, key = list(transaction.rows(store)), store.definition.primary_key
    entries = len(rows) if key is not None and index in (None, key.name) else 0
    postings: int = 0
    for one in store.indexes.values():
        if one.is_inverted or one in store.exclusions:
            postings += one.size() if index in (None, one.name.removesuffix(COMPANION)) else 0
        elif index in (None, one.name) and (key is None or one.name != key.name):
            entries += len(rows) if one.where is None else sum(one.value_of(row) is not OUTSIDE for row in rows)
    return entries * KEY_ENTRY_BYTES + postings
