"""What a node has received of a DISTRIBUTED table (R10 in docs/internals/consensus.md).

A version vector says that a node has every change up to a counter. Row filters and eviction make a *partial replica*,
for which that is false. `Knowledge` is a version vector with these exceptions.

Knowledge may understate. The cost is a row that travels again, or a conflict that is reported without need.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, reduce
from operator import sub
from typing import Any, Final, NamedTuple

import msgpack

from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot, DotSet

MAX_FILTERS: Final = 64
"""A table remembers this many filters."""

MAX_RANGES: Final = 1024
"""The most ranges of one origin in one set."""

_NAME_OR_NUMBER: Final = re.compile(r'("[^"]*")|[0-9.]+')

SITE_FILTER: Final = "site "
"""Begins the text of a filter that also has the policies of a confined site. Every row that the site stores passes those."""
WITHDRAWN: Final = "withdrawn"
"""The key in `Knowledge.due` for a confined site's own versions that the hub has hidden. They can return."""
UNSEEN: Final = "unseen"
"""The key in `Knowledge.due` for a confined site's unshipped changes of hidden rows, and the versions that are hidden."""
RETURNED: Final = "returned"
"""The key in a shipment's `due` for the versions that the receiver is to take although it may have evicted them."""
SPARED: Final = "spared"
"""The key in the `due` of a site's list of keys for the dots under `evicted` that it has not evicted."""
UNLISTED: Final = "unlisted "
"""Begins the key in a site's `due` for the old versions that have arrived or left without the knowledge of one voter."""
RELAYED: Final = "relayed "
"""With a row filter, the key in `Knowledge.due` for the changes of partial replicas that the filter has dropped."""
_JUDGED, _PARKED, _LIMITS = "judged", "parked", "limits"
"""These fields are encoded among the sets of `Knowledge.due`."""


def site_filter(text: str | None) -> str:
    """Return the filter of a shipment to a confined site, with the statement's own filter if it has one."""
    return SITE_FILTER + (text or "")


def unlisted_for(voter: int) -> str:
    """Return the key that begins with `UNLISTED`."""
    return f"{UNLISTED}{voter}"


def is_site_filter(text: str | None) -> bool:
    """Whether `site_filter` has made a text."""
    return text is not None and text.startswith(SITE_FILTER)


def merged(vector: Mapping[int, int], other: Mapping[int, int]) -> dict[int, int]:
    """The least vector that covers what either does."""
    if not vector and all(other.values()):
        return dict(other)
    result = dict(vector)
    if other.items() <= vector.items():
        return result
    for origin, counter in other.items():
        if counter > result.get(origin, 0):
            result[origin] = counter
    return result


class Bookmark(NamedTuple):
    """Says that a node has received all that one sender stores under `vector`, while the sender's dots have this `epoch`.

    The dots of a partial replica can be too scattered for MAX_RANGES. Its rows would otherwise travel in every exchange.
    """

    epoch: bytes
    vector: Mapping[int, int]


