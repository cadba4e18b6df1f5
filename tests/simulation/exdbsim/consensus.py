"""The replicas of a `Scenario`. The scenario decides when time passes and which node crashes."""

from exdbsim.checks import Violation
from exdbsim.faults import LinkFaults
from exdbsim.machine import Model
from exdbsim.world import SETTLE_MS, TIMING, World
from exdbsql.cluster.core.ready import VerdictReached


class Consensus(World):
    """Durable voters, and confined sites of rank 0. The network has faults from `begin_faults` until `settle`."""

    timing = TIMING | {"site_heartbeat_ms": 120, "resume_ms": 600, "compact_entries": 4}

    def __init__(self, seed, ranks, machine=Model):
        super().__init__(seed, gentle=True, machine=machine, ranks=ranks, disks=True)
        self.mischief, self.verdicts, self._callbacks = LinkFaults(self), {}, {}
        self.on_verdict = self.on_cut = lambda *_: None
        self.settle()

    def settings(self, node):
        return self.timing | {"hub_only": not node.rank, "confined": not node.rank}

    def equip(self, node):
        """Sites get every heartbeat, which the chosen seeds of rare exchanges depend on. `ConfinedStar` has rare ones."""
        node.replica.core.sites.is_quiet = lambda node_id: False
        node.replica.core.sites.confined = frozenset(one.id for one in self.nodes if not one.rank)
        self._callbacks[node.id] = {}

    def tick(self, node, incarnation):
        for budget in node.replica.gate.traffic.values():  # as the transport does
            budget.wait_ms(self.now)
        super().tick(node, incarnation)

    def relink(self, a, b):
        if a.rank or b.rank:
            was_linked = self.are_linked(a.id, b.id)
            super().relink(a, b)
            if was_linked and not self.are_linked(a.id, b.id):
                self.on_cut(a.id, b.id)

    def are_linked(self, a, b):
        return (a, b) in self.linked and (b, a) in self.linked

    def heard(self, node, event):
        if isinstance(event, VerdictReached):
            if self.verdicts.setdefault(event.operation, event.commit) != event.commit:
                raise Violation(f"a later verdict on {event.operation} counts on node {node.id}")
            self.on_verdict(node.id, event.operation, event.commit)

    def outcome(self, node, number, result):
        if done := self._callbacks[node.id].pop(number, None):
            done(result)

    def propose(self, node_id, submit, *arguments, done=lambda result: None):
        """Call `submit`, a method of `Replica`. `done` gets the outcome unless the node crashes first."""
        node = self.nodes[node_id]
        self._callbacks[node_id][submit(node.replica, *arguments)] = done
        self.turn(node)

    def is_idle(self):
        """Whether every proposal has its outcome, and all nodes have applied the same entries."""
        return not any(self._callbacks.values()) and len({node.replica.core.applied for node in self.nodes}) == 1

    def begin_faults(self):
        self.faults = True
        self.mischief.happen()

    def advance(self, time_ms=20):
        self.run_until(self.now + time_ms)

    def wait(self, condition):
        end_ms = self.now + 10 * SETTLE_MS
        while not condition():
            if self.now > end_ms:
                raise Violation(f"the log makes no progress: {self.why()}")
            self.advance(10)

    def restart(self, node_id):
        self.crash(self.nodes[node_id])
        self.start(self.nodes[node_id])
        if not self.faults:
            self.settle()
