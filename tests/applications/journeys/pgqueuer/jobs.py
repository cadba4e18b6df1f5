"""Each node enqueues jobs and runs a worker."""

import asyncio
import os
import sys
from pathlib import Path

import asyncpg
from pgqueuer import AsyncpgDriver, Queries, QueueManager

JOBS_PER_NODE = 40


async def connect():
    return Queries(AsyncpgDriver(await asyncpg.connect()))


def record(number):
    with open("done", "a") as file:
        print(number, file=file)


def done():
    return sorted(map(int, Path("done").read_text().split()))


async def work():
    node = int(os.environ["NODE"])
    manager, producer = QueueManager(await connect()), await connect()

    @manager.entrypoint("note")
    async def note(job):
        record(int(job.payload))

    async def until(condition):
        while not condition():
            assert not worker.done(), worker.result()
            await asyncio.sleep(0.2)

    async with asyncio.timeout(240):
        worker = asyncio.create_task(manager.run(batch_size=3))
        Path("done").touch()
        Path(f"started-{node}").touch()
        await until(lambda: len(list(Path().glob("started-*"))) == 3)
        for first in range(node * JOBS_PER_NODE, (node + 1) * JOBS_PER_NODE, 4):
            await producer.enqueue(["note"] * 4, [b"%d" % number for number in range(first, first + 4)], [0] * 4)
        await until(lambda: len(done()) >= 3 * JOBS_PER_NODE)
        manager.shutdown.set()
        await worker


async def check():
    queries = await connect()
    assert done() == list(range(3 * JOBS_PER_NODE))
    assert await queries.queue_size() == []
    statistics = await queries.log_statistics(None)
    assert sum(one.count for one in statistics if one.status == "successful") == 3 * JOBS_PER_NODE, statistics

    events, listener = asyncio.Queue(), await asyncpg.connect(os.environ["URLS"].split()[0])
    await listener.add_listener("ch_pgqueuer", lambda *arguments: events.put_nowait(arguments[-1]))
    await queries.enqueue("note", b"0")
    assert '"insert"' in await asyncio.wait_for(events.get(), 60)
    await queries.clear_queue()
    assert '"truncate"' in await asyncio.wait_for(events.get(), 60)


asyncio.run({"work": work, "check": check}[sys.argv[1]]())
