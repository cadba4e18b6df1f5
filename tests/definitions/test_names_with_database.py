"""Columns, stars, functions and types may be qualified with the current database, and with no other."""

from contextlib import closing

import pytest

import exdbsql


@pytest.mark.parametrize(
    "script",
    [
        "SELECT {0}.s.t.a FROM s.t",
        "SELECT {0}.s.t.* FROM s.t",
        "UPDATE s.t SET a = 1 WHERE {0}.s.t.a = 1 RETURNING a",
        "SELECT {0}.s.f() * {0}.pg_catalog.count(*)",
        "SELECT * FROM {0}.pg_catalog.generate_series(1, 1)",
        "CALL {0}.s.p(1)",
        "SELECT 1::{0}.s.d::{0}.pg_catalog.int4",
        "SELECT {0}.s.d '1'",
        "CREATE TABLE u (a {0}.s.d DEFAULT {0}.s.f()); INSERT INTO u DEFAULT VALUES RETURNING a",
        "CREATE VIEW v AS SELECT {0}.s.t.* FROM s.t WHERE {0}.pg_catalog.abs({0}.s.t.a) = 1::{0}.s.d; TABLE v",
        "CREATE FUNCTION g(x {0}.s.t.a%TYPE) RETURNS {0}.s.d RETURN x; SELECT g(1)",
        "COMMENT ON COLUMN {0}.s.t.a IS '1'; SELECT col_description('s.t'::regclass, 1)::int",
    ],
)
def test_only_the_current_database(script):
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for statement in (
            "CREATE SCHEMA s",
            "CREATE TABLE s.t AS SELECT 1 AS a",
            "CREATE DOMAIN s.d AS int",
            "CREATE FUNCTION s.f() RETURNS int RETURN 1",
            "CREATE PROCEDURE s.p(INOUT n int) LANGUAGE sql AS 'SELECT n'",
        ):
            con.execute(statement)
        with pytest.raises(exdbsql.NotSupportedError, match="cross-database"):
            con.execute(script.format("other").split("; ")[0])
        for statement in script.format(*con.execute("SELECT quote_ident(current_database())").fetchone()).split("; "):
            cursor = con.execute(statement)
        assert cursor.fetchall() == [(1,)]
