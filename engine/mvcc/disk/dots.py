"""The dots of a DISTRIBUTED table on disk, and their moves. All functions need the commit lock.

A move changes the class of a `Dots` object and keeps its identity, because the successors of a table share it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, cast

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.disk.dot_space import DotSpace
from exdbsql.engine.mvcc.version_vectors import Block, Dot, DotRun, Dots, KeyDots
from exdbsql.engine.mvcc.versions import Key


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
        origins = sorted({origin for origin, _ in self._space.counts})
        ranges = [(origin, low.get(origin, 0), high.get(origin, 0)) for origin in origins]
        return self._space.blocks([one for one in ranges if one[1] < one[2]])

    def count_unknown_to(self, vector: Mapping[int, int]) -> int:
        known = {origin: counter for origin, last in self.vector.items() if (counter := vector.get(origin, 0)) < last}
        return self._space.count_after(known)

    def highest_row_id(self) -> int:
        return self._space.highest_row_id()

    def saved_state(self) -> list[Any]:
        """Return what a checkpoint records in place of the dots."""
        return [self._space.space.number, list(self._space.counts.items()), list(self.swept.items())]


def open_dots(dots: Dots, disk: Disk, state: Sequence[Any]) -> None:
    """Replace the dots by those that `DiskDots.saved_state` has described."""
    number, counts, swept = state
    _adopt(dots, DiskDots, DotSpace(disk.space(number), counts), {})
    dots.swept = dict(swept)


def _adopt(dots: Dots, kind: type[Dots], by_key: Any, logs: dict[int, dict[int, Block]]) -> None:
    dots.__class__, dots._by_key, dots.get, dots._logs, dots._shared = kind, by_key, by_key.get, logs, set()


class DotsMove:
    """Copies dots from memory to disk, with commits between its steps.

    A copied block is shared, so a commit that changes it replaces it. Each pass copies the replaced blocks' differences.
    """

    def __init__(self, dots: Dots, disk: Disk) -> None:
        self._dots = dots
        self._space = DotSpace(disk.new_space())
        self._copied: dict[tuple[int, int], Block] = {}

    def begin_pass(self) -> Iterator[int]:
        """Capture the dots. The returned steps copy them, need no lock, and yield their numbers of rows."""
        now = {(origin, number): block for origin, log in self._dots._logs.items() for number, block in log.items()}
        self._dots._shared.update(map(id, now.values()))
        return self._copy(now)

    def _copy(self, now: dict[tuple[int, int], Block]) -> Iterator[int]:
        for _, block in _difference(self._copied, now):
            self._space.write(list(block.values()), [None] * len(block))
            yield len(block)
        for origin, block in _difference(now, self._copied):
            self._space.write(list(block.values()), [(origin, counter) for counter in block])
            yield len(block)
        self._copied = now

    def finish(self) -> None:
        """Make a last pass and switch to the copy, unless another move was faster."""
        if not self._dots.is_on_disk:
            for _ in self.begin_pass():
                pass
            _adopt(self._dots, DiskDots, self._space, {})


def _difference(
    blocks: Mapping[tuple[int, int], Block], others: Mapping[tuple[int, int], Block]
) -> Iterator[tuple[int, Block]]:
    for place, block in blocks.items():
        if (other := others.get(place, {})) is not block:
            yield place[0], {counter: block[counter] for counter in block.keys() - other.keys()}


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
