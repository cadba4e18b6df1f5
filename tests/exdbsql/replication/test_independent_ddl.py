"""DDL conflicts only with changes to the same objects, and succeeds beside constant writes."""

import itertools
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import exdbsql
from exdbsql.commands.planning.statement_cache import DdlText
from exdbsql.schema.ddl.parser import parse_ddl

from .. import real_nodes
from ..durable import opened, state_after_crash, state_of


def run(connection, script):
    for statement in script.split(";"):
        cursor = connection.execute(statement)
    return cursor.fetchall() if cursor.description else None


def connected(database, *name):
    connection = database.connect(*name)
    connection.autocommit = True
    return connection


@pytest.fixture(params=["standalone", "cluster"])
def databases(request):
    if request.param == "standalone":
        return [request.getfixturevalue("database")] * 2
    return request.getfixturevalue("nodes")[:2]


def create_and_fill(name):
    return f"BEGIN; CREATE TABLE {name} (id serial PRIMARY KEY, v text); INSERT INTO {name} (v) VALUES ('{name}')"


def test_transactions_that_create_and_fill_different_tables_both_commit(databases):
    one, other = map(connected, databases)
    run(one, create_and_fill("a"))
    run(other, create_and_fill("b") + ", ('b')")
    run(one, "COMMIT")
    run(other, "COMMIT")
    assert run(other, "SELECT currval('b_id_seq'), lastval()") == [(2, 2)]
    assert run(other, "SELECT * FROM a") == [(1, "a")]
    assert run(one, "INSERT INTO b (v) VALUES ('c'); SELECT * FROM b ORDER BY id") == [(1, "b"), (2, "b"), (3, "c")]


def test_the_same_name_in_different_databases_is_no_conflict(databases):
    one = connected(databases[0])
    run(one, "CREATE DATABASE shop")
    other = connected(databases[1], "shop")
    for script in (create_and_fill("a"), "COMMIT"):
        run(one, script)
        run(other, script)
    assert run(one, "SELECT * FROM a") == run(other, "SELECT * FROM a") == [(1, "a")]


def test_roles_that_create_different_tables_do_not_conflict(databases):
    one, other = map(connected, databases)
    run(one, "CREATE ROLE ann; CREATE ROLE bob; GRANT CREATE ON SCHEMA public TO ann, bob; SET ROLE ann")
    run(one, create_and_fill("a"))
    run(other, f"SET ROLE bob; {create_and_fill('b')}; COMMIT")
    assert run(one, "INSERT INTO a (v) VALUES ('c'); COMMIT; SELECT * FROM a ORDER BY id") == [(1, "a"), (2, "c")]


def test_truncate_and_copy_ignore_ddl_on_another_table(databases):
    one, other = map(connected, databases)
    run(one, f"{create_and_fill('a')}; COMMIT; BEGIN; TRUNCATE a RESTART IDENTITY")
    run(other, "CREATE INDEX ON t (name)")
    with one.cursor().copy("COPY a (v) FROM STDIN") as copy:
        copy.write("x\n")
        run(other, "ALTER TABLE t ADD n int")
        copy.write("y\n")
    assert run(one, "COMMIT; SELECT * FROM a ORDER BY id") == [(1, "x"), (2, "y")]


def test_a_database_executes_ddl_without_a_connection(databases):
    text = "ALTER TABLE t ADD a int"
    databases[0].execute_ddl(DdlText(text, parse_ddl(text)[0]))
    assert databases[1].dictionary.table("t").has_column("a")


def test_a_transaction_with_only_ddl_is_executed_again(databases):
    one, other = map(connected, databases)
    run(one, "BEGIN; ALTER TABLE t ADD a int DEFAULT 1")
    run(other, "ALTER TABLE t ADD b int DEFAULT 2; INSERT INTO t (id) VALUES (1)")
    assert run(one, "COMMIT; SELECT a, b FROM t") == [(1, 2)]


