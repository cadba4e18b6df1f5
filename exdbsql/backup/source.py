"""The database's side of a backup: takes the snapshot and produces the file in pieces, as the client asks for them."""

from __future__ import annotations

import secrets
import tempfile
import time
from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from exdbsql.backup.database_id import database_id
from exdbsql.backup.file_format import (
    MANIFEST,
    PREVIOUS_VERSION,
    REPLICATED,
    VERSION,
    Manifest,
    chunk_summary,
    encode,
    info_to_bytes,
)
from exdbsql.backup.information import ArchiveStatus, BackupInfo, ScheduleStatus, canceled, stale_error
from exdbsql.backup.left_out_rows import nodes_with_other_chunks
from exdbsql.cluster.replica.file_spool import FileSpool
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.image import OWN, image
from exdbsql.engine.history.segments import Segment
from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.replication.peers.backup_marks import MARK, missed_mark
from exdbsql.schema.changes.sealing import for_backup
from exdbsql.schema.errors import BusyError, ClusterError, Error, InternalError, ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import UNSAVED_TABLES
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.types.codec import pack

if TYPE_CHECKING:
    from exdbsql.engine.history.segments import Mark
    from exdbsql.replication.replicator import Replication

PIECE_BYTES: Final = 60 * 1024
"""A reply with this much data fits into the smallest `max_frame_size`."""
PEER_TIMEOUT_S: Final = 60.0
CATCH_UP_S: Final = 10.0
_ONE_NODE: Final = (
    "To save only this node's LOCAL and DISTRIBUTED rows, give --one-node, or set all_nodes to false in Python or in "
    "[backup]."
)


class BackupSource:
    """The running backups of a database, at most one per session.

    Attributes:
        schema: the start-up schema, or its SQL. A restored folder accepts it.
        schedule: the status of scheduled backups, or None if none are configured.
        archive_status: returns the status of archiving, or None without an archive.
        awaits_archive: tells whether the archive lacks commits of a segment. None without an archive.
        archive_figures: the columns of ``pg_stat_archiver``.
    """

    def __init__(
        self, engine: Engine, replication: Replication | None, folder: Path | None = None, members: Iterable[int] = ()
    ) -> None:
        """`folder` is the data directory of a durable standalone database. `members` are those of a stopped node."""
        self._folder, self._members = folder, tuple(members)
        self.schema: Dictionary | str = engine.dictionary
        self.schedule: ScheduleStatus | None = None
        self.archive_status: Callable[[], ArchiveStatus | None] = lambda: None
        self.awaits_archive: Callable[[Segment], bool] | None = None
        self.archive_figures: dict[str, Any] = {}
        self._engine = engine
        self._replication = replication
        self._streams: dict[object, Generator[Any]] = {}

    def step(self, session: object, step: str, locker: Any = None) -> Any:
        """Serve a request of :func:`exdbsql.backup.writer.write_backup`.

        "begin all|one current|stale" returns the encoded BackupInfo. "read" returns a piece of the file and the number of
        rows so far, or None at the end. "end" releases the snapshot. A node that is short of memory ends the session of
        `locker` if the backup has the oldest snapshot.
        """
        match step.split():
            case ["end"]:
                return self.end(session)
            case ["begin", *_] if session in self._streams:
                raise BusyError("this connection is already running a backup")
            case ["begin", "all" | "one" as nodes, "current" | "stale" as age]:
                self._streams[session] = self._stream(
                    VERSION, locker, all_nodes=nodes == "all", allow_stale=age == "stale"
                )
            case ["begin"] | ["begin", "all"]:
                # A client of 0.5.0 sends a bare "begin" by default, and means one node. It gets all nodes on purpose,
                # because its user has not accepted a partial backup. Only a newer client can ask for less.
                self._streams[session] = self._stream(PREVIOUS_VERSION, locker, all_nodes=True, allow_stale=False)
            case words if words != ["read"]:
                raise ProtocolError(f"unknown backup step {step!r}")
        stream = self._streams.get(session)
        if stream is None:
            raise canceled()
        return next(stream, None)

    def end(self, session: object) -> None:
        """Stop the session's backup, if any. Any thread may call this."""
        stream = self._streams.pop(session, None)
        if stream is not None:
            with suppress(ValueError):  # another thread is in a step, and drops the stream afterwards
                stream.close()

    def base_backup(self, stack: ExitStack) -> tuple[Mark, datetime, Iterator[bytes]]:
        """Return the place in the history, the time and the bytes of a snapshot that lasts until `stack` closes.

        Verifiers stay sealed, because later DDL applies only to the exact definitions.
        """
        snapshot = _Snapshot(self._engine, stack, is_marked=True)
        manifest = replace(self._capture(snapshot, all_nodes=False, allow_stale=True), dictionary=snapshot.dictionary)
        # Until the activation, 0.5.0 may restore the backup. A detached node can have definitions that it would misread.
        is_detached = self._replication is not None and self._replication.is_detached
        version = VERSION if is_detached or self._engine.features.has_level_6() else PREVIOUS_VERSION
        return snapshot.mark, manifest.info.created_at, encode(snapshot.records(manifest, version), version)

    def members_with_other_rows(self, tables: Collection[Table]) -> list[int]:
        """The members with rows in these node-local tables that this node lacks. Raises ClusterError like a backup."""
        with ExitStack() as stack:
            snapshot = _Snapshot(self._engine, stack)
            info = self._capture(snapshot, all_nodes=True, allow_stale=False).info
            if len(info.nodes) == 1:
                return []
            spools = {node: snapshot.spool(node) for node in info.nodes}
        return nodes_with_other_chunks(spools.__getitem__, info, [info.node_id], tables)

    @cached_property
    def _database_id(self) -> int:
        return database_id(self._folder)

    def _capture(self, snapshot: _Snapshot, *, all_nodes: bool, allow_stale: bool) -> Manifest:
        if self._replication is None:
            snapshot.database_id = self._database_id
            snapshot.note_members(self._members)
            snapshot.capture()
        else:
            snapshot.capture_in_cluster(self._replication, all_nodes=all_nodes, allow_stale=allow_stale)
        return snapshot.manifest(self.schema if isinstance(self.schema, str) else self.schema.to_sql())

    def _stream(self, client_version: int, locker: Any, *, all_nodes: bool, allow_stale: bool) -> Generator[Any]:
        with ExitStack() as stack:
            if locker is not None:  # This snapshot is older than those of the backup, which have no session.
                stack.callback((marker := self._engine.begin(read_only=True)).end)
                marker.locker = locker
            snapshot = _Snapshot(self._engine, stack)
            manifest = self._capture(snapshot, all_nodes=all_nodes, allow_stale=allow_stale)
            yield info_to_bytes(manifest.info, client_version)
            # Only the newest format records which nodes a backup lacks.
            version = VERSION if self._engine.features.has_level_6() else client_version
            for piece in _in_pieces(encode(snapshot.records(manifest, version), version)):
                yield [piece, snapshot.rows_read]


