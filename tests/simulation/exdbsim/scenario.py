"""The base of the modes that choose each step of a few engines, so that rare orders of exchanges are frequent.

Each node has a replica in a `Consensus`, which crashes with it.
"""

from collections import Counter
from functools import cached_property
from random import Random

from exchange_network import Network

from exdbsim.checks import Violation
from exdbsim.consensus import Consensus
from exdbsim.machine import Model, command
from exdbsql.cluster.replica.replica import Replica
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log import redo


class Scenario:
    """One seed. It is a `runs.Life`, whose time counts the actions. Its trace is cheap, so it always has one."""

    ranks, machine = (1, 1, 1, 1), Model

    def __init__(self, seed):
        self.seed, self.rng, self.now = seed, Random(seed), 0
        self.trace, self.counts = [], Counter()

    @cached_property
    def consensus(self):
        return Consensus(self.seed, self.ranks, self.machine)

    def act(self, action, node):
        self.now += 1
        self.trace.append(f"{self.now:4} {action.__name__.strip('_')} on node {node.id}")
        action(node)

    def states(self):
        """The lines that end the trace of a failure."""
        return []

    def require(self, condition, message):
        if not condition:
            self.trace += self.states()
            raise Violation(message)


class ScenarioNetwork(Network):
    """Connects the exchange coordinators of a scenario. Each learns verdicts from its replica, and shares its links."""

    def __init__(self, scenario, *arguments, **options):
        self.scenario, self.consensus, self._defined = scenario, scenario.consensus, Counter()
        self.consensus.on_verdict, self.consensus.on_cut = self._hear, self.disconnect
        super().__init__(*arguments, **options)

    def start(self, node_id, engine, sync=None):
        if node_id in self.hosts:
            self.hosts[node_id] = None  # The next host asks for the verdicts that it lacks.
            self.consensus.restart(node_id)
        return super().start(node_id, engine, sync)

    def lose(self, host):
        """End the connections of a host that crashes."""
        for other in host.connected():
            self.hosts[other].coordinator.peer_lost(host.id)
            self.frames[other, host.id].clear()
            self.frames[host.id, other].clear()

    def are_linked(self, a, b):
        return super().are_linked(a, b) and self.consensus.are_linked(a, b)

    def _hear(self, node_id, operation, commit):
        if host := self.hosts.get(node_id):
            host.coordinator.verdict(operation, commit)

    def _decide(self):
        host, operation, commit, done = self.proposals.popleft()

        def decided(verdict):
            self.scenario.counts["commits" if verdict else "aborts"] += 1
            if self.hosts[host.id] is host:
                done(verdict)

        self.consensus.propose(host.id, Replica.submit_verdict, operation, commit, done=decided)
        if not self.consensus.faults:
            self.consensus.wait(self.consensus.is_idle)

    def define(self, node_id, statement):
        """Propose DDL. Each node executes it after its replica has applied the entry."""
        self.consensus.propose(node_id, Replica.submit, command(self.consensus.rng.getrandbits(60), 1 << 60, statement))

    def advance(self):
        self.consensus.advance()
        for node in self.consensus.nodes:
            for statement, index in node.machine.rows.values():
                if index > self._defined[node.id]:
                    self._defined[node.id] = index
                    self.scenario.execute(node.id, statement)

    def events(self):
        return super().events() + [self.advance] * (self.consensus.faults and not self.consensus.is_idle())

    def step(self):
        """Let one event happen. Return False at rest."""
        if events := self.events():
            self.scenario.rng.choice(events)()
        return bool(events)

    def proceed(self, steps):
        """Let some time pass, and at most so many events happen."""
        self.advance()
        while steps and self.step():
            steps -= 1

    def end_faults(self):
        """Every exchange must then end without a timeout."""
        self.consensus.settle()
        self.consensus.wait(self.consensus.is_idle)
        self.advance()
        self.settle()
        for host in self.hosts.values():
            left = [*host.coordinator._own, *host.engine.exchange._pending]
            self.scenario.require(not left, f"node {host.id} has not finished {left}")


class MemoryLog(list):
    """A write-ahead log in memory."""

    segment = synced = 0
    end = property(len)

    def sync(self):
        self.synced = len(self)

    def recover(self, engine):
        """Replay the records, and take the engine's further ones."""
        Replay(engine).play_all(map(redo.read, self))
        self.sync()
        engine.redo = redo.Redo(engine, self)
