"""Frames in parts: what crosses a new connection, the limits on kept data, and invalid parts."""

import asyncio
import os
import shutil
import threading
from random import Random
from types import SimpleNamespace

import pytest
from flapping_link import Relay
from kept_parts import with_kept_parts

from exdbsql.cluster.transport import link as links
from exdbsql.cluster.transport import resumption
from exdbsql.cluster.transport.chunks import MAX_BYTES, chunks
from exdbsql.cluster.transport.frames import PART
from exdbsql.cluster.transport.resumption import KEPT_S, Resumption
from exdbsql.cluster.transport.wire import FRAME_LIMIT, FrameReader, SiteReader, encode_frame
from exdbsql.schema.errors import ProtocolError

from .test_tcp import PING_FRAME, play, until

DATA = Random(0).randbytes(200_000)


class Channel:
    """One direction between two nodes, after its first connection."""

    def __init__(self, receiver, name=0, reader=FrameReader):
        self.sender, self.receiver, self.name, self.new_reader = Resumption(), receiver, name, reader
        self.connect()
        assert self.index is None
        self.connect()

    def connect(self, incarnation=1):
        assembler = self.receiver.assembler(self.name, 0)
        self.reader, self.kept = self.new_reader(FRAME_LIMIT), assembler.offer[1]
        self.reader.assemble = assembler.add
        self.index = self.sender.index(self.name, incarnation, assembler.offer, 0)
        return self

    def send(self, data, level=0):
        """Return the bytes that have crossed the link."""
        sent = self.index.split(encode_frame([PING_FRAME, data], level), level)
        assert with_kept_parts(self.reader, sent) == [[PING_FRAME, data]]
        return len(sent)


@pytest.fixture
def receiver(tmp_path):
    made = Resumption(tmp_path)
    yield made
    made.close()


@pytest.mark.parametrize("data", [DATA, b" ".join(b"row %d" % i for i in range(30_000))], ids=["random", "text"])
def test_a_change_alters_few_chunks(data):
    before, after = list(chunks(data)), list(chunks(data[:5000] + data[5010:]))
    assert b"".join(before) == data and 1000 < len(data) / len(before) < 1600
    assert len(set(after) - set(before)) <= 2


@pytest.mark.parametrize("level", [0, 1])
def test_only_new_bytes_cross_the_next_connection(receiver, level):
    channel = Channel(receiver)
    channel.reader.feed(channel.index.split(encode_frame([PING_FRAME, DATA.hex()], level), level)[:150_000])
    assert channel.connect().send(DATA.hex(), level) < (100_000 if level else 270_000)
    assert channel.connect().send("x" + DATA.hex(), level) < 3000


def test_a_restarted_peer_and_an_older_version_get_plain_frames(receiver):
    channel = Channel(receiver)
    assert channel.connect(incarnation=2).index is None
    assert channel.sender.index(0, 2, None, 0) is None


def test_a_full_history_begins_again(receiver, monkeypatch):
    monkeypatch.setattr(resumption, "HISTORY_BYTES", 300_000)
    channel = Channel(receiver)
    for data in (DATA, DATA[::-1], DATA):
        channel.send(data)
    assert channel.connect().kept == 0
    channel.send(DATA)
    assert channel.connect().send(DATA) < 1000


@pytest.mark.parametrize("limit", ["total", "disk"])
def test_the_oldest_histories_make_room(receiver, monkeypatch, limit):
    def kept():
        return sum(one.size for one in receiver._histories.values())

    if limit == "total":
        monkeypatch.setattr(resumption, "TOTAL_BYTES", 500_000)
    else:
        monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=4_000_000 - kept()))
    channels = [Channel(receiver, name) for name in range(3)]
    for channel in channels:
        channel.send(DATA)
        assert kept() <= 500_000
    assert [channel.connect().kept > 0 for channel in channels] == [False, True, True]
    channels[1].send(os.urandom(600_000))
    assert kept() <= 500_000


def test_frames_arrive_without_a_usable_disk(tmp_path):
    channel = Channel(Resumption(tmp_path / "missing"))
    assert all(channel.connect().send(DATA) > len(DATA) for _ in range(2))


def test_both_sides_free_an_unused_history(receiver):
    channel = Channel(receiver)
    channel.send(DATA)
    for now, streams in ((0, 1), (KEPT_S, 1), (KEPT_S + 1, 0)):
        receiver.review(now)
        channel.sender.review(now)
        assert len(receiver._histories) == len(channel.sender._indexes) == streams


def test_the_indexes_have_a_limit(receiver, monkeypatch):
    monkeypatch.setattr(resumption, "TOTAL_CHUNKS", 100)
    channel = Channel(receiver)
    channel.send(DATA)
    channel.sender.review(0)
    assert not channel.index._offsets


