"""R4: which proposals were applied already, and how they ended; and which incarnation of a node may still propose.

A proposal is retried when leaders change, so the log may hold it twice; it is recognised by (origin, incarnation,
number). What a node proposes counts only behind an entry that began its incarnation (FENCE), which names the incarnation before
it, and only until another one begins, or a member list without the node is committed: then it is *over*. Whatever comes of it
behind that place in the log is void on every node alike, so what had not come by then never will be applied.

An entry that begins an incarnation counts only where the one that it names was the newest: one that comes late, of a node that has started
again since, changes nothing. So an incarnation that is over never begins again, and of each node just one may propose.

The memory is bounded, and the same on all nodes, because it depends on the log alone:

- every entry says up to which number its origin has settled everything (`low`); below that nothing is remembered but
  one number, and an entry from below is void;
- of an incarnation that is over two numbers stay, and that for the latest `KEPT_OVER` of each node; older ones have never been, as far
  as anybody can say: nothing of them is applied, and what became of their proposals is unknown;
- how proposals ended is kept for the latest `KEPT_OUTCOMES` of all nodes, for `transaction_status`. What was passed over (its
  origin has settled it, and it never came; or the origin's incarnation is over) will never be applied, so it is known to be void as well.
"""

from collections import deque
from collections.abc import Collection
from typing import Any, Final

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.state_machine import Origin

KEPT_OUTCOMES: Final = 20_000
KEPT_OVER: Final = 64


class _Settled:
    """The numbers of one incarnation that are settled: all up to `floor`, and those in `above`. The highest of those whose
    outcome was kept once, and is no longer, is `forgotten`."""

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
    """Of one node: the newest that has begun, its numbers (None: it is over), and those before it that are over, each with
    the highest number whose outcome is no longer kept."""

    __slots__ = ("newest", "over", "settled")

    def __init__(self, newest: int = 0, settled: _Settled | None = None, over: dict[int, int] | None = None) -> None:
        self.newest = newest
        self.settled = settled
        self.over = over if over is not None else {}

    def end(self) -> None:
        """The newest one is over."""
        if self.settled is not None:
            self.over[self.newest] = self.settled.forgotten
            self.settled = None
            if len(self.over) > KEPT_OVER:
                del self.over[next(iter(self.over))]


class Deduplicator:
    """The memory that decides whether an entry is the first of its name, and of an incarnation that may propose."""

    def __init__(self) -> None:
        self._nodes: dict[int, _Incarnations] = {}
        self._outcomes: dict[tuple[int, ...], bool] = {}
        self._order: deque[tuple[int, ...]] = (
            deque()
        )  # a dictionary is slow to find its first key where many were deleted

    # ---- incarnations ----

    def begin(self, node_id: int, incarnation: int, before: int) -> bool:
        """An entry says that this incarnation of a node begins, and which one is the newest before it. Whether it does."""
        node = self._nodes.get(node_id)
        if node is None:
            node = self._nodes[node_id] = _Incarnations()
        if node.newest != before or incarnation == before or incarnation in node.over:
            return False
        node.end()
        node.newest, node.settled = incarnation, _Settled()
        return True

    def keep(self, members: Collection[int]) -> None:
        """These are the members from here on: the incarnations of all others are over."""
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
        """Whether nothing of it will be applied from here on. False also where it has not begun yet, or was over too long ago."""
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
        """How an admitted entry ended."""
        # Any: of a tuple whose type it knows, compiled code makes another object for each use.
        name: Any = (entry.node_id, entry.incarnation, entry.number)
        self._outcomes[name] = committed
        self._order.append(name)
        if len(self._order) > KEPT_OUTCOMES:
            self._forget(self._order.popleft())

    def _forget(self, name: tuple[int, ...]) -> None:
        del self._outcomes[name]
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
        """For a snapshot."""
        nodes = []
        for node_id, node in sorted(self._nodes.items()):
            s = node.settled
            settled = None if s is None else [s.floor, sorted(s.above), s.forgotten]
            nodes.append([node_id, node.newest, settled, list(node.over.items())])
        return [nodes, [[*name, self._outcomes[name]] for name in self._order]]

    @classmethod
    def from_wire(cls, wire: list[Any]) -> "Deduplicator":
        """From a snapshot."""
        made = cls()
        for node_id, newest, settled, over in wire[0]:
            numbers = None
            if settled is not None:
                floor, above, forgotten = settled
                numbers = _Settled(floor, set(above), forgotten)
            made._nodes[node_id] = _Incarnations(newest, numbers, dict(over))
        made._outcomes = {(i, inc, number): outcome for i, inc, number, outcome in wire[1]}
        made._order.extend(made._outcomes)
        return made
