"""Confined sites update rows whose later versions are hidden from them (rules 7 and 14 of row_merge.py).

Odd versions are hidden. The sites often gather without the right to write, so that the voters tell them nothing of
hidden changes. The seed decides whether site 1 relays, and whether a lagging voter refuses to judge.

A written version stays until its holder replaces it, or a conflict log or a quarantine shows it.
"""

from contextlib import suppress
from itertools import count

from exdbsim.chain import HONEST, VOTERS, Chain, ChainNetwork
from exdbsql.schema.errors import ConflictError

KEYS = range(4)


class ChainHidden(Chain):
    ranks = 1, 0, 0, 1

    def _open(self, folder):
        self.versions, self.live = count(2, 2), set()
        self.net = net = ChainNetwork(
            self,
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, version int)"
            " WITH (on_conflict = 'greatest(version)', on_error = quarantine)",
            "GRANT ALL ON t TO sites",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY even ON t FOR SELECT USING (version % 2 = 0)",
            "CREATE POLICY edit ON t FOR UPDATE USING (true)",
            voters=VOTERS,
            sites=HONEST,
            folder=folder,
        )
        net.admit(1, relays=self.seed % 2 == 1)
        net.run(0, f"INSERT INTO t SELECT generate_series(0, {KEYS[-1]}), 0")
        net.scatter(0, 3, *HONEST)
        return net

    def equip(self, node, engine):
        engine.clock_us = lambda: next(self.clock)
        engine.exchange.has_other_judges = lambda table: self.seed % 4 < 2

    def actions(self):
        return {self.write: 45, self.exchange: 30, self.fetch_without_rights: 25}

    def write(self, node):
        self.net.hosts[node].engine.exchange.complete_installation()
        key, version = self.rng.choice(KEYS), next(self.versions) + (node in VOTERS and self.rng.random() < 0.5)
        for (former,) in self.net.run(node, f"SELECT version FROM t WHERE id = {key}"):
            with suppress(ConflictError):
                self.execute(node, f"UPDATE t SET version = {version} WHERE id = {key}")
                self.live = self.live - {former} | {version}

    def exchange(self, node):
        peers = self.rng.sample(sorted(self.net.hosts[node].neighbours()), 2)[: self.rng.choice((1, 2))]
        self._gather(node, peers)

    def fetch_without_rights(self, _):
        self.net.everywhere("REVOKE UPDATE, DELETE ON t FROM sites")
        self._gather(self.rng.choice(HONEST), [self.rng.choice(VOTERS)])
        self.net.everywhere("GRANT ALL ON t TO sites")

    def _gather(self, node, peers):
        self.trace.append(f"{node} gathers {peers}")
        self.net.hosts[node].begin("gather", None, peers)
        self.net.proceed(200)

    def check(self):
        found = set()
        for node, host in self.net.hosts.items():
            host.engine.exchange.complete_installation()
            log = self.dots(node).conflicts
            self.live -= {one.losing_row[1] for one in log}
            self.counts.update({one.rule for one in log})
            found.update(row[1] for row in (*self.rows(node), *(one.written for one in log.quarantine if one.written)))
        self.require(self.live <= found, f"versions {self.live - found} are lost")

    def converge(self):
        self.trace.append("converging")
        for _ in range(3):
            for voter, other in (VOTERS, VOTERS[::-1]):
                self.net.gather(voter, other, *HONEST)
            for site in HONEST:
                self.net.gather(site, *VOTERS)
            self.check()
        self.require(self.rows(0) == self.rows(3), "the voters differ")
