"""Generated checks and complete checks give the same results for concurrent random transactions."""

import random
import re

import pytest

import exdbsql
from exdbsql.api import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.integrity.table_code import SchemaCode
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.replication.replicator import Replication
from tests.exdbsql.conftest import ModelLog, ModelNode

SCHEMA = """
CREATE TABLE p (id integer PRIMARY KEY, u integer UNIQUE, up integer REFERENCES p ON DELETE SET NULL, n integer);
CREATE TABLE c (p integer REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE, k integer, u integer REFERENCES p (u) {},
    PRIMARY KEY (p, k));
CREATE TABLE g (k integer, p integer, n integer, FOREIGN KEY (k, p) REFERENCES c (k, p) MATCH FULL);
CREATE INDEX ON g (p DESC, k, n);
CREATE UNIQUE INDEX ON g ((6 / n)) WHERE n < 3;
"""
STATEMENTS = (
    *["INSERT INTO p VALUES (?, ?, NULL, 0)", "INSERT INTO c VALUES (?, 1, ?)", "INSERT INTO g VALUES (1, ?, ?)"] * 3,
    "INSERT INTO p VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET u = excluded.u WHERE p.n < 3",
    "INSERT INTO p VALUES (?, ?) ON CONFLICT DO NOTHING",
    "UPDATE p SET u = ? WHERE id = ?",
    "UPDATE p SET up = ? WHERE id = ?",
    "UPDATE p SET id = ? WHERE id = ?",
    "UPDATE p SET n = n + 1 WHERE id > ?",
    "UPDATE p SET u = 4 - u",
    "UPDATE c SET u = ? WHERE p = ?",
    "UPDATE g SET n = ? WHERE p = ?",
    *["DELETE FROM p WHERE id = ?", "DELETE FROM c WHERE p = ? AND k = 1", "DELETE FROM g WHERE p = ?"] * 2,
    *["COMMIT"] * 9,
)
VIOLATIONS = """
SELECT u FROM p WHERE u IS NOT NULL GROUP BY u HAVING count(*) > 1
UNION ALL SELECT p FROM c WHERE NOT EXISTS (SELECT 1 FROM p WHERE id = c.p)
UNION ALL SELECT p FROM g WHERE NOT EXISTS (SELECT 1 FROM c WHERE c.p = g.p)
"""


def disable_generated_checks(engine):
    engine.code = SchemaCode({}, engine.links)
    engine.code.has_deferrable = True


def open_databases(schema, in_cluster):
    engines = [Engine(load_dictionary(schema), debug=True) for _ in range(1 + in_cluster)]
    if not in_cluster:
        return [Database("alone", engines[0])]
    log, databases = ModelLog(), []
    for number, engine in enumerate(engines):
        replication = Replication(engine, number)
        replication.attach_node(ModelNode(log, number, replication))
        databases.append(Database("node", engine, replication))
    return databases


def history(seed, in_cluster, generated):
    rng = random.Random(seed)
    databases = open_databases(SCHEMA.format("DEFERRABLE INITIALLY DEFERRED" if seed % 3 == 2 else ""), in_cluster)
    if not generated:
        for database in databases:
            disable_generated_checks(database.engine)
    connections = [databases[at].connect() for at in (0, 0, -1)]
    connections[0].autocommit = True
    for connection in connections if seed % 2 else ():
        connection.session.settings.set_defaults(
            {"default_transaction_isolation": "read committed", "lock_timeout": "1"}
        )
    results = []
    for _ in range(700):
        connection, sql = rng.choice(connections), rng.choice(STATEMENTS)
        try:
            values = rng.choices([*range(5), *range(5), None], k=sql.count("?"))
            results.append((sql, values, connection.execute(sql, values).rowcount))
        except exdbsql.Error as error:
            results.append((sql, values, error.sqlstate, re.sub(r"row \d+", "row", error.message)))
            connection.rollback()
        assert connections[0].execute(VIOLATIONS).fetchall() == []
    for database in databases:
        database.close()
    return results


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.parametrize("in_cluster", [False, True])
@pytest.mark.parametrize("seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(3, 30))])
def test_random_transactions(seed, in_cluster):
    results = history(seed, in_cluster, generated=True)
    assert results == history(seed, in_cluster, generated=False)
    assert {result[2] for result in results} >= {0, 1, "23503", "23505"}


@pytest.fixture
def loaded():
    with exdbsql.connect() as connection:
        connection.autocommit = True
        for statement in SCHEMA.format("").replace("REFERENCES p (u)", "").split(";")[:-1]:
            connection.execute(statement)
        connection.execute("INSERT INTO p SELECT n, n, NULL, 0 FROM generate_series(1, 50) n")
        connection.execute("INSERT INTO c SELECT id, 1 FROM p")
        yield connection


def test_valid_commits_need_no_complete_check(loaded, monkeypatch):
    passes = SchemaCode.passes_fast_checks
    monkeypatch.setattr(
        SchemaCode, "passes_fast_checks", lambda *arguments: passes(*arguments) or pytest.fail("a fast check failed")
    )
    assert loaded.execute("INSERT INTO p VALUES (0, 0, 0, 0)").rowcount == 1
    assert loaded.execute("INSERT INTO g VALUES (1, 1, 1)").rowcount == 1
    assert loaded.execute("UPDATE p SET n = n + 1").rowcount == 51
    assert loaded.execute("DELETE FROM g").rowcount == 1


def test_an_index_prefix_finds_referencing_rows(loaded, monkeypatch):
    loaded.execute("INSERT INTO g VALUES (1, 7, NULL)")
    monkeypatch.delattr(Reads, "items")
    assert loaded.execute("DELETE FROM c WHERE p = 6 AND k = 1").rowcount == 1
    with pytest.raises(exdbsql.IntegrityError, match='on table "g"'):
        loaded.execute("DELETE FROM c WHERE p = 7 AND k = 1")


def test_a_batch_of_deletions_runs_the_actions(loaded):
    loaded.execute("INSERT INTO g VALUES (1, 7, NULL)")
    with pytest.raises(exdbsql.IntegrityError, match='on table "g"'):
        loaded.execute("DELETE FROM p WHERE id > 5")
    loaded.execute("DELETE FROM p WHERE id > 7")
    assert loaded.execute("SELECT count(*) FROM c").fetchone() == (7,)


@pytest.mark.parametrize("in_transaction", [False, True])
@pytest.mark.parametrize("ddl", ["CREATE UNIQUE INDEX ON c (u)", "ALTER TABLE c ADD FOREIGN KEY (u) REFERENCES p"])
def test_new_constraints_replace_the_generated_code(loaded, ddl, in_transaction):
    loaded.execute("UPDATE c SET u = p")
    loaded.autocommit = not in_transaction
    loaded.execute(ddl)
    with pytest.raises(exdbsql.IntegrityError):
        loaded.execute("UPDATE c SET u = 99")
    loaded.rollback()


def test_the_error_of_an_index_expression_precedes_that_of_a_foreign_key():
    (database,) = open_databases(SCHEMA.format(""), in_cluster=False)
    connection = database.connect()
    for _ in range(5):
        with pytest.raises(exdbsql.DataError, match="division by zero"):
            connection.execute("INSERT INTO g VALUES (1, ?, ?)", (3, 0))
        connection.rollback()
    database.close()
