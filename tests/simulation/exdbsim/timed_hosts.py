"""Nodes whose saves, applies and messages take time, with the settings of a real node.

Each node works in one fiber, like the strand of a served node. While it waits for a save or an apply, its ticks,
messages and sessions queue up, and only `Replica.while_working` is called. Connections keep their order and lose nothing.
"""

from collections import defaultdict, deque
from dataclasses import dataclass
from functools import partial

from greenlet import greenlet

from exdbsim import describe
from exdbsim.checks import Violation
from exdbsim.fence_world import FenceWorld
from exdbsim.lock_world import SimulatedHost
from exdbsim.reads import Leases
from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.core.health_states import HEALTHY
from exdbsql.cluster.core.messages import PreVote, PreVoteReply, SnapshotChunk
from exdbsql.cluster.host.apply_wait import ApplyWait
from exdbsql.cluster.host.current_reads import LEASE_MS

HEALTH = {"stall_ms": 3000, "leader_timeout_ms": 1000}
WATCHDOG_TICK_MS = 50
STATUS_MS = 100
FOREVER_MS = 10**9


@dataclass
class Condition:
    """The state of a node's machine.

    Only the first command after `after_index` takes `apply_ms`, and only Appends and chunks take `bulk_ms`.
    A delay that `builds_up` grows like a queue, so that the link never falls silent.
    """

    sync_ms: int = 2
    apply_ms: int = 0
    after_index: int = 0
    apply_progresses: bool = True
    link_ms: int = 0
    bulk_ms: int = 0
    builds_up: bool = False
    since: int = 0
    storage: str = HEALTHY
    has_large_commit: bool = False

    def delay_ms(self, now, is_bulk):
        delay_ms = max(self.link_ms, self.bulk_ms * is_bulk)
        return min(delay_ms, 3 * (now - self.since)) if self.builds_up else delay_ms


class TimedHost(SimulatedHost):
    def __init__(self, world, node):
        super().__init__(world, node)
        self.world, self.node, self.condition = world, node, Condition()
        self.apply_wait = ApplyWait(self, 0)
        self.queue, self.fiber = deque(), greenlet(self.drain)
        self.is_busy = self.has_stepped = self.is_frozen = False
        self.saved_term = self.status_at = self.seen_ms = 0
        node.keep = partial(self.keep, node.keep)
        node.machine.apply = partial(self.apply, node.machine.apply)

    def run(self, action):
        self.queue.append(action)
        if not self.is_busy:
            self.is_busy = True
            self.fiber.switch()

    def drain(self):
        while True:
            for _ in range(len(self.queue)):
                self.queue.popleft()()
            self.work()
            if not self.queue:
                self.is_busy = False
                self.fiber.parent.switch()

    def work(self):
        self.service.flush()
        while self._replica.has_ready:
            Leases.turn(self.world, self.node)
            self.apply_wait.advance()
            self.service.flush()

    def wait(self, duration_ms, progresses=False):
        """Suspend the fiber. A change of the node's condition ends the wait."""
        world, condition, end = self.world, self.condition, self.world.now + duration_ms
        while world.now < end and self.condition is condition:
            world.at(min(WATCHDOG_TICK_MS, end - world.now), self.fiber.switch)
            self.fiber.parent.switch()
            self.has_stepped |= progresses
        self.has_stepped = True

    def freeze(self, duration_ms):
        """Do nothing at all, like a process that copies a large row."""
        self.is_frozen = True
        self.wait(duration_ms)
        self.is_frozen = False

    def keep(self, keep, ready):
        save, began = ready.save, self.world.now
        syncs = save is not None and (save.entries or save.snapshot or not self._core.persistence.has_saved_term)
        self.apply_wait.advance()
        self.service.flush()
        if syncs or ready.marker is not None:
            self.wait(int(self.condition.sync_ms * self.world.rng.uniform(1, 1.1)))
        keep(ready)
        if save is not None:
            self.saved_term = save.term
        if syncs and save.snapshot is None:
            self._core.health.saves.add(self.world.clock(self.node), self.world.now - began, 0)

    def apply(self, apply, index, origin, command):
        condition = self.condition
        if condition.apply_ms and self.node.machine.position <= condition.after_index < index:
            self.wait(condition.apply_ms, condition.apply_progresses)
        return apply(index, origin, command)

    def watchdog_tick(self):
        world = self.world
        world.at(WATCHDOG_TICK_MS, self.watchdog_tick)
        if self.is_busy and not self.is_frozen and self.seen_ms == self._core.clock_ms:
            has_stepped, self.has_stepped = self.has_stepped, False
            for to, message in self._replica.while_working(world.clock(self.node), has_stepped):
                world.post(self.node.id, to, message)
        self.seen_ms = self._core.clock_ms

    def tick(self):
        world = self.world
        world.at(world.rng.randrange(45, 60), partial(self.run, self.tick))
        self._core.health.storage = self.condition.storage
        if self.condition.has_large_commit:
            self._core.health.expect_pauses()
        self._replica.tick(world.clock(self.node))
        world.activate_level(self.node)
        if world.now >= self.status_at:
            self.status_at = world.now + STATUS_MS
            self.refresh()
            self.service.tick()
        self.work()

    def refresh(self):
        self.follow()
        for node_id in self._core.health.lost():
            self.apply_wait.give_up(node_id)

    def wait_applied_everywhere(self, settle):
        self.apply_wait.wait(sorted(self._core.present.keys() - self._core.health.lost()), settle)

    def send_control(self, to, frame):
        self.world.carry(self.node.id, to, lambda host: host.apply_wait.received(self.node.id, frame))
        return True

    def peer_up(self, peer):
        config = peer.replica.config
        self.world.linked[self.node.id, peer.id] = peer.incarnation
        self._replica.peer_connected(peer.id, peer.incarnation, config.hub_only)
        self.service.peer_lost(peer.id)

    def peer_down(self, peer):
        del self.world.linked[self.node.id, peer.id]
        self._replica.peer_disconnected(peer.id)
        self.apply_wait.peer_lost(peer.id)
        self.service.peer_lost(peer.id)


