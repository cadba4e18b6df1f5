"""The policy "newest_column" under the faults of `PartialReplicas`, and on a hub with confined sites (R10 l).

A write stores new numbers in some columns. A number is *live* until a user replaces it, or until ``exdb_conflicts``
lists it. A user who has had a number and lost it by an eviction can still replace it.

1. Some node has each live number, unless a restore took its last copy.
2. In the end, the nodes agree, except for evicted rows, and no further row travels.
3. A merge keeps a constraint over two columns, and computes a generated column. Counters add up.
4. In a row that is never deleted, each column ends with the number that was written last, by the hybrid clock.
5. A confined site changes only the columns that its role may update, whatever stamps it sends.
"""

from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from itertools import count, permutations

from exdbsim.chain import FORGER, HONEST, VOTERS, Chain, ChainNetwork
from exdbsim.partial_replicas import KEYS, NODES, PartialReplicas, dots_of
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.version_vectors import covers
from exdbsql.schema.distribution.shipment import columns_of
from exdbsql.schema.errors import ConflictError, IntegrityError

COLUMNS = "version", "a", "b"
DELETED_KEYS = 0, 5


def listed(dots, columns):
    """The numbers of some columns that a conflict log shows as losers."""
    rows = (dict(zip(one.columns, one.losing_row, strict=True)) for one in dots.conflicts if one.losing_row)
    return {row.get(name) for row in rows for name in columns}


