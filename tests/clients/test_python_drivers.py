"""psycopg 3 and asyncpg."""

import asyncio
from decimal import Decimal

import asyncpg
import psycopg
import pytest
from psycopg.types.json import Jsonb


def test_psycopg(urls):
    with psycopg.connect(urls[0]) as writer:
        writer.execute("CREATE TABLE event (id integer PRIMARY KEY, body jsonb)")
        writer.cursor().executemany("INSERT INTO event VALUES (%s, %s)", [(n, Jsonb({"n": n})) for n in range(200)])
        with pytest.raises(psycopg.errors.UniqueViolation), writer.transaction():
            writer.execute("INSERT INTO event VALUES (1)")
    with psycopg.connect(urls[2], target_session_attrs="read-write") as reader, reader.cursor("events") as cursor:
        cursor.execute("SELECT body FROM event WHERE body ? %s ORDER BY id", ["n"])
        assert list(cursor) == [({"n": n},) for n in range(200)]


def test_scatter_and_gather(urls):
    with psycopg.connect(urls[0], autocommit=True) as one, psycopg.connect(urls[1], autocommit=True) as two:
        one.execute("SET synchronous_commit = 'all'")
        one.execute("CREATE DISTRIBUTED TABLE reading (id integer PRIMARY KEY)")
        one.execute("INSERT INTO reading VALUES (1)")
        two.execute("INSERT INTO reading VALUES (2)")
        assert ("reading", 0, 1, 1) in one.execute("SCATTER reading TO ALL").fetchall()
        assert ("reading", 1, 0, 1) in one.execute("GATHER reading FROM ALL", binary=True).fetchall()
        assert one.execute("SELECT id FROM reading ORDER BY id").fetchall() == [(1,), (2,)]


def test_asyncpg_with_a_pool(urls):
    async def deposit(pool):
        async with pool.acquire() as connection, connection.transaction():
            await connection.execute("UPDATE account SET balance = balance + $1 WHERE id = $2", Decimal("0.25"), 1)

    async def main():
        async with asyncpg.create_pool(urls[0]) as one, asyncpg.create_pool(urls[1]) as two:
            await one.execute("""CREATE TYPE tier AS ENUM ('free', 'paid');
                CREATE TABLE account (id integer PRIMARY KEY, balance numeric(8,2), tier tier, tags text[])""")
            await one.copy_records_to_table("account", records=[(1, 0, "paid", ["a"])])
            await two.executemany("INSERT INTO account (id, tier) VALUES ($1, $2)", [(2, "free"), (3, None)])
            await asyncio.gather(*(deposit(pool) for pool in (one, two) * 20))
            assert await two.fetch("SELECT * FROM account WHERE id = ANY($1)", [1, 9]) == [(1, 10, "paid", ["a"])]
            async with two.acquire() as connection, connection.transaction():
                rows = connection.cursor("SELECT id FROM account ORDER BY id", prefetch=2)
                assert [row["id"] async for row in rows] == [1, 2, 3]
            with pytest.raises(TimeoutError):
                await one.execute("SELECT pg_sleep(60)", timeout=0.2)

    asyncio.run(main())
