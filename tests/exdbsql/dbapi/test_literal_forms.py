"""Long VALUES lists with mixed constants, Unicode strings, the operator @, and casts as dumps write them."""

import random

import pytest

import exdbsql

CELLS = [
    ["NULL", "{}", "-{}", "{}.5", "'{}'", "+{}"],
    ["null", "N'a{} '", "'b''{}), ( '", "'Today'", "{}::text"],
    ["true", "FALSE", "NULL", "'t'"],
    ["{}", "-{}.25", "{}e2", "9999999999{}", "NULL"],
    ["NULL", "'2021/1/{}'", "'2020-02-{}'::date"],
]


def random_rows(seed, extra=()):
    rng = random.Random(seed)
    cells = [[rng.choice([*forms, *extra]).format(rng.randint(1, 28)) for forms in CELLS] for _ in range(260)]
    return ", ".join(f"({', '.join(row)})" for row in cells)


@pytest.mark.slow
@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("template", ["INSERT INTO forms (i, s, b, n, d) VALUES {} RETURNING *", "VALUES {}"])
def test_mixed_rows_equal_the_rows_parsed_whole(con, query, seed, template):
    con.execute("CREATE TABLE forms (d date, x int DEFAULT 3, i int DEFAULT 7, s varchar(20), b bool, n numeric)")
    rows = random_rows(seed, ["DEFAULT"] if "INSERT" in template else [])
    short, whole = template.format(rows), template.format("/**/" + rows)
    assert "p500" not in str(query(con, "EXPLAIN PYTHON " + short))  # only the sample's literals are parameters
    assert "p500" in str(query(con, "EXPLAIN PYTHON " + whole))
    assert repr(query(con, short)) == repr(query(con, whole))


@pytest.mark.parametrize(
    ("last", "state"), [("NULL", "23502"), ("true", "42804"), ("-40000", "22003"), ("1, 2", "42601")]
)
def test_a_bad_last_row_is_refused(con, last, state):
    con.execute("CREATE TABLE forms (a smallint NOT NULL)")
    with pytest.raises(exdbsql.Error) as error:
        con.execute(f"INSERT INTO forms VALUES {'(1), (-1), ' * 30} ({last})")
    assert error.value.sqlstate == state


def test_unicode_strings(con, query):
    assert query(con, r"SELECT U&'\0041''\\', u&'\D83D\DE00\+01F600'") == [("A'\\", "😀😀")]
    assert query(con, "SELECT U&'!0041#0042' UESCAPE '!'") == [("A#0042",)]
    assert query(con, "SELECT U&'!0041#0042' UESCAPE '#'") == [("!0041B",)]


@pytest.mark.parametrize("text", [r"'\12'", r"'\0000'", r"'\D83D'", r"'\+110000'", "'a' UESCAPE '+'"])
def test_invalid_unicode_strings(con, text):
    with pytest.raises(exdbsql.ProgrammingError, match="invalid Unicode"):
        con.execute("SELECT U&" + text)


def test_absolute_value_binds_less_tightly_than_arithmetic(con, query):
    sql = "SELECT @x, @ x + 2, 2 * @ x - 1, - @ x, @ x = 5, @ @ x FROM (SELECT -5 AS x) t ORDER BY @ x"
    assert query(con, sql) == [(5, 3, 12, -5, True, 5)]


def test_renaming_a_type_follows_qualified_casts(con, query):
    con.autocommit = True
    con.execute("CREATE TYPE m AS ENUM ('a')")
    con.execute("CREATE TABLE forms (a public.m DEFAULT 'a'::public.m CHECK (a = CAST('a' AS public.m)))")
    con.execute("ALTER TYPE public.m RENAME TO n")
    assert query(con, "INSERT INTO forms DEFAULT VALUES RETURNING a::text, pg_typeof(a)::text") == [("a", "n")]


def test_a_bpchar_column_ignores_trailing_spaces(con, query):
    con.execute("CREATE TABLE codes (c bpchar)")
    con.execute("INSERT INTO codes VALUES ('a'), ('a '), (N'a  '), ('a'::char(5)), (?)", ["a   "])
    con.executemany("INSERT INTO codes VALUES (?)", [["a "], ["a  "]])
    assert query(con, "SELECT c, count(*) FROM codes WHERE c = 'a ' GROUP BY c") == [("a", 7)]
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("CREATE UNIQUE INDEX ON codes (c)")
