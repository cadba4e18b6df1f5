"""The statements that inverted indexes serve, and the definitions of such indexes."""

import pytest

import exdbsql
from exdbsql.schema.errors import Error

SCHEMA = """
CREATE TABLE t (id integer PRIMARY KEY, n integer, tags varchar(9)[], doc jsonb, raw json);
CREATE TABLE u (id integer PRIMARY KEY, wanted text[]);
INSERT INTO t SELECT i, i % 2, ARRAY['all', 't' || i], jsonb_build_object('k', jsonb_build_array(i), 'k' || i, 0)
  FROM generate_series(1, 2500) i;
INSERT INTO u VALUES (1, '{t7}'), (2, '{none}'), (3, NULL);
CREATE INDEX by_n ON t (n);
CREATE INDEX by_tags ON t USING gin (tags) WITH (fastupdate = off);
CREATE INDEX by_k ON t USING gin ((doc -> 'k') jsonb_path_ops);
CREATE INDEX by_odd ON t USING gin (doc) WHERE n = 1
"""


@pytest.fixture(scope="module")
def connection():
    with exdbsql.connect() as opened:
        for statement in SCHEMA.split(";"):
            opened.execute(statement)
        opened.commit()
        yield opened


def plan(connection, sql):
    return "\n".join(line for (line,) in connection.execute(f"EXPLAIN (COSTS OFF) {sql}").fetchall())


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("sql", "index", "expected"),
    [
        ("SELECT id FROM t WHERE tags @> ARRAY['t7']::varchar(9)[]", "by_tags", [7]),
        ("SELECT id FROM t WHERE tags::text[] && ARRAY['t7', 't8'] AND n = 1", "by_tags", [7]),
        ("SELECT id FROM t WHERE tags @> '{t7}' ORDER BY id LIMIT 10", "by_tags", [7]),
        ("SELECT id FROM t WHERE tags @> '{all}' LIMIT 2", "by_tags", [1, 2]),
        ("SELECT count(*) FROM t WHERE tags @> '{all}'", "by_tags", [2500]),
        ("SELECT id FROM t WHERE tags @> (SELECT wanted::varchar[] FROM u WHERE id = 1)", "by_tags", [7]),
        ("SELECT id FROM t WHERE '[7]' <@ (doc -> 'k')", "by_k", [7]),
        ("SELECT id FROM t WHERE doc ?| '{k7,k8}' AND n = 1", "by_odd", [7]),
        ("SELECT id FROM t WHERE doc ?| '{k7,k8}'", None, [7, 8]),
        ("SELECT id FROM t WHERE NOT tags && '{all}'", None, []),
        ("SELECT id FROM t WHERE id = 7 AND tags @> '{all}'", None, [7]),
        ("SELECT id FROM t WHERE tags @> '{t7}' OR id + 0 = 1", None, [1, 7]),
        ("SELECT id FROM t, string_to_array('t7', ' ') q WHERE tags::text[] @> q", "by_tags", [7]),
        ("SELECT id FROM t, (SELECT '{t7}'::varchar[] AS q) s WHERE tags @> q", "by_tags", [7]),
        ("SELECT t.id FROM t, u WHERE tags::text[] && wanted", "by_tags", [7]),
        ("SELECT t.id FROM u LEFT JOIN t ON tags::text[] && wanted ORDER BY u.id", "by_tags", [7, None, None]),
        ("SELECT t.id FROM t JOIN u ON u.id = n, to_jsonb(7) q WHERE doc -> 'k' @> q", "by_k", [7]),
        ("SELECT id FROM u WHERE EXISTS (SELECT FROM t WHERE tags::text[] @> wanted)", "by_tags", [1]),
        ("SELECT id FROM t WHERE tags @> '{t7}' FOR UPDATE", "by_tags", [7]),
        ("UPDATE t SET tags = '{}' WHERE tags @> '{t7}' RETURNING id", "by_tags", [7]),
        ("DELETE FROM u USING t WHERE tags::text[] @> wanted RETURNING t.id", "by_tags", [7]),
    ],
)
def test_the_planner_chooses_the_search(connection, sql, index, expected):
    text = plan(connection, sql)
    assert f"Bitmap Index Scan on {index}" in text if index else "Bitmap" not in text, text
    assert [value for (value,) in connection.execute(sql).fetchall()] == expected
    connection.rollback()


def test_explain_shows_each_index_of_an_or(connection):
    assert plan(connection, "SELECT id FROM t WHERE tags && '{t7}' OR doc -> 'k' @> '8'").splitlines()[2:] == [
        "  ->  BitmapOr",
        "        ->  Bitmap Index Scan on by_tags",
        "              Index Cond: (tags && $1)",
        "        ->  Bitmap Index Scan on by_k",
        "              Index Cond: ((doc -> 'k') @> $3)",
    ]


@pytest.mark.parametrize(
    ("ddl", "sqlstate"),
    [
        ("USING nothing (n)", "42704"),
        ("USING gin (raw)", "42704"),
        ("USING gin ((raw -> 'a'))", "42704"),
        ("((raw -> 'a'))", "42704"),
        ("USING gin (raw jsonb_ops)", "42804"),
        ("USING gin (raw no_such_ops)", "42704"),
        ("USING gin (doc) WITH (colour = 1)", "22023"),
    ],
)
def test_invalid_definitions_are_refused(connection, ddl, sqlstate):
    with pytest.raises(Error) as caught:
        connection.execute(f"CREATE INDEX ON t {ddl}")
    connection.rollback()
    assert caught.value.sqlstate == sqlstate


@pytest.mark.memory_store
def test_the_size_of_an_index_follows_its_terms(connection):
    (size,) = connection.execute("SELECT pg_relation_size('by_tags')").fetchone()
    assert 2500 * 50 < size < 2500 * 200


def test_definitions_survive_the_log_and_a_script(tmp_path):
    indexes = [
        "CREATE INDEX a ON t USING gin (doc jsonb_path_ops) WITH (fastupdate=off, gin_pending_list_limit='64')",
        "CREATE INDEX b ON t USING gist (name gist_trgm_ops (siglen='32'))",
        "CREATE INDEX c ON t USING gin (n)",
    ]
    with exdbsql.connect(str(tmp_path)) as connection:
        for statement in ["CREATE TABLE t (n integer, name text, doc jsonb)", *indexes]:
            connection.execute(statement)
        connection.commit()
    with exdbsql.connect(str(tmp_path)) as connection:
        script = connection.execute("SHOW CREATE TABLE t").fetchone()[-1]
        assert script.splitlines()[-3:] == [f"{index};" for index in indexes]
        assert "Index Scan using c" in plan(connection, "SELECT * FROM t WHERE n > 3 AND n < 5")
        assert "Bitmap Index Scan on a" in plan(connection, "SELECT * FROM t WHERE doc @> '1'")
    assert exdbsql.load_dictionary(script).indexes.keys() == {"a", "b", "c"}
