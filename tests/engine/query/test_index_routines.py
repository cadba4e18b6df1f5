"""An index computes its keys without a session, and the routines that it uses cannot change."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.routines import sql_isolated

pytestmark = pytest.mark.slow

SCHEMA = [
    "CREATE SCHEMA app",
    "CREATE TABLE t (id integer PRIMARY KEY, at timestamptz)",
    "INSERT INTO t VALUES (1, '2020-01-01 23:00+00')",
    "CREATE FUNCTION app.day(timestamptz) RETURNS text LANGUAGE sql AS $$ SELECT d::text FROM date($1) d $$",
    """CREATE FUNCTION app.key(at timestamptz) RETURNS text IMMUTABLE LANGUAGE plpgsql AS $$
       BEGIN RETURN day(at); EXCEPTION WHEN division_by_zero THEN RETURN NULL; END $$""",
]


def connect(*arguments):
    con = exdbsql.connect(*arguments)
    con.autocommit = True
    return closing(con)


def state(con, statement):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(statement)
    return caught.value.sqlstate


@pytest.fixture
def con():
    with connect() as con:
        for statement in SCHEMA:
            con.execute(statement)
        yield con


def test_keys_have_the_names_of_types_after_a_restart(tmp_path):
    with connect(tmp_path / "db") as con:
        con.execute(
            "CREATE FUNCTION k(text) RETURNS text IMMUTABLE AS 'BEGIN RETURN $1 || pg_typeof($1); END' LANGUAGE plpgsql"
        )
        con.execute("CREATE TABLE t AS SELECT g::text AS a FROM generate_series(1, 100) g")
        con.execute("CREATE INDEX ON t (k(a))")
    with connect(tmp_path / "db") as con:
        assert con.execute("SELECT a FROM t WHERE k(a) = '7text'").fetchall() == [("7",)]


def test_a_session_resolves_the_name_in_a_regclass_variable(con):
    body = "DECLARE r regclass := 't'::text; BEGIN RETURN $1; END"
    con.execute(f"CREATE FUNCTION k(integer) RETURNS integer IMMUTABLE LANGUAGE plpgsql AS $$ {body} $$")
    con.execute("CREATE TABLE u (id integer)")
    con.execute("CREATE INDEX ON u (k(id))")
    con.execute("INSERT INTO u VALUES (2)")
    assert con.execute("SELECT id FROM u WHERE k(id) = 2").fetchall() == [(2,)]


def test_keys_ignore_the_session_and_survive_a_restart(tmp_path):
    with connect(tmp_path / "db") as con:
        for statement in (*SCHEMA, "SET search_path = ''", "SET TimeZone = 'Asia/Tokyo'"):
            con.execute(statement)
        con.execute("CREATE UNIQUE INDEX ON public.t (app.key(at))")
        con.execute("INSERT INTO public.t VALUES (2, '2020-01-02 01:00+00')")
        assert state(con, "INSERT INTO public.t VALUES (3, '2020-01-01 01:00+00')") == "23505"
    with connect(tmp_path / "db") as con:
        query = "SELECT id FROM t WHERE app.key(at) = '2020-01-02'"
        assert "t_key_idx" in str(con.execute(f"EXPLAIN {query}").fetchall())
        assert con.execute(query).fetchall() == [(2,)]


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("RETURN (SELECT count(*) FROM t)", "0A000"),
        ("RETURN (SELECT count(*) FROM pg_class)", "0A000"),
        ("RETURN random()", "0A000"),
        ("RETURN extract(year FROM now())", "0A000"),
        ("RETURN length(current_user)", "0A000"),
        ("EXECUTE 'NOTIFY c'; RETURN 1", "0A000"),
        ("LOOP END LOOP", "54000"),
        ("RETURN f(n)", "54001"),
    ],
)
def test_what_could_differ_between_nodes_is_refused(con, monkeypatch, body, expected):
    monkeypatch.setattr(sql_isolated, "MAX_STEPS", 1000)
    con.execute(
        f"""CREATE FUNCTION f(n integer) RETURNS integer IMMUTABLE LANGUAGE plpgsql AS $$
            BEGIN IF n > 1 THEN {body}; END IF; RETURN n; END $$"""
    )
    con.execute("CREATE INDEX i ON t (f(id))")
    assert state(con, "INSERT INTO t VALUES (2)") == expected
    con.execute("DROP INDEX i")
    con.execute("INSERT INTO t VALUES (2)")
    assert state(con, "CREATE INDEX i ON t (f(id))") == expected


@pytest.mark.parametrize(
    "change",
    [
        "CREATE OR REPLACE FUNCTION app.key(at timestamptz) RETURNS text IMMUTABLE RETURN 'x'",
        "CREATE OR REPLACE FUNCTION app.day(timestamptz) RETURNS text RETURN 'x'",
        "CREATE FUNCTION public.date(timestamptz, integer DEFAULT 0) RETURNS text RETURN 'x'",
        "ALTER FUNCTION app.day STRICT",
        "ALTER FUNCTION app.day RENAME TO other",
        "DROP FUNCTION app.day",
    ],
)
def test_the_routines_of_an_index_cannot_change(con, change):
    con.execute("CREATE INDEX i ON t (app.key(at))")
    assert state(con, change) == "0A000"
    con.execute("DROP INDEX i")
    con.execute(change)


def test_changes_that_keep_the_keys_are_allowed(con):
    con.execute("CREATE UNIQUE INDEX i ON t (app.key(at))")
    for statement in SCHEMA[-2:]:
        con.execute(statement.replace("CREATE", "CREATE OR REPLACE"))
    con.execute("COMMENT ON FUNCTION app.day IS 'a day'")
    con.execute("ALTER FUNCTION app.key COST 5")
    con.execute("ALTER FUNCTION app.key RENAME TO renamed")
    con.execute("CREATE FUNCTION app.renamed(integer) RETURNS integer RETURN 1")
    assert state(con, "INSERT INTO t VALUES (3, '2020-01-01 01:00+00')") == "23505"
