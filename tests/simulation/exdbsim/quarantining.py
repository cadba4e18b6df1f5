"""A quarantine keeps the guarantees of `PartialReplicas` (R10 h).

It is empty once its constraint is gone, unless a restore or an eviction hides what has become of a change.
"""

from contextlib import suppress

from exdbsim.partial_replicas import PartialReplicas, dots_of
from exdbsql.engine.mvcc.dots.version_vectors import covers
from exdbsql.schema.errors import IntegrityError


class Quarantining(PartialReplicas):
    def create(self, node):
        super().create(node)
        node.con.execute("ALTER TABLE t SET (on_error = quarantine)")
        node.con.execute("CREATE UNIQUE INDEX u ON t ((version % 7))")

    def write(self, node):
        with suppress(IntegrityError):
            super().write(node)
        if entries := list(dots_of(node).conflicts.quarantine):
            self.counts["quarantined"] += 1
            self.resolve(node, self.rng.choice((None, None, "discard")), self.rng.choice(entries).sender)

    def resolve(self, node, keep, *senders):
        self.trace.append(
            f"{node.id} resolves {[one[1:8] for one in dots_of(node).conflicts.quarantine]} {senders} {keep}"
        )
        node.coordinator.resolve_quarantined({"t": None}, senders or None, lambda result: None, keep)

    def crash(self, node):
        self.network.settle()
        before = list(dots_of(node).conflicts.quarantine)
        super().crash(node)
        self.require(
            list(dots_of(self.nodes[node.id]).conflicts.quarantine) == before, "a restart changes a quarantine"
        )

    def finish(self):
        self.network.settle()
        for node in self.nodes:
            node.engine.tables["t"].check()
            node.con.execute("DROP INDEX u")
        self.migrate(None)
        for node in self.nodes if self.counts["restores"] else ():  # A sender may have lost its change.
            self.resolve(node, self.rng.choice(("source", "discard")))
            self.network.settle()
        super().finish()
        left = [one for node in self.nodes for one in dots_of(node).conflicts.quarantine]
        left = [one for one in left if not any(covers(dots_of(node).knowledge.evicted, one.dot) for node in self.nodes)]
        self.require(not left or self.counts["restores"], f"changes stay in quarantine: {left}")
