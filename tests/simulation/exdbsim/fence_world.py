"""Sessions that lock one row or table and write other rows, so that only the locks keep them apart (R16).

Each commit writes a row of its own, and certification never aborts it. One rule holds under all faults: between the
grant of a lock and its holder's commit, the log has no commit under a conflicting lock. Beside the usual faults, nodes
pause, connections drop, and sessions stop waiting for their commits.

In the phase without faults, the leader changes and a connection drops briefly. No holder may lose its locks then.
"""

from functools import partial

from exdbsim.checks import Violation
from exdbsim.lock_world import KEYS, SESSIONS, TRANSACTIONS, SimulatedHost
from exdbsim.machine import Model, command
from exdbsim.table_lock_world import TableLockWorld, TableSession, conflict
from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.cluster.locks.client import CommitLocks
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.cluster.replica.lock_epochs import NO_EPOCH
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.isolation.lock_modes import RELATIONS

OUTAGES_MS = 12_000
NEVER_STALE = 10**9


class FenceSession(TableSession):
    """`granted_at` has the log position at which the session has read under each of its locks."""

    def begin(self):
        world, rng = self.world, self.world.rng
        self.is_idle = not (world.faults or (world.is_strict and self.commits < TRANSACTIONS))
        if self.is_idle:
            return
        self.key, self.granted_at = 1000, {}
        self.make_plan(rng)
        if world.faults and rng.random() < 0.15:
            self.plan.append(partial(self.later, self.step, 1500))
        self.later(self.enter_epoch, 60)

    def make_plan(self, rng):
        if rng.random() < 0.15:
            self.plan = [partial(self.lock, (RELATIONS, [1], modes.EXCLUSIVE_LOCK))]
        else:
            self.plan = [partial(self.lock_weakly, frozenset({(1, modes.ROW_EXCLUSIVE_LOCK)}))]
            rows = sorted(rng.sample(KEYS[:2], rng.choice([0, 1, 1, 1, 2])))
            self.plan += [partial(self.lock, (("row", 1), [row], modes.FOR_UPDATE)) for row in rows]

    def enter_epoch(self):
        client = self.service.client
        if self.world.lacks_level(self.node):
            self.later(self.end)
        elif client.epoch == NO_EPOCH or client.has_ended(client.epoch):
            round_trip = LockRequest(self.owner, ("round trip",), set(), modes.ACCESS_SHARE_LOCK)
            self.request([round_trip], partial(self.later, self.enter_epoch))
        else:
            self.epoch = client.epoch
            self.step()

    def hold(self, locks):
        self.granted_at.update(dict.fromkeys(locks, self.node.replica.core.applied))
        super().hold(locks)

    def commit(self):
        """The session does not check its epoch, so the rule depends on the log alone."""
        world, core = self.world, self.node.replica.core
        if core.phase not in IN_CLUSTER or core.membership.leaving:
            self.end()
            return
        if self.node.id in world.dropped and world.now < world.stalls_at and world.seed % 2:
            world.at(world.stalls_at - world.now, partial(self.later, self.commit))  # just before the revocation
            return
        locks, self.has_requested = CommitLocks(self.owner, epoch=self.epoch), True
        self.weak.run_calls()
        number = world.hosts[self.node.id].submit(command(self.key, NEVER_STALE, 0), locks)
        self.origin, world.committing[self.incarnation, number] = locks.origin, self
        world.proposed[locks.origin] = self.granted_at
        if world.faults and world.rng.random() < 0.15:
            self.later(partial(self.abandon, locks), 5)

    def abandon(self, locks):
        if self.world.committing.pop((self.incarnation, locks.origin.number), None) is not None:
            if self.world.rng.random() < 0.5:
                self.node.replica.withdraw(locks.origin.number)
            self.service.client.keep_in_doubt(locks, self.holder.unregistered())
            self.end()

    def decided(self, result):
        if self.world.is_strict:
            if result is not None:
                raise Violation(f"session {self.owner} lost its locks without need")
            self.commits += 1
        self.later(self.end, 2)


class Witness(Model):
    def __init__(self, world, node_id):
        super().__init__(node_id)
        self.world = world

    def apply(self, index, origin, command):
        self.world.check_commit(index, origin)
        return super().apply(index, origin, command)


class FenceWorld(TableLockWorld):
    def __init__(self, seed, trace=False, **options):
        super().__init__(seed, trace, machine=partial(Witness, self), **options)
        self.proposed, self.last_commits = {}, {}
        self.stalls_at = self.stalled_until = 0
        self.paused, self.dropped = None, set()

    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)
        self.sessions += [FenceSession(self, node, number) for number in range(SESSIONS)]

    def check_commit(self, index, origin):
        locks = self.proposed.pop(origin, {})
        for lock, granted_at in locks.items():
            for other, position in self.last_commits.items():
                if conflict(lock, other) and position > granted_at:
                    raise Violation(f"entry {index} relies on {lock} since {granted_at}, but {position} held it too")
        self.last_commits.update(dict.fromkeys(locks, index))

    def run(self):
        for node in self.nodes:
            self.start(node)
        self.heal()
        assert self.run_until(20_000, self.all_ready)
        self.faults = True
        self.at(10, self.client)
        self.at(300, self.outage)
        if self.seed % 3 == 2:
            self.at(10, self.mischief.happen)
        self.run_until(self.now + OUTAGES_MS)
        self.settle()

    def outage(self):
        """A paused node stays connected, but no message passes. A dropped node loses only its lock channel."""
        self.paused, self.dropped = None, set()
        if self.faults:
            kind, victim = self.rng.random(), self.rng.randrange(3)
            if kind < 0.35:
                self.paused = victim
            elif kind < 0.7:
                self.dropped = {victim}
                self.stalls_at = self.now + self.rng.randrange(600, 850)
                self.at(self.stalls_at - self.now, self.stall)
            if self.rng.random() < 0.4:
                self.at(self.rng.randrange(1200), super().change_leader)
            self.at(self.rng.choice([200, 900, 1300, 2800]), self.outage)

    def stall(self):
        """No entry is replicated for a while, so a revocation stays uncommitted, or is lost with its leader."""
        self.stalled_until = self.now + self.rng.choice([0, 250, 700]) * self.faults

    def heal(self):
        self.paused, self.dropped = None, set()
        super().heal()

    def change_leader(self):
        super().change_leader()
        self.at(200, partial(self.dropped.add, self.rng.randrange(3)))
        self.at(400, self.dropped.clear)

    def peers_of(self, node):
        return [peer for peer in super().peers_of(node) if peer not in self.dropped]

    def post(self, sender, to, message):
        if self.paused not in (sender, to) and not (isinstance(message, Append) and self.now < self.stalled_until):
            super().post(sender, to, message)

    def post_lock_frame(self, sender, to, frame):
        if self.paused not in (sender.id, to):
            super().post_lock_frame(sender, to, frame)
