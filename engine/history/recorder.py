"""Records the commits that a database publishes, while its history has a reader.

The log cannot serve these readers: it has entries that certification aborts, and it lacks the old rows. Rules:

1. A *run* is a series of segments with every node-local commit. It also has every replicated commit, except before a
   segment that `skips`. If a commit cannot be recorded, it still takes effect, and a new run begins.
2. A commit reaches the files only after the log has it on disk, and a reader only after the files have it on disk. A
   crash therefore changes neither the commits that a reader has seen nor their order.
3. A checkpoint becomes valid only after the files have all earlier commits. Recovery records the later ones
   again. A replicated commit has its position, time and role from its entry, and another from a "stamp" record.
4. Recovery continues a run only if the files reach the place that the checkpoint or a "history" record names, and have
   no node-local commit that the log lacks.
5. The times of marks never decrease, and a clock of another node cannot move them beyond this node's. A commit has the
   time of its mark, or that of this node's clock if that is earlier. An entry below feature level 5 has the former.

A small commit is encoded under the commit lock. A thread encodes a large one from a snapshot, and writes the files.
While that thread is behind, a session waits before it commits many rows.
"""

import logging
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import starmap
from pathlib import Path
from time import monotonic
from typing import Any, Final, Protocol
from weakref import proxy

from exdbsql.engine.history.encoding import (
    NO_DDL,
    SMALL_ROWS,
    Ddl,
    TableChanges,
    frozen,
    large_commit,
    size_of,
    small_commit,
)
from exdbsql.engine.history.records import Position
from exdbsql.engine.history.segments import Mark, Segment, SegmentFiles
from exdbsql.engine.history.weights import LSN_SHIFT, LogWeights, Weights
from exdbsql.engine.history.writer import MOST_QUEUED_BYTES, Item, Owner, Writer
from exdbsql.engine.log.features import Features
from exdbsql.engine.log.io_errors import io_error
from exdbsql.engine.log.redo import LoggedChanges, LoggedDatabase, Merge, dots_to_wire, merges_to_wire
from exdbsql.engine.mvcc.tables.commit_dots import TableDots
from exdbsql.schema.errors import BusyError, Error
from exdbsql.schema.files import strict_paths
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import UNSAVED_TABLES
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.threads.supervisor import Supervisor, Task
from exdbsql.schema.types.codec import pack

log = logging.getLogger("exdbsql.engine")

ARCHIVE: Final = "archived"
"""The name of the reader that a data directory remembers."""
FOLDER: Final = "history"
LIMIT_BYTES: Final = 4 << 30
FLUSH_S: Final = 0.05
TRIM_S: Final = 1.0
RETRY_S: Final = 5.0
"""A new run begins so long after a failure."""
_ROW_BYTES, _LEAST_BYTES, _MOST_BYTES = 200, 64 << 10, 2 << 20
"""What a large commit counts as in the queue. The upper bound keeps a few huge commits from causing a gap."""
_UNDELAYED_ROWS: Final = 16
_BOUNDARY_LSNS: Final = 8
"""The room that the start and the end of a transaction need in the change stream."""

type Stamp = tuple[int, str]
"""The time of a commit in microseconds, and its role."""


class RecordedDatabase(Owner, LoggedDatabase, Protocol):
    """What the history uses of its database."""

    dictionary: Dictionary
    supervisor: Supervisor
    clock_us: Callable[[], int]
    features: Features
    commit_lock: Any
    sequences: Any

    def begin(self, read_only: bool = False) -> Any: ...


