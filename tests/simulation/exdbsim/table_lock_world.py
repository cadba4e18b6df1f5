"""Sessions that take weak table locks, strong table locks and row locks, as `LockOwner` does.

The phases are those of `LockWorld`. These rules must hold in the phase without faults:

1. No two sessions hold conflicting locks.
2. A holder's node has applied what the earlier holders of conflicting locks committed.
3. Every session makes progress.
4. No lock and no contested table remains.
"""

from functools import partial

from exdbsim.checks import Violation
from exdbsim.lock_world import KEYS, SESSIONS, TRANSACTIONS, LockWorld, Session, SimulatedHost
from exdbsql.cluster.locks.table import GRANTED, LockRequest
from exdbsql.cluster.locks.weak import WeakHolder
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.isolation.lock_modes import CONFLICTS, RELATIONS

TABLES = (1, 2)
WEAK = (modes.ACCESS_SHARE_LOCK, modes.ROW_SHARE_LOCK, modes.ROW_EXCLUSIVE_LOCK)
STRONG = (modes.SHARE_LOCK, modes.SHARE_ROW_EXCLUSIVE_LOCK, modes.EXCLUSIVE_LOCK, modes.ACCESS_EXCLUSIVE_LOCK)
ROW_MODES = (modes.KEY_SHARE, modes.SHARED, modes.UPDATED, modes.REPLACED)


