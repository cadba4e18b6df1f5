"""Two voters exchange rows with three confined sites in random order (R10 j). Site 4 forges its shipments.

Verdicts and new policies go through the log. Links are cut, and nodes crash.

1. No site stores a row of another shop, and no voter takes a forged row of an honest shop.
2. A written version stays until its holder replaces it, or a conflict log or a quarantine shows it.
3. In the end, the voters agree, each honest site has its part, counters add up, and nothing travels.
4. A conflict between the voters goes to the quarantine if a site has written one of its rows, and only then.
"""

import shutil
from contextlib import closing, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from confined_network import ConfinedNetwork

from crash_images import copy_at_one_moment
from exdbsim.scenario import Scenario, ScenarioNetwork
from exdbsql.cluster.exchange import tasks
from exdbsql.engine.distributed import pieces
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.errors import ConflictError

VOTERS, HONEST, FORGER = (0, 3), (1, 2), 4


class ChainNetwork(ScenarioNetwork, ConfinedNetwork):
    """Its nodes are durable."""

    def start(self, node_id, engine):
        self.scenario.equip(node_id, engine)
        return super().start(node_id, engine, lambda: None)

    def crash(self, node_id):
        host, folder = self.hosts[node_id], self.folder / str(node_id)
        left = copy_at_one_moment(folder, self.folder / "left")
        self.connections[node_id].close()
        shutil.rmtree(folder)
        left.rename(folder)
        self.lose(host)
        self.open(node_id)
        self.hosts[node_id].coordinator.settle_orphans()