@dataclass(frozen=True, eq=False)
class Knowledge(Mapping[int, int]):
    """The changes that a node has received. As a mapping, it is the version vector up to the first gap.

    To receive a change means to get it, or a later change of its row.

    Attributes:
        bound: covers every dot that the node has heard of.
        gaps: the dots under `bound` that it has not received, or only through a filter.
        filtered: by the text of a row filter, the dots that it has received if their rows match. The last used is last.
        evicted: a received row that this vector covers may be absent although nobody has deleted it.
        bookmarks: by the ID of the sender. A shipment has only the one that its receiver is to keep.
        due: by a row filter, "" or one of the keys above, the dots that must come again or were not seen
            (engine/distributed/due_changes.py).
        judged: for origins with gaps, the dots that the node has received or holds in its quarantine. Unlike `gaps`, it
            stays exact when the entries are scattered (engine/distributed/quarantine.py). No other node uses it.
        parked: in a request, the dots to omit (engine/distributed/parking.py). The shipment repeats this set.
        limits: by origin, the counter beyond which a voter refuses the times of a site, in its request, or beyond which
            the site has retracted them (engine/distributed/sites/wrong_clock.py).
    """

    bound: Mapping[int, int] = field(default_factory=dict)
    gaps: DotSet = NO_DOTS
    filtered: Mapping[str, DotSet] = field(default_factory=dict)
    evicted: Mapping[int, int] = field(default_factory=dict)
    bookmarks: Mapping[int, Bookmark] = field(default_factory=dict)
    due: Mapping[str, DotSet] = field(default_factory=dict)
    judged: DotSet = NO_DOTS
    parked: DotSet = NO_DOTS
    limits: Mapping[int, int] = field(default_factory=dict)

    @staticmethod
    def of(vector: Mapping[int, int]) -> Knowledge:
        """Return the knowledge that a version vector stands for."""
        return vector if type(vector) is Knowledge else Knowledge(vector)

    def __getitem__(self, origin: int) -> int:
        gaps = self.gaps.edges.get(origin)
        return gaps[0] if gaps else self.bound[origin]

    def __iter__(self) -> Iterator[int]:
        return iter(self.bound)

    def __len__(self) -> int:
        return len(self.bound)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Mapping) and self._fields() == Knowledge.of(other)._fields()

    def _fields(self) -> tuple[object, ...]:
        return self.bound, self.gaps, self.filtered, self.evicted, self.bookmarks, self._named_sets()

    def _named_sets(self) -> dict[str, DotSet]:
        more = {_JUDGED: self.judged, _PARKED: self.parked, _LIMITS: DotSet.up_to(self.limits)}
        return {**self.due, **{name: dots for name, dots in more.items() if dots}}

    @property
    def is_partial(self) -> bool:
        """Whether a version vector cannot express it."""
        return bool(
            self.gaps.edges
            or self.filtered
            or self.evicted
            or self.due
            or self.bookmarks
            or self.parked.edges
            or self.limits
        )

    @property
    def is_whole(self) -> bool:
        """Whether the node holds every change that it has heard of."""
        return not (self.gaps or self.evicted)

    @property
    def is_fragmented(self) -> bool:
        """Whether `received` has at least half of MAX_RANGES, so that it may have dropped some."""
        return any(len(edges) >= MAX_RANGES for edges in self.gaps.edges.values())

    @cached_property
    def received(self) -> DotSet:
        """The dots that were received without a filter."""
        return DotSet.up_to(self.bound) - self.gaps

    @cached_property
    def held(self) -> DotSet:
        """The received dots whose rows are certainly not evicted."""
        return self.received - DotSet.up_to(self.evicted)

    @cached_property
    def offered(self) -> DotSet:
        """The dots that were received, or whose rows one of the filters has excluded."""
        dots = self.received
        for filtered in self.filtered.values():
            dots |= filtered
        return dots

    @cached_property
    def unoffered(self) -> DotSet:
        """The gaps that no filter explains, such as those of a quarantine."""
        return self.gaps - self.offered

    def holds_all(self, dots: Collection[Dot]) -> bool:
        """Whether `held` has each of these dots. For a few dots, building that set would cost more."""
        if self.is_partial or len(dots) > len(self.bound):
            return self.held.includes_all(dots)
        return all(dot[1] <= self.bound.get(dot[0], 0) for dot in dots)

    def under(self, row_filter: str | None) -> DotSet:
        """Return the dots that a shipment with this filter can omit. Only `with_relayed_due` makes `RELAYED` dots due."""
        if row_filter is None:
            return reduce(sub, (due for text, due in self.due.items() if not text.startswith(RELAYED)), self.received)
        return (self.received | self.filtered.get(row_filter, DotSet())) - self.due.get(row_filter, DotSet())

    def with_bookmark(self, epoch: bytes) -> Knowledge:
        """Return the knowledge that holds for the stored rows and tombstones of the node with this epoch."""
        for bookmark in self.bookmarks.values():
            if bookmark.epoch == epoch:
                return replace(self, gaps=self.gaps - DotSet.up_to(bookmark.vector))
        return self

    def bound_and_gaps(self, row_filter: str | None) -> tuple[Mapping[int, int], DotSet]:
        """Return `under` as the least vector that covers it, and the dots under that vector that it lacks."""
        if not self.is_partial:
            return self.bound, NO_DOTS
        known = self.under(row_filter)
        bound = known.bound
        return bound, DotSet.up_to(bound) - known

    def passed_on(self, row_filter: str | None, dots: DotSet | None = None) -> Knowledge:
        """Return what a receiver gains from a shipment of this node: `dots`, or by default all that are held."""
        if row_filter is None and dots is None and not self.is_partial:
            return self
        everything, dots = DotSet.up_to(self.bound), self.held if dots is None else dots
        if row_filter is None:
            return Knowledge(self.bound, everything - dots, bookmarks=self.bookmarks)
        return Knowledge(
            self.bound, everything, {row_filter: dots}, bookmarks=self.bookmarks if is_site_filter(row_filter) else {}
        )

    def without(self, dots: DotSet) -> Knowledge:
        """Return the knowledge that lacks some dots under `bound`. A bookmark would include them."""
        filtered = {text: some - dots for text, some in self.filtered.items()}
        return replace(self, gaps=self.gaps | dots, filtered=filtered, bookmarks={})

    def with_relayed_due(self, row_filter: str | None) -> Knowledge:
        """Return the knowledge for a sender that `is_whole`, and so must repeat the `RELAYED` changes."""
        if row_filter is None or (relayed := self.due.get(RELAYED + row_filter)) is None:
            return self
        return replace(self, due={**self.due, row_filter: self.due.get(row_filter, NO_DOTS) | relayed})

    def without_due(self, repeated: Mapping[str, DotSet]) -> Knowledge:
        """Return the knowledge after some filters have brought these dots again."""
        due = {text: left for text, dots in self.due.items() if (left := dots - repeated.get(text, DotSet()))}
        return replace(self, due=due) if repeated else self

    def __or__(self, other: Knowledge) -> Knowledge:
        bound, evicted = merged(self.bound, other.bound), merged(self.evicted, other.evicted)
        limits = {origin: max(at, other.bound.get(origin, 0)) for origin, at in self.limits.items()}
        if not (self.gaps or other.gaps or self.due or other.due):
            return Knowledge(bound, evicted=evicted, parked=self.parked, limits=limits)
        received = (self.received | other.received).limited(MAX_RANGES)
        filtered = {text: dots.limited(MAX_RANGES) for text, dots in _united(self.filtered, other.filtered, received)}
        held = received - DotSet.up_to(evicted)
        due = {text: dots.widened(MAX_RANGES) for text, dots in _united(self.due, other.due, held)}
        gaps = DotSet.up_to(bound) - received
        is_delivery = any(map(is_site_filter, other.filtered))  # Its bookmark names the voter's memory of this site.
        marks = {**self.bookmarks, **other.bookmarks} if gaps or is_delivery else {}
        judged = (self.judged | other.judged).of_origins(gaps.edges).limited(MAX_RANGES)
        return Knowledge(bound, gaps, filtered, evicted, marks, due, judged, self.parked, limits)

    def to_wire(self) -> Any:
        """Encode a version vector as a list of pairs, and partial knowledge as bytes."""
        bound = list(self.bound.items())
        if not self.is_partial:
            return bound
        filtered, due = _sets_to_wire(self.filtered), _sets_to_wire(self._named_sets())
        bookmarks = [(node, epoch, list(vector.items())) for node, (epoch, vector) in self.bookmarks.items()]
        gaps, evicted = list(self.gaps.edges.items()), list(self.evicted.items())
        return msgpack.packb([bound, gaps, filtered, evicted, due, *bookmarks])

    @staticmethod
    def from_wire(wire: Any) -> Knowledge:
        """Decode the result of `to_wire`. Raises ValueError or TypeError if it is malformed."""
        if not isinstance(wire, bytes):
            return Knowledge(_vector(wire))
        bound, gaps, filtered, evicted, due, *marks = msgpack.unpackb(wire)
        bookmarks = {int(node): Bookmark(epoch, _vector(vector)) for node, epoch, vector in marks}
        sets = _sets(due)
        judged, parked, limits = (sets.pop(name, NO_DOTS) for name in (_JUDGED, _PARKED, _LIMITS))
        exceptions = _dot_set(gaps), _sets(filtered), _vector(evicted), bookmarks
        return Knowledge(_vector(bound), *exceptions, sets, judged, parked, limits.bound)


