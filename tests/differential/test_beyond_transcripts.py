"""Plans, refusals and feature levels, which a transcript from PostgreSQL cannot show."""

from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as connection:
        yield connection


def test_not_in_prunes_a_list_partition(con):
    con.execute("CREATE TABLE p (k int) PARTITION BY LIST (k)")
    con.execute("CREATE TABLE listed PARTITION OF p FOR VALUES IN (1, 2)")
    con.execute("CREATE TABLE rest PARTITION OF p DEFAULT")
    plan = str(con.execute("EXPLAIN SELECT * FROM p WHERE k NOT IN (1, 2)").fetchall())
    assert "rest" in plan and "listed" not in plan


@pytest.mark.parametrize("operator", ["IN", "NOT IN", "= ANY"])
def test_a_row_and_a_subquery_do_not_ignore_a_user_defined_operator(con, operator):
    con.execute("CREATE FUNCTION near(int, numeric) RETURNS bool LANGUAGE sql AS 'SELECT abs($1 - $2) < 1'")
    con.execute("CREATE OPERATOR = (LEFTARG = int, RIGHTARG = numeric, FUNCTION = near)")
    assert con.execute(f"SELECT (1, 2) {operator} (SELECT 1, 2)").fetchall() == [(operator != "NOT IN",)]
    with pytest.raises(exdbsql.NotSupportedError, match="user-defined operator"):
        con.execute(f"SELECT (1, 2) {operator} (SELECT 1, 2.5)")


@pytest.mark.parametrize("named", ["d", "e", "t"])
def test_a_domain_cannot_name_a_type_that_contains_it(con, named):
    for statement in ("CREATE DOMAIN d AS text", "CREATE DOMAIN e AS d", "CREATE TABLE t (c d)"):
        con.execute(statement)
    with pytest.raises(exdbsql.NotSupportedError, match="definition of domain"):
        con.execute(f"ALTER DOMAIN d ADD CHECK (VALUE::{named} IS NULL)")
