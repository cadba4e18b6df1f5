"""Local work on replicated tables while a node is detached from its cluster.

A detached node commits locally and keeps the original row of each changed key, so it knows what attaching would lose.
If there are such changes, attaching either fails and lists them, or saves them to a file and undoes them.

LOCAL and DISTRIBUTED rows survive. Replaying the log from its start recreates their tables, and :class:`KeptTables`
holds the rows until then.

DDL is refused while detached, because table numbers must be equal on all nodes.
"""

from collections.abc import Callable, Iterable, Iterator, MutableMapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, compress
from pathlib import Path
from typing import Final

from exdbsql.cluster.threads.fibers import holding
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.definition_changes import checked_indexes
from exdbsql.engine.ddl.node_local_rows import another_origin, is_recorded, successors
from exdbsql.engine.mvcc.base.batches import CACHED_ROWS, batches_of
from exdbsql.engine.mvcc.base.derived_rows import sized_batches
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.version_vectors import Dots, KeyDots
from exdbsql.engine.mvcc.places import frozen_copy, reset_dots
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.received_tables import replace_rows
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.engine.txn.altering.rebuilds import RowChange, takes_writes
from exdbsql.engine.txn.commits import PreparedCommit, changes_of, reserve
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.detached.discarded_rows import report_doubtful, write_script
from exdbsql.replication.detached.local_changes import LocalChange, StreamedChanges, list_of, script_of
from exdbsql.replication.detached.unshipped_rows import Receivers, save_unshipped
from exdbsql.schema import sqlstate as states
from exdbsql.schema.distribution.knowledge import Knowledge, merged
from exdbsql.schema.errors import ClusterError, DdlNotSupportedError, OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.threads.locks import new_lock

_ORIGINALS_AT_ONCE: Final = 32
"""A small write, such as a deletion, may replace a wide row."""


def refuse_ddl() -> DdlNotSupportedError:
    """The error of DDL on a detached node."""
    return DdlNotSupportedError(
        "the dictionary cannot be changed while the node is detached: all nodes must agree on it",
        hint="attach first",
    )


