"""A confined site aborts the operations of voters, and floods the log with verdicts before their commits arrive (R21).

1. The first verdict on an operation stays the one that counts. `Consensus` checks this.
2. Nodes at the same position remember the same verdicts, also after a snapshot or a restart.

No voter restarts, because its new gate would give the site a new budget. docs/internals/consensus.md states that limit.
"""

from exdbsim.scenario import Scenario
from exdbsql.cluster.replica.agreements import KEPT_SITE_VERDICTS
from exdbsql.cluster.replica.replica import Replica

HONEST, ROGUE = 3, 4


class SiteAborts(Scenario):
    ranks = 1, 1, 1, 0, 0

    def run(self):
        world, self.aborted, self.remembered = self.consensus, [], {}
        world.begin_faults()
        for action in self.rng.choices((self.abort, self.flood, self.commit, self.restart), (4, 3, 2, 1), k=16):
            self.act(action, self.rng.choice(world.nodes[:HONEST]))
            world.advance(self.rng.choice((10, 100, 600)))
            self.check()
        world.settle()
        while self.aborted:
            self.commit(None)
        world.settle()
        self.check()
        return self.counts

    def abort(self, voter):
        self.aborted.append((voter.id, name := f"{voter.id}-{self.now}"))
        self.consensus.propose(ROGUE, Replica.submit_verdict, name, False)

    def flood(self, voter):
        origin, rogue = self.rng.choice((voter.id, ROGUE)), self.consensus.nodes[ROGUE]
        for number in range(self.rng.randint(1, KEPT_SITE_VERDICTS)):
            rogue.replica.submit_verdict(f"{origin}-{self.now}-{number}", False)
        self.consensus.turn(rogue)

    def commit(self, _):
        def done(verdict):
            self.counts["committed" if verdict else "aborted"] += 1

        if self.aborted:
            origin, name = self.aborted.pop()
            self.consensus.propose(origin, Replica.submit_verdict, name, True, done=done)

    def restart(self, _):
        self.consensus.restart(self.rng.choice((HONEST, ROGUE)))

    def check(self):
        for node in self.consensus.nodes:
            verdicts = node.replica.applier.agreements.verdicts
            first = self.remembered.setdefault(node.replica.core.applied, dict(verdicts))
            self.require(verdicts == first, f"node {node.id} remembers other verdicts")
