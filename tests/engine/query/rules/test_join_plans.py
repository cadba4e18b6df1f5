"""Joins read rows in proportion to their result, and the join rules do not change that result."""

import pytest
from rows_read import measure, two_sizes

from exdbsql.engine.query import rules

SCHEMA = """
CREATE TABLE person (id integer PRIMARY KEY, name text NOT NULL, boss integer, friends integer[]);
CREATE TABLE post (id bigint PRIMARY KEY, author integer NOT NULL, editor integer, kind text NOT NULL, rank integer);
CREATE TABLE reply (id integer PRIMARY KEY, post bigint NOT NULL, author integer, body text);
CREATE TABLE visit (post bigint, hits integer);
CREATE TABLE badge (person integer UNIQUE DEFERRABLE INITIALLY DEFERRED, code integer UNIQUE, rank integer);
INSERT INTO person SELECT g, 'P' || g, nullif(g - 1, g / 5 * 5), ARRAY[g + 1, g + 1, NULL] FROM generate_series(1, {ROWS}) g;
INSERT INTO post SELECT g, 1 + g / 3, CASE WHEN g % 2 = 0 THEN g / 4 END, 'k' || g % 2, g / 2 FROM generate_series(1, {ROWS}) g;
INSERT INTO reply SELECT g, g / 4 * 2, nullif(g, g / 3 * 3), 'r' || g FROM generate_series(1, {ROWS}) g;
INSERT INTO visit SELECT g / 2, 0 FROM generate_series(1, {ROWS}) g;
INSERT INTO badge VALUES (1, NULL, 7), (2, NULL, 7);
CREATE UNIQUE INDEX ON badge (rank) WHERE code > 0;
CREATE UNIQUE INDEX ON person (lower(name));
CREATE INDEX ON person (boss);
CREATE INDEX ON post (author, id);
CREATE INDEX ON post (editor) WHERE editor IS NOT NULL;
CREATE INDEX ON post (kind, rank);
CREATE INDEX ON reply (post, id);
CREATE INDEX ON reply (author);
CREATE INDEX ON visit (post);
CREATE VIEW total AS SELECT post, count(*) AS n FROM reply GROUP BY post;
CREATE VIEW latest AS SELECT DISTINCT ON (post) post, id AS n FROM reply ORDER BY post, id DESC;
CREATE VIEW numbered AS SELECT post, row_number() OVER (PARTITION BY post ORDER BY id) AS n FROM reply;
CREATE VIEW mixed AS SELECT post, id AS n FROM reply UNION ALL SELECT post, hits FROM visit;
CREATE VIEW named AS SELECT post, max(name) AS n FROM reply JOIN person ON person.id = author GROUP BY post;
"""
JOIN_RULES = {"join_order", "index_joins", "join_removal", "equal_constants", "common_conditions"}


@pytest.fixture(scope="module")
def sizes():
    with two_sizes(SCHEMA) as sizes:
        yield sizes


@pytest.fixture
def check(sizes, monkeypatch):
    def check(sql):
        result = sizes.flat(sql)
        monkeypatch.setattr(rules, "disabled", JOIN_RULES)
        _, expected = measure(sizes.counter, sizes.large, f"WITH planned_again AS (SELECT) {sql}")
        assert expected
        assert result == expected or sorted(result, key=repr) == sorted(expected, key=repr)

    return check


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["INNER", "LEFT"])
@pytest.mark.parametrize(
    "right",
    [
        "post b ON b.author = a.id",
        "post b ON b.editor = a.id",
        "post b ON b.kind = 'k1' AND b.rank = a.id",
        "person b ON lower(b.name) = 'p' || a.boss",
        "post b ON b.id BETWEEN a.id - 1 AND a.id + 1",
        "post b ON b.id IN (a.id, a.boss)",
        "post b ON b.id = ANY (a.friends)",
        "post b ON b.author = a.id OR b.editor = a.boss",
        "visit b ON b.post = a.id",
        "reply b ON b.id = (SELECT max(id) FROM reply WHERE post = a.id)",
        "(reply b JOIN person c ON c.id = b.author) ON b.post = a.id",
        "(person c JOIN reply b ON c.id = b.author) ON b.post = a.id AND c.boss > a.id AND a.boss > 0",
        "(reply b LEFT JOIN person c ON c.id = b.author) ON b.post = a.id AND coalesce(c.id, a.id) < 25",
        *(f"{view} b ON b.post = a.id" for view in ("total", "latest", "numbered", "mixed", "named")),
        "(total b JOIN post c ON c.id = b.post) ON b.post = a.id",
        "total b ON b.post = a.id AND b.n < a.id",
    ],
)
def test_right_sides(check, kind, right):
    check(f"SELECT * FROM person a {kind} JOIN {right} WHERE lower(a.name) IN ('p11', 'p12')")


@pytest.mark.parametrize(
    "left",
    [
        "(SELECT id FROM person ORDER BY id LIMIT 3)",
        "(VALUES (1), (1), (NULL), (9))",
        "unnest('{3,4}'::integer[])",
        "generate_series(5, 8)",
        "(WITH t AS MATERIALIZED (SELECT id FROM person WHERE boss = 7) SELECT * FROM t)",
        "(WITH RECURSIVE t (n) AS (SELECT 6 UNION ALL SELECT id FROM person JOIN t ON boss = n) SELECT * FROM t)",
    ],
)
def test_left_sides(check, left):
    check(f"SELECT * FROM post JOIN {left} s (n) ON author = n")