class Detachment:
    """One period of detached operation. Thread-safe."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._before: dict[StoredTable, MutableMapping[Key, Row | None]] = {}
        self._lock = new_lock()
        self._is_over = False
        engine.leave_cluster()

    def commit(self, transaction: Transaction) -> None:
        """Commit locally; errors as ``Transaction.commit``."""
        with holding(self._lock):  # A read of the original rows can suspend a fiber.
            if self._is_over:
                transaction.rollback()
                raise OperationalError(
                    "the node attached to its cluster during the transaction",
                    sqlstate=states.SERIALIZATION_FAILURE,
                    retryable=True,
                )
            if transaction.catalog is not None:
                transaction.rollback()
                raise refuse_ddl()
            for store, writes in changes_of(transaction):
                if store.kind is TableKind.REPLICATED:
                    self._keep_originals(store, writes)
            transaction.commit()

    def resume(self, changes: Iterable[LocalChange]) -> None:
        """Apply changes from before a restart, which are on disk already."""
        engine = self._engine
        writes: dict[StoredTable, dict[Key, Row | None]] = {}
        for change in changes:
            writes.setdefault(change.store, {})[change.key] = change.after
        for store, rows in writes.items():
            self._keep_originals(store, rows)
        with engine.commit_lock:
            engine.publish(list(writes.items()), engine.head[1], is_written=True)
            engine.history.restart()

    def _keep_originals(self, store: StoredTable, writes: Writes) -> None:
        """The original rows of a table on disk are on disk too."""
        before = self._before.setdefault(store, {})
        if isinstance(before, dict) and (store.is_on_disk or isinstance(writes, SpilledWrites)):
            spilled = SpilledWrites(self._engine.disk, store)
            spilled.update(before)
            before = self._before[store] = spilled
        for batch in batches_of(writes):
            keys = [key for key in batch if key not in before]
            for at in range(0, len(keys), _ORIGINALS_AT_ONCE):
                before.update({key: store.newest(key) for key in keys[at : at + _ORIGINALS_AT_ONCE]})

    def end(self, *, discard_to: Path | None) -> Path | None:
        """The node is about to attach.

        Args:
            discard_to: folder for the file that takes local changes; None: refuse where there are any.

        Returns:
            The file, where there were local changes. They are undone.

        Raises:
            ClusterError: there are local changes, and they may not be discarded; lists them.
            OperationalError: the file cannot be written; nothing has changed.
        """
        with self._lock:
            changes = StreamedChanges(self._changes)
            count = sum(1 for _ in changes)
            if count and discard_to is None:
                raise ClusterError(
                    f"attaching would lose {count} local changes to replicated tables",
                    detail=list_of(changes, count),
                    hint="Undo the changes, or save them to a file and discard them with ALTER CLUSTER ATTACH "
                    'DISCARD LOCAL CHANGES (in Python, attach(on_local_changes="discard")).',
                )
            saved = None
            if count and discard_to is not None:
                saved = write_script(discard_to, "local changes", script_of(changes, self._engine.dictionary))
                self._undo()
            self._is_over = True
            self._engine.return_to_cluster()
            return saved

    def _changes(self) -> Iterator[LocalChange]:
        for store, before in self._before.items():
            for key, row in () if store.is_obsolete else before.items():
                if row != (now := store.newest(key)):
                    yield LocalChange(store, key, row, now)

    def _undo(self) -> None:
        """Return the replicated tables to the state of the log (R2, deterministic certification)."""
        engine = self._engine
        with engine.commit_lock:
            engine.publish(
                [(store, rows) for store, rows in self._before.items() if not store.is_obsolete], engine.head[1]
            )
            engine.ddl_versions.state_replaced_at = engine.head[0]
        engine.pruner.prune()


@dataclass(slots=True, eq=False)
class _SetAside:
    """The node-local tables of one log position, each with the in-doubt commits that write to it."""

    position: int
    definitions: Dictionary
    tables: dict[StoredTable, set[PreparedCommit]] = field(default_factory=dict)


class KeptTables:
    """Holds LOCAL and DISTRIBUTED rows while a replay of the log recreates and alters their tables.

    The rows are restored when the log reaches the position at which they were set aside, before any newer entry is
    applied, and at the latest when the node is synchronised. Changes made meanwhile use a new origin, because other
    nodes know the previous counters (R10, version-vector merge).

    Attributes:
        save_folder: receives the rows that have no exact conversion. If None, they are only reported.
        peers: tells which rows of a dropped table have been shipped.
    """

    def __init__(self, engine: Engine) -> None:
        self.save_folder: Path | None = None
        self.peers: Callable[[], Receivers] = lambda: Receivers((), {})
        self._engine = engine
        self._kept: list[_SetAside] = []  # the newest first; there are several if a replay starts again
        engine.hooks.on_doubtful_rows = self._report

    def __bool__(self) -> bool:
        return bool(self._kept)

    def set_aside(self) -> None:
        """Take the rows out of their tables before an earlier state of the log is restored."""
        engine = self._engine
        engine.exchange.drop_kept()  # without the rows that they build on, they would leave a gap (R10)
        with engine.commit_lock:
            engine.exchange.complete_installation()
            aside = _SetAside(engine.head[1], engine.dictionary)
            for store in engine.tables.values():
                if store.kind is not TableKind.REPLICATED and (store.count() or store.distributed or store.reserved):
                    self._take(store, aside)
            if aside.tables:
                self._kept.insert(0, aside)
        engine.pruner.prune()

    def _take(self, store: StoredTable, aside: _SetAside) -> None:
        engine = self._engine
        engine.history.restart()
        kept = frozen_copy(store, engine.head[0])
        kept.distributed = store.distributed
        engine.origin = another_origin(store, engine.origin)
        if store.distributed is not None:
            reset_dots(store)
        if store.is_on_disk:
            replace_rows(engine, store, SpilledWrites(engine.disk, store))
        engine.publish([(store, dict.fromkeys(store.rows_at()))], engine.head[1], ())
        aside.tables[kept] = {one for one in store.reserved.key_holders() if isinstance(one, PreparedCommit)}
        for prepared in aside.tables[kept]:
            prepared.move(store, kept, None)

    def after_snapshot(self) -> None:
        """Restore the rows that a snapshot has overtaken, and those that the rest of the replay will not alter."""
        engine = self._engine
        for aside in list(self._kept):
            if engine.head[1] > aside.position:
                self._convert(aside)
            elif is_recorded(engine.dictionary, aside.definitions):
                self._restore_unchanged(aside)

    def bring_back(self, upcoming: int) -> None:
        """Restore the rows that were set aside before the entry `upcoming`, which is applied next."""
        for aside in list(self._kept):
            if upcoming > aside.position:
                self._restore_unchanged(aside)

    def convert_all(self) -> None:
        """After synchronising, convert the remaining rows to the current definitions.

        Raises:
            OperationalError: rows can be neither converted nor saved. They stay here. A later failure to save
                many dropped rows stops the node instead (:mod:`.unshipped_rows`).
        """
        for aside in list(self._kept):
            self._convert(aside)

    def save(self) -> None:
        """Save a copy of the waiting rows, because the node leaves before its replay has ended."""
        for aside in self._kept:
            self._report(aside.definitions, [DoubtfulRows(store, "waiting") for store in aside.tables if store.count()])

    def _restore_unchanged(self, aside: _SetAside) -> None:
        """Restore the tables that have their definitions and layouts again, as have the tables that they reference."""
        waiting = {old.name for old in aside.tables if not self._is_unchanged(old.definition, aside.definitions)}
        todo = list(waiting)
        for name in todo:
            children = {child.name for child, _ in aside.definitions.referencing(name)} - waiting
            waiting |= children
            todo += children
        for old in [one for one in aside.tables if one.name not in waiting]:
            self._move(old, self._engine.tables[old.name])
            self._move_commits(aside.tables.pop(old), old, self._engine.tables[old.name], None)
        if not aside.tables:
            self._kept.remove(aside)

    def _is_unchanged(self, table: Table, before: Dictionary) -> bool:
        now = self._engine.dictionary
        return (
            now.tables.get(table.name) == table
            and now.layouts.of(table).revisions == before.layouts.of(table).revisions
            and checked_indexes(now, table) <= checked_indexes(before, table)
        )

    def _convert(self, aside: _SetAside) -> None:
        engine = self._engine
        found, doubtful = successors(aside.tables, aside.definitions, engine.dictionary, engine.head[0])
        self._report(aside.definitions, doubtful)
        for table_id, (old, converted, match) in found.items():
            self._move(converted, engine.tables_by_id[table_id])
            if takes_writes(old, converted):
                self._move_commits(aside.tables.pop(old), old, engine.tables_by_id[table_id], match.change)
        for old in aside.tables:
            old.make_obsolete()
        self._kept.remove(aside)

    def _report(self, definitions: Dictionary, doubtful: list[DoubtfulRows]) -> None:
        dropped = [one for one in doubtful if one.fate == "dropped"]
        if dropped and self.save_folder is not None:
            save_unshipped(self._engine, self.save_folder, self.peers(), definitions, dropped)
        report_doubtful(self.save_folder, definitions, [one for one in doubtful if one.fate != "dropped"])

    def _move_commits(
        self, commits: Iterable[PreparedCommit], old: StoredTable, store: StoredTable, change: RowChange | None
    ) -> None:
        """Point in-doubt writes at the restored table, and reserve their keys there so that they follow later DDL."""
        engine = self._engine
        with engine.commit_lock:
            for prepared in (one for one in commits if one.is_open):
                prepared.move(old, store, change)
                moved = [one for one in prepared.local_changes if one[0] is store]
                prepared.reserved_in += reserve(moved, prepared, engine.links)

    def _move(self, old: StoredTable, store: StoredTable) -> None:
        """Rows that were written meanwhile stay, unless an exchange has brought a version that `old` has replaced."""
        engine = self._engine
        with engine.commit_lock:
            rows: MutableMapping[Key, Row | None] = {}
            if old.is_on_disk or store.is_on_disk:
                engine.placement.move_now(store)
                rows = SpilledWrites(engine.disk, store)
            for batch in _restored_rows(old, store):
                rows.update(batch)
            known = Knowledge() if store.distributed is None else store.distributed.knowledge
            batches = _restored_dots(old, store)
            first = next(batches, []) if store.is_on_disk else list(chain.from_iterable(batches))
            engine.publish([(store, rows)], engine.head[1], [(store, first)] if first else ())
            for keyed in batches:
                engine.publish([(store, {})], engine.head[1], [(store, keyed)])
            engine.history.restart()
            if store.distributed is not None and old.distributed is not None:
                if known:
                    _forget_removed(old.distributed, store.distributed)
                store.distributed.knowledge = known | old.distributed.knowledge
                store.distributed.floor = merged(store.distributed.floor, old.distributed.floor)
                store.distributed.conflicts.extend(old.distributed.conflicts, store.distributed.knowledge)
        engine.pruner.prune()


def _restored_rows(old: StoredTable, store: StoredTable) -> Iterator[Writes]:
    for keys, rows in sized_batches(old.rows_at(), CACHED_ROWS):
        yield dict(compress(zip(keys, rows, strict=True), _are_restored(old, store, keys)))
    for keys, _ in sized_batches(store.rows_at(), CACHED_ROWS):
        yield {key: None for key in compress(keys, _are_restored(old, store, keys)) if old.newest(key) is None}


def _restored_dots(old: StoredTable, store: StoredTable) -> Iterator[KeyDots]:
    if store.distributed is not None and old.distributed is not None:
        for keyed in old.distributed.batches_unknown_to({}):
            yield list(compress(keyed, _are_restored(old, store, [key for key, _ in keyed])))


def _forget_removed(old: Dots, dots: Dots) -> None:
    """Drop the dots of rows that arrived again after `old` had evicted them. They would pass for tombstones."""
    received = old.knowledge.received
    for keyed in dots.batches_unknown_to({}):
        keys = [key for key, dot in keyed if dot in received]
        dots.forget([key for key, former in zip(keys, old.get_many(keys), strict=True) if former is None])


def _are_restored(old: StoredTable, store: StoredTable, keys: Sequence[Key]) -> list[bool]:
    """For each key, whether `store` has no newer change than `old`."""
    if store.distributed is None or old.distributed is None:
        return [row is None for row in store.get_many(keys)]
    known = old.distributed.knowledge
    received, filtered = known.received, known.filtered.values()
    return [
        dot is None or dot in received or (former is not None and any(dot in dots for dots in filtered))
        for dot, former in zip(store.distributed.get_many(keys), old.distributed.get_many(keys), strict=True)
    ]
