"""Rebuilds a table with different columns, keys or constraints.

The new table is a copy, or inherits rows and entries (:mod:`exdbsql.engine.ddl.stores`). Readers of the old table are
unaffected. Its writers fail at commit, because their rows may not fit the new definition. The new table has only the
newest rows, so older snapshots must not read it (`Transaction.check_tables`).

It shares the certification history and keeps the dots of a DISTRIBUTED table. Both are reset if the key changes.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from exdbsql.engine.builds.builder import Builder, Builds
from exdbsql.engine.mvcc.base.derived_rows import Convert, Rows, disk_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import FixedRows
from exdbsql.engine.mvcc.builds.slices import row_slices
from exdbsql.engine.mvcc.builds.table_build import Conversion
from exdbsql.engine.mvcc.places import new_table, place_on_disk
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.spill.value_check import ValueCheck
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex, make_index
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.inverted_index import make_inverted_index, with_companions
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import index_value_text
from exdbsql.schema.changes.relabelling import key_relabelling
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED, IndexDef, Table, UniqueKey
from exdbsql.schema.sqlstate import EXCLUSION_VIOLATION, UNIQUE_VIOLATION
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.nested_types import converts_to
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.wider_types import includes
from exdbsql.schema.versioning.overrides import active_overrides, overriding

RowChange = Callable[[Row], Row]


def build_index(
    store: StoredTable,
    definition: IndexDef,
    dictionary: Dictionary,
    *,
    may_fail: bool = True,
    builder: Builder | None = None,
) -> Index:
    """A new index over the rows of a table, not part of it yet.

    Args:
        store: the table.
        definition: of the index.
        dictionary: where its expressions stand.
        may_fail: whether an expression that fails for a row is an error.
        builder: supplies the entries. By default they are built now.

    Raises:
        IntegrityError: it is unique and rows share a value.
        DataError: its expression fails for a row.
    """
    index = empty_index(store, definition, dictionary)
    recipe = _index_recipe(store.definition, definition, dictionary)
    (builder or Builder()).fill_index(index, recipe, partial(_duplicate, index), may_fail=may_fail)
    if index.is_computed and not compiles_current_values():
        with overriding(None):  # the overrides decide whether the index exists; queries need its current values
            index = empty_index(store, definition, dictionary)
            Builder().fill_index(index, recipe, None, may_fail=False)
    return index


def compiles_current_values() -> bool:
    """Whether an index that is compiled now computes the values that queries look for."""
    return active_overrides() is None


def empty_index(store: StoredTable, definition: IndexDef, dictionary: Dictionary) -> Index:
    """An index of any kind without entries, not part of the table yet."""
    if definition.exclusion is not None:
        compile = partial(compiler().index_function, store.definition, definition, dictionary)
        index: Index = ExclusionIndex(store, definition, compile)
    else:
        index = make_inverted_index(store, definition, dictionary) or make_index(store, definition, dictionary)
    if isinstance(index, ComputedIndex):
        index.recipe = _index_recipe(store.definition, definition, dictionary)
    return index


def _index_recipe(table: Table, definition: IndexDef, dictionary: Dictionary) -> object:
    """Return all that determines the entries of an index, besides the rows."""
    columns = [column if column.default is None else replace(column, default=None) for column in table.columns]
    return (
        definition,
        columns,
        table.key_positions,
        None if definition.is_plain else dictionary.types,
        active_overrides(),
    )


def same_key(before: Table, after: Table, *, or_wider: bool = False) -> bool:
    """Whether rows keep their keys: the same columns, by name and type, or hidden row ids in both."""
    if before.primary_key is None or after.primary_key is None:
        return before.primary_key is None and after.primary_key is None
    old = [before.columns[at].type for at in before.key_positions]
    new = [after.columns[at].type for at in after.key_positions]
    return len(old) == len(new) and all(
        a == b or has_labels_of(b, a) or (or_wider and includes(b, a)) for a, b in zip(old, new, strict=True)
    )


def has_labels_of(new: SqlType, old: SqlType) -> bool:
    """Whether an enum type has all labels of another: they are equal, whatever their places.

    A composite type must have the same fields, whatever their names.
    """
    if old.is_composite:
        return converts_to(old, new) and len(old.scalar_types) == len(new.scalar_types)
    return old.labels is not None and new.labels is not None and set(old.labels) <= set(new.labels)


def rebuilt(
    old: StoredTable,
    definition: Table,
    dictionary: Dictionary,
    rows: Mapping[Key, Row],
    version: int,
    change: RowChange | None = None,
    *,
    may_fail: bool = True,
) -> StoredTable:
    """Build a table for `definition` from `rows` of `old`, converted by `change`. See `build_index` for `may_fail`.

    Raises:
        IntegrityError: two rows would share a key or a unique value.
    """
    store = new_table(definition, version, sized=old.size_of is not None)
    builder, store.indexes = Builder(), {}
    fill_rekeyed(builder, old, store, rows, partial(rekeyed, old, store, change=change))
    store.since = version
    if same_key(old.definition, definition):
        share_history(old, store)
    wanted = [*unique_definitions(definition), *with_companions(definition, dictionary)]
    store.adopt_indexes(
        {index.name: build_index(store, index, dictionary, may_fail=may_fail, builder=builder) for index in wanted}
    )
    return store


def fill_rekeyed(builder: Builder, old: StoredTable, store: StoredTable, rows: Rows, convert: Convert) -> None:
    """Give a new table without indexes the converted `rows` of `old`. If they stream from disk, it is on disk too."""
    if (disk := disk_of(rows)) is not None:
        place_on_disk(store, disk)
    keeps_keys = store.key_of is None and old.key_of is None
    builder.fill_table(store, FixedRows(rows), Conversion(convert, keeps_keys, partial(duplicate_key, store)), None)


def verify_rows(
    table: Table, rows: Rows, indexes: list[IndexDef], dictionary: Dictionary, builds: Builds, *, may_fail: bool = True
) -> None:
    """Raise the errors of `build_index` for fixed rows under any keys. `builds` receives the progress."""
    store, disk = new_table(table, 0), disk_of(rows)
    if disk is None:
        store.storage.load(rows)
        for definition in indexes:
            build_index(store, definition, dictionary, may_fail=may_fail, builder=Builder(builds))
    elif may_fail:  # Otherwise no index is a constraint.
        for index in [empty_index(store, definition, dictionary) for definition in indexes]:
            check, done = ValueCheck(index, disk), 0
            for keys, some in row_slices(rows):
                builds.job.report(f"building index {index.name}", done := done + len(keys), len(rows))
                check.add(keys, list(map(index.verify, some)), partial(_refuse, index))


def _refuse(index: Index, value: Any) -> None:
    raise _duplicate(index, value)


def share_history(old: StoredTable, store: StoredTable) -> None:
    """Give the successor of a table what is recorded about its keys, which stay the same."""
    store.touched, store.distributed, store.reserved = old.touched, old.distributed, old.reserved


def unique_definitions(table: Table) -> list[IndexDef]:
    """The indexes of a table's UNIQUE constraints."""
    return [key_definition(table, key) for key in table.uniques]


