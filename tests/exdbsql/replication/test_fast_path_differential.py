"""Generated constraint checks change nothing but speed.

Random programs run on two clusters of two nodes each. One cluster uses only the complete checks. Each step must have the
same result in both.
"""

import random
from typing import Any, Final

import pytest

from exdbsql.api import load_dictionary
from exdbsql.cluster.threads.waits import Wait
from exdbsql.database.database import Database
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.database import Database as Engine
from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import ClusterError, Error
from tests.exdbsql.conftest import ModelLog, ModelNode
from tests.exdbsql.session.test_generated_checks import disable_generated_checks

SCHEMA: Final = """
CREATE TABLE t (id integer PRIMARY KEY, v integer UNIQUE, n smallint NOT NULL CHECK (n < 7));
CREATE TABLE p (a integer, b text, n integer, PRIMARY KEY (a, b));
CREATE LOCAL TABLE l (id integer PRIMARY KEY, n integer);
CREATE DISTRIBUTED TABLE d (id integer PRIMARY KEY, n integer);
"""
TABLES: Final = ("t", "p", "l", "d")
CHANGES: Final = (
    "INSERT INTO t VALUES (?, ?, 1)",
    *("UPDATE t SET v = ? WHERE id = ?",) * 3,
    *("UPDATE t SET n = n + 1 WHERE id = ?",) * 2,
    "DELETE FROM t WHERE id = ?",
    "INSERT INTO p VALUES (?, 'b', 1)",
    "UPDATE p SET n = n + 1 WHERE a = ? AND b = 'b'",
    "INSERT INTO l VALUES (?, 1)",
    "UPDATE l SET n = n + 1 WHERE id = ?",
    "DELETE FROM l WHERE id = ?",
)
OTHERS: Final = (
    "SELECT * FROM t WHERE id = ?",
    "SELECT * FROM t WHERE id = ? FOR UPDATE",
    "SELECT count(*), sum(n) FROM t WHERE id > ?",
    "UPDATE t SET n = n + 1 WHERE id = ? RETURNING id, n",
    "UPDATE t SET n = 0 WHERE id >= ?",
    "INSERT INTO d VALUES (?, 1)",
)
CONTROL: Final = (
    "BEGIN",
    "BEGIN ISOLATION LEVEL SERIALIZABLE",
    "BEGIN ISOLATION LEVEL READ COMMITTED",
    "BEGIN READ ONLY",
    "SAVEPOINT s",
    "ROLLBACK TO s",
    "SET default_transaction_isolation = 'read committed'",
    *("RESET ALL",) * 8,
    "SET read_consistency = 'linearizable'",
    "SET synchronous_commit = 'all'",
    "CREATE TEMP TABLE own (a integer PRIMARY KEY) ON COMMIT DELETE ROWS",
    "INSERT INTO own VALUES (1)",
    "SELECT count(*) FROM own",
    "DISCARD TEMP",
)
DEFINITIONS: Final = (
    "ALTER TABLE t ADD COLUMN more integer",
    "ALTER TABLE t DROP COLUMN more",
    "ALTER TABLE t ADD CONSTRAINT low CHECK (v < 30)",
    "ALTER TABLE t DROP CONSTRAINT low",
    "CREATE UNIQUE INDEX p_n ON p (n)",
    "DROP INDEX p_n",
    "DROP TABLE p",
    "CREATE TABLE p (a integer, b text, n integer, PRIMARY KEY (a, b))",
    "CREATE TABLE child (a integer PRIMARY KEY, t integer REFERENCES t)",
    "DROP TABLE child",
)

MISCHIEF: Final = ("quorum", "lose_command", "lose_answer", "interrupt", "skip_origin", "detach", "attach", "snapshot")


class Node(ModelNode):
    """A node that can leave and come back, and take over the state of another."""

    is_detached = False

    def detach(self) -> None:
        self.is_detached = True
        self.log.nodes.remove(self)

    def attach(self, _params: Any, _timeout_s: float, _before_replacing: Any) -> None:
        self.is_detached = False
        self.take_over()
        self.log.nodes.append(self)

    def take_over(self) -> None:
        """A node that has lagged: the state comes as a snapshot."""
        source = next((node for node in self.log.nodes if node is not self), None)
        if source is not None:
            self.replication.log.restore(source.replication.log.snapshot())

    def wait_applied_everywhere(self) -> None:
        self.require_quorum()


