"""The operator classes of the extensions find the rows that a scan finds, with the spellings of applications."""

import pytest

import exdbsql

SCHEMA = """
CREATE EXTENSION pg_trgm;
CREATE EXTENSION btree_gist;
CREATE TABLE t (id integer PRIMARY KEY, name varchar(99), v tsvector, r int4range);
INSERT INTO t SELECT i, name, setweight(to_tsvector('simple', name), (ARRAY['A', 'B'])[i % 2 + 1]::"char"), int4range(i, i + i % 9)
  FROM generate_series(1, 150) i, concat_ws(' ', 'Cat' || i % 7, 'dog_' || i % 5, left(md5(i::text), 5)) name;
CREATE TABLE plain AS SELECT * FROM t;
CREATE INDEX ON t USING gin (name gin_trgm_ops);
CREATE INDEX ON t USING gin (upper(name::text) gin_trgm_ops);
CREATE INDEX ON t USING gist (v);
CREATE INDEX ON t USING gin (to_tsvector('english', name));
CREATE INDEX ON t USING gist ((id % 2), r)
"""
QUERIES = ["cat1", "cat1 & dog & 3", "cat1 | c4:*", "cat1:A", "cat2 <-> dog <-> 3", "3 & !cat1", "(cat1 | cat2) & 4"]


@pytest.fixture(scope="module")
def connection():
    with exdbsql.connect() as opened:
        opened.autocommit = True
        for statement in SCHEMA.split(";"):
            opened.execute(statement)
        yield opened


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rest", "values"),
    [
        ("WHERE name::text LIKE ?", ["%at3%", "%g\\_4%", "%", None, "Cat1 _og%"]),
        ("WHERE name ILIKE ? ESCAPE '!'", ["%CAT3%", "%g!_4%"]),
        ("WHERE upper(name::text) LIKE upper(?)", ["%cat3%", "%a%"]),
        ("WHERE ? % name", ["cat1 dog_1", "cat1 dog_1 c4ca4"]),
        ("WHERE v @@ to_tsquery('simple', ?)", QUERIES),
        ("WHERE to_tsquery(?) @@ v", QUERIES),
        (", to_tsquery('simple', ?) q WHERE v @@ q", QUERIES),
        ("WHERE to_tsvector('english', name) @@ to_tsquery('english', ?)", QUERIES),
        ("WHERE v @@ 'cat1' OR name LIKE ?", ["%dog_2%"]),
        ("WHERE id % 2 = 1 AND r && ?::int4range", ["[5,9)", "(,4)", "empty"]),
        ("WHERE r @> ?::integer", [20, 0]),
    ],
)
def test_searches_equal_scans(connection, rest, values):
    assert "Bitmap" in str(connection.execute(f"EXPLAIN SELECT id FROM t {rest}", values[:1]).fetchall())
    count = 0
    for value in values * 2:  # A repeated statement has a short form.
        found, expected = (connection.execute(f"SELECT id FROM {t} {rest}", [value]).fetchall() for t in ("t", "plain"))
        assert sorted(found) == sorted(expected), value
        count += len(found)
    assert count
