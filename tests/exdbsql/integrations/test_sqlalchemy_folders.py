"""Engines on a folder that other processes have open too."""

# The tests name imported fixtures as arguments.
# ruff: noqa: F811

import asyncio
import gc
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import create_async_engine

import exdbsql
import loopback
from waiting import eventually

from ..common.test_fork import status_of_child
from ..sharing.conftest import process, sockets  # noqa: F401  fixtures
from ..sharing.test_shared_folders import folder, leave, owner, owner_pid  # noqa: F401  fixtures
from .test_sqlalchemy_dialect import scalar, with_engine  # noqa: F401  fixtures


@pytest.fixture
def url(folder):
    return f"exdbsql:///{folder}?application_name=shop"


def test_the_folder_is_open_until_dispose(with_engine, folder, sockets):
    def test(engine):
        assert scalar(engine, "SELECT 1") == 1 and owner_pid(folder) == os.getpid()
        with engine.connect() as connection:
            engine.dispose()
            assert connection.scalar(sa.text("SELECT 2")) == 2
        eventually(lambda: not any(sockets.iterdir()))
        assert scalar(engine, "SELECT 3") == 3 and owner_pid(folder) == os.getpid()

    with_engine(test, poolclass=sa.NullPool)
    eventually(lambda: not any(sockets.iterdir()))


def test_a_dropped_engine_releases_its_folder(url, sockets):
    assert scalar(sa.create_engine(url, poolclass=sa.NullPool), "SELECT 1") == 1
    gc.collect()
    eventually(lambda: not any(sockets.iterdir()))


def test_a_url_without_options_takes_the_variables(url, tmp_path, monkeypatch):
    monkeypatch.setenv("EXDBSQL_ARCHIVE_URL", str(tmp_path / "archive"))
    engine = sa.create_engine(url)
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE t AS SELECT 1")
    engine.dispose()
    exdbsql.restore(tmp_path / "archive", tmp_path / "restored")
    with exdbsql.connect(tmp_path / "restored") as con:
        assert con.execute("TABLE t").fetchall() == [(1,)]


def test_an_async_engine_is_disposed_without_a_loop(url, sockets):
    engine = create_async_engine(url, poolclass=sa.NullPool).sync_engine
    assert asyncio.run(sa.util.greenlet_spawn(scalar, engine, "SELECT 1")) == 1
    engine.dispose()
    eventually(lambda: not any(sockets.iterdir()))


@pytest.mark.sampled
@pytest.mark.parametrize("separator", [",", "&join="])
def test_the_url_takes_the_options_of_open(folder, separator):
    *ports, port = loopback.free_ports(3)
    join = [f"127.0.0.1:{one}" for one in ports]
    query = f"join={separator.join(join)}&advertise={join[0]}&no_tls=true&http=off&port={port}"
    engine = sa.create_engine(f"exdbsql:///{folder}?{query}")
    options = {"join": join, "advertise": join[1]}
    with ThreadPoolExecutor() as pool:
        peer = pool.submit(exdbsql.open, folder.with_name("peer"), **options)
        try:
            assert scalar(engine, "SELECT 1") == 1
            with exdbsql.open(folder, join=join, no_tls=True, port=port) as db:
                assert db.node_id == 0
        finally:
            engine.dispose()
            peer.result().close()


@pytest.mark.parametrize(
    ("query", "message"),
    [("port=x", "port"), ("no_tls=maybe", "no_tls"), ("certs=a&certs=b", "only once"), ("jion=a", "accept jion")],
)
def test_invalid_options(folder, query, message):
    with pytest.raises(sa.exc.SQLAlchemyError, match=message):
        sa.create_engine(f"exdbsql:///{folder}?{query}").connect()
    assert not folder.exists()


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_uses_the_engine(url):
    def child():
        scalar(engine, "INSERT INTO t VALUES (1)")
        engine.dispose()

    engine = sa.create_engine(url)
    scalar(engine, "CREATE TABLE t (id int)")
    assert status_of_child(child) == 0
    assert scalar(engine, "SELECT count(*) FROM t") == 1
    engine.dispose()


@pytest.mark.slow
@pytest.mark.parametrize("pre_ping", [False, True])
def test_no_request_fails_while_the_owner_leaves(with_engine, owner, pre_ping):
    def test(engine):
        scalar(engine, "INSERT INTO t VALUES (0)")
        with ThreadPoolExecutor() as pool:
            left, count, is_last = pool.submit(leave, owner), 1, False
            while not is_last:
                is_last = left.done()
                scalar(engine, f"INSERT INTO t VALUES ({count})")
                count += 1
            left.result()
        assert scalar(engine, "SELECT count(*) FROM t") == count
        assert scalar(engine, "SHOW application_name") == "shop"

    with_engine(test, pool_pre_ping=pre_ping)


@pytest.mark.slow
@pytest.mark.parametrize("sql", ["SELECT 1", "SELECT pg_advisory_lock(1)"])
def test_a_kill_fails_only_the_open_transaction(with_engine, owner, folder, sql):
    def test(engine):
        with pytest.raises(sa.exc.OperationalError) as caught, engine.begin() as connection:
            connection.exec_driver_sql(sql)
            connection.exec_driver_sql("INSERT INTO t VALUES (1)")
            owner.kill()
            connection.exec_driver_sql("INSERT INTO t VALUES (2)")
        assert caught.value.orig.retryable and caught.value.connection_invalidated == ("lock" in sql)
        assert scalar(engine, "SELECT count(*) FROM t") == 0
        os.kill(owner_pid(folder), signal.SIGKILL)
        assert scalar(engine, "SHOW application_name") == "shop"

    with_engine(test, pool_pre_ping=True)


@pytest.mark.slow
def test_a_kill_during_the_ping_is_not_noticed(with_engine, owner):
    def test(engine):
        scalar(engine, "INSERT INTO t VALUES (1)")
        connection = "__import__('exdbsql.server.client_connection').server.client_connection.ClientConnection"
        owner.ask(f"setattr({connection}, '_write', lambda *_: os._exit(9))")
        assert scalar(engine, "SELECT count(*) FROM t") == 1
        assert owner.process.wait() == 9

    with_engine(test, pool_pre_ping=True)
