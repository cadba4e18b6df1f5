"""Keys on disk meet bounds of other types, and survive changes of their own type."""

from itertools import product

import pytest

import exdbsql

DAYS = ["2020-01-01", "2020-01-02", "infinity", "-infinity"]
MOMENTS = ["'2020-01-02'::date", "'2020-01-02'::timestamp", "'2020-01-01 12:00Z'::timestamptz", "'infinity'::date"]
NUMBERS = ["1", "1.0", "0.1", "0.1::float8", "'NaN'::numeric", "1e40"]
CASES = {
    "bigint": (["-1", "0", "1"], NUMBERS),
    "numeric": (["0.1", "1.00", "NaN"], NUMBERS),
    "real": (["-0", "0.1", "1", "NaN"], NUMBERS),
    **dict.fromkeys(("date", "timestamp", "timestamptz"), (DAYS, MOMENTS)),
    "char(3)": (["a", "a b"], ["'a '", "'a'::text", "'a'::char(5)"]),
    "citext": (["a", "B"], ["'b'", "'B'::text", "'b'::varchar"]),
    "cidr": (["10.0.0.0/8", "10.0.0.1"], ["'10.0.0.1'::inet"]),
    "interval": (["1 mon", "1 hour"], ["'30 days'"]),
    "numeric[]": (["{1.0}", "{1,NULL}", "{}"], ["'{1}'", "ARRAY[1.00, NULL]"]),
    "mood": (["sad", "ok"], ["'ok'", "'sad'::mood"]),
    "pair": (["(a,sad)", "(a,ok)", "(b,)"], ["ROW('a', 'ok')::pair", "ROW('a'::char(2), 'ok'::mood)", "'(b,)'::pair"]),
}


@pytest.fixture
def con():
    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute("CREATE EXTENSION citext")
        con.execute("CREATE TYPE mood AS ENUM ('sad', 'ok')")
        con.execute("CREATE TYPE pair AS (a char(2), b mood)")
        yield con


def create(con, kind, texts):
    con.execute(f"CREATE TABLE t (k {kind} PRIMARY KEY, v {kind} UNIQUE) WITH (storage = disk)")
    con.executemany("INSERT INTO t VALUES (?, ?)", [(text, text) for text in texts])
    con.execute("CREATE TABLE plain AS SELECT * FROM t")


def check(con, bounds):
    for test, bound in product(("k =", "v >="), bounds):
        query = f"SELECT k::text AS x FROM @ WHERE {test} {bound} ORDER BY v"
        assert con.execute(query.replace("@", "t")).fetchall() == con.execute(query.replace("@", "plain")).fetchall(), (
            query
        )


@pytest.mark.slow
@pytest.mark.parametrize("kind", CASES)
def test_bounds_of_other_types(con, kind):
    create(con, kind, CASES[kind][0])
    check(con, CASES[kind][1])


@pytest.mark.parametrize(("kind", "pattern"), [("mood", "{}"), ("mood[]", "{{{}}}")])
def test_an_altered_enum(con, kind, pattern):
    create(con, kind, map(pattern.format, ("sad", "ok")))
    for change in ("ADD VALUE 'last'", "ADD VALUE 'first' BEFORE 'sad'", "RENAME VALUE 'sad' TO 'low'"):
        con.execute(f"ALTER TYPE mood {change}")
        check(con, [f"'{pattern.format(label)}'::{kind}" for label in ("ok", "last")])
    assert con.execute("SELECT k::text FROM t WHERE k::text LIKE '%low%'").fetchall()


def test_an_altered_composite_type(con):
    create(con, "pair", ["(a,sad)", "(a,ok)"])
    for change in ("ADD ATTRIBUTE c int", "RENAME ATTRIBUTE a TO z"):
        con.execute(f"ALTER TYPE pair {change}")
        check(con, ["'(a,ok,)'::pair"])
