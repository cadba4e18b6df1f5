"""The latest rows of one DISTRIBUTED table that have lost a conflict on this node. ``exdb_conflicts`` shows them."""

import zlib
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.delete_notes import DeleteNotes
from exdbsql.engine.mvcc.dots.dot_aliases import DotAliases
from exdbsql.engine.mvcc.dots.quarantine import Quarantine
from exdbsql.schema.distribution.dot_set import DotSet, Edges
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.types.codec import pack, unpack

MAX_ENTRIES: Final = 1000
MAX_BYTES: Final = 1 << 20
MAX_ENTRY_BYTES: Final = 1 << 18
MAX_DISPLACED_BYTES: Final = 16 << 20
"""The limit for the compressed losers of one table in one exchange, beyond those of its queue."""
MAX_SPARED: Final = 20_000
"""The ranges of spared dots in one table. The older ones are dropped."""

REINSERT: Final = "reinsert"
"""The rule of a row that was replaced by an insert on a node that had evicted it."""
EVICTED: Final = "evicted"
"""The rule of a row that was replaced by a change of another version, on a node that may have evicted the row."""
POLICY: Final = "policy"
"""The rule of a confined site's change that has lost against a row which its role may not change."""
DELETE: Final = "delete"
"""The rule of a row whose counters were changed while another node deleted it."""
MERGE: Final = "merge"
"""The rule of concurrent changes that gave equal rows."""
AMOUNT: Final = "amount"
"""The rule of changes of counters that do not count, because of a delete or discard that this node already had."""
IGNORED: Final = "ignored"
"""The rule of a version that this node has made and lost, and does not take back from a confined site."""
_SECONDARY: Final = MERGE, AMOUNT, IGNORED
"""These rules have a queue of their own, so that they do not displace the losers of conflicts."""


class ResolvedConflict(NamedTuple):
    """An entry. It names its columns, because it outlasts DDL. A deletion has no row.

    Attributes:
        json_columns: the columns whose texts are JSON documents.
    """

    time_us: int
    rule: str
    columns: Sequence[str]
    key_columns: Sequence[str]
    json_columns: Sequence[str]
    losing_row: Row | None
    losing_node: int
    winning_row: Row | None
    winning_node: int


class _Queue:
    """Packed entries, of which the oldest are dropped."""

    __slots__ = ("_bytes", "entries")

    def __init__(self) -> None:
        self.entries: deque[bytes] = deque()
        self._bytes = 0

    def append(self, entry: bytes, displaced: _Displaced | None = None) -> None:
        self.entries.append(entry)
        self._bytes += len(entry)
        while len(self.entries) > MAX_ENTRIES or self._bytes > MAX_BYTES:
            self._bytes -= len(oldest := self.entries.popleft())
            if displaced is not None:
                displaced.append(oldest)

    def extend(self, other: _Queue) -> bool:
        is_new = bool(other.entries) and other.entries[-1] not in self.entries
        for entry in other.entries if is_new else ():
            self.append(entry)
        return is_new


class _Displaced:
    """The losers that have left the queue of a pending exchange, in compressed blocks. The node's file gets them."""

    __slots__ = ("_blocks", "_bytes", "_open", "_open_bytes")

    def __init__(self, blocks: Sequence[bytes]) -> None:
        self._blocks, self._bytes = list(blocks), sum(map(len, blocks))
        self._open, self._open_bytes = list[bytes](), 0

    def append(self, entry: bytes) -> None:
        if self._bytes < MAX_DISPLACED_BYTES:
            self._open.append(entry)
            self._open_bytes += len(entry)
            if len(self._open) >= MAX_ENTRIES or self._open_bytes >= MAX_BYTES:
                self.blocks()

    def blocks(self) -> Sequence[bytes]:
        """Close the open block, and return all."""
        if self._open:
            self._blocks.append(block := zlib.compress(pack(self._open), 1))
            self._bytes, self._open, self._open_bytes = self._bytes + len(block), [], 0
        return self._blocks


