"""State that belongs to a session, although sessions share threads, and cursors that outlast a change of settings."""

import random

import psycopg
import pytest

import exdbsql

DRAWS = ("SELECT random()", "SELECT sum(random()) FROM generate_series(1, 50)") * 3


def value(connection, sql):
    return connection.execute(sql).fetchone()[0]


@pytest.fixture(params=["served", "embedded"])
def pair(request, database, conninfo):
    with database.connect() as one, database.connect() as other:
        if request.param == "embedded":
            yield one, other
            return
    with psycopg.connect(conninfo) as one, psycopg.connect(conninfo) as other:
        yield one, other


def test_the_seed_belongs_to_the_session(pair):
    one, other = pair
    one.execute("SELECT setseed(0.5)")
    alone = [value(one, sql) for sql in DRAWS]
    one.execute("SELECT setseed(0.5)")
    one.rollback()
    assert not {value(other, sql) for sql in DRAWS} & set(alone)
    other.execute("SELECT setseed(0.5)")
    assert [(value(one, sql), value(other, sql)) for sql in DRAWS] == list(zip(alone, alone, strict=True))


@pytest.mark.sampled
@pytest.mark.parametrize(
    "script",
    [
        "CREATE TEMP TABLE r AS SELECT random() AS x FROM generate_series(1, 3)",
        "CREATE TEMP TABLE r (a int, x float DEFAULT random()); INSERT INTO r VALUES (1), (2)",
        "CREATE TEMP TABLE r AS SELECT 1 AS a; ALTER TABLE r ADD x float DEFAULT random()",
        "CREATE TABLE r AS SELECT 1 AS a; ALTER TABLE r ADD x float DEFAULT random()",
        "CREATE TABLE r AS SELECT 1 AS x; ALTER TABLE r ALTER x TYPE float USING random()",
    ],
)
def test_the_seed_decides_stored_values(pg, script):
    def total():
        with pg.transaction(force_rollback=True):
            pg.execute(f"SELECT setseed(0.25); {script}")
            return value(pg, "SELECT sum(x) FROM r")

    assert total() == total()


def test_no_seed_decides_uuids_or_samples():
    with exdbsql.connect() as con:
        con.execute('CREATE EXTENSION "uuid-ossp"')
        con.execute("CREATE TABLE t AS SELECT generate_series(1, 99) AS g")
        sql = (
            "SELECT setseed(0), gen_random_uuid(), right(uuidv7()::text, 12), right(uuid_generate_v1mc()::text, 12),"
            " uuid_generate_v1(), ARRAY(SELECT g FROM t TABLESAMPLE BERNOULLI (50))"
        )
        state = random.getstate()
        first, second = (con.execute(sql).fetchone()[1:] for _ in range(2))
    assert random.getstate() == state
    assert all(a != b for a, b in zip(first, second, strict=True))


def test_a_nested_connection_has_its_own_state():
    with exdbsql.connect() as outer, exdbsql.connect() as inner:
        sql = "SELECT to_timestamp(0)::text, setseed(0), set_config('timezone', 'Etc/GMT+5', false)"
        outer.create_function("nested", [], "text", lambda: value(inner, sql))
        outer.execute("SET TIME ZONE 1")
        expected = outer.execute("SELECT setseed(1), random()").fetchone()[1]
        row = outer.execute("SELECT setseed(1), nested(), random(), to_timestamp(0)::text").fetchone()
    assert row[1:] == ("1970-01-01 00:00:00+00", expected, "1970-01-01 01:00:00+01")


@pytest.mark.parametrize(
    "query",
    [
        "SELECT current_setting('app.tenant')::int FROM w",
        "SELECT a FROM w WHERE a + 0 = current_setting('app.tenant')::int",
        "SELECT (SELECT max(a) FROM w WHERE b = o.b AND a = current_setting('app.tenant')::int) FROM w o",
        "SELECT extract(hour FROM to_timestamp(0))::int FROM w",
        "SELECT extract(hour FROM to_timestamp(g))::int FROM generate_series(1, 9) g",
    ],
)
def test_a_fetch_uses_the_current_settings(pg, query):
    pg.execute("INSERT INTO w SELECT generate_series(1, 5), 'x'; SET app.tenant = 1")
    with pg.transaction():
        pg.execute(f"DECLARE c CURSOR FOR {query}")
        for tenant in (2, 3, 5):
            pg.execute(f"SET app.tenant = {tenant}; SET TIME ZONE {tenant}")
            assert value(pg, "FETCH c") == tenant


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["", "TEMP"])
@pytest.mark.parametrize("change", ["TRUNCATE r", "DROP TABLE r", "ALTER TABLE r DROP a", "DELETE FROM r"])
def test_a_query_that_reads_settings_lets_its_table_change(conninfo, kind, change):
    query = "SELECT a FROM r WHERE current_setting('timezone') > a::text"
    with psycopg.connect(conninfo) as con:
        con.execute(f"CREATE {kind} TABLE r AS SELECT generate_series(1, 30) AS a, 0 AS b")
        con.commit()
        con.execute(f"DECLARE c CURSOR FOR {query}; FETCH c; {change}")
        assert con.execute("FETCH ALL c").fetchall() == [(a,) for a in range(2, 31)]
        con.rollback()
        loop = f"FOR n IN {query} LOOP IF n = 1 THEN {change}; END IF; END LOOP"
        con.execute(f"DO $$DECLARE n int; BEGIN {loop}; ASSERT n = 30; END$$")


def test_a_recursive_query_appends_to_an_array_with_modifiers():
    sql = "WITH RECURSIVE r(a) AS (SELECT ARRAY[1::numeric(2, 1)] UNION SELECT a[:1] || 0.25 FROM r) SELECT max(a)::text FROM r"
    with exdbsql.connect() as con:
        assert value(con, sql) == "{1.0,0.25}"
