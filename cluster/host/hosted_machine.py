"""Keeps the long work of a node's state machine out of an event loop that serves clients."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.core.health_states import HEALTHY
from exdbsql.cluster.core.spool import Spool
from exdbsql.cluster.host.starting_schema import StartingSchema
from exdbsql.cluster.replica.machine import CountedMachine
from exdbsql.cluster.state_machine import Origin
from exdbsql.cluster.threads.strand import Strand

BRIEF_BYTES: Final = 16 * 1024
"""A command of this size is applied within a few milliseconds, unless it changes definitions."""


class HostedMachine(CountedMachine):
    """A state machine whose large commands, DDL and snapshots go through :meth:`Strand.offload`.

    Attributes:
        strand: that of the node.
        is_brief: tells whether a command takes time only in proportion to its size.
        is_locked: tells whether another thread holds the lock that a command needs.
        diverged: called when the state must no longer be served.
        definitions: encodes the current definitions.
        schema: what is known about the start-up schema.
        confinement: the rules for confined sites.
        has_little_memory: whether the log must stay short.
        storage_state: tells whether the files of the state are healthy, full or damaged.
        repairs_itself: tells whether the damaged files are being replaced without a snapshot.
        table_versions: returns a value that changes with the rows or the knowledge of any table, also a node-local one.
        on_storage_error: receives the errors of temporary files, which the node outlasts.
    """

    strand = Strand()
    storage_state: Callable[[], str] = staticmethod(lambda: HEALTHY)
    repairs_itself: Callable[[], bool] = staticmethod(lambda: False)
    on_storage_error: Callable[[OSError], object] = bool
    table_versions: Callable[[], object] = staticmethod(lambda: None)
    is_brief: Callable[[bytes], bool] = staticmethod(lambda command: True)
    is_locked: Callable[[], bool] = staticmethod(lambda: False)
    diverged: Callable[[], None] = staticmethod(lambda: None)
    definitions: Callable[[], bytes] = staticmethod(lambda: b"")
    schema = StartingSchema()
    confinement = Confinement()
    has_little_memory = False

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        """Apply one committed command."""
        strand = self.strand
        if strand.fibers is not None:
            strand.give_way()
            if len(command) > BRIEF_BYTES or self.is_locked() or not (self.is_brief(command) and self.holds_its_log):
                return strand.offload(partial(super().apply, index, origin, command))
        elif strand.expects_long():
            return strand.offload(partial(super().apply, index, origin, command))
        return super().apply(index, origin, command)

    def new_spool(self) -> Spool:
        """A spool for the chunks of an arriving snapshot."""
        return _OffloadedSpool(super().new_spool(), self.strand)

    def restore(self, chunks: Iterator[bytes]) -> None:
        """Replace the state by a snapshot's."""
        self.strand.offload(partial(super().restore, chunks))

    def _begin(self) -> None:
        self.strand.offload(super()._begin)


class _OffloadedSpool:
    def __init__(self, spool: Spool, strand: Strand) -> None:
        self._spool, self._strand = spool, strand

    def append(self, piece: bytes, /) -> None:
        self._strand.offload(partial(self._spool.append, piece))

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._spool)
