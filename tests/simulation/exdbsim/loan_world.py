"""The sessions, faults and checks of `FenceWorld` on links with unequal delays, so that nodes borrow locks (R22).

One node at a time is the home of the table. The sessions of the others mostly lock another table. In odd seeds the
leader forgets who has wanted the table, so it lends whenever that is safe. Entries reach a new home late, and
the sessions of all nodes turn to the table when its home loses the lock channel.
"""

from collections import Counter
from functools import partial

from exdbsim.fence_world import FenceSession, FenceWorld
from exdbsim.lock_world import KEYS, SimulatedHost
from exdbsql.cluster.core.entries import Append
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.isolation.lock_modes import RELATIONS

MODES = (modes.FOR_UPDATE, modes.FOR_UPDATE, modes.UPDATED, modes.UPDATED, modes.SHARED, modes.KEY_SHARE)


class LoanSession(FenceSession):
    def make_plan(self, rng):
        is_home = self.node.id == self.world.home or self.world.dropped or rng.random() < self.world.intrusions
        table = 1 if is_home else 2 + self.node.id
        if rng.random() < 0.03:
            self.plan = [partial(self.lock, (RELATIONS, [1], modes.EXCLUSIVE_LOCK))]
            return
        self.plan = [partial(self.lock_weakly, frozenset({(table, modes.ROW_EXCLUSIVE_LOCK)}))]
        for key in rng.sample(KEYS, rng.choice([1, 2, 2])):
            step, kind = (("row", table), [key], rng.choice(MODES)), rng.random()
            if kind < 0.15:
                self.plan.append(partial(self.skip_locked, step[0]))
            elif kind < 0.18:
                self.plan += [partial(self.lock, (step[0], [ALL], modes.KEY_SHARE)), partial(self.lock, step)]
            elif kind < 0.3:
                self.plan.append(partial(self.lock, step, (("unique", table), [key], modes.EXCLUSIVE)))
            else:
                self.plan.append(partial(self.lock, step))

    def skip_locked(self, space):
        request = LockRequest(self.owner, space, KEYS, modes.FOR_UPDATE, False)
        request.most = 1
        self.request([request], lambda: self.hold({(space, key, modes.FOR_UPDATE) for key in request.keys}))

    def request(self, requests, then):
        super().request(requests, then)
        if requests[0].space[0] == "row":
            self.world.counts["asked" if self.pending is requests else "borrowed"] += 1

    def hold(self, locks):
        """A lock on all rows may have passed their holders, so the session relies only on single rows."""
        super().hold({lock for lock in locks if lock[1] is not ALL})


class LoanWorld(FenceWorld):
    session = LoanSession

    def __init__(self, seed, trace=False):
        super().__init__(seed, trace)
        self.delays_ms = [self.rng.choice([3, 10, 25]) for _ in range(3)]
        self.intrusions = self.rng.choice([0.05, 0.3])
        self.counts = Counter()
        self.move_home()

    def move_home(self):
        self.home, self.lags_until = self.rng.randrange(3), self.now + self.rng.choice([0, 400])
        self.at(self.rng.randrange(500, 2000), self.move_home)

    def outage(self):
        super().outage()
        if self.dropped and self.rng.random() < 0.7:
            self.dropped = {self.home}

    def post(self, sender, to, message):
        if not (self.faults and self.lags(to) and isinstance(message, Append)):
            super().post(sender, to, message)

    def lags(self, node_id):
        return node_id == self.home and self.now < self.lags_until

    def delay_ms(self, a, b):
        return max(self.delays_ms[a % 3], self.delays_ms[b % 3])

    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)
        self.sessions += [self.session(self, node, number) for number in range(3)]

    def tick(self, node, incarnation):
        if node.up and node.incarnation == incarnation:
            core, server = node.replica.core, self.hosts[node.id].service.server
            core.round_trips.measured_ms = {peer: 2 * self.delay_ms(node.id, peer) for peer in core.present}
            if server is not None and self.seed % 2:
                server.loans._requested_at.clear()
        super().tick(node, incarnation)

    def deliver_later(self, sender, to, message):
        self.at(self.delay_ms(sender, to), partial(super().deliver_later, sender, to, message))

    def deliver_lock_frame(self, sender, target, ends, frame):
        self.at(self.delay_ms(sender.id, target.id), partial(super().deliver_lock_frame, sender, target, ends, frame))


class RestingSession(LoanSession):
    def begin(self):
        world = self.world
        if world.faults and self.node.id == world.heir and world.now < world.rests_until:
            self.is_idle = False
            world.at(world.rests_until - world.now, partial(self.later, self.begin, 120))
        else:
            super().begin()


class LaggingBorrowerWorld(LoanWorld):
    """The sessions of the next home rest. They return together, while their node lacks the last home's commits."""

    session = RestingSession
    home = 0

    def move_home(self):
        self.heir, self.rests_until = self.rng.randrange(3), self.now + 450
        self.at(250, partial(setattr, self, "home", self.heir))
        self.at(self.rng.randrange(900, 2000), self.move_home)

    def lags(self, node_id):
        return node_id == self.heir and abs(self.now - self.rests_until) < 250
