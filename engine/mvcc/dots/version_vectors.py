"""Dots and version vectors of a DISTRIBUTED table (R10, version-vector merge; see docs/internals/consensus.md).

Every row change gets a *dot*: (origin, counter). The origin has the node id in its lower 16 bits and the incarnation
above, because a diskless node loses its rows when it restarts. A row carries the dot of its last change. A deleted row
leaves a *tombstone*, a dot without a row. The *version vector* gives, for each origin, the counter up to which all
changes are present. Counters need not be consecutive (:mod:`exdbsql.schema.distribution.hybrid_clock`).

A node that has evicted rows cannot tell whether an inserted key is new. The dot of such an insert has a third field, a
new *provenance*, which later changes of the row inherit. A receiver thus tells them from changes of the evicted row.
A confined site does the same for the rows that policies may have hidden from it.
Nor can that node tell whether a received version descends from an evicted one. A change of it begins a *branch*: a
provenance that encodes the received dot. Branches are even numbers, and the provenances of inserts are odd.
In a table that merges parts of rows, the third field has the row's state instead (:mod:`.row_states`).

A store in memory or on disk (:mod:`.dot_storage`) finds the dot of a key, and the keys that a vector does not cover.

A vector permanently retains every origin that changed the table. Measured cost per origin: 93 bytes of memory, and 16
bytes in each frame with a vector (the target's reply and every thousand rows sent). With 10,000 origins, that is 0.9 MB
and 0.16 MB per table, and 2 ms of CPU to encode and decode.

Pruning is unsafe unless incarnations are numbered by consensus. They are unordered, so a pruned origin looks like an
unknown one. A node that missed the pruning would restore deleted rows or report false conflicts.
"""

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from hashlib import blake2b
from itertools import islice
from operator import itemgetter
from typing import Final, Protocol

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots import memory_dots
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.dot_blocks import Block, dots_in
from exdbsql.engine.mvcc.dots.dot_storage import DotStorage
from exdbsql.engine.mvcc.dots.memory_dots import MemoryDots
from exdbsql.engine.mvcc.dots.origins import is_written_on, node_of
from exdbsql.engine.mvcc.dots.row_states import RowStates
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge, merged
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

type KeyDots = list[tuple[Key, Dot]]

BULK: Final = 64
"""More dots at once than this are recorded as one."""
_STEP_KEYS: Final = 128
"""So many keys are looked up in one step, under the commit lock."""

_counter: Final = itemgetter(1)
_ONLY_BRANCHES: Final = 2
"""The provenance of a commit whose inserts need none, because hidden row IDs never repeat."""
_BRANCH_REACH: Final = 1 << 25
"""A branch recognises the 2 ** 24 counters up to its base. An unrelated dot passes with a probability of 2 ** -37."""


def is_other_provenance(dot: Dot, earlier: Dot) -> bool:
    """Whether a version has a provenance, and that does not show that it descends from an earlier version."""
    if len(dot) == 2 or isinstance(dot[2], bytes) or dot[2:] == earlier[2:]:
        return False
    return not (is_branch(dot) and 0 <= dot[2] - branch_from(earlier) < _BRANCH_REACH)


def is_branch(dot: Dot) -> bool:
    """Whether the provenance of a dot began at a received version, and not with an insert."""
    return len(dot) == 3 and isinstance(dot[2], int) and dot[2] % 2 == 0


def branch_from(base: Dot) -> int:
    """The branch of a received version. It grows with the counter, so it also identifies the origin's earlier ones."""
    return 2 + 2 * ((_hash(base[0], _provenance(base)) + base[1]) % (1 << 61))


def _provenance(dot: Dot) -> int:
    """Return the provenance of a dot, or 0 if its third field is absent or a row state."""
    return dot[2] if len(dot) == 3 and isinstance(dot[2], int) else 0


def _hash(origin: int, number: int) -> int:
    return int.from_bytes(blake2b(b"%d %d" % (origin, number), digest_size=8).digest()) >> 1


def commit_provenance(origin: int, counter: int, has_key: bool) -> int:
    """Return the `DotRun.provenance` of a commit whose dots follow `counter`, in a table that has evicted rows."""
    return _hash(origin, counter) | 1 if has_key else _ONLY_BRANCHES


