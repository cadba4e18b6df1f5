"""Dots and version vectors of a DISTRIBUTED table (R10, version-vector merge; see docs/safety-rules.md).

Every row change gets a *dot*: (origin, counter). The origin has the node id in its lower 16 bits and the incarnation
above, because a diskless node loses its rows when it restarts. A row carries the dot of its last change. A deleted row
leaves a *tombstone*, a dot without a row. The *version vector* gives, for each origin, the counter up to which all
changes are present.

A log per origin holds the dots in counter order, so one search finds the changes that a vector does not cover. The log
is compacted when half of it is superseded. An origin with no current dot has no log.

A vector permanently retains every origin that changed the table. Measured cost per origin: 93 bytes of memory, and 16
bytes in each frame with a vector (the target's reply and every thousand rows sent). With 10,000 origins, that is 0.9 MB
and 0.16 MB per table, and 2 ms of CPU to encode and decode.

Pruning is unsafe unless incarnations are numbered by consensus. They are unordered, so a pruned origin looks like an
unknown one. A node that missed the pruning would restore deleted rows or report false conflicts.
"""

from bisect import bisect_right, insort
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from operator import itemgetter
from typing import TYPE_CHECKING, Final, TypeAlias

from exdbsql.engine.mvcc.versions import Key, Row

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore

Dot: TypeAlias = tuple[int, int]
KeyDots: TypeAlias = list[tuple[Key, Dot]]
StoreDots: TypeAlias = "tuple[TableStore, KeyDots]"

COMPACT_ABOVE: Final = 64
BULK: Final = 64
"""More dots at once than this are recorded as one."""

_counter: Final = itemgetter(0)
"""Of an entry of a log."""
NODE_BITS: Final = 16


def node_of(origin: int) -> int:
    """The node id of an origin."""
    return origin & ((1 << NODE_BITS) - 1)


def covers(vector: Mapping[int, int], dot: Dot) -> bool:
    """Whether a vector says that the change with this dot, or a later one of its row, is there."""
    return dot[1] <= vector.get(dot[0], 0)


def covers_all(vector: Mapping[int, int], other: Mapping[int, int]) -> bool:
    """Whether `vector` covers everything that `other` does."""
    if other.items() <= vector.items():  # most often, and soon seen of thousands of origins
        return True
    return all(counter <= vector.get(origin, 0) for origin, counter in other.items())


def merged(vector: Mapping[int, int], other: Mapping[int, int]) -> dict[int, int]:
    """The least vector that covers what either does."""
    result = dict(vector)
    if other.items() <= vector.items():
        return result
    for origin, counter in other.items():
        if counter > result.get(origin, 0):
            result[origin] = counter
    return result


class Dots:
    """Dots, vector and tombstones of one table; changed and read under the commit lock.

    Attributes:
        vector: the version vector.
        by_key: the dot of each row and tombstone.
        floor: tombstones that this vector covers may be gone.
    """

    __slots__ = ("_live", "_logs", "by_key", "floor", "vector")

    def __init__(self) -> None:
        self.vector: dict[int, int] = {}
        self.by_key: dict[Key, Dot] = {}
        self.floor: dict[int, int] = {}
        self._logs: dict[int, list[tuple[int, Key]]] = {}
        self._live: dict[int, int] = {}

    def record(self, made: KeyDots) -> None:
        """Record the new dots of changed rows."""
        if len(made) > BULK:
            self._record_many(made)
            return
        for key, (origin, counter) in made:
            self._discard(key)
            self.by_key[key] = (origin, counter)
            self._live[origin] = self._live.get(origin, 0) + 1
            log = self._logs.setdefault(origin, [])
            if log and log[-1][0] >= counter:
                insort(log, (counter, key), key=_counter)
            else:
                log.append((counter, key))
            if counter > self.vector.get(origin, 0):
                self.vector[origin] = counter
            if len(log) > COMPACT_ABOVE and len(log) > 2 * self._live[origin]:
                self._compact(origin)

    def _record_many(self, made: KeyDots) -> None:
        """The same for many, in steps that the interpreter does quickly: whoever exchanges a million rows holds up
        all commits.
        """
        replaced = Counter(dot[0] for key, _ in made if (dot := self.by_key.get(key)) is not None)
        self.by_key.update(made)
        for origin, count in replaced.items():
            self._take_from_log(origin, count)
        fresh: defaultdict[int, list[tuple[int, Key]]] = defaultdict(list)
        for key, (origin, counter) in made:
            fresh[origin].append((counter, key))
        for origin, entries in fresh.items():
            entries.sort(key=_counter)
            log = self._logs.setdefault(origin, [])
            follows = not log or log[-1][0] < entries[0][0]
            log += entries
            if not follows:
                log.sort(key=_counter)
            self._live[origin] = self._live.get(origin, 0) + len(entries)
            self.vector[origin] = max(self.vector.get(origin, 0), log[-1][0])
            if len(log) > 2 * self._live[origin]:
                self._compact(origin)

    def rebuild(self, made: KeyDots) -> None:
        """As `record`, where an earlier `record` of the same dots was interrupted."""
        self.by_key.update(made)
        kept, self.by_key = self.by_key, {}
        self._logs, self._live = {}, {}
        self.record(sorted(kept.items(), key=lambda keyed: keyed[1]))

    def _discard(self, key: Key) -> None:
        former = self.by_key.pop(key, None)
        if former is not None:
            self._take_from_log(former[0], 1)

    def _take_from_log(self, origin: int, count: int) -> None:
        """So many dots of an origin no longer stand."""
        self._live[origin] -= count
        if not self._live[
            origin
        ]:  # often the last trace of an ended incarnation: nothing of it is looked through again
            del self._live[origin], self._logs[origin]

    def forget(self, keys: Iterable[Key]) -> None:
        """Remove the dots of rows without leaving tombstones."""
        for key in keys:
            self._discard(key)

    def _compact(self, origin: int) -> None:
        log = self._logs[origin]
        self._logs[origin] = [entry for entry in log if self.by_key.get(entry[1]) == (origin, entry[0])]

    def unknown_to(self, vector: Mapping[int, int]) -> KeyDots:
        """Keys whose last change `vector` does not cover, with their dots, by origin and counter."""
        found: KeyDots = []
        dot_of = self.by_key.get
        for origin, log in sorted(self._logs.items()):
            behind = log[bisect_right(log, vector.get(origin, 0), key=_counter) :]
            found += [(key, dot) for counter, key in behind if (dot := dot_of(key)) == (origin, counter)]
        return found

    def forget_tombstones(self, rows: Mapping[Key, Row], known_to_all: Mapping[int, int]) -> int:
        """Drop tombstones that `known_to_all` covers; how many there were."""
        gone = [key for key, dot in self.by_key.items() if key not in rows and covers(known_to_all, dot)]
        for key in gone:
            dot = self.by_key[key]
            self.floor[dot[0]] = max(self.floor.get(dot[0], 0), dot[1])
        self.forget(gone)
        return len(gone)


def new_dots(origin: int, changes: "Iterable[tuple[TableStore, Mapping[Key, Row | None]]]") -> "list[StoreDots]":
    """Dots for changes made here to DISTRIBUTED tables; ask before the changes are applied."""
    made: list[StoreDots] = []
    for store, writes in changes:
        dots = store.distributed
        if dots is None:
            continue
        counter = dots.vector.get(origin, 0)
        keyed: KeyDots = []
        for key, row in writes.items():
            if row is None and key not in store.rows:
                continue  # came and went within the transaction
            counter += 1
            keyed.append((key, (origin, counter)))
        made.append((store, keyed))
    return made
