"""Sessions that lock the first free keys of a list, beside those of the lock world. One node is far from the others.

Without faults, a session gets no more keys than it wants, and each key that it skips has been held by another session
since its statement began. A lock on all keys gives ALL_BUSY instead, or DEADLOCK on a node of 0.5.0.
"""

from functools import partial
from unittest.mock import patch

from exdbsim.checks import Violation
from exdbsim.lock_world import KEYS, EscalatingSession, LockWorld, Session, SimulatedHost
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import ALL_BUSY, BUSY, DEADLOCK, GRANTED, LockRequest, LockTable
from exdbsql.schema.isolation.lock_modes import EXCLUSIVE

FAR_NODE = 2
FAR_MS = 25
CANDIDATES = (*KEYS, 13, 14, 15)


class SkippingSession(Session):
    def make_plan(self, rng):
        self.plan = [None]

    def step(self):
        if self.plan:
            self.plan, self.began = [], self.world.now
            self.claim(after=0)
        else:
            self.commit()

    def claim(self, after):
        rng = self.world.rng
        request = self.pending = LockRequest(self.owner, self.space, rng.sample(CANDIDATES, 4), EXCLUSIVE, False)
        request.most, request.after = rng.choice([1, 1, 2]), after
        request.notify = partial(self.claimed, request)
        self.service.client.acquire(request)
        if rng.random() < 0.1:
            self.later(partial(self.time_out, request), 40)

    def claimed(self, request, outcome):
        self.pending = None
        granted = [key for key in request.order if key in request.keys] if outcome == GRANTED else []
        if outcome not in (GRANTED, BUSY):
            self.check_failure(outcome)
        elif self.world.is_strict:
            self.check(request, granted)
        for key in granted:
            self.hold(key, EXCLUSIVE)
        if not granted:
            self.later(self.end)
        elif not request.after and self.world.rng.random() < 0.5:
            self.later(partial(self.claim_again, granted, self.node.replica.core.applied))
        else:
            self.key, self.snapshot = granted[0], self.node.replica.core.applied
            self.later(self.step)

    def claim_again(self, gone, after):
        """The granted rows have vanished."""
        self.held = {}
        self.service.client.unlock(LockRequest(self.owner, self.space, gone, EXCLUSIVE))
        self.claim(after)

    def check(self, request, granted):
        if len(granted) > request.most:
            raise Violation(f"session {self.owner} got too many keys: {granted}")
        examined = request.order[: request.order.index(granted[-1])] if len(granted) == request.most else request.order
        self.world.note_holders()
        for key in set(examined) - set(granted):
            if not self.was_held(key):
                raise Violation(f"session {self.owner} skipped the free key {key}")

    def check_failure(self, outcome):
        world = self.world
        world.failures.add(outcome)
        if outcome != (DEADLOCK if self.node.id == world.old_node else ALL_BUSY):
            raise Violation(f"session {self.owner} got the outcome {outcome}, which is not for its release")
        world.note_holders()
        if world.is_strict and not self.was_held(ALL):
            raise Violation(f"session {self.owner} failed without a lock on all keys")

    def was_held(self, key):
        times = [time for (owner, held), time in self.world.held_at.items() if held == key and owner != self.owner]
        return max(times, default=-1) >= self.began


class SkipWorld(LockWorld):
    other_session = Session
    old_node = None

    def __init__(self, seed, trace=False):
        super().__init__(seed, trace)
        self.held_at, self.holders, self.failures = {}, [], set()

    def equip(self, node):
        host = self.hosts[node.id] = SimulatedHost(self, node)
        host.levels.known = {self.old_node: 5}
        self.sessions += [self.other_session(self, node, 0), *(SkippingSession(self, node, at) for at in (1, 2))]

    def note_holders(self):
        """A lock that a server had at the previous call may have lasted until now."""
        holders = [(lock.owner, lock.key) for lock in self.locks() if lock.granted]
        self.held_at.update(dict.fromkeys(self.holders + holders, self.now))
        self.holders = holders

    def run(self):
        def watched(table, request, narrow=LockTable._narrow):
            self.note_holders()  # A new leader restores a lock, decides a request and releases the lock in one turn.
            narrow(table, request)

        with patch.object(LockTable, "_narrow", watched):
            return super().run()

    def turn(self, node):
        super().turn(node)
        if self.is_strict:
            self.note_holders()

    def travel(self, ends, action):
        if FAR_NODE in ends:
            self.at(FAR_MS, action)
        else:
            action()

    def deliver_later(self, sender, to, message):
        self.travel((sender, to), partial(super().deliver_later, sender, to, message))

    def deliver_lock_frame(self, sender, target, ends, frame):
        self.travel((sender.id, target.id), partial(super().deliver_lock_frame, sender, target, ends, frame))


class EscalatingSkipWorld(SkipWorld):
    """The other sessions may lock all keys. The lock servers take one node for one of 0.5.0."""

    other_session = EscalatingSession

    def __init__(self, seed, trace=False):
        super().__init__(seed, trace)
        self.old_node = seed % 3
