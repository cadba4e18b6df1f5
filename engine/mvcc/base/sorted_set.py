"""A lock-free sorted set for one writer and many readers.

The set is a list of sorted blocks, like ``sortedcontainers.SortedList``. Three rules protect readers:

1. Blocks and fence keys are reached through one attribute, `top`. A split replaces it and leaves the old blocks
   unchanged. Ascending inserts need no split, which copies both lists: they append a fence and then its block.
2. A fence is never below an entry of its block or above an entry of the next. It is raised before an insert and is not
   lowered by a removal.
3. An insert or removal is a single list operation, and a copy is atomic (:mod:`.base.atomic`). A search
   in a live block is not atomic: after a concurrent commit, its result is meaningless.

A reader that holds `top` finds every entry that existed when it read `top` and has not been removed since.
:mod:`exdbsql.engine.mvcc.tables.index` retains removed entries for older snapshots.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterator
from operator import attrgetter
from typing import Any, Final
from uuid import UUID

from exdbsql.engine.mvcc.base.atomic import last_of
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.values.enum_value import EnumValue

BLOCK_ENTRIES: Final = 512
"""Size of a new block; a block splits at twice this."""

type Bound = tuple[Any, bool] | None
"""A place in the order: (probe, after equals), or None for the end of the order on that side."""

SORT_KEYS: Final[dict[type, Any]] = {UUID: attrgetter("int"), EnumValue: attrgetter("position")}
"""Sort keys for the common classes that compare in Python code."""

_MERGE_SHARE: Final = 8
"""A block is sorted again if it grows by more than one entry in this many. Fewer are inserted by bisection."""

_LINEAR_SEARCH: Final = 16
"""A linear search beats bisection for an entry within about this distance."""


class Resumption(tuple[Any, bool]):
    """A bound among the rows of one value. As a `Bound`, it includes that whole value.

    Attributes:
        read_range: continues the read on disk, if the table has moved to memory meanwhile.
    """

    position: bytes
    read_range: Callable[..., tuple[list[Any], Bound]]


def within(entry: Any, start: Bound, stop: Bound) -> bool:
    """Whether an entry lies between two bounds."""
    if start is not None and (not start[0] < entry if start[1] else entry < start[0]):
        return False
    return stop is None or bool(not stop[0] < entry if stop[1] else entry < stop[0])


class SortedBlocks:
    """Sorted, distinct entries. One thread at a time may change them, and any thread may call `batch`."""

    __slots__ = ("top",)

    def __init__(self, ascending: list[Any] | None = None) -> None:
        self.top: tuple[list[list[Any]], list[Any]] = ([], [])
        if ascending:
            self.add_sorted(ascending)

    def __iter__(self) -> Iterator[Any]:
        for block in self.top[0]:
            yield from block

    def batch(self, near: Bound, far: Bound, reverse: bool, size: int, copy: bool = False) -> list[Any]:
        """Return the first `size` entries from `near` towards `far`, descending if `reverse`.

        With `copy`, the search runs on copies of the blocks and is valid during concurrent changes.
        """
        blocks, fences = self.top
        if not blocks:
            return []
        if near is None and far is None:  # the first or last entries, usually from one block
            found = last_of(blocks[-1], size) if reverse else blocks[0][:size]
            if len(found) == size:
                return found
        last = len(blocks) - 1
        if near is None:
            at = last if reverse else 0
            block = list(blocks[at]) if copy else blocks[at]
            position = len(block) if reverse else 0
        else:
            probe, after = near
            search = bisect_right if after else bisect_left
            at = search(fences, probe, 0, last)
            block = list(blocks[at]) if copy else blocks[at]
            try:
                position = search(block, probe)
            except IndexError:  # a concurrent removal
                return []
        if reverse:
            found = block[position - size if position > size else 0 : position]
            while len(found) < size and at and (far is None or not fences[at - 1] < far[0]):
                at -= 1
                found[:0] = last_of(blocks[at], size - len(found))[::-1]
            if far is not None and found and not far[0] < found[0]:
                del found[: (bisect_right if far[1] else bisect_left)(found, far[0])]
            found.reverse()
            return found
        if far is not None and far[0] < fences[at]:
            try:
                end = (bisect_right if far[1] else bisect_left)(block, far[0], position)
            except IndexError:  # a concurrent removal
                return []
            return block[position : end if end - position < size else position + size]
        found = block[position : position + size]
        while len(found) < size and at < last and (far is None or not far[0] < fences[at]):
            at += 1
            found += blocks[at][: size - len(found)]
        if far is not None and found and not found[-1] < far[0]:
            del found[(bisect_right if far[1] else bisect_left)(found, far[0]) :]
        return found

    def count(self, start: Bound, stop: Bound) -> int:
        """Count the entries between two bounds. The result is meaningless after a concurrent change."""
        blocks, fences = self.top

        def locate(probe: Any, after: bool) -> tuple[int, int]:
            search = bisect_right if after else bisect_left
            at = search(fences, probe, 0, len(blocks) - 1)
            return at, search(blocks[at], probe)

        try:
            first, last = locate(*start) if start else (0, 0), locate(*stop) if stop else (len(blocks), 0)
        except IndexError:  # no blocks, or a concurrent removal
            return 0
        return sum(map(len, blocks[first[0] : last[0]])) - first[1] + last[1] if first < last else 0

    def add(self, entry: Any) -> None:
        """Insert an entry that is not in the set."""
        blocks, fences = self.top
        if not fences:
            self.top = ([[entry]], [entry])
            return
        if not fences[-1] < entry:
            if type(entry) in SORT_KEYS:
                key = SORT_KEYS[type(entry)]
                at = bisect_left(fences, key(entry), key=key)
                insort(block := blocks[at], entry, key=key)
            else:
                at = bisect_left(fences, entry)
                insort(block := blocks[at], entry)
            if len(block) >= 2 * BLOCK_ENTRIES:
                self._replace_blocks({at: block})
        elif len(block := blocks[-1]) < BLOCK_ENTRIES:
            fences[-1] = entry
            block.append(entry)
        else:
            self._append([entry])

    def _append(self, entries: list[Any]) -> None:
        """Insert ascending entries that are all above the last fence."""
        blocks, fences = self.top
        room = max(BLOCK_ENTRIES - len(blocks[-1]), 0) if blocks else 0
        if first := entries[:room]:
            fences[-1] = first[-1]
            blocks[-1] += first
        for begin in range(room, len(entries), BLOCK_ENTRIES):
            block = entries[begin : begin + BLOCK_ENTRIES]
            untrack(block)
            fences.append(block[-1])
            blocks.append(block)

    def remove(self, entry: Any) -> None:
        """Remove an entry if it is in the set."""
        blocks, fences = self.top
        if blocks and (block := blocks[0])[0] is entry and len(block) > 1:  # the head of a queue
            del block[0]
            return
        at = bisect_left(fences, entry)
        if at == len(fences):
            return
        block = blocks[at]
        position = bisect_left(block, entry)
        if position == len(block) or block[position] != entry:
            return
        del block[position]
        if not block:
            self._replace_blocks({at: block})

    def add_sorted(self, entries: list[Any]) -> None:
        """Insert ascending entries that are not in the set."""
        if not entries:
            return
        blocks, fences = self.top
        if not fences or fences[-1] < entries[0]:
            self._append(entries)
            return
        fences[-1] = max(fences[-1], entries[-1])
        replaced, key = {}, SORT_KEYS.get(type(entries[0]))
        for at, part in self._by_block(entries):
            block = blocks[at]
            if not block or block[-1] < part[0]:
                block += part
            elif len(part) * _MERGE_SHARE > len(block):
                block = replaced[at] = sorted(block + part, key=key)
            else:
                for entry in part:
                    insort(block, entry, key=key)
            if len(block) >= 2 * BLOCK_ENTRIES:
                replaced[at] = block
        if replaced:
            self._replace_blocks(replaced)

    def remove_sorted(self, entries: list[Any]) -> None:
        """Remove ascending entries that are all in the set."""
        blocks = self.top[0]
        replaced: dict[int, list[Any]] = {}
        for at, part in self._by_block(entries):
            block = blocks[at]
            if len(part) == len(block):
                replaced[at] = []
                continue
            search: Any = list.index if len(part) * _LINEAR_SEARCH > len(block) else bisect_left
            position = 0
            for entry in part:
                position = search(block, entry, position)
                del block[position]
        if replaced:
            self._replace_blocks(replaced)

    def _by_block(self, entries: list[Any]) -> Iterator[tuple[int, list[Any]]]:
        """Divide ascending entries, none above the last fence, among the blocks."""
        fences = self.top[1]
        at = begin = 0
        key = SORT_KEYS.get(type(entries[0])) if entries else None
        while begin < len(entries):
            at = bisect_left(fences, key(entries[begin]) if key else entries[begin], at, key=key)
            end = bisect_right(entries, key(fences[at]) if key else fences[at], begin + 1, key=key)
            yield at, entries[begin:end]
            begin = end

    def _replace_blocks(self, replaced: dict[int, list[Any]]) -> None:
        """Publish new contents for blocks, given in ascending order. Long blocks split, and empty ones are dropped."""
        blocks, fences = map(list, self.top)
        for at, entries in reversed(replaced.items()):
            size = BLOCK_ENTRIES if len(entries) >= 2 * BLOCK_ENTRIES else 2 * BLOCK_ENTRIES
            parts = [entries[begin : begin + size] for begin in range(0, len(entries), size)]
            for part in parts:
                untrack(part)
            blocks[at : at + 1] = parts
            fences[at : at + 1] = [*(part[-1] for part in parts[:-1]), fences[at]] if parts else []
            if not parts and blocks:
                # The neighbour inherits the key range. Readers of the old `top` must not see it receive those keys.
                heir = min(at, len(blocks) - 1)
                blocks[heir] = list(blocks[heir])
        untrack(blocks)  # each young collection would otherwise visit all blocks
        untrack(fences)
        self.top = (blocks, fences)
