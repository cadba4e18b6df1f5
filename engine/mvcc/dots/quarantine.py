"""The changes to one DISTRIBUTED table that this node has set aside. ``exdb_quarantine`` shows them."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import field
from functools import cache, cached_property
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.quarantine_blocks import (
    BLOCK_BYTES,
    BLOCK_ENTRIES,
    EntryBlock,
    Group,
    QuarantinedChange,
    blocks_of,
    key_checksum,
    repacked,
)
from exdbsql.schema.distribution.dot_set import Dot, DotSet
from exdbsql.schema.distribution.knowledge import MAX_RANGES, Knowledge
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.codec import pack, unpack_tuples

SMALL_ROWS: Final = 1000
SMALL_BYTES: Final = 6 << 20
"""The limits for the entries of one sender in a quarantine that is not packed. Their gaps fit in `MAX_RANGES`."""

_REPACKED_AT_ONCE: Final = 8
_PART_BYTES: Final = 1 << 18


@lazy_dataclass()
class Usage:
    """The entries of one sender, with the dismissed ones. `last` covers the dots of the unfiltered entries."""

    rows: int = 0
    stored_bytes: int = 0
    decoded_bytes: int = 0
    last: dict[int, int] = field(default_factory=dict)

    @property
    def is_large(self) -> bool:
        """Whether only a packed quarantine can hold them."""
        return self.rows > SMALL_ROWS or self.decoded_bytes > SMALL_BYTES


class Quarantine:
    """A table's quarantine is replaced and never modified, so any thread may read it.

    A pending exchange has its differences from the table's: the `blocks` to add, and the counters that are `removed`,
    by origin. Only differences are modified.

    Attributes:
        is_packed: whether it is stored as blocks, which every change causes. Until then it keeps the form that 0.4.0
            reads: pairs of a dot and an entry without its last two fields, or None for a removal.
    """

    def __init__(self, wire: Any = b"") -> None:
        self.blocks: list[EntryBlock] = []
        self.removed = defaultdict[int, set[int]](set)
        self.is_packed = not isinstance(wire, bytes)
        self._staged = 0
        if self.is_packed:
            blocks, removed, self._staged = wire
            self.add_part(blocks)
            self.removed.update((origin, set(counters)) for origin, counters in removed)
        elif wire:
            pairs = unpack_tuples(wire)
            self.add(QuarantinedChange(*one) for _, one in pairs if one)
            for dot in (dot for dot, one in pairs if not one):
                self.remove(dot)

    def to_wire(self, *, is_staged: bool = False) -> Any:
        """Return the constructor's argument. If it `is_staged`, its `parts` are written before it."""
        if self.is_packed:
            removed = [(origin, list(counters)) for origin, counters in self.removed.items()]
            return [[], removed, len(self.blocks)] if is_staged else [list(chain(*self.parts())), removed, 0]
        gone = [((origin, counter), None) for origin, counters in self.removed.items() for counter in counters]
        return pack([*gone, *((one.dot[:2], one[:-2]) for one in self)])

    def parts(self) -> Iterator[list[Any]]:
        """Encode the blocks of a packed quarantine in parts of bounded size."""
        part, size = [], 0
        for number, block in enumerate(self.blocks if self.is_packed else (), 1):
            part.append((tuple(block.group), *block[1:]))
            if (size := size + block.stored_bytes) >= _PART_BYTES or number == len(self.blocks):
                yield part
                part, size = [], 0

    def add_part(self, part: Iterable[Any]) -> None:
        """During recovery, add one of the `parts`."""
        self.blocks += (EntryBlock(Group(*group), *fields) for group, *fields in part)

    def take_staged(self, parts: Quarantine) -> bool:
        """During recovery, take the parts that were read before. Return False if damage has lost some."""
        self.blocks += parts.blocks if self._staged else ()
        return len(parts.blocks) >= self._staged

    def __bool__(self) -> bool:
        return bool(self.blocks or self.removed)

    def __iter__(self) -> Iterator[QuarantinedChange]:
        return (one for block in self.listed() for one in block.entries())

    def listed(self) -> list[EntryBlock]:
        """Return the blocks whose entries are not dismissed."""
        return [block for block in self.blocks if block.group.action != "dismissed"]

    def counts(self) -> Counter[int]:
        """Count the listed entries by sender."""
        counts = Counter[int]()
        for block in self.listed():
            counts[block.group.sender] += block.rows
        return counts

    @cached_property
    def usage(self) -> Mapping[int, Usage]:
        """By sender."""
        found = defaultdict[int, Usage](Usage)
        for block in self.blocks:
            usage, origin = found[block.group.sender], block.group.origin
            usage.rows += block.rows
            usage.stored_bytes += block.stored_bytes
            usage.decoded_bytes += block.decoded_bytes * block.rows // len(block.present)
            if block.group.row_filter is None:
                usage.last[origin] = max(usage.last.get(origin, 0), block.last)
        return dict(found)

    @cached_property
    def dots(self) -> DotSet:
        """A set with the dots of all entries. It is exact for the last `MAX_RANGES` ranges of each origin."""
        edges, first, last = defaultdict[int, set[int]](set), dict[int, int](), dict[int, int]()
        for block in sorted(self.blocks, key=attrgetter("last"), reverse=True):
            if len(found := edges[origin := block.group.origin]) >= 2 * MAX_RANGES:
                first[origin] = min(first.get(origin, block.first), block.first)
                last.setdefault(origin, block.last)
            elif block.last - block.first + 1 == block.rows:
                found ^= {block.first - 1, block.last}
            else:
                found ^= DotSet.edges_of(block.counters())
        rest = DotSet({origin: (first[origin] - 1, last[origin]) for origin in first})
        exact = DotSet({origin: tuple(sorted(found)) for origin, found in edges.items()})
        return (exact | rest).widened(MAX_RANGES)

    def search(
        self, keys: Iterable[Key], dots: Iterable[Dot] = (), among: Callable[[Group], bool] = bool
    ) -> Iterator[list[QuarantinedChange]]:
        """Yield in batches the entries with one of the keys or dots, and perhaps others. `among` selects the blocks."""
        if not (blocks := [block for block in self.blocks if among(block.group)]):
            return iter(())
        hashes, counters = set(map(key_checksum, keys)), defaultdict[int, set[int]](set)
        for dot in dots:
            counters[dot[0]].add(dot[1])
        spans = {origin: (min(some), max(some)) for origin, some in counters.items()}

        def matching(block: EntryBlock) -> list[QuarantinedChange]:
            low, high = spans.get(block.group.origin, (0, 0))
            return block.matching(
                hashes, counters[block.group.origin] if low <= block.last and high >= block.first else ()
            )

        return filter(None, map(matching, blocks))

    def add(self, entries: Iterable[QuarantinedChange]) -> None:
        """Add entries to the differences. They replace those with the same dots."""
        self.blocks += blocks_of(entries)

    def remove(self, dot: Dot) -> None:
        """Add the removal of an entry to the differences."""
        self.removed[dot[0]].add(dot[1])

    def restore(self, dot: Dot) -> None:
        """Take back a call of `remove`."""
        self.removed.get(dot[0], set()).discard(dot[1])

    def after(self, differences: Quarantine, knowledge: Knowledge | None = None) -> Quarantine:
        """Return the entries after an exchange, without those that the node has then received."""
        if not (self or differences):
            return self
        gone = defaultdict(set, {origin: set(counters) for origin, counters in differences.removed.items()})
        for block in differences.blocks if self.blocks else ():
            gone[block.group.origin].update(block.counters())
        blocks = [block.without(gone[block.group.origin]) for block in self.blocks] + differences.blocks
        if knowledge is not None:
            received = cache(knowledge.under)
            blocks = [block.without(set(block.counters_in(received(block.group.row_filter)))) for block in blocks]
        if blocks == self.blocks:
            return self
        made = Quarantine()
        made.blocks = [block for block in blocks if block.rows]
        made.is_packed = self.is_packed or differences.is_packed
        if knowledge is not None:
            made._repack()
        return made

    def _repack(self) -> None:
        """Join a few blocks that are small or mostly removed."""
        loose = defaultdict[Group, list[EntryBlock]](list)
        for block in self.blocks:
            is_small = 4 * len(block.present) < BLOCK_ENTRIES and 4 * block.decoded_bytes < BLOCK_BYTES
            if is_small or 2 * block.rows < len(block.present):
                loose[block.group].append(block)
        if len(most := max(loose.values(), key=len, default=[])) >= _REPACKED_AT_ONCE:
            joined = set(map(id, some := most[:_REPACKED_AT_ONCE]))
            self.blocks = [block for block in self.blocks if id(block) not in joined] + repacked(some)
