"""Makes the tables and indexes that a schema change publishes, for the origin, the other nodes and recovery alike."""

from collections.abc import Collection, Mapping
from typing import Protocol

from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.reservations import Reservations
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dots
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.rebuilds import build_index, rebuilt, unique_definitions
from exdbsql.engine.txn.resolved_ddl import TableChange
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import IndexDef, Table


class StoreOwner(Protocol):
    """The database state that a new table depends on."""

    head: tuple[int, int]
    memory_limit: int | None


def new_store(database: StoreOwner, table: Table) -> TableStore:
    """An empty table for the next version, with the indexes of its constraints."""
    return TableStore(table, database.head[0] + 1, sized=database.memory_limit is not None)


def rewritten_store(
    database: StoreOwner,
    old: TableStore,
    table: Table,
    made: Dictionary,
    change: TableChange,
    written: Collection[Key],
    *,
    may_fail: bool,
) -> TableStore:
    """The table that replaces `old`. It lacks the keys `written` by the same commit, whose old rows need not fit.

    Raises:
        IntegrityError, DataError: as `added_index`.
    """
    rows: Mapping[Key, Row] = {}
    if change.mapping is not None:
        rows = old.rows if change.has_new_keys else not_written(old, written)
        rows = change.mapping.convert(rows, old.definition, table)
    store = rebuilt(old, table, made, rows, database.head[0] + 1, may_fail=may_fail)
    if change.has_new_keys:  # even if they have the types of the old ones
        store.touched, store.reserved = {}, Reservations()
        store.distributed = None if old.distributed is None else Dots()
    return store


def not_written(store: TableStore, written: Collection[Key]) -> Mapping[Key, Row]:
    """The rows that a commit leaves alone."""
    return {key: row for key, row in store.rows.items() if key not in written} if written else store.rows


def added_index(
    database: StoreOwner, store: TableStore, definition: IndexDef, made: Dictionary, *, may_fail: bool
) -> Index:
    """A new index for a table that keeps its rows.

    Raises:
        IntegrityError: it is unique and rows share a value.
        DataError: `may_fail`, and its expression fails for a row. Otherwise that row stays out of the index.
    """
    return build_index(store, definition, made, may_fail=may_fail)


def indexes_for(
    database: StoreOwner,
    store: TableStore,
    table: Table,
    made: Dictionary,
    known: Mapping[str, Index] | None = None,
    *,
    may_fail: bool = True,
) -> dict[str, Index]:
    """The indexes of a table's constraints and those that the dictionary lists. Missing ones are built."""
    there = {**store.indexes, **(known or {})}
    indexes: dict[str, Index] = {}
    for definition in [*unique_definitions(table), *made.indexes_of(table.name)]:
        found = there.get(definition.name)
        indexes[definition.name] = (
            found
            if found is not None and _is(found, definition)
            else added_index(database, store, definition, made, may_fail=may_fail)
        )
    return indexes


def _is(index: Index, definition: IndexDef) -> bool:
    mine = (index.unique, index.definition, index.where, index.nulls_equal)
    return mine == (definition.unique, definition.columns, definition.where, definition.nulls_not_distinct)
