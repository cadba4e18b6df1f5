"""Detects duplicate proposals and records their outcomes (exactly-once application, R4).

Proposals are resent after a leader change, so the log can hold one twice. (origin, incarnation, number) identifies it.
An incarnation's proposals are valid from its FENCE entry until the node's next incarnation begins or its removal is
committed. The incarnation is then *over*, and every node rejects its later entries.

A FENCE entry names the previous incarnation and is ignored unless that is still the newest. An incarnation that is over
therefore never resumes, and each node has at most one that may propose.

The state is bounded. It depends only on the log, so it is identical on all nodes:

- Each entry carries `low`, the number up to which its origin has settled all proposals. Only that bound is stored, and
  entries below it are rejected.
- Two numbers are kept for each of a node's last `KEPT_OVER` ended incarnations. Proposals of older ones are rejected,
  and their outcomes are unknown.
- The last `KEPT_OUTCOMES` outcomes are kept for `transaction_status`. A proposal that never arrived is known to be
  aborted ("void") once its origin has settled it or its incarnation is over.
"""

from collections import deque
from collections.abc import Collection
from typing import Any, Final

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.state_machine import Origin

KEPT_OUTCOMES: Final = 20_000
KEPT_OVER: Final = 64


class _Settled:
    """The numbers of one incarnation that are settled: all up to `floor`, and those in `above`.

    The highest of those whose outcome was kept once, and is no longer, is `forgotten`.
    """

    __slots__ = ("above", "floor", "forgotten")

    def __init__(self, floor: int = 0, above: set[int] | None = None, forgotten: int = 0) -> None:
        self.floor = floor
        self.above = above if above is not None else set()
        self.forgotten = forgotten

    def __contains__(self, number: int) -> bool:
        return number <= self.floor or number in self.above

    def raise_floor(self, low: int) -> None:
        if low > self.floor:
            self.floor = low
            self.above = {n for n in self.above if n > low}
        while self.floor + 1 in self.above:
            self.floor += 1
            self.above.discard(self.floor)


class _Incarnations:
    """Of one node: the newest that has begun, its numbers (None: it is over), and those before it that are over, each
    with the highest number whose outcome is no longer kept.
    """

    __slots__ = ("newest", "over", "settled")

    def __init__(self, newest: int = 0, settled: _Settled | None = None, over: dict[int, int] | None = None) -> None:
        self.newest = newest
        self.settled = settled
        self.over = over if over is not None else {}

    def end(self) -> None:
        """End the newest incarnation."""
        if self.settled is not None:
            self.over[self.newest] = self.settled.forgotten
            self.settled = None
            if len(self.over) > KEPT_OVER:
                del self.over[next(iter(self.over))]