class Cluster:
    """Two nodes, and two connections to the first, one to the second."""

    def __init__(self, *, with_code: bool) -> None:
        self.log = ModelLog()
        self.nodes: list[Node] = []
        self.databases: list[Database] = []
        for node_id in range(2):
            replication = Replication(Engine(load_dictionary(SCHEMA), debug=True), node_id)
            node = Node(self.log, node_id, replication)
            replication.attach_node(node)
            self.nodes.append(node)
            self.databases.append(Database(f"node{node_id}", replication._engine, replication))
        self.connections = [self.databases[i].connect() for i in (0, 0, 1)]
        for connection in self.connections:  # READ COMMITTED would wait for a connection of the same thread.
            connection.session.settings.set_defaults({"lock_timeout": "1"})
        self.with_code = with_code

    def do(self, who: int, what: str, values: tuple[Any, ...]) -> Any:
        """One step; what it gives, or raises."""
        if not self.with_code:
            for database in self.databases:
                disable_generated_checks(database.engine)
        connection = self.connections[who]
        node = self.nodes[who // 2]
        try:
            match what:
                case "COMMIT":
                    return connection.commit()
                case "ROLLBACK":
                    return connection.rollback()
                case "autocommit":
                    connection.autocommit = bool(values[0])
                    return None
                case "quorum":
                    self.log.has_quorum = not self.log.has_quorum
                    return None
                case "lose_command" | "lose_answer" | "interrupt" | "skip_origin":
                    return self._fail_once(connection, node, what)
                case "detach" | "attach":
                    return self._come_and_go(node, what)
                case "snapshot":
                    return None if node.is_detached else node.take_over()
            cursor = connection.execute(what, values or None)
            return cursor.fetchall() if cursor.description else cursor.rowcount
        except Error as error:
            return type(error), error.sqlstate, error.message, error.retryable
        except KeyboardInterrupt:
            assert node.unheard is not None
            node.unheard(None if node.count % 2 else ClusterError("it never left"))
            return "interrupted"

    def _fail_once(self, connection: Connection, node: Node, what: str) -> Any:
        if node.is_detached or not self.log.has_quorum:
            return None
        setattr(self.log, what, True)
        if what == "skip_origin" and len(self.log.nodes) < 2:
            self.log.skip_origin = False
        try:
            connection.commit()
        finally:
            skipped, self.log.skip_origin = self.log.skip_origin, False
            self.log.lose_command = self.log.lose_answer = self.log.interrupt = False
            if skipped:
                node.take_over()
            for transaction_id, status in list(node.outcomes.items()):
                node.outcomes[transaction_id] = "void" if status == "unknown" else status
        return None

    def _come_and_go(self, node: Node, what: str) -> None:
        replication = node.replication
        if what == "detach" and not node.is_detached and len(self.log.nodes) == 2:
            replication.detach()
        elif what == "attach" and node.is_detached and self.log.has_quorum:
            replication.attach(None, discard=False, wait=Wait())

    def rows(self) -> list[Any]:
        """All that the nodes hold."""
        return [
            {name: sorted(store.rows_at().items()) for name, store in database.engine.tables.items()}
            for database in self.databases
        ]

    def close(self) -> None:
        for connection in self.connections:
            connection.close()
        for database in self.databases:
            database.close()
            engine = database.engine
            assert not engine.snapshots.holders
            assert not engine.pending_reads
            assert not any(store.reserved.keys or store.storage._chains for store in engine.tables.values())


def step(rng: random.Random) -> tuple[str, tuple[Any, ...]]:
    """One step of a random program: mostly short transactions, and now and then what may come between their parts."""
    chance = rng.random()
    if chance < 0.45:
        what = rng.choice(CHANGES)
        key, value = rng.randrange(10), rng.randrange(40)
        many = what.count("?") == 2
        return what, ((value, key) if what.startswith("UPDATE") else (key, value)) if many else (key,)
    if chance < 0.86:
        return rng.choice(("COMMIT", "COMMIT", "COMMIT", "ROLLBACK")), ()
    if chance < 0.91:
        return rng.choice(OTHERS), (rng.randrange(8),)
    if chance < 0.955:
        return rng.choice(CONTROL), ()
    if chance < 0.962:
        return rng.choice(DEFINITIONS), ()
    if chance < 0.97:
        return "autocommit", (rng.randrange(2),)
    return rng.choice(MISCHIEF), ()


@pytest.mark.parametrize("seed", range(16))
def test_random_programs_end_the_same_without_generated_checks(seed: int) -> None:
    rng = random.Random(seed)
    with_it, without = Cluster(with_code=True), Cluster(with_code=False)
    for cluster in (with_it, without):
        for number in range(8):
            cluster.do(0, CHANGES[0], (number, number))
            cluster.do(0, "COMMIT", ())
    used_code = bool(with_it.databases[0].engine.code)
    failed, changed = [False] * 3, [False] * 3
    for number in range(250):
        who = rng.randrange(3)
        what, values = step(rng)
        if (failed[who] or changed[who]) and rng.random() < 0.6:
            what, values = "ROLLBACK" if failed[who] else "COMMIT", ()
        if not with_it.log.has_quorum and rng.random() < 0.1:
            what, values = "quorum", ()
        expected = without.do(who, what, values)
        assert with_it.do(who, what, values) == expected, (number, who, what, values)
        assert with_it.rows() == without.rows(), (number, who, what, values)
        failed[who], changed[who] = isinstance(expected, tuple), what in CHANGES
    assert used_code
    with_it.close()
    without.close()