def next_dot(origin: int, counter: int, former: Dot | None, new_provenance: int) -> Dot:
    """The dot of a change of a row whose dot is `former`. `DotRun` describes the provenance."""
    if former is None:
        return (origin, counter, new_provenance) if new_provenance % 2 else (origin, counter)
    if new_provenance and not is_written_on(node_of(origin), former):
        return origin, counter, branch_from(former)
    return (origin, counter, inherited) if (inherited := _provenance(former)) else (origin, counter)


def covers(vector: Mapping[int, int], dot: Dot) -> bool:
    """Whether a vector says that the change with this dot, or a later one of its row, is there."""
    return dot[1] <= vector.get(dot[0], 0)


def covers_all(vector: Mapping[int, int], other: Mapping[int, int]) -> bool:
    """Whether `vector` covers everything that `other` does."""
    if other.items() <= vector.items():  # most often, and soon seen of thousands of origins
        return True
    return all(counter <= vector.get(origin, 0) for origin, counter in other.items())


@lazy_dataclass(frozen=True)
class DotRun:
    """The dots of a commit that is too large for a list: its writes are numbered in their order, from `first`.

    The deletion of a key without a dot leaves its number unused, because that row came and went within the transaction.
    The insert of such a key gets `provenance`, if that is odd. With 0, no change begins a branch either.
    In a table with row `states`, `edits` has the packed `Edit` of each write.
    """

    origin: int
    first: int
    writes: Mapping[Key, Row | None]
    provenance: int = 0
    states: RowStates | None = None
    edits: bytes = b""


class _Table(Protocol):
    newest: Callable[[Key], Row | None]


