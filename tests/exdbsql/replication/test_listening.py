"""Calls that need the listener, or other nodes, before these are there, and while the node ends."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import exdbsql as exdb
from exdbsql import api
from exdbsql.client.remote_session import connect_remote
from exdbsql.cluster.host import listener, proposal_timeout
from exdbsql.common.address import Address
from exdbsql.server.service import SqlService
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes


def test_calls_say_that_nobody_listens(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listener, "UNHEARD_S", 0.01)
    monkeypatch.setattr(api, "_runtime", api._runtime)
    exdb.init_runtime(cluster=True)
    params = exdb.ClusterParams(nodeId=0, nwtype="TCP", nodes=[exdb.ClusterNodeParams("127.0.0.1:1")])
    database = exdb.open_database("unheard", exdb.load_dictionary(""), params, is_disk=False, state_dir=tmp_path)
    with database.connect() as con:
        with pytest.raises(exdb.ClusterError, match=r"^stop\(\) .* listen\(\) was not called"):
            con.stop()
        with pytest.raises(exdb.ClusterError, match=r"listen\(\) was not called"):
            con.transaction_status("0-1f-1")
        con.detach()
        with pytest.raises(exdb.ClusterError, match=r"listen\(\) was not called"):
            con.barrier()
    database.close()


def test_a_barrier_waits_for_nodes_that_start_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Programs that are started by hand meet there first; the first to come is in no cluster yet."""
    with nodes(tmp_path, start=False) as made:
        monkeypatch.setattr(proposal_timeout, "LEADERLESS_S", 0.0)
        made.start(0)
        results: dict[int, object] = {}

        def meet(node_id: int) -> None:
            try:
                results[node_id] = made.connect(node_id).barrier()
            except exdb.Error as error:
                results[node_id] = error

        first = threading.Thread(target=meet, args=(0,), daemon=True)
        first.start()
        time.sleep(0.1)  # for whoever would give up
        monkeypatch.undo()
        made.start(1)
        meet(1)
        first.join(DEADLINE_S)
        assert results == {0: None, 1: None}


