"""A node's process: what it serves, how it ends, and why it does not start."""

import asyncio
import logging
import os
import resource
import signal
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from functools import partialmethod
from pathlib import Path
from time import sleep
from types import FrameType
from typing import Any

import psycopg
import pytest

import exdbsql as exdb
from exdbsql.cluster.host import current_reads, read_calls
from exdbsql.cluster.host.node import ClusterNode
from exdbsql.daemon import node as server
from exdbsql.daemon.config import NodeConfig, load_config
from exdbsql.daemon.initialize import InitPlan, write_cluster
from exdbsql.daemon.log_writer import Output
from exdbsql.daemon.node import allow_clients
from exdbsql.daemon.serve import NodeProcess, serve
from exdbsql.engine.database import Database as Engine
from forked import Popen
from local_cluster import LocalCluster
from loopback import free_ports


def configured(folder: Path, *, nodes: int = 1, cluster: bool = True, is_disk: bool = False) -> NodeConfig:
    """A configuration with ports that are free."""
    path = write_cluster(folder, InitPlan(nodes=nodes, is_disk=is_disk))[0]
    text = path.read_text().replace('"127.0.0.1:5500"', '"127.0.0.1:0"')
    for node_id, port in enumerate(free_ports(nodes)):
        text = text.replace(f'"127.0.0.1:{5600 + node_id}"', f'"127.0.0.1:{port}"')
    path.write_text(text if cluster else text[: text.index("[cluster]")])
    return load_config(path)


def run_with(config: NodeConfig, work: Callable[[str], None], end: signal.Signals = signal.SIGTERM) -> list[str]:
    """Serve in this thread, with `work` on the side, which gets the SQL address; what was said to people."""
    said: list[str] = []
    failures: list[BaseException] = []
    served = threading.Event()

    def say(line: str) -> None:
        said.append(line)
        if "serves SQL at" in line:
            served.set()

    def run() -> None:
        try:
            assert served.wait(20)
            work(said[0].rpartition(" ")[2])
        except BaseException as error:  # noqa: BLE001 - raised below, in the test's thread
            failures.append(error)
        finally:
            os.kill(os.getpid(), end)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        serve(config, say=say)
    finally:
        served.set()
        thread.join(20)
    if failures:
        raise failures[0]
    return said


@pytest.mark.sampled
@pytest.mark.parametrize("cluster", [True, False])
def test_a_node_serves_sql_until_it_is_told_to_stop(tmp_path: Path, cluster: bool) -> None:
    before = signal.getsignal(signal.SIGTERM)

    def work(address: str) -> None:
        with exdb.connect(f"exdb://{address}/") as con:
            con.execute("INSERT INTO sites VALUES (1, 'Harbour', 'DE')")
            con.commit()
            assert con.execute("SELECT name FROM sites").fetchall() == [("Harbour",)]
            assert con.target_description == ("exdb", 0 if cluster else None)
            con.execute("DELETE FROM sites")
            con.rollback()

    said = run_with(configured(tmp_path, cluster=cluster), work)
    assert said[-1].endswith("has stopped")
    assert signal.getsignal(signal.SIGTERM) is before


def test_a_node_whose_terminal_closes_ends_in_good_order(tmp_path: Path) -> None:
    def unheard(number: int, frame: object) -> None:
        raise AssertionError("the node does not hear it")

    before = signal.signal(signal.SIGHUP, unheard)
    try:
        said = run_with(configured(tmp_path, cluster=False), lambda address: None, signal.SIGHUP)
        assert said[-1].endswith("has stopped")
        signal.signal(signal.SIGHUP, signal.SIG_IGN)

        def work(address: str) -> None:
            assert signal.getsignal(signal.SIGHUP) is signal.SIG_IGN, "nohup wants the node to go on"

        run_with(configured(tmp_path / "nohup", cluster=False), work)
    finally:
        signal.signal(signal.SIGHUP, before)


