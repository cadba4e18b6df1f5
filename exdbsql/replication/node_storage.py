"""Durable storage of a cluster node: its replicated log and its node-local rows.

The cluster saves log entries (:mod:`exdbsql.cluster.replica.disk`), and the engine writes changes of LOCAL and
DISTRIBUTED tables (:mod:`exdbsql.engine.log.redo`). They share one write-ahead log, because a local change depends on
the DDL in earlier entries. In addition to the engine's records, it contains::

    ["save", term, vote, its incarnation, first index, entries, committed, cluster, from level 3: outcomes]
    ["prepared", position, token, changes, DDL]   node-local writes and DDL of a pending commit; from level 3: time, reads
    ["dropped", position, token]                  that commit was aborted
    ["joined", position]                          earlier detached changes are resolved

A checkpoint begins with ``["node", schema, base, is detached, has detached changes, id]``. `schema` is the program's
schema, and `base` holds the definitions at the start of the log. The replicated state (``["state", index, term,
configuration]``, ``["piece", bytes]``) and later log entries follow, if any. An image of the node-local tables comes
last.

Recovery replays the state, entries and local changes in order, so rows are readable without the other nodes.

In three cases the replicated log does not describe the engine's contents:

- *Detached*: the node has left its cluster. The image then covers all tables.
- *Replaced*: a snapshot has replaced the state. Until it is written in full, the disk keeps the old state and the
  engine writes nothing. A member writes it before sending another message. A joining node writes it just after
  synchronising; if it crashes first, it restarts with only its old node-local rows (R6, diskless recovery). Node-local
  commits wait for the write in `settle`. If the lack of a quorum prevents it, everything is written as if the node were
  detached.
- A node starts as a member with unresolved detached changes. They are saved as a SQL file, and the log takes
  precedence.
"""

import logging
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, nullcontext, suppress
from functools import partial
from itertools import chain, islice, takewhile
from pathlib import Path
from tempfile import gettempdir
from time import monotonic, sleep
from typing import Any, Final, Protocol

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.message_codec import configuration_from_wire, configuration_to_wire, entries_to_wire
from exdbsql.cluster.core.ready import Checkpoint, Save, Saved, SnapshotData
from exdbsql.cluster.replica.disk import replay
from exdbsql.cluster.replica.file_spool import FileSpool
from exdbsql.cluster.threads.fibers import offload
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.checkpoints import Checkpoints, Content
from exdbsql.engine.durability.image import ALL, OWN, load
from exdbsql.engine.durability.logged_parts import LoggedParts, Parts
from exdbsql.engine.durability.progress import CHECKING, LOADING, READING, REPLAYING, RecoveryProgress
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.durability.schema_check import schema_mismatch
from exdbsql.engine.durability.seed import Seed
from exdbsql.engine.durability.table_files import capture, close_disk, open_disk
from exdbsql.engine.log.redo import Redo, changes_to_wire, part_records, read, spilled_of
from exdbsql.engine.log.wal import NODE_FORMAT, CheckpointFile, LogReader, WriteAheadLog, is_left
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.replication.pieces import read_slices
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.replication.discarded_rows import save_replicated, write_script
from exdbsql.replication.in_doubt_reads import restore_reads
from exdbsql.replication.local_changes import LocalChange, script_of
from exdbsql.replication.record_queue import RecordQueue
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.conflict_policy import NEWEST_WINS
from exdbsql.schema.model.dictionary import Dictionary, dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.model.table import TableKind
from exdbsql.schema.sqlstate import IO_ERROR, OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.types.codec import pack, unpack

log = logging.getLogger("exdbsql.cluster")

SYNCHRONISED_S: Final = 1.0
"""A node that joins is synchronised within this time, in s, or else waits for others."""

PATIENCE_S: Final = 30.0
"""For how long a commit waits, in s, until the state that a node has taken over is on its disk."""


class Joined(Protocol):
    """The interface that storage needs from in-doubt recovery."""

    @property
    def keeps_rows(self) -> bool:
        """Whether node-local rows are waiting for their tables."""
        ...

    def save_kept_rows(self) -> None:
        """Save those rows to a script."""
        ...

    def expect(self, token: bytes, prepared: PreparedCommit) -> None:
        """Register an in-doubt commit of an earlier incarnation."""
        ...

    def drop(self, token: bytes) -> None:
        """Discard an aborted commit."""
        ...

    def with_local_writes(self) -> Iterable[tuple[bytes, PreparedCommit]]:
        """Return the pending commits with node-local writes or stored reads, by token."""
        ...


