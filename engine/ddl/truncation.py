"""Empties tables by replacing their stores, at a cost that does not depend on their rows.

The transaction gets an empty private table, and commits like one with DDL. Its log record has one emptied `TableChange`
for each table. Concurrent writers and foreign keys are therefore certified as for any replaced table (R14).
"""

from collections.abc import Collection
from itertools import chain
from typing import Final

from exdbsql.engine.ddl.transactional import private_catalog_of
from exdbsql.engine.mvcc.base.batches import CACHED_ROWS, batches_of
from exdbsql.engine.mvcc.base.row_sizes import ROW_BYTES
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.altered_table import AlteredTable
from exdbsql.engine.txn.altering.rebuilds import rebuilt
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.engine.txn.integrity.foreign_keys import relinked
from exdbsql.engine.txn.large.spilling import must_spill, review, spill_table
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.objects.system_tables import SLOTS
from exdbsql.schema.model.objects.table import REPLICATED, TableKind
from exdbsql.schema.model.partitioning.partition_tree import keys_to_rows
from exdbsql.schema.model.statements.ddl_statements import NoEffect
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.threads.preemption import give_way

FEW_ROWS: Final = 1000
"""Deleting this many rows is cheaper than replacing the table, which outdates its plans."""


def replaceable(database: EngineState, transaction: Transaction, stores: Collection[StoredTable]) -> list[StoredTable]:
    """Return the tables of one TRUNCATE that `replace_by_empty` should empty. The others need a deletion of each row.

    An exchange needs a tombstone for each DISTRIBUTED row. In a cluster, an entry would empty a LOCAL table on all nodes.
    A damaged table may be unable to list its rows. The consumer of a replication slot must see a truncation.
    """
    is_standalone = database.sequence_log is None and not database.in_cluster
    kinds = (REPLICATED, TableKind.LOCAL) if is_standalone else (REPLICATED,) if database.in_cluster else ()
    allowed = [store for store in stores if store.kind in kinds and transaction.is_shared(store)]
    found = [store for store in allowed if store.count() > FEW_ROWS or store.storage.may_be_damaged]
    if database.tables_by_id[SLOTS.id].count():
        found = [store for store in allowed if store.definition.partition_key is None]
    for parent in found:  # A deletion of each row would leave the children that are inserted concurrently.
        children = {table.name for table, _ in keys_to_rows(transaction.dictionary, parent.name)}
        found += [store for store in allowed if store.name in children and store not in found]
    return found


def replace_by_empty(database: EngineState, transaction: Transaction, stores: list[StoredTable], role: str) -> None:
    """Give the transaction empty tables in the place of these. Its earlier writes stay behind with them."""
    catalog = private_catalog_of(database, transaction, stores)
    made = replace(
        catalog.dictionary, version=catalog.dictionary.version + 1
    )  # Plans know a catalog by its dictionary.
    own, altered = dict(catalog.own), dict(catalog.altered)
    replaced = [(store, made.tables[store.name]) for store in stores]
    for store, table in replaced:
        previous = altered.get(table.id) or AlteredTable.unaltered(store, transaction.snapshot)
        own[table.id] = rebuilt(store, table, made, {}, 0)
        altered[table.id] = AlteredTable(
            previous.origin,
            own[table.id],
            previous.snapshot,
            RowMapping.unchanged(table),
            {},
            is_rewritten=True,
            is_emptied=True,
            is_truncated=True,
            has_new_keys=previous.has_new_keys,
        )
    steps = (*catalog.steps, NoEffect("TRUNCATE TABLE", role=role))
    after = replace(catalog, dictionary=made, own=own, altered=altered, steps=steps)
    transaction.is_plain = False
    transaction.catalog = replace(after, graph=relinked(catalog.graph, made, replaced, after.store_of))


def delete_each_row(database: EngineState, transaction: Transaction, store: StoredTable) -> None:
    """Write a deletion of each row that the transaction sees. Very many deletions spill."""
    overlay = transaction.by_table.get(store)
    if must_spill(database, store.definition, store.count() * ROW_BYTES):
        spill_table(transaction, store)
    elif overlay is None or not overlay.is_spilled:
        transaction.write(store, dict.fromkeys(transaction.keys(store)))
        return
    transaction.record_scan(store)
    committed = (keys for keys, _ in store.export(transaction.snapshot, CACHED_ROWS))
    own = batches_of(transaction.by_table[store].writes)
    for keys in chain(own, committed):
        give_way()
        transaction.write(store, dict.fromkeys(keys))
        review(transaction)  # The journal has the keys, and the rows that the transaction had written.
