"""SIGTERM lets clients finish. Real processes, whose limit is too long to end a drain unless a test shortens it."""

import os
import select
import signal
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import psycopg
import pytest
from click.testing import CliRunner
from http_client import readiness

from exdbsql.cluster.host.placement import STEADY_S
from exdbsql.common.address import Address
from exdbsql.daemon.config import check_config
from exdbsql.daemon.local_cluster import LocalCluster
from exdbsql.daemon.node import open_configured
from exdbsql.protocol import messages
from exdbsql.server.drain import IDLE_S
from exdbsql.server.service import SqlService
from exdbsql.shell.cli import main
from forked import Popen
from waiting import eventually

MANY = 20_000


@contextmanager
def serving(folder, nodes=1, *, is_standalone=False, delay=0, timeout=600):
    cluster = LocalCluster.create(folder / "c", nodes, schema="CREATE TABLE t (n int PRIMARY KEY);", http=True)
    cluster.popen = Popen
    cluster.environment |= {"EXDBSQL_SHUTDOWN_DELAY": str(delay), "EXDBSQL_SHUTDOWN_TIMEOUT": str(timeout)}
    if is_standalone:
        path = cluster.folder / "node0.toml"
        path.write_text(path.read_text().partition("[cluster]")[0])
        cluster.wait_ready = lambda node: eventually(lambda: "status page" in cluster.log(node))
    with cluster:
        yield cluster


def connect(cluster, node=0, **options):
    return closing(psycopg.connect(cluster.url(node), **{"autocommit": True} | options))


def begin_drain(cluster, *nodes):
    for node in nodes:
        cluster.processes[node].terminate()
    for node in nodes:
        eventually(lambda node=node: "drains" in cluster.log(node))


def farewell(con):
    """The SQLSTATE with which the server ends an idle session."""
    assert select.select([con], [], [], 60)[0]
    with socket.socket(fileno=os.dup(con.fileno())) as peer:
        return peer.recv(1000).partition(b"\0C")[2][:5].decode()


def facts(con):
    return dict(con.execute("SHOW CLUSTER").fetchall())


def rows_after_restart(cluster):
    assert cluster.processes[0].wait(60) == 0
    cluster.start(0)
    cluster.wait_for(0, lambda: cluster.connect(0).close() is None)
    with connect(cluster) as con:
        return [n for (n,) in con.execute("SELECT n FROM t ORDER BY n")]


@pytest.mark.slow
@pytest.mark.parametrize("is_standalone", [False, True])
def test_unfinished_work_outlasts_the_idle_sessions(tmp_path, is_standalone):
    with serving(tmp_path, is_standalone=is_standalone) as cluster, ExitStack() as stack, ThreadPoolExecutor() as pool:
        block, waiter, piped, copier, holder, reader, idle = (stack.enter_context(connect(cluster)) for _ in range(7))
        native, native_reader, native_copier = (stack.enter_context(closing(cluster.connect(0))) for _ in range(3))
        block.execute("BEGIN; INSERT INTO t VALUES (1); SELECT pg_advisory_xact_lock(1)")
        waiter.execute("SET lock_timeout = '60s'")  # or a failed test would wait for its thread
        waiting = pool.submit(waiter.execute, "INSERT INTO t SELECT 2 FROM (SELECT pg_advisory_xact_lock(1)) l")
        eventually(lambda: idle.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall())
        native.autocommit = False
        native.execute("INSERT INTO t VALUES (3)")
        holder.execute("DECLARE c CURSOR WITH HOLD FOR SELECT 7")
        reader.pgconn.send_query(b"SELECT repeat('x', 1000) FROM generate_series(1, %d)" % MANY)
        pages = native_reader.execute(f"SELECT generate_series(1, {MANY})")
        with (
            piped.pipeline(),
            copier.cursor().copy("COPY t FROM STDIN") as copy,
            native_copier.cursor().copy("COPY t FROM STDIN") as native_copy,
        ):
            piped.execute("INSERT INTO t VALUES (4) RETURNING n").fetchall()  # without a Sync
            idle.execute("LISTEN news")
            begin_drain(cluster, 0)
            assert farewell(idle) == "57P01"
            assert readiness(cluster.status_page(0)) == "not ready: stopping"
            with pytest.raises(psycopg.OperationalError, match="Connection refused"):
                connect(cluster)
            copy.write("5\n")
            native_copy.write("6\n")
        assert holder.execute("FETCH c; CLOSE c").fetchall() == [(7,)]
        assert reader.wait(psycopg.generators.execute(reader.pgconn))[0].ntuples == len(pages.fetchall()) == MANY
        native.commit()
        block.execute("COMMIT")
        waiting.result()
        assert rows_after_restart(cluster) == [1, 2, 3, 4, 5, 6]


