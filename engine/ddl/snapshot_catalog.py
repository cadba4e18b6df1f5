"""Lets an old snapshot read tables that DDL has replaced since: its own rows, under the newest definitions.

The table keeps its earlier versions while such a snapshot is open (:mod:`exdbsql.engine.mvcc.tables.identity`). The
reader makes a private table from one of them, as a transaction with uncommitted DDL does.
"""

from collections import ChainMap
from collections.abc import Collection, Iterable
from functools import partial

from exdbsql.engine.ddl.inherited_indexes import inherited_indexes
from exdbsql.engine.ddl.widening import keeps_values
from exdbsql.engine.mvcc.base.derived_rows import derived
from exdbsql.engine.mvcc.tables.catalog import Catalog, Definitions, definitions_in_force
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.altered_table import AlteredTable
from exdbsql.engine.txn.altering.catalogs import SessionCatalog, no_temporary_tables
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.altering.resolved_ddl import TableChange
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.engine.txn.integrity.constraints import altered_table_conflict
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.wider_types import includes


def mapping_for_any_row(old: StoredTable, table: Table, change: TableChange) -> RowMapping | None:
    """Return the conversion of a table's rows, or None if it may fit only the newest ones."""
    mapping = change.mapping or (RowMapping.unchanged(table) if table == old.definition else None)
    if mapping is None or mapping.has_computed:
        return None
    for column, source in zip(table.columns, mapping.sources, strict=True):
        if source.position is not None and source.is_plain:
            was = old.definition.columns[source.position]
            if not (keeps_values(was, column) or includes(column.type, was.type)):
                return None
    return mapping


class SnapshotCatalog(SessionCatalog):
    """A live view of the database, in which private tables stand for those that a transaction cannot read."""

    def __init__(self, transaction: Transaction) -> None:
        super().__init__(transaction._database, no_temporary_tables(transaction._database.dictionary))
        self.transaction = transaction
        self._own: dict[str, tuple[object, StoredTable]] = {}

    def add(self, names: Iterable[str]) -> None:
        """Make tables readable, or raise ConflictError. A new private table changes `dictionary`."""
        below, transaction = definitions_in_force(self._below), self.transaction
        for name in filter(below.tables.__contains__, names):
            store, state = below.tables[name], _state(below, name)
            if not (name in self._own and self._own[name][0] == state or transaction.can_read(store)):
                self._own[name] = (
                    state,
                    _at_snapshot(store, below.dictionary.tables[name], below.dictionary, transaction),
                )
                self._seen = None, self._seen[1]

    def _combined(self, below: Catalog) -> Definitions:
        own = {name: table for name, (state, table) in self._own.items() if state == _state(below, name)}
        relaxed: dict[str, Table] = {}
        for table in (store.definition for store in own.values()):
            nullable = {one.name for one in table.columns if not one.not_null}
            for one in (table, *ancestors_of(below.dictionary, table)):
                relaxed[one.name] = _with_nulls(relaxed.get(one.name, one), nullable)
        tables = below.dictionary.tables.edited(relaxed.items(), ())
        return Definitions(replace(below.dictionary, tables=tables), ChainMap(own, below.tables))  # type: ignore[arg-type]  # it is never changed


def _state(catalog: Catalog, name: str) -> object:
    return catalog.tables.get(name), catalog.dictionary.tables.get(name), catalog.dictionary.indexes_of(name)


def _at_snapshot(old: StoredTable, table: Table, made: Dictionary, transaction: Transaction) -> StoredTable:
    mapping, before, snapshot = RowMapping.unchanged(table), made, transaction.snapshot
    while old.since > snapshot:
        step = old.identity.step_to(old)
        if step is None or step.mapping is None or step.old in transaction.by_table:
            raise altered_table_conflict(table.name)
        old, before, mapping = step.old, step.dictionary, step.mapping.then(mapping, table)
    was = old.definition
    nullable = [
        name
        for name, one in zip(table.column_names, mapping.sources, strict=True)
        if (one.is_null if one.position is None else not was.columns[one.position].not_null)
    ]
    if table.primary_key is not None and not set(nullable).isdisjoint(table.primary_key.columns):
        raise altered_table_conflict(table.name)
    table = _with_nulls(table, nullable)
    convert = partial(mapping.convert, old=was, new=table)
    altered = AlteredTable(
        old, rebuilt(old, table, made, {}, 0), snapshot, mapping, lambda: derived(old.rows_at(snapshot), convert)
    )
    projection, lent = mapping.projection(was), inherited_indexes(old, before, table, made, mapping)
    if projection is not None and lent is not None:
        altered.borrow(table, made, projection, lent)
    try:
        return altered.filled()
    except IntegrityError:  # The old rows do not fit a new primary key.
        raise altered_table_conflict(table.name) from None


def _with_nulls(table: Table, names: Collection[str]) -> Table:
    """Plans rely on NOT NULL, which only the newest rows must satisfy."""
    return replace(
        table, columns=tuple(replace(one, not_null=False) if one.name in names else one for one in table.columns)
    )
