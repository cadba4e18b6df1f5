"""Nodes draw keys from their ranges while they go offline, crash, lose their disks and return to older copies (R13).

The engines are the state machines of the replicas. A forced recovery ends each seed.

- No value is given twice. Only a setval that moves back releases the values that were given before it.
- No value precedes a setval that its node has applied.
- A durable node that has been in contact has values after a crash, without the log.
- Nodes at the same position have the same ledger.
"""

from collections import Counter
from functools import partial

from exdbsim.checks import Violation
from exdbsim.engine_machine import EngineMachine
from exdbsim.scenario import Scenario
from exdbsql.cluster.replica.replica import Replica
from exdbsql.replication.logged_sequences import SET
from exdbsql.replication.ranges.own_ranges import OwnRanges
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


class RangeMachine(EngineMachine):
    def __init__(self, world, node_id):
        self.world, self.schema = world, SCHEMA.format(world.sign)
        super().__init__(node_id)

    def apply(self, index, origin, command):
        result = super().apply(index, origin, command)
        self.world.require(not isinstance(result, Exception), f"entry {index} fails: {result}")
        if (fields := codec.unpack(command))[0] == SET:
            self.world.floors[index] = abs(fields[2] - fields[3])
        return result

    def _enter_in_ledger(self, transaction, rng):
        """There is no ledger."""

    def _look(self):
        """The tables stay empty."""

    def digest(self):
        return codec.pack([ledger.to_wire() for ledger in self.engine.sequences.ledgers.values()])


class Node:
    """One incarnation."""

    def __init__(self, consensus, node_id, disk):
        self.consensus, self.id, self.disk = consensus, node_id, disk
        self.replica, self.machine = consensus.nodes[node_id].replica, consensus.nodes[node_id].machine
        self.machine.replication.log._save_commit_index = consensus.nodes[node_id].disk.save_commit_index
        self.own = OwnRanges(self.machine.engine, disk, lambda: self.replica.core.cluster, lambda: None)

    @property
    def sequence(self):
        return self.machine.engine.dictionary.sequences["s"]

    def is_ready(self):
        return self.replica.status().ready

    def commit(self, *arguments, submit=Replica.submit):
        outcomes = []
        self.consensus.propose(self.id, submit, *arguments, done=outcomes.append)
        self.consensus.wait(lambda: outcomes)

    def catch_up(self):
        self.commit(submit=Replica.submit_read_mark)


class RangeWorld(Scenario):
    ranks = 1, 1, 1

    def __init__(self, seed):
        super().__init__(seed)
        self.sign, self.machine = -1 if seed % 4 == 3 else 1, partial(RangeMachine, self)
        self.used, self.floors, self.reached = set(), {0: 0}, Counter()
        self.nodes = [Node(self.consensus, one, None if seed % 5 == 4 else Disk()) for one in range(3)]

    def run(self):
        self.consensus.begin_faults()
        common = [self.draw] * 8 + [self.ask, self.advance, self.renew] * 3
        faults = [self.crash, self.stop, self.wipe, self.fill_disk, self.return_to_copy, self.set_and_crash]
        for _ in range(100):
            self.act(self.rng.choice([*common, *faults, self.set, self.alter]), self.rng.choice(self.nodes))
        self.lose_the_end_of_the_log()
        for node in self.nodes:
            self.renew(node)
            if node.disk is not None and not self.draw(self.crash(node)):
                raise Violation(f"node {node.id} has no value offline")
        self.consensus.settle()
        return self.counts

    def draw(self, node, number=None):
        """After a crash, the saved ranges may follow a later setval than the replica has applied again."""
        applied = max(index for index in self.floors if index <= node.machine.position)
        floor = min(
            value for at, value in self.floors.items() if at == applied or applied < at <= self.reached[node.id]
        )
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
        if node.is_ready() and (command := node.own.command()):
            self.consensus.propose(node.id, Replica.submit, command)

    def advance(self, _):
        self.consensus.advance(self.rng.choice((5, 20, 100)))

    def renew(self, node):
        self.consensus.wait(node.is_ready)
        for _ in range(10):
            if (command := node.own.command()) is None:
                return
            node.commit(command)
        raise Violation(f"node {node.id} asks for ever")

    def start(self, node, disk):
        """The replica may forget that its last entries were committed."""
        world = self.consensus
        self.reached[node.id] = max(self.reached[node.id], node.machine.position)
        world.crash(world.nodes[node.id])
        world.start(world.nodes[node.id])
        self.nodes[node.id] = Node(world, node.id, disk)
        return self.nodes[node.id]

    def crash(self, node):
        return self.start(node, node.disk)

    def stop(self, node):
        node.own.close()
        self.crash(node)

    def wipe(self, node):
        if self.consensus.mischief.may_forget(member := self.consensus.nodes[node.id]):
            self.consensus.mischief.erase_disk(member)
            self.start(node, node.disk and Disk())
            self.counts["lost disks"] += 1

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
            node = self.start(node, copy)
            self.consensus.wait(node.is_ready)
            node.own.save()
            self.counts["copies"] += 1

    def set(self, node, value=None):
        node.catch_up()
        highest, step = max(map(abs, self.used), default=1), node.sequence.increment
        value = value or self.rng.choice((1, self.rng.randint(1, highest), highest, highest + 300))
        node.commit(codec.pack([SET, node.sequence.id, value * self.sign + step, step]))
        self.used = {one for one in self.used if abs(one) <= value}

    def set_and_crash(self, node):
        """The new value lies in the node's own range, so the node goes back to it."""
        if last := self.draw(node, 1):
            self.set(node, abs(last))
            self.draw(node := self.crash(node))
            self.renew(node)
            self.draw(node, 30)

    def alter(self, node):
        node.catch_up()
        step = self.rng.choice([one for one in (1, 2, 3) if one != abs(node.sequence.increment)])
        node.commit(node.machine.ddl_command(f"ALTER SEQUENCE s INCREMENT {self.sign * step}", self.rng))

    def lose_the_end_of_the_log(self):
        """Node 0 forces a recovery from an older log. The others keep their rows and disks, and join it."""
        world = self.consensus
        world.settle()
        self.renew(self.nodes[0])
        world.cut |= {(0, 1), (1, 0), (0, 2), (2, 0)}
        for node in self.nodes[1:] * 2:
            self.draw(node, 200)
            self.renew(node)
        world.mischief.lose_all_but(world.nodes[0])
        world.settle(forced=True)
        for node in self.nodes:
            joined = self.start(node, node.disk)
            self.renew(joined)
            self.draw(joined, 200)
