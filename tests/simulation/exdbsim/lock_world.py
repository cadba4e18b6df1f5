"""Sessions that increment rows under cluster-wide locks, first with faults and then without.

With faults, a lock may be lost and certification aborts the loser. Without faults, conflicting locks never overlap, no
commit under a lock aborts, every session makes progress, and no lock remains at the end. That phase begins with an
orderly change of leader, which must preserve the locks.

Most commits release their locks on the leader. Some sessions request all their locks in one message.
"""

from functools import partial
from types import SimpleNamespace

from exdbsim.checks import Violation
from exdbsim.machine import command
from exdbsim.world import World
from exdbsql.cluster.core.phases import ENDED, IN_CLUSTER
from exdbsql.cluster.features import MemberLevels
from exdbsql.cluster.host.lock_host import NodeLockHost
from exdbsql.cluster.locks.client import CommitLocks
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import DEADLOCK, GRANTED, LockRequest
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.state_machine import Origin
from exdbsql.schema.isolation.lock_modes import EXCLUSIVE, EXCLUSIVE_LOCK, SHARED, UPDATED

SPACE = ("row", 1)
KEYS = (10, 11, 12)
SESSIONS = 2
TRANSACTIONS = 4


class SimulatedHost(NodeLockHost):
    def __init__(self, world, node):
        self.weak = WeakLocks()
        self.now = lambda: world.now / 1000
        transport = SimpleNamespace(
            up_peers=partial(world.peers_of, node),
            send=partial(world.post_lock_frame, node),
        )
        loop = SimpleNamespace(
            replica=node.replica, transport=transport, ended=False, proposals=SimpleNamespace(), schedule_run=list
        )
        self.levels = MemberLevels(node.id, None)
        super().__init__(loop, self.weak, self.levels)


class Session:
    space = SPACE
    origin = None

    def __init__(self, world, node, number):
        self.world, self.node, self.owner = world, node, (node.id, number + 1)
        self.incarnation = node.incarnation
        self.service = world.hosts[node.id].service
        self.held = {}
        self.pending = None
        self.commits = 0
        self.is_idle = True

    @property
    def is_alive(self):
        return self.node.up and self.node.incarnation == self.incarnation

    def later(self, action, longest_ms=15):
        def run():
            if self.is_alive:
                action()
                self.service.flush()
                self.world.turn(self.node)

        self.world.at(self.world.rng.randrange(longest_ms), run)

    def begin(self):
        world = self.world
        self.is_idle = not (world.faults or (world.is_strict and self.commits < TRANSACTIONS))
        if not self.is_idle:
            self.make_plan(world.rng)
            self.later(self.step)

    @property
    def has_committed(self):
        """Whether any node has applied its commit. It relies on no lock from then on."""
        return any(node.up and node.replica.transaction_status(self.origin) == "committed" for node in self.world.nodes)

    @property
    def relies_on_locks(self):
        return self.origin is None or not self.has_committed

    def make_plan(self, rng):
        self.plan = [(rng.choice(KEYS), rng.choice([SHARED, EXCLUSIVE]))] * rng.randrange(2)
        self.key = rng.choice(KEYS)
        self.plan.append((self.key, EXCLUSIVE))

    def excludes(self, key, mode):
        return key in self.held and EXCLUSIVE in (mode, self.held[key])

    def step(self):
        if not self.plan:
            self.commit()
            return
        count, waits = self.world.rng.choice([1, 1, 2]), self.may_wait()
        wanted, self.plan = self.plan[:count], self.plan[count:]
        requests = [LockRequest(self.owner, self.space, {key}, mode, waits) for key, mode in wanted]
        request = self.pending = requests[0]
        request.notify = partial(self.answered_all, wanted)
        self.service.client.acquire(*requests)
        if self.world.rng.random() < 0.1:
            self.later(partial(self.time_out, request), 40)

    def may_wait(self):
        return self.world.rng.random() < 0.9

    def time_out(self, request):
        if self.pending is request:
            self.end()

    def answered_all(self, wanted, outcome):
        for key, mode in wanted[:-1] if outcome == GRANTED else ():
            self.hold(key, mode)
        self.answered(*wanted[-1], outcome)

    def hold(self, key, mode):
        for other in self.world.live_sessions() if self.world.is_strict else ():
            if other is not self and other.excludes(key, mode) and other.relies_on_locks:
                raise Violation(f"sessions {self.owner} and {other.owner} both hold key {key}")
        self.held[key] = mode

    def answered(self, key, mode, outcome):
        self.pending = None
        if outcome != GRANTED:
            self.later(self.end)
            return
        self.hold(key, mode)
        self.snapshot = self.node.replica.core.applied
        self.later(self.step, self.world.rng.choice([5, 5, 150]))

    def commit(self):
        core = self.node.replica.core
        if core.phase not in IN_CLUSTER or core.membership.leaving:
            self.end()
            return
        self.expects_abort = self.world.rng.random() < 0.1
        data = command(self.key, -100 if self.expects_abort else self.snapshot, 0)
        if self.world.rng.random() < 0.8:
            number = self.world.hosts[self.node.id].submit(data, CommitLocks(self.owner))
        else:
            number = self.node.replica.submit(data)
        self.origin = Origin(self.node.id, self.incarnation, number)
        self.world.committing[self.incarnation, number] = self

    def decided(self, result):
        """After an expected abort, a session commits again under its locks."""
        if result is not None and self.expects_abort:
            self.origin = None
            self.later(self.step, 30)
        else:
            self.committed(result)

    def committed(self, result):
        if self.world.is_strict:
            if result is not None:
                raise Violation(f"session {self.owner} held its lock and lost a conflict")
            self.commits += 1
        self.later(self.end, 2)

    def end(self):
        self.held, self.pending, self.origin = {}, None, None
        self.service.client.release(self.owner)
        self.begin()


