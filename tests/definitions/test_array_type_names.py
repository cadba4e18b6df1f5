"""``_mood`` names the array of a user-defined type ``mood``."""

import pytest

import exdbsql


@pytest.mark.parametrize("schema", ["", "public.", "s."])
def test_the_name_works_in_queries_and_definitions_and_follows_a_rename(schema):
    with exdbsql.connect() as con:
        con.autocommit = True
        array = f"{schema}_mood"
        con.execute("CREATE SCHEMA s")
        con.execute(f"CREATE TYPE {schema}mood AS ENUM ('a')")
        assert con.execute(f"SELECT '{{a}}'::{array}").fetchone() == (["a"],)
        con.execute(f"CREATE TABLE t (m {array} DEFAULT '{{a}}'::{array})")
        con.execute(f"CREATE VIEW v AS SELECT CAST('{{a,a}}' AS {array}) AS m")
        con.execute(f"CREATE FUNCTION f({array}) RETURNS {array} LANGUAGE sql RETURN $1")
        con.execute(f"ALTER TYPE {schema}mood RENAME TO other")
        con.execute("INSERT INTO t DEFAULT VALUES")
        assert con.execute("SELECT f(t.m), v.m FROM t, v").fetchone() == (["a"], ["a", "a"])
        with pytest.raises(exdbsql.ProgrammingError, match="does not exist"):
            con.execute(f"SELECT '{{a}}'::{array}")


def test_a_type_of_that_name_takes_precedence():
    with exdbsql.connect() as con:
        con.execute("CREATE TYPE mood AS ENUM ('a')")
        con.execute("CREATE TYPE _mood AS ENUM ('b')")
        con.execute("CREATE VIEW v AS SELECT 'b'::_mood AS m")
        assert con.execute("SELECT m, 'b'::_mood FROM v").fetchone() == ("b", "b")
