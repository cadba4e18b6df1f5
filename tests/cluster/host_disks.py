"""A disk of a few lines for the host's tests: files that outlive a killed process."""

import pickle
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from exdbsql.cluster.core.ready import Checkpoint, Save, Saved, SnapshotData
from exdbsql.cluster.replica.disk import replay


class FileDisk:
    """Saves are pickled one after the other into ``log-N``. Checkpoint N is ``state-N`` when it is whole, and all files of a lower
    number are gone then."""

    def __init__(self, folder: Path, every: int = 20) -> None:
        """`every`: saves between two checkpoints."""
        self.folder = folder
        self.refuses: Exception | None = None
        """What each save raises, where a test says so."""
        self._every = every
        self._saves = 0
        self._under_way: Checkpoint | None = None
        self._pieces: list[bytes] = []
        self._begin()

    def _begin(self) -> None:
        self.folder.mkdir(exist_ok=True)
        self._number = max((number for number, _ in self._files("log")), default=0)
        self._log = (self.folder / f"log-{self._number}").open("ab")

    def _files(self, kind: str) -> list[tuple[int, Path]]:
        return sorted((int(path.name.split("-")[1]), path) for path in self.folder.glob(f"{kind}-*"))

    def read(self) -> Saved | None:
        states = self._files("state")
        first, state = (states[-1][0], pickle.loads(states[-1][1].read_bytes())) if states else (0, None)
        return replay(state, [s for number, path in self._files("log") if number >= first for s in _records(path)])

    def save(self, save: Save) -> None:
        if self.refuses is not None:
            raise self.refuses
        self._write(save)
        self._saves += 1
        self.work()

    def _write(self, save: Save) -> None:
        if save.snapshot is not None:
            save = save._replace(snapshot=save.snapshot._replace(chunks=tuple(save.snapshot.chunks)))
        pickle.dump(save, self._log)
        self._log.flush()

    @property
    def wants_checkpoint(self) -> bool:
        return self._under_way is None and self._saves >= self._every

    @property
    def is_checkpointing(self) -> bool:
        return self._under_way is not None

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        self._under_way, self._pieces, self._saves = checkpoint, [], 0
        self._number += 1
        self._log.close()
        self._log = (self.folder / f"log-{self._number}").open("wb")
        self._write(checkpoint.save)

    def work(self) -> None:
        checkpoint = self._under_way
        if checkpoint is None:
            return
        piece = next(checkpoint.pieces, None)
        if piece is not None:
            self._pieces.append(piece)
            return
        new = self.folder / "new"
        new.write_bytes(pickle.dumps(SnapshotData(*checkpoint[:3], tuple(self._pieces))))
        new.rename(self.folder / f"state-{self._number}")
        self._under_way = None
        for number, path in self._files("log") + self._files("state"):
            if number < self._number:
                path.unlink()

    def end(self, checkpoint: object) -> None:
        """No last checkpoint is written."""

    def make_room(self) -> None:
        """It has no reserve."""

    def erase(self) -> None:
        self._log.close()
        for path in self.folder.iterdir():
            path.unlink()
        self._under_way, self._saves = None, 0
        self._begin()


def _records(path: Path) -> Iterator[Any]:
    with path.open("rb") as file:
        while True:
            try:
                yield pickle.load(file)
            except EOFError, pickle.UnpicklingError:  # the end, or a record that was being written
                return
