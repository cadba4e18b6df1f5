"""A few replicas on a perfect network with a clock in hand: for tests that are about one behaviour."""

from collections.abc import Callable, Iterable, Iterator

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.message_codec import from_wire, to_wire
from exdbsql.cluster.core.quorum import QuorumCallback
from exdbsql.cluster.core.ready import Event, Marker
from exdbsql.cluster.replica.replica import Replica, ReplicaConfig
from exdbsql.cluster.state_machine import Origin
from exdbsql.schema.model.printing.difference import Sides


class Ledger:
    """A state machine that writes down what it is given."""

    def __init__(self) -> None:
        self.lines: list[bytes] = []

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        self.lines.append(command)
        return f"line {len(self.lines)}"

    def snapshot(self) -> Iterator[bytes]:
        return iter([*self.lines])

    def local_snapshot(self) -> Iterator[bytes]:
        return self.snapshot()

    new_spool = list

    def restore(self, chunks: Iterator[bytes]) -> None:
        self.lines = list(chunks)

    def use_level(self, level: int) -> None:
        """No command depends on the feature level."""

    def dictionary_text(self) -> str:
        return ""

    def dictionary_difference(self, other: str, sides: Sides) -> list[str]:
        return []


class Cluster:
    """Replicas by id; every message passes through its wire form."""

    def __init__(self) -> None:
        self.now = 0
        self.starts = 0
        self.nodes: dict[int, Replica] = {}
        self.ledgers: dict[int, Ledger] = {}
        self.markers: dict[int, Marker] = {}
        self.left_markers: dict[int, Marker] = {}
        self.events: dict[int, list[Event]] = {}
        self.outcomes: dict[int, dict[int, object]] = {}
        self.cut: set[frozenset[int]] = set()
        self.until: Callable[[], bool] | None = None
        """A moment between two messages at which the world stops."""

    def start(
        self, node_id: int, members: Iterable[Member], callback: QuorumCallback | None = None, **options: int
    ) -> Replica:
        """Start a node that knows these members (itself among them)."""
        members = tuple(members)
        me = next(m for m in members if m.node_id == node_id)
        self.starts += 1
        config = ReplicaConfig(
            node_id=node_id,
            addr=me.addr,
            rank=me.rank,
            incarnation=10_000 + self.starts,
            seed=self.starts,
            members=members,
            marker=self.markers.get(node_id),
            left_marker=None if node_id in self.markers else self.left_markers.get(node_id),
            quorum_callback=callback,
            **options,
        )
        self.ledgers[node_id] = Ledger()
        self.nodes[node_id] = replica = Replica(config, self.ledgers[node_id])
        self.events[node_id], self.outcomes[node_id] = [], {}
        for other in list(self.nodes):
            self._connect(node_id, other)
        return replica

    def _connect(self, a: int, b: int) -> None:
        if a != b and frozenset((a, b)) not in self.cut:
            self.nodes[a].peer_connected(b, self.nodes[b].config.incarnation, self.nodes[b].config.hub_only)
            self.nodes[b].peer_connected(a, self.nodes[a].config.incarnation, self.nodes[a].config.hub_only)

    def crash(self, node_id: int) -> None:
        del self.nodes[node_id]
        for replica in self.nodes.values():
            replica.peer_disconnected(node_id)

    def part(self, a: int, b: int) -> None:
        self.cut.add(frozenset((a, b)))
        self.nodes[a].peer_disconnected(b)
        self.nodes[b].peer_disconnected(a)

    def heal(self) -> None:
        """Everybody reaches everybody."""
        parted, self.cut = self.cut, set()
        for a, b in map(sorted, parted):
            if a in self.nodes and b in self.nodes:
                self._connect(a, b)

    def run_exactly_until(self, moment: Callable[[], bool]) -> None:
        """Let time pass until this is so, and not one message more."""
        self.until = moment
        self.run(moment)
        self.until = None

    def run(self, done: Callable[[], bool] | None = None, for_ms: int = 10_000) -> None:
        """Let time pass until it is done (an assertion), or for so long."""
        end = self.now + for_ms
        while self.now < end:
            if done is not None and done():
                return
            self.now += 20
            for replica in list(self.nodes.values()):
                replica.tick(self.now)
            self._process_ready()
        why = {i: r.status().waiting_for for i, r in self.nodes.items()}
        assert done is None or done(), f"not done after {for_ms} ms: {why}"

    def _process_ready(self) -> None:
        busy = True
        while busy:
            busy = False
            for node_id, replica in list(self.nodes.items()):
                if self.until is not None and self.until():
                    return
                if not replica.has_ready:
                    continue
                busy = True
                ready = replica.ready()
                if ready.marker is not None:
                    self.markers[node_id] = ready.marker
                if ready.remove_marker and (marker := self.markers.pop(node_id, None)) and replica.core.phase == "left":
                    self.left_markers[node_id] = marker
                self.events[node_id] += ready.events
                self.outcomes[node_id] |= dict(ready.outcomes)
                for to, message in ready.messages:
                    if to in self.nodes and frozenset((node_id, to)) not in self.cut:
                        self.nodes[to].step(node_id, from_wire(to_wire(message)))

    def all_ready(self) -> bool:
        return all(r.status().ready for r in self.nodes.values())

    def leader(self) -> int:
        return next(i for i, r in self.nodes.items() if r.status().role == "leader")


def members(*ranks: int) -> tuple[Member, ...]:
    """Members 0, 1, ... with these ranks."""
    return tuple(Member(i, f"host:{2000 + i}", rank) for i, rank in enumerate(ranks))


def cluster_of(*ranks: int, **options: int) -> Cluster:
    """A running cluster."""
    cluster = Cluster()
    for m in members(*ranks):
        cluster.start(m.node_id, members(*ranks), None, **options)
    cluster.run(cluster.all_ready)
    return cluster