class ConflictLog:
    """Losing rows and merges, each in a queue of their own. `total` counts all but amounts, also the dropped ones.

    The `aliases` of the winning rows and the `quarantine` are stored with it. So are the `spared` dots of a confined
    site (distributed/eviction.py), by origin. The log of a commit has those of the origins that it changes.
    The notes of the table's `deletes` are here too.
    `ignored` has, by site, a vector that covers its entries with that rule. A restart forgets it.
    """

    __slots__ = ("_displaced", "_losers", "_merges", "aliases", "deletes", "ignored", "quarantine", "spared", "total")

    def __init__(
        self,
        total: int = 0,
        entries: Sequence[bytes] = (),
        aliases: bytes = b"",
        quarantine: Sequence[Any] = b"",
        displaced: Sequence[bytes] = (),
        spared: Iterable[tuple[int, Sequence[int]]] = (),
        deletes: Sequence[Any] = (),
    ) -> None:
        self.deletes = DeleteNotes(*deletes)
        self.aliases, self.quarantine = DotAliases(aliases), Quarantine(quarantine)
        self.total, self._displaced = total, _Displaced(displaced)
        self.spared: dict[int, Edges] = {origin: tuple(edges) for origin, edges in spared}
        self.ignored: dict[int, dict[int, int]] = {}
        self._losers, self._merges = _Queue(), _Queue()
        for entry in entries:
            (self._merges if _unpacked(entry).rule in _SECONDARY else self._losers).append(entry)

    def _entries(self) -> list[bytes]:
        """The merges come first, so that a reader with a single queue drops them first."""
        return [*self._merges.entries, *self._losers.entries]

    def __iter__(self) -> Iterator[ResolvedConflict]:
        """Capture the entries. They may be read after the commit lock is released."""
        return map(_unpacked, self._entries())

    def add(self, conflict: ResolvedConflict, *, keeps_displaced: bool = False) -> None:
        """Add an entry. One that is too large loses its long values."""
        entry = pack(tuple(conflict))
        if len(entry) > MAX_ENTRY_BYTES:
            losing, winning = _shortened(conflict.losing_row), _shortened(conflict.winning_row)
            entry = pack(tuple(conflict._replace(losing_row=losing, winning_row=winning, json_columns=())))
        queue = self._merges if conflict.rule in _SECONDARY else self._losers
        queue.append(entry, self._displaced if keeps_displaced else None)
        self.total += conflict.rule != AMOUNT

    def losers(self) -> Iterator[list[ResolvedConflict]]:
        """Yield the entries of a pending exchange that `total` counts, in batches, with the displaced ones."""
        displaced = (unpack(zlib.decompress(block)) for block in self._displaced.blocks())
        for entries in chain(displaced, (self._merges.entries, self._losers.entries)):
            if batch := [one for one in map(_unpacked, entries) if one.rule != AMOUNT]:
                yield batch

    def spared_dots(self) -> DotSet:
        """Return `spared` as a set."""
        return DotSet(self.spared)

    def changes_to_spare(self, dots: DotSet) -> list[tuple[int, Edges]]:
        """Return the `spared` of a log that replaces this one's by `dots`, within `MAX_SPARED`."""
        if (edges := sum(map(len, dots.edges.values()))) > 2 * MAX_SPARED:
            longest = max(map(len, dots.edges.values()))
            dots = dots.limited(max(2, (longest - edges) // 2 + MAX_SPARED))
        origins = self.spared.keys() | dots.edges.keys()
        return [(one, dots.edges.get(one, ())) for one in origins if dots.edges.get(one) != self.spared.get(one)]

    def extend(self, other: ConflictLog, knowledge: Knowledge) -> None:
        """Add the entries of another log, unless they are here already. Recovery can repeat the commit of an exchange."""
        self.quarantine = self.quarantine.after(other.quarantine, knowledge)
        self.deletes.extend(other.deletes)
        self.ignored |= other.ignored
        if other.spared:
            self.spared = {origin: edges for origin, edges in (self.spared | other.spared).items() if edges}
        if self._merges.extend(other._merges) | self._losers.extend(other._losers):
            self.total += other.total

    def to_wire(self, *, is_staged: bool = False) -> list[Any]:
        """Return the constructor's arguments, as the last fields of a record. An empty log has none."""
        entries, aliases = self._entries(), self.aliases.to_wire()
        displaced, deletes = self._displaced.blocks(), self.deletes.to_wire()
        if displaced or self.quarantine or self.spared or deletes:
            quarantine = self.quarantine.to_wire(is_staged=is_staged)
            later = [displaced, list(self.spared.items())] if displaced or self.spared or deletes else []
            later += [deletes] if deletes else []
            return [self.total, entries, *(aliases or [b""]), quarantine, *later]
        return [self.total, entries, *aliases] if self.total or entries or aliases else []


def _unpacked(entry: bytes) -> ResolvedConflict:
    return ResolvedConflict(*unpack(entry, None, False))


def _shortened(row: Row | None) -> Row | None:
    if row is None:
        return None
    limit = MAX_ENTRY_BYTES // (2 * len(row))
    return tuple(value if (size := len(pack(value))) <= limit else f"({size} bytes omitted)" for value in row)