class ColumnMerging(PartialReplicas):
    def __init__(self, seed):
        super().__init__(seed)
        self.has_counter, self.has_quarantine, self.switches = seed % 3 == 0, seed % 13 > 8, seed % 17 > 12
        self.policy = "newest_column"
        self.had = defaultdict(set)  # numbers by node, key and column
        self.last = {}  # by key and column, the greatest stamp with its number
        self.added = defaultdict(int)  # by key

    def create(self, node):
        policy, counter = "newest" if self.switches else self.policy, ", counters = n" * self.has_counter
        node.con.execute(
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, site int, version int, a int, b int, n numeric NOT NULL,"
            " low int, high int, total int GENERATED ALWAYS AS (a + b) STORED, CHECK (low < high))"
            f" WITH (storage = {self.storage}, on_conflict = {policy}, on_error = quarantine{counter})"
        )
        node.con.execute(f"CREATE UNIQUE INDEX u ON t ((a % 7)) WHERE {self.has_quarantine}")

    def rows(self, node, where="true"):
        rows = node.con.execute(f"SELECT id, version, a, b, site, n, low, high, total FROM t WHERE {where}")
        return {key: tuple(rest) for key, *rest in rows}

    def write(self, node):
        rng, key = self.rng, self.rng.randrange(KEYS)
        node.engine.exchange.complete_installation()
        self.lost()
        former = self.rows(node).get(key)
        deletes = former and key in DELETED_KEYS and rng.random() < 0.4
        names = rng.sample(COLUMNS, rng.choice((0, 1, 1, 2))) if former and not deletes else COLUMNS
        values, amount = {name: next(self.versions) for name in names}, 4 ** next(self.versions) * self.has_counter
        with suppress(ConflictError, IntegrityError):
            if deletes:
                node.con.execute("DELETE FROM t WHERE id = ?", (key,))
            elif former:
                other = rng.choice(("low = high - 1", "high = low + 1", "low = 0, high = 9", "site = site % 3 + 1"))
                changes = "".join(f"{name} = {value}, " for name, value in values.items())
                node.con.execute(f"UPDATE t SET {changes}{other}, n = n + ? WHERE id = ?", (amount, key))
            else:
                row = key, rng.randrange(1, NODES), *values.values(), amount
                node.con.execute("INSERT INTO t VALUES (?, ?, ?, ?, ?, ?, 0, 9)", row)
            self.trace.append(f"{node.id} writes {key}: {self.rows(node).get(key)} as {self.times(node, key)}")
            self.added[key] += amount
            self.note(node, key, values, deletes)
        if any(dots_of(node).conflicts.quarantine):
            self.counts["quarantined"] += 1
            keep = rng.choice((None, "discard"))
            self.trace.append(f"{node.id} resolves its quarantine: {keep}")
            node.coordinator.resolve_quarantined(
                {"t": keep and (lambda row: row[0] in DELETED_KEYS)}, None, lambda result: None, keep
            )

    def note(self, node, key, values, deletes):
        stamp = dots_of(node).get(key)[1::-1]
        for name, value in values.items():
            for replaced in self.had[node.id, key, name]:
                self.live.pop(replaced, None)
            if not deletes:
                self.live[value] = key
                self.last[key, name] = max(self.last.get((key, name), ()), (stamp, value))

    def times(self, node, key):
        return (dot := dots_of(node).get(key)) and (dot[:2], ColumnTimes.of(dot))

    def states(self):
        times = [{key: self.times(node, key) for key in range(KEYS)} for node in self.nodes]
        return [f"{self.rows(node)} {times[node.id]} {dots_of(node).knowledge}" for node in self.nodes]

    def lost(self):
        held = set()
        for node in self.nodes:
            for value in listed(dots_of(node), COLUMNS):
                self.live.pop(value, None)
            for key, (version, a, b, _, amounts, low, high, total) in self.rows(node).items():
                self.require(low < high and total == a + b, f"a merge has broken row {key}")
                self.require(not int(amounts) & ~self.added[key], f"a change of row {key} counts twice")
                for name, value in zip(COLUMNS, (version, a, b), strict=True):
                    self.had[node.id, key, name].add(value)
                    held.add(value)
        return self.live.keys() - held

    def migrate(self, absent):
        if not self.switches:
            super().migrate(absent)
        for node in self.nodes:
            if node is not absent:
                node.con.execute(f"ALTER TABLE t SET (on_conflict = {self.policy})")

    def finish(self):
        self.migrate(None)
        for node in self.nodes:
            node.con.execute("DROP INDEX u")
            node.coordinator.resolve_quarantined({"t": None}, None, lambda result: None, None)
            self.network.settle()
        self.come_to_rest()
        self.counts["overruled"] += sum(dots_of(node).conflicts.total for node in self.nodes)
        for node, other in permutations(self.nodes, 2):
            rows, evicted = self.rows(node), dots_of(node).knowledge.evicted
            for key, row in self.rows(other).items():
                is_evicted = key not in rows and (
                    self.evicted[node.id, key] or covers(evicted, dots_of(other).get(key))
                )
                self.require(is_evicted or rows.get(key) == row, f"nodes {node.id} and {other.id} differ in {key}")
        if not (self.counts["restores"] or self.switches):
            self.check_winners()

    def check_winners(self):
        for node in self.nodes:
            for key, row in self.rows(node).items():
                if key not in DELETED_KEYS and not ColumnTimes.of(dots_of(node).get(key)).reinserted:
                    expected = tuple(self.last[key, name][1] for name in COLUMNS)
                    self.require(row[:3] == expected, f"the wrong winner in row {key}: expected {expected}")
                    self.require(row[4] == self.added[key], f"changes of the counter of row {key} are lost")

    def check_rare_orders(self):
        """A node evicts the winner of a column, and then gets the loser from a third node."""
        (keeper, site, other), key = self.rng.sample(self.nodes, 3), KEYS
        keeper.con.execute("INSERT INTO t VALUES (?, 1, 0, 0, 0, 0, 0, 9)", (key,))
        self.pull(other, keeper)
        other.con.execute("UPDATE t SET a = 1 WHERE id = ?", (key,))
        for _ in range(50):  # The clocks are skewed.
            keeper.engine.clock_us()
        keeper.con.execute("UPDATE t SET a = 2 WHERE id = ?", (key,))
        self.pull(site, keeper)
        site.coordinator.evict({"t": lambda row: row[0] == key}, [keeper.id], lambda result: None)
        self.network.settle()
        for pair in ((keeper, other), (site, other), (site, keeper)):
            self.pull(*pair)
        self.require(self.rows(site)[key] == self.rows(keeper)[key], "the nodes differ after an eviction")


