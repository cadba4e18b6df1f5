"""Counter columns under the faults of `PartialReplicas`, with a quarantine in half of the seeds (R10 i).

Each change adds a new power of four, so a value shows which changes it includes, and how often.

1. No value includes a change twice, or a change of another row.
2. Some node has each change, unless a restore took its last copy, or its row was deleted or discarded.
3. In the end, the nodes agree, except for evicted rows, and no further row travels.
4. Changes of counters alone never conflict.
"""

from collections import defaultdict
from contextlib import suppress
from itertools import permutations

from exdbsim.partial_replicas import KEYS, NODES, PartialReplicas, dots_of
from exdbsql.engine.mvcc.dots.version_vectors import covers
from exdbsql.schema.errors import ConflictError, IntegrityError

DELETED_KEYS = 0, 5


class Counting(PartialReplicas):
    def __init__(self, seed):
        super().__init__(seed)
        self.has_edits, self.has_quarantine = seed % 8 > 1, seed % 8 > 3
        self.added = defaultdict(int)  # by key

    def create(self, node):
        node.con.execute(
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, site int, version int, n numeric NOT NULL)"
            f" WITH (storage = {self.storage}, on_conflict = '{self.policy}', counters = n, on_error = quarantine)"
        )
        node.con.execute(f"CREATE UNIQUE INDEX u ON t ((version % 7)) WHERE {self.has_quarantine}")

    def rows(self, node, where="true"):
        rows = node.con.execute(f"SELECT id, site, version, n FROM t WHERE {where}")
        return {key: (site, version, int(n)) for key, site, version, n in rows}

    def write(self, node):
        rng, key, version = self.rng, self.rng.randrange(KEYS), next(self.versions)
        is_edit, may_go = self.has_edits and rng.random() < 0.4, self.has_edits and key in DELETED_KEYS
        row = key, *((rng.randrange(1, NODES), version) if is_edit else (key % 3 + 1, key)), 4**version
        node.engine.exchange.complete_installation()
        with suppress(ConflictError, IntegrityError):
            if may_go and rng.random() < 0.4:
                node.con.execute("DELETE FROM t WHERE id = ?", (key,))
            else:
                text = "INSERT INTO t VALUES (?, ?, ?, ?) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n"
                node.con.execute(text + ", site = excluded.site, version = excluded.version" * is_edit, row)
                self.added[key] += row[-1]
                self.live |= {} if may_go else {version: key}
            self.trace.append(f"{node.id} writes {key}: {self.rows(node).get(key)} as {dots_of(node).get(key)}")
        if any(dots_of(node).conflicts.quarantine):
            self.counts["quarantined"] += 1
            keep = rng.choice((None, "discard"))
            condition = keep and (lambda row: row[0] in DELETED_KEYS)
            self.trace.append(f"{node.id} resolves its quarantine: {keep}")
            node.coordinator.resolve_quarantined({"t": condition}, None, lambda result: None, keep)

    def lost(self):
        held = 0
        for key, (*_, value) in (item for node in self.nodes for item in self.rows(node).items()):
            self.require(not value & ~self.added[key], f"a change of row {key} counts twice")
            held |= value
        for row in self.last_copies():
            held |= int(row[3])
        return {version for version in self.live if not held & 4**version}

    def finish(self):
        self.migrate(None)
        for node in self.nodes:
            node.con.execute("DROP INDEX u")
            node.coordinator.resolve_quarantined({"t": None}, None, lambda result: None, "source")
            self.network.settle()
        self.come_to_rest()
        self.require(self.has_edits or not self.counts["conflicts"], "changes of counters conflict")
        for node, other in permutations(self.nodes, 2):
            rows, evicted = self.rows(node), dots_of(node).knowledge.evicted
            for key, row in self.rows(other).items():
                is_evicted = key not in rows and (
                    self.evicted[node.id, key] or covers(evicted, dots_of(other).get(key))
                )
                self.require(is_evicted or rows.get(key) == row, f"nodes {node.id} and {other.id} differ in {key}")

    def check_rare_orders(self):
        """A row returns with an outdated total of the node that has evicted it."""
        (keeper, site, other), key = self.rng.sample(self.nodes, 3), KEYS
        site.con.execute("INSERT INTO t VALUES (?, 1, 1, 1)", (key,))
        self.pull(other, site)
        for node, amount in ((site, 10), (other, 100)):
            node.con.execute("UPDATE t SET n = n + ? WHERE id = ?", (amount, key))
        self.pull(keeper, site)
        site.coordinator.evict({"t": lambda row: row[0] == key}, [keeper.id], lambda result: None)
        self.network.settle()
        self.pull(site, other)
        site.con.execute("UPDATE t SET n = n + 1000 WHERE id = ?", (key,))
        self.pull(keeper, site)
        self.require(self.rows(keeper)[key][-1] == 1111, "changes before an eviction are lost")
