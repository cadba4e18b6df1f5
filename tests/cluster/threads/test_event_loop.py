"""A node in its event loop, alone or beside clients: every commit has an outcome, and long work holds no client up."""

import asyncio
import signal
import socket
import threading
from collections.abc import Callable
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import msgpack
import pytest
from greenlet import greenlet

from exdbsql.cluster.threads import event_loop, fibers
from exdbsql.cluster.threads.event_loop import EventLoop
from exdbsql.cluster.threads.request_queue import Call, Request, Submission
from exdbsql.cluster.transport.frames import STOP
from exdbsql.cluster.transport.link import BufferedLink, Link, Traffic, Turn
from exdbsql.cluster.transport.wire import encode_frame
from exdbsql.schema.errors import ClusterError, ClusterStoppedError, CommitOutcomeUnknownError, Error, InternalError
from waiting import DEADLINE_S, eventually

from .. import host_clusters
from ..host_clusters import HostedNode
from ..host_disks import FileDisk
from ..host_models import KeyValueMachine


@pytest.fixture(params=["embedded", "shared"])
def cluster(request):
    return partial(host_clusters.cluster, shared=request.param == "shared")


def _writers(
    hosted: HostedNode, count: int, commits: int, note: Callable[[str, object], None]
) -> list[threading.Thread]:
    def write(number: int) -> None:
        for i in range(commits):
            key = f"{hosted.node.node_id}/{number}/{i}"
            try:
                note(key, hosted.node.submit(msgpack.packb([key, i])))
            except Error as error:
                note(key, error)
                if isinstance(error, ClusterStoppedError):
                    return

    threads = [threading.Thread(target=write, args=(number,)) for number in range(count)]
    for thread in threads:
        thread.start()
    return threads


def _join(threads: list[threading.Thread]) -> None:
    for thread in threads:
        thread.join(2 * DEADLINE_S)
        assert not thread.is_alive(), "a commit has no outcome"


@pytest.mark.sampled
def test_many_threads_on_all_nodes(tmp_path: Path, cluster) -> None:
    with cluster(tmp_path) as made:
        outcomes: dict[str, object] = {}
        _join([thread for hosted in made.nodes.values() for thread in _writers(hosted, 6, 30, outcomes.__setitem__)])
        assert len(outcomes) == 540 and not any(isinstance(outcome, Error) for outcome in outcomes.values())
        made.same_state()
        assert len(made.nodes[0].machine.values) == 540


@pytest.mark.sampled
def test_every_commit_has_an_outcome_where_nodes_go(tmp_path: Path, cluster) -> None:
    with cluster(tmp_path, ranks=(1, 1, 1, 1, 1)) as made:
        outcomes: dict[str, object] = {}
        threads = [thread for n in (0, 1, 2) for thread in _writers(made.nodes[n], 3, 200, outcomes.__setitem__)]
        eventually(lambda: len(outcomes) > 50, "commits")
        leader = made.nodes[0].node.status().leader
        assert leader is not None
        made.nodes[leader].node.close()
        eventually(lambda: len(outcomes) > 200, "commits under the next leader")
        made.nodes[(leader + 1) % 5].node.close()
        _join(threads)
        made.same_state(*(n for n in range(5) if n not in (leader, (leader + 1) % 5)))
        values = made.nodes[(leader + 2) % 5].machine.values
        for key, outcome in outcomes.items():
            if isinstance(outcome, ClusterStoppedError):
                assert key not in values
            elif not isinstance(outcome, CommitOutcomeUnknownError | ClusterError):
                assert key in values, outcome


def test_a_node_that_stops_leaves_no_commit_behind(tmp_path: Path, cluster) -> None:
    with cluster(tmp_path, ranks=(1,)) as made:
        outcomes: dict[str, object] = {}
        threads = _writers(made.nodes[0], 4, 100_000, outcomes.__setitem__)
        eventually(lambda: len(outcomes) > 100, "commits")
        made.nodes[0].node.close()
        _join(threads)
        assert any(isinstance(outcome, ClusterStoppedError) for outcome in outcomes.values())
        assert isinstance(_outcome(made.nodes[0]), ClusterStoppedError)


def _outcome(hosted: HostedNode) -> object:
    submission = Submission(b"\x92\xa1k\x01", hosted.node._listener.wakeups)
    hosted.node._listener.put(submission)
    assert submission.wait(DEADLINE_S)
    return submission.result