class TimedWorld(FenceWorld, Leases):
    """Has the checks of both base classes. Its nodes are durable and never crash."""

    timing = HEALTH | {"lease_ms": LEASE_MS, "compact_entries": 60}
    drift = 0.01

    def __init__(self, seed, trace, ranks):
        super().__init__(seed, trace, ranks=ranks, disks=True, lazy=True)
        self.distance_ms = 60 if seed % 5 == 0 else 2
        self.connections = set()
        self.in_flight = defaultdict(deque)

    def equip(self, node):
        Leases.equip(self, node)
        self.hosts[node.id] = TimedHost(self, node)

    def tick(self, node, incarnation):
        host = self.hosts[node.id]
        host.run(host.tick)
        host.watchdog_tick()

    def when_awake(self, node, action):
        self.hosts[node.id].run(action)

    def heard(self, node, event):
        self.hosts[node.id].refresh()

    def relink(self, a, b):
        pair, is_up = frozenset({a.id, b.id}), (a.id, b.id) not in self.cut
        if is_up != (pair in self.connections):
            self.connections ^= {pair}
            for key in [key for key in self.in_flight if {*key[:2]} == pair]:
                self.in_flight.pop(key).clear()
            for host, peer in ((self.hosts[a.id], b), (self.hosts[b.id], a)):
                host.run(partial(host.peer_up if is_up else host.peer_down, peer))

    def post(self, sender, to, message):
        is_binding = self.nodes[sender].replica.core.holds_what_it_promised and type(message) not in (
            PreVote,
            PreVoteReply,
        )
        if is_binding and getattr(message, "term", 0) > self.hosts[sender].saved_term:
            raise Violation(f"node {sender} names an unsaved term in {message}")
        self.carry(sender, to, partial(self.step, sender, message), isinstance(message, (Append, SnapshotChunk)))

    def step(self, sender, message, host):
        if self.trace is not None:
            self.say(f"{sender}→{host.node.id} {describe.message(message)}")
        host.node.replica.step(sender, message)

    def post_lock_frame(self, sender, to, frame):
        self.carry(sender.id, to, lambda host: host.service.receive(sender.id, frame[1:]))

    def carry(self, sender, to, receive, is_bulk=False):
        if frozenset({sender, to}) in self.connections:
            host, queue = self.hosts[to], self.in_flight[sender, to, is_bulk]
            delay_ms = max(one.condition.delay_ms(self.now, is_bulk) for one in (self.hosts[sender], host))
            queue.append((self.now, partial(receive, host)))
            self.at(self.distance_ms + delay_ms, partial(self.arrive, host, queue, self.now))

    def arrive(self, host, queue, sent_at):
        while queue and queue[0][0] <= sent_at:
            host.queue.append(queue.popleft()[1])
        if host.queue and not host.is_busy:
            host.run(host.work)

    def heal(self):
        super().heal()
        for host in self.hosts.values():
            host.condition = Condition()
        for (_, to, _), queue in self.in_flight.items():
            self.at(self.rng.randrange(20), partial(self.arrive, self.hosts[to], queue, self.now))
