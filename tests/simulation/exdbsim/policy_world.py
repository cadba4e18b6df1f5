"""Engines that resolve conflicts by a table's policy, with skewed clocks, overlapping exchanges, cuts and restarts.

A round makes random changes and exchanges. It then repeats one fixed order of exchanges around a ring, and checks:

1. The exchanges come to rest, with equal rows and dots on all nodes.
2. Under "newest", the change with the greatest timestamp wins. Under "greatest", the row with the greatest value wins,
   if no change has lowered a value.
3. A timestamp is not before its node's clock, and exceeds all that the node has seen.
4. A restart keeps the rows, dots and losing rows. An aborted exchange changes none of them.
"""

from contextlib import ExitStack
from functools import partial
from itertools import count
from unittest.mock import patch

import exdbsql
from exdbsim.checks import Violation
from exdbsim.scenario import MemoryLog, Scenario, ScenarioNetwork
from exdbsql.engine.distributed import pieces, resolution
from exdbsql.engine.distributed.prepared_exchange import Incoming
from exdbsql.engine.distributed.resolution import Resolver
from exdbsql.engine.durability import image
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.tables import commit_dots
from exdbsql.schema.distribution import hybrid_clock

NODES, KEYS = 4, 4
POLICIES = ("newest", "greatest(n)", "error")
ALTER = "ALTER TABLE t SET (on_conflict = '{}')"


class Node:
    def __init__(self, world, number):
        self.world, self.id, self.policy = world, number, "error"
        self.clock_us, self.chunks, self.log = 0, [], MemoryLog()
        self.start()

    def start(self):
        self.con = exdbsql.connect()
        self.con.autocommit = True
        self.engine = self.con.session.engine
        self.engine.clock_us = lambda: self.clock_us
        if self.chunks:
            image.load(self.engine, iter(self.chunks))
        self.log.recover(self.engine)
        self.engine.exchange.finish = partial(self._finish, self.engine.exchange.finish)
        self.host = self.world.network.start(self.id, self.engine, self.log.sync)

    def _finish(self, finish, name, commits):
        before, total = commits or self.state(), self.dots.conflicts.total
        yield from finish(name, commits)
        self.world.require(commits or self.state() == before, "an aborted exchange changed the state")
        self.world.counts[self.policy] += self.dots.conflicts.total - total

    def checkpoint(self):
        with self.engine.commit_lock:
            kept, chunks = self.engine.exchange.log.kept_records(), image.image(self.engine)
        self.log[:], self.chunks = kept, list(chunks)

    def close(self):
        self.con.close()

    @property
    def dots(self):
        return self.engine.tables["t"].distributed

    @property
    def rows(self):
        return dict(self.engine.tables["t"].rows_at().items())

    def state(self):
        return self.rows, dict(self.dots.items()), dict(self.dots.vector), list(self.dots.conflicts)


