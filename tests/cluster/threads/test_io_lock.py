"""Threads that carry their commits through by themselves: every commit has an outcome, whatever happens around it."""

import asyncio
import signal
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import msgpack
import pytest

from exdbsql.cluster.parameters import ClusterWindow
from exdbsql.cluster.threads.event_loop import ListenerSelector
from exdbsql.cluster.threads.io_lock import IoLock
from exdbsql.cluster.threads.polled_connections import Events, PolledConnections
from exdbsql.cluster.threads.request_queue import RequestQueue, Submission
from exdbsql.cluster.transport.frames import STOP
from exdbsql.cluster.transport.link import Link, Traffic, Turn
from exdbsql.cluster.transport.wire import encode_frame
from exdbsql.schema.errors import ClusterError, ClusterStoppedError, CommitOutcomeUnknownError, Error, InternalError
from waiting import DEADLINE_S, eventually

from ..host_clusters import Cluster, HostedNode, cluster

pytestmark = pytest.mark.skipif(not PolledConnections.available, reason="inline commits need epoll")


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


def _inline_commits(made: Cluster) -> list[int]:
    return [hosted.node._listener._io_lock.inline_commits for hosted in made.nodes.values()]


def test_a_commit_is_inline_by_its_own_thread_on_a_leader_and_on_a_follower(tmp_path: Path) -> None:
    with cluster(tmp_path) as made:
        for hosted in made.nodes.values():
            outcomes: dict[str, object] = {}
            _join(_writers(hosted, 1, 50, outcomes.__setitem__))
            assert len(outcomes) == 50 and not any(isinstance(outcome, Error) for outcome in outcomes.values())
        assert min(_inline_commits(made)) >= 40
        made.same_state()
        assert len(made.nodes[0].machine.values) == 150


def test_many_threads_on_all_nodes(tmp_path: Path) -> None:
    with cluster(tmp_path) as made:
        outcomes: dict[str, object] = {}
        _join([thread for hosted in made.nodes.values() for thread in _writers(hosted, 6, 30, outcomes.__setitem__)])
        assert len(outcomes) == 540 and not any(isinstance(outcome, Error) for outcome in outcomes.values())
        made.same_state()
        assert len(made.nodes[0].machine.values) == 540


def test_every_commit_has_an_outcome_where_nodes_go(tmp_path: Path) -> None:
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


def test_a_node_that_stops_leaves_no_commit_behind(tmp_path: Path) -> None:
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
    hosted.node._listener.carry_through(submission)
    assert submission.wait(DEADLINE_S)
    return submission.result


def test_a_line_that_breaks_under_a_commit_is_mended(tmp_path: Path) -> None:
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


def test_what_is_no_commit_is_settled_by_the_listener_whoever_commits_inline(tmp_path: Path) -> None:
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


@pytest.mark.patches
def test_a_window_that_opens_while_a_thread_commits_inline(tmp_path: Path) -> None:
    with cluster(tmp_path) as made:
        node = made.nodes[0].node
        polled, request_queue = node._listener._polled, node._listener._request_queue
        wait, other = polled.wait, Submission(msgpack.packb(["other", 1]))

        def wait_first(seconds: float) -> Events:
            polled.wait = wait  # type: ignore[method-assign]
            node._runtime.window.bounds = ClusterWindow(length=5, timeout=1)  # as another thread might
            request_queue.leave(other)
            return wait(seconds)

        polled.wait = wait_first  # type: ignore[method-assign]
        outcomes: dict[str, object] = {}
        _join(_writers(made.nodes[0], 1, 50, outcomes.__setitem__))  # one at least runs inline
        assert other.wait(DEADLINE_S)
        assert not isinstance(other.result, Exception)
        assert not any(isinstance(outcome, Error) for outcome in outcomes.values())


@pytest.mark.patches
def test_the_main_thread_does_not_touch_the_io_lock(tmp_path: Path) -> None:
    """Not even to give it back at once: an interrupt between the two would leave the node without a I/O lock for ever."""
    takers: set[int] = set()

    class Noted:
        def __init__(self, lock: Any) -> None:
            self._lock, self.release = lock, lock.release

        def acquire(self, *arguments: Any) -> bool:
            takers.add(threading.get_ident())
            return bool(self._lock.acquire(*arguments))

    assert threading.current_thread() is threading.main_thread()
    with cluster(tmp_path, ranks=(1,)) as made:
        io_lock = made.nodes[0].node._listener._io_lock
        io_lock.lock = Noted(io_lock.lock)  # type: ignore[assignment]  # as much of a lock as the node uses
        for n in range(20):
            made.nodes[0].node.submit(msgpack.packb(["k", n]))
        eventually(lambda: takers, "the listener has waited once")
        assert threading.get_ident() not in takers


