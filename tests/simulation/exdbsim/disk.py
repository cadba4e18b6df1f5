"""A simulated disk: what is synced survives a crash, what is not may be gone.

A save is one record with a checksum: it is there whole, or not at all. A checkpoint is begun at any moment, and written a few pieces
at a time; a crash before its last piece leaves what was there without it.
"""

from random import Random

from exdbsql.cluster.core.ready import Checkpoint, Save, Saved, SnapshotData
from exdbsql.cluster.replica.disk import replay


class Disk:
    """Keeps one node's part of the log, over all its incarnations (see ``cluster/replica/disk.py``)."""

    def __init__(self, eagerness: float = 0.0) -> None:
        """`eagerness`: how likely a checkpoint is, whenever somebody asks whether one is wanted."""
        self.rng = Random(0)
        self.checkpoints = 0
        """Those that became whole."""
        self._eagerness = eagerness
        self.erase()

    def end(self, checkpoint: object) -> None:
        """No last checkpoint is written."""

    def erase(self) -> None:
        """Nothing is left."""
        self.last_index = 0
        """Of the log that is saved."""
        self._state: SnapshotData | None = None
        self._records: list[Save] = []
        self._unsynced: Save | None = None
        self._forget_checkpoint()

    def _forget_checkpoint(self) -> None:
        self._under_way: Checkpoint | None = None
        self._pieces: list[bytes] = []
        self._records_before = 0

    def crash(self) -> None:
        """What was not synced may be lost."""
        if self._unsynced is not None and self.rng.random() < 0.5:
            self._records.append(self._unsynced)
        self._unsynced = None
        self._forget_checkpoint()

    # ---- LogDisk ----

    def save(self, save: Save) -> None:
        """One more record."""
        self._unsynced = None
        if self._promises_nothing(save):
            self._unsynced = save
            return
        if save.snapshot is not None:
            save = save._replace(snapshot=save.snapshot._replace(chunks=tuple(save.snapshot.chunks)))
        self._records.append(save)
        self.last_index = save.first_index + len(save.entries) - 1
        self.work()

    def save_commit_index(self, index: int) -> None:
        """As ``NodeStorage.save_commit_index``."""
        if self._records and index > (last := self._records[-1]).committed:
            self._records.append(Save(*last[:3], self.last_index + 1, (), None, index, last.cluster))
            self._unsynced = None

    def _promises_nothing(self, save: Save) -> bool:
        same = bool(self._records) and self._records[-1][:3] == save[:3]
        return same and not save.entries and save.snapshot is None and save.first_index == self.last_index + 1

    @property
    def wants_checkpoint(self) -> bool:
        return self._under_way is None and self.rng.random() < self._eagerness

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        self._under_way, self._pieces, self._records_before = checkpoint, [], len(self._records)

    def work(self) -> None:
        """A few pieces more, perhaps the last."""
        checkpoint = self._under_way
        for _ in range(self.rng.randrange(4) if checkpoint is not None else 0):
            assert checkpoint is not None
            piece = next(checkpoint.pieces, None)
            if piece is None:
                self._state = SnapshotData(*checkpoint[:3], tuple(self._pieces))
                self._records = [checkpoint.save, *self._records[self._records_before :]]
                self.checkpoints += 1
                self._forget_checkpoint()
                return
            self._pieces.append(piece)

    def read(self) -> Saved | None:
        """What a start finds."""
        return replay(self._state, self._records)
