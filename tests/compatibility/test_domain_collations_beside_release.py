"""The collations of domains in the data, the clusters and the start-up schemas of the releases."""

from contextlib import closing

import pytest
import released

import exdbsql

pytestmark = pytest.mark.slow

STARTUP = 'CREATE DOMAIN initial AS text COLLATE "C"; CREATE TABLE t (a initial);'
DOMAINS = "SELECT domain_name, collation_name FROM information_schema.domains WHERE domain_schema = 'public'"
STORED = """
CREATE DOMAIN turkish AS text COLLATE "tr-x-icu";
CREATE DOMAIN dotless AS text CHECK (lower(VALUE) <> 'i');
CREATE FUNCTION inlined(v text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower((v COLLATE "C")::turkish)';
CREATE FUNCTION called(v text) RETURNS text IMMUTABLE LANGUAGE plpgsql
    AS 'BEGIN RETURN lower((v COLLATE "C")::turkish); END';
CREATE FUNCTION executed(v turkish) RETURNS text IMMUTABLE LANGUAGE plpgsql
    AS $$ BEGIN EXECUTE 'SELECT lower($1) || pg_typeof($1)::text' INTO v USING v; RETURN v; END $$;
CREATE FUNCTION indirect(v text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN executed(v); END';
CREATE TABLE t (
    a text CHECK (lower((a COLLATE "C")::turkish) <> 'i'),
    b dotless COLLATE "tr-x-icu",
    c text GENERATED ALWAYS AS (lower((a COLLATE "C")::turkish) || inlined(a) || called(a) || indirect(a)) STORED
);
CREATE INDEX ON t (lower((a COLLATE "C")::turkish));
CREATE INDEX ON t (inlined(a));
CREATE INDEX ON t (called(a));
CREATE INDEX ON t (indirect(a));
CREATE VIEW mismatch AS SELECT (a COLLATE "C")::turkish < a COLLATE "tr-x-icu" FROM t;
INSERT INTO t VALUES ('I', 'I');
"""
RUN = """
import sys, exdbsql
with exdbsql.connect(sys.argv[1]) as con:
    for statement in sys.argv[2:]:
        con.execute(statement)
"""


def test_stored_expressions_keep_their_results(tmp_path):
    released.run(RUN, tmp_path / "db", *STORED.strip().split(";\n"), commit=released.LEVEL_4_COMMIT)
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.execute("INSERT INTO t VALUES ('I', 'I')")
        assert con.execute("SELECT count(*), count(DISTINCT c) FROM t").fetchone() == (2, 1)
        for key in ('lower((a COLLATE "C")::turkish)', "inlined(a)", "called(a)", "indirect(a)"):
            value = con.execute(f"SELECT {key} FROM t").fetchone()[0]
            assert con.execute(f"SELECT count(*) FROM t WHERE {key} = '{value}'").fetchone() == (2,), key


@pytest.mark.parametrize(
    ("commit", "upgraded"),
    [
        (released.LEVEL_2_COMMIT, {0}),
        pytest.param(released.LEVEL_1_COMMIT, (), marks=pytest.mark.soak),
        pytest.param(released.LEVEL_3_COMMIT, {0}, marks=pytest.mark.soak),
    ],
)
def test_collate_c_is_skipped_below_level_4(tmp_path, commit, upgraded):
    with released.running(tmp_path, STARTUP, is_disk=True, upgraded=upgraded, commit=commit) as cluster:
        for node in (0, 2):
            with cluster.connect_consistent(node) as con:
                con.execute(f'CREATE DOMAIN d{node} AS text COLLATE "C"')
                con.execute(f"ALTER TABLE t ADD c{node} d{node}")
        cluster.upgrade_together()
        with cluster.connect_consistent(2) as con:
            assert dict(con.execute(DOMAINS).fetchall()) == {"initial": None, "d0": None, "d2": None}


def test_beside_level_4(tmp_path):
    schema = STARTUP + "CREATE PUBLICATION p FOR TABLE t;"
    with released.running(tmp_path, schema, is_disk=True, upgraded={0}, commit=released.LEVEL_4_COMMIT) as cluster:
        with cluster.connect_consistent(0) as con, cluster.connect_consistent(2) as former:
            con.execute('CREATE DOMAIN code AS text COLLATE "C"')
            con.execute("""CREATE DOMAIN word AS text COLLATE "en-x-icu" CHECK (VALUE < 'b')""")
            former.execute("ALTER TABLE t ADD c code")
            con.execute("CREATE TABLE words (w word)")
            con.execute("INSERT INTO words VALUES ('a'), ('B')")
            con.execute("ALTER DOMAIN word ADD CHECK (VALUE > 'A')")
            con.execute("ALTER TABLE words ADD other word DEFAULT 'Z'")
            former.execute("INSERT INTO t SELECT w, w FROM words")
        assert cluster.terminate(0) == 0
        cluster.upgraded = frozenset()
        cluster.start(0)
        cluster.wait_ready(0)
        with cluster.connect_consistent(0) as con:
            assert dict(con.execute(DOMAINS).fetchall()) == {"initial": None, "code": "C", "word": "en-x-icu"}
            found = con.execute("SELECT min(w), min(w::code), min(other), min(c) FROM words, t").fetchone()
            assert found == ("a", "B", "Z", "B")
