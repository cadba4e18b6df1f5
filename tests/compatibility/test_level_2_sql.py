"""Statements and stored definitions of the third release keep their results beside the later types and functions."""

import frozen
import pytest

import exdbsql

SETUP = [
    *("CREATE TABLE t (a int)", "CREATE DOMAIN xid8 AS text", "CREATE DOMAIN regoper AS text"),
    *("CREATE TABLE pg_config (x xid8)", "INSERT INTO pg_config VALUES ('own')"),
    "CREATE FUNCTION txid_current() RETURNS text RETURN 'own'",
    "CREATE FUNCTION json_value(jsonb, text) RETURNS text RETURN 'own'",
    "CREATE FUNCTION lo_get(oid) RETURNS xid8 RETURN 'own'",
]
OF_T = "FROM pg_class WHERE relname = 't'"
QUERIES = {
    "SELECT pg_typeof(1) UNION SELECT 'total' ORDER BY 1": [("integer",), ("total",)],
    f"SELECT 'all' UNION ALL SELECT relkind {OF_T}": [("all",), ("r",)],
    f"SELECT CASE relkind WHEN 'r' THEN 'table' ELSE relkind END {OF_T}": [("table",)],
    f"SELECT oid::regclass = ANY ('{{gone,t}}') AND oid::regclass BETWEEN 'a' AND 'z' {OF_T}": [(True,)],
    f"SELECT greatest(relowner::regrole, 'x') || greatest(relnamespace::regnamespace, 'y') {OF_T}": [("xy",)],
    "SELECT x, 'own'::xid8, 'own'::regoper FROM pg_config": [("own",) * 3],
    "SELECT txid_current(), json_value('1', '$'), lo_get(1::oid)": [("own",) * 3],
}
VIEWS = frozen.Directory(
    "level-2-views",
    "0.2.0",
    ["BEGIN", *SETUP, *(f"CREATE VIEW v{at} AS {text}" for at, text in enumerate(QUERIES)), "COMMIT"],
    [f"TABLE v{at}" for at in range(len(QUERIES))],
)
AMBIGUOUS = frozen.Directory(
    "ambiguous-view",
    "0.2.0",
    ["BEGIN", "CREATE TABLE t (sessions int)", "CREATE VIEW v AS SELECT sessions FROM t, pg_stat_database", "COMMIT"],
)


def test_statements():
    with exdbsql.connect() as con:
        for text in ("SET search_path = public, pg_catalog", *SETUP):
            con.execute(text)
        assert {text: con.execute(text).fetchall() for text in QUERIES} == QUERIES


def test_stored_views(tmp_path):
    assert VIEWS.answers == list(map(repr, QUERIES.values()))
    with exdbsql.connect(VIEWS.unpack(tmp_path)) as con:
        assert {text: con.execute(f"TABLE v{at}").fetchall() for at, text in enumerate(QUERIES)} == QUERIES


def test_a_view_that_no_longer_binds_blocks_neither_ddl_nor_the_catalogs(tmp_path):
    with exdbsql.connect(AMBIGUOUS.unpack(tmp_path)) as con:
        con.autocommit = True
        with pytest.raises(exdbsql.ProgrammingError, match="ambiguous"):
            con.execute("TABLE v")
        con.execute("CREATE TABLE other (a int)")
        con.execute("ALTER TABLE t ALTER sessions SET NOT NULL")
        listed = "SELECT table_name FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1"
        assert con.execute(listed).fetchall() == [("other",), ("t",)]
        assert "sessions" in con.execute("SELECT pg_get_viewdef('v')").fetchone()[0]
        con.execute("CREATE OR REPLACE VIEW v AS SELECT sessions FROM t")
        assert con.execute("TABLE v").fetchall() == []