@pytest.mark.slow
@pytest.mark.rocksdb
def test_a_stop_during_a_long_entry_is_no_failure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config, apply = configured(tmp_path, is_disk=True), Engine.apply_ddl

    def after_the_close(engine: Engine, *arguments: Any) -> object:
        os.kill(os.getpid(), signal.SIGINT)
        while engine.disk.failure is None:
            sleep(0.01)
        return apply(engine, *arguments)

    def write(address: str) -> None:
        with suppress(exdb.OperationalError), exdb.connect(f"exdb://{address}/") as con:
            con.execute("CREATE TABLE t WITH (storage = disk) AS SELECT 1 AS n")
            monkeypatch.setattr(Engine, "apply_ddl", after_the_close)
            con.commit()

    def read(address: str) -> None:
        with exdb.connect(f"exdb://{address}/") as con:
            assert con.execute("TABLE t").fetchall() == [(1,)]

    monkeypatch.setattr(ClusterNode, "close", partialmethod(ClusterNode.close, 0.1))
    for name in (
        "server.service.CLOSING_TIMEOUT_S",
        "server.service.LAST_STATEMENTS_S",
        "database.database._END_TIMEOUT_S",
    ):
        monkeypatch.setattr(f"exdbsql.{name}", 0.1)
    assert run_with(config, write, signal.SIGCONT)[-1].endswith("has stopped")
    monkeypatch.undo()
    run_with(config, read)


def test_a_signal_may_come_while_another_one_is_heard(tmp_path: Path) -> None:
    """Ctrl-C twice, or SIGTERM and SIGHUP together, as service managers send them."""
    process = NodeProcess(configured(tmp_path, cluster=False), lambda line: None)

    def hear_another(frame: FrameType, event: str, _: object) -> Any:
        if event == "line":
            process._stop_on_signal(signal.SIGHUP, frame)
        return hear_another

    def hear() -> None:
        sys.settrace(hear_another)
        process._stop_on_signal(signal.SIGTERM, None)

    thread = threading.Thread(target=hear, daemon=True)
    thread.start()
    thread.join(5)
    process.database.close()
    assert not thread.is_alive()


def test_a_node_goes_on_when_nobody_can_read_what_it_says(monkeypatch: pytest.MonkeyPatch) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as closed:  # to close it fails where something was kept
        monkeypatch.setattr("sys.stdout", closed)
        with Output() as output:
            output.say("exdb has stopped")
        assert not output._thread.is_alive()
        monkeypatch.undo()


def test_a_node_does_not_wait_for_a_terminal_that_is_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("exdbsql.daemon.log_writer.LAST_WORDS_S", 0.01)
    monkeypatch.setattr(logging.root, "handlers", [])
    reader, writer = os.pipe()
    with os.fdopen(reader, "rb") as terminal, os.fdopen(writer, "w") as stopped:
        monkeypatch.setattr("sys.stdout", stopped)
        monkeypatch.setattr("sys.stderr", stopped)
        with Output() as output:
            for _ in range(100):
                output.say("x" * 10_000)
            logging.getLogger("exdbsql").warning("node %d has been silent", 1)
        monkeypatch.undo()
        text = b""
        while not text.endswith(b"node 1 has been silent\n"):
            text += os.read(terminal.fileno(), 65536)
        time, last = text.decode().splitlines()[-1].split(" node ")
        assert last == "1 has been silent" and datetime.fromisoformat(time).tzinfo is not None


def test_what_cannot_be_said_is_no_matter_of_those_who_say_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging.root, "handlers", [])
    monkeypatch.setattr(logging, "raiseExceptions", False)
    monkeypatch.setattr("exdbsql.daemon.log_writer.LAST_WORDS_S", 30.0)
    with (tmp_path / "closed").open("w") as closed:
        pass
    with (tmp_path / "said").open("w") as said, Output() as output:
        logging.getLogger("exdbsql").warning("%d", "no number")
        monkeypatch.setattr("sys.stdout", closed)
        output.say("lost")
        monkeypatch.setattr("sys.stdout", said)
        output.say("written")
    (line,) = (tmp_path / "said").read_text().splitlines()
    assert line.endswith(" written")


def test_a_port_in_use_is_found_before_anything_else_happens(tmp_path: Path) -> None:
    config = configured(tmp_path)
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        holder.listen()
        address = f"127.0.0.1:{holder.getsockname()[1]}"
        path = config.path
        path.write_text(path.read_text().replace("127.0.0.1:0", address))
        with pytest.raises(exdb.OperationalError, match=f"{address}: the port is in use"):
            serve(load_config(path), say=lambda line: None)


def test_a_cluster_port_in_use_ends_the_process(tmp_path: Path) -> None:
    config = configured(tmp_path)
    assert config.cluster is not None
    host, _, port = config.cluster.nodes[0].addr.rpartition(":")
    with socket.socket() as holder:
        holder.bind((host, int(port)))
        holder.listen()
        with pytest.raises(exdb.ClusterError, match="in use"):
            serve(config, say=lambda line: None)


