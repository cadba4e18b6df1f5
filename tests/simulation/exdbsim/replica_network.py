"""Durable databases with real exchange coordinators, joined by queues. A dict stands for the replicated log."""

import shutil
from collections import defaultdict, deque
from itertools import count

import msgpack

import exdbsql
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.replication.exchange_store import ClusterExchangeStore

EPOCH_US = 1_800_000_000_000_000


class Replica:
    """One incarnation of a node, and the host of its coordinator."""

    def __init__(self, network, node_id, folder):
        self.network, self.id, self.folder = network, node_id, folder
        self.con = exdbsql.connect(str(folder))
        self.con.autocommit = True
        self.engine = self.con.session.engine
        incarnation = next(network.numbers)
        self.engine.origin = incarnation << 16 | node_id
        skew = network.rng.randrange(30)
        self.engine.clock_us = lambda: EPOCH_US + 10 * (next(network.ticks) + skew)
        store = ClusterExchangeStore(self.engine.exchange, lambda: None)
        self.engine.exchange.pause = lambda: None
        self.coordinator = ExchangeCoordinator(node_id, incarnation, store, self)

    def copy(self):
        """Return a folder with what a crash would leave now."""
        folder = self.network.root / f"copy{next(self.network.numbers)}"
        return shutil.copytree(self.folder, folder, ignore=shutil.ignore_patterns(self.engine.disk.folder.name))

    def send_bulk(self, node_id, frame):
        self.network.queues[self.id, node_id].append(msgpack.packb(frame))
        return True

    def is_congested(self, node_id, operation):
        return False

    def run_tasks(self):
        """`Network.step` polls the tasks."""

    def connected(self):
        return sorted(self.neighbours())

    def members(self):
        return frozenset(range(len(self.network.nodes)))

    def neighbours(self):
        return frozenset({0} if self.network.is_star and self.id else self.members() - {self.id})

    def waits_for(self):
        return ""

    def propose_verdict(self, operation, commit, done):
        self.network.proposals.append((self, operation, commit, done))

    def finish(self, failure):
        raise failure


class Network:
    def __init__(self, root, size, rng, is_star):
        self.is_star, self.ticks = is_star, count()
        self.root, self.rng, self.numbers = root, rng, count(1)
        self.queues, self.proposals, self.verdicts = defaultdict(deque), deque(), {}
        self.nodes = [Replica(self, node_id, root / str(node_id)) for node_id in range(size)]

    def step(self):
        """Deliver a frame, decide an exchange or give a node's tasks a turn. Return False at rest."""
        choices = [(self._deliver, link) for link, queue in self.queues.items() if queue]
        choices += [(node.coordinator.tasks.work, ()) for node in self.nodes if node.coordinator.tasks]
        choices += [(self._decide, ())] * bool(self.proposals)
        if choices:
            action, arguments = self.rng.choice(choices)
            action(*arguments)
        return bool(choices)

    def settle(self):
        while self.step():
            pass

    def _deliver(self, source, target):
        self.nodes[target].coordinator.received(source, msgpack.unpackb(self.queues[source, target].popleft()))

    def _decide(self):
        proposer, operation, commit, done = self.proposals.popleft()
        verdict = self.verdicts.setdefault(operation, commit)
        for node in self.nodes:
            node.coordinator.verdict(operation, verdict)
        if proposer in self.nodes:
            done(verdict)

    def restart(self, node, folder):
        """Replace a node by a new incarnation on `folder`. Its frames in flight are lost."""
        node.con.close()
        started = self.nodes[node.id] = Replica(self, node.id, folder)
        for other in started.connected():
            self.nodes[other].coordinator.peer_lost(node.id)
            self.queues[other, node.id].clear()
            self.queues[node.id, other].clear()
        started.coordinator.take_up()
        started.coordinator.settle_orphans()

    def close(self):
        for node in self.nodes:
            node.con.close()