class _Superseded(Exception):
    """What was to be written is not needed any more."""


class NodeStorage:
    """A node's :class:`~exdbsql.cluster.replica.disk.LogDisk`, which also takes the engine's records.

    Attributes:
        engine: the database, with the definitions at the start of the log. The replica and `start` fill it.
        is_starting: recovery is in progress.
        is_alone: the node is detached, so its replicated tables follow no log.
        has_detached_changes: those tables have changes that no attach has resolved.
        is_cut_off: tells whether the outcome of an exchange may take too long for a checkpoint to wait.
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
    ) -> None:
        """Open the folder, or make it; `bind`, the cluster's node, and `start` have to follow.

        Args:
            folder: of this node alone.
            node_id: its id.
            schema: what the program believes that the definitions are.
            memory_limit, debug, settings: as of the engine.
            seed: its rows of LOCAL tables are part of the first checkpoint of a new node.
            reader: reads an existing folder instead of opening it. `start` must not be called.

        Raises:
            OperationalError: 55006, another process has it open; 55000, it is another node's; XX001, its files are damaged; 53100, 58030.
        """
        self.is_starting = True
        self.is_cut_off: Callable[[], bool] = bool
        self._node_id = node_id
        self._log = reader or WriteAheadLog(folder, NODE_FORMAT)
        self.engine = Engine(Dictionary(), memory_limit=memory_limit, debug=debug, settings=settings)
        self._checkpoints = Checkpoints(self._log, self.engine, self._content_if_alone, self._saves_disk)
        self._saved_tables: frozenset[int] | None = None
        self._temporary_folder = folder if reader is None else Path(gettempdir())
        checkpoint_bytes, self._log_bytes = self._log.recovery_bytes()
        self._progress = RecoveryProgress(folder, checkpoint_bytes, self._log_bytes)
        self._given_schema = schema
        self._is_schema_unchecked = False
        self.is_alone = self.has_detached_changes = self._is_replaced = False
        self._saved: Saved | None = None
        self._hard = (0, -1, 0)
        self._cluster = self._committed = 0
        self._next_index = 1
        self._image: Iterator[bytes] | None = None
        self._parts = LoggedParts(self.engine.disk)
        self._own = RecordQueue(self._temporary_folder)
        self._former_changes: dict[tuple[int, Key], Row | None] = {}
        self._keeps_log = self._is_over = self._has_advised_upgrade = False
        self._replication: Joined
        self._under_way: Callable[[], Iterable[tuple[bytes, PreparedCommit]]] = tuple
        try:
            is_new = self._log.is_new
            if is_new:
                _tell_of_others(folder)
            else:
                self._read_files()
            begins = is_new or (reader is None and self._is_blank())
            if begins:
                self._schema, self._base, self._image = schema.to_sql(), schema, None
            open_disk(self.engine, self._log, self._base)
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
        except BaseException:
            close_disk(self.engine)
            self._log.close_files()
            raise

    # ---- what the disk holds ----

    @property
    def folder(self) -> Path:
        """The data directory."""
        return self._log.folder

    @property
    def has_log(self) -> bool:
        """Whether the disk holds a replicated log, so that rows are readable after recovery."""
        return self._saved is not None

    def read(self) -> Saved | None:
        """Return the saved replicated log."""
        return self._saved

    def _read_files(self) -> None:
        records = self._log.checkpoint()
        if (head := next(records, None)) is None:
            raise self._log.incomplete_checkpoint()
        _, self._schema, base, self.is_alone, self.has_detached_changes, *of_node = unpack(head)
        if of_node not in ([], [self._node_id]):  # formerly it did not say whose it is
            raise self._of_another_node(of_node[0])
        self._base = dictionary_from_wire(base)
        snapshot, save = self._read_state(records)
        if self._image is None:
            raise self._log.incomplete_checkpoint()
        saved = replay(snapshot, chain(save, self._saves()), partial(FileSpool, self._temporary_folder))
        if saved is None or self.is_alone or not saved.cluster:
            return
        committed = max(saved.committed, self._own.position)  # who has applied an entry knew that
        self._saved, self._keeps_log = saved._replace(committed=committed), True
        self._hard = (saved.term, saved.voted_for, saved.voted_incarnation)
        self._cluster, self._committed = saved.cluster, saved.committed
        self._next_index = (0 if saved.snapshot is None else saved.snapshot.log_index) + len(saved.entries) + 1

    def _is_blank(self) -> bool:
        """Whether the node was in no cluster yet, and has no rows: then a schema file that was corrected since is as good as the first one."""
        if self.has_log or self.is_alone or self._own.total or self._image is None:
            return False
        looked_at = []
        for packed in self._image:
            looked_at.append(packed)
            kind = unpack(packed)[0]
            if kind in ("rows", "saved", "end"):
                self._image = chain(looked_at, self._image)
                return bool(kind == "end")
        self._image = iter(looked_at)
        return False

    def _of_another_node(self, owner: int) -> OperationalError:
        """With a copy of another member's disk this node would have promised what that one has, and not what it has itself."""
        return OperationalError(
            f"data directory {self._log.folder} belongs to node {owner}, not node {self._node_id}",
            sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Use this node's data directory, or an empty one to copy the rows from the other nodes.",
        )

    def _read_state(self, records: Iterator[bytes]) -> tuple[SnapshotData | None, list[Save]]:
        """The replicated state of a checkpoint and the log behind it; its pieces and its image are read later."""
        index, term, configuration = 0, 0, None
        save: list[Save] = []
        for packed in self._progress.follow(CHECKING, records, self._log.checkpoint_size):
            kind, *parts = unpack(packed)
            if kind == "state":
                index, term, configuration = parts[0], parts[1], configuration_from_wire(parts[2])
            elif kind == "save":
                save.append(_read_save(read(packed)))
            elif kind in ("prepared", "shipped", "spill", "staged"):
                self._own.append(parts[0], packed)
            elif kind != "piece":
                self._image = chain([packed], records)
                break
        if configuration is None:
            return None, save
        again = map(unpack, self._log.checkpoint())
        next(again)  # opens the file now, because a running node may delete it under a reader
        pieces = (piece for _, piece in takewhile(lambda record: record[0] == "piece", islice(again, 1, None)))
        return SnapshotData(index, term, configuration, pieces), save

    def _saves(self) -> Iterator[Save]:
        """What was saved since; everything else goes to `_own`."""
        for packed in self._progress.follow(READING, self._log.records(), self._log_bytes):
            record = read(packed)
            if record[0] == "save":
                yield _read_save(record)
            else:
                self._own.append(record[1], packed)

    # ---- a start: what the disk holds is done again ----

    def bind(self, replication: Joined) -> None:
        """Set the receiver of in-doubt commits."""
        self._replication = replication
        self._under_way = replication.with_local_writes

    def restoring(self, pieces: Iterator[bytes]) -> Iterator[bytes]:
        """Report the progress while the checkpoint's replicated state is restored."""
        return self._progress.follow(LOADING, pieces, self._log.checkpoint_size)

    def restored(self) -> None:
        """Add the node-local rows after the checkpoint's replicated state is restored."""
        chunks, self._image = self._image, None
        if chunks is not None:
            load(self.engine, self._progress.follow(LOADING, chunks, self._log.checkpoint_size))
            self.engine.disk.drop_unclaimed()
            self._checkpoints.follow()

    def play_before(self, index: int) -> None:
        """Replay the local records that precede the entry at `index`."""
        self.restored()
        own, saved = self._own, self._saved
        first, last = (0, 0) if saved is None else (self._next_index - len(saved.entries), saved.committed + 1)
        entries_done, total = min(index, last) - first, last - first + own.total
        while True:
            self._progress.note(REPLAYING, entries_done + own.taken, total)
            if (record := own.take_before(index)) is None:
                return
            if (joined := self._parts.join(record)) is not None:
                self._play(joined)
            if own.taken == own.total:
                self._parts.clear()

    def _play(self, record: Sequence[Any]) -> None:
        kind, _, *parts = record
        if kind == "prepared":
            token, changes_and_ddl, reads = parts[0], parts[1:3], parts[4:]
            self._replication.drop(token)  # a checkpoint may have repeated it
            prepared = Replay(self.engine).prepare(*changes_and_ddl)
            prepared.time_us = parts[3] if parts[3:] else 0
            if reads:
                restore_reads(self.engine, prepared, reads)
            self._replication.expect(token, prepared)
        elif kind == "dropped":
            self._replication.drop(parts[0])
        elif kind == "joined":
            self._former_changes.clear()
            self.has_detached_changes = False
        elif self.is_alone or kind not in ("row", "rows"):
            self.has_detached_changes = self.has_detached_changes or self._changes_replicated(record)
            Replay(self.engine).play(record)
        else:
            self._play_own_rows(record)

    def _changes_replicated(self, record: Sequence[Any]) -> bool:
        """Whether a record of a node that is alone changes rows of replicated tables."""
        kind, tables = record[0], self.engine.tables_by_id
        changed = [record[2]] if kind == "row" else [change[0] for change in record[2]] if kind == "rows" else []
        return any(one in tables and tables[one].kind is TableKind.REPLICATED for one in changed)

    def _play_own_rows(self, record: Sequence[Any]) -> None:
        """Of a member that was cut off and told to leave: what it changed of replicated tables meanwhile is not the log's."""
        changes = [(record[2], (record[3],), (record[4],))] if record[0] == "row" else record[2]
        own = []
        for table_id, keys, rows in changes:
            if self.engine.tables_by_id[table_id].kind is TableKind.REPLICATED:
                for key, row in rows.writes(None).items() if isinstance(rows, Parts) else zip(keys, rows, strict=True):
                    self._former_changes[table_id, key] = row
            else:
                own.append((table_id, keys, rows))
        more = record[3:] if record[0] == "rows" else ((),)
        Replay(self.engine).play(["rows", record[1], own, *more])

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
        self._progress.finish()
        self.engine.exchange.staged.clear()
        mismatch = schema_mismatch(self._schema, self.engine.dictionary, self._given_schema, self._log.folder)
        if mismatch is not None:
            if detached or not (self.has_log or self.is_alone):
                raise mismatch
            self._is_schema_unchecked = True  # the cluster may have run DDL while this node was down
        if detached:
            self.erase()
        self._saved, self.is_starting = None, False
        self.engine.redo = self._redo
        if detached:
            self.engine.exchange.drop_kept()
        else:
            self._write_new_dots()
            self._save_former_changes()
        self._checkpoints.start_thread()

    def check_schema(self) -> None:
        """Once the node has caught up, check a start-up schema that did not match its disk.

        The log keeps no history of the definitions, so a schema that may be an intermediate version is only reported.

        Raises:
            ProgrammingError: 42P15, the definitions are still the original ones, or the schema has none of the tables.
        """
        if not self._is_schema_unchecked:
            return
        self._is_schema_unchecked = False
        current, given = self.engine.dictionary, self._given_schema
        mismatch = schema_mismatch(self._schema, current, given, self._log.folder)
        if mismatch is None:
            return
        if current.to_sql() == self._base.to_sql() or {*current.tables, *self._base.tables}.isdisjoint(given.tables):
            raise mismatch
        log.warning("the start-up schema differs from the cluster's definitions and is ignored:\n%s", mismatch.detail)

    def _write_new_dots(self) -> None:
        """What the log has just told to be committed got its dots in this incarnation, if the disk lacked what the former one had made of it. Others may
        hear of them from now on, so the next incarnation must not give further ones (R10, version-vector merge)."""
        engine = self.engine
        with engine.commit_lock:
            stores = [(store, store.distributed) for store in engine.tables.values() if store.distributed is not None]
            for store, dots in stores:
                for made in dots.batches_unknown_to({**dots.vector, engine.origin: 0}):
                    keys = [key for key, _ in made]
                    for part, rows in read_slices(keys, store.get_many, is_on_disk=store.is_on_disk):
                        changes: Changes = [(store, dict(zip(keys[part], rows, strict=True)))]
                        self._redo.rows(changes, engine.head[1], [(store, made[part])])

    def _save_former_changes(self) -> None:
        """What was changed alone, and no attach has dealt with, is not lost without a word."""
        folder, path = self._log.folder.parent, None
        if self.has_detached_changes:
            path = save_replicated(self.engine, folder)
            self.has_detached_changes = False
            self._checkpoints.write_whole(self._without_log)
        tables = self.engine.tables_by_id
        changes = [
            LocalChange(store, key, before, row)
            for (table_id, key), row in self._former_changes.items()
            if (store := tables.get(table_id)) is not None and (before := store.newest(key)) != row
        ]
        if changes:
            path = write_script(folder, "local changes", script_of(changes, self.engine.dictionary))
            self.joined()
        self._former_changes.clear()
        if path is not None:
            log.warning("changes made to replicated tables while this node was detached are saved in %s", path)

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

    def settle(self, *, wait: bool = True) -> None:
        """After a commit; as :meth:`exdbsql.engine.durability.storage.Storage.settle`."""
        needs_sync = wait and self._redo.written != self._redo_synced
        if needs_sync or self._is_replaced or self.is_alone or self._checkpoints.is_under_way:
            offload(lambda: self._settle(wait))

    def _settle(self, wait: bool) -> None:
        if self._is_replaced and self.engine.redo is None:
            self._wait_whole()
        if wait:
            self.sync()
        if self.is_alone and self._checkpoints.is_due:
            self._checkpoints.begin(self._while_alone, if_due=True)
        if self._checkpoints.is_under_way:
            self._checkpoints.advance(is_brief=not self.is_alone)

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
            if self._is_over or waited > PATIENCE_S:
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
        if any(store.definition.on_conflict == NEWEST_WINS for store, _ in prepared.kept_changes):
            prepared.time_us = engine.clock_us()
        while not is_written:
            if self._is_replaced and engine.redo is None:
                self._wait_whole()  # else the next incarnation would begin with what was before, and know nothing of this
            redo, lock = engine.redo, engine.commit_lock
            with nullcontext() if redo is None else redo.parts_ahead(prepared.kept_changes, lock), lock:
                if engine.redo is not None:
                    changes = engine.redo.with_parts(prepared.kept_changes)
                    self._log.append(_prepared_record(engine.head[1], token, prepared, changes))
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
        with engine.commit_lock:
            self._log.append(_save_record(save))
        if save.entries or hard != self._hard or save.first_index != self._next_index:
            self._log.sync()
        self._hard, self._next_index, self._keeps_log = hard, save.first_index + len(save.entries), True
        self._cluster, self._committed = save.cluster, save.committed
        if self._checkpoints.is_under_way:
            self._checkpoints.advance(is_brief=True)

    def save_commit_index(self, index: int) -> None:
        """Ensure that recovery applies the entry at `index` without a quorum. The replica saves that fact only later."""
        if self.is_starting or self._is_replaced or not self._keeps_log:
            return
        if index > self._committed:
            with self.engine.commit_lock:
                self._log.append(_save_record(Save(*self._hard, self._next_index, (), None, index, self._cluster)))
        self._log.sync()

    @property
    def wants_checkpoint(self) -> bool:
        """Whether a checkpoint is due."""
        if self._is_replaced:
            return not self._replication.keeps_rows
        if self.is_alone or not self._checkpoints.is_due:
            return False
        exchange = self.engine.exchange
        return not exchange.delays_checkpoint or (exchange.only_awaits_outcomes and self.is_cut_off())

    @property
    def is_checkpointing(self) -> bool:
        """Whether a checkpoint is under way."""
        return self._checkpoints.is_under_way

    def end(self, checkpoint: Callable[[], Checkpoint | None]) -> None:
        """Write a checkpoint, if the next start would repeat a large exchange or much work on disk."""
        is_due = self.engine.exchange.has_logged_pieces or self._checkpoints.is_due_at_close()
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
        """Switch to detached storage after the node is removed from the member list."""
        if not self.is_alone:
            self._replication.save_kept_rows()  # the checkpoint replaces their only copy on disk
            self.has_detached_changes, self.is_alone = False, True
            self._checkpoints.write_whole(self._without_log)
            self._is_replaced = self._keeps_log = False

    def replaced(self) -> None:
        """Suspend writing until the cluster's state has fully replaced this node's."""
        with self.engine.commit_lock:
            self.is_alone, self.has_detached_changes, self._is_replaced = False, False, True
            self.engine.redo = None

    # ---- checkpoints ----

    def choose_saved_tables(self) -> frozenset[int] | None:
        """Return the ids of the replicated tables that the next checkpoint refers to, or None if it has no references."""
        stores = [store for store in self.engine.tables.values() if store.is_on_disk and store.kind not in OWN]
        self._saved_tables = frozenset(store.definition.id for store in stores) if self._saves_disk() else None
        if self._saved_tables is None and not (self.is_starting or self._has_advised_upgrade):
            self._advise_upgrade()
        return self._saved_tables

    def _advise_upgrade(self) -> None:
        if any(store.is_on_disk for store in self.engine.tables.values()):
            self._has_advised_upgrade = True
            log.warning(
                "node %d: below feature level 3, each checkpoint and each start copies all rows of the tables on disk; "
                "run ALTER CLUSTER UPGRADE once all members have this version",
                self._node_id,
            )

    def _saves_disk(self) -> bool:
        """References need feature level 3. A node that has started outside its cluster keeps the form that it found."""
        return (self.engine.records_layouts and not self.is_starting) or self._log.table_files is not None

    def _content_if_alone(self) -> Callable[[], Content] | None:
        """The checkpoint of a member begins between two entries, so only the replica can begin it."""
        return self._while_alone if self.is_alone and not self.is_starting else None

    def _while_alone(self) -> Content:
        with self.engine.commit_lock:
            if not self.is_alone:
                raise OperationalError("the node is joining a cluster", sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE)
            file, records = self._capture_all()
            return file, self._head(), records

    def _capture_all(self) -> tuple[CheckpointFile, Generator[bytes, None, None]]:
        """The caller has the commit lock."""
        prepared = self._prepared()
        file, rows = capture(self.engine, self._log, ALL, () if self._saves_disk() else None)
        return file, _alone(prepared, rows)

    def _write_whole(self, checkpoint: Checkpoint) -> None:
        """Nobody commits meanwhile: if the node dies before it is whole, the disk has the state before, and no change of now fits that."""
        with ExitStack() as held:

            def make() -> Content:
                held.enter_context(self.engine.commit_lock)
                return self._with_log(checkpoint)

            try:
                self._checkpoints.write_whole(make)
            except BaseException:  # it ends the node
                self._is_over = True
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
        prepared = self._prepared()
        self._hard = (save.term, save.voted_for, save.voted_incarnation)
        self._cluster, self._committed = save.cluster, 0  # the checkpoint is not on disk yet
        self._next_index = save.first_index + len(save.entries)
        return file, self._head(), _records(checkpoint, prepared, own)

    def _without_log(self) -> Content:
        engine = self.engine
        with engine.commit_lock:
            file, own = self._capture_all()
            if not self.is_starting:
                engine.redo = self._redo
        return file, self._head(), own

    def _prepared(self) -> Iterable[bytes]:
        """Commits whose other part is on its way through the log, or was when this node left its cluster; and exchanges whose outcome is."""
        position = self.engine.head[1]
        commits: list[Iterable[bytes]] = []
        for token, prepared in self._under_way():
            spilled = spilled_of(self.engine, prepared.kept_changes)
            commits += [part_records(position, number, writes) for number, writes in spilled.items()]
            changes = changes_to_wire(prepared.kept_changes, in_parts=bool(spilled))
            commits.append([_prepared_record(position, token, prepared, changes)])
        return chain(*commits, self.engine.exchange.kept_records())

    def _head(self, *, is_alone: bool = False) -> bytes:
        is_alone = is_alone or self.is_alone
        base = dictionary_to_wire(self._base)
        return pack(["node", self._schema, base, is_alone, self.has_detached_changes, self._node_id])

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
    others = [other.name for other in sorted(folder.parent.glob("node-*/")) if other != folder and is_left(other)]
    if others:
        log.warning(
            "data directory %s is new, but %s exists next to it; check this node's id", folder, ", ".join(others)
        )


