"""The types that release 0.4.0 lacks leave its programs their names, and reach its clients as text."""

import re

import pytest
import released
from typed_samples import SAMPLES

import exdbsql
from exdbsql.schema.types.type_names import LATEST_TYPE_NAMES

NAMES = [*sorted(LATEST_TYPE_NAMES), "area", "radius", "soundex", "levenshtein", "xpath"]
PROGRAMS = {
    "table": (
        """CREATE TABLE N (w int); INSERT INTO N VALUES (1); CREATE FUNCTION f_N(b public.N) RETURNS int RETURN b.w;
        CREATE TABLE t_N (b public.N DEFAULT '(2)'::public.N); INSERT INTO t_N DEFAULT VALUES;
        CREATE VIEW v_N AS SELECT f_N(b) + f_N(N) AS n FROM t_N, N;""",
        "SELECT * FROM v_N",
        (3,),
    ),
    "enum": (
        """CREATE TYPE N AS ENUM ('b', 'a'); CREATE TABLE t_N (b public.N DEFAULT 'a'::public.N PRIMARY KEY);
        CREATE FUNCTION f_N(public.N) RETURNS text RETURN $1::text; INSERT INTO t_N DEFAULT VALUES;""",
        "SELECT f_N(b), b > 'b'::N FROM t_N",
        ("a", True),
    ),
    "domain": (
        "CREATE DOMAIN N AS int; CREATE TABLE t_N (b public.N UNIQUE); INSERT INTO t_N VALUES (1);",
        "SELECT b + 1::N FROM t_N",
        (2,),
    ),
    "function": (
        """CREATE FUNCTION N(text) RETURNS text IMMUTABLE RETURN $1 || '!'; CREATE TABLE t_N (b text DEFAULT N('a'));
        CREATE INDEX ON t_N (N(b)); INSERT INTO t_N DEFAULT VALUES; CREATE VIEW v_N AS SELECT N('c') c, b FROM t_N;""",
        "SELECT c, N(b), N('d'::text) FROM v_N",
        ("c!", "a!!", "d!"),
    ),
}
STORE = """
with exdbsql.connect(sys.argv[1]) as connection:
    connection.autocommit = True
    for statement in sys.argv[2].split(";")[:-1]:
        connection.execute(statement)
"""
CLIENT = """
with exdbsql.connect(sys.argv[1]) as con:
    for name in sys.argv[2:]:
        for count in (1, 500):
            a, b = con.execute(f"SELECT a, b FROM t_{name}, generate_series(1, {count})").fetchall()[-1]
            print(a, *b)
"""


def named(text, name):
    return re.sub(r"(?<![A-Z])N\b", name, text)


@pytest.mark.parametrize("by_release", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("kind", PROGRAMS)
def test_the_objects_of_a_user_keep_their_names(kind, by_release, tmp_path):
    schema, query, expected = PROGRAMS[kind]
    refused = ("macaddr", "money", "xml") if by_release and kind in ("enum", "domain") else ()
    names = [name for name in NAMES if name not in refused]
    script = "".join(named(schema, name) for name in names)
    if by_release:
        released.run(STORE, tmp_path / "db", script, commit=released.LEVEL_4_COMMIT)
    else:
        with exdbsql.connect(tmp_path / "db") as con:
            for statement in re.sub(r"\(('[ac]')\)", r"(\1::text)", script).split(";")[:-1]:
                con.execute(statement)
    with exdbsql.connect(tmp_path / "db") as con:
        assert [con.execute(named(query, name)).fetchone() for name in names] == [expected] * len(names)


@pytest.mark.parametrize("name", ["path", "line", "macaddr8", "cube", "cid"])
def test_a_table_hides_a_type_that_was_missing(con, name):
    con.execute(f"CREATE TABLE {name} (w int)")
    con.execute(f"CREATE FUNCTION f(b {name}) RETURNS int RETURN b.w")
    assert con.execute(f"SELECT f('(2)'::{name})").fetchall() == [(2,)]


@pytest.mark.parametrize("name", ["path", "money", "radius", "cid"])
def test_a_call_with_a_row_means_its_field(con, name):
    assert con.execute(f"SELECT {name}(t) FROM (VALUES (1)) t ({name})").fetchall() == [(1,)]


@pytest.mark.parametrize("sql", ["SELECT NULL::cid", "CREATE TABLE t (a gtsvector[])", "SELECT tsm_handler('a')"])
def test_an_internal_type_has_no_values(con, sql):
    with pytest.raises(exdbsql.NotSupportedError, match=r"the type (cid|gtsvector|tsm_handler) "):
        con.execute(sql)


@pytest.mark.slow
def test_released_clients_get_text(tmp_path):
    names = sorted(LATEST_TYPE_NAMES & SAMPLES.keys())
    with released.running(tmp_path, "", upgraded={0, 1, 2}) as cluster:
        with cluster.connect(0) as con:
            con.autocommit = True
            con.execute("CREATE EXTENSION earthdistance CASCADE")
            for name in names:
                con.execute(
                    f"CREATE TABLE t_{name} AS SELECT a, ARRAY[a] b FROM (SELECT ?::{name} a) s", SAMPLES[name][:1]
                )
        for commit in (released.COMMIT, released.LEVEL_2_COMMIT, released.LEVEL_4_COMMIT):
            lines = released.run(CLIENT, f"exdb://{cluster.address(0)}/", *names, commit=commit).splitlines()
            assert lines == [f"{SAMPLES[name][0]} {SAMPLES[name][0]}" for name in names for _ in range(2)]
