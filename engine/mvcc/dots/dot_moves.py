"""The dots of a DISTRIBUTED table on disk, and their moves. All functions need the commit lock."""

from collections import deque
from collections.abc import Sequence
from typing import Any

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.dots.dot_blocks import Block, dots_in
from exdbsql.engine.mvcc.dots.dot_space import DotSpace
from exdbsql.engine.mvcc.dots.memory_dots import MemoryDots
from exdbsql.engine.mvcc.dots.version_vectors import Dots


def space_of_dots(dots: Dots | None) -> DotSpace | None:
    """Return the store of dots that are on disk."""
    return dots.storage if dots is not None and isinstance(dots.storage, DotSpace) else None


def saved_dots(dots: Dots | None) -> list[Any] | None:
    """Return what a checkpoint records in place of dots on disk."""
    if dots is None or (stored := space_of_dots(dots)) is None:
        return None
    return [stored.space.number, stored.spans(), list(dots.vector.items()), list(dots.swept.items())]


def open_dots(dots: Dots, disk: Disk, state: Sequence[Any]) -> None:
    """Replace the dots by those that `saved_dots` has described."""
    number, counts, vector, swept = state
    dots.use(DotSpace(disk.space(number), counts))
    dots.vector, dots.swept = dict(vector), dict(swept)


class DotsMove:
    """Copies dots from memory to disk, with commits between its steps.

    A copied block is shared, so a commit that changes it replaces it. Each pass copies the replaced blocks' differences.
    """

    def __init__(self, dots: Dots, disk: Disk) -> None:
        self._dots = dots
        self._space = DotSpace(disk.new_space())
        self._captured: dict[tuple[int, int], Block] = {}
        # Each has a block, its other version, and the origin to add.
        self._work: deque[tuple[Block, Block, int | None]] = deque()
        self.begin_pass()

    def begin_pass(self) -> None:
        """Capture the dots. Removals come first, because a changed key is in both an old and a new block."""
        if not isinstance(source := self._dots.storage, MemoryDots):
            return
        now = {(origin, start): block for origin, log in source._logs.items() for start, block in log.items()}
        source._shared.update(map(id, now.values()))
        former = self._captured
        removed = [(block, now.get(at, {}), None) for at, block in former.items() if now.get(at) is not block]
        added = [(block, former.get(at, {}), at[0]) for at, block in now.items() if former.get(at) is not block]
        self._work.extend([*removed, *added])
        self._captured = now

    def step(self) -> bool:
        """Copy the difference of one block, without the lock. Return False if none was left."""
        if not self._work:
            return False
        block, other, origin = self._work[0]
        counters = sorted(block.keys() - other.keys())
        dots = [None if origin is None else dot for _, dot in dots_in(origin or 0, block, counters)]
        self._space.assign([block[counter] for counter in counters], dots)
        self._work.popleft()
        return True

    def finish(self) -> None:
        """Make a last pass and switch to the copy, unless the dots are on disk already."""
        if isinstance(self._dots.storage, MemoryDots):
            self.begin_pass()
            while self.step():
                pass
            self._dots.use(self._space)


def move_dots(dots: Dots | None, disk: Disk | None) -> None:
    """Move dots to a disk, or to memory for None, in one step."""
    if dots is None or isinstance(dots.storage, DotSpace) == (disk is not None):
        return
    if disk is not None:
        DotsMove(dots, disk).finish()
        return
    copy = Dots()
    for batch in dots.batches_unknown_to({}):
        copy.record(batch)
    dots.use(copy.storage)
