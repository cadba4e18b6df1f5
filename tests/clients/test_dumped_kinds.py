"""pg_dump keeps the kinds and the parameters of tables for exdbsql, and its output loads into PostgreSQL."""

import psycopg
import pytest

from benchmarks.postgres_server import PostgresServer

SCHEMA = """
BEGIN;
CREATE SCHEMA s;
CREATE TABLE plain (id int PRIMARY KEY CHECK (id > 0));
CREATE TABLE pinned (id int) WITH (storage = memory);
CREATE LOCAL TABLE s."a; cache" (key text PRIMARY KEY DEFERRABLE, code int, other int);
CREATE UNIQUE INDEX "by code" ON s."a; cache" (code DESC) INCLUDE (other);
CREATE DISTRIBUTED TABLE stock (id int PRIMARY KEY, "it's" int NOT NULL, name text UNIQUE CHECK (id > 0))
    WITH (counters = '"it''s"', on_conflict = 'newest_column', on_error = 'quarantine', strict_conflicts = true);
CREATE DISTRIBUTED TABLE line (id int PRIMARY KEY, stock int REFERENCES stock, at int) WITH (on_conflict = 'greatest(at)');
COMMIT;
INSERT INTO stock VALUES (1, 5, 'bolt');
INSERT INTO line VALUES (1, 1, 1);
"""
PARTITIONS = """
CREATE DISTRIBUTED TABLE tree (id int PRIMARY KEY) PARTITION BY RANGE (id) WITH (on_conflict = 'newest');
CREATE TABLE leaf PARTITION OF tree FOR VALUES FROM (0) TO (9) WITH (on_conflict = 'error');
"""
TABLES = "SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('r', 'p') AND oid >= 16384 ORDER BY 1"


@pytest.fixture
def ours(ports):
    return f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb"


@pytest.fixture
def create(run):
    def database(server, name, script=""):
        run("psql", "--set=ON_ERROR_STOP=1", server, stdin=f"CREATE DATABASE {name};\n\\connect {name}\n{script}")
        return f"{server} dbname={name}"

    return database


def described(address):
    with psycopg.connect(address, options="-c exdbsql.default_table_kind=replicated") as con:
        assert con.execute("TABLE line").fetchall() == [(1, 1, 1)]
        return dict(con.execute(f"SHOW CREATE TABLE {name}").fetchone() for (name,) in con.execute(TABLES).fetchall())


@pytest.mark.slow
def test_a_round_trip_through_postgresql(run, ours, create, tmp_path):
    source, server = create(ours, "kinds", SCHEMA + PARTITIONS), PostgresServer()
    run("pg_dump", "--no-owner", "--format=custom", f"--file={tmp_path / 'dump'}", source)
    try:
        run("pg_restore", "--no-owner", "--exit-on-error", f"--dbname={server.address}", str(tmp_path / "dump"))
        script = run("pg_dump", "--no-owner", server.address)
    finally:
        server.stop()
    assert described(create(ours, "kinds_back", f"BEGIN; {script} COMMIT;")) == described(source)


@pytest.mark.slow
def test_a_cluster_restores_the_keys_without_a_transaction(run, ours, create):
    source = create(ours, "keys", f"{SCHEMA} ALTER DATABASE keys SET exdbsql.default_table_kind = local;")
    script = f"SET exdbsql.default_table_kind = local; {run('pg_dump', source)}"
    restored, expected = described(create(ours, "keys_copy", script)), described(source)
    line = restored["line"]
    assert all(one in line for one in ("DISTRIBUTED", "PRIMARY KEY", "greatest(at)", "stock (id) NOT VALID"))
    assert restored == expected | {"line": line}
    with psycopg.connect(source) as con:
        assert con.execute("SELECT count(*) FROM pg_constraint WHERE conname LIKE 'exdbsql%'").fetchone() == (0,)