@pytest.mark.sampled
def test_a_line_that_breaks_under_a_commit_is_mended(tmp_path: Path, cluster) -> None:
    with cluster(tmp_path) as made:
        outcomes: dict[str, object] = {}
        threads = _writers(made.nodes[1], 2, 150, outcomes.__setitem__)
        for n in range(3):
            eventually(lambda n=n: len(outcomes) > 40 * n, "commits")  # type: ignore[misc]
            transport = made.nodes[1].node._runtime._transport
            assert transport is not None
            for peer in list(transport._peers.values()):
                for link in peer.links():
                    sock = link.transport.get_extra_info("socket")
                    sock.shutdown(2)
        _join(threads)
        made.ready()
        made.same_state()
        for key, outcome in outcomes.items():
            assert isinstance(outcome, CommitOutcomeUnknownError | ClusterError) or key in made.nodes[0].machine.values


@pytest.mark.sampled
def test_what_is_no_commit_is_settled_beside_commits(tmp_path: Path, cluster) -> None:
    with cluster(tmp_path) as made:
        end = threading.Event()
        outcomes: list[object] = []

        def write(number: int) -> None:
            i = 0
            while not end.is_set():
                i += 1
                outcomes.append(made.nodes[0].node.submit(msgpack.packb([f"{number}/{i}", i])))

        threads = [threading.Thread(target=write, args=(number,)) for number in range(3)]
        for thread in threads:
            thread.start()
        for _ in range(10):
            assert made.everywhere(lambda hosted: hosted.node.barrier(DEADLINE_S)) == [None, None, None]
            made.nodes[0].node.read_mark(DEADLINE_S)
            made.nodes[0].node.wait_applied_everywhere(DEADLINE_S)
        end.set()
        _join(threads)
        assert outcomes and not any(isinstance(outcome, Error) for outcome in outcomes)


def test_a_node_whose_replica_fails_stops_and_settles_everything(tmp_path: Path, cluster) -> None:
    with cluster(tmp_path) as made:
        hosted = made.nodes[1]
        hosted.node._runtime.replica.step = Mock(side_effect=KeyError("a bug"))
        outcomes: dict[str, object] = {}

        def write(number: int) -> None:
            try:
                outcomes[f"{number}"] = hosted.node.submit(msgpack.packb([f"{number}", 1]))
            except BaseException as error:  # noqa: BLE001  what a thread of the application would see
                outcomes[f"{number}"] = error

        while hosted.thread.is_alive() or not outcomes:
            threads = [threading.Thread(target=write, args=(number,)) for number in range(4)]
            for thread in threads:
                thread.start()
            _join(threads)
            hosted.thread.join(0.1)
        assert isinstance(hosted.error, InternalError)
        assert len(outcomes) == 4
        made.ready(0, 2)


