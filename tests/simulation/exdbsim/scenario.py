"""The base of the modes that choose each step of a few engines, so that rare orders of exchanges are frequent.

A `World` runs beside their exchange coordinators. Its replicas crash with their nodes, and its log gives the verdicts.
"""

from collections import Counter
from functools import cached_property
from random import Random

from exdbsim.checks import Violation
from exdbsim.world import SETTLE_MS, World
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.log import redo
from tests.exchange_network import Network


class Consensus(World):
    """Durable voters without faults of their own."""

    def __init__(self, seed, size):
        super().__init__(seed, gentle=True, ranks=(1,) * size, disks=True)
        self._outcomes = {}
        self.settle()

    def outcome(self, node, number, result):
        self._outcomes[node.incarnation, number] = result

    def decide(self, node_id, operation, commit):
        """Propose a verdict, and return the one that counts."""
        node = self.nodes[node_id]
        name = node.incarnation, node.replica.submit_verdict(operation, commit)
        self.turn(node)
        self.run_until(self.now + SETTLE_MS, lambda: name in self._outcomes)
        if type(verdict := self._outcomes.pop(name, None)) is not bool:
            raise Violation(f"no verdict for {operation}: {verdict} {self.why()}")
        return verdict

    def restart(self, node_id):
        self.crash(self.nodes[node_id])
        self.settle()


class Scenario:
    """One seed. It is a `runs.Life`, whose time counts the actions. Its trace is cheap, so it always has one."""

    size = 4

    def __init__(self, seed):
        self.seed, self.rng, self.now = seed, Random(seed), 0
        self.trace, self.counts = [], Counter()

    @cached_property
    def consensus(self):
        return Consensus(self.seed, self.size)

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
    """Connects the exchange coordinators of a scenario."""

    def __init__(self, scenario, *, is_star):
        super().__init__(is_star=is_star)
        self.scenario = scenario

    def start(self, node_id, engine, sync=None):
        if node_id in self.hosts:
            self.scenario.consensus.restart(node_id)
        return super().start(node_id, engine, sync)

    def verdict(self, node_id, operation, commit):
        verdict = self.scenario.consensus.decide(node_id, operation, commit)
        self.scenario.require(verdict == super().verdict(node_id, operation, commit), "a later verdict counts")
        return verdict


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
