"""Sessions on all nodes use one sequence while nodes pause, crash, part and change their leader (R13).

They draw ordered values, give some back, use blocks, ask for the last value, call setval and alter the increment. Each
setval opens a region of values of its own. A value's rank is the log position of its region, and then the value.

- No value is used twice.
- An ordered value, and the last value, rank after all ordered values and setvals that were complete before the request.
- A draw follows the increment of the last complete ALTER SEQUENCE, or of a later one.
- After the faults, a transfer of leadership skips no value, and a paused leader does not count behind its successor.
"""

import itertools
from collections import defaultdict
from functools import partial
from types import SimpleNamespace
from zlib import crc32

from exdbsim.checks import Violation
from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.lock_world import LockWorld
from exdbsim.reads import Leases, may_read
from exdbsql.cluster.features import MemberLevels
from exdbsql.cluster.host.lock_host import NodeLockHost
from exdbsql.cluster.host.proposals import Proposals
from exdbsql.cluster.locks.client import SequenceCall
from exdbsql.cluster.locks.sequences import Drawn
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.state_machine import Reservation
from exdbsql.replication.logged_sequences import SET, TAKE, ReplicatedSequences
from exdbsql.schema.types import codec

REGION = 10**7
INCREMENTS = (1, 2, 3, 10)
SESSIONS = 3


