"""Row filters, eviction, conflict policies, crashes, restores and DDL together (R10).

Every write stores a new number, its *version*. A version is *live* until a user who has it replaces it, or until
``exdb_conflicts`` shows it as a loser.

1. Some node has each live version, unless a restore took its last copy.
2. After unfiltered exchanges between all nodes, they agree, except for evicted rows, and no further row travels.
   A restore can bring back a replaced version. If a later one was evicted, no node may be left to replace it again.
3. In a star, a site that has exchanged both ways has the hub's rows of its filter, except for those it has evicted.
4. In a star whose rows have one writer at a time, nothing conflicts.
5. No version is reported as a reinsert over a version from which it descends. In a star, this also holds for the rule
   "evicted", unless a conflict lies between the two. Otherwise a branch does not identify all its ancestors.
6. Concurrent updates with equal results are reported.
"""

import tempfile
from collections import Counter, defaultdict
from contextlib import closing, suppress
from itertools import count, permutations
from pathlib import Path
from unittest.mock import patch

from exdbsim.replica_network import ReplicaNetwork
from exdbsim.scenario import Scenario
from exdbsql.cluster.exchange import tasks
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.engine.distributed import eviction, pieces, tombstones
from exdbsql.engine.distributed.resolution import Resolver
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import covers
from exdbsql.schema.errors import ConflictError

KEYS = 6
NODES = 4
POLICIES = ("error", "newest", "greatest(version)")
FILTERS = ("site = 1", "site = 2", "site = 3", "id < 3")
MIGRATIONS = (
    "ALTER TABLE t ADD note text DEFAULT 'x'",
    "ALTER TABLE t ALTER site TYPE bigint",
    "ALTER TABLE t DROP note",
)


