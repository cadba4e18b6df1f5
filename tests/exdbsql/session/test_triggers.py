"""Triggers on each way of writing, and beside other sessions. The transcripts ``trigger_*`` hold their order."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from waiting import DEADLINE_S, eventually

SCHEMA = (
    "CREATE TABLE parent (id integer PRIMARY KEY)",
    "CREATE TABLE t (id integer PRIMARY KEY, n integer CHECK (n < 100), p integer REFERENCES parent ON DELETE CASCADE)",
    "CREATE TABLE log (id serial PRIMARY KEY, line text)",
    """CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
       INSERT INTO log (line) VALUES (concat_ws(' ', TG_NAME, OLD.n, NEW.n)); RETURN coalesce(NEW, OLD); END $$""",
)
ALL = {"br": "BEFORE {} FOR EACH ROW", "bs": "BEFORE {}", "ar": "AFTER {} FOR EACH ROW", "as": "AFTER {}"}
READ_COMMITTED = "SET default_transaction_isolation = 'read committed'"


def opened(con, *statements):
    con.autocommit = True
    for sql in statements:
        con.execute(sql)
    return con


@pytest.fixture
def database():
    made = Database("triggers", Engine(Dictionary(), debug=True))
    yield made
    made.close()


@pytest.fixture
def con(database):
    with database.connect() as made:
        yield opened(made, *SCHEMA)


def watch(con, event, *names):
    for name in names or ALL:
        con.execute(f'CREATE TRIGGER "{name}" {ALL[name].format(f"{event} ON t")} EXECUTE FUNCTION note()')


def guard(con, body, event="UPDATE"):
    con.execute(f"CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body} RETURN NEW; END $$")
    con.execute(f"CREATE TRIGGER a_guard BEFORE {event} ON t FOR EACH ROW EXECUTE FUNCTION guard()")


def logged(con):
    return [line for (line,) in con.execute("WITH d AS (DELETE FROM log RETURNING *) SELECT line FROM d ORDER BY id")]


def copy(con, text, table="t"):
    with con.cursor() as cursor:
        with cursor.copy(f"COPY {table} (id, n) FROM STDIN (FORMAT csv)") as stream:
            stream.write(text)
        return cursor.rowcount


def test_copy_is_one_statement(con):
    watch(con, "INSERT")
    guard(con, "IF NEW.n = 2 THEN RETURN NULL; END IF;", "INSERT")
    assert copy(con, "1,1\n2,2\n3,3\n") == 2
    assert logged(con) == ["bs", "br 1", "br 3", "ar 1", "ar 3", "as"]
    assert copy(con, "") == 0
    assert logged(con) == ["bs", "as"]
    with pytest.raises(exdbsql.IntegrityError) as caught:
        copy(con, "4,4\n5,500\n")
    assert caught.value.context == 'COPY t, line 2: "5,500"'
    assert logged(con) == []


def test_copy_into_a_view(con):
    con.execute("CREATE VIEW v AS SELECT id, n FROM t")
    con.execute("CREATE TRIGGER instead INSTEAD OF INSERT ON v FOR EACH ROW EXECUTE FUNCTION note()")
    assert copy(con, "1,1\n2,2\n", "v") == 2
    assert logged(con) == ["instead 1", "instead 2"]


@pytest.mark.parametrize("count", [2, 40])
@pytest.mark.parametrize("autocommit", [True, False])
def test_executemany_fires_as_separate_statements(con, count, autocommit):
    watch(con, "INSERT OR UPDATE", "ar", "as")
    con.autocommit = autocommit
    con.executemany("INSERT INTO t VALUES (?, ?, NULL)", [(i, i) for i in range(count)])
    assert logged(con) == [line for i in range(count) for line in (f"ar {i}", "as")]
    con.executemany("UPDATE t SET n = ? WHERE id = ?", [(0, i) for i in range(count)])
    assert logged(con) == [line for i in range(count) for line in (f"ar {i} 0", "as")]


def test_a_repeated_statement_follows_trigger_ddl(con):
    def repeat():
        for _ in range(4):
            con.execute("INSERT INTO parent VALUES (1)")
            con.execute("INSERT INTO t VALUES (1, 7, 1)")
            con.execute("DELETE FROM parent WHERE id = 1")
        return logged(con)

    source = con.execute("EXPLAIN PYTHON DELETE FROM parent WHERE id = 1").fetchall()
    assert repeat() == []
    watch(con, "INSERT OR DELETE", "ar")
    assert repeat() == ["ar 7"] * 8
    con.execute("ALTER TABLE t DISABLE TRIGGER ar")
    assert repeat() == []
    assert con.execute("EXPLAIN PYTHON DELETE FROM parent WHERE id = 1").fetchall() == source


def test_rewrites_and_recovery_fire_nothing(tmp_path):
    with exdbsql.connect(tmp_path / "db") as con:
        watch(opened(con, *SCHEMA), "INSERT OR UPDATE OR DELETE", "ar")
        con.execute("INSERT INTO t VALUES (1, 1)")
        con.execute("ALTER TABLE t ALTER n TYPE bigint USING n + 1")
    with exdbsql.connect(tmp_path / "db") as con:
        con.execute("DELETE FROM t")
        assert logged(con) == ["ar 1", "ar 2"]


def test_a_batch_may_shift_referenced_keys(con):
    con.execute("ALTER TABLE t DROP CONSTRAINT t_p_fkey, ADD FOREIGN KEY (p) REFERENCES parent ON UPDATE CASCADE")
    opened(con, "INSERT INTO parent VALUES (1), (2)", "INSERT INTO t VALUES (1, 1, 1), (2, 2, 2)")
    watch(con, "UPDATE", "br")
    con.execute("UPDATE parent SET id = id + 1")
    assert con.execute("SELECT id, p FROM t ORDER BY id").fetchall() == [(1, 2), (2, 3)]
    assert logged(con) == ["br 1 1", "br 2 2"]


def test_a_trigger_cannot_leave_an_orphan(con):
    opened(con, "INSERT INTO parent VALUES (1)", "INSERT INTO t VALUES (1, 1, 1)")
    guard(con, "", "DELETE")
    with pytest.raises(exdbsql.IntegrityError, match="violates foreign key"):
        con.execute("DELETE FROM parent")


@pytest.mark.parametrize(
    ("body", "lines"),
    [
        ("", ["ar 0 1", "ar 1 2"]),
        ("IF OLD.n = 0 AND NEW.p IS NULL THEN RETURN NULL; END IF;", ["ar 0 1", "ar 1 2"]),
        ("IF OLD.n = 0 AND NEW.p IS NULL THEN RAISE 'stale'; END IF;", ["ar 0 1", "ar 1 2"]),
        ("IF OLD.n = 1 THEN RETURN NULL; END IF;", ["ar 0 1"]),
    ],
    ids=["written", "skipped at first", "refused at first", "skipped at last"],
)
def test_old_is_the_latest_locked_row(database, con, body, lines):
    opened(con, "INSERT INTO parent VALUES (1)", "INSERT INTO t VALUES (1, 0)", "SET row_locks = wait", READ_COMMITTED)
    watch(con, "UPDATE", "ar")
    guard(con, body)
    with database.connect() as other, ThreadPoolExecutor() as pool:
        opened(other, "SET row_locks = wait", "BEGIN", "UPDATE t SET n = 1, p = 1")
        future = pool.submit(con.execute, "UPDATE t SET n = n + 1, p = NULL")
        eventually(lambda: future.done() or not all(lock.granted for lock in database.locks.listing()), "it waits")
        other.execute("COMMIT")
        future.result(DEADLINE_S)
    assert logged(con) == lines


def test_a_statement_that_has_waited_sends_its_messages_once(database, con):
    opened(con, "INSERT INTO t VALUES (1, 0)", "SET row_locks = wait", READ_COMMITTED, "LISTEN changed")
    guard(con, "IF NEW.n <> 1 THEN RAISE NOTICE '%', NEW.n; PERFORM pg_notify('changed', NEW.n::text); END IF;")
    with database.connect() as other, ThreadPoolExecutor() as pool:
        opened(other, "SET row_locks = wait", "BEGIN", "UPDATE t SET n = 1")
        future = pool.submit(con.execute, "UPDATE t SET n = n + 10")
        eventually(lambda: future.done() or not all(lock.granted for lock in database.locks.listing()), "it waits")
        other.execute("COMMIT")
        future.result(DEADLINE_S)
    assert [notice.split()[-1] for notice in con.take_notices()] == ["11"]
    assert [one.payload for one in con.notifies(timeout=0)] == ["11"]


def test_privileges(con):
    opened(
        con, "INSERT INTO parent VALUES (1)", "INSERT INTO t VALUES (1, 1, 1)", "CREATE VIEW v AS SELECT id, n FROM t"
    )
    con.execute("CREATE TRIGGER instead INSTEAD OF UPDATE ON v FOR EACH ROW EXECUTE FUNCTION note()")
    watch(con, "DELETE", "br")
    opened(con, "CREATE ROLE guest", "GRANT UPDATE ON v TO guest", "GRANT DELETE ON parent TO guest", "SET ROLE guest")
    for sql, relation in (("UPDATE v SET n = n", "view v"), ("UPDATE v SET n = 2", "table log")):
        with pytest.raises(exdbsql.Error, match=f"permission denied for {relation}"):
            con.execute(sql)
    opened(con, "DELETE FROM parent", "RESET ROLE")  # An action runs as the owner of the referencing table.
    assert logged(con) == ["br 1"]


def test_a_concurrent_child_is_not_deleted_without_its_trigger(database, con):
    watch(con, "DELETE", "ar")
    opened(con, "INSERT INTO parent VALUES (1)", "BEGIN", "DELETE FROM parent")
    with database.connect() as other:
        opened(other, "INSERT INTO t VALUES (1, 5, 1)")
    with pytest.raises(exdbsql.ConflictError):
        con.execute("COMMIT")
    con.execute("DELETE FROM parent")
    assert (logged(con), con.execute("SELECT * FROM t").fetchall()) == (["ar 5"], [])


def test_a_deferred_trigger_obeys_the_statement_timeout(con):
    con.execute("CREATE FUNCTION spin() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN LOOP END LOOP; END'")
    con.execute("CREATE CONSTRAINT TRIGGER d AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION spin()")
    opened(con, "BEGIN", "INSERT INTO t VALUES (1, 0)", "SET LOCAL statement_timeout = 20")
    with pytest.raises(exdbsql.OperationalError, match="timeout"):
        con.execute("COMMIT")
    assert con.execute("SELECT * FROM t").fetchall() == []


@pytest.mark.memory_store
def test_deferred_events_count_towards_the_memory_limit():
    with Database("limited", Engine(Dictionary(), memory_limit=1_000_000)).connect() as con:
        opened(con, *SCHEMA, "INSERT INTO t SELECT generate_series(1, 500), 0")
        con.execute(
            "CREATE CONSTRAINT TRIGGER d AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()"
        )
        with pytest.raises(exdbsql.OperationalError) as caught:
            opened(con, "BEGIN", *["UPDATE t SET n = 1"] * 30)
        assert caught.value.sqlstate == "53200"
        con.rollback()