@pytest.mark.parametrize(
    "fields",
    [[], [b""], [bytes(MAX_BYTES + 1)], [-1, 5], [0, 0], [0, MAX_BYTES + 1], [10**9, 5], [7], ["a"], [0, 1, 2]],
)
def test_an_invalid_part_drops_the_history(receiver, fields):
    channel = Channel(receiver)
    channel.send(DATA)
    with pytest.raises(ProtocolError, match="does not match"):
        channel.reader.feed(encode_frame([PART, *fields]))
    assert channel.connect().kept == 0 and channel.send(DATA)


def test_parts_stay_within_the_limits_on_frames(receiver):
    channel, part = Channel(receiver, reader=SiteReader), encode_frame([PART, 0, MAX_BYTES])
    channel.send(DATA)
    channel.reader.feed(part * 10)
    assert channel.reader.cost >= 5 * MAX_BYTES
    channel.reader.limit = 100 * MAX_BYTES
    with pytest.raises(ProtocolError, match="larger than the limit"):
        channel.reader.feed(part * 100)
    with pytest.raises(ProtocolError, match="MB at once"):
        channel.connect().reader.feed(part * 10_000)


def test_a_large_frame_crosses_a_flapping_link_between_ordinary_nodes():
    async def scenario(start, ports):
        a, b, link = await start(0), await start(1), Relay(ports[1], limit=60_000)
        async with await asyncio.start_server(link.serve, "127.0.0.1", ports[2]):
            a.transport._peer(1).configured_addr = f"127.0.0.1:{ports[2]}"
            a.transport.connect_to(1, b.addr)
            while not b.frames and link.resets < 100:
                await until(lambda: a.transport.is_up(1))
                resets = link.resets
                a.transport.send(1, [PING_FRAME, DATA], lane=0)
                await until(lambda before=resets: b.frames or (link.resets > before and b.told[-1] == ("up", 0)))
            link.reset()
        assert b.frames == [(0, DATA)] and link.resets > 3

    play(scenario)


def test_histories_end_when_the_disk_lags(tmp_path, monkeypatch):
    monkeypatch.setattr(resumption, "UNWRITTEN_BYTES", 300_000)
    waiting = []
    channel = Channel(Resumption(tmp_path, waiting.append))
    for _ in range(5):
        channel.send(os.urandom(200_000))
    assert sum(one.size for one in channel.receiver._histories.values()) < 300_000 + 2 * MAX_BYTES
    assert len(waiting) == 1 and channel.connect().kept == 0


@pytest.mark.sampled
@pytest.mark.parametrize("recovers", [True, False])
def test_a_hung_disk_delays_only_the_frames_behind_a_kept_one(monkeypatch, recovers):
    reading, released, read_at = threading.Event(), threading.Event(), resumption.read_at
    monkeypatch.setattr(resumption, "read_at", lambda *at: (reading.set(), released.wait(60), read_at(*at))[2])
    monkeypatch.setattr(links, "HISTORY_TIMEOUT_S", 60 if recovers else 1)

    async def scenario(start, ports):
        a, b = await start(0), await start(1)
        a.transport.connect_to(1, b.addr)

        async def reconnected(downs):
            await until(lambda: a.told.count(("down", 1)) == downs and a.transport.is_up(1) and b.told[-1] == ("up", 0))

        for downs in range(2):
            await reconnected(downs)
            a.transport.send(1, [PING_FRAME, DATA], lane=0)
            await until(lambda count=downs + 1: len(b.frames) == count)
            for link in a.transport._peer(1).links():
                link.abort()
        await reconnected(2)
        b.frames.clear()
        for value in (DATA, "later"):
            a.transport.send(1, [PING_FRAME, value], lane=0)
        await until(reading.is_set)
        used = [link for link in a.transport._peer(1).links() if link.channel != "control"]
        a.transport.send(1, [PING_FRAME, "control"])
        await until(lambda: b.frames)
        if recovers:
            released.set()
        else:
            await until(lambda: not set(used) <= set(a.transport._peer(1).links()))
            for value in (DATA, "later"):
                a.transport.send(1, [PING_FRAME, value], lane=0)
        await until(lambda: len(b.frames) == 3)
        assert b.frames == [(0, "control"), (0, DATA), (0, "later")]

    try:
        play(scenario)
    finally:
        released.set()


def test_histories_return_when_a_full_disk_has_room(receiver, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
        (channel := Channel(receiver)).send(DATA)
        assert channel.connect().kept == 0
    receiver.review(0)
    channel.send(DATA)
    assert channel.connect().send(DATA) < 1000
