"""Indirect forms of conditions and limits read as few rows as the direct ones."""

import pytest

from tests.rows_read import two_sizes

SCHEMA = """
CREATE TABLE tag (id integer PRIMARY KEY, name text UNIQUE);
CREATE TABLE t (id integer PRIMARY KEY, tag integer, n integer, code text, free integer);
INSERT INTO tag SELECT i, 'tag' || i FROM generate_series(1, 200) i;
INSERT INTO t SELECT i, CASE WHEN i < 3 THEN 1 WHEN i % 2 = 0 THEN 2 ELSE 3 + i / 80 END, nullif(i, 3),
    CASE WHEN i = 1 THEN '1' ELSE '1' || i || '-a' END, nullif(i, 3) FROM generate_series(1, {ROWS}) i;
CREATE INDEX ON t (tag);
CREATE INDEX ON t (n);
CREATE INDEX ON t (code);
CREATE INDEX ON t ((free > 2));
CREATE INDEX ON t (code) WHERE NOT (free > 5 OR free < 5);
CREATE INDEX ON t (code) WHERE (free = 6) IS TRUE;
"""


@pytest.fixture(scope="module")
def sizes():
    with two_sizes(SCHEMA) as sizes:
        yield sizes


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("NOT (id > 4 OR free < 2)", [2, 4]),
        ("(id = 5) = true", [5]),
        ("true <> (n > 4)", [1, 2, 4]),
        ("(id > 4) IS NOT TRUE", [1, 2, 3, 4]),
        ("(n > 1 AND n < 5) IS TRUE", [2, 4]),
        ("(id IN (SELECT id FROM t WHERE n = 5)) = true", [5]),
        ("(free > 2) = false", [1, 2]),
        ("NOT (free > 5 OR free < 5)", [5]),
        ("(free = 6) IS TRUE", [6]),
        ("n < ANY ('{2,NULL,5}')", [1, 2, 4]),
        ("id >= ANY ('{}')", []),
        ("(tableoid, ctid) IN (SELECT tableoid, ctid FROM t WHERE n = 5 FOR UPDATE)", [5]),
        ("(ctid, free) IN (SELECT ctid, 2 FROM t WHERE n < 5 UNION ALL SELECT ctid, 4 FROM t WHERE n = 2)", [2]),
        ("code ILIKE '177-A%'", [77]),
        ("code ~ '^(1)$'", [1]),
        ("code ~ '^(17-+a)$'", [7]),
        ("EXISTS (SELECT FROM t u WHERE u.n = 8 AND (t.id = u.id OR t.n = u.tag))", [2, 8]),
        ("EXISTS (SELECT FROM t u WHERE u.n = 8 AND t.id IN (u.id, u.tag))", [2, 8]),
        ("EXISTS (SELECT FROM t u WHERE u.id = t.id AND u.n = 1 AND u.code::int = 1)", [1]),
        ("EXISTS (SELECT FROM t u WHERE u.id = t.id AND u.n = 1 AND u.code::int = 2)", []),
        ("EXISTS (SELECT FROM t u WHERE 2 - u.id = t.id AND u.n < 3 AND u.code::int = 1)", [1]),
    ],
)
def test_a_condition_uses_an_index(sizes, condition, expected):
    assert sorted(key for (key,) in sizes.flat(f"SELECT id FROM t WHERE {condition}")) == expected


def test_a_condition_is_compared_with_a_parameter(sizes):
    query = "SELECT count(*) FROM t WHERE (EXISTS (SELECT FROM t u WHERE u.id = t.id AND u.n = 5)) = $1"
    assert sizes.flat(query, (True,)) == [(1,)]
    assert [sizes.small.execute(query, (value,)).fetchall() for value in (False, None)] == [[(999,)], [(0,)]]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM t WHERE free = 0",
        "SELECT * FROM t ORDER BY free",
        "SELECT free, count(*) FROM t GROUP BY free",
        "SELECT * FROM t FULL JOIN t u USING (free)",
        "SELECT id FROM t EXCEPT SELECT free FROM t",
        "WITH w AS MATERIALIZED (SELECT * FROM t ORDER BY free) SELECT * FROM w",
    ],
)
def test_limit_zero_reads_nothing(sizes, query):
    assert sizes.flat(f"{query} LIMIT 0") == sizes.flat(f"SELECT * FROM ({query}) q LIMIT $1", (0,)) == []


@pytest.mark.parametrize(
    "rest",
    [
        "JOIN tag ON tag.id = t.tag WHERE name = $1",
        "WHERE tag = (SELECT id FROM tag WHERE name = $1)",
        "WHERE tag IN (SELECT id FROM tag WHERE name = $1)",
    ],
)
def test_a_looked_up_value_chooses_the_plan(sizes, rest):
    query = f"SELECT t.id FROM t {rest} ORDER BY t.id DESC LIMIT 10"
    assert sizes.flat(query, ("tag2",)) == [(key,) for key in range(4000, 3980, -2)]
    assert sizes.flat(query, ("tag1",)) == [(2,), (1,)]
    assert sizes.flat(query, ("none",)) == []


@pytest.mark.sampled
def test_conditions_do_not_grow_with_the_nesting(sizes):
    query = "SELECT id, free FROM t"
    for _ in range(30):
        query = f"SELECT id, free + 1 AS free FROM ({query}) s WHERE free > 0 ORDER BY id"
    assert sum(line.count("+") for (line,) in sizes.small.execute(f"EXPLAIN {query}")) < 30 * 11
    assert sizes.flat(f"SELECT free FROM ({query}) s WHERE id = 5") == [(35,)]
