"""Waiting row locks and locking clauses, embedded and over the network."""

import asyncio
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.schema.isolation.lock_modes import EXCLUSIVE
from waiting import DEADLINE_S, eventually

SETTINGS = ("SET row_locks = wait", "SET default_transaction_isolation = 'read committed'")
INCREMENT = "UPDATE c SET n = n + 1 WHERE id = 1 RETURNING n"


@pytest.fixture(autouse=True)
def table(database):
    with database.connect() as con:
        con.execute("CREATE TABLE c (id integer PRIMARY KEY, n integer, tag text UNIQUE)")
        con.execute("INSERT INTO c VALUES (1, 0), (2, 0), (3, 0)")
        con.commit()


def waiting(con):
    for setting in SETTINGS:
        con.execute(setting)
    con.commit()
    return con


@pytest.fixture
def one(connect):
    return waiting(connect())


@pytest.fixture
def two(connect):
    return waiting(connect())


@pytest.fixture
def blocked(database, query):
    """Start a statement that must wait. Returns a function that gives its rows."""
    pool = ThreadPoolExecutor()

    def start(con, sql):
        future = pool.submit(query, con, sql)
        eventually(lambda: future.done() or not all(lock.granted for lock in database.locks.listing()), "it waits")
        assert not future.done(), future.result()
        return lambda: future.result(DEADLINE_S)

    yield start
    pool.shutdown(wait=False)


def row_locks(database):
    return [lock for lock in database.locks.listing() if lock.space[0] == "row"]


def state_of(call, *arguments):
    with pytest.raises(exdbsql.Error) as caught:
        call(*arguments)
    return caught.value.sqlstate


@pytest.mark.parametrize(
    ("first", "second", "rows"),
    [
        (INCREMENT, INCREMENT, [(2,)]),
        (INCREMENT, "SELECT n FROM c WHERE id = 1 FOR UPDATE", [(1,)]),
        (INCREMENT, "SELECT n FROM c WHERE id = 1 FOR SHARE", [(1,)]),
        (INCREMENT, "SELECT id FROM c WHERE n = 0 ORDER BY id LIMIT 1 FOR UPDATE", [(2,)]),
        ("SELECT * FROM c FOR SHARE", INCREMENT, [(1,)]),
        ("SELECT count(*) FROM (SELECT 1 FROM c FOR UPDATE) s", INCREMENT, [(1,)]),
        ("SELECT 1 FROM c o WHERE EXISTS (SELECT 1 FROM c WHERE id = o.id FOR UPDATE)", INCREMENT, [(1,)]),
        ("DELETE FROM c", INCREMENT, []),
        (
            "INSERT INTO c VALUES (4, 7, 'x')",
            "INSERT INTO c VALUES (5, 0, 'x') ON CONFLICT (tag) DO UPDATE SET n = c.n + 1 RETURNING id, n",
            [(4, 8)],
        ),
    ],
)
def test_a_statement_waits_and_sees_the_commit(database, one, two, blocked, first, second, rows):
    one.execute(first)
    result = blocked(two, second)
    one.commit()
    assert result() == rows
    two.commit()
    assert database.locks.listing() == []


def test_a_duplicate_key_fails_in_its_statement(one, two, blocked):
    one.execute("INSERT INTO c VALUES (4)")
    result = blocked(two, "INSERT INTO c VALUES (4) RETURNING id")
    one.commit()
    assert state_of(result) == "23505"


@pytest.mark.parametrize("rows", ["(1)", "(1), (2)"])
@pytest.mark.parametrize("action", ["DO NOTHING", "(id) DO NOTHING", "(id) DO UPDATE SET n = 1"])
def test_on_conflict_cannot_see_a_newer_primary_key(one, two, blocked, rows, action):
    one.execute("CREATE TABLE keyed (id integer PRIMARY KEY, n integer)")
    one.commit()
    one.execute("INSERT INTO keyed VALUES (1)")
    two.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    result = blocked(two, f"INSERT INTO keyed VALUES {rows} ON CONFLICT {action} RETURNING id")
    one.commit()
    assert state_of(result) == "40001"


def test_repeatable_read_fails_after_the_wait(one, two, blocked):
    one.execute(INCREMENT)
    two.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    result = blocked(two, INCREMENT)
    one.commit()
    assert state_of(result) == "40001"


@pytest.mark.parametrize(
    "end",
    [
        lambda con: con.rollback(),
        lambda con: con.close(),
        lambda con: con.execute("ROLLBACK TO s"),
        lambda con: state_of(con.execute, "SELECT 1 / 0"),
    ],
    ids=["rollback", "close", "savepoint", "error"],
)
def test_locks_are_released(one, two, blocked, end):
    one.execute("SAVEPOINT s")
    one.execute(INCREMENT)
    result = blocked(two, INCREMENT)
    end(one)
    assert result() == [(1,)]


