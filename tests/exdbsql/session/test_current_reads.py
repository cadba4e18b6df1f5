"""`current` and `linearizable` on a node whose listener is held up, so that it certainly lacks the commit."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import psycopg
import pytest

import exdbsql
from exdbsql.cluster.host import current_reads
from exdbsql.common.address import Address
from exdbsql.database import login_roles
from exdbsql.server.service import SqlService
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes
from .test_consistency import held_up

LAGGING = 1
both_modes = pytest.mark.parametrize("mode", ["current", "linearizable"])


@contextmanager
def served(folder):
    """Node 0 leads and is a quorum by itself."""
    with nodes(folder, ranks=(1, 0)) as made:
        made.service = SqlService(made.databases[LAGGING], Address("127.0.0.1", 0), workers=2)
        made.service.start()
        try:
            yield made
        finally:
            made.service.stop()


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    with served(tmp_path_factory.mktemp("nodes")) as made:
        yield made


def connect(made, mode=None, user="exdb", database=None, autocommit=True):
    database = database or made.service.database.name
    options = f"-c read_consistency={mode}" if mode else ""
    return psycopg.connect(
        f"postgresql://{user}@{made.service.address}/{database}", options=options, autocommit=autocommit
    )


def after(made, change, use):
    """Commit a change that the lagging node lacks when `use` begins. The node continues once a read waits for it."""
    queue = made.node(LAGGING)._listener._request_queue
    with ThreadPoolExecutor(1) as pool, closing(made.connect(0)) as writer:
        with held_up(made, LAGGING):
            for sql in change.split(";"):
                writer.execute(sql)
            earlier = len(queue.requests)
            result = pool.submit(use)
            eventually(lambda: len(queue.requests) > earlier or result.done())
        return result.result(DEADLINE_S)


def rows(connection, sql, *parameters, **options):
    return lambda: connection.execute(sql, parameters or None, **options).fetchall()


def sent(connection, request, *arguments):
    """One request of libpq. Its synchronous calls would keep the GIL from the server."""

    def exchange():
        getattr(connection.pgconn, f"send_{request}")(*arguments)
        return connection.wait(psycopg.generators.execute(connection.pgconn))[0]

    return exchange


@both_modes
@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_rows_and_definitions_in_a_transaction(made, mode, isolation):
    with connect(made, mode) as con:
        con.execute(f"BEGIN ISOLATION LEVEL {isolation}")
        assert after(made, "CREATE TABLE a (x integer); INSERT INTO a VALUES (1)", rows(con, "TABLE a")) == [(1,)]
        assert after(made, "CREATE TABLE b (x integer)", rows(con, "SELECT * FROM b WHERE x > %s", 0)) == []
        con.execute("COMMIT")
        con.execute("DROP TABLE a, b")


@pytest.mark.slow
@both_modes
def test_every_way_to_name_a_definition(made, mode):
    with connect(made, mode) as con:
        after(made, "CREATE TABLE a (x integer)", lambda: con.execute("ALTER TABLE a ADD y integer"))
        query = "SELECT * FROM a WHERE x > $1"
        sent(con, "prepare", b"all", query.encode())()
        described = after(made, "ALTER TABLE a ADD z integer", sent(con, "describe_prepared", b"all"))
        assert b"cached plan must not change result type" in described.error_message
        parsed = after(made, "ALTER TABLE a ADD w integer", sent(con, "prepare", b"w", b"SELECT w FROM a"))
        assert parsed.status == psycopg.pq.ExecStatus.COMMAND_OK
        assert after(made, "INSERT INTO a (w) VALUES (1)", sent(con, "query_prepared", b"w", [])).ntuples == 1
        con.execute("PREPARE counted AS SELECT count(*) FROM a")
        assert after(made, "INSERT INTO a (w) VALUES (2)", rows(con, "EXECUTE counted")) == [(2,)]
        catalog = rows(con, "SELECT count(*) FROM pg_class WHERE relname = 'b'")
        assert catalog() == [(0,)]
        assert after(made, "CREATE TABLE b (x integer)", catalog) == [(1,)]

        def copy():
            with con.cursor().copy("COPY b (y) FROM STDIN") as stream:
                stream.write_row([7])
            return con.execute("SELECT y FROM b").fetchall()

        assert after(made, "ALTER TABLE b ADD y integer", copy) == [(7,)]
        after(made, "CREATE SEQUENCE s", lambda: con.execute("DROP TABLE a, b"))
        assert after(made, "SELECT setval('s', 500)", rows(con, "SELECT nextval('s')"))[0][0] > 500
        con.execute("DROP SEQUENCE s")


@both_modes
@pytest.mark.parametrize("is_remote", [False, True], ids=["embedded", "remote"])
def test_the_native_driver(made, mode, is_remote):
    with closing(exdbsql.connect(f"exdb://{made.service.address}/") if is_remote else made.connect(LAGGING)) as con:
        con.autocommit = True
        con.execute(f"SET read_consistency = {mode}")
        after(made, "CREATE TABLE a (x integer)", lambda: con.execute("INSERT INTO a VALUES (1)"))
        after(made, "CREATE TABLE b (y integer)", lambda: con.executemany("INSERT INTO b VALUES (?)", [(1,), (2,)]))
        assert (
            len(after(made, "CREATE TABLE c (z integer)", lambda: con.execute("SHOW COLUMNS FROM c").fetchall())) == 1
        )
        assert after(made, "DELETE FROM b WHERE y = 1", lambda: con.execute("TABLE b").fetchall()) == [(2,)]
        con.execute("DROP TABLE a, b, c")


def test_roles_grants_and_databases(tmp_path, monkeypatch):
    monkeypatch.setattr(login_roles, "REFRESH_TIMEOUT_S", DEADLINE_S)
    with served(tmp_path) as made, ExitStack() as stack:
        admin = stack.enter_context(connect(made))
        after(made, "CREATE ROLE bob", lambda: admin.execute("SET ROLE bob"))
        ann = stack.enter_context(after(made, "CREATE USER ann", lambda: connect(made, user="ann")))
        assert after(made, "GRANT SELECT ON t TO ann", rows(ann, "TABLE t", prepare=True)) == []
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            after(made, "REVOKE SELECT ON t FROM ann", rows(ann, "TABLE t", prepare=True))
        after(made, "CREATE DATABASE shop", lambda: connect(made, database="shop")).close()


def test_a_lock_wait_renews_only_the_locked_row(made):
    with connect(made) as con, closing(made.connect(0)) as holder, ThreadPoolExecutor(1) as pool:
        con.execute("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
        holder.execute("SET row_locks = wait")
        holder.execute("BEGIN")
        assert holder.execute("UPDATE t SET name = 'held' WHERE id = 1").rowcount == 1
        sql = "UPDATE t SET name = name || (SELECT name FROM t WHERE id = 2) WHERE id = 1 RETURNING name"
        result = pool.submit(rows(con, sql))
        eventually(lambda: any(not one.granted for one in made.node(LAGGING).locks.listing()))
        with held_up(made, LAGGING), closing(made.connect(0)) as other:
            other.execute("UPDATE t SET name = '!' WHERE id = 2")
            holder.commit()
        assert result.result(DEADLINE_S) == [("heldb",)]
        assert con.execute("SELECT name FROM t WHERE id = 2").fetchall() == [("!",)]
        con.execute("DELETE FROM t")


@both_modes
def test_a_wait_ends_with_the_statement_and_blocks_nobody_else(made, mode):
    with connect(made, mode) as con, connect(made, "local") as other, ThreadPoolExecutor(1) as pool:
        by_key = rows(con, "SELECT name FROM t WHERE id = %s", 1, prepare=True)
        by_key()
        with held_up(made, LAGGING):
            eventually(lambda: not made.node(LAGGING).reads.is_current())
            waiting = pool.submit(by_key)
            assert other.execute("SELECT 1").fetchall() == [(1,)]
            eventually(lambda: other.execute("SELECT pg_cancel_backend(%s)", [con.info.backend_pid]) and waiting.done())
            with pytest.raises(psycopg.errors.QueryCanceled):
                waiting.result()
            for sql in ("SHOW CLUSTER", "SET statement_timeout = 20", "BEGIN"):
                con.execute(sql, prepare=True)
            with pytest.raises(psycopg.errors.QueryCanceled, match="timeout"):
                con.execute("SELECT 1")
            assert con.info.transaction_status == psycopg.pq.TransactionStatus.INERROR
            con.execute("ROLLBACK")


@pytest.mark.sampled
def test_leases_come_and_go_with_the_readers_and_reads_leave_no_entry(tmp_path):
    with served(tmp_path) as made, connect(made, "linearizable") as con:
        leader = made.node(0)._runtime.replica.core
        last_index = leader.log.last_index
        con.execute("TABLE t")
        assert not leader.grants.holders
        con.execute("SET read_consistency = current")
        eventually(lambda: con.execute("TABLE t") and LAGGING in leader.grants.holders)
        eventually(lambda: not leader.grants.holders)
        assert leader.log.last_index == last_index


def test_without_a_quorum_only_the_first_read_waits(tmp_path, monkeypatch):
    monkeypatch.setattr(current_reads, "NO_QUORUM_MS", 100)
    with served(tmp_path) as made, connect(made) as con, connect(made, "linearizable") as strict:
        con.execute("INSERT INTO t VALUES (1, 'a')")
        made.crash(0)
        eventually(lambda: not made.node(LAGGING).status().has_quorum)
        assert con.execute("TABLE l").fetchall() == []
        assert made.node(LAGGING).reads.is_cut_off
        with held_up(made, LAGGING):
            assert con.execute("TABLE l").fetchall() == strict.execute("TABLE l").fetchall() == []
        with pytest.raises(psycopg.Error, match="no quorum"):
            con.execute("TABLE t")
        with pytest.raises(psycopg.Error, match="no quorum"):
            strict.execute("TABLE t")
