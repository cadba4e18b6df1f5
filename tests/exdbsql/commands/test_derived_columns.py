"""The limits within which derived columns and routines get domains and collations."""

import pytest

import exdbsql


@pytest.fixture
def con(database):
    con = database.connect()
    con.autocommit = True
    con.execute("CREATE DOMAIN required AS int NOT NULL")
    con.execute('CREATE TABLE a (n required, s text COLLATE "en-x-icu")')
    con.execute("INSERT INTO a VALUES (1, 'a')")
    yield con
    con.close()


@pytest.mark.parametrize("source", ["a", "a RIGHT JOIN (VALUES (1)) v ON false"])
def test_a_table_does_not_take_a_domain_that_its_rows_violate(con, source):
    if source == "a":
        con.execute("ALTER DOMAIN required ADD CHECK (VALUE > 1) NOT VALID")
    with pytest.raises(exdbsql.IntegrityError, match='Cast column "n" to integer'):
        con.execute(f"CREATE TABLE b AS SELECT n, s FROM {source}")
    con.execute(f"CREATE TABLE b AS SELECT n::int, s FROM {source}")
    assert con.execute("UPDATE b SET s = 'x' RETURNING pg_typeof(n)::text").fetchall() == [("integer",)]


def test_a_query_agrees_with_the_index_that_calls_its_function(con):
    con.execute("CREATE FUNCTION f(t text) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN t < 'B'; END $$")
    assert con.execute("SELECT f(s) FROM a").fetchall() == [(True,)]
    con.execute("SET exdbsql.check_new_expressions = off")
    con.execute("CREATE INDEX by_f ON a (f(s))")
    assert con.execute("SELECT f(s) FROM a").fetchall() == [(False,)]
    assert con.execute("SELECT n FROM a WHERE f(s) = false").fetchall() == [(1,)]


def test_the_collation_of_a_variable_conflicts_with_that_of_a_column(con):
    with pytest.raises(exdbsql.ProgrammingError, match="could not determine which collation"):
        con.execute("""DO $$ DECLARE v text COLLATE "C" := 'B'; BEGIN DELETE FROM a WHERE s > v; END $$""")


def test_a_value_is_not_checked_against_its_own_domain(con):
    con.execute("CREATE VIEW v AS SELECT n FROM a RIGHT JOIN (VALUES (1)) one ON false")
    body = """DECLARE r v; e record; BEGIN SELECT * INTO r FROM v WHERE false; RETURN NEXT r;
        SELECT * INTO e FROM v; RETURN NEXT e; RETURN QUERY TABLE v; END"""
    con.execute(f"CREATE FUNCTION f() RETURNS SETOF v LANGUAGE plpgsql AS '{body}'")
    assert con.execute("SELECT * FROM f()").fetchall() == [(None,)] * 3
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("DO $$ DECLARE x required := 1; BEGIN SELECT n INTO x FROM a WHERE false; END $$")


def test_return_query_checks_the_domains_of_output_arguments(con):
    body = "BEGIN RETURN QUERY SELECT given, 1; END"
    con.execute(f"CREATE FUNCTION f(given int) RETURNS TABLE (n required, m int) LANGUAGE plpgsql AS '{body}'")
    assert con.execute("SELECT * FROM f(2)").fetchall() == [(2, 1)]
    with pytest.raises(exdbsql.IntegrityError, match="does not allow null"):
        con.execute("SELECT * FROM f(NULL)")