def test_the_limit_of_open_files_is_raised_as_far_as_it_goes(monkeypatch: pytest.MonkeyPatch) -> None:
    limits = [512, 4096]
    monkeypatch.setattr(resource, "getrlimit", lambda kind: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", lambda kind, given: limits.__setitem__(slice(None), given))
    assert (allow_clients(100), limits) == (100, [512, 4096])
    assert (allow_clients(1000), limits) == (1000, [1256, 4096])
    assert (allow_clients(5000), limits) == (4096 - 256, [4096, 4096])
    limits[:] = [300, 300]
    assert (allow_clients(2000), limits) == (150, [300, 300])
    limits[:] = [300, resource.RLIM_INFINITY]
    assert (allow_clients(2000), limits) == (2000, [2256, resource.RLIM_INFINITY])
    limits[:] = [resource.RLIM_INFINITY, resource.RLIM_INFINITY]
    assert allow_clients(2000) == 2000


def test_clients_leave_open_files_for_the_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Else it could not take the connections of other nodes."""
    monkeypatch.setattr(server, "allow_clients", lambda wanted: 1)

    def work(address: str) -> None:
        with exdb.connect(f"exdb://{address}/") as con:
            con.execute("CREATE USER ann")
            con.commit()
            with pytest.raises(exdb.OperationalError, match="the limit is 1") as caught:
                exdb.connect(f"exdb://ann@{address}/")
        assert caught.value.sqlstate == "53300"

    said = run_with(configured(tmp_path, cluster=False), work)
    assert "accepts at most 1 clients" in said[1]


def test_a_schema_with_a_mistake(tmp_path: Path) -> None:
    config = configured(tmp_path)
    (tmp_path / "schema.sql").write_text("CREATE TABLE t (a intteger)")
    with pytest.raises(exdb.ProgrammingError) as caught:
        NodeProcess(config, lambda line: None)
    assert str(caught.value).startswith(f"{tmp_path / 'schema.sql'}:1:19: ")


def test_without_the_others_a_client_learns_what_the_node_waits_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("exdbsql.daemon.node.START_TIMEOUT_S", 0.2)

    def work(address: str) -> None:
        with exdb.connect(f"exdb://{address}/") as con:
            con.autocommit = True
            con.execute("INSERT INTO scratch VALUES (1, 'local tables work on')")
            with pytest.raises(exdb.NoQuorumError, match="waits for"):
                con.execute("SELECT * FROM sites")
            assert "waits for" in con.execute("SHOW QUORUM").fetchall()[-1][-1]
            with pytest.raises(exdb.NoQuorumError):
                con.execute("CREATE TABLE x (a integer)")

    said = run_with(configured(tmp_path, nodes=3), work)
    assert said[-1].endswith("has stopped")


@pytest.mark.sampled
def test_a_current_read_waits_for_the_listener_of_a_restarted_node(tmp_path, monkeypatch):
    first = free_ports(6).start
    paths = write_cluster(tmp_path, InitPlan(3, first, first + 3, is_disk=True), "CREATE TABLE t (n int)")
    begin, listen, is_reading = read_calls.ReadCalls.begin, NodeProcess._listen, threading.Event()

    def begin_and_tell(self, **options):
        call = begin(self, **options)
        if not call.done:
            is_reading.set()
        return call

    async def listen_late(self):
        await asyncio.to_thread(is_reading.wait, 20)
        await listen(self)

    def read(address):
        with psycopg.connect(f"postgresql://exdb@{address}/exdb") as connection:
            assert connection.execute("TABLE t").fetchall() == [(1,)]

    monkeypatch.setattr(read_calls.ReadCalls, "begin", begin_and_tell)
    monkeypatch.setattr(NodeProcess, "_listen", listen_late)
    monkeypatch.setattr(current_reads, "NO_QUORUM_MS", 30_000)
    monkeypatch.setattr(current_reads, "NO_LEADER_MS", 30_000)
    with LocalCluster(tmp_path, popen=Popen) as cluster:
        cluster.terminate(2)
        with cluster.connect(0) as connection:
            connection.execute("INSERT INTO t VALUES (1)")
        run_with(load_config(paths[2]), read)
