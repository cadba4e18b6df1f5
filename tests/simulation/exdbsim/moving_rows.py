"""Two confined sites move their guests' rows to other keys and tables. Two voters take some of the days (R10 q).

The sites send to voter 0, which passes their changes on. Its entries are retried, accepted and discarded one by one.
Links are cut, and nodes crash.

1. Each voter always has a row of each guest. On voter 3, a row that a discard has brought back can be quarantined.
2. Once the voters give up their days, the quarantines become empty, all nodes agree, and nothing travels.
"""

from itertools import count

from exdbsim.chain import HONEST, VOTERS, Chain, ChainNetwork
from exdbsql.schema.errors import ConflictError, IntegrityError

TABLES = "t", "u"
GUESTS = range(4)
POLICIES = "newest", "newest_column", "newest_column, counters = n"


class MovingRows(Chain):
    ranks = 1, 0, 0, 1

    def _open(self, folder):
        self.keys, self.keep, self.restorable = count(10), None, set()
        storage = "disk" if self.seed % 7 == 6 else "memory"
        self.net = net = ChainNetwork(
            self,
            *(
                f"CREATE DISTRIBUTED TABLE {table} (id int PRIMARY KEY, guest int, day int UNIQUE, n int NOT NULL)"
                f" WITH (on_error = quarantine, storage = {storage}, on_conflict = {POLICIES[self.seed % 3]})"
                for table in TABLES
            ),
            "GRANT ALL ON t, u TO sites",
            voters=VOTERS,
            sites=HONEST,
            folder=folder,
        )
        net.run(0, *(f"INSERT INTO t VALUES ({guest}, {guest}, {guest}, 1)" for guest in GUESTS))
        net.scatter(0, *HONEST, 3)
        return net

    def rows(self, node):
        return self.net.run(node, "SELECT 't', * FROM t UNION ALL SELECT 'u', * FROM u")

    def entries(self, node, table):
        return list(self.net.hosts[node].engine.tables[table].distributed.conflicts.quarantine)

    def _write(self, node, *statements):
        self.trace.append(f"{node} {statements}")
        self.net.hosts[node].engine.exchange.complete_installation()
        try:
            self.net.run(node, "BEGIN", *statements, "COMMIT")
        except ConflictError, IntegrityError:
            self.net.run(node, "ROLLBACK")

    def move(self, node):
        """A voter takes one of the next days instead."""
        rng, new, target = self.rng, next(self.keys), self.rng.choice(TABLES)
        if node in VOTERS:
            self._write(node, f"INSERT INTO {target} VALUES ({new}, NULL, {new + rng.randrange(1, 4)}, 1)")
        elif own := [row for row in self.rows(node) if row[2] is not None and row[2] % 2 == node % 2]:
            table, key, guest, day, _ = rng.choice(own)
            insert = f"INSERT INTO {target} VALUES ({new}, {guest}, {rng.choice((day, new, new))}, 1)"
            if rng.random() < 0.7:
                self._write(node, f"DELETE FROM {table} WHERE id = {key}", insert)
            else:
                self._write(node, f"UPDATE {table} SET day = {new} WHERE id = {key}")

    def exchange(self, node):
        peer = self.rng.choice((3, *HONEST)) if node == 0 else 0
        kind = self.rng.choice(("scatter", "gather"))
        self.trace.append(f"{node} {kind} {peer}")
        self.net.hosts[node].begin(kind, None, [peer])

    def crash(self, node):
        if self.rng.random() < 0.5:
            self.net.connections[node].session._database.storage.write_checkpoint()
        super().crash(node)

    def resolve(self, _):
        keep, table = self.rng.choice((None, "accept", "discard", "discard")), self.rng.choice(TABLES)
        if entries := self.entries(0, table):
            entry = self.rng.choice(entries)
            self.counts[keep] += 1
            self.counts["waiting"] += any(one.action == "delete" for one in entries)
            self.trace.append(f"0 resolves {entry[1:7]} of {table} with {keep}")
            for one in TABLES if keep == "discard" else ():
                self.restorable |= {other.key for other in self.entries(0, one) if other.action == "delete"}
            conditions = {table: lambda row: row[0] == entry.key}
            self.net.hosts[0].coordinator.resolve_quarantined(conditions, None, lambda result: None, keep)

    def check(self):
        for voter in VOTERS:
            lost = set(GUESTS) - {row[2] for row in self.rows(voter)}
            entries = [one for table in TABLES for one in self.entries(voter, table)]
            lost -= {one.row[1] for one in entries if one.written and one.key in self.restorable}
            self.require(not lost, f"voter {voter} has no row of the guests {lost}")

    def converge(self):
        net = self.net
        self.trace.append("converging")
        for _ in range(8):
            for voter in VOTERS:
                net.run(voter, *(f"DELETE FROM {table} WHERE guest IS NULL" for table in TABLES))
            reports = [net.scatter(site, 0) for site in HONEST] + [net.gather(0, 3)]
            reports += [net.gather(node, 0) for node in (3, *HONEST)]
            self.check()
            if not any(one.travelled for one in reports):
                break
        else:
            self.require(False, f"the exchanges do not end: {[one.travelled for one in reports]}")
        self.require(all(self.rows(node) == self.rows(0) for node in net.hosts), "the nodes differ")
        left = [net.run(node, "SELECT key, reason FROM exdb_quarantine") for node in net.hosts]
        self.require(not any(left), f"changes stay in quarantine: {left}")

    def actions(self):
        return {self.move: 50, self.exchange: 35, self.resolve: 12, self.sweep: 3}