class History:
    """The history of one node. Its methods need the commit lock, unless they say otherwise.

    Attributes:
        place: the mark after the last commit.
        log_weights: the cluster's weights. They are counted also while nothing is recorded.
        followed: the databases that slots follow, each with whether the slot is this node's or else the cluster's.
        limit_bytes: beyond this size, the oldest segments are deleted even if they are needed.
        cluster_id: returns the ID of the node's cluster, or 0 if it is not known.
        on_start: called when a run begins or continues.
        entry_stamp: that of the entry that is being applied. The entries of the database itself have none.
        event_key: the key for the events of that entry, or b"".
        logged_stamp: in recovery, that of the next record, if the files lack its commit.
        announced: the commit between `announce` and `add`.
        missed: an announced commit that an interrupt has kept from `add`.
    """

    def __init__(self, database: RecordedDatabase) -> None:
        self.is_recording = self._is_recovering = self._is_ready = self._has_unused_stamp = False
        self.place = Mark("", 0, Position(0, 0), 0)
        self.log_weights, self.event_key = LogWeights(), b""
        self.followed: frozenset[tuple[str, bool]] = frozenset()
        self.limit_bytes = LIMIT_BYTES
        self.cluster_id: Callable[[], int] = int
        self.on_start: Callable[[], object] = bool
        self.entry_stamp: Stamp | None = None
        self.logged_stamp: Stamp | None = None
        self.announced: tuple[Mark, bool, Stamp] | None = None
        self.missed: object = None
        self._database: RecordedDatabase = proxy(database)
        self.new_dictionary = database.dictionary.new
        self.files = SegmentFiles()
        self.writer = Writer(self._database, self.files)
        self._readers: dict[str, Callable[[Segment], bool] | None] = {}
        self._ddl = NO_DDL
        self._replayed_head: list[Any] = []
        self._sequences: dict[int, int] = {}
        self._moved_since_entry: dict[int, int] = {}
        self._logged_serial = self._checkpoint_items = 0
        self._awaits_snapshot = False
        self._trim_at = 0.0
        self._task = Task("history", self._work, database.supervisor)

    # Readers

    def retain(self, name: str, needs: Callable[[Segment], bool]) -> None:
        """Register a reader, and record from now on. Another thread calls `needs`, which must not wait."""
        self._readers[name] = needs
        self.review()

    def release(self, name: str) -> None:
        """Remove a reader. The history ends with the last one."""
        self._readers.pop(name, None)
        self.review()

    @property
    def is_archived(self) -> bool:
        """Whether an archive reads the history, or did at an earlier start. This needs no lock."""
        return ARCHIVE in self._readers

    def end_archiving(self) -> None:
        """Forget the archive of an earlier start, and the commits that wait for it. The caller holds no lock."""
        with self._database.commit_lock:
            self.release(ARCHIVE)
        with self.writer.lock, suppress(OSError):
            self.files.path(ARCHIVE).unlink()

    def ready(self) -> None:
        """Note that the readers of an opened database have registered. The caller holds no lock."""
        with self._database.commit_lock:
            self._is_ready = True
            self.review()

    def review(self) -> None:
        """Begin or end a run, if the readers, a failure or another cluster call for that."""
        if self._is_recovering:
            return
        if self._readers and not self.is_recording:
            self._begin_run()
        elif self._readers:
            self._replace_ended_run()
        elif self._is_ready and self.place.run:
            self.is_recording = False
            self._begin_segment(self.place._replace(run=""))

    def mark(self) -> Mark:
        """Return the place of the present state.

        Raises:
            BusyError: after a restart, the node has yet to apply some recorded entries again.
        """
        self.review()
        if self.is_recording and self._database.head[1] < self.place.position.entry:
            raise BusyError("the node is still catching up with its cluster", retryable=True)
        self._sequences = {}  # A backup has exact positions, which may differ from the recorded ones.
        return self.place

    def applied(self) -> int:
        """The cluster's stream position on this node. This needs no lock."""
        return self.log_weights.position(self._database.head[1])

    def segments(self) -> tuple[Segment, ...]:
        """The node's own segments in order. This needs no lock."""
        return self.files.own

    def is_live(self, run: str) -> bool:
        """Whether later commits will be added to a run. This needs no lock."""
        return self.is_recording and run == self.place.run and not self.writer.has_failed(run)

    def delays(self, rows: int) -> bool:
        """Whether a commit of so many rows should wait, so that the queue does not overflow. This needs no lock."""
        most = 2 * _MOST_BYTES if rows > SMALL_ROWS else MOST_QUEUED_BYTES // 4
        return rows > _UNDELAYED_ROWS and self.writer.backlog > most and self._task.is_running

    def flush(self) -> None:
        """Make the earlier commits durable and readable. This needs no lock."""
        self.writer.flush()

    def tick(self) -> None:
        """Record the sequences that have moved since the last commit. The caller holds no lock."""
        database = self._database
        with database.commit_lock:
            if self.is_recording and database.sequences.moved_since(self._sequences) and self.announce_local():
                if database.redo is not None:
                    database.redo.empty()
                self.add(())

    # Runs

    def restart(self) -> None:
        """Begin a new run, because tables change outside any commit."""
        self.is_recording = False
        self.review()

    def skip_to(self, index: int) -> None:
        """Call this before the rows of the snapshot at a log index are published."""
        if self.is_recording:
            self._awaits_snapshot, (entry, serial) = True, self.place.position
            if index < entry or self._cluster() != self.place.cluster:
                self._begin_run(index)
            else:
                weights = self.place.weights._replace(cluster=self.log_weights.through(index))
                self._begin_segment(
                    Mark(self.place.run, self.place.cluster, Position(index, serial + 1), self._now(), weights)
                )

    def _cluster(self) -> int:
        return (self.cluster_id() or self.place.cluster) if self._database.in_cluster else 0

    def _now(self) -> int:
        return max(self.place.time_us, self._database.clock_us())

    def _replace_ended_run(self) -> None:
        writer, place = self.writer, self.place
        may_retry = writer.has_failed(place.run) and monotonic() > writer.failed_at + RETRY_S and not writer.is_full
        if (may_retry or self.missed or self._cluster() != place.cluster) and not self._is_recovering:
            self._begin_run()

    def _begin_run(self, index: int | None = None) -> None:
        index, now = self._database.head[1] if index is None else index, self._database.clock_us()
        serial = max(now, self.place.stream_position(of_node=True) + 2)  # No stamp continues the former run.
        weights = Weights(cluster=self.log_weights.through(index))
        self.is_recording, self.missed = True, None
        self._begin_segment(Mark(os.urandom(8).hex(), self._cluster(), Position(index, serial), now, weights))

    def _begin_segment(self, place: Mark) -> None:
        self.place, self._sequences, self._moved_since_entry = place, {}, {}
        self._log_place()
        self.writer.put(Item(place, self._database.dictionary))
        self._task.start()
        self.on_start()

    def _log_place(self) -> None:
        """The record also cancels the stamp of a commit that has failed."""
        try:
            if (redo := self._database.redo) is not None:
                redo.history(self.place.run, *self.place.position)
            self._has_unused_stamp = False
        except Error:  # The next commit tries again.
            self._has_unused_stamp = True

    # Commits

    @contextmanager
    def defining(self, ddl: Callable[[], Ddl], role: str | None = None, changes: LoggedChanges = ()) -> Iterator[None]:
        """Add DDL to the commit that the block publishes. With a `role`, announce it and its `changes` as node-local."""
        try:
            if self.is_recording:
                self._replace_ended_run()
                try:
                    self._ddl = ddl()
                except Exception as problem:  # noqa: BLE001 - the commit must take effect without its history
                    self._ddl = Ddl(list, {})
                    self.writer.fail(self.place.run, problem)
                if role is not None:
                    self.announce_local(role, changes)
            yield
        finally:
            self._ddl = NO_DDL

    def announce(
        self, changes: LoggedChanges, index: int, dots: Sequence[TableDots], has_merges: bool, role: str
    ) -> LoggedChanges | None:
        """Prepare for a commit before it is logged. Return the changes for `add`, or None if it is not recorded."""
        stamp, self.entry_stamp = self.entry_stamp, None
        is_entry, has_ddl = index > self._database.head[1], self._ddl is not NO_DDL
        kept = [
            one for one in changes if not (one[0].definition.is_temporary or one[0].definition.id in UNSAVED_TABLES)
        ]
        if has_ddl and not is_entry:  # `defining` has announced it.
            return kept if self.announced else None
        self.announced = None
        if self._has_unused_stamp:
            self._log_place()
        if self._awaits_snapshot:
            kept, is_entry, self._awaits_snapshot = [one for one in kept if one[0].kind is not REPLICATED], False, False
        elif not has_ddl:
            self._replace_ended_run()
        if not (kept or has_merges or has_ddl or (self.logged_stamp and not is_entry)):
            return None
        if not is_entry:
            if self._replayed_head and not self.logged_stamp and index == self.place.position.entry:
                # Recovery has given new dots to the node-local rows of the entry. This record restores the first ones.
                self._replayed_head[-1] = pack([dots_to_wire(self._database, dots), ()])
            self._replayed_head = []
            return kept if self.announce_local(role, kept) else None
        run, cluster, (entry, serial), time_us, weights = self.place
        if index <= entry:  # It was recorded before a restart.
            return None
        now_us = self._database.clock_us() if self._database.features.rules.weighs_commits else self._now()
        if stamp is not None:
            time_us, role = max(time_us, min(stamp[0], now_us)), stamp[1]
        self.announced = (
            Mark(run, cluster, Position(index, serial), time_us, weights),
            True,
            (min(time_us, now_us), role),
        )
        return kept

    def announce_local(self, role: str = "", changes: LoggedChanges = ()) -> bool:
        """Like `announce`, for a commit outside the replicated log. Errors are those of the write-ahead log."""
        stamp = self.logged_stamp if self._is_recovering else (self._database.clock_us(), role)
        self.announced = self.logged_stamp = None
        if stamp is None or not self.is_recording:
            return False
        run, cluster, (entry, serial), time_us, weights = self.place
        if (redo := self._database.redo) is not None:
            self._has_unused_stamp = True
            redo.stamp(serial + 1, *stamp, changes if self._database.features.rules.lists_replaced else ())
        self.announced = Mark(run, cluster, Position(entry, serial + 1), max(time_us, stamp[0]), weights), False, stamp
        return True

    def add(
        self,
        changes: LoggedChanges,
        dots: Sequence[TableDots] = (),
        merges: Sequence[Merge] = (),
        incoming: Sequence[TableChanges] = (),
    ) -> None:
        """Record the announced commit, after it is logged and before it is applied. A large exchange is `incoming`."""
        assert self.announced is not None
        (mark, is_entry, stamp), writer = self.announced, self.writer
        if writer.is_full and self._is_recovering:
            writer.flush()
        elif writer.is_full:
            writer.fail(mark.run, "its files are written too slowly")
        try:
            if not writer.has_failed(mark.run):
                versions = pack([dots_to_wire(self._database, dots), merges_to_wire(merges)]) if dots or merges else b""
                head = [[*mark.position], is_entry, *stamp, self._moved_sequences(is_entry), versions]
                self._replayed_head = head if self._is_recovering and is_entry and dots else []
                writer.put(item := self._item(mark, head, changes, incoming))
                mark = item.mark
        except Exception as problem:  # noqa: BLE001 - the commit must take effect without its history
            writer.fail(mark.run, problem)
        self.place, self.announced = mark, None
        self._has_unused_stamp &= is_entry

    def _item(self, mark: Mark, head: list[Any], changes: LoggedChanges, incoming: Sequence[TableChanges]) -> Item:
        database = self._database
        size = 0 if self._ddl is NO_DDL else len(database.dictionary.tables)  # DDL may truncate each table.
        size += sum(one.size for one in incoming) if incoming else sum(starmap(size_of, changes))
        mark = self._weighed(mark, head, size)
        is_plain = self._ddl is NO_DDL and not (incoming or self._replayed_head)
        lists_replaced = database.features.rules.lists_replaced
        if is_plain and (frame := small_commit(head, changes, lists_replaced)):
            return Item(mark, database.dictionary, (frame,), len(frame))
        tables, reader = incoming or [frozen(*one) for one in changes], database.begin(read_only=True)
        frames = large_commit(head, self._ddl, tables, reader.snapshot, lists_replaced)
        size = min(_LEAST_BYTES + _ROW_BYTES * sum(len(writes) for _, writes in changes), _MOST_BYTES)
        return Item(mark, database.dictionary, frames, size, reader.end)

    def _weighed(self, mark: Mark, head: list[Any], size: int) -> Mark:
        """Add the weights of a commit with so many bytes to its head, and return its mark with them."""
        (cluster, node), is_entry = mark.weights, head[1]
        is_older = is_entry and not self._database.features.rules.weighs_commits
        if is_older and not node:  # Once a node-local commit has had a weight, each head must repeat the sums.
            return mark
        of_entry, of_node = None if is_older else 0, size + _BOUNDARY_LSNS >> LSN_SHIFT
        if is_entry and not is_older:
            cluster = self.log_weights.through(mark.position.entry)
            of_entry = cluster - self.log_weights.through(self._database.head[1])
        head[0] += cluster, node + of_node, of_entry, of_node, self.event_key if is_entry else b""
        return Mark(mark.run, mark.cluster, mark.position, mark.time_us, Weights(cluster, node + of_node))

    def _moved_sequences(self, is_entry: bool) -> list[tuple[int, int]]:
        """An entry repeats the moves of node-local commits, because some readers take only entries."""
        if moved := self._database.sequences.moved_since(self._sequences):
            self._sequences |= moved
            self._moved_since_entry |= moved
        if is_entry:
            moved, self._moved_since_entry = self._moved_since_entry, {}
        return list(moved.items())

    # Checkpoints and recovery. No lock is needed before the database is in use.

    def checkpoint_chunks(self) -> list[bytes]:
        """Return what a checkpoint stores for `replay_place`."""
        self._checkpoint_items = self.writer.queued
        return (
            [pack(["history", self.place.run, *self.place.position])] if self.is_recording and not self.missed else []
        )

    def is_saved(self, *, waits: bool) -> bool:
        """Whether that checkpoint may become valid (rule 3). This needs no lock."""
        if waits:
            self.writer.flush()
        return self.writer.written >= self._checkpoint_items

    def open(self, data_folder: Path | None) -> None:
        """Begin the recovery of a durable database. A trial recovery gives no folder, and records nothing."""
        self._is_recovering = True
        if data_folder is None:
            return
        self.files.open(folder := data_folder.absolute() / FOLDER)
        self.limit_bytes = _stored_limit(folder)
        for last in self.files.own[-1:]:
            self.place = Mark(last.run, last.cluster, last.end, last.end_us, last.end_weights)
        try:
            if strict_paths.exists(folder / ARCHIVE):
                self._readers[ARCHIVE] = None
        except OSError as problem:
            raise io_error(folder, problem) from problem

    def replay_place(self, run: str, entry: int, serial: int) -> None:
        """Replay a "history" record (rule 4)."""
        place, self.logged_stamp, self._logged_serial = self.place, None, serial
        is_reached = entry <= place.position.entry and serial <= place.position.serial
        self.is_recording = bool(run) and run == place.run and is_reached

    def replay_stamp(self, serial: int, time_us: int, role: str, publish_earlier: Callable[[], None]) -> None:
        """Replay a "stamp" record."""
        upcoming, self.logged_stamp, self._logged_serial = self.place.position.serial + 1, None, serial
        self.is_recording &= serial <= upcoming
        if self.is_recording and serial == upcoming:
            publish_earlier()
            self.logged_stamp = time_us, role

    def recovered(self, *, is_whole: bool = True) -> None:
        """End the recovery. `is_whole` says that it has met no damage."""
        self._is_recovering, self._has_unused_stamp, self.logged_stamp = False, self.logged_stamp is not None, None
        self.is_recording &= is_whole and self.place.position.serial <= self._logged_serial
        self.writer.flush()
        if self.is_recording:
            self._task.start()
            self.on_start()

    # The thread

    def _work(self) -> float | None:
        self.writer.flush()
        if self.is_recording and self._is_ready and monotonic() >= self._trim_at:
            self._trim_at = monotonic() + TRIM_S
            self.trim()
            if self.missed or self.writer.has_failed(self.place.run):
                with self._database.commit_lock:
                    self.review()
        return FLUSH_S if self.is_recording else None

    def trim(self) -> None:
        """Delete old segments. This needs no lock."""
        with self.writer.lock, suppress(OSError):
            if self._task.stopped.is_set():
                return
            limit = min(self.limit_bytes, self.writer.room())  # at most half of what would be free without it
            self.writer.segment_bytes = max(limit // 8, _LEAST_BYTES)
            if self.files.trim(partial(_is_needed, self._readers.copy()), limit):
                log.warning("the history of commits exceeds its limit of %d MB, and loses its oldest part", limit >> 20)
            self._remember_settings()

    def _remember_settings(self) -> None:
        if self.limit_bytes != _stored_limit(self.files.path("")):
            self.files.create("limit", [b"%d" % self.limit_bytes])
        if self.is_archived and not strict_paths.exists(self.files.path(ARCHIVE)):
            self.files.create(ARCHIVE, ())

    def close(self) -> None:
        """Write the rest, or delete the files of a database in memory. This needs no lock."""
        if not self._task.stopped.is_set():
            self._task.stop(0)
            self.writer.flush()
            with self.writer.lock, suppress(OSError):
                if not self.files.is_durable:
                    self.is_recording = False
                    self.files.remove()
                elif self.is_recording:
                    self._remember_settings()


def _stored_limit(folder: Path) -> int:
    with suppress(OSError, ValueError):
        return int((folder / "limit").read_bytes())
    return LIMIT_BYTES


def _is_needed(readers: dict[str, Callable[[Segment], bool] | None], segment: Segment) -> bool:
    """An archive that has not registered yet needs all of the node's own segments."""
    return any((segment.run or name != ARCHIVE) and (not needs or needs(segment)) for name, needs in readers.items())
