"""Worlds whose links have unequal delays, which the nodes measure as a host does."""

from collections import Counter, defaultdict
from functools import partial

from exdbsim.lock_world import SimulatedHost
from exdbsim.machine import Model
from exdbsim.reads import Leases
from exdbsim.timed_hosts import HEALTH
from exdbsim.world import World
from exdbsql.cluster.core.entries import Append, Propose
from exdbsql.cluster.core.messages import SnapshotChunk
from exdbsql.cluster.core.phases import LEADER
from exdbsql.cluster.host.current_reads import LEASE_MS
from exdbsql.cluster.transport.channels import ChannelSelector


class FarLeases(Leases):
    """The faults and checks of `Leases`, with a delay for each link that changes now and then.

    A measurement is right, missing or arbitrary.
    """

    timing = Leases.timing | {"lease_ms": LEASE_MS}
    scales_ms = (0, 30, 60, 100)

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.delays_ms = {}
        self.errors = self.rng.choice((0, 0, 0.3, 1))

    def delay_ms(self, a, b):
        pair = frozenset((a, b))
        if pair not in self.delays_ms or self.rng.random() < 0.001:
            longest_ms = self.scales_ms[self.seed % len(self.scales_ms)]
            self.delays_ms[pair] = self.rng.choice((1, longest_ms // 2, longest_ms, longest_ms, longest_ms))
        return self.delays_ms[pair]

    def deliver_later(self, sender, to, message):
        self.counts[type(message).__name__] += 1
        self.at(self.delay_ms(sender, to), partial(super().deliver_later, sender, to, message))

    def tick(self, node, incarnation):
        if node.up:
            core = node.replica.core
            core.round_trips.measured_ms = {peer: self.measure_ms(node.id, peer) for peer in core.present}
            self.counts["long"] += core.lease.until_ms > self.clock(node) + LEASE_MS
        super().tick(node, incarnation)

    def measure_ms(self, a, b):
        return self.rng.choice((0, 150, 300, 5000)) if self.rng.random() < self.errors else 2 * self.delay_ms(a, b)


class Bytes(Model):
    """Accepts any command. Its snapshot has `pieces` pieces of `piece_bytes` after the state."""

    pieces, piece_bytes = 0, 20_000

    def apply(self, index, origin, command):
        self.position = index
        self.calls.append((index, origin, True))

    def snapshot(self):
        return iter([str(self.position).encode(), *[bytes(self.piece_bytes)] * self.pieces])

    def restore(self, chunks):
        self.position = int(next(iter(chunks)))


class Regions(World):
    """Healthy nodes with the settings of real ones. Connections keep their order and lose nothing.

    Each node has an access link, and the round trip between two nodes is that of the slower link.

    Attributes:
        bytes_per_ms: the rate of each bulk connection, or None for no limit.
        measures: whether the nodes learn their round trips.
        sent, sent_bytes: the messages and the bytes of their data, by kind and receiver.
    """

    timing = HEALTH | {"lease_ms": LEASE_MS}

    def __init__(self, round_trips_ms, *, measures=True, seed=1, breaker=None, disks=True, **settings):
        super().__init__(seed, breaker, ranks=[1] * len(round_trips_ms), lazy=True, disks=disks, machine=Bytes)
        for node in self.nodes:
            node.durable = disks
        self.timing = self.timing | settings
        self.round_trips_ms, self.measures, self.bytes_per_ms = list(round_trips_ms), measures, None
        self.faults = False
        self.sent, self.sent_bytes, self.channels, self._free_at = Counter(), Counter(), {}, defaultdict(int)
        for node in self.nodes:
            self.start(node)

    def led_by(self, node_id):
        """Form the cluster, with this leader."""
        assert self.run_until(self.now + 30_000, self.all_ready), self.why()
        while (leader := self.leader()).id != node_id:
            leader.replica.transfer_leadership(node_id)
            self.wait(4000)
        self.wait(2000)
        self.sent.clear()
        self.sent_bytes.clear()
        return self

    def leader(self):
        return next((node for node in self.alive() if node.replica.core.role == LEADER), None)

    def core(self, node_id):
        return self.nodes[node_id].replica.core

    def wait(self, duration_ms):
        self.run_until(self.now + duration_ms)

    def time_until(self, done, limit_ms=120_000):
        began = self.now
        while not done():
            assert self.now < began + limit_ms, self.why()
            self.run_until(self._events[0][0])
        return self.now - began

    def submit(self, node_id, size=10):
        node = self.nodes[node_id]
        number = node.replica.submit(bytes(size))
        node.waiting[number] = self.now
        self.turn(node)
        return number

    def commit(self, node_id, size=10):
        """Return the simulated time that a commit takes."""
        number = self.submit(node_id, size)
        return self.time_until(lambda: number not in self.nodes[node_id].waiting)

    def round_trip_ms(self, a, b):
        return max(self.round_trips_ms[a], self.round_trips_ms[b])

    def equip(self, node):
        self.channels[node.id] = ChannelSelector(node.replica.core.leading)

    def tick(self, node, incarnation):
        if node.up and node.incarnation == incarnation:
            core = node.replica.core
            if self.measures:
                core.round_trips.measured_ms = {peer: self.round_trip_ms(node.id, peer) for peer in core.present}
            node.replica.tick(self.now)
            self.activate_level(node)
            self.turn(node)
            self.at(20, partial(self.tick, node, incarnation))

    def post(self, sender, to, message):
        kind, size = Append if isinstance(message, Append) else type(message), size_of(message)
        self.sent[kind, to] += 1
        self.sent_bytes[kind, to] += size
        is_bulk = self.channels[sender].choose(to, message, size) is not None or size >= 256 << 10
        leaves_at = max(self.now, self._free_at[sender, to, is_bulk])
        if is_bulk and self.bytes_per_ms:
            leaves_at += size // self.bytes_per_ms
        self._free_at[sender, to, is_bulk] = leaves_at
        delay_ms = leaves_at - self.now + self.round_trip_ms(sender, to) // 2
        self.at(delay_ms, partial(self.deliver, sender, to, message))


class LockingRegions(Regions):
    """Also runs the lock protocol. `packets` counts the packets by sender, receiver and number."""

    activates_level = True

    def __init__(self, *arguments, **options):
        self.hosts, self.packets = {}, Counter()
        super().__init__(*arguments, **options)

    def equip(self, node):
        super().equip(node)
        self.hosts[node.id] = SimulatedHost(self, node)
        self.at(100, partial(self.tick_locks, node))

    def tick_locks(self, node):
        self.hosts[node.id].service.tick()
        self.turn(node)
        self.at(100, partial(self.tick_locks, node))

    def turn(self, node):
        super().turn(node)
        self.hosts[node.id].follow()
        self.hosts[node.id].service.flush()
        super().turn(node)

    def peers_of(self, node):
        return list(node.replica.core.present)

    def post_lock_frame(self, sender, to, frame):
        self.packets[sender.id, to, frame[-2]] += 1
        self.at(self.round_trip_ms(sender.id, to) // 2, partial(self.receive_lock_frame, sender.id, to, frame))

    def receive_lock_frame(self, sender, to, frame):
        self.hosts[to].service.receive(sender, frame[1:])
        self.turn(self.nodes[to])


def size_of(message):
    if isinstance(message, SnapshotChunk):
        return len(message.data)
    parts = message.entries if isinstance(message, Append) else message.proposals if type(message) is Propose else ()
    return sum(len(part.data) for part in parts)
