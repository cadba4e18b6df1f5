"""Where a durable node keeps its part of the replicated log: the protocol, and how a host carries it out.

The cluster says what is to be on the disk and when; how it lies there is the database's business. Two things hold for whoever hosts
a replica with a disk (``cluster/host/ready_loop.py``, and the simulator):

1. A turn's `Save` is on the disk before anything of that turn is sent or told. If the disk refuses, the node ends without a word of it.
2. Checkpoints are written little by little, beside everything else: a node with millions of rows must not stand still for them.
"""

from collections.abc import Iterable
from typing import Protocol

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.ready import Checkpoint, Save, Saved, SnapshotData
from exdbsql.cluster.replica.replica import Replica
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError


class LogDisk(Protocol):
    """A durable node's disk. All calls come from whoever holds the I/O lock, one at a time.

    Raises:
        OperationalError: from any call: the disk refuses. Nothing else is asked of it then.
    """

    def read(self) -> Saved | None:
        """What is saved; None: nothing. Called once, before the replica is made."""
        ...

    def save(self, save: Save) -> None:
        """Write and sync; returns when it is on the disk."""
        ...

    @property
    def wants_checkpoint(self) -> bool:
        """Whether so much was saved since the last one that another is worth it. Cheap."""
        ...

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        """Take the pieces from the iterator little by little, in later calls of `save` and `work`; what was saved before may go
        when all of them are on the disk, and not earlier."""
        ...

    def work(self) -> None:
        """Go on with a checkpoint that is under way, by a bounded piece of it. Called at ticks."""
        ...

    def erase(self) -> None:
        """The node has left its cluster for good: what was saved of the log goes."""
        ...


def replay(state: SnapshotData | None, saves: Iterable[Save]) -> Saved | None:
    """What a disk holds, for its `read`.

    Args:
        state: of the last checkpoint that is whole, or None.
        saves: that of this checkpoint, and all that came after it was begun, in order.

    Raises:
        OperationalError: something is missing between them.
    """
    base, entries, last = 0 if state is None else state.log_index, list[Entry](), None
    for last in saves:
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
    if last is None:
        return None
    return Saved(*last[:3], state, tuple(entries), last.committed, last.cluster)


class DiskWriter:
    """Does with one incarnation's disk what its replica asks for."""

    def __init__(self, disk: LogDisk, replica: Replica) -> None:
        self._disk = disk
        self._replica = replica
        self.erase = disk.erase

    def save(self, save: Save) -> None:
        """Before anything else of this turn."""
        self._disk.save(save)
        self._replica.saved(save)
        self._begin_checkpoint()

    def tick(self) -> None:
        """Time has passed."""
        self._disk.work()
        self._begin_checkpoint()

    def end(self) -> None:
        """The node ends in good order: its next start finds all that is known to be committed."""
        save = self._replica.last_save()
        if save is not None:
            self._disk.save(save)

    def _begin_checkpoint(self) -> None:
        if self._disk.wants_checkpoint:
            checkpoint = self._replica.checkpoint()
            if checkpoint is not None:
                self._disk.begin_checkpoint(checkpoint)
