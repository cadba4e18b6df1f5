"""What strangers send to the cluster port, and what callbacks do: nothing takes a node down."""

import os
import random
import socket
import struct
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgpack
import pytest

import exdbsql as exdb
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.host.admission import MANY_LINES, MANY_REASONS
from exdbsql.cluster.transport.frames import CONTROL, DISCOVER, EXCHANGE, HELLO, REFUSED
from exdbsql.cluster.transport.handshake import MAGIC, PROTOCOL_VERSION
from exdbsql.cluster.transport.tcp import MAX_STRANGERS
from exdbsql.cluster.transport.wire import HANDSHAKE_LIMIT
from exdbsql.common.address import Address
from exdbsql.server.service import SqlService
from waiting import DEADLINE_S, eventually

from ..real_nodes import Nodes, nodes


def dial(made: Nodes, node_id: int) -> socket.socket:
    host, _, port = made.addresses[node_id].rpartition(":")
    sock = socket.create_connection((host, int(port)), DEADLINE_S)
    sock.settimeout(DEADLINE_S)
    return sock


def framed(content: object) -> bytes:
    body = msgpack.packb(content)
    return struct.pack(">I", len(body)) + body


def hello(**more: Any) -> list[Any]:
    values: dict[str, Any] = {
        "kind": HELLO,
        "magic": MAGIC,
        "version": PROTOCOL_VERSION,
        "node_id": 9,
        "incarnation": 12345,
        "addr": "127.0.0.1:1",
        "rank": 0,
        "cluster": 0,
        "running": False,
        "channel": CONTROL,
        "modes": [["disk", False]],
        "dictionary": "",
        "digests": [],
        "lineage": [],
        "dials": -1,
        "level": SUPPORTED_LEVEL,
    }
    return list((values | more).values())


def answer(sock: socket.socket, data: bytes) -> bytes:
    """What comes back until the node closes the connection."""
    received = b""
    try:
        sock.sendall(data)
        while part := sock.recv(65536):
            received += part
    except ConnectionError:
        pass
    return received


def closed(sock: socket.socket) -> bool:
    """Whether the node closes this connection without a word; with a reset where it had not read all that was sent."""
    try:
        return sock.recv(1) == b""
    except ConnectionResetError:
        return True


GARBAGE: dict[str, Callable[[], bytes]] = {
    "text": lambda: b"GET / HTTP/1.1\r\nHost: x\r\n\r\n" + b" " * 2000,
    "random bytes": lambda: random.Random(1).randbytes(100_000),
    "a length of 2 GiB": lambda: struct.pack(">I", 2**31 - 1),
    "more than a stranger may send": lambda: struct.pack(">I", HANDSHAKE_LIMIT + 1) + b"x" * 1000,
    "an empty frame": lambda: framed([]),
    "no list": lambda: framed({"kind": 1}),
    "a frame of consensus before the handshake": lambda: framed([10, [1, 2, 3]]),
    "an exchange before the handshake": lambda: framed([EXCHANGE, 1, "x", []]),
    "a hello with half of its fields": lambda: framed(hello()[:7]),
    "a hello of wrong types": lambda: framed(hello(node_id="zero")),
    "an unknown channel": lambda: framed(hello(channel="bulk99")),
    "deep nesting": lambda: struct.pack(">I", 5000) + b"\x91" * 5000,
    "a zip bomb": lambda: _bomb(),
}


def _bomb() -> bytes:
    import zlib

    body = zlib.compress(bytes(64 * 1024 * 1024), 9)
    return struct.pack(">I", len(body) | 0x8000_0000) + body


def works(made: Nodes, node_id: int, key: int) -> None:
    con = made.connect(node_id)
    con.execute("INSERT INTO t VALUES (?, 'after')", (key,))
    con.close()