@pytest.mark.slow
def test_waiting_for_events_or_for_a_login_does_not_keep_a_node_running(tmp_path):
    with (
        serving(tmp_path) as cluster,
        connect(cluster, replication="database") as stream,
        closing(cluster.connect(0)) as listener,
        connect(cluster) as block,
        socket.create_connection((stream.info.host, stream.info.port)),
        socket.create_connection((stream.info.host, stream.info.port)) as late,
        ThreadPoolExecutor() as pool,
    ):
        stream.execute("CREATE_REPLICATION_SLOT s LOGICAL wal2json")
        assert stream.pgconn.exec_(b"START_REPLICATION SLOT s LOGICAL 0/0").status == psycopg.pq.ExecStatus.COPY_BOTH
        listener.execute("LISTEN news")
        listening = pool.submit(list, listener.notifies())
        block.execute("BEGIN")
        begin_drain(cluster, 0)
        assert listening.exception(60).sqlstate in ("57P01", "08006")
        startup = b"user\0exdb\0database\0exdb\0\0"
        late.sendall(struct.pack("!ii", 8 + len(startup), 3 << 16) + startup)
        assert late.recv(1) == b"R"
        block.execute("COMMIT")
        assert cluster.processes[0].wait(60) == 0


@pytest.mark.slow
def test_an_arriving_request_and_an_advisory_lock_are_unfinished_work(tmp_path):
    with serving(tmp_path) as cluster, ExitStack() as stack:
        sender, locker, idle = (stack.enter_context(connect(cluster)) for _ in range(3))
        native = stack.enter_context(closing(cluster.connect(0)))
        locker.execute("SELECT pg_advisory_lock(1)")
        query = b"INSERT INTO t VALUES (1)\0"
        request = messages.encode(messages.PING)
        peers = [socket.socket(fileno=os.dup(one)) for one in (sender.fileno(), native._session._wire._socket.fileno())]
        data = [b"Q" + struct.pack("!i", 4 + len(query)) + query, request]
        for peer, message in zip(peers, data, strict=True):
            stack.enter_context(peer).sendall(message[:-1])
        idle.execute("SELECT 1")
        begin_drain(cluster, 0)
        assert farewell(idle) == "57P01"
        for peer, message in zip(peers, data, strict=True):
            peer.sendall(message[-1:])
            assert select.select([peer], [], [], 60)[0]
        assert [peers[0].recv(1), peers[1].recv(100)] == [b"C", messages.encode(messages.ALIVE)]
        assert locker.execute("SELECT pg_advisory_unlock(1)").fetchall() == [(True,)]


@pytest.mark.slow
def test_the_timeout_rolls_a_transaction_back(tmp_path):
    with serving(tmp_path, timeout=0.5) as cluster, connect(cluster) as stuck:
        stuck.execute("BEGIN; INSERT INTO t VALUES (1)")
        begin_drain(cluster, 0)
        assert farewell(stuck) == "57P01"
        assert rows_after_restart(cluster) == []


