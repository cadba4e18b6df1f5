"""Which commands leave together: those of threads that are being woken are waited for, a moment."""

import gc
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import msgpack
import pytest

from exdbsql.cluster.host.proposals import Proposals
from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.cluster.threads.polled_connections import PolledConnections
from exdbsql.cluster.threads.request_queue import Submission
from exdbsql.cluster.transport import link
from exdbsql.schema.errors import Error
from waiting import DEADLINE_S, eventually

from ..host_clusters import HostedNode, cluster

pytestmark = pytest.mark.skipif(
    not PolledConnections.available, reason="nobody is waited for where nothing tells that they have come"
)


@contextmanager
def _holding_io_lock(hosted: HostedNode) -> Iterator[ReadyLoop]:
    """As a committing thread has it."""
    io_lock = hosted.node._listener._io_lock
    io_lock.lock.acquire()
    io_lock.begin_inline_commit()
    try:
        yield hosted.node._runtime.ready_loop
    finally:
        io_lock.end_inline_commit()


def test_commands_wait_for_threads_that_are_being_woken(tmp_path: Path) -> None:
    with cluster(tmp_path, ranks=(1,)) as made, _holding_io_lock(made.nodes[0]) as ready_loop:
        first, second = Submission(msgpack.packb(["a", 1])), Submission(msgpack.packb(["b", 1]))
        ready_loop.wakeups.waking = True
        ready_loop.request_queue.leave(first)
        ready_loop.work([])
        assert not first.done and ready_loop.request_queue.expecting
        ready_loop.request_queue.leave(second)
        ready_loop.wakeups.notify()  # the last one is awake
        events = ready_loop.polled.wait(DEADLINE_S)
        assert events
        ready_loop.work(events)
        assert first.done and second.done and second.number == first.number + 1
        assert not ready_loop.request_queue.expecting and not ready_loop.polled.wait(0)


def test_commands_do_not_wait_for_long_for_threads_that_are_being_woken(tmp_path: Path) -> None:
    with cluster(tmp_path, ranks=(1,)) as made:
        hosted = made.nodes[0]
        hosted.node._listener.wakeups.waking = True  # and never awake
        for how in (hosted.node.submit, hosted.node.ask):  # by its own thread, and by the listener's
            outcomes: list[object] = []

            def commit(how: Callable[[bytes], object] = how, outcomes: list[object] = outcomes) -> None:
                outcomes.append(how(msgpack.packb([how.__name__, 1])))

            thread = threading.Thread(target=commit)
            thread.start()
            thread.join(2 * DEADLINE_S)
            assert outcomes and not isinstance(outcomes[0], Error)
            hosted.node._listener.wakeups.waking = True


@pytest.mark.patches
@pytest.mark.parametrize(
    ("rounds", "age_s", "is_far", "waits"),
    [(0, -60, False, False), (1, -60, False, True), (1, 60, False, False), (2, 60, False, True), (5, -60, True, False)],
)
def test_another_group_follows_one_that_is_slow_and_no_more(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rounds: int, age_s: float, is_far: bool, waits: bool
) -> None:
    """But any number, where the network takes long."""
    with cluster(tmp_path, ranks=(1,)) as made:
        with monkeypatch.context() as patch, _holding_io_lock(made.nodes[0]) as ready_loop:
            ready_loop.is_far = is_far
            command = Submission(msgpack.packb(["a", 1]))
            patch.setattr(Proposals, "rounds", rounds)
            ready_loop._cut_at = time.monotonic() - age_s
            ready_loop.request_queue.leave(command)
            ready_loop.work([])
            assert command.done is not waits
        assert command.wait(DEADLINE_S) and not isinstance(command.result, Error)


@pytest.mark.skipif(sys.platform != "linux", reason="the system does not tell")
@pytest.mark.patches
def test_a_node_knows_how_far_the_others_are(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with cluster(tmp_path) as made:
        runtimes = [hosted.node._runtime for hosted in made.nodes.values()]
        transport = runtimes[0].ready_loop.transport
        assert transport is not None
        eventually(lambda: 0 < transport.round_trip_s() < DEADLINE_S)
        monkeypatch.setattr(link, "_round_trip_s", lambda connected: 0.01)
        eventually(lambda: all(runtime.ready_loop.is_far for runtime in runtimes))
        monkeypatch.setattr(link, "_round_trip_s", lambda connected: 0.0)
        eventually(lambda: not any(runtime.ready_loop.is_far for runtime in runtimes))


def test_a_node_that_never_listened_leaves_nothing_open(tmp_path: Path) -> None:
    gc.collect()  # what earlier tests left is not this one's
    with warnings.catch_warnings(record=True) as warned:
        warnings.simplefilter("always", ResourceWarning)
        with cluster(tmp_path, start=False) as made:
            nodes = [HostedNode(node_id, made.nodes_list, tmp_path / f"state{node_id}") for node_id in range(3)]
            for hosted in nodes:
                hosted.node.close()
        del made, nodes, hosted
        gc.collect()
    assert not [str(one.message) for one in warned if one.category is ResourceWarning]
