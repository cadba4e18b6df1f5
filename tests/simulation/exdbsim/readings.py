"""Nodes whose start-up schemas differ, with the real admission checks before each connection.

The schema is a part of the state, so the world's checks find a node that applies the log to another one. Besides:

1. The founders of a cluster have equal texts, and none has a refused schema.
2. A cluster of an earlier release stops no node for its schema.
3. A new cluster in memory admits no node with other definitions.

All nodes run this release. tests/compatibility/test_startup_definitions.py has the handshakes with 0.5.0.
"""

from dataclasses import replace
from functools import partial
from itertools import permutations
from types import SimpleNamespace
from zlib import crc32

from exdbsim.checks import Violation
from exdbsim.faults import LinkFaults
from exdbsim.machine import Model
from exdbsim.world import TIMING, World
from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.core.ready import Founded
from exdbsql.cluster.features import MemberLevels
from exdbsql.cluster.host.admission import PeerAdmission
from exdbsql.cluster.host.foreign_members import ForeignMembers
from exdbsql.cluster.host.starting_schema import SchemaAdmission, StartingSchema
from exdbsql.cluster.transport.frames import CONTROL
from exdbsql.cluster.transport.handshake import read_hello, read_refusal
from exdbsql.schema.errors import ProgrammingError

REFUSED = ""
TEXTS = ("a", "a USING hash", "b", REFUSED)
ROUNDS = 4


def definitions(text):
    """What a comparison of two dictionaries regards. It omits some clauses."""
    return text.partition(" ")[0]


class SchemaModel(Model):
    confinement = Confinement()

    def __init__(self, text, is_old):
        super().__init__()
        self.text = text
        self.schema = StartingSchema(ProgrammingError("refused") if text == REFUSED else None, lambda: is_old)

    def digest(self):
        return crc32(self.text.encode(), super().digest())

    def snapshot(self):
        return iter([self.text.encode(), *super().snapshot()])

    def restore(self, chunks):
        self.text = next(chunks).decode()
        super().restore(chunks)

    def dictionary_difference(self, other, sides):
        return [] if definitions(other) == definitions(self.text) else [other]


class Readings(World):
    """See the module.

    Attributes:
        texts: the start-up schema of each node.
        fates: what has become of the nodes that started with another text than the cluster's.
    """

    timing = TIMING | {"compact_entries": 1000}

    def __init__(self, seed, trace=False):
        super().__init__(seed, trace=trace, gentle=True, ranks=(1, 1, 1))
        self.mischief, self.sociable = LinkFaults(self), False
        self.is_old, self.admissions, self.dialled, self.fates = seed % 2 == 0, {}, set(), set()
        self.founded_on = {}
        self.texts = self.rng.choices(TEXTS, k=len(self.nodes))
        for node in self.nodes:
            node.durable = seed % 4 >= 2
            node._make_machine = lambda node_id: SchemaModel(self.texts[node_id], self.is_old)

    def run(self):
        rng = self.rng
        self.heal()
        self.redial()
        for node in self.nodes:
            self.at(rng.randrange(500), partial(self.start, node))
        for node in rng.sample(self.nodes, len(self.nodes)):
            if not self.run_until(self.now + 2000, self.cluster_text):
                self.restart(node, TEXTS[0])
        for _ in range(ROUNDS):
            self.settle()
            self.restart(rng.choice(self.nodes), rng.choice(TEXTS))
            self.faults = True
            self.client()
            self.mischief.happen()
            self.run_until(self.now + 800)
        self.settle()

    def cluster_text(self):
        return next((node.machine.text for node in self.alive() if node.replica.status().ready), None)

    def heard(self, node, event):
        if isinstance(event, Founded):
            text = self.founded_on.setdefault(event.cluster, node.machine.text)
            if text != node.machine.text or text == REFUSED:
                raise Violation(f"a cluster is founded on {text!r} and {node.machine.text!r}")

    def restart(self, node, text):
        """A node takes another schema only with an empty disk."""
        self.mischief.erase_disk(node)
        self.texts[node.id] = text
        self.start(node)

    def equip(self, node):
        schema = SchemaAdmission(node.machine.schema, self.texts[node.id], SimpleNamespace())
        levels, stop = MemberLevels(node.id, None), partial(self.stopped, node)
        self.admissions[node.id] = PeerAdmission(
            node.replica, node.machine, schema, levels, ForeignMembers(), stop, list
        )

    def stopped(self, node, error):
        """An operator gives the node the schema of one that runs."""
        if self.is_old:
            raise Violation(f"a cluster of an earlier release has stopped node {node.id}: {error}")
        self.fates.add("stopped")
        self.restart(node, next(one.machine.text for one in self.alive() if self.admissions[one.id]._is_running))

    def compare(self, forced):
        super().compare(forced)
        text = self.cluster_text()
        for node in self.nodes:
            if definitions(self.texts[node.id]) != definitions(text):
                self.fates.add("admitted")
                if not (self.is_old or node.durable):
                    raise Violation(f"a new cluster has admitted node {node.id} with other definitions")

    # Connections

    def redial(self):
        pairs = [*permutations(self.nodes, 2)]
        for a, b in self.rng.sample(pairs, len(pairs)):
            is_cut = {(a.id, b.id), (b.id, a.id)} & self.cut
            if a.up and b.up and not is_cut and (a.incarnation, b.incarnation) not in self.dialled and self.dial(a, b):
                self.dialled.add((a.incarnation, b.incarnation))
                self.relink(a, b)
        self.at(self.rng.randrange(20, 120), self.redial)

    def dial(self, a, b):
        """Return whether both ends accept a connection from `a` to `b`."""
        dialler, acceptor = self.admissions[a.id], self.admissions[b.id]
        hello = read_hello(replace(dialler.own_hello(CONTROL), dials=b.id).to_frame())
        if (refusal := acceptor.check_hello(hello)) is not None:
            dialler.refused(read_refusal(refusal.to_frame()))
            return False
        welcome = acceptor.own_hello(CONTROL)
        acceptor.admitted(hello)
        if dialler.check_hello(welcome) is not None:
            return False
        dialler.admitted(welcome)
        return True

    def are_admitted(self, a, b):
        return {(a.incarnation, b.incarnation), (b.incarnation, a.incarnation)} <= self.dialled

    def relink(self, a, b):
        barred = set() if self.are_admitted(a, b) else {(a.id, b.id)} - self.cut
        self.cut |= barred
        super().relink(a, b)
        self.cut -= barred

    def deliver_later(self, sender, to, message):
        """A message reaches only the incarnation that has admitted its sender."""
        target, incarnation = self.nodes[to], self.nodes[to].incarnation
        if self.are_admitted(self.nodes[sender], target):
            delay = self.rng.randrange(1, 9)
            self.at(delay, lambda: target.incarnation == incarnation and self.deliver(sender, to, message))
