"""A built-in collation with a quoted schema, as ``pg_dump --quote-all-identifiers`` writes it."""

import pytest

import exdbsql

DEFINITIONS = [
    "CREATE TABLE t (a text COLLATE {0} DEFAULT ('x' COLLATE {0}) CHECK (a COLLATE {0} > 'A'))",
    "CREATE INDEX ON t (a COLLATE {0}, (lower(a) COLLATE {0})) WHERE a COLLATE {0} < 'z'",
    "CREATE DOMAIN d AS text COLLATE {0} CHECK (VALUE COLLATE {0} > 'A')",
    "CREATE VIEW v AS SELECT NULL::text COLLATE {0} AS n, a FROM t ORDER BY a COLLATE {0}",
    "CREATE FUNCTION f(a text) RETURNS boolean RETURN a COLLATE {0} < 'a'",
    "CREATE FUNCTION g() RETURNS text LANGUAGE plpgsql AS $$DECLARE a text COLLATE {0} := 'y'; BEGIN RETURN a; END$$",
]


@pytest.mark.parametrize("name", ['"C"', '"POSIX"', '"default"', '"ucs_basic"'])
def test_a_quoted_schema(name):
    collation = f'"pg_catalog".{name}'
    with exdbsql.connect() as con:
        for sql in DEFINITIONS:
            con.execute(sql.format(collation))
        con.execute("INSERT INTO t DEFAULT VALUES")
        query = f"SELECT n, a::d, f('B'), g() FROM v ORDER BY a COLLATE {collation}"
        assert con.execute(query).fetchall() == [(None, "x", True, "y")]
        # A node of a release could not bind the quoted schema.
        assert "pg_catalog" not in con.session.dictionary.views["v"].query


@pytest.mark.parametrize("collation", ['"pg_catalog"."missing"', '"public"."C"', '"PG_CATALOG"."C"'])
def test_other_names_are_unknown(collation):
    with exdbsql.connect() as con, pytest.raises(exdbsql.ProgrammingError):
        con.execute(f"SELECT 'a' COLLATE {collation}")