def test_a_thread_deep_in_calls_does_not_commit_inline(tmp_path: Path) -> None:
    with cluster(tmp_path, ranks=(1,)) as made:
        hosted = made.nodes[0]

        def deeply(calls: int) -> object:
            return deeply(calls - 1) if calls else hosted.node.submit(msgpack.packb(["deep", 1]))

        before = _inline_commits(made)
        thread = threading.Thread(target=deeply, args=(900,))
        thread.start()
        _join([thread])
        assert _inline_commits(made) == before
        assert hosted.machine.values["deep"] and hosted.error is None


class _Interrupt(BaseException):
    """What somebody sets in a thread of the application."""


@pytest.mark.patches
@pytest.mark.parametrize("problem", [KeyError("a bug"), _Interrupt()])
def test_a_node_that_fails_under_a_committing_thread_stops_and_settles_everything(
    tmp_path: Path, problem: BaseException
) -> None:
    with cluster(tmp_path) as made:
        hosted = made.nodes[1]
        io_lock, replica = hosted.node._listener._io_lock, hosted.node._runtime.replica
        step = replica.step

        def fail(*arguments: object) -> None:
            if io_lock.is_inline:
                raise problem
            step(*arguments)  # type: ignore[arg-type]

        replica.step = fail  # type: ignore[method-assign, assignment]
        outcomes: dict[str, object] = {}

        def write(number: int) -> None:
            try:
                outcomes[f"{number}"] = hosted.node.submit(msgpack.packb([f"{number}", 1]))
            except BaseException as error:  # noqa: BLE001  what a thread of the application would see
                outcomes[f"{number}"] = error

        while hosted.thread.is_alive():
            threads = [threading.Thread(target=write, args=(number,)) for number in range(4)]
            for thread in threads:
                thread.start()
            _join(threads)
            hosted.thread.join(0.1)
        assert isinstance(hosted.error, InternalError)
        assert len(outcomes) == 4
        made.ready(0, 2)


def test_large_commits_touch_asyncio_in_the_listener_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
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


