"""Two voters and two confined sites make two columns counters, each node at another time (R10 i).

Each change adds a new power of four, so a value shows which changes it includes. Before its ALTER TABLE, only one node
changes each column of a row, because concurrent changes would still conflict.

1. No value includes a change twice.
2. In the end, all nodes have every change, and a column that nobody has changed is NULL.
"""

from collections import defaultdict

from exdbsim.chain import HONEST, VOTERS, ChainNetwork
from exdbsim.chain_deletes import ChainDeletes

COLUMNS, KEYS = ("a", "b"), range(5)


class ChainAddedCounters(ChainDeletes):
    def _open(self, folder):
        self.net = net = ChainNetwork(
            self,
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, a numeric CHECK (a >= 0), b numeric)"
            " WITH (on_error = quarantine, on_conflict = newest_column)",
            f"GRANT {self.rng.choice(('ALL', 'SELECT, UPDATE', 'SELECT, UPDATE (a, b)'))} ON t TO sites",
            voters=VOTERS,
            sites=HONEST,
            folder=folder,
        )
        net.run(0, f"INSERT INTO t SELECT generate_series(0, {KEYS[-1]}), 1")
        net.scatter(0, 3, *HONEST)
        self.altered, self.writers = set(), {}
        self.added = defaultdict(int, {(key, "a"): 1 for key in KEYS})
        return net

    def actions(self):
        return {self.sell: 45, self.alter: 8, self.exchange: 45}

    def alter(self, node):
        self.net.hosts[node].engine.exchange.complete_installation()
        self.execute(node, "ALTER TABLE t SET (counters = 'a, b')")
        self.altered.add(node)

    def sell(self, node):
        place = key, column = self.rng.choice(KEYS), self.rng.choice(COLUMNS)
        if node in self.altered or self.writers.setdefault(place, node) == node:
            change = f"{column} = coalesce({column}, 0) + {4**self.now}"
            if self.attempt(node, f"UPDATE t SET {change} WHERE id = {key} RETURNING id"):
                self.added[place] += 4**self.now
                self.counts["sold" if node in self.altered else "raced"] += 1

    def check(self):
        for node in self.net.hosts:
            for key, *values in self.rows(node):
                for column, value in zip(COLUMNS, values, strict=True):
                    self.require(not int(value or 0) & ~self.added[key, column], "a change counts twice")

    def converge(self):
        net = self.net
        for node in net.hosts:
            self.alter(node)
        for _ in range(3):
            reports = [net.gather(3, *HONEST), net.gather(0, 3, *HONEST), net.scatter(0, 3, *HONEST)]
        self.require(not any(one.travelled for one in reports), "rows keep travelling")
        expected = [(key, *(self.added[key, column] or None for column in COLUMNS)) for key in KEYS]
        for node in net.hosts:
            self.require(self.rows(node) == expected, f"changes are lost on node {node}")
