"""Reads a cluster node's data directory at a start.

The replica replays the replicated state and log. The node-local records are replayed between its entries, in their
original order, so rows are readable without the other nodes.

`RecordQueue` holds a node's own log records from the time when recovery reads them until their turn among the entries.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, islice, takewhile
from pathlib import Path
from typing import Any, Final, Protocol

from exdbsql.cluster.core.message_codec import configuration_from_wire
from exdbsql.cluster.core.ready import Save, Saved, SnapshotData
from exdbsql.cluster.core.spool import IndexedSpool
from exdbsql.cluster.replica.disk import replay
from exdbsql.cluster.replica.file_spool import FileSpool
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.distributed.pieces import read_slices
from exdbsql.engine.durability.logged_parts import LoggedParts, Parts
from exdbsql.engine.durability.progress import CHECKING, LOADING, READING, REPLAYING, RecoveryProgress
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log.redo import Redo, read, runs_from_wire
from exdbsql.engine.log.unapplied import cannot_apply
from exdbsql.engine.log.wal import GAP, LogReader, WriteAheadLog
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.replication.snapshot_import import SnapshotImport, is_head
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.replication.detached.local_changes import LocalChange
from exdbsql.replication.durability.damaged_start import DamagedStart
from exdbsql.replication.durability.node_records import (
    read_save,
    restore_reads,
)
from exdbsql.schema.dictionary_wire import dictionary_from_wire
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.types.codec import unpack

HELD_BYTES: Final = 40 << 20
"""Larger queues move to a temporary file."""


class Joined(Protocol):
    """The interface that storage needs from in-doubt recovery."""

    @property
    def keeps_rows(self) -> bool:
        """Whether node-local rows are waiting for their tables."""

    def save_kept_rows(self) -> None:
        """Save those rows to a script."""

    def expect(self, token: bytes, prepared: PreparedCommit) -> None:
        """Register an in-doubt commit of an earlier incarnation."""

    def drop(self, token: bytes) -> None:
        """Discard an aborted commit."""

    def with_local_writes(self) -> Iterable[tuple[bytes, PreparedCommit]]:
        """Return the pending commits with node-local writes or stored reads, by token."""


class NodeRecovery:
    """One recovery of an engine.

    Attributes:
        schema, base, is_alone, has_detached_changes: the head of the checkpoint. The replay updates the last one.
        first_index, last_index: the first saved entry, and the last one that is known to be committed.
        detached_at: the log position and the definitions on which the changes of `take_former_changes` were made.
        damage: what a member that may repair itself has found damaged.
        replication: receives the in-doubt commits. It must be set before the replay.
        before_record: called before each entry and local record, with the numbers of the applied ones and of all.
    """

    schema: str
    base: Dictionary
    replication: Joined

    def __init__(self, log: LogReader | WriteAheadLog, engine: Engine, temporary_folder: Path) -> None:
        checkpoint_bytes, self._log_bytes = log.recovery_bytes()
        self.progress = RecoveryProgress(log.folder, checkpoint_bytes, self._log_bytes)
        self.is_alone = self.has_detached_changes = False
        self.first_index, self.last_index = 1, 0
        self.before_record: Callable[[int, int], None] = lambda done, total: None
        self.damage = DamagedStart(engine)
        self._gap: tuple[int, int] | None = None  # the number and the position of the local records before it
        self._head_piece = b""
        self._log = log
        self._engine = engine
        self._temporary_folder = temporary_folder
        self._image: Iterator[bytes] | None = None
        self._parts = LoggedParts(self._engine.disk)
        self._own = RecordQueue(self._temporary_folder)
        self._former_changes: dict[tuple[int, Key], LocalChange] = {}
        self.detached_at = 0, engine.dictionary

    def read_files(self, node_id: int) -> Saved | None:
        """Read the checkpoint and the log. Return the replicated log, if there is one."""
        records = self._log.checkpoint()
        if (head := next(records, None)) is None:
            raise self._log.incomplete_checkpoint()
        if head == GAP:
            raise self.damage.refusal("that record describes the node")
        _, self.schema, base, self.is_alone, self.has_detached_changes, *of_node = unpack(head)
        if of_node not in ([], [node_id]):  # formerly it did not say whose it is
            raise self._of_another_node(of_node[0], node_id)
        self.base = dictionary_from_wire(new_dictionary, base)
        snapshot, save = self._read_state(records)
        if self._image is None:
            raise self._log.incomplete_checkpoint()
        saved = replay(snapshot, chain(save, self._saves()), partial(FileSpool, self._temporary_folder))
        if saved is None or self.is_alone or not saved.cluster:
            saved = None
        if saved is None or not (saved.entries or saved.snapshot):
            self._log.on_gap = None
            saved = None if self.damage.reason else saved
        if saved is None:
            return None
        self.first_index = 1 if saved.snapshot is None else saved.snapshot.log_index + 1
        applied = self._own.position if self._gap is None else self._gap[1]
        self.last_index = max(saved.committed, applied)  # an applied entry was committed
        return saved._replace(has_lost_saves=self._gap is not None)

    @property
    def last_own_position(self) -> int:
        """The highest log position that a node-local record follows."""
        return self._own.position

    def load_definitions(self) -> None:
        """Install only the definitions of a checkpoint whose replicated state is damaged."""
        if not self._head_piece:
            raise self.damage.refusal("its definitions are lost")
        engine, state = self._engine, SnapshotImport(self._engine)
        state.add(self._head_piece)
        with engine.commit_lock:
            adopt(engine, state.dictionary)
            engine.advance(engine.head[0], state.position)

    def discard_if_blank(self) -> bool:
        """Discard a checkpoint without rows, so that a node without a log can take a corrected start-up schema."""
        if self.is_alone or self._own.total or self._image is None:
            return False
        looked_at = []
        for packed in self._image:
            looked_at.append(packed)
            kind = unpack(packed)[0]
            if kind in ("rows", "saved", "end"):
                self._image = None if kind == "end" else chain(looked_at, self._image)
                return bool(kind == "end")
        self._image = iter(looked_at)
        return False

    def _of_another_node(self, owner: int, node_id: int) -> OperationalError:
        """With a copy of another member's disk this node would have promised what that one has, and not what it has itself."""
        return OperationalError(
            f"data directory {self._log.folder} belongs to node {owner}, not node {node_id}",
            sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Use this node's data directory, or an empty one to copy the rows from the other nodes.",
        )

    def _read_state(self, records: Iterator[bytes]) -> tuple[SnapshotData | None, list[Save]]:
        """The replicated state of a checkpoint and the log behind it; its pieces and its image are read later."""
        index, term, configuration = 0, 0, None
        save: list[Save] = []
        for packed in self.progress.follow(CHECKING, records, self._log.checkpoint_size):
            if packed == GAP:
                if configuration is None or save:
                    raise self.damage.refusal("that record describes its log or a pending commit")
                self.damage.lose_state()
                continue
            kind, *parts = unpack(packed)
            if kind == "state":
                index, term, configuration = parts[0], parts[1], configuration_from_wire(parts[2])
            elif kind == "save":
                save.append(read_save(read(packed)))
            elif kind in ("prepared", "shipped", "spill", "staged"):
                self._own.append(parts[0], packed)
            elif kind != "piece":
                self._image = chain([packed], records)
                break
            elif is_head(parts[0]):
                self._head_piece = parts[0]
        if self.damage.reason and not save:
            raise self.damage.refusal("that record holds its vote")
        if configuration is None:
            return None, save
        again = map(unpack, self._log.checkpoint())
        next(again)  # opens the file now, because a running node may delete it under a reader
        pieces = (piece for _, piece in takewhile(lambda record: record[0] == "piece", islice(again, 1, None)))
        return SnapshotData(index, term, configuration, pieces), save

    def _saves(self) -> Iterator[Save]:
        """What was saved since; everything else goes to `_own`. Saves after a gap are unusable."""
        rows_position = -1
        for packed in self.progress.follow(READING, self._log.records(), self._log_bytes):
            if packed == GAP:
                self._gap = self._gap or (self._own.total, self._own.position)
            elif (record := read(packed))[0] != "save":
                self._own.append(record[1], packed)
                if record[0] in ("row", "rows") and record[1] != rows_position and self._gap is None:
                    rows_position = record[1]  # Only the first commit at a position can belong to its entry.
                    if record[0] == "rows" and (runs := runs_from_wire(record[3])):
                        self._engine.logged_runs[rows_position] = runs
            elif self._gap is None:
                yield read_save(record)

    def loading(self, pieces: Iterator[bytes]) -> Iterator[bytes]:
        """Report the progress while a part of the checkpoint is loaded."""
        return self.progress.follow(LOADING, pieces, self._log.checkpoint_size)

    def load_image(self) -> bool:
        """Load the checkpoint's image of the tables. Return False if none is left to load."""
        chunks, self._image = self._image, None
        if chunks is not None:
            self.damage.load_image(self.loading(chunks))
            self._engine.disk.drop_unclaimed()
        return chunks is not None

    def play_before(self, index: int) -> None:
        """Replay the local records that precede the entry at `index`."""
        own, first, last = self._own, self.first_index, self.last_index + 1
        entries_done, total = min(index, last) - first, last - first + own.total
        while True:
            self.progress.note(REPLAYING, entries_done + own.taken, total)
            self.before_record(entries_done + own.taken, total)
            if (record := own.take_before(index)) is None:
                return
            follows_gap = self._gap is not None and own.taken > self._gap[0]
            is_ahead = bool(follows_gap or self._engine.health.unreadable) and record[1] > self._engine.applied_position
            try:
                if is_ahead:
                    for token in self.damage.note_ahead(record, dict(self.replication.with_local_writes())):
                        self.replication.drop(token)
                if follows_gap:
                    self.damage.check_after_gap(record)
                if (joined := self._parts.join(record)) is not None:
                    self._play(joined)
            except Exception as problem:
                if is_ahead and not isinstance(problem, DiskError):
                    raise self.damage.refusal("node-local rows depend on DDL that it cannot apply") from problem
                raise cannot_apply(f"node-local log record {own.taken} after the checkpoint", problem) from problem
            if own.taken == own.total:
                self._parts.clear()

    def finish(self) -> None:
        """End the replay. A damaged node begins no transaction until it is repaired."""
        self.progress.finish()
        self._engine.logged_runs.clear()
        self._log.on_gap, self._head_piece = None, b""
        if self.damage.reason or self._engine.health.unreadable:
            if self._former_changes:
                raise self.damage.refusal("it has changed replicated rows while it was detached")
            self.damage.finish(dict(self.replication.with_local_writes()), has_log_gap=self._gap is not None)

    def _play(self, record: Sequence[Any]) -> None:
        kind, _, *parts = record
        if kind == "prepared":
            token, changes_and_ddl, reads = parts[0], parts[1:3], parts[4:]
            self.replication.drop(token)  # a checkpoint may have repeated it
            prepared = Replay(self._engine).prepare(*changes_and_ddl)
            prepared.time_us = parts[3] if parts[3:] else 0
            if reads:
                restore_reads(self._engine, prepared, reads)
            self.replication.expect(token, prepared)
        elif kind == "dropped":
            self.replication.drop(parts[0])
        elif kind == "joined":
            self._former_changes.clear()
            self.has_detached_changes = False
        elif self.is_alone or kind not in ("row", "rows"):
            self.has_detached_changes = self.has_detached_changes or self._changes_replicated(record)
            Replay(self._engine).play(record)
        else:
            self._play_own_rows(record)

    def _changes_replicated(self, record: Sequence[Any]) -> bool:
        """Whether a record of a node that is alone changes rows of replicated tables."""
        kind, tables = record[0], self._engine.tables_by_id
        changed = [record[2]] if kind == "row" else [change[0] for change in record[2]] if kind == "rows" else []
        return any(one in tables and tables[one].kind is TableKind.REPLICATED for one in changed)

    def _play_own_rows(self, record: Sequence[Any]) -> None:
        """Replay a member's node-local rows. Set aside what it has changed in replicated tables while it was detached."""
        changes = [(record[2], (record[3],), (record[4],))] if record[0] == "row" else record[2]
        own = []
        for table_id, keys, rows in changes:
            if (store := self._engine.tables_by_id[table_id]).kind is TableKind.REPLICATED:
                self.detached_at = record[1], self._engine.dictionary
                for key, row in rows.writes(None).items() if isinstance(rows, Parts) else zip(keys, rows, strict=True):
                    self._former_changes[table_id, key] = LocalChange(store, key, store.newest(key), row)
            else:
                own.append((table_id, keys, rows))
        more = record[3:] if record[0] == "rows" else ((),)
        Replay(self._engine).play(["rows", record[1], own, *more])

    def write_new_dots(self, redo: Redo) -> None:
        """Log the dots that the replay gave to in-doubt commits. Peers may learn them, so they must not change (R10)."""
        engine = self._engine
        with engine.commit_lock:
            stores = [(store, store.distributed) for store in engine.tables.values() if store.distributed is not None]
            for store, dots in stores:
                for made in dots.batches_unknown_to({**dots.vector, engine.origin: 0}):
                    keys = [key for key, _ in made]
                    for part, rows in read_slices(store, keys, store.get_many):
                        changes: Changes = [(store, dict(zip(keys[part], rows, strict=True)))]
                        is_recorded = engine.history.announce_local()
                        redo.rows(changes, engine.head[1], [(store, made[part])])
                        if is_recorded:
                            engine.history.add((), [(store, made[part])])

    @property
    def has_former_changes(self) -> bool:
        """Whether a member has changed replicated tables while it was detached, and no attach has followed."""
        return bool(self._former_changes)

    def take_former_changes(self) -> list[LocalChange]:
        """Return and forget the changes to replicated tables that a member made while it was detached."""
        changes = [one for one in self._former_changes.values() if one.before != one.after]
        self._former_changes.clear()
        return changes


class RecordQueue:
    """A queue that is filled first and emptied afterwards.

    Attributes:
        total, taken: the numbers of records.
        position: the highest log position of a record.
    """

    def __init__(self, temporary_folder: Path) -> None:
        self.total = self.taken = self.position = self._size = 0
        self._folder = temporary_folder
        self._records: IndexedSpool = []
        self._first: Sequence[Any] | None = None

    def append(self, position: int, packed: bytes) -> None:
        """Add a record that follows the entry at `position`."""
        self._records.append(packed)
        self.total, self.position = self.total + 1, max(self.position, position)
        self._size += len(packed)
        if self._size > HELD_BYTES and isinstance(held := self._records, list):
            self._records = FileSpool(self._folder)
            for record in held:
                self._records.append(record)

    def take_before(self, index: int) -> Sequence[Any] | None:
        """Return the next record, decoded, if it precedes the entry at `index`."""
        if self.taken == self.total:
            self._records = []
            return None
        record = self._first = self._first or read(self._records[self.taken])
        if record[1] >= index:
            return None
        self.taken, self._first = self.taken + 1, None
        return record
