"""A dump keeps the meaning of the operators and overloads of extensions under its empty search path."""

import psycopg
import pytest
from test_catalog_tools import database

from benchmarks.postgres_server import PostgresServer

CONDITIONS = [
    *("e = 'ann'", "'ann' = (e)", "e = 'an' || 'n'", "e <> ('an' || 'n')::citext", "e = s", "NOT e < 'b' IS NULL"),
    *("e IN ('ann', 'b')", "e NOT IN ('ann', m)", "e IN (s, 'b')", "e = ANY ('{ann}')", "e <> ALL (ARRAY[m])"),
    *("e LIKE 'a' || '%'", "e NOT LIKE 'a!n_' ESCAPE '!'", "e SIMILAR TO 'an+'", "e !~ '^a'", "e LIKE ANY ('{a%}')"),
    *("e BETWEEN 'a' AND 'b' AND n = 1", "e NOT BETWEEN SYMMETRIC 'b' AND 'a'", "replace(e, 'a', 'b') = 'bnn'"),
    *("h ? 'a'", "h -> 'a' = '1'", "h - 'a'::text || 'b=>2' = 'b=>2'", "h ?& ARRAY['a']", "(%% h)[1] = 'a'"),
    *("1 - (s <-> 'anna') > 0.4", "n % 2 = 1", "CASE WHEN e = m THEN e END = 'ANN'"),
    *("e = 'ann' AND b'1' = b'1'", "ts_filter(setweight(to_tsvector('simple', s), 'A'), '{a}') @@ 'ann'"),
]
QUERIES = [
    *(f"SELECT {one} AS x FROM t" for one in CONDITIONS),
    "SELECT s % 'ann' AS x FROM t",
    "SELECT e IN (SELECT m FROM t) AS x, e NOT IN (SELECT s FROM t) AS y FROM t",
    "SELECT max(e), min(e) = 'ann' AS x FROM (SELECT e FROM t UNION ALL SELECT 'ab') AS both_rows",
    "SELECT h -> 'a' AS x, count(*) FROM t JOIN (SELECT m AS o FROM t) AS u ON e = o GROUP BY h -> 'a'",
]
SCRIPT = f"""
CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION pg_trgm;
CREATE DOMAIN email AS citext CHECK (VALUE ~ '^[a-z]+$');
CREATE TABLE t (
    e citext, m citext, s text, h hstore, n int, d email, EXCLUDE (e WITH =),
    {", ".join(f"g{at} boolean GENERATED ALWAYS AS ({one}) STORED" for at, one in enumerate(CONDITIONS))}
);
INSERT INTO t VALUES ('Ann', 'aNN', 'ann', 'a=>1', 1, 'Ann');
CREATE FUNCTION f(a citext) RETURNS boolean BEGIN ATOMIC SELECT a = 'ann'; END;
{"".join(f"CREATE VIEW v{at} AS {one};" for at, one in enumerate(QUERIES))}
"""


def contents(address):
    relations = ["t", "f('Ann')", *(f"v{at}" for at in range(len(QUERIES)))]
    with psycopg.connect(address) as connection:
        return {one: connection.execute(f"SELECT * FROM {one}").fetchall() for one in relations}


@pytest.mark.slow
def test_a_restored_database_gives_the_same_results(run, ports, tmp_path):
    server = PostgresServer()
    try:
        ours = f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb"
        source, expected = database(ours, "operators", SCRIPT), contents(database(server.address, "direct", SCRIPT))
        assert contents(source) == expected
        for name, target in (
            ("operators_copy", ours),
            ("theirs", server.address),
        ):  # The second is a copy of the first.
            run("pg_dump", "--no-owner", f"--file={tmp_path / name}", source)
            source = database(target, name, (tmp_path / name).read_text())
            assert contents(source) == expected
    finally:
        server.stop()
