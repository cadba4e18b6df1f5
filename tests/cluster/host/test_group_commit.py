"""Which commands leave together: those of threads that are being woken are waited for, a moment."""

import gc
import sys
import threading
import time
import warnings
from collections.abc import Callable
from pathlib import Path

import msgpack
import pytest

from exdbsql.cluster.host.proposals import Proposals
from exdbsql.cluster.threads.request_queue import Submission
from exdbsql.cluster.transport import link
from exdbsql.cluster.transport.frames import CONSENSUS
from exdbsql.cluster.transport.wire import FrameReader
from exdbsql.schema.errors import Error
from waiting import DEADLINE_S, eventually

from ..host_clusters import HostedNode, cluster


def test_commands_wait_for_threads_that_are_being_woken(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("exdbsql.cluster.host.ready_loop.GATHER_S", 3600.0)
    with cluster(tmp_path, ranks=(1,)) as made:
        ready_loop = made.nodes[0].node._runtime.ready_loop
        first, second = Submission(msgpack.packb(["a", 1])), Submission(msgpack.packb(["b", 1]))

        def gather(request):
            groups, ready_loop.wakeups.waking = ready_loop.submitted, True
            for command in (first, second):
                ready_loop.request_queue.put(command)
                ready_loop._open_commands()
            request.settle((groups, ready_loop.submitted))

        before, after = made.nodes[0].node._listener.call("test", gather)
        ready_loop.wakeups.notify()  # the last one is awake
        assert first.wait(DEADLINE_S) and second.wait(DEADLINE_S)
        assert before == after == ready_loop.submitted - 1


def test_commands_do_not_wait_for_long_for_threads_that_are_being_woken(tmp_path: Path) -> None:
    with cluster(tmp_path, ranks=(1,)) as made:
        hosted = made.nodes[0]
        hosted.node._listener.wakeups.waking = True  # and never awake
        for how in (hosted.node.submit, hosted.node.ask):
            outcomes: list[object] = []

            def commit(how: Callable[[bytes], object] = how, outcomes: list[object] = outcomes) -> None:
                outcomes.append(how(msgpack.packb([how.__name__, 1])))

            thread = threading.Thread(target=commit)
            thread.start()
            thread.join(2 * DEADLINE_S)
            assert outcomes and not isinstance(outcomes[0], Error)
            hosted.node._listener.wakeups.waking = True


@pytest.mark.parametrize(
    ("rounds", "age_s", "is_far", "waits"),
    [(0, -60, False, False), (1, -60, False, True), (1, 60, False, False), (2, 60, False, True), (5, -60, True, False)],
)
def test_another_group_follows_one_that_is_slow_and_no_more(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rounds: int, age_s: float, is_far: bool, waits: bool
) -> None:
    """But any number, where the network takes long."""
    with cluster(tmp_path, ranks=(1,)) as made:
        ready_loop, command = made.nodes[0].node._runtime.ready_loop, Submission(msgpack.packb(["a", 1]))

        def propose(request):
            with monkeypatch.context() as patch:
                patch.setattr(Proposals, "rounds", rounds)
                ready_loop.is_far, ready_loop._cut_at = is_far, time.monotonic() - age_s
                ready_loop.request_queue.put(command)
                ready_loop._open_commands()
            request.settle(not command.number)

        assert made.nodes[0].node._listener.call("test", propose) is waits
        assert command.wait(DEADLINE_S) and not isinstance(command.result, Error)


@pytest.mark.skipif(sys.platform != "linux", reason="the system does not tell")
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


def test_a_served_node_sends_its_messages_before_it_applies(tmp_path: Path) -> None:
    unsent: list[list[int]] = []
    with cluster(tmp_path, shared=True) as made:
        for hosted in made.nodes.values():

            def apply(*entry, apply=hosted.machine.apply, turn=hosted.node._runtime.ready_loop.transport.turn):
                data = b"".join(frame for one in turn._waiting for frame in one._unsent)
                unsent.append([frame[0] for frame in FrameReader().feed(data)])
                return apply(*entry)

            hosted.machine.apply = apply
        for node_id, hosted in made.nodes.items():
            hosted.put("a", node_id)
        made.same_state()
    assert len(unsent) == 9
    assert not any(CONSENSUS in kinds for kinds in unsent)
