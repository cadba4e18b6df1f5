"""Durable storage of a cluster node: its replicated log and its node-local rows.

The cluster saves log entries (:mod:`exdbsql.cluster.replica.disk`), and the engine writes changes of LOCAL and
DISTRIBUTED tables (:mod:`exdbsql.engine.log.redo`). They share one write-ahead log, because a local change depends on
the DDL in earlier entries. :mod:`.node_records` has the formats, and :mod:`.node_recovery` reads them at a start.

In three cases the replicated log does not describe the engine's contents:

- *Detached*: the node has left its cluster. The image then covers all tables.
- *Replaced*: a snapshot has replaced the state. Until it is written in full, the disk keeps the old state and the
  engine writes nothing. A member writes it before sending another message. A joining node writes it just after
  synchronising; if it crashes first, it restarts with only its old node-local rows (R6, diskless recovery). Node-local
  commits wait for the write in `settle`. If the lack of a quorum prevents it, everything is written as if the node were
  detached.
- *Detached without a quorum*: the node keeps its log, and its changes of replicated tables follow as the engine's
  records. A start applies them again and stays detached, until an attach resolves them.
"""

import logging
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import ExitStack, nullcontext, suppress
from functools import partial
from pathlib import Path
from tempfile import gettempdir
from time import monotonic, sleep
from typing import Final

from exdbsql.cluster.core.ready import Checkpoint, Save, Saved
from exdbsql.cluster.threads.fibers import offload
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.disk.errors import DiskError, is_damage
from exdbsql.engine.durability.checkpoints import Checkpoints, Content
from exdbsql.engine.durability.image import ALL, OWN
from exdbsql.engine.durability.schema_check import original_text, schema_mismatch
from exdbsql.engine.durability.seed import Seed
from exdbsql.engine.durability.table_files import capture, close_disk, open_disk
from exdbsql.engine.log.io_errors import io_error
from exdbsql.engine.log.redo import Redo
from exdbsql.engine.log.wal import NODE_FORMAT, CheckpointFile, LogReader, WriteAheadLog, is_left
from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.replication.detached.discarded_rows import write_script
from exdbsql.replication.detached.local_changes import LocalChange, script_of
from exdbsql.replication.durability.node_records import (
    detached_records,
    member_records,
    pending_records,
    prepared_record,
    save_record,
)
from exdbsql.replication.durability.node_recovery import Joined, NodeRecovery
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.shortages import SHORTAGES
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import IO_ERROR, OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.types.codec import pack

log = logging.getLogger("exdbsql.cluster")

SYNCHRONISED_S: Final = 1.0
"""A node that joins is synchronised within this time, in s, or else waits for others."""

SAVE_TIMEOUT_S: Final = 30.0
"""For how long a commit waits, in s, until the state that a node has taken over is on its disk."""


class _Superseded(Exception):
    """What was to be written is not needed any more."""


