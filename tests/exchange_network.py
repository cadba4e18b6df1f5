"""Real exchange coordinators and engines in one thread, with queues for connections and a dict for the verdicts."""

from collections import defaultdict, deque
from itertools import count

import msgpack

from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.replication.distributed_tables import EngineTables


class Host:
    """One node. It is durable if it has `sync`."""

    def __init__(self, network, node_id, engine, sync):
        self.network, self.id, self.engine = network, node_id, engine
        incarnation = next(network.incarnations)
        engine.origin = incarnation << 16 | node_id
        self.coordinator = ExchangeCoordinator(node_id, incarnation, EngineTables(engine.exchange, sync), self)
        self.coordinator.take_up()

    def send_bulk(self, node_id, frame):
        if is_connected := node_id in self.connected():
            self.network.frames[self.id, node_id].append(msgpack.unpackb(msgpack.packb(frame)))
        return is_connected

    def is_congested(self, node_id, operation):
        return False

    def run_tasks(self):
        pass

    def members(self):
        return frozenset(self.network.hosts)

    def neighbours(self):
        return frozenset({0}) if self.id and self.network.is_star else self.members() - {self.id}

    def connected(self):
        return sorted(one for one in self.neighbours() if self.network.are_linked(self.id, one))

    def waits_for(self):
        return ""

    def propose_verdict(self, operation, commit, done):
        self.network.proposals.append((self, operation, commit, done))

    def finish(self, failure):
        raise failure

    def begin(self, kind, tables, nodes, **options):
        """Start an operation, and return the list that will have its result."""
        results = []
        getattr(self.coordinator, kind)(tables, nodes, results.append, **options)
        return results

    def do(self, kind, tables, nodes, **options):
        results = self.begin(kind, tables, nodes, **options)
        self.network.settle()
        (result,) = results
        if isinstance(result, Exception):
            raise result
        return result


class Network:
    """With `is_star`, every link ends at node 0."""

    def __init__(self, *, is_star=False):
        self.is_star = is_star
        self.hosts, self.verdicts, self.offline = {}, {}, set()
        self.frames, self.proposals = defaultdict(deque), deque()
        self.incarnations = count(1)

    def start(self, node_id, engine, sync=None):
        self.hosts[node_id] = Host(self, node_id, engine, sync)
        return self.hosts[node_id]

    def cut(self, node_id):
        self.offline.add(node_id)
        for other in sorted(self.hosts.keys() - {node_id}):
            self.disconnect(node_id, other)

    def are_linked(self, a, b):
        return self.offline.isdisjoint((a, b))

    def disconnect(self, a, b):
        for one, peer in ((a, b), (b, a)):
            self.frames[one, peer].clear()
            self.hosts[one].coordinator.peer_lost(peer)

    def events(self):
        """Everything that can happen next."""
        found = [lambda link=link: self.deliver(*link) for link, queue in self.frames.items() if queue]
        found += [host.coordinator.tasks.work for host in self.hosts.values() if host.coordinator.tasks]
        return [*found, self._decide] if self.proposals else found

    def deliver(self, sender, receiver):
        self.hosts[receiver].coordinator.received(sender, self.frames[sender, receiver].popleft())

    def _decide(self):
        proposer, operation, commit, done = self.proposals.popleft()
        verdict = self.verdicts.setdefault(operation, commit)
        for host in self.hosts.values():
            host.coordinator.verdict(operation, verdict)
        if self.hosts[proposer.id] is proposer:
            done(verdict)

    def settle(self):
        while events := self.events():
            events[0]()

    def sweep(self):
        for host in self.hosts.values():
            host.coordinator.sweep()
            self.settle()