class _Taken:
    """Stands for asyncio's side of a connection: keeps what it is to write."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.written = b""

    def get_extra_info(self, name: str) -> socket.socket:
        return self.sock

    def pause_reading(self) -> None:
        pass

    def is_closing(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return len(self.written)

    def write(self, data: bytes) -> None:
        self.written += data


class Alert(BaseException):
    """Raised by a signal handler."""


def test_what_a_signal_handler_raises_comes_out_with_the_io_lock_in_hand() -> None:
    """The main thread listens. It is hit while it waits, and again while it waits for another thread to give the I/O lock back."""

    def handler(number: int, frame: object) -> None:
        raise Alert

    io_lock, polled, main = IoLock(), PolledConnections(), threading.get_ident()
    selector = ListenerSelector(io_lock, polled, RequestQueue())
    committing = threading.Event()

    def commit_inline() -> None:
        with io_lock.lock:
            committing.set()
            for _ in range(3):
                signal.pthread_kill(main, signal.SIGUSR1)
                time.sleep(0.05)

    before = signal.signal(signal.SIGUSR1, handler)
    thread = threading.Thread(target=commit_inline)
    try:
        io_lock.lock.acquire()
        thread.start()
        with pytest.raises(Alert):
            selector.select(DEADLINE_S)
        assert committing.is_set()
        io_lock.lock.release()  # an error, if it were another thread's
        io_lock.lock.acquire()
        io_lock.abandon()
        with pytest.raises(RuntimeError):
            io_lock.lock.release()
    finally:
        thread.join()
        signal.signal(signal.SIGUSR1, before)
        selector.close()
        polled.close()


def test_a_line_that_closes_with_unsent_bytes_is_not_heard_over_and_over() -> None:
    async def close() -> None:
        loop = asyncio.get_running_loop()
        near, far = socket.socketpair()
        io_lock, polled, turn = IoLock(), PolledConnections(), Turn()
        io_lock.set_loop(loop)
        owner = SimpleNamespace(link_opened=lambda link: None, link_closed=lambda link: None)
        link = Link(owner, Traffic(), turn, False)  # type: ignore[arg-type]  # no frame comes
        await loop.connect_accepted_socket(lambda: link, near)
        link.poll_directly(io_lock, polled)
        link.send_encoded(b"a" * 5_000_000)
        link.close()
        far.sendall(b"more")
        assert link.unsent_bytes and not link.closed.done()
        assert polled.wait(0) == [] and polled.wait_for_all(0) == []
        far.close()
        await link.closed
        polled.close()

    asyncio.run(close())


def _link_owner() -> Any:
    return SimpleNamespace(
        **{name: Mock(return_value=None) for name in ("link_opened", "frame_received", "link_closed")}
    )


def test_the_last_words_on_a_line_are_heard_though_nothing_can_be_sent_on_it() -> None:
    async def hear() -> None:
        loop = asyncio.get_running_loop()
        near, far = socket.socketpair()
        io_lock, polled, owner = IoLock(), PolledConnections(), _link_owner()
        io_lock.set_loop(loop)
        link = Link(owner, Traffic(), Turn(), False)
        await loop.connect_accepted_socket(lambda: link, near)
        link.poll_directly(io_lock, polled)
        far.sendall(encode_frame([STOP]))
        far.close()
        link.ping()
        link.flush()
        while events := polled.wait(0):
            polled.hear(events)
        await asyncio.wait_for(link.closed, DEADLINE_S)
        owner.frame_received.assert_called_once_with(link, [STOP])
        assert not link.is_open
        polled.close()

    asyncio.run(hear())


def test_a_line_that_closes_delivers_all_though_the_other_end_has_sent_meanwhile() -> None:
    async def close() -> None:
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as far:
            io_lock, polled = IoLock(), PolledConnections()
            io_lock.set_loop(loop)
            link = Link(_link_owner(), Traffic(), Turn(), False)
            await loop.connect_accepted_socket(lambda: link, server.accept()[0])
            link.poll_directly(io_lock, polled)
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
            polled.close()

    asyncio.run(close())


def test_two_nodes_send_on_one_connection(tmp_path: Path) -> None:
    with cluster(tmp_path, (1, 1)) as made:
        transports: list[Any] = [hosted.node._runtime._transport for hosted in made.nodes.values()]
        one, other = (t._control_link(t._peers[1 - t.node_id]).transport for t in transports)
        assert one.get_extra_info("sockname") == other.get_extra_info("peername")


def test_the_listener_sleeps_through_an_inline_commit_and_is_woken_once_after_it() -> None:
    io_lock, polled = IoLock(), PolledConnections()
    with ListenerSelector(io_lock, polled, RequestQueue()):
        for _ in range(3):
            io_lock.lock.acquire()
            io_lock.begin_inline_commit()
            assert not polled.wait_standby(0.01)
            io_lock.end_inline_commit()
            assert polled.wait_standby(DEADLINE_S)
    polled.close()


def test_what_a_committing_thread_could_not_send_leaves_before_what_is_sent_later() -> None:
    async def send() -> None:
        near, far = socket.socketpair()
        near.setblocking(False)
        io_lock, polled, turn = IoLock(), PolledConnections(), Turn()
        io_lock.set_loop(asyncio.get_running_loop())
        turn.hold()
        link = Link(None, Traffic(), turn, True)  # type: ignore[arg-type]  # nothing is received
        taken = _Taken(near)
        link._transport = taken  # type: ignore[assignment]
        link.poll_directly(io_lock, polled)
        large, small = b"a" * 5_000_000, b"b" * 10
        io_lock.is_inline = True
        link.send_encoded(large)
        turn.flush()
        io_lock.is_inline = False  # the listener has taken over, and sends before its loop has come round
        link.send_encoded(small)
        turn.flush()
        await asyncio.sleep(0.01)
        near.close()
        sent = b""
        while some := far.recv(1 << 20):
            sent += some
        assert 0 < len(sent) < len(large)
        assert sent + taken.written == large + small
        far.close()
        polled.close()

    asyncio.run(send())