def test_a_deadlock_aborts_one_transaction(one, two, blocked):
    for con in (one, two):
        con.execute("SELECT * FROM c FOR SHARE")
    result = blocked(one, INCREMENT)
    assert state_of(two.execute, INCREMENT) == "40P01"
    assert result() == [(1,)]
    one.commit()


@pytest.mark.parametrize(("setting", "state"), [("lock_timeout", "55P03"), ("statement_timeout", "57014")])
def test_a_timeout_ends_the_wait(database, one, two, setting, state):
    one.execute(INCREMENT)
    two.execute(f"SET {setting} = 20")
    assert state_of(two.execute, INCREMENT) == state
    assert len(row_locks(database)) == 1


def test_a_cancellation_ends_the_wait(one, two, blocked):
    one.execute(INCREMENT)
    result = blocked(two, INCREMENT)
    two.cancel()
    assert state_of(result) == "57014"


def test_an_optimistic_commit_cannot_overtake_a_lock(database, query):
    one, other = waiting(database.connect()), database.connect()
    one.execute(INCREMENT)
    assert query(other, INCREMENT) == [(1,)]
    assert state_of(other.commit) == "40001"
    one.commit()


def test_optimistic_for_share_is_validated_at_commit(connect):
    reader, writer = connect(), connect()
    reader.execute("SELECT * FROM c WHERE id = 1 FOR SHARE")
    writer.execute(INCREMENT)
    writer.commit()
    reader.execute("INSERT INTO c VALUES (9)")
    assert state_of(reader.commit) == "40001"


NEXT = "SELECT id FROM c WHERE n = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"


@pytest.mark.parametrize(
    "take",
    [
        f"UPDATE c SET n = 1 WHERE id = ({NEXT}) RETURNING id",
        f"DELETE FROM c WHERE id IN ({NEXT}) RETURNING id",
        f"UPDATE c SET n = 1 WHERE id = ANY (ARRAY({NEXT})) RETURNING id",
        f"WITH next AS ({NEXT}) UPDATE c SET n = 1 FROM next WHERE c.id = next.id RETURNING c.id",
        f"WITH gone AS (DELETE FROM c USING ({NEXT}) s WHERE c.id = s.id RETURNING c.id) SELECT * FROM gone",
    ],
)
def test_skip_locked_in_subqueries(database, query, take):
    workers = [database.connect() for _ in range(4)]
    assert [query(con, take) for con in workers] == [[(1,)], [(2,)], [(3,)], []]
    for con in workers:
        con.commit()
    assert query(workers[0], "SELECT id FROM c WHERE n = 0") == []


def test_a_session_lock_lasts_until_the_session_ends(database):
    first, second = database.open_session(), database.open_session()
    assert first.block.locks.acquire_for_session(("test",), 1, EXCLUSIVE)
    first.rollback()
    assert not second.block.locks.acquire(("test",), [1], EXCLUSIVE, waits=False)
    first.close()
    assert second.block.locks.acquire(("test",), [1], EXCLUSIVE, waits=False)


def test_waits_do_not_block_the_event_loop(database):
    async def work():
        con, seen = database.connect_async(), []
        for setting in SETTINGS:
            await con.execute(setting)
        await con.commit()
        for _ in range(10):
            seen += await (await con.execute(INCREMENT)).fetchone()
            await asyncio.sleep(0)
            await con.commit()
        await con.close()
        return seen

    async def main():
        return await asyncio.gather(*(work() for _ in range(4)))

    assert sorted(n for seen in asyncio.run(main()) for n in seen) == list(range(1, 41))


def test_a_killed_client_loses_its_held_and_awaited_locks(database, service):
    holder = waiting(database.connect())
    holder.execute(INCREMENT)
    program = "import exdbsql, sys; con = exdbsql.connect(sys.argv[1]); [*map(con.execute, sys.argv[2:])]"
    statements = [*SETTINGS, "DELETE FROM c WHERE id = 2", INCREMENT]
    with subprocess.Popen([sys.executable, "-c", program, f"exdb://{service.address}/", *statements]) as client:
        try:
            eventually(lambda: len(row_locks(database)) == 3, "the client waits")
        finally:
            client.kill()
    eventually(lambda: len(row_locks(database)) == 1, "its locks are gone")


