"""A LIMIT reads as many rows of a large table as of a small one, and returns what a full sort returns."""

import pytest
from rows_read import measure, two_sizes

from exdbsql.engine.query import rules

RULES = {"early_stop", "extremes", "rank_limits", "index_order", "row_groups", "unused_sort_keys"}
SCHEMA = """
CREATE TABLE post (id integer PRIMARY KEY, site integer NOT NULL, day integer NOT NULL, due integer, title text);
CREATE TABLE reply (id bigint PRIMARY KEY, post integer NOT NULL, votes integer);
CREATE TABLE log (at integer, line text);
INSERT INTO post SELECT g, CASE WHEN g <= 12 THEN 9 ELSE g % 3 END, g / 3, nullif(g % 4, 0) * g, 'T' || g
  FROM generate_series(1, {ROWS}) g;
INSERT INTO reply SELECT g, 1 + g / 4 * 2, nullif(g * 7 % 11, 3) FROM generate_series(1, {ROWS}) g;
INSERT INTO log SELECT id, title FROM post;
CREATE INDEX ON post (site, day DESC, id DESC);
CREATE INDEX ON post (due);
CREATE INDEX ON post (lower(title)) WHERE site <> 2;
CREATE INDEX ON reply (post);
CREATE INDEX ON log (at);
CREATE VIEW feed AS SELECT 'post' AS kind, id FROM post UNION ALL SELECT 'reply', id FROM reply;
CREATE VIEW total AS SELECT post, count(*) AS replies, sum(votes) AS votes FROM reply GROUP BY post;
CREATE VIEW best AS SELECT DISTINCT ON (post) * FROM reply ORDER BY post, votes DESC, id;
CREATE VIEW ranked AS SELECT *, row_number() OVER (PARTITION BY post ORDER BY votes, id) AS place FROM reply
"""

STOPPING = [
    "SELECT DISTINCT post FROM reply ORDER BY post DESC LIMIT 5",
    "SELECT count(*) FROM (SELECT DISTINCT post FROM reply LIMIT 5) s",
    "SELECT DISTINCT p.id, title FROM post p JOIN reply r ON r.post = p.id ORDER BY p.id LIMIT 5 OFFSET 2",
    "SELECT * FROM best WHERE votes > 8 ORDER BY post LIMIT 5",
    "SELECT * FROM best ORDER BY post DESC LIMIT 5",
    "SELECT * FROM total WHERE votes > 20 ORDER BY post DESC LIMIT 5",
    "SELECT t.*, title FROM total t JOIN post p ON p.id = t.post ORDER BY t.post LIMIT 5",
    "SELECT post, votes, array_agg(id ORDER BY id) FROM reply GROUP BY 2, 1 ORDER BY 1, 2 DESC LIMIT 6",
    "SELECT count(*) FROM (SELECT post, max(votes) FROM reply GROUP BY post LIMIT 5) s",
    "SELECT p.id, count(r.id) FROM post p LEFT JOIN reply r ON r.post = p.id GROUP BY p.id ORDER BY p.id LIMIT 5",
    "SELECT id, lag(votes) OVER w, lead(votes, 40) OVER w FROM reply WINDOW w AS (ORDER BY id) ORDER BY id LIMIT 70",
    "SELECT id, rank() OVER w, sum(votes) OVER w FROM reply WINDOW w AS (ORDER BY post) ORDER BY post, id LIMIT 70",
    "SELECT sum(votes) OVER (ORDER BY post, id ROWS BETWEEN 2 PRECEDING AND 5 FOLLOWING) FROM reply ORDER BY post, id LIMIT 70",
    "SELECT id, count(*) OVER (PARTITION BY post) FROM reply ORDER BY post DESC, id LIMIT 40",
    "SELECT * FROM ranked WHERE place = 1 ORDER BY post LIMIT 5",
    "SELECT id, row_number() OVER (ORDER BY id DESC) AS n FROM post ORDER BY n LIMIT 5",
    "SELECT * FROM (SELECT id, dense_rank() OVER (ORDER BY post) n FROM reply) s WHERE n BETWEEN 9 AND 20 ORDER BY id",
    "SELECT * FROM (SELECT id, row_number() OVER (ORDER BY post DESC, votes, id) n FROM reply) s WHERE n = 33",
    "SELECT * FROM feed ORDER BY id DESC, kind LIMIT 5",
    "SELECT kind, title FROM feed JOIN post USING (id) ORDER BY feed.id, kind LIMIT 5",
    "SELECT due FROM post UNION SELECT post FROM reply UNION SELECT -1 ORDER BY 1 LIMIT 9",
    "SELECT post FROM reply ORDER BY post FETCH FIRST 5 ROWS WITH TIES",
    "SELECT post, votes FROM reply ORDER BY post, votes FETCH FIRST 5 ROWS WITH TIES FOR UPDATE",
    "SELECT id FROM post WHERE site = 1 ORDER BY day, site DESC, day DESC, id LIMIT 5",
    "SELECT r.id FROM post p JOIN reply r ON r.post = p.id ORDER BY r.post, p.id, r.id DESC LIMIT 5",
    "SELECT id FROM post WHERE site = 9 ORDER BY id DESC LIMIT 5",
    "SELECT id FROM post WHERE site = 1 ORDER BY id DESC LIMIT 5",
    "SELECT id FROM post WHERE site IN (1, 9, 1, NULL) ORDER BY day, id LIMIT 20",
    "SELECT id FROM post WHERE site = ANY ('{0,1}') AND (day, id) < (300, 901) ORDER BY day DESC, id DESC LIMIT 5",
    "SELECT id FROM post WHERE site IN (1, 2) ORDER BY day DESC, site LIMIT 5",
    "SELECT id FROM post p WHERE EXISTS (SELECT FROM reply WHERE post = p.id AND votes > 1) ORDER BY id LIMIT 5",
    "SELECT due FROM post ORDER BY due DESC NULLS LAST LIMIT 5",
    "SELECT due FROM post ORDER BY due NULLS FIRST LIMIT 5",
    "SELECT line FROM log ORDER BY at DESC LIMIT 5 FOR UPDATE",
    "SELECT min(due), max(due), max(id) FROM post",
    "SELECT max(lower(title)) FROM post WHERE site <> 2",
    "SELECT max(day) FROM post WHERE site IN (0, 9)",
    "SELECT min(id), max(id) FROM feed",
    "SELECT (SELECT max(day) FROM post WHERE site = s) FROM generate_series(0, 3) s ORDER BY s",
]