class LockWorld(World):
    activates_level = True

    def __init__(self, seed, trace=False, ranks=(1, 1, 1), **options):
        super().__init__(seed, trace=trace, gentle=True, ranks=ranks, **options)
        self.hosts, self.committing, self.sessions = {}, {}, []
        self.is_strict = False

    def live_sessions(self):
        alive = self.alive()
        return [session for session in self.sessions if session.is_alive and session.node in alive]

    def peers_of(self, node):
        """A node that has left the cluster has closed its connections."""
        linked = [self.nodes[other] for one, other in self.linked if one == node.id]
        return [other.id for other in linked if other.replica.core.phase not in ENDED]

    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)
        self.sessions += [Session(self, node, number) for number in range(SESSIONS)]

    def client(self):
        super().client()
        self.start_sessions()

    def start_sessions(self):
        for session in self.live_sessions():
            if session.is_idle:
                session.begin()

    def tick(self, node, incarnation):
        if node.up and node.incarnation == incarnation:
            self.hosts[node.id].service.tick()
        super().tick(node, incarnation)

    def turn(self, node):
        while node.up:
            super().turn(node)
            if node.up:
                self.hosts[node.id].follow()
                self.hosts[node.id].service.flush()
                if not node.replica.has_ready:
                    return

    def outcome(self, node, number, result):
        super().outcome(node, number, result)
        session = self.committing.pop((node.incarnation, number), None)
        if session is not None:
            session.decided(result)

    def relink(self, a, b):
        before = dict(self.linked)
        super().relink(a, b)
        for one, other in ((a, b), (b, a)):
            if one.up and before.get((one.id, other.id)) != self.linked.get((one.id, other.id)):
                self.hosts[one.id].service.peer_lost(other.id)

    def post_lock_frame(self, sender, to, frame):
        """Frames are lost, repeated and reordered in both phases. A connection does not outlive its two ends."""
        target, ends = self.nodes[to], (sender.incarnation, self.linked.get((sender.id, to)))
        for _ in range(self.rng.choices([0, 1, 2], [1, 30, 1])[0]):
            self.at(1 + self.rng.randrange(8), partial(self.deliver_lock_frame, sender, target, ends, frame))

    def deliver_lock_frame(self, sender, target, ends, frame):
        if target.up and ends == (sender.incarnation, target.incarnation) and (sender.id, target.id) not in self.cut:
            self.say(f"{sender.id}→{target.id} locks {frame[1:]}")
            self.hosts[target.id].receive(sender.id, frame[1:])
            self.turn(target)

    def settle(self, forced=False):
        super().settle(forced)
        if forced:
            return
        self.finish_sessions()
        self.is_strict = True
        self.start_sessions()
        self.at(self.rng.randrange(50, 300), self.change_leader)
        self.finish_sessions()
        self.is_strict = False

    def change_leader(self):
        for node in self.alive():
            if node.replica.core.leader == node.id:
                node.replica.transfer_leadership()
                self.turn(node)

    def finish_sessions(self):
        if not self.run_until(self.now + 60_000, lambda: all(one.is_idle for one in self.live_sessions())):
            raise Violation(f"sessions wait for ever: {self.locks()}")
        self.run_until(self.now + 500)
        if not self.run_until(self.now + 3000, lambda: not self.locks()):
            raise Violation(f"locks remain: {self.locks()}")

    def locks(self):
        servers = [self.hosts[node.id].service.server for node in self.alive()]
        return [lock for server in servers if server is not None for lock in server.table.listing()]


