"""A change neither writes a stale row nor reads its own writes. The expected values are those of PostgreSQL."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, v int UNIQUE);
CREATE TABLE log (n bigint);
CREATE SEQUENCE s;
CREATE FUNCTION moving(a int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN PERFORM meanwhile(); INSERT INTO log SELECT count(*) FROM t; RETURN a; END $$;
CREATE FUNCTION hiding(a int) RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN moving(a); END $$;
CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN new; END $$;
"""


@pytest.fixture
def con(tmp_path):
    """The first call of `moving` lets another session add 100 to row 2, and then takes a new snapshot."""
    own, other = (exdbsql.connect(tmp_path / "data") for _ in range(2))
    own.autocommit = other.autocommit = True
    pending = ["UPDATE t SET v = v + 100 WHERE id = 2"]

    def meanwhile():
        if pending:
            with ThreadPoolExecutor() as pool:
                pool.submit(other.execute, pending.pop()).result()

    own.create_function("meanwhile", [], "integer", meanwhile)
    for statement in SCHEMA.strip().split(";\n"):
        own.execute(statement)
    own.execute("INSERT INTO t VALUES (1, 10), (2, 20)")
    own.execute("SET default_transaction_isolation = 'read committed'")
    yield own
    own.close()
    other.close()


def values(con):
    return [v for (v,) in con.execute("SELECT v FROM t ORDER BY id")]


@pytest.mark.parametrize(
    ("level", "change"),
    [
        ("read committed", "UPDATE t SET v = v + 1 WHERE id = 2 AND hiding(v) > 0"),
        ("repeatable read", "UPDATE t SET v = v + 1 WHERE id = 2 AND hiding(v) > 0"),
        ("repeatable read", "UPDATE t SET v = hiding(v) + 1 WHERE id = 2"),
        ("repeatable read", "INSERT INTO t VALUES (2, 0) ON CONFLICT (id) DO UPDATE SET v = hiding(t.v) + 1"),
    ],
)
def test_a_volatile_routine_behind_a_stable_one_loses_no_update(con, level, change):
    con.execute(f"SET default_transaction_isolation = '{level}'")
    con.execute(change)
    assert values(con) == [10, 121]


def test_a_routine_in_the_condition_of_a_trigger_loses_no_update(con):
    con.execute("SET default_transaction_isolation = 'repeatable read'")  # READ COMMITTED would have locked row 2.
    con.execute(
        "CREATE TRIGGER g AFTER UPDATE ON t FOR EACH ROW WHEN (new.id = 1 AND moving(1) > 0) EXECUTE FUNCTION nothing()"
    )
    con.execute("MERGE INTO t USING (VALUES (1), (2)) s (i) ON id = i WHEN MATCHED THEN UPDATE SET v = v + 1")
    assert values(con) == [11, 121]


@pytest.mark.sampled
@pytest.mark.parametrize("routine", ["moving", "hiding"])
@pytest.mark.parametrize("strength", ["UPDATE", "SHARE"])
def test_a_locking_query_returns_the_version_that_it_locks(con, routine, strength):
    con.execute("BEGIN")
    assert con.execute(f"SELECT {routine}(v) FROM t WHERE id = 2 FOR {strength}").fetchall() == [(120,)]


def test_the_source_of_an_upsert_does_not_read_its_writes(con):
    con.execute("""INSERT INTO t SELECT i, 100 * i + (SELECT count(*) FROM t WHERE id < i) FROM generate_series(3, 5) i
                   ON CONFLICT (id) DO UPDATE SET v = nextval('s')""")
    assert values(con) == [10, 20, 302, 402, 502]


def test_executemany_checks_each_upsert(con):
    with pytest.raises(exdbsql.IntegrityError, match="t_v_key"):
        con.executemany("INSERT INTO t VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET v = excluded.v", [(1, 20), (2, 10)])
    assert values(con) == [10, 20]
