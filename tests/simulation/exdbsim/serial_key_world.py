"""A sequence world in which draws come with the locks on their values, while other sessions lock the same keys by name.

Faults may cost a lock. These rules hold after them, also across an orderly change of leader:

- No two sessions hold one key.
- A holder's node has applied what the key's last holder committed.
- Every session makes progress, and no lock remains.
"""

from functools import partial

from exdbsim.checks import Violation
from exdbsim.lock_world import SPACE, LockWorld
from exdbsim.reads import may_read
from exdbsim.sequence_world import SESSIONS, SequenceWorld, Session
from exdbsql.cluster.locks.client import SequenceCall
from exdbsql.cluster.locks.table import GRANTED, LockRequest
from exdbsql.schema.isolation.lock_modes import REPLACED

TRANSACTIONS = 12


class Inserter(Session):
    keys, is_idle, remaining = (), False, 0

    def act(self):
        world, client = self.world, self.host.service.client
        self.is_idle = not (world.faults or self.remaining)
        if self.is_idle:
            return
        if not may_read(self.node):
            self.rest()
            return
        self.history, self.remaining = world.history_of(self.node), max(0, self.remaining - 1)
        if world.rng.random() < 0.5:
            wanted = SequenceCall(self.owner, self.machine.sequence.id, world.rng.choice((1, 3, 8)), spaces=(SPACE,))
            client.call(wanted, lambda result: self.drawn_with_locks(*result))
        else:
            self.lock([world.last_key + world.rng.randint(-4, 8) * self.machine.sequence.increment])

    def drawn_with_locks(self, drawn, requests, outcome):
        for value in drawn.values:
            self.history.use(value)
        self.world.last_key = drawn.values[-1]
        self.world.counts["locked draws" if requests else "busy draws"] += self.world.is_strict and drawn.number > 1
        if requests:
            self.locked(drawn.values, outcome)
        else:
            self.later(partial(self.lock, drawn.values), 3)

    def lock(self, keys):
        request = LockRequest(self.owner, SPACE, keys, REPLACED)
        request.notify = partial(self.locked, keys)
        self.host.service.client.acquire(request)

    def locked(self, keys, outcome):
        world = self.world
        if outcome != GRANTED:
            self.later(self.end, 3)
            return
        for key in keys if world.is_strict else ():
            if any(key in other.keys for other in world.live_sessions()):
                raise Violation(f"two sessions hold key {key}")
            if self.node.replica.core.applied < world.committed_at.get(key, 0):
                raise Violation(f"session {self.owner} lacks the last commit of key {key}")
        self.keys = keys
        self.later(self.commit, world.rng.choice((3, 3, 100)))

    def commit(self):
        """There are no rows, so a read mark stands for the commit's entry."""
        if may_read(self.node):
            self.world.loops[self.node.id].proposals.ask(self.node.replica.submit_read_mark, self.end)
        else:
            self.end()

    def end(self, *_):
        if self.world.is_strict:
            self.world.committed_at |= dict.fromkeys(self.keys, self.node.replica.core.applied)
        self.keys = ()
        self.host.service.client.release(self.owner)
        self.later(self.act, 200 if self.world.faults else 10)


class SerialKeyWorld(SequenceWorld):
    live_sessions, finish_sessions = LockWorld.live_sessions, LockWorld.finish_sessions
    locks, change_leader = LockWorld.locks, LockWorld.change_leader

    def __init__(self, seed, trace=False):
        super().__init__(seed, trace)
        self.sessions, self.committed_at, self.last_key, self.is_strict = [], {}, 0, False

    def equip(self, node):
        super().equip(node)
        for number in SESSIONS + 2, SESSIONS + 3:
            self.sessions.append(Inserter(self, node, number))
            self.sessions[-1].rest()

    def check_without_faults(self):
        self.finish_sessions()
        self.is_strict = True
        for session in self.live_sessions():
            session.is_idle, session.remaining = False, TRANSACTIONS
            session.rest()
        self.at(self.rng.randrange(50, 300), self.change_leader)
        self.finish_sessions()
        self.is_strict = False