def _least_useful(filters: Iterable[str]) -> str:
    """Return the first filter of the largest group that differs only in numbers, as the runs of one with now() do."""
    groups: dict[str, list[str]] = {}
    for text in filters:
        groups.setdefault(_NAME_OR_NUMBER.sub(r"\1", text), []).append(text)
    return max(groups.values(), key=len)[0]


NO_KNOWLEDGE: Final = Knowledge()


def _united(sets: Mapping[str, DotSet], others: Mapping[str, DotSet], covered: DotSet) -> list[tuple[str, DotSet]]:
    """Unite the sets of each filter. Return the most useful ones that go beyond `covered`."""
    united = dict(sets)
    for text, dots in others.items():
        united[text] = united.pop(text, DotSet()) | dots
    needed = {text: dots for text, dots in united.items() if not dots <= covered}
    while len(needed) > MAX_FILTERS:
        del needed[_least_useful(needed)]
    return list(needed.items())


def _sets_to_wire(sets: Mapping[str, DotSet]) -> list[Any]:
    return [(text, list(dots.edges.items())) for text, dots in sets.items()]


def _sets(pairs: Any) -> dict[str, DotSet]:
    return {str(text): _dot_set(edges) for text, edges in pairs}


def _vector(pairs: Any) -> dict[int, int]:
    return {int(origin): int(counter) for origin, counter in pairs}


def _dot_set(pairs: Any) -> DotSet:
    found = {int(origin): tuple(map(int, edges)) for origin, edges in pairs}
    if any(not edges or len(edges) % 2 or list(edges) != sorted(set(edges)) for edges in found.values()):
        raise ValueError("the ranges of a dot set are not ascending pairs")
    return DotSet(found)