class History:
    """What the sessions of one cluster have seen."""

    def __init__(self):
        self.used = set()
        self.regions, self.increments = {0: 0}, {0: 1}
        self.floor, self.altered_at = (0, 0), 0

    def rank(self, value):
        return self.regions[value // REGION], value

    def use(self, value):
        if value in self.used:
            raise Violation(f"value {value} is given twice")
        self.used.add(value)


class SequenceMachine(EngineMachine):
    schema = SCHEMA + "CREATE SEQUENCE s;"

    def __init__(self, world, node_id):
        super().__init__(node_id)
        self.world, self.values = world, self.engine.sequences

    @property
    def sequence(self):
        return self.engine.dictionary.sequences["s"]

    def command(self, rng):
        return None

    def apply(self, index, origin, command):
        result = super().apply(index, origin, command)
        history, entry = self.world.history_of(self.world.nodes[self.node_id]), codec.unpack(command)
        if entry[0] == SET:
            history.regions[entry[2] // REGION] = index
        elif entry[0] == "resolved" and result is None:
            history.increments[index] = self.sequence.increment
            self.world.counts["adapted blocks"] += self.values.has_values({self.sequence: 1})
        return index if result is None else result

    def _enter_in_ledger(self, transaction, rng):
        """There are no rows."""

    def _look(self):
        """There are no rows."""

    def digest(self):
        return crc32(repr((self.sequence, self.values.upcoming, self.values.versions())).encode())


class NoBlock(Exception):
    pass


class Session:
    def __init__(self, world, node, number):
        self.world, self.node, self.owner = world, node, (node.id, number)
        self.incarnation, self.machine, self.host = node.incarnation, node.machine, world.hosts[node.id]

    @property
    def is_alive(self):
        return self.node.up and self.node.incarnation == self.incarnation

    def later(self, action, longest_ms=60):
        def run():
            if self.is_alive:
                action()
                self.host.service.flush()
                self.world.turn(self.node)

        self.world.at(self.world.rng.randrange(longest_ms), run)

    def rest(self, *_):
        self.later(self.act)

    def act(self):
        world = self.world
        if world.is_over:
            return
        if not (world.faults and may_read(self.node)):
            self.rest()
            return
        self.history = world.history_of(self.node)
        world.rng.choices((self.draw, self.ask_last, self.use_block, self.set, self.alter), world.weights)[0]()

    def call(self, number, then, ticket=None):
        wanted = SequenceCall(self.owner, self.machine.sequence.id, number, ticket)
        self.host.service.client.call(wanted, lambda result: then(result[0]))

    def propose(self, entry, then):
        self.submit(codec.pack(entry), then)

    def submit(self, command, then):
        self.world.loops[self.node.id].proposals.ask(partial(self.node.replica.submit, command), then)

    def draw(self):
        self.call(self.world.rng.choice((1, 1, 1, 5)), partial(self.drawn, self.history.floor, self.history.altered_at))

    def drawn(self, floor, altered_at, drawn):
        history = self.history
        assert isinstance(drawn, Drawn), drawn
        if history.rank(drawn.first) <= floor:
            raise Violation(f"value {drawn.first} is out of order after {floor[1]}")
        if drawn.step not in [step for index, step in history.increments.items() if index >= altered_at]:
            raise Violation(f"value {drawn.first} follows the former increment {drawn.step}")
        used = drawn.values[: self.world.rng.randint(1, drawn.number)]
        for value in used:
            history.use(value)
        history.floor = max(history.floor, history.rank(used[-1]))
        self.world.counts["draws"] += 1
        if len(used) < drawn.number:
            self.later(partial(self.call, drawn.number - len(used), self.rest, drawn.ticket), 20)
        else:
            self.rest()

    def ask_last(self):
        self.call(0, partial(self.told_last, self.history.floor))

    def told_last(self, floor, position):
        if self.history.rank(position[0] if position else 1) <= floor:
            raise Violation(f"the position {position} is out of order after {floor[1]}")
        self.rest()

    def use_block(self, taken=None):
        """`taken` is the outcome of the entry that the last attempt asked for."""
        outcomes = [(taken.values, taken.generation)] if isinstance(taken, Reservation) else []

        def take(*_):
            if not outcomes:
                raise NoBlock
            return outcomes.pop()

        try:
            self.history.use(self.machine.values.next(self.machine.sequence, SimpleNamespace(take=take)))
        except NoBlock:
            self.propose([TAKE, self.machine.sequence.id, 8], lambda new: self.later(partial(self.use_block, new), 10))
        else:
            self.rest()

    def set(self):
        value, step = next(self.world.regions) * REGION, self.machine.sequence.increment
        self.propose([SET, self.machine.sequence.id, value + step, step], partial(self.was_set, value))

    def was_set(self, value, index):
        if isinstance(index, int):
            self.history.floor = max(self.history.floor, (index, value))
        self.rest()

    def alter(self):
        step = self.world.rng.choice([one for one in INCREMENTS if one != self.machine.sequence.increment])
        self.submit(self.machine.ddl_command(f"ALTER SEQUENCE s INCREMENT {step}", self.world.rng), self.was_altered)

    def was_altered(self, index):
        if isinstance(index, int):
            self.history.altered_at = max(self.history.altered_at, index)
        self.rest()


class SequenceWorld(Leases):
    activates_level = True
    peers_of, post_lock_frame = LockWorld.peers_of, LockWorld.post_lock_frame

    def __init__(self, seed, trace=False):
        ranks, machine = (1,) * (5 if seed % 5 == 4 else 3), partial(SequenceMachine, self)
        super().__init__(seed, trace=trace, gentle=True, machine=machine, ranks=ranks, disks=seed % 3 == 0)
        self.weights = (30, 4, self.rng.choice((0, 15)), self.rng.choice((0, 1)), self.rng.choice((0, 1, 3)))
        self.hosts, self.loops, self.regions, self.is_over = {}, {}, itertools.count(1), False
        self._histories, self._confirming, self._tokens = defaultdict(History), {}, itertools.count()

    def history_of(self, node):
        """A durable node applies its disk's log before its replica exists."""
        return self._histories[node.replica.core.cluster] if node.up else History()

    def equip(self, node):
        super().equip(node)
        replica = node.replica
        loop = self.loops[node.id] = SimpleNamespace(
            replica=replica,
            transport=SimpleNamespace(up_peers=partial(self.peers_of, node), send=partial(self.post_lock_frame, node)),
            ended=False,
            proposals=Proposals(replica),
            reads=SimpleNamespace(leads=partial(self.leads, node), confirm=partial(self.confirm, node)),
            schedule_run=lambda: self.at(0, partial(self.turn, node)),
            run=partial(self.turn, node),
        )
        self.hosts[node.id] = NodeLockHost(
            loop, WeakLocks(), MemberLevels(node.id, None), ReplicatedSequences(node.machine.values)
        )
        self.hosts[node.id].now = lambda: self.clock(node) / 1000
        self._confirming[node.id] = {}
        for number in range(1, SESSIONS + 1):
            Session(self, node, number).rest()

    def leads(self, node):
        return node.replica.core.lease.leads(self.clock(node))

    def confirm(self, node, settle):
        cluster = node.replica.core.cluster
        token = -next(self._tokens), cluster, self._newest[cluster]
        self._waiting[node.id].add(token)
        self._confirming[node.id][token] = settle
        node.replica.begin_read(token, None)
        self.loops[node.id].schedule_run()

    def read(self, readers):
        """The sequence server is the only reader."""

    def tick(self, node, incarnation):
        if node.up and node.incarnation == incarnation and node.id not in self._paused:
            self.hosts[node.id].service.tick()
        super().tick(node, incarnation)

    def turn(self, node):
        if not node.up:
            return
        super().turn(node)
        if node.up:
            self.hosts[node.id].follow()
            self.hosts[node.id].service.flush()
            confirming = self._confirming[node.id]
            for token in [token for token in confirming if token not in self._waiting[node.id]]:
                confirming.pop(token)(None)

    def outcome(self, node, number, result):
        super().outcome(node, number, result)
        proposals, incarnation = self.loops[node.id].proposals, node.incarnation

        def settle():
            if node.up and node.incarnation == incarnation:
                proposals.settle([(number, result)])
                self.turn(node)

        self.at(self.rng.randrange(2), settle)

    def relink(self, a, b):
        before = dict(self.linked)
        super().relink(a, b)
        for one, other in ((a, b), (b, a)):
            if one.up and before.get((one.id, other.id)) != self.linked.get((one.id, other.id)):
                self.hosts[one.id].service.peer_lost(other.id)

    def deliver_lock_frame(self, sender, target, ends, frame):
        self._when_running(target.id, partial(LockWorld.deliver_lock_frame, self, sender, target, ends, frame))

    def settle(self, forced=False):
        super().settle(forced)
        if not self.is_over:
            self.is_over = True
            self.run_until(self.now + 3000)
            self.check_without_faults()
            super().settle(forced)

    def check_without_faults(self):
        if len(self.alive()) > 1:
            self.count_across_a_transfer()
        if len(self.alive()) > 2:
            self.count_beside_a_paused_leader()

    def count_across_a_transfer(self):
        session = Session(self, self.alive()[0], SESSIONS + 1)
        session.history = self.history_of(session.node)
        session.later(session.set, 1)  # a block may have followed the leader's range, which it then cannot return
        self.run_until(self.now + 500)
        before = self.next_value()
        for node in self.alive():
            if node.replica.core.leader == node.id:
                self.hosts[node.id].return_values()
                node.replica.transfer_leadership()
                self.turn(node)
                break
        after = self.next_value()
        if after.first != before.first + before.step:
            raise Violation(f"a transfer skips the values between {before.first} and {after.first}")
        self.counts["transfers"] += 1

    def count_beside_a_paused_leader(self):
        """Its session draws after another leader has served, and before the node has heard of that leader."""
        self.next_value()
        paused = next(node for node in self.alive() if node.replica.core.leader == node.id)
        core, others = paused.replica.core, [node for node in self.alive() if node is not paused]
        if not core.rule.is_quorum(core.configuration, {node.id for node in others}):
            return
        self._paused[paused.id] = []
        before = self.next_value(self.rng.choice(others))
        self.at(20, partial(self._resume, paused))
        if (after := self.next_value(paused)).first <= before.first:
            raise Violation(f"value {after.first} is out of order after {before.first}")

    def next_value(self, node=None):
        session, answers = Session(self, node or self.rng.choice(self.alive()), SESSIONS + 1), []
        session.later(partial(session.call, 1, answers.append), 1)
        if not self.run_until(self.now + 10_000, lambda: answers):
            raise Violation("a draw waits for ever")
        return answers[0]
