"""Old snapshots keep the rows that they see, and no others."""

import random

import pytest

from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base import versions
from exdbsql.engine.mvcc.memory import store
from exdbsql.engine.query.dictionary import Dictionary
from tests.sql_scripts import run_script

BEGIN = "BEGIN ISOLATION LEVEL {}; SELECT FROM other"
BODY = "repeat(md5(random()::text), 100)"


@pytest.fixture
def database():
    with Database("thinning", Engine(Dictionary(), memory_limit=2**30)) as opened:
        run_script(
            connect(opened),
            """CREATE TABLE other (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY, state int, body text);
            CREATE INDEX ON t (state); INSERT INTO t SELECT g, g, '' FROM generate_series(1, 40) g""",
        )
        yield opened


def connect(database):
    connection = database.connect()
    connection.autocommit = True
    return connection


@pytest.mark.memory_store
@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
@pytest.mark.parametrize(
    "step",
    [
        f"DELETE FROM t; INSERT INTO t SELECT FIRST + g, g, {BODY} FROM generate_series(1, 20) g",
        f"UPDATE t SET state = state + 100, body = {BODY}",
        f"UPDATE t SET body = {BODY} WHERE id <= FIRST / 100",
    ],
    ids=["queue", "updates", "one more row each time"],
)
def test_an_idle_transaction_keeps_few_rows(database, level, step):
    idle, writer = connect(database), connect(database)
    run_script(idle, BEGIN.format(level))
    for number in range(1, 41):
        run_script(writer, step.replace("FIRST", str(100 * number)))
    storage = database.engine.tables["t"].storage
    preimages = [link[1] for chain in storage._chains.values() for link in versions.links(chain)]
    rows = {id(row) for one in preimages if one for row in (one.values() if type(one) is dict else [one])}
    assert len(rows) <= 120
    assert storage.old_bytes() < 600_000
    assert idle.execute("SELECT * FROM t WHERE state > 0").fetchall() == [(key, key, "") for key in range(1, 41)]


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(10))
def test_readers_of_all_ages_see_their_rows_after_each_thinning(database, monkeypatch, seed):
    monkeypatch.setattr(versions, "THIN_AFTER", 0)
    monkeypatch.setattr(store, "_GONE_STEP", -(10**6))
    draw, writer, readers, seen = random.Random(seed), connect(database), [connect(database) for _ in range(4)], {}
    for step in range(60):
        low, state = draw.randrange(40), draw.randrange(4)
        high = low + draw.choice([0, 3, 30])
        insert = (
            f"INSERT INTO t SELECT g, {state}, '{step}' FROM generate_series({low}, {high}) g ON CONFLICT DO NOTHING"
        )
        change = draw.choice([f"UPDATE t SET state = {state}, body = '{step}'", "DELETE FROM t", None])
        writer.execute(f"{change} WHERE id BETWEEN {low} AND {high}" if change else insert)
        (reader,) = draw.choices(readers, [1, 2, 4, 8])
        if reader not in seen or draw.random() < 0.2 * readers.index(reader):
            seen[reader] = sorted(writer.execute("SELECT * FROM t").fetchall())
            level = draw.choice(["REPEATABLE READ", "SERIALIZABLE"])
            run_script(reader, f"ROLLBACK; {BEGIN.format(level)}")
        rows = seen[reader]
        assert reader.execute("SELECT * FROM t ORDER BY id").fetchall() == rows
        found = reader.execute("SELECT * FROM t WHERE state = ?", (state,)).fetchall()
        assert sorted(found) == [row for row in rows if row[1] == state]
        states = reader.execute("SELECT state FROM t ORDER BY state LIMIT 9").fetchall()
        assert states == sorted(row[1:2] for row in rows)[:9]


@pytest.mark.memory_store
def test_one_new_key_does_not_keep_the_rows_of_a_large_commit(database):
    storage = database.engine.tables["t"].storage
    storage._lengthen_chains(100, {1: None, 2: None}, {1: (1,), 2: (2,)})
    storage._lengthen_chains(101, dict.fromkeys([1, 2, 3, 4]), {1: (10,), 2: (20,), 3: (3,)})
    assert storage._chains[3][1] == storage._chains[4][1] == {3: (3,)}
    assert [versions.row_at(key, storage._chains[key], None, 100) for key in range(1, 5)] == [(10,), (20,), (3,), None]


@pytest.mark.memory_store
@pytest.mark.parametrize(
    ("step", "least"),
    [(f"UPDATE t SET body = {BODY}", 40 * 3200), ("UPDATE t SET id = -id", 40 * 100), ("TRUNCATE t; FILL", 40 * 3200)],
)
def test_all_that_a_snapshot_keeps_is_counted(database, step, least):
    idle, writer = connect(database), connect(database)
    writer.execute("CREATE INDEX ON t (body) WHERE state > 0")
    run_script(idle, BEGIN.format("REPEATABLE READ"))
    for _ in range(20):
        run_script(writer, step.replace("FILL", f"INSERT INTO t SELECT g, g, {BODY} FROM generate_series(1, 40) g"))
    assert 18 * least < database.engine.pruner.old_bytes() < 80 * least