def _save_record(save: Save) -> bytes:
    hard = (save.term, save.voted_for, save.voted_incarnation)
    entries, outcomes = entries_to_wire(save.entries), save.outcomes or ()
    return pack(["save", *hard, save.first_index, entries, save.committed, save.cluster, *outcomes])


def _read_save(record: Sequence[Any]) -> Save:
    _, term, voted_for, voted_incarnation, first, entries, committed, cluster, *outcomes = record
    kept = tuple(Entry(*entry) for entry in entries)
    return Save(term, voted_for, voted_incarnation, first, kept, None, committed, cluster, tuple(outcomes) or None)


def _prepared_record(position: int, token: bytes, prepared: PreparedCommit, changes: list[Any]) -> bytes:
    definitions = prepared.definitions
    ddl = () if definitions is None else definitions.resolved.to_bytes() if definitions.resolved else definitions.texts
    more = [prepared.time_us or 0, *prepared.stored_reads] if prepared.time_us or prepared.stored_reads else []
    return pack(["prepared", position, token, changes, ddl, *more])


def _alone(prepared: Iterable[bytes], rows: Generator[bytes, None, None]) -> Generator[bytes, None, None]:
    """A checkpoint of a node that is alone, behind its head."""
    try:
        yield from prepared
        yield from rows
    finally:
        rows.close()


def _records(
    checkpoint: Checkpoint, prepared: Iterable[bytes], own: Generator[bytes, None, None]
) -> Generator[bytes, None, None]:
    """A checkpoint that has the cluster's state, behind its head."""
    try:
        place = configuration_to_wire(checkpoint.configuration)
        yield pack(["state", checkpoint.log_index, checkpoint.term, place])
        for piece in checkpoint.pieces:
            yield pack(["piece", piece])
        yield _save_record(checkpoint.save)
        yield from prepared
        yield from own
    finally:
        own.close()
