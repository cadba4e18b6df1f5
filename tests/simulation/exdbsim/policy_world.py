"""Engines that resolve conflicts by a table's policy, with skewed clocks, overlapping exchanges and restarts.

A round makes random changes and exchanges. It then repeats one fixed order of exchanges around a ring, and checks:

1. The exchanges come to rest, with equal rows and dots on all nodes.
2. Under "newest", the change with the greatest timestamp wins. Under "greatest", the row with the greatest value wins,
   if no change has lowered a value.
3. A timestamp is not before its node's clock, and exceeds all that the node has seen.
4. A restart keeps the rows, dots and losing rows. An aborted exchange changes none of them.
"""

from contextlib import ExitStack
from itertools import count
from unittest.mock import patch

import exdbsql
from exdbsim.checks import Violation
from exdbsim.scenario import MemoryLog, Scenario
from exdbsql.engine.durability import image
from exdbsql.engine.mvcc.dots import version_vectors
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.tables import commit_dots
from exdbsql.engine.replication import pieces, resolution
from exdbsql.engine.replication.prepared_exchange import Incoming
from exdbsql.engine.replication.resolution import Resolver
from exdbsql.schema.distribution import hybrid_clock
from exdbsql.schema.threads.steps import run_steps

NODES, KEYS = 4, 4
POLICIES = ("newest", "greatest(n)", "error")


class Node:
    def __init__(self, number):
        self.origin, self.clock_us, self.chunks, self.log = number, 0, [], MemoryLog()
        self.id = number
        self.start()

    def start(self):
        self.con = exdbsql.connect()
        self.con.autocommit = True
        self.engine = self.con.session.engine
        self.origin += 1 << version_vectors.NODE_BITS
        self.engine.origin, self.engine.clock_us = self.origin, lambda: self.clock_us
        if self.chunks:
            image.load(self.engine, iter(self.chunks))
        self.log.recover(self.engine)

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
        self.names = count()
        self.nodes = [Node(number) for number in range(NODES)]
        self.running, self.changes = [], []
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
        events = [self._write, self._begin, self._advance, self._restart, Node.checkpoint, self._change_policy]
        for event in rng.choices(events, (12, 5, 10, 0.3, 0.3, not self.is_predictable), k=50):
            self.act(event, rng.choice(self.nodes))
        while self.running:
            self._advance(None)
        if self.policy == "error":
            self._set_policy(rng.choice(POLICIES[:2]))
        self._come_to_rest()
        if self.is_predictable:
            self._check_winners()

    def _restart(self, node):
        before = node.state()
        node.close()
        node.start()
        self.require(node.state() == before, "a restart changed the state")

    def _change_policy(self, _):
        self._set_policy(self.rng.choice(POLICIES))

    def _set_policy(self, policy):
        self.policy = policy
        for node in self.nodes:
            node.con.execute(f"ALTER TABLE t SET (on_conflict = '{policy}')")

    def _write(self, node):
        rng, key = self.rng, self.rng.randrange(KEYS)
        node.clock_us = rng.choice((0, 2**50, 2**50)) + 100 * (next(self.names) + rng.randint(-20, 20))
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
        self.require(self.policy != "newest" or counter >= node.clock_us, "a timestamp is before the clock")
        self.require(counter > highest or not hybrid_clock.is_timestamp(highest), "a timestamp precedes a known one")
        self.changes.append(((counter, origin) if self.policy == "newest" else row, key, row))

    def _begin(self, target):
        rng = self.rng
        sources = rng.sample([node for node in self.nodes if node is not target], rng.choice((1, 1, 2, 3)))
        keep = None if self.is_predictable else rng.choice((None, None, None, "source", "target"))
        self.running.append(self._exchange(sources, target, keep, commits=rng.random() < 0.9))

    def _advance(self, _):
        if self.running and not next(steps := self.rng.choice(self.running), False):
            self.running.remove(steps)

    def _exchange(self, sources, target, keep=None, commits=True):
        name, wanted = str(next(self.names)), target.engine.exchange.vectors(["t"])
        shipped = [(self.nodes.index(one), list(one.engine.exchange.read_changes(wanted))) for one in sources]
        yield True
        try:
            run_steps(target.engine.exchange.prepare(name, shipped, keep))
        except exdbsql.ConflictError as error:
            self.require(error.retryable or self.policy == "error", "a conflict was not resolved")
            return
        run_steps(target.engine.exchange.keep(name))
        yield True
        before, total = target.state(), target.dots.conflicts.total
        run_steps(target.engine.exchange.finish(name, commits))
        self.require(commits or target.state() == before, "an aborted exchange changed the state")
        self.counts[self.policy] += target.dots.conflicts.total - total

    def _come_to_rest(self):
        ring = self.rng.sample(self.nodes, NODES)
        pairs = self.rng.sample([(ring[at - 1], ring[at]) for at in range(NODES)], NODES)
        for _ in range(4 * NODES):
            for source, target in pairs:
                list(self._exchange([source], target))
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
    "losers-are-not-logged": lambda: patch.object(ConflictLog, "to_wire", lambda log: []),
}