class Chain(Scenario):
    ranks = 1, 0, 0, 1, 0

    def _open(self, folder):
        seed, self.versions, self.live = self.seed, count(1), set()
        self.key, rule = ("id", "shop, id")[seed % 2], ("error", "newest", "greatest(version)")[seed % 3]
        storage = "disk" if seed % 7 == 6 else "memory"
        self.net = net = ChainNetwork(
            self,
            f"CREATE DISTRIBUTED TABLE t (id int, shop text, version int, PRIMARY KEY ({self.key}))"
            f" WITH (on_conflict = '{rule}', on_error = quarantine, storage = {storage})",
            "CREATE DISTRIBUTED TABLE stock (id int PRIMARY KEY, n int NOT NULL) WITH (counters = 'n')",
            "CREATE DISTRIBUTED TABLE note (id int PRIMARY KEY, t int) WITH (on_error = quarantine)",
            "GRANT ALL ON t, stock, note TO sites",
            "ALTER TABLE note ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY own ON note USING (t IN (SELECT id FROM t)) WITH CHECK (true)",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY own ON t USING (shop = current_user)",
            voters=VOTERS,
            sites=(*HONEST, FORGER),
            folder=folder,
        )
        self.keep = "target" if rule == "error" else None
        net.run(0, "INSERT INTO stock VALUES (1, 0)")
        return net

    def equip(self, node, engine):
        engine.clock_us = lambda: next(self.clock)
        if node == FORGER:
            read = engine.exchange.read_changes
            engine.exchange.read_changes = lambda *arguments: (one and self.forged(one) for one in read(*arguments))

    def execute(self, node, statement):
        self.trace.append(f"{node} {statement}")
        self.net.run(node, statement)

    def forged(self, piece):
        others = {host.engine.origin: 1 << 51 for host in self.net.hosts.values() if host.id != FORGER}
        return replace(piece, vector=Knowledge({**piece.vector.bound, **others}))

    def states(self):
        return [
            f"{node} {self.rows(node)} {dict(self.dots(node).items())} {self.dots(node).knowledge}"
            for node in self.net.hosts
        ]

    def dots(self, node):
        return self.net.hosts[node].engine.tables["t"].distributed

    def rows(self, node):
        return self.net.run(node, "TABLE t")

    def write(self, node):
        key, version = self.rng.randrange(5), -1 if node == FORGER else next(self.versions)
        shop = f"site{node if node in HONEST else self.rng.choice(HONEST)}"
        where = f"id = {key}" if self.key == "id" else f"id = {key} AND shop = '{shop}'"
        sql = f"INSERT INTO t VALUES ({key}, '{shop}', {version}) ON CONFLICT ({self.key}) DO UPDATE SET shop = '{shop}', version = {version}"
        self.net.hosts[node].engine.exchange.complete_installation()
        former = {one for (one,) in self.net.run(node, f"SELECT version FROM t WHERE {where}")}
        if deletes := former and self.rng.random() < 0.3:
            sql = f"DELETE FROM t WHERE {where}"
        with suppress(ConflictError):
            self.net.run(node, sql)
            self.trace.append(f"{node} {'deletes' if deletes else 'writes'} {key} {shop} {version} over {former}")
            self.live = self.live - former | (set() if deletes or node == FORGER else {version})

    def annotate(self, node):
        if node == FORGER:  # Its false vector would make the voters differ in its own rows.
            return
        self.counts["notes"] += 1
        self.net.run(node, f"INSERT INTO note VALUES ({self.counts['notes']}, {self.rng.randrange(5)})")

    def sell(self, node):
        with suppress(ConflictError):
            self.counts["sold"] += len(self.net.run(node, "UPDATE stock SET n = n + 1 RETURNING 1"))

    def exchange(self, node):
        kind = self.rng.choice(("scatter", "gather"))
        peers = self.rng.sample(sorted(self.net.hosts[node].neighbours()), self.rng.choice((1, 1, 2)))
        self.trace.append(f"{node} {kind} {peers}")
        self.net.hosts[node].begin(kind, None, peers, keep=self.keep and self.rng.choice((None, "source", "target")))

    def clash(self):
        """Check rule 4 after all nodes agree."""
        net, author = self.net, self.rng.choice((0, 1))
        net.everywhere("ALTER TABLE note DISABLE ROW LEVEL SECURITY")
        for node in (author, 3):
            net.run(node, f"INSERT INTO note VALUES (0, {node})")
        net.scatter(1, 0)
        results = net.hosts[0].begin("gather", ["note"], [3])
        net.settle()
        self.require(
            isinstance(results[0], ConflictError) == (author in VOTERS), f"a clash of node {author}: {results}"
        )

    def sweep(self, node):
        self.trace.append(f"{node} sweeps")
        self.net.hosts[node].coordinator.sweep()

    def renew_policy(self, _):
        condition = f"shop = current_user AND id < {9 + next(self.versions)}"
        self.net.define(self.rng.choice(VOTERS), f"ALTER POLICY own ON t USING ({condition})")

    def crash(self, node):
        self.trace.append(f"{node} crashes")
        self.net.crash(node)

    def check(self):
        found = set()
        for node in self.net.hosts.keys() - {FORGER}:
            rows, log = self.rows(node), self.dots(node).conflicts
            self.require(
                all(row[2] > 0 and (node in VOTERS or row[1] == f"site{node}") for row in rows), "a row is misplaced"
            )
            self.live -= {one.losing_row[2] for one in log if one.losing_row and one.rule != "merge"}
            found.update(row[2] for row in rows)
        self.require(self.live <= found, f"versions {self.live - found} are lost")

    def converge(self):
        net = self.net
        self.trace.append("converging")
        for voter, other in (VOTERS, VOTERS[::-1]):
            net.hosts[voter].do("gather", ["stock"], [other])
        self.require(net.run(0, "TABLE stock") == net.run(3, "TABLE stock"), "the counters of the voters differ")
        for _ in range(8):
            reports = [net.scatter(site, 0, keep=self.keep) for site in net.sites]
            reports.append(net.gather(0, 3, keep=self.keep))
            net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
            reports.append(net.gather(3, 0, keep=self.keep))
            reports += [net.gather(site, voter, keep=self.keep and "source") for site in HONEST for voter in VOTERS]
            self.check()
            if not any(one.taken for one in reports):
                break
        self.require(self.rows(0) == self.rows(3), "the voters differ")
        for site in HONEST:
            self.require(
                self.rows(site) == [row for row in self.rows(0) if row[1] == f"site{site}"], f"site {site} differs"
            )
            notes = net.run(0, f"SELECT * FROM note WHERE t IN (SELECT id FROM t WHERE shop = 'site{site}')")
            self.require(net.run(site, "TABLE note") == notes, f"the notes of site {site} differ")
            self.require(not net.gather(site, 0).travelled, "rows keep travelling")
        self.require(len(net.run(0, "TABLE note")) == self.counts["notes"], "notes are lost")
        sums = [net.run(node, "SELECT n FROM stock") for node in (*VOTERS, *HONEST)]
        self.require(sums == [[(self.counts["sold"],)]] * 4, f"{sums} are not {self.counts['sold']}")
        self.clash()

    def actions(self):
        return {
            self.write: 30,
            self.sell: 10,
            self.annotate: 10,
            self.exchange: 50,
            self.sweep: 5,
            self.renew_policy: 2,
        }

    @patch.object(pieces, "PIECE_ROWS", 2)
    @patch.object(tasks, "TURN_ROWS", 2)
    @patch("exdbsql.cluster.threads.fibers.sleep", lambda seconds: None)
    def run(self):
        actions, self.clock = self.actions() | {self.crash: 2}, count(1_800_000_000_000_000, 100)
        with (
            TemporaryDirectory(dir="/dev/shm" if Path("/dev/shm").is_dir() else None) as folder,
            closing(self._open(Path(folder))),
        ):
            self.consensus.begin_faults()
            for action in self.rng.choices(list(actions), list(actions.values()), k=100):
                self.now += 1
                action(self.rng.choice(list(self.net.hosts)))
                self.net.proceed(self.rng.choice((2, 10, 200)))
                self.check()
            self.net.end_faults()
            self.converge()
        return self.counts