@pytest.mark.sampled
def test_large_commits_touch_asyncio_in_the_listener_only(
    tmp_path: Path, cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONASYNCIODEBUG", "1")  # the loop then refuses what another thread asks of it
    with cluster(tmp_path) as made:
        for n in range(3):
            hosted = made.nodes[n]
            outcomes: list[object] = []

            def write(hosted: HostedNode = hosted, outcomes: list[object] = outcomes) -> None:
                outcomes.extend(hosted.node.submit(msgpack.packb([f"{i}", "x" * 600_000])) for i in range(3))

            thread = threading.Thread(target=write)
            thread.start()
            _join([thread])
            assert len(outcomes) == 3 and hosted.error is None
        made.same_state()


class Alert(BaseException):
    """Raised by a signal handler."""


def test_what_a_signal_handler_raises_ends_a_listener_in_the_main_thread(tmp_path):
    def handler(number, frame):
        raise Alert

    with host_clusters.cluster(tmp_path, ranks=(1,), start=False) as made:
        node, main = HostedNode(0, made.nodes_list, tmp_path).node, threading.get_ident()

        def interrupt():
            node.wait_ready(DEADLINE_S)
            eventually(lambda: node._listener._loop.selector._is_waiting)
            signal.pthread_kill(main, signal.SIGUSR1)

        before, thread = signal.signal(signal.SIGUSR1, handler), threading.Thread(target=interrupt)
        try:
            thread.start()
            with pytest.raises(Alert):
                node.listen()
        finally:
            thread.join()
            signal.signal(signal.SIGUSR1, before)
        with pytest.raises(ClusterStoppedError):
            node.submit(b"")


def _as_client(hosted, work):
    """Start `work` in a fiber of the node's loop. Return a call that gets its result or its error."""
    call = Call()

    def run(_):
        try:
            call.settle(work())
        except Error as error:
            call.settle(error)

    hosted.fibers.loop.selector.post(partial(hosted.fibers.begin, run, None))
    return call


@pytest.mark.sampled
@pytest.mark.parametrize(("key", "value"), [("long", 1), ("large", "x" * 100_000)], ids=["DDL", "large"])
def test_clients_are_served_while_a_long_command_is_applied(tmp_path, monkeypatch, key, value):
    apply, has_begun, may_end = KeyValueMachine.apply, threading.Event(), threading.Event()

    def apply_slowly(machine, index, origin, command):
        if machine is hosted.machine and not has_begun.is_set():
            has_begun.set()
            assert may_end.wait(DEADLINE_S)
        return apply(machine, index, origin, command)

    with host_clusters.cluster(tmp_path, shared=True) as made:
        hosted = made.nodes[1]
        monkeypatch.setattr(KeyValueMachine, "apply", apply_slowly)
        made.nodes[0].put(key, value)
        assert has_begun.wait(DEADLINE_S)
        write, read = _as_client(hosted, partial(hosted.put, "next", 2)), _as_client(hosted, lambda: fibers.sleep(1e-3))
        assert read.wait(DEADLINE_S) and not write.done and not hosted.machine.values
        may_end.set()
        assert write.wait(DEADLINE_S) and list(hosted.machine.values) == [key, "next"]


def test_the_commits_of_one_turn_leave_together(tmp_path):
    with host_clusters.cluster(tmp_path, shared=True) as made:
        hosted = made.nodes[1]
        ready_loop = hosted.node._runtime.ready_loop
        before = ready_loop.submitted
        begin = _as_client(hosted, lambda: [_as_client(hosted, partial(hosted.put, f"{i}", i)) for i in range(8)])
        assert begin.wait(DEADLINE_S) and all(call.wait(DEADLINE_S) for call in begin.result)
        assert len(hosted.machine.values) == 8 and ready_loop.submitted == before + 1


def test_a_client_waits_for_the_node_without_blocking_its_loop(tmp_path):
    with host_clusters.cluster(tmp_path, ranks=(1, 1), start=False, shared=True) as made:
        hosted = made.start(0)
        eventually(lambda: hosted.node.is_listening)
        ready = _as_client(hosted, partial(hosted.node.wait_ready, DEADLINE_S))
        assert _as_client(hosted, int).wait(DEADLINE_S) and not ready.done
        made.start(1)
        assert ready.wait(DEADLINE_S) and ready.result is None


def test_a_wait_that_would_block_the_loop_is_an_error(tmp_path):
    with host_clusters.cluster(tmp_path, ranks=(1,), shared=True) as made:
        hosted = made.nodes[0]
        call = _as_client(hosted, lambda: greenlet(Call().wait).switch())
        assert call.wait(DEADLINE_S) and isinstance(call.result, InternalError)
        assert hosted.put("a", 1)


@contextmanager
def _without_ticks(made):
    """A tick would make up for a lost wakeup."""
    runtimes = [hosted.node._runtime for hosted in made.nodes.values()]
    for runtime in runtimes:
        runtime._tick = Mock()
    eventually(lambda: all(runtime._tick.called for runtime in runtimes))
    yield
    for hosted, runtime in zip(made.nodes.values(), runtimes, strict=True):
        del runtime._tick
        hosted.node._listener.put(Request(lambda _, runtime=runtime: runtime._tick()))


def _commit_everywhere(made):
    outcomes = {}
    _join([thread for hosted in made.nodes.values() for thread in _writers(hosted, 3, 5, outcomes.__setitem__)])
    assert [type(outcome) for outcome in outcomes.values()] == [int] * 45
    made.same_state()


@pytest.mark.sampled
@pytest.mark.parametrize("has_epoll", {False, event_loop.HAS_EPOLL})
def test_commits_need_no_ticks(tmp_path, cluster, monkeypatch, has_epoll):
    monkeypatch.setattr(event_loop, "HAS_EPOLL", has_epoll)
    with cluster(tmp_path) as made, _without_ticks(made):
        _commit_everywhere(made)


def test_the_disk_is_written_outside_of_the_loop(tmp_path, monkeypatch):
    save, threads = FileDisk.save, set()
    with host_clusters.cluster(tmp_path, start=False, shared=True) as made:
        disks = [made.start(node_id, disk=FileDisk(tmp_path / f"disk{node_id}")).disk for node_id in range(3)]
        made.ready()
        monkeypatch.setattr(FileDisk, "save", lambda *both: threads.add(threading.current_thread()) or save(*both))
        with _without_ticks(made):
            _commit_everywhere(made)
    for disk in disks:
        disk._log.close()
    assert len(threads) == 3 and threads.isdisjoint(hosted.thread for hosted in made.nodes.values())


def _run(main):
    with asyncio.Runner(loop_factory=EventLoop) as runner:
        runner.run(asyncio.wait_for(main(), DEADLINE_S))


@pytest.mark.skipif(not event_loop.HAS_EPOLL, reason="the selector has no direct readers")
def test_busy_clients_and_posted_calls_starve_neither_peers_nor_timers():
    async def main():
        loop, served, heard = asyncio.get_running_loop(), [], []
        pairs = [socket.socketpair() for _ in range(3 * event_loop.MAX_EVENTS)]
        for near, far in pairs:
            near.setblocking(False)
            loop.add_reader(near, int)
            loop.selector.readers[near.fileno()] = lambda data, far=far: served.append(far.send(data)), None
            far.send(b"!")
        peer = pairs[-1][0].fileno()
        del loop.selector.readers[peer]
        loop.selector.peers[peer] = lambda: heard.append(len(served))

        def again():
            loop.selector.post(again)

        again()
        while not heard:
            await asyncio.sleep(0.001)
        assert heard[0] <= event_loop.MAX_EVENTS
        for near, far in pairs:
            loop.remove_reader(near)
            near.close()
            far.close()
        del loop.selector.peers[peer]

    _run(main)


async def _polled_link(connected, owner):
    loop = asyncio.get_running_loop()
    link = Link(owner, Traffic(), Turn(), False)
    await loop.connect_accepted_socket(lambda: link, connected)
    link.poll_directly(loop.selector)
    return link


def test_a_line_that_closes_with_unsent_bytes_passes_nothing_on():
    async def close():
        near, far = socket.socketpair()
        owner = _link_owner()
        link = await _polled_link(near, owner)
        link.send_encoded(b"a" * 5_000_000)
        link.close()
        far.sendall(encode_frame([STOP]))
        assert link.unsent_bytes and not link.closed.done()
        far.close()
        await link.closed
        owner.frame_received.assert_not_called()

    _run(close)


def _link_owner() -> Any:
    return SimpleNamespace(
        **{name: Mock(return_value=None) for name in ("link_opened", "frame_received", "link_closed")}
    )


def test_the_last_words_on_a_line_are_heard_though_nothing_can_be_sent_on_it() -> None:
    async def hear() -> None:
        near, far = socket.socketpair()
        owner = _link_owner()
        link = await _polled_link(near, owner)
        far.sendall(encode_frame([STOP]))
        far.close()
        link.ping()
        link.flush()
        await asyncio.wait_for(link.closed, DEADLINE_S)
        owner.frame_received.assert_called_once_with(link, [STOP])
        assert not link.is_open

    _run(hear)


def test_a_line_that_closes_delivers_all_though_the_other_end_has_sent_meanwhile() -> None:
    async def close() -> None:
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as far:
            link = await _polled_link(server.accept()[0], _link_owner())
            far.sendall(encode_frame([STOP]))
            link.send_encoded(bytes(1_000_000))
            link.close()
            await asyncio.sleep(0.01)
            far.setblocking(False)
            received = 0
            while some := await loop.sock_recv(far, 1 << 20):
                received += len(some)
            assert received == 1_000_000
            await asyncio.wait_for(link.closed, DEADLINE_S)  # though the other end never closes

    _run(close)


def test_two_nodes_send_on_one_connection(tmp_path: Path, cluster) -> None:
    with cluster(tmp_path, (1, 1)) as made:
        transports: list[Any] = [hosted.node._runtime._transport for hosted in made.nodes.values()]
        one, other = (t._control_link(t._peers[1 - t.node_id]).transport for t in transports)
        assert one.get_extra_info("sockname") == other.get_extra_info("peername")


def test_what_the_socket_did_not_take_leaves_before_what_is_sent_later():
    async def send():
        near, far = socket.socketpair()
        far.setblocking(False)
        link, received = await _polled_link(near, _link_owner()), b""
        large, small = b"a" * 1_000_000, b"b" * 10
        link.send_encoded(large)
        link.flush()
        received += far.recv(1 << 20)
        link.send_encoded(small)
        link.close()
        while some := await asyncio.get_running_loop().sock_recv(far, 1 << 20):
            received += some
        assert received == large + small
        far.close()
        await link.closed

    _run(send)


def test_a_link_with_a_buffer_takes_two_tls_records_of_one_read():
    async def receive():
        owner, frame = _link_owner(), encode_frame([STOP])
        link = BufferedLink(owner, Traffic(), Turn(), False, 0, 64)
        for offset in (0, len(frame)):
            link.get_buffer(-1)[offset:][: len(frame)] = frame  # as asyncio.sslproto does
        link.buffer_updated(2 * len(frame))
        assert owner.frame_received.call_count == 2

    _run(receive)