def test_autocommit_ddl_succeeds_beside_constant_writes(tmp_path):
    with real_nodes.nodes(tmp_path, (1, 1), "CREATE TABLE w (id int PRIMARY KEY, v int)") as cluster:
        ids, is_done, has_written = itertools.count(), threading.Event(), threading.Semaphore(0)

        def write(database):
            connection, written = connected(database), []
            while not is_done.is_set():
                with suppress(exdbsql.ConflictError):
                    connection.execute("INSERT INTO w (id, v) VALUES (?, ?)", (number := next(ids), number))
                    written.append(number)
                has_written.release()
            return written

        migrator = connected(cluster.databases[1])
        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(write, database) for database in cluster.databases.values()]
            try:
                for action in ("ADD CHECK (v >= 0)", "ALTER v SET NOT NULL", "ALTER v TYPE numeric", "ADD UNIQUE (v)"):
                    assert all(has_written.acquire(timeout=60) for _ in range(10))
                    migrator.execute(f"ALTER TABLE w {action}")
            finally:
                is_done.set()
        written = sorted(number for writer in writers for number in writer.result())
        run(migrator, "SET read_consistency = linearizable")
        assert run(migrator, "SELECT id, v FROM w ORDER BY id") == [(number, number) for number in written]


SETUP = """
CREATE TYPE mood AS ENUM ('a', 'b', 'c');
CREATE TABLE m (k int PRIMARY KEY, v int, e mood, u text UNIQUE);
INSERT INTO m VALUES (1, 10, 'a', 'x'), (2, 20, 'c', 'y'), (3, NULL, 'b', 'z');
CREATE LOCAL TABLE l (k int PRIMARY KEY, e mood[]); INSERT INTO l VALUES (1, '{a,c}')
"""
STEPS = (
    *(f"ALTER TABLE m {action}" for action in (
        "ADD n int DEFAULT 4", "ADD n serial", "ADD n mood DEFAULT 'c'", "ADD n int GENERATED ALWAYS AS (k * 2) STORED",
        "DROP n", "DROP v", "RENAME v TO n", "RENAME n TO v", "ALTER v TYPE bigint", "ALTER v TYPE text",
        "ALTER v TYPE int USING v::int + 1", "ALTER k TYPE bigint USING k + 10", "ALTER e TYPE text", "ALTER v SET NOT NULL",
        "DROP CONSTRAINT m_pkey", "ADD PRIMARY KEY (k)", "ADD PRIMARY KEY (e)", "ADD CHECK (v IS NOT NULL)",
        "DROP CONSTRAINT m_u_key", "ALTER v SET DEFAULT 9",
    )),
    "ALTER TABLE l ADD n mood DEFAULT 'b'", "INSERT INTO l (k) VALUES (2)", "CREATE UNIQUE INDEX ON m (v)",
    "ALTER TYPE mood ADD VALUE 'd' BEFORE 'a'", "ALTER TYPE mood RENAME VALUE 'a' TO 'f'",
    "ALTER TYPE mood RENAME VALUE 'c' TO 'a'", "DELETE FROM m WHERE v IS NULL", "DELETE FROM m WHERE u = 'x'",
    "INSERT INTO m (k, u) VALUES (4, 'x')", "UPDATE m SET k = k + 1", "UPDATE m SET u = u || 'u' WHERE k % 2 = 0",
    "SELECT * FROM m",
)  # fmt: skip


def tables(connection):
    return [run(connection, f"SELECT * FROM {query}") for query in ("m ORDER BY e, u, k", "l ORDER BY k")]


def migrate(connection, seed):
    """Run random statements in one transaction. Return those that succeeded."""
    done = []
    run(connection, f"{SETUP}; BEGIN")
    for step in random.Random(seed).choices(STEPS, k=9):
        try:
            run(connection, f"SAVEPOINT s; {step}")
            done.append(step)
        except exdbsql.DatabaseError as error:
            assert not isinstance(error, exdbsql.InternalError)
            run(connection, "ROLLBACK TO s")
    return done


@pytest.mark.parametrize("seed", [*range(10), *(pytest.param(n, marks=pytest.mark.soak) for n in range(10, 150))])
def test_one_entry_has_the_effect_of_its_statements_one_by_one(database, nodes, tmp_path, seed):
    origin, expected = connected(nodes[0]), connected(database)
    steps = migrate(origin, seed)
    run(origin, "COMMIT")
    run(expected, ";".join([SETUP, *steps]))
    assert tables(origin) == tables(expected), steps
    assert tables(connected(nodes[1]))[0] == tables(expected)[0], steps
    assert nodes[0].engine.tables["m"].rows_at() == nodes[1].engine.tables["m"].rows_at()
    with opened(tmp_path / "data") as durable:
        connection = connected(durable)
        migrate(connection, seed)
        seen = tables(connection)
        run(connection, "COMMIT")
        assert tables(connection) == seen, steps
        assert state_after_crash(tmp_path / "data") == state_of(durable), steps
