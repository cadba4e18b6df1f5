"""The estimates and measurements of EXPLAIN. The golden script `explain_options` has its layouts and errors."""

import json
from contextlib import closing
from xml.etree import ElementTree

import pytest

import exdbsql


@pytest.fixture(scope="module")
def con():
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t (id integer PRIMARY KEY, g integer NOT NULL)")
        con.execute("INSERT INTO t SELECT i, i % 50 FROM generate_series(1, 2000) i")
        con.execute("CREATE INDEX ON t (g)")
        con.commit()
        yield con


def explained(con, query, options=""):
    (document,) = con.execute(f"EXPLAIN (FORMAT json{options}) {query}").fetchone()
    (only,) = json.loads(document) if isinstance(document, str) else document
    return only


@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM t WHERE g = 7",
        "SELECT * FROM t LIMIT 700",
        "SELECT * FROM generate_series(1000, 4000, 3)",
        "SELECT unnest('{1,2,3}'::int[]) FROM t",
        "SELECT g FROM (SELECT * FROM t OFFSET 0) s GROUP BY g",
        "SELECT DISTINCT g FROM t",
        "WITH c AS MATERIALIZED (SELECT * FROM t WHERE id < 30) SELECT * FROM c JOIN t USING (g)",
        "WITH RECURSIVE r (n) AS (VALUES (9) UNION SELECT id FROM r, t WHERE id = n - 1) SELECT * FROM r",
        "SELECT * FROM t a JOIN t b ON a.id + 1 = b.id - 1",
        "SELECT * FROM t a JOIN t b ON b.id BETWEEN a.id AND a.id + 2 WHERE a.g = 7",
        "SELECT * FROM t WHERE g IN (SELECT g FROM t WHERE id < 4)",
        "SELECT * FROM (SELECT rank() OVER (PARTITION BY g ORDER BY id) FROM t) s WHERE rank = 1",
    ],
)
def test_estimates_are_near_the_actual_rows(con, query):
    plan = explained(con, query, ", ANALYZE")["Plan"]
    assert plan["Actual Rows"] / 2 <= plan["Plan Rows"] <= plan["Actual Rows"] * 2
    assert 0 <= plan["Startup Cost"] <= plan["Total Cost"]


def test_fewer_rows_read_cost_less(con):
    tails = "WHERE id = 1", "WHERE g = 1", "", "ORDER BY id + g"
    costs = [explained(con, f"SELECT * FROM t {tail}")["Plan"]["Total Cost"] for tail in tails]
    assert costs == sorted(set(costs))


def test_only_the_top_node_has_actuals(con):
    found = explained(con, "WITH d AS (DELETE FROM t WHERE g = 1 RETURNING id) SELECT * FROM d", ", ANALYZE, WAL")
    con.rollback()
    assert found.keys() == {"Plan", "Rows", "Planning Time", "Execution Time", "Execution time"}
    (delete,) = found["Plan"]["Plans"]
    assert (found["Plan"]["Actual Rows"], delete["Operation"], delete["Subplan Name"]) == (40, "Delete", "CTE d")
    assert "Actual Rows" not in delete


def test_xml_escapes_names_and_shows_settings(con):
    con.execute("SET LOCAL search_path = public")
    (document,) = con.execute('EXPLAIN (FORMAT xml, SETTINGS) SELECT * FROM t "<&>"').fetchone()
    con.rollback()
    root = ElementTree.fromstring(document)
    assert (root.findtext(".//{*}Alias"), root.findtext(".//{*}search_path")) == ("<&>", "public")


def test_a_generic_plan_takes_no_values(con):
    assert explained(con, "SELECT * FROM t WHERE g = $1", ", GENERIC_PLAN")["Plan"]["Plan Rows"] == 40


@pytest.mark.parametrize(
    "change",
    [
        "UPDATE t SET g = {}",
        "DELETE FROM t RETURNING {}",
        "INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET g = {}",
        "MERGE INTO t USING t s ON s.id = t.id WHEN MATCHED THEN UPDATE SET g = {}",
    ],
)
def test_a_change_shows_its_own_subqueries(con, change):
    source, subquery = explained(con, change.format("(SELECT g FROM t u WHERE u.id = t.g)"))["Plan"]["Plans"]
    assert (source["Parent Relationship"], subquery["Parent Relationship"]) == ("Outer", "SubPlan")
    assert subquery["Alias"] == "u"


def test_a_table_of_another_schema_is_not_its_own_alias(con):
    con.execute("CREATE SCHEMA other")
    con.execute("CREATE TABLE other.u (n integer)")
    lines = con.execute("EXPLAIN (COSTS off) TABLE other.u").fetchall()
    con.rollback()
    assert lines == [("Seq Scan on u",)]