class _Snapshot:
    """The contents of one backup. Closing `stack` releases them on all nodes."""

    def __init__(self, engine: Engine, stack: ExitStack, *, is_marked: bool = False) -> None:
        self.rows_read = self.database_id = 0
        self._is_marked = is_marked
        self._engine = engine
        self._stack = stack
        self._job = stack.enter_context(engine.jobs.job("backup", is_cancellable=not is_marked))
        self._sections: dict[int, Iterable[bytes]] = {}
        self._cluster_id = 0
        self._is_current = True
        self._peers: list[int] = []

    def note_members(self, members: Iterable[int]) -> None:
        omitted = {self._engine.node_id, *self._engine.dictionary.access.admissions}
        self._peers = [one for one in members if one not in omitted]

    def capture(self) -> None:
        with self._engine.commit_lock:
            self._capture_locked()

    def _capture_locked(self) -> None:
        engine = self._engine
        for section, kinds in ((REPLICATED, {TableKind.REPLICATED}), (engine.node_id, OWN)):
            self._sections[section] = self._stack.enter_context(closing(image(engine, kinds)))
        self._rows = sum(store.count() for store in engine.stores() if store.definition.id not in UNSAVED_TABLES)
        self.dictionary, self._position = engine.dictionary, engine.applied_position
        if self._is_marked:
            self.mark = engine.history.mark()
        self._sequences = sorted(copy_of(engine.sequences.upcoming).items())
        self._time = datetime.fromtimestamp(engine.clock_us() / 1e6, UTC)

    def capture_in_cluster(self, replication: Replication, *, all_nodes: bool, allow_stale: bool) -> None:
        """Other nodes take part only if they can have rows of their own."""
        node, engine = replication.node, self._engine
        node.refuse_in_callback("backup()")
        replication.wait_ready()
        stale = "it is detached" if replication.is_detached else _catch_up(replication, waits=not allow_stale)
        self._is_current, self._cluster_id = not stale, node.cluster_state().cluster_id
        self.note_members(one.node_id for one in node.quorum_report().members)

        def needs_peers() -> bool:
            """A detached node may not know the present members."""
            return all_nodes and _has_own_tables(engine.dictionary) and bool(self._peers or replication.is_detached)

        if stale and not allow_stale:
            raise stale_error(node.node_id, stale, lacks_nodes=needs_peers())
        self._await_exchanges(node, [])
        with engine.commit_lock:  # No node-local table can be created between the test and the snapshot.
            if not needs_peers():
                self._capture_locked()
                return
        try:
            self._capture_all_nodes(replication, self._peers)
        except ClusterError as error:
            raise type(error)(
                error.message,
                sqlstate=error.sqlstate,
                hint=f"{error.hint or 'Retry when every member is ready.'} {_ONE_NODE}",
                retryable=error.retryable,
            ) from error
        self._is_current = True

    def _capture_all_nodes(self, replication: Replication, peers: list[int]) -> None:
        """See :mod:`exdbsql.replication.peers.backup_marks`."""
        node, token = replication.node, secrets.token_bytes(16)
        if replication.is_detached:
            raise ClusterError("a detached node cannot back up all nodes", hint="Take this backup on a member.")
        if replication.confined or node.status().unlinked:
            raise ClusterError("a hub_only node cannot back up all nodes", hint="Take this backup on a voter.")
        replication.require_quorum()
        for peer in peers:
            self._stack.callback(node.send_to_peer, peer, ["end", token])
            _ask(node, peer, "expect", token)
        self._await_exchanges(node, peers)
        expected = replication.log.backup_marks.expected
        self._stack.callback(expected.pop, token, None)
        expected[token] = self.capture
        if isinstance(outcome := node.ask(pack([MARK, token])), Error):
            raise ClusterError(f"cannot back up all nodes: {outcome.message}") from outcome
        if node.node_id not in self._sections:
            raise missed_mark()
        node.wait_applied_everywhere(PEER_TIMEOUT_S)
        for peer in peers:
            self._rows += _ask(node, peer, "count", token)
            self._sections[peer] = _peer_chunks(node, peer, token)

    def _await_exchanges(self, node: Any, peers: list[int]) -> None:
        """A snapshot would finish the installation of a large exchange in one step, which blocks commits."""
        deadline = time.monotonic() + PEER_TIMEOUT_S
        while self._engine.exchange.is_installing or any(_ask(node, peer, "is installing", b"") for peer in peers):
            if time.monotonic() > deadline:
                return
            time.sleep(0.05)

    def manifest(self, schema: str) -> Manifest:
        engine, nodes = self._engine, tuple(sorted(self._sections.keys() - {REPLICATED}))
        place = self._cluster_id, self._position, engine.node_id
        has_own = _has_own_tables(self.dictionary)
        missing = tuple(one for one in self._peers if one not in nodes and has_own)
        info = BackupInfo(
            engine.name, self._time, self._rows, *place, nodes, self._is_current, missing, self.database_id, has_own
        )
        return Manifest(info, schema, for_backup(self.dictionary, engine.keyring), self._sequences)

    def spool(self, node: int) -> FileSpool:
        """Read a node's chunks of rows into a temporary file."""
        spool = FileSpool(Path(tempfile.gettempdir()))
        for chunk in self._sections[node]:
            self._job.check()
            if chunk_summary(chunk)[1]:
                spool.append(chunk)
        return spool

    def records(self, manifest: Manifest, version: int) -> Iterator[tuple[int, bytes]]:
        yield MANIFEST, manifest.to_bytes(version)
        for section, chunks in reversed(self._sections.items()):  # the other nodes are released first
            for chunk in chunks:
                kind, rows = chunk_summary(chunk)
                self.rows_read += rows
                self._job.report("reading rows", self.rows_read, self._rows)
                self._job.check()  # The receiver sets the pace.
                if kind not in ("head", "end"):
                    yield section, chunk
        if self.rows_read != self._rows:
            raise InternalError(f"the backup read {self.rows_read} rows, but its snapshot has {self._rows}")


