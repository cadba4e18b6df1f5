"""Two confined sites delete and insert counter rows, on voters that lag behind each other (R10 i and j).

Each change adds a new power of four, so a value shows which changes it includes. The sites lack DELETE on `stock`.

1. Each counter is the sum of its totals. In the end, all nodes have the same counters.
2. A refused delete takes no sale from a voter.
3. A site that may not update a counter adds nothing to it on a voter.
4. A row that a site inserts after the hub's delete has none of the amounts that were deleted.
"""

from exdbsim.chain import HONEST, VOTERS, ChainNetwork
from exdbsim.chain_deletes import ChainDeletes
from exdbsql.engine.mvcc.dots.pn_counters import PnCounter

POLICIES = "newest", "newest_column", "greatest(note)"
RIGHTS = "SELECT, UPDATE", "SELECT, INSERT, UPDATE", "SELECT, UPDATE (note)", "SELECT"
TABLES = "stock", "renewed"
ONLY_DELETED, INSERTED_AGAIN = 1, 2
"""The keys of `stock`."""


class ChainCounters(ChainDeletes):
    def _open(self, folder):
        policy, self.rights = POLICIES[self.seed % 3], RIGHTS[self.seed // 3 % 4]
        self.kept = self.of_sites = 0
        self.net = net = ChainNetwork(
            self,
            *(
                f"CREATE DISTRIBUTED TABLE {name} (id int PRIMARY KEY, note int, n numeric NOT NULL)"
                f" WITH (counters = n, on_error = quarantine, on_conflict = '{policy}')"
                for name in TABLES
            ),
            f"GRANT {self.rights} ON stock TO sites",
            "GRANT ALL ON renewed TO sites",
            voters=VOTERS,
            sites=HONEST,
            folder=folder,
        )
        net.run(0, "INSERT INTO stock VALUES (1, 0, 1), (2, 0, 1)")
        net.run(0, "INSERT INTO renewed SELECT generate_series(1, 6), 0, 1")
        net.scatter(0, 3, *HONEST)
        return net

    def dots(self, node):
        return self.net.hosts[node].engine.tables["stock"].distributed

    def rows(self, node):
        return [self.net.run(node, f"TABLE {name}") for name in TABLES]

    def actions(self):
        changes = {self.sell: 15, self.write: 8, self.cancel: 8, self.restock: 8, self.renew: 20}
        return changes | {self.discard: 8, self.exchange: 50}

    def amount(self, node):
        self.of_sites |= 4**self.now * (node in HONEST)
        return 4**self.now

    def sell(self, node):
        key, amount = self.rng.choice((ONLY_DELETED, INSERTED_AGAIN)), self.amount(node)
        if self.attempt(node, f"UPDATE stock SET n = n + {amount} WHERE id = {key} RETURNING id"):
            self.kept |= amount * (node in VOTERS and key == ONLY_DELETED)
            self.counts["sold"] += 1
        self.attempt(node, f"UPDATE renewed SET n = n + {amount} RETURNING id")

    def write(self, node):
        self.attempt(node, f"UPDATE stock SET note = {self.now} WHERE id = {self.rng.choice((1, 2))} RETURNING id")

    def cancel(self, _):
        self.attempt(self.rng.choice(HONEST), f"DELETE FROM stock WHERE id = {ONLY_DELETED} RETURNING id")

    def restock(self, node):
        if self.attempt(node, f"DELETE FROM stock WHERE id = {INSERTED_AGAIN} RETURNING id"):
            self.net.run(node, f"INSERT INTO stock VALUES ({INSERTED_AGAIN}, {self.now}, {self.amount(node)})")

    def renew(self, node):
        """One voter deletes a first row, and one site fills the gaps."""
        if node in VOTERS:
            self.attempt(3, f"DELETE FROM renewed WHERE id = {self.rng.randint(1, 6)} AND note = 0 RETURNING id")
        else:
            rows = f"SELECT generate_series(1, 6), {self.now}, {4**self.now}"
            self.attempt(1, f"INSERT INTO renewed {rows} ON CONFLICT DO NOTHING RETURNING id")

    def discard(self, _):
        self.trace.append(f"{(voter := self.rng.choice(VOTERS))} discards")
        self.net.hosts[voter].begin("resolve_quarantined", {"stock": None}, None, keep="discard")

    def check(self):
        for node, host in self.net.hosts.items():
            host.engine.exchange.complete_installation()
            for name, rows in zip(TABLES, self.rows(node), strict=True):
                dots = host.engine.tables[name].distributed
                self.require(all(n == PnCounter.of(dots.get(key)).value(0) for key, _, n in rows), "a sum is wrong")
        for voter in VOTERS if not self.rights.endswith("UPDATE") else ():
            values = [int(n) for _, _, n in self.rows(voter)[0]]
            self.require(not any(value & self.of_sites for value in values), "a site has changed a counter")

    def exchange_all(self):
        """Return whether a row has travelled."""
        net, links = self.net, [(voter, site) for voter in VOTERS for site in HONEST]
        reports = [net.gather(*nodes) for link in self.rng.sample(links, len(links)) for nodes in (link, link[::-1])]
        reports.append(net.gather(0, 3))
        net.hosts[0].do("resolve_quarantined", {"stock": None}, None, keep="discard")
        reports.append(net.scatter(0, 3, *HONEST))
        self.counts["rounds"] += 1
        return any(one.travelled for one in reports)

    def converge(self):
        self.require(not all(self.exchange_all() for _ in range(12)), "rows keep travelling")
        self.check()
        stock, renewed = hub = self.rows(0)
        self.require(all(self.rows(node) == hub for node in self.net.hosts), "the counters differ")
        self.require(int(stock[0][2]) & self.kept == self.kept, "a refused delete has taken a sale")
        self.require(not any(note and int(n) & 1 for _, note, n in renewed), "a deleted amount has returned")