class NodeStorage:
    """A node's :class:`~exdbsql.cluster.replica.disk.LogDisk`, which also takes the engine's records.

    Attributes:
        engine: the database, with the definitions at the start of the log. The replica and `start` fill it.
        schema: the start-up schema from which the node was created, as SQL.
        is_blank: the directory had no definitions, so the node begins with those of the given schema.
        is_starting: recovery is in progress.
        is_alone: the node is detached, so its replicated tables follow no log.
        has_detached_changes: those tables have changes that no attach has resolved.
        is_cut_off: tells whether the outcome of an exchange may take too long for a checkpoint to wait.
        damage: what the start has found damaged.
    """

    def __init__(
        self,
        folder: Path,
        node_id: int,
        schema: Dictionary,
        memory_limit: int | None = None,
        debug: bool = False,
        seed: Seed | None = None,
        reader: LogReader | None = None,
        settings: StorageSettings | None = None,
        may_repair: bool = False,
    ) -> None:
        """Open the folder, or make it; `bind`, the cluster's node, and `start` have to follow.

        Args:
            folder: of this node alone.
            node_id: its id.
            schema: what the program believes that the definitions are.
            memory_limit, debug, settings: as of the engine.
            seed: its rows of LOCAL tables are part of the first checkpoint of a new node.
            reader: reads an existing folder instead of opening it. `start` must not be called.
            may_repair: the node is a member beside other voters, so it can start from damaged files.

        Raises:
            OperationalError: 55006, another process has it open; 55000, it is another node's; XX001, its files are damaged; 53100, 58030.
        """
        self.is_starting = True
        self.is_cut_off: Callable[[], bool] = bool
        self._node_id = node_id
        self._log = reader or WriteAheadLog(folder, NODE_FORMAT)
        self.counters = self._log.counters
        self.engine = Engine(new_dictionary(), memory_limit=memory_limit, debug=debug, settings=settings)
        self._checkpoints = Checkpoints(self._log, self.engine, self._content_if_alone, self._saves_disk)
        self.request_checkpoint = self._checkpoints.request
        self.request_checkpoint_later = self._checkpoints.request_later
        self._saved_tables: frozenset[int] | None = None
        recovery = self._recovery = NodeRecovery(
            self._log, self.engine, folder if reader is None else Path(gettempdir())
        )
        self.damage = recovery.damage
        self._log.on_gap = self.damage.note if may_repair else None
        self._given_schema, self._seed = schema, seed
        self._is_schema_unchecked = False
        self.is_alone = self.has_detached_changes = self._is_replaced = False
        self._saved: Saved | None = None
        self._hard = (0, -1, 0)
        self._cluster = self._committed = 0
        self._next_index = 1
        self._keeps_log = self._is_over = False
        self._replication: Joined
        self._under_way: Callable[[], Iterable[tuple[bytes, PreparedCommit]]] = tuple
        try:
            is_new = self._log.is_new
            self.engine.history.open(folder if reader is None else None)
            if is_new:
                _tell_of_others(folder)
            elif (saved := recovery.read_files(node_id)) is not None:
                self._continue_log(saved)
            self.is_alone, self.has_detached_changes = recovery.is_alone, recovery.has_detached_changes
            begins = is_new or (reader is None and not self.has_log and recovery.discard_if_blank())
            if self.damage.reason and not self.has_log:
                self.damage.start_empty(is_blank=begins)
            self.is_blank = begins
            self.schema = original_text(schema, seed) if begins else recovery.schema
            self._base = schema if begins else recovery.base
            self._open_disk()
            if begins and seed is not None:
                seed.load_rows(self.engine, OWN)
            self._checkpoints.follow()
            self._redo = Redo(self.engine, self._log)
            self._redo_synced = 0
            if is_new:
                self._log.begin_first_segment()
            if begins:
                self.engine.disk.drop_unclaimed()
                self._checkpoints.write_whole(self._without_log)
        except BaseException as problem:
            close_disk(self.engine)
            self._log.close_files()
            if isinstance(problem, OSError):
                raise io_error(Path(problem.filename or folder), problem) from problem
            raise

    def _open_disk(self) -> None:
        try:
            open_disk(self.engine, self._log)
        except DiskError as error:
            if not (is_damage(error) and self._log.on_gap and self._log.table_files):
                raise
            self.damage.note(self._log.table_files[0], error.message)
            self.damage.has_lost_files = True
            self.damage.lose_state()
        adopt(self.engine, self._base)

    # ---- what the disk holds ----

    @property
    def last_own_position(self) -> int:
        """The highest log position that a recovered node-local record follows."""
        return self._recovery.last_own_position

    @property
    def folder(self) -> Path:
        """The data directory."""
        return self._log.folder.absolute()

    @property
    def has_log(self) -> bool:
        """Whether the disk holds a replicated log, so that rows are readable after recovery."""
        return self._saved is not None

    def read(self) -> Saved | None:
        """Return the saved replicated log."""
        if self._saved is None or self.engine.health.unreadable is None:
            return self._saved
        if self._saved.snapshot is not None:
            with_room(self._recovery.load_definitions)
        return self._saved._replace(has_lost_state=True)

    def _continue_log(self, saved: Saved) -> None:
        self._saved, self._keeps_log = saved._replace(committed=self._recovery.last_index), True
        self._hard = (saved.term, saved.voted_for, saved.voted_incarnation)
        self._cluster, self._committed = saved.cluster, saved.committed
        self._next_index = self._recovery.first_index + len(saved.entries)

    # ---- a start: what the disk holds is done again ----

    def replay_whole_log(self, before_record: Callable[[int, int], None]) -> None:
        """Make a trial recovery apply all saved entries. The saved commit index can lag behind acknowledged commits."""
        self._recovery.before_record = before_record
        if self._saved is not None:
            last = self._recovery.last_index = self._next_index - 1
            self._saved = self._saved._replace(committed=last, outcomes=None)

    def bind(self, replication: Joined) -> None:
        """Set the receiver of in-doubt commits."""
        self._replication = self._recovery.replication = replication
        self._under_way = replication.with_local_writes

    def restoring(self, pieces: Iterator[bytes]) -> Iterator[bytes]:
        """Report the progress while the checkpoint's replicated state is restored."""
        return self._recovery.loading(pieces)

    def restored(self) -> None:
        """Add the node-local rows after the checkpoint's replicated state is restored."""
        if self._recovery.load_image():
            self._checkpoints.follow()

    def play_before(self, index: int) -> None:
        """Replay the local records that precede the entry at `index`."""
        self.restored()
        self._recovery.play_before(index)
        self.has_detached_changes = self._recovery.has_detached_changes

    def start(self, *, detached: bool) -> None:
        """Finish recovery after the replica's replay, and enable writing.

        Args:
            detached: the node starts outside of its cluster.

        Raises:
            ProgrammingError: 42P15, the start-up schema differs, and no cluster can have newer definitions.
            OperationalError: 55000, `detached`, and the disk has the node's part of the log; XX001, 58030.
        """
        if detached and self.has_log:
            raise OperationalError(
                "this node cannot start outside of the cluster because its data directory holds the replicated log",
                sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
                hint="Start the node as a member, then call detach().",
            )
        self.play_before(1 << 63)
        self._recovery.finish()
        self.engine.exchange.log.staged.clear()
        mismatch = schema_mismatch(
            self.schema, self.engine.dictionary, self._given_schema, self._seed, self._log.folder
        )
        if mismatch is not None:
            if detached or not (self.has_log or self.is_alone):
                raise mismatch
            self._is_schema_unchecked = True  # the cluster may have run DDL while this node was down
        if detached:
            self.erase()
        self._saved, self.is_starting = None, False
        self.engine.redo = self._redo
        self.engine.history.recovered(is_whole=self.engine.health.unreadable is None)
        if detached:
            self.engine.exchange.drop_kept()
        elif self.engine.health.unreadable is None:  # a damaged node ships no rows before its next checkpoint
            self._recovery.write_new_dots(self._redo)
        self._checkpoints.start_thread()

    def check_schema(self) -> None:
        """Once the node has caught up, check a start-up schema that did not match its disk."""
        if self._is_schema_unchecked:
            self._is_schema_unchecked = False
            self.require_schema(self._given_schema, self._seed)

    def require_schema(self, given: Dictionary, seed: Seed | None) -> None:
        """Check a start-up schema against the current definitions.

        The log keeps no history of the definitions, so a schema that may be an intermediate version is only reported.

        Raises:
            ProgrammingError: 42P15, the definitions are still the original ones, or the schema has none of the tables.
        """
        current = self.engine.dictionary
        mismatch = schema_mismatch(self.schema, current, given, seed, self._log.folder)
        if mismatch is None:
            return
        if current.to_sql() == self._base.to_sql() or {*current.tables, *self._base.tables}.isdisjoint(given.tables):
            raise mismatch
        log.warning("the start-up schema differs from the cluster's definitions and is ignored:\n%s", mismatch.detail)

    def take_former_changes(self) -> list[LocalChange]:
        """After `start`, return the changes that a member made while it was detached. The replay has not applied them.

        Releases up to 0.5.0 marked entries as committed that a leaving node had not applied. If the replay has applied
        such entries, the changes may not fit the tables any more. They then go into a script, and the node rejoins.
        """
        has_records = self._recovery.has_former_changes
        changes, (position, dictionary) = self._recovery.take_former_changes(), self._recovery.detached_at
        if changes and position != self.engine.head[1]:
            path = write_script(self._log.folder.parent, "local changes", script_of(changes, dictionary))
            log.warning("changes made to replicated tables while this node was detached are saved in %s", path)
            changes = []
        if has_records and not changes:
            self.joined()  # The records must not be compared with the rows of later entries.
        return changes

    def joined(self) -> None:
        """Record that an attach has resolved the detached changes."""
        engine = self.engine
        with engine.commit_lock:
            self.has_detached_changes = False
            if engine.redo is not None:
                self._log.append(pack(["joined", engine.head[1]]))

    # ---- commits ----

    @property
    def is_failing(self) -> bool:
        """Whether the log cannot be written."""
        return self._log.is_failing

    def settle(self, *, wait: bool = True, own_bytes: int | None = None) -> None:
        """After a commit; as :meth:`exdbsql.engine.durability.storage.Storage.settle`."""
        needs_sync = wait and self._redo.written != self._redo_synced
        if needs_sync or self._is_replaced or self.is_alone or self._checkpoints.is_under_way:
            offload(lambda: self._settle(wait, own_bytes))

    def _settle(self, wait: bool, own_bytes: int | None) -> None:
        if self._is_replaced and self.engine.redo is None:
            self._wait_whole()
        if wait:
            self.sync()
        if self.is_alone and self._checkpoints.is_due:
            self._checkpoints.begin(self._while_alone, if_due=True)
        if self._checkpoints.is_under_way:
            self._checkpoints.advance(is_brief=not self.is_alone, own_bytes=own_bytes)

    def sync(self) -> None:
        """Return when the disk has what the engine has written; errors as of `settle`."""
        written = self._redo.written
        self._log.sync(written)
        self._redo_synced = written

    def _wait_whole(self) -> None:
        """What this node holds is on no disk yet: return when it is."""
        begun = monotonic()
        while self._is_replaced and self.engine.redo is None:
            waited = monotonic() - begun
            if self._is_over or waited > SAVE_TIMEOUT_S:
                raise OperationalError(
                    "this commit and the state received from the cluster are not on this node's disk yet",
                    sqlstate=IO_ERROR,
                    hint="SHOW CLUSTER shows what the node is waiting for.",
                )
            if waited > SYNCHRONISED_S and not (self._keeps_log or self._replication.keeps_rows):
                self._write_as_detached()
            sleep(0.002)

    def _write_as_detached(self) -> None:
        with ExitStack() as held, suppress(_Superseded):

            def make() -> Content:
                held.enter_context(self.engine.commit_lock)
                if self._keeps_log or self._replication.keeps_rows or self.engine.redo is not None:
                    raise _Superseded  # by the checkpoint that this was to wait for
                file, records = self._capture_all()
                return file, self._head(is_alone=True), records

            self._checkpoints.write_whole(make)
            self.engine.redo = self._redo

    def keep_prepared(self, token: bytes, prepared: PreparedCommit) -> None:
        """Persist a commit's node-local writes before it is proposed, so that it stays atomic across a crash.

        Raises:
            OperationalError: 53100, 58030; nothing has been proposed.
        """
        engine, is_written = self.engine, False
        if any(store.definition.on_conflict.uses_clock for store, _ in prepared.kept_changes):
            prepared.time_us = engine.clock_us()
        while not is_written:
            if self._is_replaced and engine.redo is None:
                self._wait_whole()  # else the next incarnation would begin with what was before, and know nothing of this
            redo, lock = engine.redo, engine.commit_lock
            with nullcontext() if redo is None else redo.parts_ahead(prepared.kept_changes, lock), lock:
                if engine.redo is not None:
                    changes = engine.redo.with_parts(prepared.kept_changes)
                    self._log.append(prepared_record(engine.head[1], token, prepared, changes))
                is_written = engine.redo is not None or not self._is_replaced  # another state may have come meanwhile
        self._log.sync()

    def drop_prepared(self, token: bytes) -> None:
        """Record that a prepared commit was aborted."""
        engine = self.engine
        with engine.commit_lock:
            if engine.redo is not None:
                self._log.append(pack(["dropped", engine.head[1], token]))

    # ---- the cluster's log: a `LogDisk` ----

    def save(self, save: Save) -> None:
        """Write what the cluster asks for, and sync."""
        if save.snapshot is not None:
            taken = save.snapshot
            place = Checkpoint(
                taken.log_index, taken.term, taken.configuration, iter(taken.chunks), save._replace(snapshot=None)
            )
            self._write_whole(place)
            return
        if self.is_alone:
            self.replaced()
        if self._is_replaced:
            self.replaced()
            return
        engine = self.engine
        hard = (save.term, save.voted_for, save.voted_incarnation)
        if save.entries and engine.disk.is_open:  # an entry cannot wait as safely while it is applied
            engine.disk.require_memtables()
        with engine.commit_lock:
            self._log.append(save_record(save), can_wait=bool(save.entries))
        if save.entries or hard != self._hard or save.first_index != self._next_index:
            self._log.sync()
        self._hard, self._next_index, self._keeps_log = hard, save.first_index + len(save.entries), True
        self._cluster, self._committed = save.cluster, save.committed
        engine.disk.reserve.has_room()  # here rather than in the event loop
        if self._checkpoints.is_under_way:
            self._checkpoints.advance(is_brief=True)

    def save_commit_index(self, index: int) -> None:
        """Ensure that recovery applies the entry at `index` without a quorum. The replica saves that fact only later."""
        if self.is_starting or self._is_replaced or not self._keeps_log:
            return
        if index > self._committed:
            with self.engine.commit_lock:
                self._log.append(save_record(Save(*self._hard, self._next_index, (), None, index, self._cluster)))
        self._log.sync()

    @property
    def wants_checkpoint(self) -> bool:
        """Whether a checkpoint is due."""
        if self._is_replaced:
            return not self._replication.keeps_rows
        if self.is_alone or self.engine.health.unreadable:
            return False
        exchange = self.engine.exchange
        may_begin = not exchange.delays_checkpoint or (exchange.only_awaits_outcomes and self.is_cut_off())
        return may_begin and self._checkpoints.is_due  # in this order, because `is_due` starts flushes

    @property
    def is_checkpointing(self) -> bool:
        """Whether a checkpoint is under way."""
        return self._checkpoints.is_under_way

    def make_room(self) -> None:
        """Free some of the reserve for a small file."""
        self.engine.disk.reserve.release(0, can_wait=True)

    def end(self, checkpoint: Callable[[], Checkpoint | None]) -> None:
        """Write a checkpoint, if the next start would repeat a large exchange or much work on disk."""
        is_due = self.engine.exchange.log.has_logged_pieces or self._checkpoints.is_due_at_close()
        if is_due and not (self.is_alone or self._is_replaced):
            made = checkpoint()
            try:
                if made is not None:
                    self._checkpoints.write_whole(partial(self._beside_commits, made))
            except OperationalError as error:
                log.warning("cannot write a checkpoint at shutdown; the next start replays the log: %s", error)

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        """Begin a checkpoint. If the state was replaced, write it immediately."""
        if self._is_replaced:
            self._write_whole(checkpoint)
        else:
            self._checkpoints.begin(partial(self._beside_commits, checkpoint))
        self._saved_tables = None  # also if it has failed

    def work(self) -> None:
        """Write some of a checkpoint that is under way."""
        if self._checkpoints.is_under_way:
            self._checkpoints.advance(is_brief=True)

    def erase(self) -> None:
        """Switch to detached storage, which has all rows and no replicated log."""
        if self.engine.health.unreadable is not None:
            raise self.engine.health.unreadable.again()
        if not self.is_alone:
            self._replication.save_kept_rows()  # the checkpoint replaces their only copy on disk
            self.has_detached_changes, self.is_alone = False, True
            try:
                self._checkpoints.write_whole(self._without_log)
            except OperationalError:
                self.is_alone = False  # the call may be repeated
                raise
            self._is_replaced = self._keeps_log = False

    def replaced(self) -> None:
        """Suspend writing until the cluster's state has fully replaced this node's."""
        with self.engine.commit_lock:
            self.is_alone, self.has_detached_changes, self._is_replaced = False, False, True
            self.engine.redo = None

    # ---- checkpoints ----

    def choose_saved_tables(self) -> frozenset[int] | None:
        """Return the ids of the replicated tables that the next checkpoint refers to, or None if it has no references."""
        stores = [store for store in self.engine.stores() if store.is_on_disk and store.kind not in OWN]
        self._saved_tables = frozenset(store.definition.id for store in stores) if self._saves_disk() else None
        return self._saved_tables

    def _saves_disk(self) -> bool:
        """References need feature level 3. A node that has started outside its cluster keeps the form that it found."""
        return (
            self.engine.features.rules.records_layouts and not self.is_starting
        ) or self._log.table_files is not None

    def _content_if_alone(self) -> Callable[[], Content] | None:
        """The checkpoint of a member begins between two entries, so only the replica can begin it."""
        return self._while_alone if self.is_alone and not self.is_starting else None

    def _while_alone(self) -> Content:
        with self.engine.commit_lock:
            if not self.is_alone:
                raise OperationalError("the node is joining a cluster", sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE)
            file, records = self._capture_all()
            return file, self._head(), records

    def _capture_all(self) -> tuple[CheckpointFile, Generator[bytes]]:
        """The caller has the commit lock."""
        prepared = pending_records(self.engine, self._under_way())
        file, rows = capture(self.engine, self._log, ALL, () if self._saves_disk() else None)
        return file, detached_records(prepared, rows)

    def _write_whole(self, checkpoint: Checkpoint) -> None:
        """Nobody commits meanwhile: if the node dies before it is whole, the disk has the state before, and no change of now fits that."""
        with ExitStack() as held:

            def make() -> Content:
                held.enter_context(self.engine.commit_lock)
                return self._with_log(checkpoint)

            try:
                self._checkpoints.write_whole(make)
            except BaseException as problem:  # the node ends, or tries again after a shortage
                self._is_over |= not (isinstance(problem, OperationalError) and problem.sqlstate in SHORTAGES)
                raise
            self.is_alone = self._is_replaced = False
            self._keeps_log = True
            self.engine.redo = self._redo

    def _beside_commits(self, checkpoint: Checkpoint) -> Content:
        with self.engine.commit_lock:
            return self._with_log(checkpoint)

    def _with_log(self, checkpoint: Checkpoint) -> Content:
        """The caller has the commit lock."""
        engine, save = self.engine, checkpoint.save
        saved, self._saved_tables = self._saved_tables, None
        file, own = capture(engine, self._log, OWN, saved)
        prepared = pending_records(self.engine, self._under_way())
        self._hard = (save.term, save.voted_for, save.voted_incarnation)
        self._cluster, self._committed = save.cluster, 0  # the checkpoint is not on disk yet
        self._next_index = save.first_index + len(save.entries)
        return file, self._head(), member_records(checkpoint, prepared, own)

    def _without_log(self) -> Content:
        engine = self.engine
        with engine.commit_lock:
            file, own = self._capture_all()
            if not self.is_starting:
                engine.redo = self._redo
        return file, self._head(), own

    def _head(self, *, is_alone: bool = False) -> bytes:
        is_alone = is_alone or self.is_alone
        base = dictionary_to_wire(self._base)
        return pack(["node", self.schema, base, is_alone, self.has_detached_changes, self._node_id])

    # ---- the end ----

    def close(self) -> None:
        """Flush and release the folder. Closing twice is allowed."""
        self._is_over = True
        self._checkpoints.close()
        with self.engine.commit_lock:
            close_disk(self.engine)
            self.engine.redo = self._redo  # which refuses from now on: a commit that comes too late is on no disk
            self._log.close()

    def after_fork(self) -> None:
        """In a forked process: the files are the parent's."""
        self.engine.redo = None
        self._log.close_files()


def _tell_of_others(folder: Path) -> None:
    """A node that begins with nothing where another one has kept what it has, and does not run, may have been given a wrong id: then the
    cluster waits for what lies here, or begins anew without it."""
    others = [
        other.name
        for other in sorted(strict_paths.glob(folder.parent, "node-*/"))
        if other != folder and is_left(other)
    ]
    if others:
        log.warning(
            "data directory %s is new, but %s exists next to it; check this node's id", folder, ", ".join(others)
        )
