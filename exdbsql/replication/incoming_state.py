"""Reads a snapshot of the replicated state machine chunk by chunk, without changing the node's state.

A node that prepares each chunk on arrival keeps answering its leader, however large the snapshot is. Its
acknowledgements also limit the sender to its own speed.
"""

from collections.abc import Iterator
from functools import partial
from time import monotonic
from typing import Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.progress import INTERVAL_S, log
from exdbsql.engine.mvcc.base.empty_stack import with_room
from exdbsql.engine.replication.snapshot_import import SnapshotImport, is_head
from exdbsql.replication.large.large_rows import Joiner
from exdbsql.replication.large.stages import Stages
from exdbsql.schema.threads.decimal_context import in_own_context

SNAPSHOT: Final = "snapshot"
"""The kind of the jobs that send and receive one. They never rest, because the receiver sets the speed."""


class IncomingState:
    """The :class:`~exdbsql.cluster.core.spool.Spool` of a state machine. It gives one chunk, which refers to it.

    Attributes:
        records: the chunks before those of the engine: values of DDL, commit IDs and tokens. Their size is bounded.
        tables: the engine's part.
        stages: the parts of large commits, which come last. Only a local checkpoint may refer to key spaces.
    """

    def __init__(self, engine: Engine, *, is_local: bool = False) -> None:
        self.stages, self._is_local = Stages(engine), is_local
        self.records: list[bytes] = []
        self.tables = SnapshotImport(engine)
        self._joiner = Joiner()
        self._job, self._size, self._logged_at = engine.jobs.job(SNAPSHOT), 0, monotonic()

    @classmethod
    def of(cls, engine: Engine, chunks: Iterator[bytes], *, is_local: bool = False) -> IncomingState:
        """Read all chunks of a snapshot, or return the state that they refer to."""
        state = cls(engine, is_local=is_local)
        for chunk in chunks:
            if isinstance(chunk, _Reference):
                return chunk.state
            state.add(chunk)
        return state

    def add(self, piece: bytes) -> None:
        """Take the next chunk, or a piece of it. Raises ProtocolError if it is invalid."""
        if (chunk := self._joiner.add(piece)) is None:
            return
        if self.tables.is_complete:
            self.stages.add_chunk(chunk, is_local=self._is_local)
        elif is_head(chunk):  # The definitions may need a deep stack.
            with_room(partial(self.tables.add, chunk))
        elif self.tables.has_begun:
            self.tables.add(chunk)
        else:
            self.records.append(chunk)

    @in_own_context
    def append(self, chunk: bytes, /) -> None:
        """Call `add` from any thread, and report the progress."""
        self.add(chunk)
        self._size += len(chunk)
        self._job.report("receiving", self._size)
        if monotonic() >= self._logged_at + INTERVAL_S:
            self._logged_at = monotonic()
            log.info("receiving the snapshot of log position %d: %.0f MB", self.tables.position, self._size / 1e6)

    def __iter__(self) -> Iterator[bytes]:
        self._job.end()
        reference = _Reference()
        reference.state = self
        yield reference


class _Reference(bytes):
    state: IncomingState