class PolicyWorld(Scenario):
    def __init__(self, seed):
        super().__init__(seed)
        self.ticks, self.network, self.changes = count(), ScenarioNetwork(self), []
        self.nodes = [Node(self, number) for number in range(NODES)]
        self.policy, self.is_predictable = "error", True

    @patch("exdbsql.cluster.threads.fibers.sleep", lambda seconds: None)  # nothing happens between retries
    def run(self):
        rng = self.rng
        with ExitStack() as stack:
            stack.enter_context(patch.object(pieces, "PIECE_ROWS", rng.choice((1, 1000))))
            for node in self.nodes:
                stack.callback(node.close)
                node.con.execute("CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, n int, tag int)")
            for _ in range(3):
                self._round()
        return self.counts

    def _round(self):
        rng = self.rng
        self.is_predictable, self.changes = rng.random() < 0.6, []
        self._set_policy(rng.choice(POLICIES[:2]))
        self.consensus.begin_faults()
        events = [self._write, self._begin, self._advance, self._restart, Node.checkpoint, self._change_policy]
        for event in rng.choices(events, (12, 5, 10, 0.3, 0.3, not self.is_predictable), k=50):
            self.act(event, rng.choice(self.nodes))
        self.network.end_faults()
        if self.nodes[0].policy == "error":
            self._set_policy(rng.choice(POLICIES[:2]))
        self._come_to_rest()
        if self.is_predictable:
            self._check_winners()

    def _restart(self, node):
        before = node.state()
        node.close()
        self.network.lose(node.host)
        node.start()
        node.host.coordinator.settle_orphans()
        self.require(node.state() == before, "a restart changed the state")

    def _change_policy(self, node):
        policy = self.rng.choice(POLICIES)
        self.may_fail |= policy == "error"
        self.network.define(node.id, ALTER.format(policy))

    def _set_policy(self, policy):
        self.network.define(0, ALTER.format(policy))
        self.network.end_faults()
        self.policy, self.may_fail = policy, False

    def execute(self, node_id, statement):
        self.nodes[node_id].con.execute(statement)
        self.nodes[node_id].policy = statement.split("'")[1]

    def _write(self, node):
        rng, key = self.rng, self.rng.randrange(KEYS)
        node.clock_us = rng.choice((0, 2**50, 2**50)) + 100 * (next(self.ticks) + rng.randint(-20, 20))
        former, highest = node.rows.get(key), max(node.dots.vector.values(), default=0)
        row = None if former and rng.random() < 0.3 else (key, rng.choice((None, -1, 1)), rng.randrange(2))
        if self.is_predictable and self.policy != "newest":
            row = key, ((former and former[1]) or 0) + rng.randint(1, 2), rng.randrange(2)
        try:
            if row is None:
                node.con.execute("DELETE FROM t WHERE id = ?", [key])
            elif former:
                node.con.execute("UPDATE t SET n = $2, tag = $3 WHERE id = $1", row)
            else:
                node.con.execute("INSERT INTO t VALUES (?, ?, ?)", row)
        except exdbsql.ConflictError:
            return
        origin, counter = node.dots.get(key)
        self.require(node.policy != "newest" or counter >= node.clock_us, "a timestamp is before the clock")
        self.require(counter > highest or not hybrid_clock.is_timestamp(highest), "a timestamp precedes a known one")
        self.changes.append(((counter, origin) if self.policy == "newest" else row, key, row))

    def _begin(self, node):
        rng, coordinator = self.rng, node.host.coordinator
        peers = rng.sample(sorted(node.host.neighbours()), rng.choice((1, 1, 2, 3)))
        keep = None if self.is_predictable else rng.choice((None, None, None, "source", "target"))
        rng.choice((coordinator.gather, coordinator.scatter))(["t"], peers, self._ended, keep)

    def _ended(self, result):
        if isinstance(result, Exception) and not result.retryable:
            self.require(self.may_fail and isinstance(result, exdbsql.ConflictError), f"an exchange fails: {result}")

    def _advance(self, _):
        self.network.proceed(self.rng.choice((2, 6, 30)))

    def _come_to_rest(self):
        ring = self.rng.sample(self.nodes, NODES)
        pairs = self.rng.sample([(ring[at - 1], ring[at]) for at in range(NODES)], NODES)
        for _ in range(4 * NODES):
            for source, target in pairs:
                target.host.do("gather", ["t"], [source.id])
            if all(node.dots.vector == ring[0].dots.vector for node in ring):
                self.require(all(node.state()[:2] == ring[0].state()[:2] for node in ring), "the nodes diverge")
                return
        raise Violation("the exchanges do not come to rest")

    def _check_winners(self):
        for key, row in {key: row for _, key, row in sorted(self.changes)}.items():
            self.require(self.nodes[0].rows.get(key) == row, f"the wrong winner under {self.policy}: expected {row}")


def _keeping_dots(keeps_dot):
    resolve = Resolver.resolve

    def broken(*arguments):
        found = resolve(*arguments)
        return found and found._replace(keeps_dot=keeps_dot(found))

    return patch.object(Resolver, "resolve", broken)


def _counting(next_counter):
    return patch.object(commit_dots, "next_counter", next_counter)


BUGS = {
    "winners-keep-their-dots": lambda: _keeping_dots(lambda found: True),
    "newest-gets-a-new-dot": lambda: _keeping_dots(lambda found: found.keeps_dot and not found.loser),
    "equal-rows-get-no-timestamps": lambda: patch.object(
        Incoming, "needs_timestamps", property(lambda _: False, lambda *_: None)
    ),
    "clock-is-trusted": lambda: _counting(
        lambda own, highest, now: hybrid_clock.next_counter(own, highest if now is None else own, now)
    ),
    "reset-forgets-the-order": lambda: _counting(
        lambda own, highest, now: hybrid_clock.next_counter(own, own if now is None else highest, now)
    ),
    "time-ties-are-not-broken": lambda: patch.object(resolution, "_time_order", lambda version: version.dot[1]),
    "value-ties-are-not-broken": lambda: patch.object(resolution, "pack", lambda row: b""),
    "losers-are-not-logged": lambda: patch.object(ConflictLog, "to_wire", lambda log, **options: []),
}
