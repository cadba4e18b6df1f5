"""Transactions hold row locks under "newest_column" while exchanges run and nodes crash (R10 l).

Each transaction reads a row and later writes all of its columns, as an ORM does. It increments the column of its node.

1. A transaction that has got its lock commits.
2. No increment is lost, and the exchanges that have yielded leave nothing behind.
"""

from collections import Counter

from exdbsim.chain import HONEST, VOTERS, Chain, ChainNetwork
from exdbsql.schema.errors import ConflictError, OperationalError

NODES, KEYS = sorted((*VOTERS, *HONEST)), range(3)


class LockedRows(Chain):
    ranks = 1, 0, 0, 1

    def _open(self, folder):
        self.locked, self.added, self.keep = {}, Counter(), None
        columns = ", ".join(f"n{node} int DEFAULT 0" for node in NODES)
        self.net = net = ChainNetwork(
            self,
            f"CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, {columns}) WITH (on_conflict = newest_column)",
            "GRANT ALL ON t TO sites",
            voters=VOTERS,
            sites=HONEST,
            folder=folder,
        )
        net.run(0, f"INSERT INTO t (id) SELECT generate_series(0, {KEYS[-1]})")
        net.scatter(0, *HONEST, 3)
        return net

    def write(self, node):
        (self.commit if node in self.locked else self.lock)(node)

    def lock(self, node):
        self.net.hosts[node].engine.exchange.complete_installation()
        self.net.run(node, "SET row_locks = wait", "BEGIN ISOLATION LEVEL READ COMMITTED")
        try:
            (row,) = self.net.run(node, f"SELECT * FROM t WHERE id = {self.rng.choice(KEYS)} FOR UPDATE NOWAIT")
        except OperationalError as error:
            self.require(error.sqlstate == "55P03", f"a lock fails: {error}")
            self.net.run(node, "ROLLBACK")
            self.counts["reserved"] += 1
        else:
            self.trace.append(f"{node} locks {row}")
            self.locked[node] = row

    def commit(self, node):
        key, *values = self.locked.pop(node)
        changes = ", ".join(f"n{one} = {value + (one == node)}" for one, value in zip(NODES, values, strict=True))
        self.trace.append(f"{node} commits {key} {changes}")
        try:
            self.net.run(node, f"UPDATE t SET {changes} WHERE id = {key}", "COMMIT")
        except ConflictError as error:
            self.require(False, f"the holder of a lock fails: {error}")
        self.added[key, node] += 1

    def crash(self, node):
        self.locked.pop(node, None)
        super().crash(node)

    def actions(self):
        return {self.write: 50, self.exchange: 50}

    def check(self):
        pass

    def converge(self):
        for node in list(self.locked):
            self.commit(node)
        for _ in range(2):
            for node in (*HONEST, 3):
                self.net.scatter(node, 0)
            self.net.scatter(0, *HONEST, 3)
        expected = [(key, *(self.added[key, node] for node in NODES)) for key in KEYS]
        self.require(all(self.rows(node) == expected for node in NODES), f"increments of {expected} are lost")