class Deduplicator:
    """Decides whether an entry is new and comes from an incarnation that may propose."""

    def __init__(self) -> None:
        self._nodes: dict[int, _Incarnations] = {}
        self._outcomes: dict[tuple[int, ...], bool] = {}
        self._order: deque[tuple[int, int, int, bool]] = deque()
        """The outcomes as a checkpoint stores them, so that it copies them quickly. The oldest comes first. This is a
        deque because a dict is slow to find its first key after many deletions."""

    # ---- incarnations ----

    def begin(self, node_id: int, incarnation: int, before: int) -> bool:
        """Apply a FENCE entry, and return whether the incarnation begins."""
        node = self._nodes.get(node_id)
        if node is None:
            node = self._nodes[node_id] = _Incarnations()
        if node.newest != before or incarnation == before or incarnation in node.over:
            return False
        node.end()
        node.newest, node.settled = incarnation, _Settled()
        return True

    def keep(self, members: Collection[int]) -> None:
        """End the incarnations of all nodes except these members."""
        for node_id, node in self._nodes.items():
            if node_id not in members:
                node.end()

    def newest(self, node_id: int) -> int:
        """The incarnation of a node that has begun last, over or not; 0: none has."""
        node = self._nodes.get(node_id)
        return 0 if node is None else node.newest

    def may_propose(self, node_id: int, incarnation: int) -> bool:
        """Whether this incarnation has begun and is not over."""
        node = self._nodes.get(node_id)
        return node is not None and node.newest == incarnation and node.settled is not None

    def is_over(self, node_id: int, incarnation: int) -> bool:
        """Whether nothing of it will be applied from here on.

        False also where it has not begun yet, or was over too long ago.
        """
        node = self._nodes.get(node_id)
        return node is not None and incarnation in node.over

    # ---- proposals ----

    def admit(self, entry: Entry) -> bool:
        """Whether this entry is to be applied; True once for each proposal."""
        number, low = entry.number, entry.low
        node = self._nodes.get(entry.node_id)
        if node is None or node.newest != entry.incarnation:
            return False
        current = node.settled
        if current is None or number <= current.floor or (len(current.above) and number in current.above):
            return False
        if number == current.floor + 1 and len(current.above) == 0:
            current.floor = number
            if low <= number:
                return True
        else:
            current.above.add(number)
        current.raise_floor(low)
        return True

    def record(self, entry: Entry, committed: bool) -> None:
        """Record the outcome of an admitted entry."""
        self._order.append(outcome := (entry.node_id, entry.incarnation, entry.number, committed))
        self._outcomes[outcome[:3]] = committed
        if len(self._order) > KEPT_OUTCOMES:
            del self._outcomes[oldest := self._order.popleft()[:3]]
            self._forget(oldest)

    @property
    def has_outcomes(self) -> bool:
        """Whether the log has had a command."""
        return bool(self._order)

    def omit(self, entry: Entry) -> None:
        """Leave the outcome of an admitted entry unknown. Those of a confined site must not displace others.

        Such a site can also repeat a name, which `record` does not allow. Its admission is never deleted.
        """
        self._forget((entry.node_id, entry.incarnation, entry.number))

    def _forget(self, name: tuple[int, ...]) -> None:
        node_id, incarnation, number = name
        node = self._nodes[node_id]
        if incarnation in node.over:
            node.over[incarnation] = max(number, node.over[incarnation])
        elif node.settled is not None and node.newest == incarnation and number > node.settled.forgotten:
            node.settled.forgotten = number

    def status(self, origin: Origin) -> str:
        """ "committed", "void", or "unknown" (not seen yet, or too long ago)."""
        node_id, incarnation, number = origin
        outcome = self._outcomes.get((node_id, incarnation, number))
        if outcome is not None:
            return "committed" if outcome else "void"
        node = self._nodes.get(node_id)
        if node is None:
            return "unknown"
        if incarnation in node.over:
            return "void" if number > node.over[incarnation] else "unknown"
        current = node.settled
        passed_over = (
            current is not None and node.newest == incarnation and number in current and number > current.forgotten
        )
        return "void" if passed_over else "unknown"

    def settled(self, origin: Origin) -> bool:
        """Whether it was applied, or never will be."""
        node = self._nodes.get(origin.node_id)
        if node is None:
            return False
        if node.settled is not None and node.newest == origin.incarnation:
            return origin.number in node.settled
        return origin.incarnation in node.over

    # ---- snapshots ----

    def to_wire(self) -> list[Any]:
        """Encode the state for a snapshot."""
        nodes = []
        for node_id, node in sorted(self._nodes.items()):
            s = node.settled
            settled = None if s is None else [s.floor, sorted(s.above), s.forgotten]
            nodes.append([node_id, node.newest, settled, list(node.over.items())])
        return [nodes, list(self._order)]

    @classmethod
    def from_wire(cls, wire: list[Any]) -> Deduplicator:
        """Decode the state from a snapshot."""
        made = cls()
        for node_id, newest, settled, over in wire[0]:
            numbers = None
            if settled is not None:
                floor, above, forgotten = settled
                numbers = _Settled(floor, set(above), forgotten)
            made._nodes[node_id] = _Incarnations(newest, numbers, dict(over))
        made._outcomes = {(i, inc, number): outcome for i, inc, number, outcome in wire[1]}
        made._order.extend((i, inc, number, outcome) for (i, inc, number), outcome in made._outcomes.items())
        return made
