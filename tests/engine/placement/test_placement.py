"""Tables follow their storage option and the budget, and no transaction notices a move."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.placement import settings
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.monitoring.status import database_status
from exdbsql.schema.dictionary_wire import dictionary_for_client, dictionary_from_wire, dictionary_to_wire


@pytest.fixture(autouse=True)
def small_sizes(monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", StorageSettings(budget=1 << 20, cache=1 << 20))


@pytest.fixture
def database(tmp_path):
    with Database("places", Engine(Dictionary(), memory_limit=3 << 20)) as database:
        database.engine.disk.folder = tmp_path / "tables"
        yield database


@pytest.fixture
def sql(database):
    with database.connect() as connection:
        connection.autocommit = True
        yield connection.execute


def places(database):
    database.engine.placement.wait()
    return {table.name: table.storage for table in database_status(database).tables}


def fill(sql, table, count):
    for first in range(0, count, 500):
        sql(f"INSERT INTO {table} SELECT i, i % 7, md5(i::text) FROM generate_series({first}, {first + 499}) i")


@pytest.mark.sampled
@pytest.mark.rocksdb
def test_the_largest_table_moves_and_grows_beyond_the_limit(database, sql):
    for table, count in (("small", 500), ("large", 15_000)):
        sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, note text UNIQUE)")
        fill(sql, table, count)
    assert places(database) == {"small": "memory", "large": "disk"}
    assert database.engine.memory.used == database.engine.table("small").size
    assert sql("SELECT count(n), max(id) FROM large").fetchall() == [(15_000, 14_999)]
    before = database_status(database).disk
    for _ in range(3):
        assert sql("SELECT n FROM large WHERE id = 7009").fetchall() == [(2,)]
    after = database_status(database).disk
    assert (after.cache_hits - before.cache_hits, after.cache_misses - before.cache_misses) == (2, 1)


@pytest.mark.rocksdb
def test_the_first_rows_of_new_tables_are_reviewed_with_all_tables_only_if_they_are_wide(database, sql, monkeypatch):
    def migrate(names, width):
        for name in names:
            sql(f"CREATE TABLE {name} (note text)")
            sql(f"INSERT INTO {name} VALUES (repeat('x', {width}))")

    visits, stores = [], Engine.stores
    monkeypatch.setattr(Engine, "stores", lambda engine: visits.append(engine) or stores(engine))
    migrate("abcd", 10)
    assert visits.count(database.engine) == 1
    migrate("efgh", 400_000)
    assert list(places(database).values()).count("disk") == 2


def test_ddl_within_the_memory_limit_keeps_the_scan_caches_of_other_tables(database, sql):
    sql("CREATE TABLE t (id int PRIMARY KEY, n int, note text)")
    fill(sql, "t", 1000)
    for _ in range(2):
        sql("SELECT sum(n) FROM t")
    cached = database.engine.memory.scan_bytes
    sql("CREATE TABLE other (id int)")
    assert database.engine.memory.scan_bytes == cached > 0


def test_a_table_that_must_stay_in_memory_meets_the_limit(database, sql):
    sql("CREATE TABLE t (id int, n int, note text) WITH (storage = memory)")
    with pytest.raises(exdbsql.OperationalError) as caught:
        fill(sql, "t", 15_000)
    assert (caught.value.sqlstate, places(database)) == ("53200", {"t": "memory"})


@pytest.mark.parametrize(
    "create",
    [
        "CREATE TABLE t (n int) WITH (fillfactor = 70, storage = disk)",
        "CREATE TABLE t (n int) LOCAL WITH (storage = 'DISK')",
        "CREATE TABLE t (LIKE other) WITH (storage = disk)",
        "CREATE TABLE t WITH (storage = disk) AS SELECT 1 n",
        "CREATE MATERIALIZED VIEW t WITH (storage = disk) AS SELECT 1 n",
    ],
)
def test_the_option_is_kept(database, sql, create):
    sql("CREATE TABLE other (n int)")
    sql(create)
    assert places(database) == {"t": "disk", "other": "memory"}
    assert sql("SELECT reloptions FROM pg_class WHERE relname = 't'").fetchall() == [(None,)]  # for pg_dump
    made = database.engine.dictionary
    copies = [
        dictionary_from_wire(Dictionary, to_wire(made)) for to_wire in (dictionary_to_wire, dictionary_for_client)
    ]
    assert {one.table("t").storage for one in (*copies, exdbsql.load_dictionary(made.to_sql()))} == {"disk"}
    sql("ALTER TABLE t RESET (storage)")
    assert database.engine.dictionary.table("t").storage == "auto"


@pytest.mark.parametrize("text", ["ALTER TABLE t SET (storage = tape)", "CREATE INDEX ON t (n) WITH (storage = disk)"])
def test_a_wrong_option_is_refused(sql, text):
    sql("CREATE TABLE t (n int)")
    with pytest.raises(exdbsql.ProgrammingError, match="storage") as caught:
        sql(text)
    assert caught.value.sqlstate == "22023"


@pytest.mark.sampled
@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
def test_transactions_continue_across_moves(database, sql, key):
    """Writers keep the sum at zero, and readers check it through each kind of read."""
    sql(f"CREATE TABLE t (id int {key}, n int, note text)")
    sql("CREATE UNIQUE INDEX ON t (note)")
    sql("CREATE INDEX ON t (n, id)")
    sql("INSERT INTO t SELECT i, 0, i::text FROM generate_series(0, 699) i")
    stop = threading.Event()

    def write(connection, rng, half):
        for change in (1, -1):
            values = change, str(rng.randrange(350) * 2 + half)
            assert connection.execute("UPDATE t SET n = n + ? WHERE note = ?", values).rowcount == 1

    def read(connection, rng, _):
        source = rng.choice(["t", "(SELECT * FROM t ORDER BY n DESC, id DESC LIMIT 900) s", "t WHERE note >= '0'"])
        assert connection.execute(f"SELECT sum(n), count(DISTINCT id), count(*) FROM {source}").fetchall() == [
            (0, 700, 700)
        ]

    def repeat(work, number):
        rng = Random(number)
        with closing(database.connect()) as connection:
            while not stop.wait(0.001):
                work(connection, rng, number)
                connection.commit()

    interval = sys.getswitchinterval()
    with ThreadPoolExecutor(4) as pool:
        try:
            sys.setswitchinterval(1e-4)
            running = [pool.submit(repeat, work, number) for work in (write, read) for number in (0, 1)]
            for place in ("disk", "memory") * 3:
                sql(f"ALTER TABLE t SET (storage = {place})")
                assert places(database) == {"t": place}
        finally:
            stop.set()
            sys.setswitchinterval(interval)
    assert [one.result() for one in running] == [None] * 4
    database.engine.table("t").check()


def test_a_move_to_memory_leaves_a_snapshot_its_generation(database, sql):
    placement = database.engine.placement
    placement.spill_bytes = 1000
    sql("CREATE TABLE t (id int, n int, note text) WITH (storage = disk)")
    with closing(database.connect()) as reader:
        reader.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        assert reader.execute("SELECT id FROM t").fetchall() == []
        fill(sql, "t", 500)
        list(placement.move_steps(database.engine.table("t"), to_disk=False))
        assert reader.execute("SELECT id FROM t").fetchall() == []