@pytest.mark.sampled
@pytest.mark.parametrize(
    "sql",
    [
        "SELECT * FROM reply r LEFT JOIN person a ON a.id = r.author JOIN post p ON p.id = r.post WHERE p.author = 9",
        (
            "SELECT * FROM reply r LEFT JOIN person a ON a.id = r.author LEFT JOIN person b ON b.id = a.boss"
            " JOIN post p ON p.id = r.post AND coalesce(a.id, 0) <> p.id WHERE p.author = 9 AND b.id IS NULL"
        ),
        (
            "SELECT * FROM post p, LATERAL (SELECT count(*) FROM reply WHERE post = p.id) c, person a"
            " WHERE a.id = p.author AND a.boss = 7"
        ),
        "SELECT * FROM post p, person a, unnest(a.friends) f WHERE p.author = f AND a.id = 7",
        (
            "SELECT (SELECT count(*) FROM reply r JOIN post p ON p.id = r.post WHERE p.author = a.id) FROM person a"
            " WHERE boss = 7"
        ),
        "SELECT * FROM post p JOIN person a ON a.id = p.author WHERE (p.id = 3 AND a.name = 'P2') OR (p.id = 9 AND a.id > 0)",
        "SELECT * FROM post p LEFT JOIN person a ON a.id = p.editor WHERE (p.id = 3 AND a.id IS NULL) OR (p.id = 8 AND a.id = 1)",
        "SELECT * FROM post p LEFT JOIN reply r ON r.post = p.id AND r.post = 8 WHERE p.author = 3",
        "SELECT * FROM post p LEFT JOIN reply r ON r.post = p.id LEFT JOIN visit v ON v.post = r.post WHERE p.id = 7",
        "SELECT 1 FROM reply r JOIN post p ON p.id = r.post JOIN person a ON a.id = p.author LIMIT 5",
        "SELECT p.kind FROM (VALUES ('none'), ('k1')) v (kind) LEFT JOIN post p ON p.kind = v.kind LIMIT 5",
        "SELECT * FROM post a JOIN post b ON b.kind = a.kind WHERE a.id = 3 AND a.kind = 'k1' AND b.author = 9",
        "SELECT EXISTS (SELECT FROM reply r JOIN post p ON p.id = r.post)",
        "SELECT * FROM post p LEFT JOIN total t ON t.post = p.id ORDER BY p.id LIMIT 5",
        "SELECT * FROM person t0 "
        + " ".join(f"JOIN person t{n + 1} ON t{n + 1}.id = t{n}.{'id' if n % 6 else 'boss'}" for n in range(11))
        + " WHERE lower(t7.name) = 'p7'",
        "UPDATE post p SET rank = a.id FROM person a WHERE a.id = p.author AND a.boss = 7 RETURNING *",
        "UPDATE post p SET rank = rank + 1 FROM reply r WHERE r.post = p.id AND r.id IN (8, 9) RETURNING p.*",
        "UPDATE post p SET rank = n FROM total t WHERE t.post = p.id AND p.author = 9 RETURNING *",
        "UPDATE post p SET rank = b.id FROM person a LEFT JOIN person b ON b.id = a.boss WHERE p.id = a.id AND a.id = 7",
        "UPDATE visit SET hits = hits + 1 FROM (VALUES (3), (3), (4)) v (n) WHERE post = n RETURNING *",
        "DELETE FROM visit v USING post p, person a WHERE v.post = p.id AND p.author = a.id AND a.boss = 7",
        (
            "MERGE INTO visit USING (VALUES (3), (-1)) v (n) ON post = n WHEN MATCHED THEN DELETE"
            " WHEN NOT MATCHED THEN INSERT VALUES (n)"
        ),
        "MERGE INTO post p USING person a ON a.id = p.author AND p.id = 7 WHEN MATCHED THEN UPDATE SET rank = a.id",
    ],
)
def test_statements(check, sql):
    check(sql)


@pytest.mark.parametrize(
    ("right", "is_removed"),
    [
        ("person b ON b.id = a.boss", True),
        ("person b ON b.id = a.boss LEFT JOIN person c ON c.id = b.boss", True),
        ("(person b LEFT JOIN person c ON c.id = b.boss) ON b.id = a.boss", True),
        ("badge b ON b.rank = a.id AND b.code > 0", True),
        ("total b ON b.post = a.id", True),
        ("latest b ON b.post = a.id", True),
        ("total b ON b.n = a.id", False),
        ("post b ON b.author = a.id", False),
        ("person b ON b.id IN (a.id, a.boss)", False),
        ("person b ON b.id = b.boss", False),
        ("badge b ON b.rank = a.id", False),
        ("badge b ON b.person = a.id", False),
        ("badge b ON b.code IS NULL", False),
        ("badge b ON b.code IS NOT DISTINCT FROM a.boss", False),
        ("person b ON b.id = a.boss AND random() < 2", False),
        ("person b ON b.id = a.boss WHERE b.id IS NULL", False),
    ],
)
def test_join_removal(sizes, right, is_removed):
    plan = sizes.small.execute(f"EXPLAIN SELECT a.id FROM person a LEFT JOIN {right}").fetchall()
    assert (len(plan) == 1) is is_removed
