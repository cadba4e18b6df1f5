"""Makes the tables and indexes that a schema change publishes, for the origin, the other nodes and recovery alike."""

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Final, Protocol, cast

from exdbsql.engine.builds.builder import Builder
from exdbsql.engine.ddl.inherited_indexes import Inherited, inherited_indexes
from exdbsql.engine.ddl.snapshot_catalog import mapping_for_any_row
from exdbsql.engine.mvcc.base.derived_rows import without_keys
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.table_build import Conversion, RowsBuild
from exdbsql.engine.mvcc.indexing.index_inputs import may_have_conflicts, read_positions
from exdbsql.engine.mvcc.memory_account import MemoryAccount
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_index import with_companions
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import (
    build_index,
    duplicate_key,
    empty_index,
    rekeyed,
    share_history,
    unique_definitions,
)
from exdbsql.engine.txn.altering.resolved_ddl import TableChange
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.schema.changes.relabelling import former_keys, key_relabelling
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.model.objects.table import REPLICATED, IndexDef, Table
from exdbsql.schema.types.codec import pack

Verifies = Callable[[StoredTable, Dictionary, TableChange], bool]
"""Given a table, the new dictionary and the table's change: whether rows must fit its functional indexes."""


_SPILLED_LOCALLY: Final[Writes] = {}
"""A marker, which is compared by identity. It has no keys, because the new table omits no row."""


def as_unlogged(writes: Collection[Key]) -> Writes:
    """Return what `altered_store` gets for node-local writes in a cluster.

    An entry applies with or without them, so the new table keeps their old rows. If they have spilled, it must be able
    to take their staged batch.
    """
    return _SPILLED_LOCALLY if isinstance(writes, SpilledWrites) else {}


def has_new_index_keys(old: StoredTable, made: Dictionary, change: TableChange) -> bool:
    """Whether a table gets an index that `may_have_conflicts`, or new values for one."""
    table = made.table_by_id(change.table_id)
    sources = () if change.mapping is None else change.mapping.sources
    new_values = {at for at, source in enumerate(sources) if source.is_computed or source.labels is not None}
    return table is not None and any(
        index.name not in old.indexes
        or not _is(old.indexes[index.name], index)
        or not new_values.isdisjoint(read_positions(table, index))
        for index in (*made.indexes_of(table.name), *(unique_definitions(table) if table.has_late_constraints else ()))
        if may_have_conflicts(table, index)
    )


class TableOwner(Protocol):
    """The database state that a new table depends on."""

    head: tuple[int, int]
    memory: MemoryAccount
    in_cluster: bool


def new_store(database: TableOwner, table: Table) -> StoredTable:
    """An empty table for the next version, with the indexes of its constraints."""
    return new_table(table, database.head[0] + 1, sized=database.memory.limit is not None)


def altered_store(
    database: TableOwner,
    old: StoredTable,
    before: Dictionary,
    table: Table,
    made: Dictionary,
    change: TableChange,
    written: Collection[Key],
    builder: Builder,
    verifies: Verifies,
) -> tuple[StoredTable, dict[str, Index]]:
    """Return `old` or the table that replaces it, and its indexes.

    A replacement lacks the keys `written` by the same commit, whose old rows need not fit.

    Raises:
        IntegrityError: rows share a key or a value of a unique index.
        DataError: an index expression fails for a row.
        ProtocolError: a row has no computed values.
    """
    rows_differ = database.in_cluster and table.kind is not REPLICATED  # R2: other nodes have other rows
    may_fail = not rows_differ and verifies(old, made, change)
    mapping = RowMapping.unchanged(table) if change.is_kept else change.mapping
    is_spilled = isinstance(written, SpilledWrites) or written is _SPILLED_LOCALLY
    may_inherit = not change.has_new_keys and old.count() > 0
    inherited = inherited_indexes(old, before, table, made, mapping) if mapping and may_inherit else None
    if change.is_kept:
        renamed = _renamed_indexes(old, table, made, inherited or {})
        return old, indexes_for(old, table, made, renamed, may_fail=may_fail, builder=builder)
    store = new_table(table, database.head[0] + 1, old.storage.disk, sized=database.memory.limit is not None)
    without: Collection[Key] = frozenset() if change.has_new_keys else written if is_spilled else frozenset(written)
    if mapping is None or without:  # The table is complete only with the commit's rows, which get the next version.
        store.changed_at += 1
    store.since = store.changed_at
    store.indexes = {}  # Those of its unique constraints have no entries.
    if not change.has_new_keys:
        share_history(old, store)
    known: dict[str, Index] = {}
    if mapping is None:
        builder = Builder()
    elif inherited is None or (is_spilled and not _takes_batch(store, old, change, inherited, len(written))):
        _fill(store, old, mapping, without, change.has_new_keys, builder)
    else:
        known = _inherit(store, old, made, mapping, without, inherited, builder)
    store.adopt_indexes(indexes_for(store, table, made, known, may_fail=may_fail, builder=builder))
    if mapping is None and table == old.definition and not change.has_new_keys:
        store.follow(old)
    return store, store.indexes


