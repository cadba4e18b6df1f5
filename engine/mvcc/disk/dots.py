"""The dots of a DISTRIBUTED table on disk, and their moves. All functions need the commit lock.

A move changes the class of a `Dots` object and keeps its identity, because the successors of a table share it.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, cast

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.counter_ranges import CounterRanges
from exdbsql.engine.mvcc.disk.dot_space import DotSpace
from exdbsql.engine.mvcc.dot_blocks import Block, dots_in
from exdbsql.engine.mvcc.version_vectors import DotRun, Dots, KeyDots
from exdbsql.engine.mvcc.versions import Key
from exdbsql.schema.base.dot_set import Dot


class DiskDots(Dots):
    """Dots whose `_by_key` is a `DotSpace`. The vectors stay in memory."""

    __slots__ = ()

    is_on_disk = True

    @property
    def _space(self) -> DotSpace:
        return cast(DotSpace, self._by_key)

    def get_many(self, keys: Sequence[Key]) -> list[Dot | None]:
        return self._space.get_many(keys)

    def record(self, made: KeyDots | DotRun) -> None:
        self._record_many(made)

    rebuild = record

    def assign(self, keys: Sequence[Key], dots: Sequence[Dot]) -> None:
        self._space.write(keys, dots)

    def forget(self, keys: Iterable[Key]) -> None:
        if gone := list(keys):
            self._space.write(gone, [None] * len(gone))

    def blocks_between(self, low: Mapping[int, int], high: Mapping[int, int]) -> Iterator[tuple[int, Block]]:
        origins = sorted(self._space.counts)
        ranges = [(origin, low.get(origin, 0), high.get(origin, 0)) for origin in origins]
        return self._space.blocks([one for one in ranges if one[1] < one[2]])

    def count_unknown_to(self, vector: Mapping[int, int]) -> int:
        known = {origin: counter for origin, last in self.vector.items() if (counter := vector.get(origin, 0)) < last}
        return self._space.count_after(known)

    def oldest(self) -> dict[int, int]:
        return self._space.oldest()

    def highest_row_id(self) -> int:
        return self._space.highest_row_id()

    def saved_state(self) -> list[Any]:
        """Return what a checkpoint records in place of the dots."""
        vectors = [list(one.items()) for one in (self.vector, self.swept)]
        return [self._space.space.number, self._space.spans(), *vectors]


def open_dots(dots: Dots, disk: Disk, state: Sequence[Any]) -> None:
    """Replace the dots by those that `DiskDots.saved_state` has described."""
    number, counts, vector, swept = state
    _adopt(dots, DiskDots, DotSpace(disk.space(number), counts), {})
    dots.vector, dots.swept = dict(vector), dict(swept)


def _adopt(dots: Dots, kind: type[Dots], by_key: Any, logs: dict[int, CounterRanges[Block]]) -> None:
    dots.__class__, dots._by_key, dots.get, dots._logs, dots._shared = kind, by_key, by_key.get, logs, set()


class DotsMove:
    """Copies dots from memory to disk, with commits between its steps.

    A copied block is shared, so a commit that changes it replaces it. Each pass copies the replaced blocks' differences.
    """

    def __init__(self, dots: Dots, disk: Disk) -> None:
        self._dots = dots
        self._space = DotSpace(disk.new_space())
        self._captured: dict[tuple[int, int], Block] = {}
        self._work: deque[tuple[Block, Block, int | None]] = (
            deque()
        )  # a block, its other version, and the origin to add
        self.begin_pass()

    def begin_pass(self) -> None:
        """Capture the dots. Removals come first, because a changed key is in both an old and a new block."""
        now = {(origin, start): block for origin, log in self._dots._logs.items() for start, block in log.items()}
        self._dots._shared.update(map(id, now.values()))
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
        self._space.write([block[counter] for counter in counters], dots)
        self._work.popleft()
        return True

    def finish(self) -> None:
        """Make a last pass and switch to the copy, unless the dots are on disk already."""
        if not self._dots.is_on_disk:
            self.begin_pass()
            while self.step():
                pass
            _adopt(self._dots, DiskDots, self._space, {})


def move_dots(dots: Dots | None, disk: Disk | None) -> None:
    """Move dots to a disk, or to memory for None, in one step."""
    if dots is None or dots.is_on_disk == (disk is not None):
        return
    if disk is not None:
        DotsMove(dots, disk).finish()
        return
    copy = Dots()
    for batch in dots.batches_unknown_to({}):
        copy.record(batch)
    _adopt(dots, Dots, copy._by_key, copy._logs)
