"""The collations of domains in the data of release 0.4.0."""

from contextlib import closing

import frozen
import pytest

import exdbsql

pytestmark = pytest.mark.slow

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
DIRECTORY = frozen.Directory("domain-collations", "0.4.0", ["BEGIN", *STORED.strip().split(";\n"), "COMMIT"])


def test_stored_expressions_keep_their_results(tmp_path):
    with closing(exdbsql.connect(DIRECTORY.unpack(tmp_path))) as con:
        con.execute("INSERT INTO t VALUES ('I', 'I')")
        assert con.execute("SELECT count(*), count(DISTINCT c) FROM t").fetchone() == (2, 1)
        for key in ('lower((a COLLATE "C")::turkish)', "inlined(a)", "called(a)", "indirect(a)"):
            value = con.execute(f"SELECT {key} FROM t").fetchone()[0]
            assert con.execute(f"SELECT count(*) FROM t WHERE {key} = '{value}'").fetchone() == (2,), key
