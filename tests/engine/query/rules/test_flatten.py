"""Conditions and limits reach the tables of views, subqueries and SQL functions.

The transcript ``flattened_queries`` has the answers for NULLs, outer joins and volatile calls.
"""

from contextlib import closing

import pytest
from rows_read import two_sizes

import exdbsql
from exdbsql.engine.query import rules

SCHEMA = """
CREATE TABLE post (id integer PRIMARY KEY, title text NOT NULL);
CREATE TABLE reply (id integer PRIMARY KEY, post_id bigint NOT NULL);
INSERT INTO post SELECT g, 'p' || g FROM generate_series(1, {ROWS}) g;
INSERT INTO reply SELECT g, g / 2 FROM generate_series(1, {ROWS}) g;
CREATE INDEX ON reply (post_id);
CREATE VIEW joined AS SELECT r.id, post_id, coalesce(title, '') AS title FROM reply r LEFT JOIN post p ON p.id = post_id;
CREATE VIEW counted AS SELECT id, (SELECT count(*) FROM reply WHERE post_id = post.id) AS n FROM post;
CREATE VIEW sorted AS SELECT * FROM post ORDER BY id;
CREATE VIEW grouped AS SELECT post_id, count(*) AS n FROM reply GROUP BY post_id;
CREATE VIEW latest AS SELECT DISTINCT ON (post_id) * FROM reply ORDER BY post_id, id DESC;
CREATE VIEW numbered AS SELECT *, row_number() OVER (PARTITION BY post_id ORDER BY id) AS n FROM reply;
CREATE VIEW mixed AS SELECT 'post' AS kind, id FROM post UNION ALL SELECT 'reply', id FROM reply;
CREATE VIEW barrier WITH (security_barrier) AS SELECT * FROM post WHERE title <> 'p3';
CREATE FUNCTION after(low integer) RETURNS SETOF post LANGUAGE sql STABLE AS 'SELECT * FROM post WHERE id > low';
CREATE FUNCTION same(a integer, b integer) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT a = b';
CREATE FUNCTION seven() RETURNS integer LANGUAGE plpgsql STABLE AS 'BEGIN RETURN 7; END';
"""
ANSWERS = {
    "SELECT title FROM joined WHERE id = 14": ["p7"],
    "SELECT c FROM post p LEFT JOIN (SELECT id, 1 AS c FROM reply) r USING (id) WHERE p.id = 7": [1],
    "SELECT r.id FROM post p, LATERAL (SELECT id FROM reply WHERE post_id = p.id) r WHERE r.id = 7": [7],
    "SELECT n FROM counted WHERE id = 7": [2],
    "WITH q AS (SELECT * FROM post) SELECT id FROM q WHERE id = 7": [7],
    "WITH q AS NOT MATERIALIZED (SELECT * FROM post) SELECT b.id FROM q a, q b WHERE a.id = 7 AND b.id = 8": [8],
    "SELECT id FROM sorted WHERE id > 7 LIMIT 2 OFFSET 1": [9, 10],
    "SELECT n FROM grouped WHERE post_id IN (0, 7) ORDER BY post_id": [1, 2],
    "SELECT n FROM post LEFT JOIN grouped ON post_id = id WHERE id = 7": [2],
    "SELECT (SELECT n FROM grouped WHERE post_id = post.id) FROM post WHERE id = 7": [2],
    "SELECT count(*) FROM reply GROUP BY post_id, ROLLUP (id) HAVING post_id = 7 ORDER BY 1": [1, 1, 2],
    "SELECT id FROM latest WHERE post_id = 7": [15],
    "SELECT id FROM numbered WHERE post_id = 7 AND n = 1": [14],
    "SELECT kind FROM mixed WHERE id = 7": ["post", "reply"],
    "SELECT id FROM mixed WHERE kind = 'other'": [],
    "SELECT id FROM mixed WHERE kind = 'post' AND id = 7 OR kind = 'reply' AND id = 8": [7, 8],
    "SELECT id FROM mixed WHERE kind = 'reply' ORDER BY id LIMIT 2": [1, 2],
    "SELECT id FROM (SELECT id FROM post INTERSECT SELECT id FROM reply) q WHERE id = 7": [7],
    "SELECT g FROM (SELECT id, generate_series(1, 2) AS g FROM post) q WHERE id = 7": [1, 2],
    "SELECT title FROM barrier WHERE id IN (3, 7)": ["p7"],
    "SELECT id FROM post WHERE same(id, seven())": [7],
    "SELECT id FROM after(7) ORDER BY id LIMIT 1": [8],
    "SELECT title FROM post p FULL JOIN reply r ON p.id = post_id WHERE r.id = ANY ('{14}')": ["p7"],
    "SELECT title FROM post FULL JOIN reply USING (id) WHERE id = 7": ["p7"],
    "SELECT EXISTS (SELECT FROM mixed)": [True],
    "INSERT INTO post SELECT -id, title FROM joined WHERE id = 14 RETURNING title": ["p7"],
}


