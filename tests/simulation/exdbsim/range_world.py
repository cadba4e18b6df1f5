"""Nodes draw keys from their ranges while they go offline, crash, lose their disks and return to older copies (R13).

The nodes have real state machines, and apply one shared log at their own pace. Requests are delayed, reordered or lost.

- No value is given twice. Only a setval that moves back releases the values that were given before it.
- No value precedes a setval that its node has applied.
- A durable node that has been in contact has values after a crash, without the log.
- All nodes end with the same ledger.
"""

from exdbsim.checks import Violation
from exdbsim.engine_machine import dictionary_of
from exdbsim.scenario import Scenario
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.database import Database
from exdbsql.replication.logged_sequences import SET
from exdbsql.replication.ranges.grants import SEQUENCE_RANGES
from exdbsql.replication.ranges.own_ranges import OwnRanges
from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.types import codec

SCHEMA = """
CREATE SEQUENCE s AS smallint INCREMENT {};
CREATE DISTRIBUTED TABLE t (id smallint DEFAULT nextval('s'));
"""


class Disk:
    def __init__(self, content=()):
        self.content, self.is_full = content, False

    def read(self):
        return codec.unpack(codec.pack(self.content)), False

    def write(self, content):
        if self.is_full:
            raise OperationalError("the disk is full")
        self.content = content


class Node:
    def __init__(self, world, node_id, disk, applied=0):
        self.world, self.id, self.disk, self.cluster = world, node_id, disk, world.cluster
        self.engine = Database(dictionary_of(SCHEMA.format(world.sign)), node_id=node_id)
        self.machine = Replication(self.engine, node_id).log
        self.machine.use_level(SEQUENCE_RANGES)
        self.own = OwnRanges(self.engine, disk, lambda: self.cluster, lambda: None)
        self.applied, self.sent = 0, []
        self.apply(applied)

    @property
    def sequence(self):
        return self.engine.dictionary.sequences["s"]

    def apply(self, end=None):
        for node_id, command in self.world.log[self.applied : end]:
            self.applied += 1
            assert not isinstance(self.machine.apply(self.applied, Origin(node_id, 1, 1), command), Exception)

    def commit(self, command):
        self.world.log.append((self.id, command))
        self.apply()


class RangeWorld(Scenario):
    def __init__(self, seed):
        super().__init__(seed)
        self.sign = -1 if seed % 4 == 3 else 1
        self.log, self.cluster, self.used, self.floors = [], 1, set(), [(0, 0)]
        self.nodes = [Node(self, one, None if seed % 5 == 4 else Disk()) for one in range(3)]

    def run(self):
        common = [self.draw] * 8 + [self.ask, self.deliver, self.renew] * 3
        faults = [self.crash, self.stop, self.wipe, self.fill_disk, self.return_to_copy, self.install_snapshot]
        for _ in range(100):
            self.act(self.rng.choice([*common, *faults, self.set, self.alter]), self.rng.choice(self.nodes))
        self.lose_the_end_of_the_log()
        for node in self.nodes:
            self.renew(node)
            if node.disk is not None and not self.draw(self.crash(node)):
                raise Violation(f"node {node.id} has no value offline")
        for node in self.nodes:
            node.apply()
            if node.engine.sequences.ledgers != self.nodes[0].engine.sequences.ledgers:
                raise Violation("the ledgers differ")
        return self.counts

    def draw(self, node, number=None):
        floor = [value for index, value in self.floors if index <= node.applied][-1]
        drawn = [node.own.next(node.sequence) for _ in range(number or self.rng.choice((1, 5, 60)))]
        for value in filter(None, drawn):
            if value in self.used:
                raise Violation(f"value {value} is given twice")
            if abs(value) <= floor:
                raise Violation(f"value {value} precedes setval")
            self.used.add(value)
            self.counts["values"] += 1
        return drawn[0]

    def ask(self, node):
        node.apply()
        if command := node.own.command():
            node.sent.append(command)

    def deliver(self, node):
        if node.sent:
            self.log.append((node.id, node.sent.pop(self.rng.randrange(len(node.sent)))))

    def renew(self, node):
        node.apply()
        for _ in range(10):
            if (command := node.own.command()) is None:
                return
            node.commit(command)
        raise Violation(f"node {node.id} asks for ever")

    def start(self, node, disk, applied):
        self.nodes[node.id] = Node(self, node.id, disk, applied)
        return self.nodes[node.id]

    def crash(self, node):
        """The node may forget that its last entries were committed."""
        return self.start(
            node, node.disk, max(node.applied - self.rng.randrange(3), min(node.applied, self.floors[-1][0]))
        )

    def stop(self, node):
        node.own.close()
        self.start(node, node.disk, node.applied)

    def wipe(self, node):
        self.start(node, node.disk and Disk(), 0)

    def fill_disk(self, node):
        if node.disk is not None:
            node.disk.is_full = True
            for _ in range(40):
                try:
                    self.draw(node, 1)
                except OperationalError:
                    self.counts["failed writes"] += 1
            node.disk.is_full = False
            self.crash(node)

    def return_to_copy(self, node):
        """The copy is a snapshot of the volume, so only the cluster can detect it."""
        if node.disk is not None:
            copy = Disk(node.disk.content)
            self.draw(node)
            self.renew(node)
            self.start(node, copy, None).own.save()
            self.counts["copies"] += 1

    def install_snapshot(self, node):
        source = self.nodes[node.id - 1]
        source.apply()
        node.machine.restore(source.machine.snapshot())
        node.applied = source.applied

    def set(self, node):
        node.apply()
        highest = max(map(abs, self.used), default=1)
        value, step = (
            self.rng.choice((1, self.rng.randint(1, highest), highest, highest + 300)),
            node.sequence.increment,
        )
        node.commit(codec.pack([SET, node.sequence.id, value * self.sign + step, step]))
        self.used = {one for one in self.used if abs(one) <= value}
        self.floors.append((len(self.log), value))

    def alter(self, node):
        node.commit(codec.pack(["ddl1", f"ALTER SEQUENCE s INCREMENT {self.sign * self.rng.choice((1, 2, 3))}"]))

    def lose_the_end_of_the_log(self):
        """Node 0 forces a recovery from an older log. The others keep their rows and disks, and join it."""
        self.renew(self.nodes[0])
        kept = len(self.log)
        for node in self.nodes[1:] * 2:
            self.draw(node, 200)
            self.renew(node)
        del self.log[kept:]
        self.cluster += 1
        for node in self.nodes:
            joined = self.start(node, node.disk, None)
            self.renew(joined)
            self.draw(joined, 200)
