"""Two confined sites write rows that two voters refuse, at times with a clock that is a year ahead (R10 h, j).

The limits are so low that a few entries are parked, and in some seeds their gaps are joined. Nodes crash.

1. No dot names two changes, and no voter's clock follows a wrong one.
2. A written version stays until its holder replaces it, or a conflict log shows it.
3. An entry that a statement has resolved never returns, and a parked change does not travel.
4. Once the clocks are right, a few rounds of statements empty the quarantines. Then nodes agree and nothing travels.
5. Each change of a counter counts once.
"""

from contextlib import ExitStack, suppress
from itertools import count
from unittest.mock import patch

from exdbsim.chain import HONEST, VOTERS, Chain, ChainNetwork
from exdbsql.engine.distributed import parking, quarantine
from exdbsql.engine.mvcc.dots import quarantine as stored_quarantine
from exdbsql.engine.mvcc.dots import quarantine_blocks
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.schema.distribution import knowledge
from exdbsql.schema.distribution.hybrid_clock import TOLERANCE_US
from exdbsql.schema.errors import ConflictError, IntegrityError

YEAR_US = 365 * 86_400 * 10**6
KEYS = 14
TABLES = "t", "step", "stock"


class WaysOut(Chain):
    ranks = 1, 0, 0, 1
    newest = "newest"

    def _open(self, folder):
        self.versions, self.live, self.named, self.resolved = count(1), set(), {}, set()
        self.offsets, self.keep, self.time = dict.fromkeys((*VOTERS, *HONEST), 0), None, next(self.clock)
        rule, storage = (
            (self.newest, self.newest, "greatest(version)")[self.seed % 3],
            "disk" if self.seed % 7 == 6 else "memory",
        )
        options = f"on_error = quarantine, storage = {storage}"
        self.net = net = ChainNetwork(
            self,
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, shop text, version int, tag int UNIQUE)"
            f" WITH (on_conflict = '{rule}', {options})",
            f"CREATE DISTRIBUTED TABLE step (id int PRIMARY KEY, n int) WITH (on_conflict = {self.newest}, {options})",
            "CREATE DISTRIBUTED TABLE stock (id int PRIMARY KEY, n int NOT NULL)"
            f" WITH (counters = 'n', on_conflict = {self.newest}, {options})",
            "GRANT ALL ON t, step TO sites",
            "GRANT SELECT ON stock TO sites",
            "GRANT UPDATE ON stock TO site1",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY own ON t USING (shop = current_user)",
            "ALTER TABLE step ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY own ON step USING (true) WITH CHECK (n = 0)",
            voters=VOTERS,
            sites=HONEST,
            folder=folder,
        )
        net.run(0, "INSERT INTO stock VALUES (1, 0)")
        net.scatter(0, *HONEST, 3)
        return net

    def equip(self, node, engine):
        def clock_us():
            self.time += 100
            return self.time + self.offsets[node]

        engine.clock_us = clock_us

    def dots(self, node, table="t"):
        return self.net.hosts[node].engine.tables[table].distributed

    def entries(self, node):
        return {(node, table, one.dot[:2]) for table in TABLES for one in self.dots(node, table).conflicts.quarantine}

    def states(self):
        return super().states() + [f"{node} holds {sorted(self.entries(node))}" for node in self.net.hosts]

    def write(self, node):
        rng, version = self.rng, next(self.versions)
        key, shop = rng.randrange(KEYS), f"site{node if node in HONEST and rng.random() < 0.8 else rng.choice(HONEST)}"
        tag = rng.choice((rng.randrange(3), "NULL"))
        sql = (
            f"INSERT INTO t VALUES ({key}, '{shop}', {version}, {tag})"
            f" ON CONFLICT (id) DO UPDATE SET shop = '{shop}', version = {version}, tag = {tag}"
        )
        self.net.hosts[node].engine.exchange.complete_installation()
        former = {one for (one,) in self.net.run(node, f"SELECT version FROM t WHERE id = {key}")}
        if deletes := former and rng.random() < 0.2:
            sql = f"DELETE FROM t WHERE id = {key}"
        with suppress(ConflictError, IntegrityError):
            self.net.run(node, sql)
            self.trace.append(f"{node} {'deletes' if deletes else 'writes'} {key} {shop} {version} {tag} over {former}")
            self.live = self.live - former | (set() if deletes else {version})

    def annotate(self, node):
        """Every second step is refused."""
        first = self.counts["steps"]
        self.counts["steps"] += 6
        self.net.run(node, f"INSERT INTO step SELECT i, i % 2 FROM generate_series({first}, {first + 5}) i")

    def set_clock(self, node):
        if node in HONEST:
            self.offsets[node] = 0 if self.offsets[node] else YEAR_US
            self.trace.append(f"the clock of {node} is {self.offsets[node]} ahead")

    def wait(self, _):
        self.time += parking.LONGEST_DELAY_US

    def resolve(self, node, keep=""):
        """Only `t` is discarded. The other tables must end with all that was written."""
        node, keep = VOTERS[node % 2], self.rng.choice((None, "accept", "discard")) if keep == "" else keep
        self.net.end_faults() if not self.consensus.faults else self.net.proceed(500)
        before = self.entries(node)
        self.trace.append(f"{node} resolves {sorted(before)} with {keep}")
        tables = dict.fromkeys(("t",) if keep == "discard" else TABLES)

        def done(report):
            if not isinstance(report, Exception) and is_alone:
                self.resolved |= before - self.entries(node)
                self.counts[keep] += sum(report.resolved.values())

        is_alone = not self.net.events()
        self.net.hosts[node].coordinator.resolve_quarantined(tables, None, done, keep)
        self.net.proceed(500 if is_alone else 5)

    def crash(self, node):
        if self.rng.random() < 0.5:
            self.net.connections[node].session._database.storage.write_checkpoint()
        super().crash(node)

    def check(self):
        found = set()
        for node, host in self.net.hosts.items():
            losers = [one for one in self.dots(node).conflicts if one.losing_row and one.rule != "merge"]
            self.live -= {dict(zip(one.columns, one.losing_row, strict=True)).get("version") for one in losers}
            found.update(row[2] for row in self.rows(node))
            if host.engine.exchange.is_installing:
                continue
            for table in TABLES:
                dots, store = self.dots(node, table), host.engine.tables[table]
                self.require(node in HONEST or dots.highest < self.time + TOLERANCE_US // 2, f"{node} follows a clock")
                for key, dot in dots.items():
                    if store.definition.merges_columns and node in HONEST and node_of(dot[0]) != node:
                        continue  # A site combines the rows of two voters without a new dot.
                    change = key, table == "t" and store.newest(key)
                    self.require(self.named.setdefault((table, dot[:2]), change) == change, f"{dot} names two changes")
            self.require(not self.resolved & self.entries(node), f"{self.resolved & self.entries(node)} have returned")
        self.require(self.live <= found, f"versions {self.live - found} are lost")

    def exchange_all(self):
        net = self.net
        reports = [net.scatter(site, 3) for site in HONEST] + [net.gather(voter, *HONEST) for voter in VOTERS]
        reports += [net.gather(0, 3), net.gather(3, 0)]
        return reports + [net.gather(site, voter) for site in HONEST for voter in VOTERS]

    def check_parking(self):
        self.net.run(1, "INSERT INTO step SELECT -i, i % 2 FROM generate_series(1, 12) i")
        travelled = [self.net.scatter(1, 0).travelled.get(("step", 1, 0)) for _ in range(2)]
        self.require(travelled == [12, None], f"parked changes travel: {travelled}")

    def converge(self):
        net, self.offsets = self.net, dict.fromkeys(self.offsets, 0)
        self.trace.append("converging")
        for _ in range(8):
            reports = self.exchange_all()
            self.check()
            if not any(one.travelled for one in reports) and not any(map(self.entries, net.hosts)):
                break
            for keep in ("accept", "discard"):
                self.resolve(0, keep)
            net.gather(3, 0)
            self.resolve(1, "discard")
        else:
            self.require(False, f"the exchanges do not end: {[one.travelled for one in reports]}")
        self.require(self.rows(0) == self.rows(3), "the voters differ")
        for site in HONEST:
            own = [row for row in self.rows(site) if row[1] == f"site{site}"]
            self.require(own == [row for row in self.rows(0) if row[1] == f"site{site}"], f"site {site} differs")
        totals = [net.run(node, "SELECT (SELECT count(*) FROM step), n FROM stock") for node in net.hosts]
        expected = [(self.counts["steps"], self.counts["sold"])]
        self.require(totals == [expected] * 4, f"{totals} are not {expected}")
        self.check_parking()

    def actions(self):
        return {
            self.write: 40,
            self.sell: 10,
            self.annotate: 4,
            self.exchange: 40,
            self.resolve: 6,
            self.sweep: 3,
            self.set_clock: 6 * (self.seed % 2),
            self.wait: 1,
        }

    def run(self):
        with ExitStack() as stack:
            for module in (knowledge, parking, quarantine, stored_quarantine) if self.seed % 4 < 2 else ():
                stack.enter_context(patch.object(module, "MAX_RANGES", 3))
            stack.enter_context(patch.multiple(stored_quarantine, SMALL_ROWS=2, _REPACKED_AT_ONCE=2))
            stack.enter_context(patch.object(quarantine_blocks, "BLOCK_ENTRIES", 3))
            return super().run()


class WaysOutByColumn(WaysOut):
    newest = "newest_column"