class TableSession(Session):
    """`held` is the set of (space, key, mode) on which the transaction relies."""

    def __init__(self, world, node, number):
        super().__init__(world, node, number)
        self.weak = world.hosts[node.id].weak
        self.holder = self.weak.holders[self.owner] = WeakHolder(self.owner)
        self.held, self.has_requested = set(), False

    def begin(self):
        world, rng = self.world, self.world.rng
        self.is_idle = not (world.faults or (world.is_strict and self.commits < TRANSACTIONS))
        if self.is_idle:
            return
        self.plan = [self.any_step() for _ in range(rng.randrange(3))]
        table, kind = rng.choice(TABLES), rng.random()
        if kind < 0.3:
            self.key = 100 * table
            self.plan.append(partial(self.lock, (RELATIONS, [table], rng.choice(STRONG[1:]))))
        elif kind < 0.6:
            row = rng.choice(KEYS)
            self.key = 100 * table + row
            self.plan.append(partial(self.lock_weakly, frozenset({(table, modes.ROW_EXCLUSIVE_LOCK)})))
            self.plan.append(partial(self.lock, (("row", table), [row], modes.UPDATED), self.any_rows()))
        else:
            self.key = None
            self.plan.append(partial(self.lock_weakly, self.any_weak_locks()))
        self.later(self.step, rng.choice([15, 100]))

    def any_step(self):
        rng = self.world.rng
        kind = rng.random()
        if kind < 0.6:
            return partial(self.lock_weakly, self.any_weak_locks())
        if kind < 0.75:
            return partial(self.lock, (RELATIONS, [rng.choice(TABLES)], rng.choice(STRONG)))
        if kind < 0.85:
            return partial(self.await_writers, rng.choice(TABLES))
        return partial(self.lock, self.any_rows(), self.any_rows())

    def await_writers(self, table):
        """A transaction has its own `held`, so that set identifies it."""
        lock = RELATIONS, table, modes.ROW_EXCLUSIVE_LOCK
        writers = [(one, one.held) for one in self.world.live_sessions() if one is not self and lock in one.held]

        def check():
            live = list(self.world.live_sessions())
            if self.world.is_strict and any(
                one in live and one.held is held and one.relies_on_locks for one, held in writers
            ):
                raise Violation(f"session {self.owner} has not awaited a writer of table {table}")
            self.later(self.step, 5)

        self.request([LockRequest(self.owner, RELATIONS, {table}, modes.AWAIT_WRITERS)], check)

    def any_weak_locks(self):
        rng = self.world.rng
        return frozenset((table, rng.choice(WEAK)) for table in rng.sample(TABLES, rng.choice([1, 1, 2])))

    def any_rows(self):
        rng = self.world.rng
        return ("row", rng.choice(TABLES)), rng.sample(KEYS, rng.choice([1, 2])), rng.choice(ROW_MODES)

    def step(self):
        if self.plan:
            self.plan.pop(0)()
        elif self.key is None:
            self.committed(None)
        else:
            self.commit()

    def lock_weakly(self, wanted):
        self.holder.entries[wanted] = None
        requests = [request for request, _ in self.weak.to_request(self.holder, wanted)]
        if not requests:
            self.hold({(RELATIONS, table, mode) for table, mode in wanted})
            return
        del self.holder.entries[wanted]
        self.holder.entries[frozenset((*request.keys, request.mode) for request in requests)] = None
        self.request_in_turn(requests, wanted)

    def request_in_turn(self, requests, wanted):
        if requests:
            then = partial(self.request_in_turn, requests[1:], wanted)
            self.later(partial(self.request, requests[:1], then), 3)
        else:
            self.lock_weakly(wanted)

    def lock(self, *parts):
        waits, requests = self.world.rng.random() < 0.85, []
        for space, keys, mode in parts:
            if missing := tuple(key for key in keys if (space, key, mode) not in self.held):
                requests.append(LockRequest(self.owner, space, missing, mode, waits))
        then = partial(self.hold, {(space, key, mode) for space, keys, mode in parts for key in keys})
        if requests:
            self.request(requests, then)
        else:
            then()

    def request(self, requests, then):
        self.pending, self.has_requested = requests, True
        requests[0].notify = partial(self.answered, requests, then)
        self.weak.run_calls()
        self.service.client.acquire(*requests)
        if self.world.rng.random() < 0.1:
            self.later(partial(self.time_out, requests), 40)

    def time_out(self, requests):
        if self.pending is requests:
            self.give_up(requests)

    def answered(self, requests, then, outcome):
        self.pending = None
        if outcome == GRANTED:
            then()
        else:
            self.later(partial(self.give_up, requests), 3)

    def give_up(self, requests):
        self.pending = None
        for request in requests:
            self.service.client.unlock(request)
        self.later(self.end)

    def hold(self, locks):
        if self.world.is_strict:
            for lock in sorted(locks):
                self.world.check_grant(self, lock)
        self.held |= locks
        self.snapshot = self.node.replica.core.applied
        self.later(self.step, self.world.rng.choice([5, 5, 5, 150]))

    def commit(self):
        self.has_requested = True  # the server may hear of the commit
        super().commit()

    def committed(self, result):
        if self.world.is_strict and self.key is not None:
            self.world.committed_at.update(dict.fromkeys(self.held, self.node.machine.rows[self.key][1]))
        super().committed(result)

    def end(self):
        """A transaction whose locks no lock table knows sends no message. In some seeds a release is queued."""
        self.held, self.origin = set(), None
        self.holder.entries.clear()
        if self.weak.to_release(self.holder) or self.has_requested:
            self.weak.calls.append(partial(self.service.client.release, self.owner))
            if self.world.seed % 3 == 1:
                self.later(self.weak.run_calls, 100)
            else:
                self.weak.run_calls()
        self.has_requested = False
        self.begin()


def conflict(one, other):
    return one[:2] == other[:2] and CONFLICTS[one[2]] & other[2]


class TableLockWorld(LockWorld):
    """`committed_at` has the log position of the last commit under each lock."""

    def __init__(self, seed, trace=False, **options):
        super().__init__(seed, trace, **options)
        self.committed_at = {}

    def equip(self, node):
        self.hosts[node.id] = SimulatedHost(self, node)
        self.sessions += [TableSession(self, node, number) for number in range(SESSIONS)]

    def check_grant(self, session, lock):
        for other in self.live_sessions():
            if other is not session and any(conflict(lock, held) for held in other.held) and other.relies_on_locks:
                raise Violation(f"sessions {session.owner} and {other.owner} both hold {lock[:2]}")
        for earlier, position in self.committed_at.items():
            if conflict(lock, earlier) and session.node.replica.core.applied < position:
                raise Violation(f"session {session.owner} holds {lock} before its node has applied {position}")

    def locks(self):
        hosts = [self.hosts[node.id] for node in self.alive()]
        claimed = [lock for host in hosts for lock in host.service.client.listing()]
        return super().locks() + claimed + [("contested", table) for host in hosts for table in host.weak.contested]