class EscalatingSession(Session):
    """Locks a row, perhaps then all rows and another one. It releases that one at once, and still relies on it."""

    def make_plan(self, rng):
        first, second = rng.sample(KEYS, 2)
        self.plan = [(key, UPDATED) for key in rng.choice([(first,), (first, ALL), (first, ALL, second)])]
        self.key = second if len(self.plan) == 3 else first
        self.skips = False

    def may_wait(self):
        """Like SKIP LOCKED, a session that has passed all holders does not wait for them later."""
        self.skips = (self.skips and ALL in self.held) or not super().may_wait()
        return not self.skips

    def excludes(self, key, mode):
        return key in self.held

    def answered(self, key, mode, outcome):
        # The holder of all rows may need this session's row. After a change of leader, either can be the victim.
        is_needed = any(ALL in other.held and other.key in self.held for other in self.world.live_sessions())
        if self.world.is_strict and outcome == DEADLOCK and key is ALL and not is_needed:
            raise Violation(f"the escalation of session {self.owner} caused a deadlock")
        if outcome == GRANTED and ALL in self.held:
            self.service.client.unlock(LockRequest(self.owner, self.space, {key}, mode))
        super().answered(key, mode, outcome)


class EscalationWorld(LockWorld):
    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)
        self.sessions += [EscalatingSession(self, node, number) for number in range(SESSIONS)]


class AdvisorySession(Session):
    """Holds one advisory lock for a long time, and verifies it with a round trip as a committing session does."""

    def step(self):
        self.lock = self.ask({1}, self.granted)

    def ask(self, keys, then):
        request = LockRequest(self.owner, ("advisory", ""), keys, EXCLUSIVE_LOCK)
        request.notify = then
        self.service.client.acquire(request)
        return request

    def granted(self, outcome):
        assert outcome == GRANTED
        self.term, self.since = self.service._term, self.world.now
        self.later(self.verify, self.world.rng.choice([20, 600]) if self.world.faults else 20)

    def verify(self):
        self.ask(set(), partial(self.verified, self.world.now))

    def verified(self, until, _):
        """Under one leader, the verified periods of two holders must not overlap."""
        if not self.service.client.holds(self.lock):
            if self.world.is_strict:
                raise Violation(f"session {self.owner} lost its lock without a fault")
        elif self.term == self.service._term:
            periods = self.world.periods.setdefault(self.term, [])
            if any(start < until and self.since < end for start, end in periods):
                raise Violation(f"session {self.owner} did not notice that it lost its lock")
            periods.append((self.since, until))
        self.committed(None)

    def begin(self):
        self.is_idle = False
        self.later(super().begin, 300 if self.world.faults else 1)


class AdvisoryWorld(LockWorld):
    def __init__(self, seed, trace=False):
        super().__init__(seed, trace)
        self.periods, self.unseen = {}, None

    def peers_of(self, node):
        return [peer for peer in super().peers_of(node) if not (self.faults and peer == self.unseen)]

    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)
        self.sessions.append(AdvisorySession(self, node, 0))

    def client(self):
        """The leader also loses nodes for a moment."""
        super().client()
        if self.faults and self.rng.random() < 0.1:
            self.unseen = self.rng.randrange(3)
