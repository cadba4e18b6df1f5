"""Deletes meet the changes of two honest confined sites, on voters that lag behind each other (R10 j).

1. The cascades of a delete that the hub refuses never apply there. A discard brings the rows back to the site.
2. An old tombstone does not win against a site's update of a newer row, also if the site is a relay, or in a retry.
3. A site that deletes a counter row and inserts it again clears exactly the sales that it has seen.
"""

from contextlib import suppress

from exdbsim.chain import HONEST, VOTERS, Chain, ChainNetwork
from exdbsql.schema.errors import ConflictError

KEYS = 6


class ChainDeletes(Chain):
    ranks, keep = (1, 0, 0, 1), None

    def _open(self, folder):
        self.prices = {}
        self.net = net = ChainNetwork(
            self,
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, price int) WITH (on_error = quarantine, on_conflict = newest)",
            "CREATE DISTRIBUTED TABLE stock (id int PRIMARY KEY, n int NOT NULL) WITH (counters = 'n')",
            "CREATE DISTRIBUTED TABLE sale (id int PRIMARY KEY) WITH (on_error = quarantine)",
            "CREATE DISTRIBUTED TABLE line (id int PRIMARY KEY, sale int REFERENCES sale"
            f" ON DELETE {self.rng.choice(('CASCADE', 'SET NULL'))}) WITH (strict_conflicts = false)",
            "GRANT SELECT, UPDATE ON t, sale TO sites",
            "GRANT ALL ON stock, line TO sites",
            voters=VOTERS,
            sites=HONEST,
            folder=folder,
        )
        net.admit(2, relays=self.seed % 2 == 1)
        net.run(0, f"INSERT INTO sale SELECT generate_series(0, {KEYS})", "INSERT INTO line SELECT id, id FROM sale")
        net.run(0, "INSERT INTO stock VALUES (1, 0)", "INSERT INTO t TABLE sale", "DELETE FROM t")
        net.scatter(0, 3, *HONEST)
        self.lines = net.run(0, "TABLE line")
        return net

    def actions(self):
        return {self.write: 30, self.sell: 15, self.restock: 5, self.cancel: 3, self.retry: 3, self.exchange: 40}

    def attempt(self, node, sql):
        self.net.hosts[node].engine.exchange.complete_installation()
        with suppress(ConflictError):
            self.trace.append(f"{node} {sql}: {(rows := self.net.run(node, sql))}")
            return rows
        return []

    def write(self, node):
        if node in HONEST:
            self.prices.update(self.attempt(2, f"UPDATE t SET price = {self.now} RETURNING *"))
        elif (key := self.rng.randrange(KEYS)) not in self.prices:
            self.prices.update(self.attempt(node, f"INSERT INTO t VALUES ({key}, 0) RETURNING *"))

    def restock(self, _):
        for (seen,) in self.attempt(1, "DELETE FROM stock RETURNING n"):
            self.net.run(1, "INSERT INTO stock VALUES (1, 100)")
            self.counts["sold"] += 100 - seen

    def cancel(self, _):
        self.attempt(self.rng.choice(HONEST), f"DELETE FROM sale WHERE id = {self.rng.randrange(KEYS)}")

    def retry(self, node):
        self.trace.append(f"{node} retries")
        self.net.hosts[node].begin("resolve_quarantined", dict.fromkeys(("t", "line", "sale")), None, keep=None)

    def check(self):
        for voter in VOTERS:
            self.require(self.net.run(voter, "TABLE line") == self.lines, "a refused delete has cascaded")
            self.require(all(one.rule != "policy" for one in self.dots(voter).conflicts), "an old tombstone has won")

    def converge(self):
        net = self.net
        for _ in range(2):
            net.gather(3, *HONEST)
            net.gather(0, 3, *HONEST)
            net.hosts[0].do("resolve_quarantined", {"sale": None, "line": None}, None, keep="discard")
            net.scatter(0, 3, *HONEST)
        expected = [sorted(self.prices.items()), [(1, self.counts["sold"])], self.lines]
        for node in net.hosts:
            found = [net.run(node, f"TABLE {table}") for table in ("t", "stock", "line")]
            self.require(found == expected, f"node {node} has {found}, not {expected}")