def _has_own_tables(dictionary: Dictionary) -> bool:
    return any(table.kind in OWN for table in dictionary.tables.values())


def _catch_up(replication: Replication, *, waits: bool) -> str:
    """Apply all commits that have returned, or return why that is impossible. `waits` covers the node's start."""
    try:
        if waits:
            replication.wait_member()
        replication.node.require_quorum()
        replication.node.read_mark(CATCH_UP_S)
    except ClusterError as error:
        return error.message
    return ""


def _ask(node: Any, peer: int, step: str, token: bytes) -> Any:
    request = node.send_to_peer(peer, [step, token])
    result = request.result if request.wait(PEER_TIMEOUT_S) else ClusterError(f"node {peer} does not answer")
    if isinstance(result, Error):
        raise ClusterError(f"cannot back up all nodes: {result.message}") from result
    return result


def _peer_chunks(node: Any, peer: int, token: bytes) -> Iterator[bytes]:
    pieces = []
    while (reply := _ask(node, peer, "read", token)) is not None:
        piece, ends_chunk = reply
        pieces.append(piece)
        if ends_chunk:
            yield b"".join(pieces)
            pieces.clear()


def _in_pieces(parts: Iterable[bytes]) -> Iterator[bytes]:
    buffer = bytearray()
    for part in parts:
        buffer += part
        while len(buffer) >= PIECE_BYTES:
            yield bytes(buffer[:PIECE_BYTES])
            del buffer[:PIECE_BYTES]
    yield bytes(buffer)