def key_definition(table: Table, key: UniqueKey) -> IndexDef:
    """The index that checks a UNIQUE or PRIMARY KEY constraint."""
    columns = table.key_parts(key)
    return IndexDef(key.name, table.name, columns, unique=True, nulls_not_distinct=key.nulls_not_distinct)


def rekeyed(old: StoredTable, store: StoredTable, rows: Mapping[Key, Row], change: RowChange | None) -> dict[Key, Row]:
    """The rows of `old`, changed, under the keys that `store` gives them.

    Raises:
        IntegrityError: two of them get the same key.
    """
    if store.key_of is None and old.key_of is None:
        return dict(rows) if change is None else {key: change(row) for key, row in rows.items()}
    changed = list(rows.values()) if change is None else list(map(change, rows.values()))
    if store.key_of is None:
        return dict(zip(map(row_id_of_key, rows), changed, strict=True))
    key_of = store.key_of
    made = {key_of(row): row for row in changed}  # a single call into C would keep the GIL
    if len(made) < len(changed):
        raise duplicate_key(store, Counter(map(store.key_of, changed)).most_common(1)[0][0])
    return made


def loses_key(old: StoredTable, store: StoredTable) -> bool:
    """Whether the primary keys of `old` become row ids in `store`. A cluster changes no node-local key otherwise."""
    return old.key_of is not None and store.key_of is None


def key_change(old: StoredTable, store: StoredTable) -> Callable[[Key], Key] | None:
    """The function that gives a key of `old` its form in `store`. None if the keys stay as they are, or are all new."""
    if loses_key(old, store):
        return row_id_of_key
    return key_relabelling(old.definition, store.definition) if takes_writes(old, store) else None


def takes_writes(old: StoredTable, store: StoredTable) -> bool:
    """Whether `moved_writes` can tell which rows of `store` the pending writes to `old` mean."""
    return same_key(old.definition, store.definition, or_wider=old.kind is not REPLICATED) or loses_key(old, store)


def moved_writes(
    old: StoredTable, store: StoredTable, writes: Mapping[Key, Row | None], change: RowChange | None
) -> Mapping[Key, Row | None]:
    """Convert pending writes to `old` for its replacement `store`."""
    if isinstance(writes, SpilledWrites):
        moved = SpilledWrites(writes.spaces, store)
        for batch in writes.batches():
            moved.update(moved_writes(old, store, batch, change))
        return moved
    keys = writes if (new_key := key_change(old, store)) is None else map(new_key, writes)
    rows = (row if row is None or change is None else change(row) for row in writes.values())
    return dict(zip(keys, rows, strict=True))


def row_id_of_key(key: Key) -> Key:
    """The hidden row id of a row that had a primary key: a tuple, which no other row id is, and the same on every
    node.
    """
    return key if type(key) is tuple else (key,)


def duplicate_key(store: StoredTable, key: Key) -> IntegrityError:
    """Return the error for a primary key that several rows of a new table have."""
    assert store.primary is not None
    return _duplicate(store.primary, key)


def clash_in_build(index: Index, value: Any, other: Any) -> IntegrityError:
    """The error of DDL that finds two values which exclude each other."""
    return _duplicate(index, (value, other) if isinstance(index, ExclusionIndex) else value)


def _duplicate(index: Index, value: Any) -> IntegrityError:
    """The error of a build. For an exclusion constraint, `value` is a pair of conflicting values."""
    if isinstance(index, ExclusionIndex):
        return IntegrityError(
            f'could not create exclusion constraint "{index.name}"',
            sqlstate=EXCLUSION_VIOLATION,
            detail=f"Key {index_value_text(index, value[0])} conflicts with key {index_value_text(index, value[1])}.",
            table=index.store.name,
            constraint=index.name,
        )
    return IntegrityError(
        f'could not create unique index "{index.name}"',
        sqlstate=UNIQUE_VIOLATION,
        detail=f"Key {index_value_text(index, value)} is duplicated.",
        table=index.store.name,
        constraint=index.name,
    )