def _takes_batch(store: StoredTable, old: StoredTable, change: TableChange, inherited: Inherited, count: int) -> bool:
    """Whether a replacement should inherit all rows, and let `count` spilled writes overwrite some of them.

    A copy is faster if few rows remain. Row states depend on the overwritten rows, which a commit would not
    see here but its replay would.
    """
    if (mapping := mapping_for_any_row(old, store.definition, change)) is None:  # Unchecked rows may not fit.
        return False
    is_instant = mapping.projection(old.definition) is not None and all(inherited.values())
    is_faster = old.is_on_disk and 2 * count < old.count()
    return is_instant and is_faster and not store.definition.has_row_states and _fits_old_rows(store, old, mapping)


def _fits_old_rows(store: StoredTable, old: StoredTable, mapping: RowMapping) -> bool:
    """Whether the indexes of a replacement compute the old entries of all rows, also of those that no DDL has checked.

    An inherited index relies on NOT NULL.
    """
    before, after = (expanded(one.definition).columns for one in (old, store))
    required = {source.position for column, source in zip(after, mapping.sources, strict=True) if column.not_null}
    indexed = {at for index in old.indexes.values() for at in index.inputs}
    return all(before[at].not_null for at in indexed & required)


def _renamed_indexes(old: StoredTable, table: Table, made: Dictionary, inherited: Inherited) -> dict[str, Index]:
    """The indexes of a kept table that continue under another name."""
    if all(index is None or index.name == name for name, index in inherited.items()):
        return {}
    wanted = [*unique_definitions(table), *with_companions(table, made)]
    staying = {one.name for one in wanted if one.name in old.indexes and _is(old.indexes[one.name], one)}
    return {name: index for name, index in inherited.items() if index and staying.isdisjoint((name, index.name))}


def _inherit(
    store: StoredTable,
    old: StoredTable,
    made: Dictionary,
    mapping: RowMapping,
    without: Collection[Key],
    inherited: Inherited,
    builder: Builder,
) -> dict[str, Index]:
    """Give `store` its rows, and return the indexes that need no build. The build of another needs built rows."""
    table, projection = store.definition, mapping.projection(old.definition)
    inheritance, indexes = store.inherit(old, without), {}
    if projection is not None and all(inherited.values()):
        inheritance.rows(projection)
    else:
        _fill(store, old, mapping, without, False, builder)
    for definition in [*unique_definitions(table), *with_companions(table, made)]:
        if (former := inherited[definition.name]) is not None:
            indexes[definition.name] = empty_index(store, definition, made)
            inheritance.entries(indexes[definition.name], former)
    return indexes


def _fill(
    store: StoredTable,
    old: StoredTable,
    mapping: RowMapping,
    without: Collection[Key],
    has_new_keys: bool,
    builder: Builder,
) -> None:
    before, table = old.definition, store.definition
    is_key_copied = not any(
        mapping.sources[at].is_computed or mapping.sources[at].labels is not None for at in table.key_positions
    )
    keeps_keys = not has_new_keys and is_key_copied
    without_old, without_new = (without, ()) if key_relabelling(before, table) is None else ((), without)

    def convert(rows: dict[Key, Row]) -> dict[Key, Row]:
        converted = mapping.convert(rows, before, table, store.storage.disk)
        return without_keys(dict(converted) if keeps_keys else rekeyed(old, store, converted, None), without_new)

    conversion = Conversion(convert, keeps_keys, partial(duplicate_key, store), without_old, mapping.computed)
    recipe = (
        pack(mapping.sources_to_wire()),
        table.columns,
        table.key_positions,
        len(table.uniques),
        keeps_keys,
        without if isinstance(without, frozenset) else (id(without), len(without)),  # The build keeps the object.
    )
    builder.fill_table(store, old, conversion, recipe)
    may_lack_rows = builder.is_final and mapping.has_computed and cast(RowsBuild, builder.sources[store]).has_omitted
    if may_lack_rows and store.count() + _existing(old, table, without) != old.count():
        raise ProtocolError(f"the new values of table {old.name} are incomplete")


def _existing(old: StoredTable, table: Table, keys: Collection[Key]) -> int:
    return sum(row is not None for row in map(old.newest, former_keys(old.definition, table, keys)))


def indexes_for(
    store: StoredTable,
    table: Table,
    made: Dictionary,
    known: Mapping[str, Index] | None = None,
    *,
    may_fail: bool = True,
    builder: Builder | None = None,
) -> dict[str, Index]:
    """The indexes of a table's constraints and those that the dictionary lists. Missing ones are built."""
    there = {**store.indexes, **(known or {})}
    indexes: dict[str, Index] = {}
    for definition in [*unique_definitions(table), *with_companions(table, made)]:
        found = there.get(definition.name)
        indexes[definition.name] = (
            found
            if found is not None and _is(found, definition)
            else build_index(store, definition, made, may_fail=may_fail, builder=builder)
        )
    return indexes


def _is(index: Index, definition: IndexDef) -> bool:
    if (index.exclusion if isinstance(index, ExclusionIndex) else None) != definition.exclusion:
        return False
    mine = (index.unique, index.definition, index.where, index.nulls_equal, index.method)
    return mine == (
        definition.unique,
        definition.columns,
        definition.where,
        definition.nulls_not_distinct,
        definition.method,
    )
