"""Connections over MPI, in a job that is all in this process. Real jobs are in `tests/exdbsql/test_mpi.py`."""

import asyncio
import sys
from collections.abc import Awaitable, Callable

import pytest

from exdbsql.cluster.parameters import rank_address
from exdbsql.cluster.transport import mpi_network
from exdbsql.cluster.transport.mpi_network import MpiNetwork
from exdbsql.cluster.transport.mpi_stream import HEADER, OPEN, PIECE_BYTES
from waiting import DEADLINE_S

from ..mpi_world import WorldJob, world


@pytest.fixture(autouse=True, params=["linux", "elsewhere"])
def platform(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    """With and without what Linux alone has: there processes ring, elsewhere they look, as between machines. Some tests leave the other end hanging."""
    monkeypatch.setattr(sys, "platform", request.param)
    monkeypatch.setattr(mpi_network, "PARTING_S", 0.1)


class Ear(asyncio.Protocol):
    """Remembers what it hears."""

    def __init__(self) -> None:
        self.heard = b""
        self.ended: list[Exception | None] = []
        self.stream: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.stream = transport

    def data_received(self, data: bytes) -> None:
        self.heard += data

    def connection_lost(self, error: Exception | None) -> None:
        self.ended.append(error)


class Node:
    """A process that listens, and whoever dialled it."""

    def __init__(self, job: WorldJob) -> None:
        self.job = job
        self.network = MpiNetwork(job)  # type: ignore[arg-type]
        self.met: list[Ear] = []

    def answer(self) -> Ear:
        self.met.append(Ear())
        return self.met[-1]

    async def listen(self) -> None:
        await self.network.listen(self.answer, rank_address(self.job.rank))

    async def dial(self, rank: int) -> Ear:
        ear = await asyncio.wait_for(self.network.dial(Ear, rank_address(rank)), DEADLINE_S)
        assert isinstance(ear, Ear)
        return ear


async def until(condition: Callable[[], object]) -> None:
    async def poll() -> None:
        while not condition():
            await asyncio.sleep(0.001)

    await asyncio.wait_for(poll(), DEADLINE_S)


def play(size: int, scenario: Callable[[list[Node]], Awaitable[None]]) -> None:
    """Run a scenario between so many processes, of which none listens yet."""

    async def main() -> None:
        nodes = [Node(job) for job in world(size)]
        await scenario(nodes)
        for node in nodes:
            node.network.close()
            for stream in list(node.network._streams.values()):
                stream.abort()
        await asyncio.gather(*(node.network.finish() for node in nodes))

    asyncio.run(main())


def test_bytes_arrive_in_order_whatever_their_size_and_the_end_is_told_behind_them() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b = nodes
        await a.listen()
        await b.listen()
        ear = await a.dial(1)
        parts = [b"a" * 10, b"b" * (3 * PIECE_BYTES + 7), *([b"c"] * 100), b"d" * PIECE_BYTES]
        for part in parts:
            ear.stream.write(part)
        ear.stream.close()
        ear.stream.write(b"too late")
        await until(lambda: b.met and b.met[0].ended)
        assert b.met[0].heard == b"".join(parts)
        assert ear.ended == [None] == b.met[0].ended
        assert b.met[0].stream.get_extra_info("peername") == "rank 0"

    play(2, scenario)


def test_a_node_that_does_not_listen_yet_is_asked_once_and_answers_when_it_does() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b = nodes
        await a.listen()
        dialling = asyncio.create_task(a.dial(1))
        await asyncio.sleep(0.05)
        assert [HEADER.unpack_from(message.data)[0] for message in b.job.inbox] == [OPEN] and not dialling.done()
        await b.listen()
        ear = await dialling
        ear.stream.write(b"at last")
        await until(lambda: b.met[0].heard == b"at last")

    play(2, scenario)


def test_who_has_ceased_to_listen_says_so_and_is_reached_in_its_next_life() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b = nodes
        await a.listen()
        await b.listen()
        ear = await a.dial(1)
        b.network.close()
        with pytest.raises(ConnectionResetError):
            await a.dial(1)
        finishing = asyncio.create_task(b.network.finish())
        b.met[0].stream.abort()
        await finishing
        await until(lambda: ear.ended)
        again = nodes[1] = Node(b.job)
        dialling = asyncio.create_task(a.dial(1))
        await again.listen()
        await dialling
        assert len(again.met) == 1

    play(2, scenario)


def test_a_process_that_takes_in_nothing_gets_few_messages_and_others_go_on() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b, c = nodes
        for node in nodes:
            await node.listen()
        to_b, to_c = await a.dial(1), await a.dial(2)
        await until(lambda: b.met and c.met)
        taking, b.job.next_arrival = b.job.next_arrival, lambda fetches: None  # type: ignore[method-assign]
        for _ in range(1000):
            to_b.stream.write(b"b" * 100)
            await asyncio.sleep(0)
        assert len(b.job.inbox) <= 16
        assert to_b.stream.get_write_buffer_size() == 100_000
        to_c.stream.write(b"c")
        await until(lambda: c.met[0].heard == b"c")
        b.job.next_arrival = taking  # type: ignore[method-assign]
        await until(lambda: b.met[0].heard == b"b" * 100_000)
        await until(lambda: not to_b.stream.get_write_buffer_size())

    play(3, scenario)


def test_a_message_that_is_slow_to_arrive_is_not_overtaken() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b = nodes
        await a.listen()
        await b.listen()
        ear = await a.dial(1)
        await until(lambda: b.met)
        b.job.is_late = True
        ear.stream.write(b"first ")
        await until(lambda: b.job.late)
        b.job.is_late = False
        ear.stream.write(b"second")
        await until(lambda: not b.job.inbox)
        assert b.met[0].heard == b""
        b.job.let_arrive()
        await until(lambda: b.met[0].heard == b"first second")

    play(2, scenario)


def test_a_process_that_mpi_cannot_reach_is_a_broken_connection() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b = nodes
        await a.listen()
        await b.listen()
        ear = await a.dial(1)
        b.job.is_dead = True
        ear.stream.write(b"?")
        await until(lambda: ear.ended)
        assert isinstance(ear.ended[0], ConnectionError) and ear.stream.is_closing()
        with pytest.raises(ConnectionError, match="rank 1 is dead"):
            await a.dial(1)
        b.met[0].stream.abort()

    play(2, scenario)


def test_a_process_that_exits_beside_its_listener_is_noticed_and_not_dialled_again() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b = nodes
        await a.listen()
        await b.listen()
        ear = await a.dial(1)
        await until(lambda: b.met)
        await asyncio.to_thread(b.job.farewell)
        await until(lambda: ear.ended)
        assert a.job.gone == {1}
        with pytest.raises(ConnectionRefusedError, match="rank 1 has exited"):
            await a.dial(1)

    play(2, scenario)


def test_what_others_send_under_our_tag_harms_nobody() -> None:
    async def scenario(nodes: list[Node]) -> None:
        a, b = nodes
        await a.listen()
        await b.listen()
        for garbage in (b"", b"x", b"\xff" * 9, b"\x02" + b"\0" * 12):
            a.job.send(1, garbage)
        ear = await a.dial(1)
        ear.stream.write(b"fine")
        await until(lambda: b.met and b.met[0].heard == b"fine")

    play(2, scenario)
