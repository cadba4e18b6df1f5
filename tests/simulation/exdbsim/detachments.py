"""Durable nodes with real folders detach, change replicated rows, crash and attach again.

The removal of a node commits, or its wait ends first. The node may have saved entries or a snapshot meanwhile, which it
has not applied. After each crash it must be detached, with exactly the rows that it had. An attach must save its changes
to a script, and then the node must become equal to the others.
"""

from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from exdbsim.checks import Violation
from exdbsim.durable_machine import DurableMachine
from exdbsim.engine_machine import dictionary_of
from exdbsim.faults import LinkFaults
from exdbsim.folder_disk import FolderDisk
from exdbsim.world import World
from exdbsql.cluster.core.phases import LEFT
from exdbsql.schema.errors import NoQuorumError

ROUNDS = 4


class DetachingMachine(DurableMachine):
    ddl = (
        *(f"ALTER TABLE code {action}" for action in ("ADD IF NOT EXISTS note int", "DROP IF EXISTS note")),
        *DurableMachine.ddl[:2],
    )

    def change_alone(self, rng):
        """Commit and sync some changes of replicated tables. Return a number that only these have."""
        transaction, mark = self.engine.begin(), rng.getrandbits(40)
        self._run(transaction, f"INSERT INTO ledger VALUES ({self.node_id}, {mark})")
        self._run(transaction, f"DELETE FROM code WHERE id = {rng.randrange(20)}")
        self._run(transaction, f"INSERT INTO code (id, word) VALUES ({rng.randrange(20)}, 'w0') ON CONFLICT DO NOTHING")
        self._run(transaction, f"UPDATE account SET balance = balance + 1 WHERE id = {rng.randrange(6)}")
        self.replication.commit(transaction)
        self.storage.sync()
        return mark


class Detachments(World):
    """See the module.

    Attributes:
        endings: the ways in which nodes have left.
    """

    def __init__(self, seed, trace=False):
        super().__init__(seed, trace=trace, gentle=True, ranks=(1, 1, 1), disks=True)
        self.mischief, self.sociable, self.endings = LinkFaults(self), False, set()

    def run(self):
        with TemporaryDirectory() as folder:
            self.folder = Path(folder)
            for node in self.nodes:
                node.disk = FolderDisk(self.folder / f"node-{node.id}", node.id, dictionary_of(DetachingMachine.schema))
                node._make_machine = partial(self.make_durable_machine, node)
            try:
                self.settle()
                for number in range(ROUNDS):
                    node = self.rng.choice(self.nodes)
                    self.leave(node, (self.seed + number) % 4)
                    self.work_alone(node)
                    self.settle()
            finally:
                for node in self.nodes:
                    node.disk.let_go()

    def make_durable_machine(self, node, node_id):
        machine = DetachingMachine(node_id, node.disk.open(), node.disk.number)
        machine.engine.enter_cluster(node_id, node.incarnation % 2**32)
        return machine

    def equip(self, node):
        node.machine.attach(node.replica, self.folder)

    def tick(self, node, incarnation):
        super().tick(node, incarnation)
        if node.up and node.incarnation == incarnation and node.replica.status().ready:
            node.machine.settle()

    def outcome(self, node, number, result):
        super().outcome(node, number, result)
        node.machine.ended(number, result)

    def isolate(self, node):
        self.cut |= {pair for other in self.nodes for pair in ((node.id, other.id), (other.id, node.id))}
        self.relink_all()

    def leave(self, node, trouble):
        """The troubles are none, a partition, a lost request, and a lost request of a node that lags."""
        self.faults, membership = True, node.replica.core.membership
        self.client()
        self.run_until(self.now + 300)
        if trouble % 2:
            self.isolate(node)
            self.run_until(self.now + 1500 * trouble // 2)
        if trouble >= 2:
            self.cut.clear()
            self.relink_all()
            membership.wish = lambda wish: None
        self.say(f"{node.id} leaves")
        self.checks.leaves(node)
        node.replica.leave()
        self.turn(node)
        self.run_until(self.now + self.rng.randrange(300, 1000))
        self.faults, node.up = False, False
        if node.replica.core.phase == LEFT:
            self.endings.add("removed")
        elif node.keeper._has_unapplied_snapshot:
            self.endings.add("snapshot")
        else:
            self.endings.add("entries" if node.replica.applier.missed else "listed")
        node.keeper.end()
        node.machine.replication.detach()

    def work_alone(self, node):
        rng, marks = self.rng, []
        for life in range(rng.randint(1, 2)):
            marks += [node.machine.change_alone(rng) for _ in range(rng.randrange(life == 0, 3))]
            rows = node.machine.digest()
            node.disk.crash()
            node.start(rng.getrandbits(64) | 1, rng.getrandbits(32), **self.timing)
            self.equip(node)
            if not node.machine.replication.is_detached:
                raise Violation(f"node {node.id} rejoins with detached changes")
            if node.machine.digest() != rows:
                raise Violation(f"node {node.id} has other rows after its crash")
        with suppress(NoQuorumError):
            node.machine.replication.attach(None, discard=True, wait=None)
        saved = "".join(path.read_text() for path in self.folder.glob("discarded-*.sql"))
        if not all(str(mark) in saved for mark in marks):
            raise Violation(f"node {node.id} has discarded changes without saving them")
        node.machine.storage._log.sync()
        self.crash(node)
