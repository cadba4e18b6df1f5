"""Indexes and limits of shapes and cubes. The transcripts compare their operators with PostgreSQL's."""

import random

import pytest

import exdbsql

EDGES = ("0", "-0", "5e-7", "-5e-7", "1", "1.0000005", "1e300", "Infinity", "-Infinity", "NaN")
OPERATORS = {"point": "~= << >> <<| |>> <^ >^", "box": "&& @> <@ ~= << >> &< &> <<| |>> &<| |&> <^ >^"}


@pytest.mark.sampled
@pytest.mark.parametrize("storage", ["memory", "disk"])
@pytest.mark.parametrize("kind", OPERATORS)
def test_an_index_finds_what_a_scan_finds(kind, storage, tmp_path):
    rng = random.Random(1)

    def value(of):
        numbers = range(2 if of == "point" else 4)
        return ",".join(rng.choice(EDGES) if rng.random() < 0.4 else str(rng.randint(-50, 50)) for _ in numbers)

    with exdbsql.connect(tmp_path / "db") as con:
        con.autocommit = True
        con.execute(f"CREATE TABLE s (id serial PRIMARY KEY, v {kind}) WITH (storage = {storage})")
        con.execute("CREATE INDEX spatial ON s USING gist (v)")
        con.executemany("INSERT INTO s (v) VALUES (?)", [(value(kind),) for _ in range(400)])
        con.execute("UPDATE s SET v = v + point(1, 0) WHERE id % 5 = 0")
        for op, other in [*((op, kind) for op in OPERATORS[kind].split()), ("<@", "box")]:
            for test in (f"v {op} {other} '{value(other)}'" for _ in range(8)):
                expected = con.execute(f"SELECT id FROM s WHERE ({test})::int = 1 ORDER BY id").fetchall()
                assert sorted(con.execute(f"SELECT id FROM s WHERE {test}")) == expected, test
        assert "spatial" in str(con.execute("EXPLAIN SELECT id FROM s WHERE box '7,7,8,8' @> v").fetchall())


@pytest.mark.sampled
@pytest.mark.parametrize("storage", ["memory", "disk"])
@pytest.mark.parametrize(
    ("kind", "symbols", "others"),
    [
        ("point", "<@", "circle polygon path lseg line"),
        ("polygon", "&& @> <@ ~= << >> &< &> <<| |>> &<| |&>", "polygon"),
        ("circle", "&& @> <@ ~= << >> &< &> <<| |>> &<| |&>", "circle"),
        ("polygon", "@>", "point"),
        ("circle", "@>", "point"),
        ("box", "@>", "point"),
        ("cube", "&& @> <@ =", "cube"),
    ],
)
def test_an_index_finds_the_other_shapes(kind, symbols, others, storage, tmp_path):
    rng = random.Random(1)

    def value(of):
        count = {"point": 2, "circle": 3, "polygon": 6, "path": 6, "cube": 2 * rng.randint(1, 4)}.get(of, 4)
        numbers = [str(rng.randint(0, 9) + at * (of == "line") * 10) for at in range(count)]
        if of == "cube":
            return f"({','.join(numbers[::2])}),({','.join(numbers[1::2])})"
        return ",".join(numbers)

    with exdbsql.connect(tmp_path / "db") as con:
        con.autocommit = True
        con.execute("CREATE EXTENSION cube")
        con.execute(f"CREATE TABLE s (id serial PRIMARY KEY, v {kind}) WITH (storage = {storage})")
        con.execute("CREATE INDEX spatial ON s USING gist (v)")
        con.executemany("INSERT INTO s (v) VALUES (?)", [(value(kind),) for _ in range(200)])
        for test in [f"v {op} {of} '{value(of)}'" for op in symbols.split() for of in others.split() for _ in range(4)]:
            expected = con.execute(f"SELECT id FROM s WHERE ({test})::int = 1 ORDER BY id").fetchall()
            assert sorted(con.execute(f"SELECT id FROM s WHERE {test}")) == expected, test


def test_an_index_serves_a_search_on_the_earth(con):
    con.execute("CREATE EXTENSION earthdistance CASCADE")
    con.execute("CREATE TABLE s AS SELECT n % 90 AS a, n AS b FROM generate_series(1, 200) n")
    con.execute("CREATE INDEX spatial ON s USING gist (ll_to_earth(a, b))")
    query = "SELECT b FROM s WHERE earth_box(ll_to_earth(10, 100), 1000) @> ll_to_earth(a, b)"
    assert con.execute(query).fetchall() == [(100,)]
    assert "spatial" in str(con.execute(f"EXPLAIN {query}").fetchall())


@pytest.mark.parametrize(
    ("sql", "named"),
    [
        ("CREATE TABLE s (v circle, EXCLUDE USING gist (v WITH &&))", "type circle"),
        ("CREATE TABLE s (v box, EXCLUDE USING gist (v WITH &&))", "type box"),
    ],
)
def test_what_is_missing_is_named(con, sql, named):
    with pytest.raises(exdbsql.NotSupportedError, match=named):
        con.execute(sql)


def test_the_operators_leave_untyped_operands_to_those_of_a_user(con):
    con.execute("CREATE FUNCTION f(int, int) RETURNS int RETURN 7")
    con.execute("CREATE OPERATOR ## (LEFTARG = int, RIGHTARG = int, FUNCTION = f)")
    assert con.execute("SELECT '1' ## '2', point '3,3' ## box '0,0,1,1'").fetchall() == [(7, "(1,1)")]


@pytest.mark.sampled
@pytest.mark.parametrize(("kind", "text"), [("(a int, b int, c int, d int)", "(1,2,3,4)"), ("ENUM ('small')", "small")])
def test_arrow_tells_a_box_from_a_type_of_that_name(con, kind, text):
    pytest.importorskip("pyarrow")
    con.execute(f"CREATE TYPE box AS {kind}")
    for name, value in (("box", text), ("pg_catalog.box", "(3,4),(1,2)")):
        cursor = con.execute(f"SELECT v, ARRAY[v] AS vs FROM (SELECT '{value}'::{name} AS v) s")
        assert cursor.fetch_arrow_table().to_pylist() == [{"v": value, "vs": [value]}]


def test_an_array_of_either_box_is_an_array(con):
    con.execute("CREATE TYPE box AS ENUM ('small')")
    row = con.execute("SELECT '{small}'::box[], '{}'::box[], '{{0,0,1,1}}'::pg_catalog.box[]").fetchone()
    assert [list(map(str, array.flat())) for array in row] == [["small"], [], ["(1,1),(0,0)"]]
