"""Worlds with readers on all nodes: what any node had applied when a read began, its own node has when it proceeds."""

from collections import Counter
from collections.abc import Callable
from typing import Any

from exdbsim.checks import Violation
from exdbsim.node import SimNode
from exdbsim.world import TIMING, World
from exdbsql.cluster.core.messages import Message
from exdbsql.cluster.core.phases import IN_CLUSTER, LEADER, NORMAL

LEASE_MS = 400


class Reads(World):
    """Readers use read marks."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._reads: dict[tuple[int, int, int], tuple[int, int]] = {}
        self.answered = 0

    def client(self) -> None:
        """One more reader for each writer."""
        super().client()
        node = self.rng.choice(self.nodes)
        if not self.faults or not may_read(node):
            return
        cluster = node.replica.core.cluster
        applied = [n.replica.core.applied for n in self.nodes if n.up and n.replica.core.cluster == cluster]
        number = node.replica.submit_read_mark()
        self._reads[node.id, node.incarnation, number] = cluster, max(applied)
        self.turn(node)

    def outcome(self, node: SimNode, number: int, result: object) -> None:
        """As of any proposal; a read is answered."""
        read = self._reads.pop((node.id, node.incarnation, number), None)
        if read is not None and not isinstance(result, Exception):
            check_read(node, *read)
            self.answered += 1
        super().outcome(node, number, result)


def may_read(node):
    return node.up and node.replica.core.phase in IN_CLUSTER and not node.replica.is_leaving


def check_read(node, cluster, newest):
    core = node.replica.core
    if core.cluster == cluster and core.applied < newest:
        raise Violation(f"node {node.id} reads what is there up to {core.applied}, and {newest} was there before")


class Leases(World):
    """Readers use ReadIndex and leases (R12). Nodes also pause, and each clock has its own origin and rate.

    After every turn, each node that holds a lease must have all that any node has applied, whether somebody reads or not.
    A lease is longer than an election here, so that only the promises keep a new leader away.
    """

    timing = TIMING | {"lease_ms": LEASE_MS}
    drift = 0.05
    by_lease = 0.8
    """The share of the reads that may use a lease."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.counts: Counter[str] = Counter()
        self._clocks: dict[int, tuple[int, float]] = {}
        self._paused: dict[int, list[Callable[[], None]]] = {}
        self._newest: Counter[int] = Counter()
        self._terms: Counter[int] = Counter()
        self._waiting: dict[int, set[tuple[int, int, int]]] = {}
        self._has_readers = False

    def equip(self, node: SimNode) -> None:
        self._clocks[node.id] = self.rng.randrange(10**6), 1 + self.rng.choice((-self.drift, 0, self.drift))
        self._paused.pop(node.id, None)
        self._waiting[node.id] = set()

    def clock(self, node: SimNode) -> int:
        origin, rate = self._clocks[node.id]
        return origin + int(self.now * rate)

    # ---- pauses ----

    def tick(self, node: SimNode, incarnation: int) -> None:
        self._when_running(node.id, lambda: World.tick(self, node, incarnation))

    def deliver(self, sender: int, to: int, message: Message) -> None:
        self._when_running(to, lambda: World.deliver(self, sender, to, message))

    def _when_running(self, node_id: int, action: Callable[[], None]) -> None:
        if node_id in self._paused:
            self._paused[node_id].append(action)
        else:
            action()

    def pause(self) -> None:
        """A node handles neither ticks nor messages for a while. Its readers may run before it does again."""
        if not self.faults:
            return
        node = self.rng.choice(self.nodes)
        if node.id not in self._paused:
            self.say(f"{node.id} pauses")
            self._paused[node.id] = []
            self.at(self.rng.choice((30, 200, 900)), lambda: self._resume(node))
        self.at(self.rng.randrange(200, 2500), self.pause)

    def _resume(self, node: SimNode) -> None:
        self.say(f"{node.id} resumes")
        for action in self._paused.pop(node.id, ()):
            self.at(self.rng.randrange(3), action)

    # ---- readers ----

    def client(self) -> None:
        super().client()
        if self.faults and not self._has_readers:
            self._has_readers = True
            self.at(self.rng.randrange(2000), self.pause)
            self.read(self.rng.sample(range(8), self.rng.choice((2, 8, 8))))

    def read(self, readers: list[int]) -> None:
        if not self.faults:
            return
        node = self.rng.choice(self.nodes)
        if node.id in readers and may_read(node):
            core = node.replica.core
            now_ms = self.clock(node) if self.rng.random() < self.by_lease else None
            if now_ms is not None and core.lease.is_current(now_ms):
                check_read(node, core.cluster, self._newest[core.cluster])
                self.counts["at once"] += 1
            else:
                token = self.now, core.cluster, self._newest[core.cluster]
                self._waiting[node.id].add(token)
                node.replica.begin_read(token, now_ms)
                if node.replica.has_ready:
                    self.turn(node)
        self.at(self.rng.randrange(1, 30), lambda: self.read(readers))

    def turn(self, node: SimNode) -> None:
        super().turn(node)
        core = node.replica.core
        self._newest[core.cluster] = max(self._newest[core.cluster], core.applied)
        if core.role == LEADER:
            self._terms[core.cluster] = max(self._terms[core.cluster], core.term)
        finished, core.reads.finished = core.reads.finished, []
        for token in finished:
            check_read(node, *token[1:])
            self._waiting[node.id].remove(token)
            self.counts["after a wait"] += 1
        for other in self.nodes:
            if other.up and self.clock(other) < other.replica.core.lease.until_ms:
                self._check_holder(other)

    def _check_holder(self, node: SimNode) -> None:
        core = node.replica.core
        if core.read_index() < self._newest[core.cluster]:
            raise Violation(f"node {node.id} holds a lease, and lacks entry {self._newest[core.cluster]}")
        if core.term < self._terms[core.cluster]:
            raise Violation(f"node {node.id} holds a lease of term {core.term}, which has a successor")

    def at_rest(self) -> bool:
        readers = [n for n in self.alive() if n.replica.core.phase == NORMAL]
        return super().at_rest() and not any(self._waiting[n.id] for n in readers)


class WildClocks(Leases):
    """Clock rates are far beyond what leases tolerate, and readers use only ReadIndex."""

    drift = 0.6
    by_lease = 0.0