def test_a_session_has_a_grace_between_its_statements_until_the_last_call(tmp_path):
    config = check_config(
        {"database": {"name": "exdb", "schema": os.devnull, "state_dir": "s", "is_disk": False}}, tmp_path / "toml"
    )
    with open_configured(config) as database, ExitStack() as stack:
        service = SqlService(database, Address("127.0.0.1", 0))
        service.start()
        stack.callback(service.stop)
        con = stack.enter_context(
            closing(psycopg.connect(f"postgresql://exdb@{service.address}/exdb", autocommit=True))
        )

        def end_idle_clients(idle_s):
            done = threading.Event()
            service.in_loop(service.end_idle_clients, idle_s, False)
            service.in_loop(done.set)
            assert done.wait(60)

        (link,) = service.links
        link._served_at -= 1000
        con.execute("")  # the check of psycopg's pool
        end_idle_clients(600)
        con.execute("BEGIN")
        end_idle_clients(0)
        con.execute("SELECT 1")
        assert con.execute("COMMIT").statusmessage == "COMMIT"
        eventually(lambda: not service.links)


@pytest.mark.slow
@pytest.mark.parametrize("second", [signal.SIGTERM, "end of input"])
def test_a_node_serves_through_its_delay_until_a_second_reason_to_stop(tmp_path, second):
    with serving(tmp_path, delay=600) as cluster:
        begin_drain(cluster, 0)
        assert readiness(cluster.status_page(0)) == "not ready: stopping"
        with connect(cluster, target_session_attrs="read-write") as con:
            eventually(lambda: facts(con)["state"] == "stopping")
            assert facts(con)["can write to replicated tables"] == "yes"
            con.execute("INSERT INTO t VALUES (1)")
            con.execute("BEGIN; INSERT INTO t VALUES (2)")
            process = cluster.processes[0]
            process.stdin.close() if isinstance(second, str) else process.send_signal(second)
            assert farewell(con) == "57P01"
        assert rows_after_restart(cluster) == [1]


def test_the_status_of_a_standalone_server_says_that_it_stops(tmp_path):
    with serving(tmp_path, is_standalone=True, delay=600) as cluster:
        begin_drain(cluster, 0)
        assert "stopping" in CliRunner().invoke(main, ["status", cluster.address(0)]).output


def test_a_node_that_was_never_ready_has_no_delay(tmp_path):
    cluster = LocalCluster.create(tmp_path / "c")
    cluster.environment["EXDBSQL_SHUTDOWN_DELAY"] = "600"
    cluster.popen = Popen
    with ExitStack() as stack:
        stack.push(cluster)
        process = cluster.start(0)
        eventually(lambda: "takes part" in cluster.log(0))
        process.terminate()
        assert process.wait(60) == 0


@pytest.mark.slow
def test_a_preferred_leader_hands_over_for_good_and_the_last_voters_wait_for_its_clients(tmp_path):
    with serving(tmp_path, 3) as cluster, connect(cluster) as con, connect(cluster, 1) as other:
        con.execute("ALTER CLUSTER PREFER LEADER 0")
        eventually(lambda: facts(con)["leader"] == "0")
        con.execute("BEGIN; INSERT INTO t VALUES (1); SELECT pg_advisory_xact_lock(1)")
        begin_drain(cluster, 0)
        eventually(lambda: facts(other)["leader"] in ("1", "2"))
        until = time.monotonic() + STEADY_S + 1.5
        while time.monotonic() < until:
            assert facts(other)["leader"] != "0"
        assert other.execute("SELECT pg_try_advisory_lock(1)").fetchall() == [(False,)]
        for node in (1, 2):
            cluster.processes[node].terminate()
        assert farewell(other) == "57P01"
        time.sleep(IDLE_S)
        con.execute("COMMIT")
        assert [cluster.processes[node].wait(60) for node in cluster.nodes] == [0, 0, 0]
