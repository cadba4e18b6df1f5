"""WHERE CURRENT OF finds its row by key, and must not take another row for it."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql
from exdbsql.session.routines.statements import NestedPlan
from waiting import eventually

from ..streaming.test_slots import run


def test_a_row_that_took_the_key_is_left_alone():
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t (id int PRIMARY KEY, n int)")
        con.execute("INSERT INTO t VALUES (1, 1), (2, 2)")
        con.execute("UPDATE t SET id = id + 10")
        con.execute("DECLARE c CURSOR FOR SELECT n FROM t WHERE n = 1")
        con.execute("FETCH c")
        assert con.execute("UPDATE t SET n = 5 WHERE CURRENT OF c RETURNING id").fetchall() == [(11,)]
        con.execute("UPDATE t SET id = id - 1")
        with pytest.raises(exdbsql.NotSupportedError, match="primary key"):
            con.execute("DELETE FROM t WHERE CURRENT OF c")


@pytest.mark.parametrize("rest", ["", "PARTITION BY RANGE (id)"])
def test_a_key_that_another_session_has_reused_is_left_alone(tmp_path, rest):
    with closing(exdbsql.connect(str(tmp_path))) as con, closing(exdbsql.connect(str(tmp_path))) as other:
        con.autocommit = other.autocommit = True
        con.execute(f"CREATE TABLE t (id int PRIMARY KEY, n int) {rest}")
        if rest:
            con.execute("CREATE TABLE leaf PARTITION OF t DEFAULT")
        con.execute("INSERT INTO t VALUES (1, 1), (2, 2)")
        con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        con.execute("DECLARE c CURSOR FOR SELECT * FROM t ORDER BY id")
        con.execute("FETCH c")
        other.execute("UPDATE t SET id = 3 WHERE id = 2")
        other.execute("INSERT INTO t VALUES (2, 0)")
        assert con.execute("DELETE FROM t WHERE CURRENT OF c RETURNING n").fetchall() == [(1,)]
        other.execute("UPDATE t SET n = 7 WHERE id = 3")  # This commit prunes old versions.
        con.execute("FETCH c")
        with pytest.raises(exdbsql.NotSupportedError, match="primary key"):
            con.execute("DELETE FROM t WHERE CURRENT OF c")


@pytest.mark.parametrize("kind", ["", "LOCAL", "DISTRIBUTED"])
@pytest.mark.parametrize("between", ["", "COMMIT; BEGIN;"], ids=["one commit", "two commits"])
def test_cursors_skip_a_row_that_was_inserted_again(tmp_path, kind, between):
    with closing(exdbsql.connect(str(tmp_path))) as con, closing(exdbsql.connect(str(tmp_path))) as other:
        con.autocommit = other.autocommit = True
        run(con, f"CREATE {kind} TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2); SET row_locks = wait")
        run(con, "BEGIN ISOLATION LEVEL READ COMMITTED; DECLARE c CURSOR FOR SELECT * FROM t WHERE id = 2; FETCH c")
        run(con, "DECLARE locking CURSOR FOR SELECT * FROM t ORDER BY id FOR UPDATE; FETCH locking")
        run(other, f"BEGIN; DELETE FROM t WHERE id = 2; {between} INSERT INTO t VALUES (2); COMMIT")
        assert run(con, "FETCH locking") == run(con, "DELETE FROM t WHERE CURRENT OF c RETURNING id") == []


def test_a_row_without_a_recorded_origin_is_not_taken_for_deleted(monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.transaction.most_keys", lambda database: 0)
    monkeypatch.setattr("exdbsql.engine.txn.transaction.Transaction.is_bulk", True)
    with closing(exdbsql.connect()) as con:
        run(con, "BEGIN; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); UPDATE t SET id = 2")
        run(con, "INSERT INTO t VALUES (1); DECLARE c CURSOR FOR SELECT * FROM t WHERE id = 1; FETCH c")
        assert run(con, "UPDATE t SET id = 3 WHERE CURRENT OF c RETURNING id") == [(3,)]
        with pytest.raises(exdbsql.NotSupportedError, match="primary key"):
            con.execute("DELETE FROM t WHERE CURRENT OF c")


@pytest.mark.sampled
@pytest.mark.parametrize("output", ["*", "n"])
@pytest.mark.parametrize(
    "opening",
    [
        "DECLARE c CURSOR FOR {}",
        "DO $$ BEGIN EXECUTE 'DECLARE c CURSOR FOR {}'; END $$",
        "DO $$ DECLARE c refcursor := 'c'; BEGIN OPEN c FOR {}; END $$",
    ],
)
def test_a_cursor_that_has_waited_for_ddl_finds_its_key_and_needs_no_privilege_on_it(tmp_path, opening, output):
    with closing(exdbsql.connect(str(tmp_path))) as con, closing(exdbsql.connect(str(tmp_path))) as other:
        for one in (con, other):
            one.autocommit = True
            one.execute("SET row_locks = wait")
        con.execute("CREATE TABLE t (gone int, id int PRIMARY KEY, n int)")
        con.execute("INSERT INTO t VALUES (0, 1, 2), (0, 2, 1)")
        con.execute("CREATE ROLE app")
        con.execute(f"GRANT DELETE, SELECT {'(n)' if output == 'n' else ''} ON t TO app")
        con.execute("SET ROLE app")
        con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        other.execute("BEGIN")
        other.execute("LOCK t")
        other.execute("ALTER TABLE t DROP gone")
        with ThreadPoolExecutor() as pool:
            declared = pool.submit(con.execute, opening.format(f"SELECT {output} FROM t WHERE n = 2"))
            eventually(lambda: other.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall())
            other.execute("COMMIT")
            declared.result()
        con.execute("FETCH c")
        assert con.execute("DELETE FROM t WHERE CURRENT OF c RETURNING n").fetchall() == [(2,)]


def test_ddl_that_moves_the_keys_during_an_open_without_locks_is_a_conflict(tmp_path, monkeypatch):
    with closing(exdbsql.connect(str(tmp_path))) as con, closing(exdbsql.connect(str(tmp_path))) as other:
        con.autocommit = other.autocommit = True
        con.execute("CREATE TABLE t (gone int, id int PRIMARY KEY, n int)")
        con.execute("INSERT INTO t VALUES (0, 1, 2), (0, 2, 1)")
        open_plan = NestedPlan.open

        def open_after_ddl(*args, **kwargs):
            other.execute("ALTER TABLE t DROP IF EXISTS gone")
            return open_plan(*args, **kwargs)

        monkeypatch.setattr(NestedPlan, "open", open_after_ddl)
        con.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        with pytest.raises(exdbsql.Error, match="while a cursor was being opened") as raised:
            con.execute("DO $$ DECLARE c refcursor := 'c'; BEGIN OPEN c FOR SELECT * FROM t WHERE n = 2; END $$")
        assert raised.value.sqlstate == "40001"
