"""What a system may lack: epoll (and with TLS asyncio reads as well), and a C library that can be called."""

import threading
from collections.abc import Iterator
from pathlib import Path

import msgpack
import pytest

from exdbsql.cluster.host import runtime
from exdbsql.cluster.host.ready_loop import ReadyLoop
from exdbsql.cluster.threads import self_pipe as self_pipe_module
from exdbsql.cluster.threads import socket_calls
from exdbsql.cluster.threads.polled_connections import PolledConnections
from exdbsql.cluster.threads.request_queue import Request, Submission
from exdbsql.cluster.threads.self_pipe import SelfPipe
from exdbsql.schema.errors import Error
from waiting import DEADLINE_S, eventually

from ..host_clusters import cluster


def test_a_group_leaves_when_asyncio_has_heard_the_answers_to_the_last_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Where asyncio reads the connections (TLS, no epoll), what ends a round is no turn of `work`. Without ticks nothing else comes."""
    monkeypatch.setattr(PolledConnections, "available", False)
    with cluster(tmp_path) as made:
        ticks = [hosted.node._runtime._ticks for hosted in made.nodes.values()]
        monkeypatch.setattr(runtime, "TICK_S", 3600.0)  # of each node one is on its way
        eventually(
            lambda: all(h.node._runtime._ticks > seen for h, seen in zip(made.nodes.values(), ticks, strict=True)),
            "the last tick",
        )
        for hosted in made.nodes.values():
            commands = [Submission(msgpack.packb([f"{hosted.node.node_id}/{i}", i])) for i in range(2)]

            def propose(
                request: Request,
                ready_loop: ReadyLoop = hosted.node._runtime.ready_loop,
                commands: list[Submission] = commands,
            ) -> None:
                for command in commands:
                    ready_loop.request_queue.leave(command)
                    ready_loop.work([])
                request.settle(ready_loop.request_queue.expecting)

            request = Request(propose)
            hosted.node._listener.put(request)
            assert request.wait(DEADLINE_S) and request.result, "the second one waits for the first"
            for command in commands:
                assert command.wait(DEADLINE_S) and not isinstance(command.result, Error)


@pytest.fixture
def self_pipe(monkeypatch: pytest.MonkeyPatch) -> Iterator[SelfPipe]:
    monkeypatch.setattr(self_pipe_module, "send", socket_calls._python_send)
    monkeypatch.setattr(self_pipe_module, "receiver", lambda size: socket_calls._python_receive)
    made = SelfPipe()
    yield made
    made.close()


def _in_time(work: threading.Thread) -> bool:
    work.start()
    work.join(DEADLINE_S)
    return not work.is_alive()


def test_a_wakeup_that_somebody_else_has_heard_keeps_nobody_waiting(self_pipe: SelfPipe) -> None:
    """The listener's thread waits without the I/O lock: when it has it again, a committing thread may have read what rang."""
    self_pipe.notify()
    self_pipe.hear()
    assert _in_time(threading.Thread(target=self_pipe.hear, daemon=True))


def test_a_wakeup_that_nobody_hears_keeps_nobody_waiting(self_pipe: SelfPipe) -> None:
    def notify() -> None:
        for _ in range(10_000):
            self_pipe.notify()

    assert _in_time(threading.Thread(target=notify, daemon=True))
