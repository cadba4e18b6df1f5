"""The records that a cluster node adds to the write-ahead log and its checkpoints.

In addition to the engine's records, the log contains::

    ["save", term, vote, its incarnation, first index, entries, committed, cluster, from level 3: outcomes]
    ["prepared", position, token, changes, DDL]   node-local writes and DDL of a pending commit; from level 3: time, reads
    ["dropped", position, token]                  that commit was aborted
    ["joined", position]                          earlier detached changes are resolved

A checkpoint begins with ``["node", schema, base, is detached, has detached changes, id]``. `schema` is the program's
schema, and `base` holds the definitions at the start of the log. The replicated state (``["state", index, term,
configuration]``, ``["piece", bytes]``) and later log entries follow, if any. An image of the node-local tables comes
last.

From feature level 3, a pending SERIALIZABLE commit also stores its node-local reads. The commit may still take effect
after its node has restarted. Until the outcome is known, other SERIALIZABLE transactions must not change what it has
read. A read of an index value or range is stored as a scan of the table.
"""

from collections.abc import Generator, Iterable, Sequence
from itertools import chain
from typing import Any

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.message_codec import configuration_to_wire, entries_to_wire
from exdbsql.cluster.core.ready import Checkpoint, Save
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.log.redo import changes_to_wire, part_records, spilled_of
from exdbsql.engine.txn.certifying.serialized_read_set import MAX_GUARDED
from exdbsql.engine.txn.certifying.write_set import key_from_wire
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.reading.read_set import ReadSet, TableReads
from exdbsql.schema.types.codec import pack


def save_record(save: Save) -> bytes:
    """Encode a "save" record."""
    hard = (save.term, save.voted_for, save.voted_incarnation)
    entries, outcomes = entries_to_wire(save.entries), save.outcomes or ()
    return pack(["save", *hard, save.first_index, entries, save.committed, save.cluster, *outcomes])


def read_save(record: Sequence[Any]) -> Save:
    """Decode a "save" record."""
    _, term, voted_for, voted_incarnation, first, entries, committed, cluster, *outcomes = record
    kept = tuple(Entry(*entry) for entry in entries)
    return Save(term, voted_for, voted_incarnation, first, kept, None, committed, cluster, tuple(outcomes) or None)


def prepared_record(position: int, token: bytes, prepared: PreparedCommit, changes: list[Any]) -> bytes:
    """Encode a "prepared" record."""
    definitions = prepared.definitions
    ddl = () if definitions is None else definitions.resolved.to_bytes() if definitions.resolved else definitions.texts
    more = [prepared.time_us or 0, *prepared.stored_reads] if prepared.time_us or prepared.stored_reads else []
    return pack(["prepared", position, token, changes, ddl, *more])


def detached_records(prepared: Iterable[bytes], rows: Generator[bytes]) -> Generator[bytes]:
    """A checkpoint of a node that is alone, behind its head."""
    try:
        yield from prepared
        yield from rows
    finally:
        rows.close()


def member_records(checkpoint: Checkpoint, prepared: Iterable[bytes], own: Generator[bytes]) -> Generator[bytes]:
    """A checkpoint that has the cluster's state, behind its head."""
    try:
        place = configuration_to_wire(checkpoint.configuration)
        yield pack(["state", checkpoint.log_index, checkpoint.term, place])
        for piece in checkpoint.pieces:
            yield pack(["piece", piece])
        yield save_record(checkpoint.save)
        yield from prepared
        yield from own
    finally:
        own.close()


def pending_records(engine: Engine, under_way: Iterable[tuple[bytes, PreparedCommit]]) -> Iterable[bytes]:
    """Encode the commits and exchanges that await their outcomes, for a checkpoint."""
    position = engine.head[1]
    commits: list[Iterable[bytes]] = []
    for token, prepared in under_way:
        spilled = spilled_of(prepared.kept_changes)
        commits += [part_records(position, number, writes) for number, writes in spilled.items()]
        changes = changes_to_wire(prepared.kept_changes, in_parts=bool(spilled))
        commits.append([prepared_record(position, token, prepared, changes)])
    return chain(*commits, engine.exchange.log.kept_records())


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