class Dots:
    """Dots, vector and tombstones of one table; changed and read under the commit lock.

    Attributes:
        vector: covers all dots. It is the version vector, unless `knowledge` is partial.
        highest: the highest counter of `vector`.
        conflicts: the conflicts that this node has resolved.
        storage: has the dots. A move replaces it, because the successors of a table share this object.
        get: returns the dot of a row or tombstone, or None.
        get_many, assign, forget: those of `storage`. They leave the vector as it is.
        floor: tombstones that this vector covers may be gone.
        swept: no tombstone that this vector covers is left, so a sweep begins after it.
        epoch: a random value that changes when a dot under `vector` arrives, and at a restart.
        row_states: caches `commit_dots.row_states_of`, with the dictionary that it was made for.
    """

    def __init__(self) -> None:
        self.vector: dict[int, int] = {}
        self.highest = 0
        self.conflicts = ConflictLog()
        self._knowledge = Knowledge()
        self.floor: dict[int, int] = {}
        self.swept: dict[int, int] = {}
        self.epoch = os.urandom(8)
        self.row_states: tuple[object, RowStates] | None = None
        self.use(MemoryDots())

    def use(self, storage: DotStorage) -> None:
        """Keep the dots in this store from now on."""
        operations = storage.by_key.get, storage.get_many, storage.assign, storage.forget
        self.storage, (self.get, self.get_many, self.assign, self.forget) = storage, operations

    @property
    def knowledge(self) -> Knowledge:
        """What this node has received. Setting it lowers `vector` only to the `limits` of the new value."""
        bound = dict(self.vector)
        return replace(self._knowledge, bound=bound) if self._knowledge.is_partial else Knowledge(bound)

    @knowledge.setter
    def knowledge(self, knowledge: Knowledge) -> None:
        self.advance(knowledge.bound)
        if limits := knowledge.limits:
            self.vector = {origin: min(at, limits.get(origin, at)) for origin, at in self.vector.items()}
            self.highest = max(self.vector.values())
        if self._knowledge.judged and self._knowledge.is_fragmented and not knowledge.is_fragmented:
            self.epoch = os.urandom(8)  # Void the bookmarks, because earlier deliveries reported too few received dots.
        self._knowledge = knowledge

    def advance(self, vector: Mapping[int, int]) -> None:
        """Let the table's vector cover another one."""
        self.highest = max(self.highest, max(vector.values(), default=0))
        self.vector = merged(self.vector, vector)

    def items(self) -> Collection[tuple[Key, Dot]]:
        """The keys and dots of all rows and tombstones."""
        return self.storage.by_key.items()

    def record(self, made: KeyDots | DotRun) -> None:
        """Record the new dots of changed rows, and advance the vector."""
        if isinstance(made, DotRun) or len(made) > BULK or not isinstance(self.storage, MemoryDots):
            self._record_many(made)
            return
        for key, dot in made:
            self.storage._assign_one(key, dot)
            if dot[1] > self.vector.get(dot[0], 0):
                self.highest = max(self.highest, dot[1])
                self.vector[dot[0]] = dot[1]
            else:
                self.note_arrivals((dot,))

    def note_arrivals(self, dots: Iterable[Dot]) -> None:
        """Call before `assign`. On a partial replica, a dot may arrive behind `swept` and the bookmarks of receivers."""
        if self._knowledge.is_partial:
            for origin, lowest in {dot[0]: dot[1] for dot in sorted(dots, reverse=True)}.items():
                if covers(self.vector, (origin, lowest)):
                    self.swept[origin] = min(self.swept.get(origin, 0), lowest - 1)
                    self.epoch = os.urandom(8)

    def _record_many(self, made: KeyDots | DotRun) -> None:
        if isinstance(made, DotRun):
            rest = self.listed(made)
            while batch := list(islice(rest, 1 << memory_dots.BLOCK_BITS)):
                self._record_many(batch)
            return
        dots = list(map(itemgetter(1), made))
        self.note_arrivals(dots)
        self.assign(list(map(itemgetter(0), made)), dots)
        self.advance({dot[0]: dot[1] for dot in sorted(dots, key=_counter)})

    def listed(self, made: KeyDots | DotRun) -> Iterator[tuple[Key, Dot]]:
        """Yield the keys and dots that `record` would record."""
        if not isinstance(made, DotRun):
            yield from made
            return
        numbered, states = enumerate(made.writes.items()), made.states
        edits = states.edits.unpacked(made.edits) if states else iter(())
        while batch := list(islice(numbered, _STEP_KEYS)):
            for (at, (key, row)), former in zip(batch, self.get_many([one[1][0] for one in batch]), strict=True):
                edit = next(edits, None)
                if row is None and not former:
                    continue
                if states is None or edit is None:
                    yield key, next_dot(made.origin, made.first + at, former, made.provenance)
                else:
                    yield key, states.next_dot(made.origin, made.first + at, former, row, edit, made.provenance)

    def rebuild(self, made: KeyDots | DotRun) -> None:
        """As `record`, where an earlier `record` of the same dots was interrupted."""
        self.storage.repair()
        self.record(made)

    def blocks_unknown_to(self, vector: Mapping[int, int]) -> Iterator[tuple[int, Block]]:
        """The dots that `vector` does not cover, as (origin, block). Later changes do not affect the result."""
        return self.storage.blocks_between(vector, self.vector)

    def count_unknown_to(self, vector: Mapping[int, int]) -> int:
        """The number of rows and tombstones that `vector` does not cover."""
        return self.storage.count_between(vector, self.vector)

    def batches_unknown_to(self, vector: Mapping[int, int]) -> Iterator[KeyDots]:
        """Like `blocks_unknown_to`, as keys with their dots, ordered by origin and counter."""
        blocks = self.blocks_unknown_to(vector)
        return (dots_in(origin, block, sorted(block)) for origin, block in blocks)

    def forget_tombstones(
        self, store: _Table, known_to_all: Mapping[int, int], log: Callable[[dict[int, int]], None] | None = None
    ) -> Iterator[tuple[int, int]]:
        """Drop the tombstones that `known_to_all` covers. Each step yields how many dots it has read and dropped.

        Before a step drops any, it calls `log` with a vector whose replay drops the same ones. A commit between two
        steps builds on the remaining tombstones, so its replay must find them too. The steps end early if `epoch`
        changes, and a later call continues from `swept`.
        """
        epoch = self.epoch
        for origin, block in self.storage.blocks_between(self.swept, known_to_all):
            known, rest = known_to_all.get(origin, 0), iter(sorted(block.items()))
            while some := list(islice(rest, _STEP_KEYS)):
                gone = {
                    counter: key
                    for counter, key in some
                    if counter <= known and store.newest(key) is None and (self.get(key) or ())[:2] == (origin, counter)
                }
                if gone:
                    if log is not None:
                        log({origin: max(gone)})
                    self.floor[origin] = max(self.floor.get(origin, 0), *gone)
                    self.forget(gone.values())
                self.swept[origin] = max(self.swept.get(origin, 0), min(known, some[-1][0]))
                yield len(some), len(gone)
                if self.epoch != epoch:  # A replay of later steps would also drop the tombstones that have arrived.
                    return
        self.swept = merged(self.swept, known_to_all)