class PartialReplicas(Scenario):
    """Even seeds are a star around node 0. In odd ones, any node exchanges with any other under any filter."""

    def __init__(self, seed):
        super().__init__(seed)
        self.is_star, self.policy = seed % 2 == 0, POLICIES[seed % 3]
        self.has_restores, self.storage = seed % 5 < 2, "disk" if seed % 7 == 6 else "memory"
        self.versions, self.live = count(1), {}
        self.evicted = defaultdict(set)  # versions by node and key
        self.is_strict = seed % 11 > 7
        self.ancestors = defaultdict(set)  # by version
        self.winners = set()  # versions that a conflict has given a new dot
        self.revived = set()  # replaced versions that a restore has brought back
        self.backups, self.migrated, self.migrations = {}, Counter(), 0

    @patch("exdbsql.cluster.threads.fibers.sleep", lambda seconds: None)  # nothing happens between retries
    def run(self, steps=120):
        with (
            tempfile.TemporaryDirectory(dir="/dev/shm" if Path("/dev/shm").is_dir() else None) as root,
            closing(ReplicaNetwork(self, Path(root), NODES, is_star=self.is_star)) as self.network,
            patch.object(pieces, "PIECE_ROWS", self.rng.choice((2, 1000))),
            patch.object(tasks, "TURN_ROWS", 2),
            patch.object(tombstones, "GRACE_ANSWERS", 1),
            patch.object(Resolver, "resolve", self._watched_conflicts(Resolver.resolve)),
            patch.object(eviction, "evict_keys", self._watched_eviction(eviction.evict_keys)),
        ):
            self.nodes = self.network.nodes
            for node in self.nodes:
                self.create(node)
            actions = {self.write: 30, self.ship: 40, self.evict: 8, self.sweep: 5, self.crash: 2, self.migrate: 1}
            actions[self.restore] = 5 * self.has_restores
            for action in self.rng.choices(list(actions), list(actions.values()), k=steps):
                self.act(action, self.rng.choice(self.nodes))
                for _ in range(self.rng.choice((2, 6, 100))):
                    self.network.step()
                self.require(not self.lost(), f"versions {self.lost()} are lost")
            self.finish()
            self.check_rare_orders()
        return self.counts

    def create(self, node):
        node.con.execute(
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, site int, version int)"
            f" WITH (storage = {self.storage}, on_conflict = '{self.policy}', strict_conflicts = {self.is_strict})"
        )

    def _watched_conflicts(self, resolve):
        def watched(resolver, *versions):
            resolution = resolve(resolver, *versions)
            self.counts["conflicts"] += 1
            if resolution and resolution.winner.row and not resolution.keeps_dot:
                self.winners.add(resolution.winner.row[2])
            self.trace.append(f"  conflict: {resolution or versions}")
            return resolution

        return watched

    def _watched_eviction(self, evict_keys):
        def watched(engine, store, gone, with_rows):
            node_id = node_of(engine.origin)
            self.trace.append(f"  {node_id} evicts {gone}")
            self.counts["evicted"] += len(with_rows)
            for key in with_rows:
                self.evicted[node_id, key].add(store.newest(key)[2])
            evict_keys(engine, store, gone, with_rows)

        return watched

    def states(self):
        return [f"{self.rows(node)} {dict(dots_of(node).items())} {dots_of(node).knowledge}" for node in self.nodes]

    def rows(self, node, where="true"):
        return dict(node.con.execute(f"SELECT id, version FROM t WHERE {where}").fetchall())

    def lost(self):
        for one in (one for node in self.nodes for one in dots_of(node).conflicts):
            if one.losing_row and one.rule != "merge":
                self.live.pop(one.losing_row[2], None)
            if one.winning_row and (one.rule == "reinsert" or (one.rule == "evicted" and self.knows_ancestors(one))):
                self.require(
                    one.losing_row[2] not in self.ancestors[one.winning_row[2]], f"an update is reported: {one}"
                )
        held = {version for node in self.nodes for version in self.rows(node).values()}
        return self.live.keys() - held - {row[2] for row in self.last_copies()}

    def last_copies(self):
        """The quarantined rows. After a restore of their sender, no table may have their changes."""
        entries = (one for node in self.nodes for one in dots_of(node).conflicts.quarantine)
        return [one.row for one in entries if one.action == "write"] if self.counts["restores"] else []

    def knows_ancestors(self, conflict):
        winners = self.ancestors[conflict.winning_row[2]] & self.winners
        return self.is_star and max(winners, default=0) < conflict.losing_row[2]

    def write(self, node):
        key, site, version = self.rng.randrange(KEYS), self.rng.randrange(1, NODES), next(self.versions)
        node.engine.exchange.complete_installation()
        former = self.rows(node).get(key)
        self.ancestors[version] = {former, *self.ancestors[former]}
        with suppress(ConflictError):  # an exchange has reserved the key
            if former and self.rng.random() < 0.3:
                node.con.execute("DELETE FROM t WHERE id = ?", (key,))
                self.trace.append(f"{node.id} deletes {key} as {dots_of(node).get(key)}")
            else:
                self.upsert(node, key, site, version)
            self.live.pop(former, None)

    def upsert(self, node, key, site, version):
        node.con.execute(
            "INSERT INTO t (id, site, version) VALUES (?, ?, ?)"
            " ON CONFLICT (id) DO UPDATE SET site = excluded.site, version = excluded.version",
            (key, site, version),
        )
        self.live[version] = key
        self.trace.append(f"{node.id} writes {key, site, version} as {dots_of(node).get(key)}")

    def ship(self, node):
        rng, command = self.rng, self.rng.choice(("scatter", "gather"))
        others, where = (
            sorted(set(rng.choices(node.connected(), k=rng.choice((1, 1, 2))))),
            rng.choice((*FILTERS, None, None, None)),
        )
        if self.is_star:
            others = others[:1]
            target = others[0] if command == "scatter" else node.id
            where = f"site = {target}" if target else None
        keep = rng.choice((None, "target", "target" if where else "source")) if self.policy == "error" else None
        self.begin(node, command, others, keep, where)

    def begin(self, node, command, others, keep, where):
        name, results = f"{node.id} {command}s {others} where {where} keep {keep}", []
        self.trace.append(name)

        def done(result):
            results.append(result)
            self.trace.append(f"  end of {name}: {str(getattr(result, 'taken', result))[:60]}")

        getattr(node.coordinator, command)(
            ["t"], others, done, keep, ExchangeTables(node.con.session, ["t"], where).filters()
        )
        return results

    def evict(self, node):
        if self.is_star and node.id == 0:
            return
        keeper, keys = self.rng.choice(node.connected()), self.rng.sample(range(KEYS), 4)
        node.coordinator.evict({"t": lambda row: row[0] in keys}, [keeper], lambda result: None)

    def sweep(self, node):
        node.coordinator.sweep()

    def crash(self, node):
        if self.rng.random() < 0.5:
            node.con.session._database.storage.write_checkpoint()
        self.network.restart(node, self.network.copy(node))

    def restore(self, node):
        """Take a backup, or return to the last one."""
        self.network.settle()
        if node.id not in self.backups:
            self.trace.append(f"{node.id} takes a backup")
            self.backups[node.id] = self.network.copy(node), self.migrated[node.id]
            return
        self.trace.append(f"{node.id} is restored")
        folder, self.migrated[node.id] = self.backups.pop(node.id)
        self.network.restart(node, folder)
        self.counts["restores"] += 1
        self.revived |= set(self.rows(self.nodes[node.id]).values()) - self.live.keys()
        for version in self.lost():
            del self.live[version]

    def migrate(self, absent):
        """All nodes but one apply the next migration and those that they have missed."""
        self.migrations = min(self.migrations + 1, len(MIGRATIONS))
        self.network.settle()
        for node in self.nodes:
            if node is not absent:
                for statement in MIGRATIONS[self.migrated[node.id] : self.migrations]:
                    node.con.execute(statement)
                self.migrated[node.id] = self.migrations

    def pull(self, target, source, where=None):
        """Run a whole GATHER, and return the number of rows that travelled."""
        results = self.begin(target, "gather", [source.id], "target" if self.policy == "error" else None, where)
        self.network.settle()
        self.require(not isinstance(results[0], Exception), f"an exchange fails at rest: {results}")
        return sum(results[0].travelled.values())

    def come_to_rest(self):
        self.network.is_star = False
        rounds = (sum(self.pull(*pair) for pair in permutations(self.nodes, 2)) for _ in range(8))
        self.require(0 in rounds, "rows travel for ever")
        self.require(not self.lost(), f"versions {self.lost()} are lost")

    def finish(self):
        self.migrate(None)
        if self.is_star and not self.counts["restores"]:
            self.check_star()
        self.come_to_rest()
        for node, other in permutations(self.nodes, 2):
            rows = self.rows(node)
            for key, version in self.rows(other).items():
                if key not in rows and self.is_beyond_repair(other, key, version):
                    continue
                is_evicted = key not in rows and covers(dots_of(node).knowledge.evicted, dots_of(other).get(key))
                is_evicted |= key not in rows and version in self.evicted[node.id, key]  # under another dot
                self.require(is_evicted or rows.get(key) == version, f"nodes {node.id} and {other.id} differ in {key}")

    def check_rare_orders(self):
        self.check_equal_updates()
        self.check_change_after_eviction()

    def check_equal_updates(self):
        (first, second, relay), version = self.rng.sample(self.nodes, 3), next(self.versions)
        self.upsert(first, KEYS, 1, version)
        self.pull(second, first)
        for node in (first, second):
            node.con.execute("UPDATE t SET site = site + 1 WHERE id = ?", (KEYS,))
        self.pull(relay, first)
        self.pull(second, relay)
        rules = second.con.execute(f"SELECT rule = 'merge' FROM exdb_conflicts WHERE key ->> 'id' = '{KEYS}'")
        self.require(rules.fetchall() == [(not self.is_strict,)], "equal updates merge unnoticed")

    def check_change_after_eviction(self):
        """Random steps rarely evict a row, bring a concurrent version and change that before the two versions meet."""
        (keeper, site, other), key = self.rng.sample(self.nodes, 3), KEYS + 1

        def change(node):
            self.live.pop(self.rows(node).get(key), None)
            self.upsert(node, key, 1, next(self.versions))

        change(site)
        self.pull(other, site)
        change(site)
        change(other)
        self.pull(keeper, site)
        site.coordinator.evict({"t": lambda row: row[0] == key}, [keeper.id], lambda result: None)
        self.network.settle()
        self.pull(site, other)
        change(site)
        self.pull(keeper, site)
        self.require(not self.lost(), f"versions {self.lost()} are lost")

    def is_beyond_repair(self, holder, key, version):
        evicted = [one for node in self.nodes for one in self.evicted[node.id, key]]
        return version in self.revived and max(evicted, default=0) > version and bool(dots_of(holder).knowledge.gaps)

    def check_star(self):
        hub, *sites = self.nodes
        for site in sites:
            self.pull(hub, site)
        for site in sites:
            where = f"site = {site.id}"
            self.pull(site, hub, where)
            rows, wanted = self.rows(site, where), self.rows(hub, where)
            wanted = {key: one for key, one in wanted.items() if key in rows or one not in self.evicted[site.id, key]}
            self.require(rows == wanted, f"site {site.id} has {rows} instead of {wanted}")
        conflicts = self.counts["conflicts"]
        for site in sites:
            for key in self.rows(site, f"site = {site.id}"):
                self.live.pop(self.rows(site)[key], None)
                self.upsert(site, key, site.id, next(self.versions))
            self.pull(hub, site)
        self.require(self.counts["conflicts"] == conflicts, "a change of a current row conflicts")


def dots_of(node):
    return node.engine.tables["t"].distributed
