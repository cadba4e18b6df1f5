"""Durable standalone commits in an event loop. The test decides when each flush ends."""

import asyncio
import errno
from queue import SimpleQueue

import pytest

from exdbsql.engine.log import wal
from waiting import DEADLINE_S

from ..durable import opened

INCREMENT = "UPDATE c SET n = n + 1 WHERE id = ?"


class Disk:
    """Each flush waits for an outcome: None, or an error to raise."""

    def __init__(self):
        self.flushes, self.outcomes = 0, SimpleQueue()

    def flush(self, file):
        self.flushes += 1
        if (error := self.outcomes.get(timeout=DEADLINE_S)) is not None:
            raise error


async def until(condition):
    async with asyncio.timeout(DEADLINE_S):
        while not condition():
            await asyncio.sleep(0.001)


@pytest.mark.sampled
@pytest.mark.parametrize("autocommit", [True, False])
@pytest.mark.parametrize("error", [None, OSError(errno.EIO, "Input/output error")])
def test_the_writers_of_a_row_share_a_flush_and_return_after_it(tmp_path, monkeypatch, autocommit, error):
    disk = Disk()

    async def connect():
        con = database.connect_async()
        await con.execute("SET row_locks = wait")
        await con.execute("SET default_transaction_isolation = 'read committed'")
        await con.commit()
        con._session.autocommit = autocommit
        return con

    async def increment(con):
        await con.execute(INCREMENT, (1,))
        await con.commit()

    async def main():
        first, *others = [await connect() for _ in range(5)]
        await increment(first)
        monkeypatch.setattr(wal, "_sync_file", disk.flush)
        early = asyncio.create_task(increment(first))
        await until(lambda: disk.flushes == 1)
        late = [asyncio.create_task(increment(con)) for con in others]
        await until(lambda: len(database.group_commit._parked) == 4)
        assert not early.done()
        disk.outcomes.put(None)
        await early
        await until(lambda: disk.flushes == 2)
        assert not any(task.done() for task in late)
        disk.outcomes.put(error)
        outcomes = await asyncio.gather(*late, return_exceptions=True)
        assert [one and one.sqlstate for one in outcomes] == [error and "58030"] * 4
        assert disk.flushes == 2
        monkeypatch.undo()
        for con in (first, *others):
            await con.close()

    with opened(tmp_path / "db") as database:
        with database.connect() as con:
            con.execute("CREATE TABLE c (id integer PRIMARY KEY, n integer)")
            con.execute("INSERT INTO c VALUES (1, 0)")
            con.commit()
        asyncio.run(main())
    with opened(tmp_path / "db") as database, database.connect() as con:
        assert con.execute("SELECT n FROM c").fetchall() == [(2 if error else 6,)]