class ColumnChain(Chain):
    """Sites may update `note` and `seen`. Only the voters write `secret`, and move a row between the shops.

    In odd seeds, sites also insert and delete. The forger is in the first shop, and tries to change `secret`.
    """

    def _open(self, folder):
        self.versions, self.live, self.keep = count(1), set(), None
        self.inserts, self.had = self.seed % 2 == 1, defaultdict(set)
        storage, counter = "disk" if self.seed % 7 == 6 else "memory", ", counters = n" * (self.seed % 3 == 0)
        self.net = net = ChainNetwork(
            self,
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, shop text, secret int, note int, seen int, n int NOT NULL)"
            f" WITH (on_conflict = newest_column, on_error = quarantine, storage = {storage}{counter})",
            f"GRANT SELECT, UPDATE (note, seen, n){', INSERT, DELETE' * self.inserts} ON t TO site1, site2",
            f"GRANT SELECT, UPDATE (note, seen) ON t TO site{FORGER}",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            f"CREATE POLICY own ON t USING (shop = replace(current_user, '{FORGER}', '1'))",
            voters=VOTERS,
            sites=(*HONEST, FORGER),
            folder=folder,
        )
        return net

    def forged(self, piece):
        """The stamps of its own changes go to other columns, or get the origin of a voter."""
        changes, voter = [], self.net.hosts[self.rng.choice(VOTERS)].engine.origin
        for key, row, *dot in piece.changes:
            if row and self.seed % 3 != 0:
                times, stamp = ColumnTimes.of(tuple(dot)), (dot[1], self.rng.choice((dot[0], voter)))
                forgeries = (
                    times._replace(changed={**times.changed, 2: stamp}),
                    times._replace(changed={one: at for one, at in times.changed.items() if one != 2}),
                    ColumnTimes(stamp, self.rng.choice((0, stamp[0] - 1))),
                )
                dot = self.rng.choice(forgeries).in_dot(tuple(dot))
            changes.append((key, row, *dot))
        return replace(super().forged(piece), changes=columns_of(changes))

    def write(self, node):
        rng, key = self.rng, self.rng.randrange(4)
        self.net.hosts[node].engine.exchange.complete_installation()
        self.check()
        exists, may_insert = any(row[0] == key for row in self.rows(node)), node in VOTERS or self.inserts
        shop = f"'site{node if node in HONEST else rng.choice(HONEST)}'"
        values = {name: next(self.versions) for name in ("secret", "note", "seen")}
        if node == FORGER:
            sql, values = f"UPDATE t SET secret = -1 WHERE id = {key}", {}
        elif not exists and may_insert:
            sql = f"INSERT INTO t VALUES ({key}, {shop}, {', '.join(map(str, values.values()))}, 0)"
        elif not exists:
            return
        elif may_insert and rng.random() < 0.15:
            sql, values = f"DELETE FROM t WHERE id = {key}", dict.fromkeys(values)
        else:
            name = rng.choice(list(values) if node in VOTERS else ("note", "seen"))
            move, values = f", shop = {shop}" * (node in VOTERS and rng.random() < 0.2), {name: values[name]}
            sql = f"UPDATE t SET {name} = {values[name]}{move} WHERE id = {key}"
        with suppress(ConflictError):
            self.net.run(node, sql)
            self.trace.append(f"{node} {sql}")
            for name, value in values.items():
                self.live = self.live - self.had[node, key, name] | {value} - {None}

    def check(self):
        found = set()
        for node in self.net.hosts.keys() - {FORGER}:
            self.live -= listed(self.dots(node), ("secret", "note", "seen"))
            self.live -= {value for one in self.dots(node).conflicts.quarantine for value in (one.row or ())[2:5]}
            for key, shop, *values, _ in self.rows(node):
                self.require(values[0] > 0, "a site has changed a column without the privilege")
                self.require(node in VOTERS or shop == f"site{node}", "a row is misplaced")
                for name, value in zip(("secret", "note", "seen"), values, strict=True):
                    self.had[node, key, name].add(value)
                found.update(values)
        self.require(self.live <= found, f"the numbers {self.live - found} are lost")

    def states(self):
        times = {
            node: {key: (dot[:2], ColumnTimes.of(dot)) for key, dot in self.dots(node).items()}
            for node in self.net.hosts
        }
        return [f"{node} {self.rows(node)} {times[node]} {self.dots(node).knowledge}" for node in self.net.hosts]

    def converge(self):
        net = self.net
        self.trace.append("converging")
        for _ in range(10):
            reports = [net.gather(0, 3), *(net.scatter(site, 0) for site in HONEST)]
            self.counts["discarded"] += len(list(self.dots(0).conflicts.quarantine))
            net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
            reports += [net.gather(3, 0), *(net.gather(site, voter) for site in HONEST for voter in VOTERS)]
            self.check()
            if not any(one.travelled for one in reports):
                break
        else:
            self.require(False, "rows keep travelling")
        self.require(self.rows(0) == self.rows(3), "the voters differ")
        for site in HONEST:
            own = [row for row in self.rows(0) if row[1] == f"site{site}"]
            self.require(self.rows(site) == own, f"site {site} differs")

    def actions(self):
        return {self.write: 45, self.exchange: 50, self.sweep: 5}
