"""The stored form of the node-local reads of a pending SERIALIZABLE commit, from feature level 3.

The commit may still take effect after its node has restarted. Until the outcome is known, other SERIALIZABLE
transactions must not change what it has read. A read of an index value or range is stored as a scan of the table.
"""

from collections.abc import Sequence
from typing import Any

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.certifying.serialized_read_set import MAX_GUARDED
from exdbsql.engine.txn.certifying.write_set import key_from_wire
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.reading.read_set import ReadSet, TableReads


def reads_to_wire(read_set: ReadSet) -> list[Any]:
    """Return pairs of a table id and its keys, with None for a scan."""
    return [
        [store.definition.id, _keys_of(reads)] for store, reads in read_set.items() if not store.definition.is_temporary
    ]


def _keys_of(reads: TableReads) -> list[Any] | None:
    is_scan = reads.whole or reads.values or reads.ranges or len(reads.keys) > MAX_GUARDED
    return None if is_scan else list(reads.keys)


def restore_reads(engine: Engine, prepared: PreparedCommit, stored: Sequence[Any]) -> None:
    """Protect the reads of an in-doubt commit again."""
    prepared.stored_reads = stored
    with engine.commit_lock:
        prepared.local_reads = engine.pending_reads[prepared] = {}
        for table_id, keys in stored:
            if (store := engine.tables_by_id.get(table_id)) is not None:
                reads = prepared.local_reads[store] = TableReads()
                reads.whole = keys is None
                reads.keys.update(map(key_from_wire, keys or ()))