def test_whatever_a_stranger_sends_ends_the_strangers_connection_only(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        for number, (what, data) in enumerate(GARBAGE.items()):
            with dial(made, number % 2) as sock:
                reply = answer(sock, data())
                assert len(reply) < 1000, f"{what}: {reply[:100]!r}"
            works(made, number % 2, number)
        assert made.errors == {}
        assert [n.node_id for n in made.connect(0).active_nodes()] == [0, 1]


def test_half_a_frame_is_given_up_and_many_strangers_are_borne(tmp_path: Path) -> None:
    with nodes(tmp_path, nwparams={"connectInterval": 20, "connectTimeout": 300}) as made:
        strangers = [dial(made, 0) for _ in range(100)]
        for stranger in strangers:
            stranger.sendall(framed(hello())[:20])
        works(made, 0, 1)
        for stranger in strangers:
            assert closed(stranger), "closed by the node when its time was up"
            stranger.close()
        works(made, 1, 2)


def test_only_so_many_strangers_wait_at_once(tmp_path: Path) -> None:
    """The oldest go first; the node's own peers get in all the same."""
    with nodes(tmp_path, nwparams={"connectInterval": 20, "connectTimeout": 60_000}) as made:
        strangers = []
        for _ in range(MAX_STRANGERS + 20):
            strangers.append(dial(made, 0))
            strangers[-1].sendall(framed(hello())[:20])
        transport = made.node(0)._runtime._transport
        eventually(lambda: len(transport._strangers) <= MAX_STRANGERS, "the oldest are gone")
        for stranger in strangers[:20]:
            assert closed(stranger)
        made.crash(1)
        made.start(1)
        made.ready()
        works(made, 0, 1)
        for stranger in strangers:
            stranger.close()


def test_another_protocol_version_and_another_cluster_are_told_so(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        for wrong, reason in (
            ({"version": 99}, "protocol"),
            ({"cluster": 4711}, "cluster"),
            ({"node_id": 0}, "duplicate"),
        ):
            with dial(made, 0) as sock:
                reply = answer(sock, framed(hello(**wrong)))
                frame = msgpack.unpackb(reply[4:])
                assert frame[0] == REFUSED and frame[2] == reason, frame
        with dial(made, 0) as sock:
            reply = answer(sock, framed(hello(dictionary="CREATE TABLE other (id integer);")))
            assert msgpack.unpackb(reply[4:])[2] == "dictionary"
        works(made, 0, 1)


def test_many_refused_strangers_are_not_remembered_for_ever(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("exdbsql.cluster.transport.tcp.MANY_REFUSALS", 5)
    with nodes(tmp_path, start=False) as made:
        made.start(0)
        runtime = made.node(0)._runtime
        eventually(lambda: runtime._transport is not None and runtime._transport._server is not None)
        other = "CREATE TABLE other (" + ", ".join(f"c{number} integer" for number in range(MANY_LINES + 50)) + ");"
        for number in range(MANY_REASONS + 5):
            with dial(made, 0) as sock:
                assert (
                    msgpack.unpackb(answer(sock, framed(hello(node_id=10 + number, dictionary=other)))[4:])[0]
                    == REFUSED
                )
        assert list(runtime.admission.reasons) == [10 + number for number in range(5, MANY_REASONS + 5)]
        assert max(reason.count("\n") for reason in runtime.admission.reasons.values()) <= MANY_LINES
        assert len(runtime._transport._said) <= 5
        made.start(1)
        made.ready()
        works(made, 0, 1)


def test_discovery_is_no_way_in(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        with dial(made, 0) as sock:
            reply = answer(sock, framed([DISCOVER]) + framed([10, [1]]))
            assert len(reply) > 10
        works(made, 0, 1)


def test_callbacks_that_raise_or_call_back_into_the_database(tmp_path: Path) -> None:
    said: list[str] = []
    made: Nodes

    def notify(code: int, node: exdb.NodeInfo) -> None:
        con = made.connect(0)
        info, active = con.info(), con.active_nodes()
        said.append(f"{info.node_id} {len(active) >= 1}")
        calls: list[Callable[[], Any]] = [
            con.stop,
            con.barrier,
            con.detach,
            con.attach,
            con.scatter,
            con.force_recovery,
            lambda: con.window,
            lambda: setattr(con, "window", exdb.ClusterWindow()),
            lambda: con.remove_node(1),
            lambda: con.set_rank(1, 2),
            lambda: con.transaction_status("0-1-1"),
            lambda: con.execute("INSERT INTO t VALUES (99, 'from a callback')"),
            con.listen,
        ]
        for call in calls:
            try:
                call()
            except exdb.Error as error:
                said.append(type(error).__name__)
            else:
                said.append(f"{call} was not refused")
        raise RuntimeError("and then it raises")

    def quorum(neighbours: list[int]) -> bool:
        if os.environ.get("QUORUM_RAISES"):
            raise RuntimeError("no")
        return True

    with nodes(tmp_path, start=False) as made:
        made.start(0, notifyCallback=notify, quorumCallback=quorum)
        made.start(1)
        made.ready()
        works(made, 0, 1)
        eventually(lambda: said and said[0].startswith("0"))
        assert "was not refused" not in " ".join(said)
        assert {name for name in said if name.endswith("Error")} <= {"ClusterError", "NoQuorumError"}
        os.environ["QUORUM_RAISES"] = "1"
        try:
            with pytest.raises(exdb.NoQuorumError):
                while True:
                    made.connect(0).execute("DELETE FROM t")
        finally:
            del os.environ["QUORUM_RAISES"]
        made.ready()
        eventually(lambda: made.connect(0).execute("SHOW QUORUM").fetchall()[-1][2:4] == (2, 2))
        assert made.errors == {}


def test_callbacks_use_no_connection_but_to_look(tmp_path: Path) -> None:
    """Of whatever kind, and whatever the statement needs of the cluster; other threads go on meanwhile."""
    outcomes: dict[str, str] = {}
    asked, told, answered = threading.Event(), threading.Event(), threading.Event()
    made: Nodes

    def ask(name: str, call: Callable[[], object]) -> None:
        try:
            outcomes[name] = f"gave {call()}"
        except exdb.ClusterError as error:
            outcomes[name] = "refused" if "from a cluster callback" in error.message else str(error)

    def use_connections(callback: str) -> None:
        for kind, con in connections.items():
            select = "SELECT count(*) FROM t"
            ask(f"{callback}, {kind}: SELECT", lambda: con.execute(select).fetchall())  # noqa: B023
            ask(f"{callback}, {kind}: SELECT without a table", lambda: con.execute("SELECT 1").fetchall())  # noqa: B023
            ask(f"{callback}, {kind}: DDL", lambda: con.execute("CREATE TABLE more (a integer)"))  # noqa: B023
            ask(f"{callback}, {kind}: SHOW", lambda: con.execute("SHOW CLUSTER"))  # noqa: B023
            ask(f"{callback}, {kind}: window", lambda: con.window)  # noqa: B023
            ask(f"{callback}, {kind}: executemany", lambda: con.executemany("INSERT INTO l VALUES (?)", [(1,)]))  # noqa: B023
            ask(f"{callback}, {kind}: commit", changed[kind].commit)
            ask(f"{callback}, {kind}: rollback", changed[kind].rollback)
            ask(f"{callback}, {kind}: close", made.databases[0].close)
            assert len(con.active_nodes()) >= 1 and con.info().node_id == 0
        with made.databases[0].connect() as con:  # ends with a commit of nothing
            assert con.info().node_id == 0
        ask(f"{callback}: discover", lambda: exdb.discover(made.addresses[0]))
        ask(f"{callback}: scatter", made.databases[0].connect().scatter)
        elsewhere = exdb.connect()
        assert elsewhere.execute("SELECT 1").fetchall() == [(1,)]  # nobody waits for this one

    def notify(code: int, node: exdb.NodeInfo) -> None:
        if code == 1:
            use_connections("notify")
            told.set()
            answered.wait(DEADLINE_S)

    def quorum(neighbours: list[int]) -> bool:
        if told.is_set() and not asked.is_set():
            use_connections("quorum")
            asked.set()
        return bool(neighbours)  # as the ranks have it

    with nodes(tmp_path, (1, 1, 1), start=False) as made:
        made.start(0, notifyCallback=notify, quorumCallback=quorum)
        made.start(1)
        made.start(2)
        made.ready()
        con = made.databases[0].connect()
        service = SqlService(made.databases[0], Address("127.0.0.1", 0))
        service.start()
        connections = {"embedded": con, "remote": exdb.connect(f"exdb://{service.address}/")}
        changed = {"embedded": made.databases[0].connect(), "remote": exdb.connect(f"exdb://{service.address}/")}
        try:
            for one in (*connections.values(), *changed.values()):
                for _ in range(3):  # then there is a shortcut
                    assert one.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
                one.commit()
            for number, one in enumerate(changed.values()):
                one.execute("INSERT INTO l VALUES (?)", (number,))
            made.crash(2)
            assert told.wait(DEADLINE_S)
            assert made.databases[0].connect().execute("SELECT count(*) FROM t").fetchall() == [(0,)]
            answered.set()
            assert asked.wait(DEADLINE_S)
            assert len(outcomes) == 2 * (2 * 9 + 2)
            assert set(outcomes.values()) == {"refused"}, outcomes
            for one in changed.values():
                one.commit()
            assert con.execute("SELECT count(*) FROM l").fetchall() == [(2,)]
        finally:
            answered.set()
            for one in (*connections.values(), *changed.values()):
                one.close()
            service.stop()
        assert made.errors == {}


def test_a_callback_that_hangs_holds_its_own_node_up_and_that_passes(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    begun, gate = threading.Event(), threading.Event()

    def hang(code: int, node: exdb.NodeInfo) -> None:
        if node.node_id == 2 and code == 1:
            begun.set()
            gate.wait(DEADLINE_S)

    with nodes(tmp_path, (2, 1, 1, 1), start=False) as made:
        for node_id in range(4):
            made.start(node_id, notifyCallback=hang if node_id == 3 else None)
        made.ready()
        made.crash(2)
        assert begun.wait(DEADLINE_S)
        works(made, 0, 1)
        works(made, 1, 2)
        time.sleep(0.2)
        gate.set()
        works(made, 3, 3)
        assert made.connect(3).execute("SELECT count(*) FROM t").fetchall() == [(3,)]
        assert made.errors == {}
        assert "notifyCallback took" in caplog.text