def test_a_node_that_stops_says_why_it_takes_no_commits(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        stopping = threading.Thread(target=made.connect(0).stop, daemon=True)
        stopping.start()
        eventually(lambda: "stop() was called" in dict(a.execute("SHOW CLUSTER").fetchall())["why"])
        assert dict(a.execute("SHOW CLUSTER").fetchall())["can write to replicated tables"] == "no"
        with pytest.raises(exdb.ClusterStoppedError, match=r"stop\(\) was called"):
            a.execute("INSERT INTO t VALUES (1, 'late')")
        service = SqlService(made.databases[0], Address("127.0.0.1", 0), workers=2)
        service.start()
        with exdb.Connection(connect_remote(f"exdb://{service.address}/")) as client:
            client.execute("CREATE TEMP TABLE own AS SELECT 1 AS n")
            client.commit()
            client.execute("INSERT INTO t VALUES (1, 'late')")
            with pytest.raises(exdb.ClusterStoppedError):
                client.commit()
            assert client.execute("SELECT n FROM own").fetchall() == [(1,)], "it was no farewell of the service"
        b.stop()
        stopping.join(DEADLINE_S)
        service.stop()
        with pytest.raises(exdb.ClusterStoppedError):
            a.attach()


def test_a_barrier_can_be_cancelled(tmp_path: Path) -> None:
    with ThreadPoolExecutor(1) as pool, nodes(tmp_path) as made:
        con = made.connect(0)
        waiting = pool.submit(con.barrier)
        eventually(lambda: not made.node(0)._runtime.proposals.is_idle)
        active = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid()"
        assert made.connect(0).execute(active).fetchall() == [(1,)]
        con.cancel()
        with pytest.raises(exdb.OperationalError) as caught:
            waiting.result(DEADLINE_S)
        assert caught.value.sqlstate == "57014"
        with pytest.raises(exdb.ClusterError, match="did not finish within"):  # node 0 is not inside any more
            made.node(1).barrier(timeout=0.1)


def test_clients_in_a_barrier_hold_up_no_other_calls_and_leave_it_when_they_are_gone(tmp_path: Path) -> None:
    with ThreadPoolExecutor(21) as pool, nodes(tmp_path) as made:
        service = SqlService(made.databases[0], Address("127.0.0.1", 0))
        service.start()
        try:
            clients = [exdb.connect(f"exdb://{service.address}/") for _ in range(21)]
            for client in clients[1:]:
                pool.submit(client.barrier)
            eventually(lambda: sum(link._is_running for link in service.links) == 20)
            info = pool.submit(clients[0].info)
            try:
                assert info.result(DEADLINE_S).node_id == 0
            finally:
                for client in clients:
                    session: Any = client.session
                    session._wire.close()
            eventually(lambda: not service.links)
            with pytest.raises(exdb.ClusterError, match="did not finish within"):
                made.node(1).barrier(timeout=0.1)
        finally:
            service.stop()


def test_whoever_waits_for_the_end_of_the_cluster_may_go(tmp_path: Path) -> None:
    """That the node stops holds all the same."""
    with ThreadPoolExecutor(1) as pool, nodes(tmp_path) as made:
        con = made.connect(0)
        stopping = pool.submit(con.execute, "ALTER CLUSTER STOP")
        eventually(lambda: made.node(0).cluster_state().state == "stopping")
        con.cancel()
        with pytest.raises(exdb.OperationalError, match="node 0 is still shutting down: .* ends when all") as caught:
            stopping.result(DEADLINE_S)
        assert caught.value.sqlstate == "57014"
        assert made.node(0).cluster_state().state == "stopping"
        made.connect(1).stop()
        eventually(lambda: made.node(0).cluster_state().state == "stopped")


def _copied(con: exdb.Connection) -> bytes:
    with con.cursor().copy("COPY later TO STDOUT") as copy:
        return copy.read()


@pytest.mark.parametrize(
    "use",
    [
        lambda con: con.execute("SELECT count(*) FROM later").fetchall() == [(1,)],
        lambda con: con.execute("SELECT note FROM t").fetchall() == [],
        lambda con: con.execute("TRUNCATE later").execute("SELECT * FROM later").fetchall() == [],
        lambda con: _copied(con) == b"1\n",
    ],
    ids=["table", "column", "TRUNCATE", "COPY"],
)
def test_a_node_that_has_yet_to_join_waits_before_it_says_that_there_is_no_such_table(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, use: Callable[[exdb.Connection], bool]
) -> None:
    """It knows the schema file alone, and the others may have changed the definitions since."""
    with nodes(tmp_path, ranks=(1, 1, 0)) as made:
        made.crash(2)
        con = made.connect(0)
        con.execute("CREATE TABLE later (id integer PRIMARY KEY)")
        con.execute("INSERT INTO later VALUES (1)")
        con.execute("ALTER TABLE t ADD COLUMN note text")
        replication = made.open(2).replication
        assert replication is not None
        wait_member = replication.wait_member

        def listen_and_wait(*given: object) -> None:
            if 2 not in made.listeners:
                made.listen(2)
            wait_member(*given)

        monkeypatch.setattr(replication, "wait_member", listen_and_wait)
        with pytest.raises(exdb.ProgrammingError, match="syntax"):
            made.connect(2).execute("SELECT FROM WHERE")
        assert 2 not in made.listeners, "that needs no cluster"
        assert use(made.connect(2))


def test_a_node_that_cannot_join_says_what_it_does_not_know(tmp_path: Path) -> None:
    with nodes(tmp_path, start=False) as made:
        replication = made.start(0).replication
        assert replication is not None
        replication._start_timeout_s = 0.01
        with pytest.raises(exdb.NoQuorumError, match=r"(?s)waits for .* relation \"nosuch\" does not exist"):
            made.connect(0).execute("SELECT * FROM nosuch")
