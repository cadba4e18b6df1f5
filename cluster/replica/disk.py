"""The storage interface for a durable node's log, and the writer that drives it.

The cluster decides what to save and when. The database defines the format. Every host (cluster/host/ready_loop.py and
the simulator) follows two rules:

1. A turn's `Save` is durable before any of its messages or outcomes is released. A write that lacks space or file
   descriptors is repeated. After any other failure, the node stops without releasing them.
2. Checkpoints are written incrementally, so a large database does not block the node.
"""

from collections.abc import Callable, Iterable
from typing import Protocol

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.ready import Checkpoint, Save, Saved, SnapshotData
from exdbsql.cluster.core.spool import Spool
from exdbsql.cluster.replica.long_log import CommandSpooler
from exdbsql.cluster.replica.replica import Replica
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError


class LogDisk(Protocol):
    """A durable node's disk. All calls come from the node's strand, one at a time.

    Raises:
        OperationalError: from any call: the disk refuses. After a shortage the call may be repeated. Otherwise
            nothing else is asked of the disk.
    """

    def read(self) -> Saved | None:
        """What is saved; None: nothing. Called once, before the replica is made."""

    def save(self, save: Save) -> None:
        """Write and sync; returns when it is on the disk."""

    @property
    def wants_checkpoint(self) -> bool:
        """Whether so much was saved since the last one that another is worth it. Cheap."""

    @property
    def is_checkpointing(self) -> bool:
        """Whether a checkpoint is under way. Cheap."""

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        """Start a checkpoint, which later calls of `save` and `work` write incrementally.

        Earlier saves must be kept until it is durable.
        """

    def work(self) -> None:
        """Go on with a checkpoint that is under way, by a bounded piece of it. Called at ticks."""

    def end(self, checkpoint: Callable[[], Checkpoint | None]) -> None:
        """At a clean shutdown, write a last checkpoint if one is needed."""

    def make_room(self) -> None:
        """Free some reserved space, because the membership file does not fit."""

    def erase(self) -> None:
        """Delete the saved log after the node has left its cluster."""


def replay(state: SnapshotData | None, saves: Iterable[Save], new_spool: Callable[[], Spool] = list) -> Saved | None:
    """Rebuild the saved state from a disk's records, for `LogDisk.read`.

    Args:
        state: of the last checkpoint that is whole, or None.
        saves: that of this checkpoint, and all that came after it was begun, in order.
        new_spool: returns a place for the commands that do not fit in memory.

    Raises:
        OperationalError: something is missing between them.
    """
    base, entries, last = 0 if state is None else state.log_index, list[Entry](), None
    outcomes, spooler = None, CommandSpooler(new_spool)
    for last in saves:
        outcomes = last.outcomes or outcomes
        if last.snapshot is not None and last.snapshot.log_index > base:
            state = last.snapshot
            del entries[: state.log_index - base]
            base = state.log_index
        known = max(0, base + 1 - last.first_index)
        place = last.first_index + known - base - 1
        if place > len(entries):
            raise OperationalError(
                f"the saved log has a gap: entry {last.first_index} comes after entry {base + len(entries)}",
                sqlstate=sqlstate.IO_ERROR,
                hint="Start the node with an empty folder, not with an older copy. It then receives its state from "
                "the other nodes.",
            )
        entries[place:] = last.entries[known:]
        spooler.make_room(last.entries[known:], entries, base, last.committed)
    if last is None:
        return None
    return Saved(*last[:3], state, tuple(entries), last.committed, last.cluster, outcomes, spooler.spool or ())


class DiskWriter:
    """Writes a replica's saves and checkpoints to its disk. The host may set `persist`, which repeats a write."""

    def __init__(self, disk: LogDisk, replica: Replica) -> None:
        self._disk = disk
        self._replica = replica
        self._has_unapplied_snapshot = False
        self.persist: Callable[[Callable[[], object]], object] = lambda write: write()

    def erase(self) -> None:
        """See `LogDisk.erase`."""
        self.persist(self._disk.erase)

    def make_room(self) -> None:
        """See `LogDisk.make_room`."""
        self._disk.make_room()

    def save(self, save: Save) -> None:
        """Write this turn's save. It must precede the turn's other output."""
        self.persist(lambda: self._disk.save(save if save.snapshot is None else self._with_own_state(save)))
        self._replica.saved(save)
        self._begin_checkpoint()

    def _with_own_state(self, save: Save) -> Save:
        """Replace a received snapshot by a checkpoint, which need not repeat the rows that are on disk already."""
        own = self._replica.applied_state()
        self._has_unapplied_snapshot = own is None and self._replica.applier.detached
        if own is None:
            return save
        state = SnapshotData(own.log_index, own.term, own.configuration, own.pieces)
        return own.save._replace(snapshot=state, outcomes=save.outcomes)

    @property
    def has_work(self) -> bool:
        """Whether `tick` would write."""
        return self._disk.is_checkpointing or self._disk.wants_checkpoint

    def tick(self) -> None:
        """Advance checkpointing."""
        self._disk.work()
        self._begin_checkpoint()

    def end(self) -> None:
        """Save the commit index at a clean shutdown or a detachment.

        A snapshot that a leaving node has saved without applying it does not fit the rows that the node will change
        next. The node therefore gives up its log, and returns through diskless recovery (R6).
        """
        if self._has_unapplied_snapshot:
            self._disk.erase()
            return
        save = self._replica.last_save()
        if save is not None:
            self._disk.save(save)
        self._disk.end(self._replica.checkpoint)

    def _begin_checkpoint(self) -> None:
        if self._disk.wants_checkpoint:
            self.persist(self._capture)

    def _capture(self) -> None:
        if self._replica.core.unsaved_from is not None:
            return  # later records would refer to entries that only the unfinished checkpoint has
        checkpoint = self._replica.checkpoint()
        if checkpoint is not None:
            self._disk.begin_checkpoint(checkpoint)