@pytest.fixture(scope="module")
def sizes():
    with two_sizes(SCHEMA) as sizes:
        yield sizes


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        yield con


@pytest.mark.sampled
@pytest.mark.parametrize("sql", ANSWERS)
def test_rows_read_do_not_grow(sizes, sql):
    assert [value for (value,) in sizes.flat(sql)] == ANSWERS[sql]


@pytest.mark.parametrize(
    ("kind", "one", "other"),
    [
        ("numeric", "1.0", "1.00"),
        ("float8", "0", "-0"),
        ("interval", "1 day", "24:00:00"),
        ("citext", "a", "A"),
        ("jsonb", "1.0", "1.00"),
        ("numeric[]", "{1.0}", "{1.00}"),
    ],
)
def test_a_condition_splits_no_group(con, kind, one, other):
    con.execute("CREATE EXTENSION citext")
    con.execute(f"CREATE TABLE t AS SELECT v::{kind} FROM (VALUES ('{one}'), ('{other}')) q (v)")
    for query, counts in {
        "SELECT v, count(*) FROM t GROUP BY v": [(2,)],
        "SELECT v, count(*) OVER (PARTITION BY v) FROM t": [(2,), (2,)],
        "SELECT DISTINCT v, 1 FROM t": [(1,)],
        "SELECT v, 1 FROM t UNION SELECT v, 1 FROM t": [(1,)],
    }.items():
        sql = f"SELECT n FROM ({query}) q (v, n) WHERE v::text = $1"
        assert [row for text in (one, other) for row in con.execute(sql, [text])] == counts


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT id FROM shown WHERE id + 2147483646 > 0",
        "SELECT id FROM (SELECT id, id + 2147483646 AS n FROM shown ORDER BY id) q WHERE n > 0",
        "SELECT s.id FROM allowed a JOIN shown s ON s.id + 2147483646 > a.id",
    ],
)
def test_a_barrier_hides_rows_from_conditions_that_can_fail(con, sql):
    con.execute("CREATE TABLE t AS SELECT generate_series(1, 2) AS id")
    con.execute("CREATE TABLE allowed AS SELECT 1 AS id")
    con.execute("CREATE VIEW shown WITH (security_barrier) AS SELECT id FROM t JOIN allowed USING (id)")
    assert con.execute(sql).fetchall() == [(1,)]


@pytest.mark.parametrize("missing", ["SELECT ON t", "EXECUTE ON FUNCTION f"])
@pytest.mark.parametrize("source", ["f()", "v"])
def test_an_inlined_function_needs_the_privileges_of_its_caller(con, source, missing):
    con.execute("CREATE TABLE t AS SELECT 1 AS id")
    con.execute("CREATE FUNCTION f() RETURNS SETOF t LANGUAGE sql STABLE AS 'SELECT * FROM t'")
    con.execute("CREATE VIEW v AS SELECT * FROM f()")
    con.execute("CREATE ROLE ann")
    con.execute("GRANT SELECT ON v TO ann")
    con.execute(f"REVOKE {missing} FROM PUBLIC")
    if missing.startswith("EXECUTE"):
        con.execute("GRANT SELECT ON t TO ann")
    assert con.execute(f"SELECT * FROM {source}").fetchall() == [(1,)]
    con.execute("SET ROLE ann")
    with pytest.raises(exdbsql.Error, match=f"permission denied for .* {missing[-1]}"):
        con.execute(f"SELECT * FROM {source}")


@pytest.mark.parametrize(
    ("rule", "node"),
    [("flatten", "Subquery Scan"), ("single_use_tables", "CTE Scan"), ("inline_functions", "Function Scan")],
)
def test_a_rule_can_be_switched_off(con, rule, node, monkeypatch):
    con.execute("CREATE TABLE t (id integer)")
    con.execute("CREATE FUNCTION f() RETURNS SETOF t LANGUAGE sql STABLE AS 'SELECT * FROM t'")
    assert node not in str(con.execute("EXPLAIN WITH p AS (SELECT * FROM f()) SELECT * FROM p").fetchall())
    monkeypatch.setattr(rules, "disabled", {rule})
    assert node in str(con.execute("EXPLAIN WITH q AS (SELECT * FROM f()) SELECT * FROM q").fetchall())


def test_repeated_outputs_do_not_grow_exponentially(con):
    con.execute("CREATE TABLE t AS SELECT 1::bigint AS n")
    query = "SELECT n FROM t"
    for _ in range(40):
        query = f"SELECT n + n AS n FROM ({query}) q"
    assert con.execute(f"SELECT n FROM ({query}) q WHERE n > 0").fetchall() == [(2**40,)]