def test_equal_rows_without_a_primary_key_are_locked_separately(one, two, query):
    one.execute("CREATE TABLE heap AS SELECT 1 AS x FROM c")
    one.commit()
    assert query(one, "SELECT * FROM heap LIMIT 1 FOR UPDATE") == [(1,)]
    assert query(two, "SELECT heap.*, n FROM c JOIN heap ON x = id FOR UPDATE OF heap SKIP LOCKED") == [(1, 0)] * 2


def test_an_optimistic_commit_respects_a_locked_unique_value(database):
    one, other = waiting(database.connect()), database.connect()
    one.execute("INSERT INTO c VALUES (4, 0, 'x')")
    other.execute("INSERT INTO c VALUES (5, 0, 'x')")
    assert state_of(other.commit) == "40001"
    one.commit()


LEDGER = "INSERT INTO ledger SELECT nextval('revs') FROM locked RETURNING rev"
LOCKED_ENTRY = f"WITH locked AS (SELECT FROM c WHERE id = 1 FOR UPDATE) {LEDGER}"
UPDATED_ENTRY = f"WITH locked AS ({INCREMENT}) {LEDGER}"
REVISE = "UPDATE c SET n = nextval('revs') WHERE id = 1 RETURNING n"
UPSERT = "INSERT INTO c VALUES (1) ON CONFLICT (id) DO UPDATE SET n = nextval('revs') RETURNING n"


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("first", "second", "level"),
    [
        (REVISE, REVISE, "READ COMMITTED"),
        (REVISE, "SELECT revise()", "READ COMMITTED"),
        (UPSERT, UPSERT, "READ COMMITTED"),
        (UPDATED_ENTRY, UPDATED_ENTRY, "READ COMMITTED"),
        (LOCKED_ENTRY, UPDATED_ENTRY, "READ COMMITTED"),
        (LOCKED_ENTRY, LOCKED_ENTRY, "READ COMMITTED"),
        (LOCKED_ENTRY, LOCKED_ENTRY, "REPEATABLE READ"),
    ],
)
def test_a_waiter_stores_a_later_sequence_value(one, two, blocked, query, first, second, level):
    one.execute("CREATE SEQUENCE revs")
    one.execute("CREATE TABLE ledger (rev bigint PRIMARY KEY)")
    one.execute(f"CREATE FUNCTION revise() RETURNS int LANGUAGE sql AS $${REVISE}$$")
    one.commit()
    one.execute("SELECT FROM c WHERE id = 1 FOR UPDATE")
    two.execute(f"BEGIN ISOLATION LEVEL {level}")
    later = blocked(two, second)
    earlier = query(one, first)
    one.commit()
    assert later() > earlier


@pytest.mark.parametrize(
    ("meanwhile", "actions"),
    [
        ("UPDATE c SET n = 5 WHERE id < 3", [("DELETE", 2, 5), ("UPDATE", 1, 6)]),
        ("DELETE FROM c WHERE id < 3", [("INSERT", 9, 9)]),
        ("UPDATE c SET tag = 'apart' WHERE id = 1", [("DELETE", 1, 0), ("DELETE", 2, 0), ("INSERT", 9, 9)]),
    ],
)
def test_merge_chooses_actions_for_both_sides_after_a_wait(one, two, blocked, meanwhile, actions):
    one.execute(meanwhile)
    merged = blocked(
        two,
        "MERGE INTO c USING (VALUES (1)) s (i) ON id = i AND tag IS NULL WHEN MATCHED THEN UPDATE SET n = n + 1 "
        "WHEN NOT MATCHED THEN INSERT VALUES (9, 9) WHEN NOT MATCHED BY SOURCE AND id < 3 THEN DELETE "
        "RETURNING merge_action(), id, n",
    )
    one.commit()
    assert sorted(merged()) == actions


def test_an_upsert_that_sets_a_key_excludes_key_share(one, two, blocked, query):
    upsert, share = "INSERT INTO c VALUES (1) ON CONFLICT (id) DO UPDATE SET id = ", "SELECT id FROM c FOR KEY SHARE"
    one.execute(upsert + "excluded.id")
    assert len(query(two, share + " NOWAIT")) == 3
    two.rollback()
    one.execute(upsert + "1")
    shared = blocked(two, share)
    one.commit()
    assert len(shared()) == 3


def test_vacuum_waits_for_a_table_unless_it_skips_it(one, two):
    two.autocommit = True
    two.execute("SET lock_timeout = 10")
    one.execute("LOCK c IN SHARE MODE")
    two.execute("VACUUM (ANALYZE, SKIP_LOCKED) c")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        two.execute("ANALYZE (SKIP_LOCKED off) c")
    one.commit()
    two.execute("BEGIN")
    two.execute("ANALYZE c")
    one.execute("LOCK c NOWAIT")