READING_ALL = [
    "SELECT id, count(*) OVER (), ntile(3) OVER (ORDER BY id) FROM post ORDER BY id LIMIT 5",
    "SELECT id, sum(id) OVER (ORDER BY id DESC) FROM post ORDER BY id LIMIT 5",
    "SELECT id, lead(id, day * 50) OVER (ORDER BY id) FROM post ORDER BY id LIMIT 9",
    "SELECT sum(id) OVER (ORDER BY id RANGE BETWEEN CURRENT ROW AND 99 FOLLOWING) FROM post ORDER BY id LIMIT 5",
    "SELECT count(*) FROM ranked WHERE place <= 2",
    "SELECT p.id, r.post FROM post p LEFT JOIN reply r ON r.post = p.id ORDER BY r.post DESC, p.id LIMIT 5",
    "SELECT p.id FROM post p LEFT JOIN reply r ON r.id = p.id AND votes = 5 ORDER BY votes, p.id LIMIT 5",
    "SELECT id FROM post UNION ALL SELECT votes FROM reply ORDER BY 1 DESC LIMIT 9 OFFSET 360",
]


@pytest.fixture(scope="module")
def sizes():
    with two_sizes(SCHEMA, (2000, 5000)) as sizes:
        yield sizes


def without_rules(con, sql):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rules, "disabled", RULES)
        return con.execute(f"({sql})").fetchall()  # The parentheses avoid the cached plan.


@pytest.mark.sampled
@pytest.mark.parametrize("sql", STOPPING)
def test_reading_stops_early(sizes, sql):
    assert sizes.flat(sql) == without_rules(sizes.large, sql) != []


@pytest.mark.parametrize("sql", READING_ALL)
def test_results_that_depend_on_later_rows(sizes, sql):
    assert measure(sizes.counter, sizes.large, sql)[1] == without_rules(sizes.large, sql)


def test_ordered_reads_see_own_writes(sizes):
    con = sizes.large
    try:
        con.execute("INSERT INTO post VALUES (0, 1, 0, 99999, 'z'), (99999, 0, 99999, NULL, 'a')")
        con.execute("UPDATE reply SET post = 0 WHERE id IN (7, 500)")
        con.execute("DELETE FROM post WHERE id IN (3, 4999)")
        for sql in STOPPING:
            assert con.execute(sql).fetchall() == without_rules(con, sql), sql
    finally:
        con.rollback()


@pytest.mark.parametrize("name, count", [("none", 0), ("three", 1)])
def test_an_empty_hash_table_saves_the_other_side(name, count):
    schema = f"{SCHEMA}; CREATE TABLE vote AS SELECT 4 AS votes, 'three' AS name"
    sql = "SELECT count(DISTINCT name) FROM reply JOIN vote USING (votes) JOIN log ON line = 'T' || post WHERE name = ?"
    with two_sizes(schema, sizes=(10, 1000)) as sizes:
        read, result = measure(sizes.counter, sizes.large, sql.replace("?", "lower(?)"), [name])
    assert result == [(count,)]
    assert read >= 2000 if count else read <= 1002
