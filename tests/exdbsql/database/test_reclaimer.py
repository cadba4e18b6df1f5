"""Discarded rows and indexes are freed without a further statement, and without the collector's own runs."""

import gc
from weakref import WeakSet, ref

import psycopg
import pytest

from exdbsql import ConflictError
from exdbsql.database import reclaimer
from exdbsql.engine.ddl import truncation
from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.replication.replicated_state import export_replicated
from exdbsql.schema.memory.lazy_free import LazyFree
from exdbsql.schema.types.codec import unpack
from waiting import eventually

ROWS = 300
LOAD = f"INSERT INTO big SELECT n, n % 7, 'row ' || n FROM generate_series(1, {ROWS}) n"
COLUMNS = "(id integer PRIMARY KEY, g integer, s text)"
USES = [
    "SELECT count(*) FROM big WHERE g = 3",
    "SELECT s FROM big WHERE id = 1",
    "UPDATE big SET g = g + 1 WHERE id = 2",
    "EXPLAIN SELECT * FROM big",
    "SELECT count(*) FROM pg_class",
]


@pytest.fixture(autouse=True)
def made(monkeypatch):
    """The `LazyFree` objects that exist. Every table and index has one."""
    found, initialize = WeakSet(), LazyFree.__init__

    def record(self, *arguments):
        initialize(self, *arguments)
        found.add(self)

    monkeypatch.setattr(LazyFree, "__init__", record)
    monkeypatch.setattr(reclaimer, "WORTH_BYTES", 1000)
    monkeypatch.setattr(reclaimer, "_POLL_S", 0.01)
    thresholds = gc.get_threshold()
    gc.set_threshold(0)
    yield found
    gc.set_threshold(*thresholds)


def strays(made, *databases):
    """The `LazyFree` objects with contents that no table of the databases has."""
    live = {one for database in databases for store in database.engine.tables.values() for one in store.lazy_frees()}
    found = (reference() for reference in made.data.copy())
    return sum(
        bool(getattr(one._contents, "buckets", one._contents)) for one in found if one is not None and one not in live
    )


@pytest.fixture
def client(service):
    """Opens connections that prepare every statement."""
    opened = []

    def connect():
        address = f"host=127.0.0.1 port={service.address.port} user=exdb dbname=test"
        opened.append(psycopg.connect(address, autocommit=True, prepare_threshold=0))
        return opened[-1]

    yield connect
    for one in opened:
        one.close()


def load(con, kind=""):
    for sql in (f"CREATE {kind} TABLE big {COLUMNS}", "CREATE INDEX by_g ON big (g)", LOAD):
        con.execute(sql)


def use(con):
    for sql in USES * 2:
        con.execute(sql)


@pytest.mark.slow
@pytest.mark.parametrize(
    "statements",
    [
        "DROP TABLE big",
        "DROP INDEX by_g",
        "DROP SCHEMA public CASCADE",
        "ALTER TABLE big ALTER g TYPE bigint",
        "ALTER TABLE big DROP COLUMN s",
        "ALTER TABLE big RENAME TO other; DROP TABLE other",
        "BEGIN; DROP TABLE big; COMMIT",
        "BEGIN; ALTER TABLE big ALTER g TYPE text; SELECT count(*) FROM big; COMMIT",
        "BEGIN; ALTER TABLE big ALTER g TYPE text; SELECT count(*) FROM big; ROLLBACK",
        "BEGIN; SAVEPOINT a; ALTER TABLE big ALTER g TYPE text; SELECT count(*) FROM big; ROLLBACK TO a",
        "BEGIN; CREATE UNIQUE INDEX ON big (s); SELECT id FROM big WHERE s = 'a'; ROLLBACK",
        "CREATE MATERIALIZED VIEW m AS SELECT * FROM big; SELECT count(*) FROM m; REFRESH MATERIALIZED VIEW m",
        "CREATE TABLE child (id integer REFERENCES big); INSERT INTO child VALUES (1); DROP TABLE big CASCADE",
        "CREATE TEMP TABLE c AS SELECT * FROM big; SELECT count(*) FROM c; DROP TABLE c",
        "CREATE TEMP TABLE c AS SELECT * FROM big; SELECT count(*) FROM c; DISCARD TEMP",
    ],
)
def test_storage_is_freed_beside_idle_sessions_with_prepared_statements(database, client, made, statements):
    owner, idle = client(), [client() for _ in range(4)]
    load(owner)
    idle[1].execute("CREATE TEMP TABLE private (a integer)")
    idle[2].execute("SET DateStyle = 'German'")
    idle[3].execute("SET search_path = public, other")
    for con in (owner, *idle):
        use(con)
    for sql in statements.split("; "):
        owner.execute(sql)
    while database.engine.pruner.converting:
        database.engine.begin().rollback()
    eventually(lambda: not strays(made, database))


def test_a_prepared_statement_reads_the_successor_of_a_freed_table(database, client, made):
    owner, idle = client(), client()
    load(owner)
    assert idle.execute("SELECT count(*) FROM big").fetchone() == (ROWS,)
    owner.execute("DROP TABLE big")
    eventually(lambda: not strays(made, database))
    owner.execute(f"CREATE TABLE big {COLUMNS}")
    assert idle.execute("SELECT count(*) FROM big").fetchone() == (0,)


def test_the_rows_of_a_rolled_back_table_are_freed(client):
    con = client()
    con.execute("BEGIN")
    load(con)
    use(con)
    con.execute("ROLLBACK")
    eventually(lambda: not any(type(one) is Overlay and len(one.writes) == ROWS for one in gc.get_objects()))


def test_temporary_tables_are_freed_with_their_session(database, con, made):
    con.autocommit = True
    load(con, "TEMP")
    use(con)
    assert strays(made, database)
    con.close()
    eventually(lambda: not strays(made, database))


def test_a_dropped_database_is_freed(database, made):
    admin = database.connect()
    admin.autocommit = True
    admin.execute("CREATE DATABASE other")
    con = database.connect("other")
    con.autocommit = True
    load(con)
    use(con)
    con.close()
    admin.execute("DROP DATABASE other")
    eventually(lambda: not strays(made, database))


def test_every_node_frees_the_rows_and_their_certification_history(nodes, made):
    connections = [node.connect() for node in nodes]
    for con in connections:
        con.autocommit = True
    load(connections[0])
    connections[0].execute("CREATE TABLE kept AS SELECT * FROM big WHERE id <= 100")
    for con in connections:
        use(con)
    connections[0].execute("DROP TABLE big")
    eventually(lambda: not strays(made, *nodes))
    for node in nodes:
        assert {entry[2] for entry in node.engine.certification.entries} == {node.engine.table("kept").definition.id}


def test_a_rewritten_table_keeps_its_certification_history(nodes):
    con = nodes[0].connect()
    con.autocommit = True
    load(con)
    con.execute("ALTER TABLE big ALTER g TYPE text")
    for node in nodes:
        assert ROWS in [len(entry[4]) for entry in node.engine.certification.entries]


def test_a_snapshot_from_another_node_frees_the_tables_that_it_lacks(nodes, made):
    con = nodes[0].connect()
    con.autocommit = True
    engine = nodes[0].engine
    without = engine.dictionary
    load(con)
    use(con)
    with engine.commit_lock:
        adopt(engine, without, rows=lambda: engine.publish([], engine.head[1]))
    eventually(lambda: not strays(made, *nodes))


def test_a_streamed_result_reads_a_dropped_table_to_its_end(database, client, made):
    owner, reader = client(), client()
    load(owner)
    rows = reader.cursor().stream("SELECT a.id, repeat(b.s, 100) FROM big a, big b WHERE b.id <= 100")
    next(rows)
    other = database.connect()
    other.autocommit = True
    other.execute("DROP TABLE big")
    gc.collect()
    assert sum(1 for _ in rows) == ROWS * 100 - 1
    eventually(lambda: not strays(made, database))


def test_a_table_is_freed_when_its_last_reader_ends(database, made, monkeypatch):
    monkeypatch.setattr(reclaimer, "_POLLS_BEFORE_COLLECTIONS", (0,))
    collected, collect = [], reclaimer.Reclaimer.collect
    monkeypatch.setattr(reclaimer.Reclaimer, "collect", lambda self: collect(self) and not collected.append(self))
    con = database.connect()
    con.autocommit = True
    load(con)
    reader, store = database.engine.begin(), database.engine.table("big")
    con.execute("DROP TABLE big")
    eventually(lambda: collected)
    assert reader.count(store) == ROWS
    del store
    reader.end()
    eventually(lambda: not strays(made, database))


@pytest.fixture(params=["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def owner(request, database, monkeypatch):
    """A connection with the loaded table, in a database that runs no collection."""
    monkeypatch.setattr(reclaimer, "collect_all", lambda since: None)
    monkeypatch.setattr(truncation, "FEW_ROWS", 1)
    con = database.connect()
    con.autocommit = True
    con.execute(f"CREATE TABLE big {COLUMNS} WITH (storage = {request.param})")
    con.execute("CREATE INDEX by_g ON big (g)")
    con.execute(LOAD)
    use(con)
    return con


def storage_of(database):
    """Return a test of whether the table's present store and index entries have been freed."""
    table = database.engine.table("big")
    parts = [ref(one) for one in (table.storage, *table.lazy_frees())]
    parts += [ref(table.storage._contents)] if table.is_on_disk else []
    return lambda: all(part() is None for part in parts)


@pytest.mark.parametrize("ddl", ["DROP TABLE big", "TRUNCATE big", "ALTER TABLE big ALTER g TYPE text"])
def test_a_table_is_freed_without_a_collection(database, owner, ddl):
    is_freed = storage_of(database)
    owner.execute(ddl)
    eventually(is_freed)


def test_a_successor_keeps_what_it_has_inherited_from_a_freed_table(database, owner):
    old = ref(database.engine.table("big").storage)
    owner.execute("ALTER TABLE big ADD n int DEFAULT 2")
    while database.engine.pruner.converting:
        database.engine.begin().rollback()
    eventually(lambda: old() is None)
    assert owner.execute("SELECT sum(n) FROM big WHERE g = 0").fetchone() == (2 * (ROWS // 7),)
    database.engine.table("big").check()


def await_polls(monkeypatch):
    polls, is_over = [], reclaimer._GracePeriod.is_over
    monkeypatch.setattr(reclaimer._GracePeriod, "is_over", lambda self: polls.append(1) or is_over(self))
    eventually(lambda: len(polls) > 1)


def test_an_old_snapshot_and_its_import_keep_a_truncated_table(database, owner, monkeypatch):
    is_freed, first, second = storage_of(database), database.connect(), database.connect()
    (snapshot,) = first.execute("SELECT pg_export_snapshot()").fetchone()
    owner.execute("TRUNCATE big")
    await_polls(monkeypatch)
    second.execute(f"SET TRANSACTION SNAPSHOT '{snapshot}'")
    first.commit()
    await_polls(monkeypatch)
    assert second.execute("SELECT count(s) FROM big").fetchone() == (ROWS,)
    second.commit()
    eventually(is_freed)


def test_an_open_cursor_keeps_a_dropped_table(database, owner, monkeypatch):
    is_freed, reader = storage_of(database), database.connect()
    reader.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
    reader.execute("DECLARE c CURSOR FOR SELECT id FROM big WHERE random() < 2")
    reader.execute("FETCH 1 FROM c")
    owner.execute("DROP TABLE big")
    await_polls(monkeypatch)
    assert len(reader.execute("FETCH ALL FROM c").fetchall()) == ROWS - 1
    reader.rollback()
    eventually(is_freed)


def test_a_late_reader_never_takes_a_freed_table_for_an_empty_one(database, owner):
    for index in ("(g, id)", "(s)", "USING gin ((ARRAY[id]))"):
        owner.execute(f"CREATE INDEX ON big {index}")
    queries = [
        "SELECT s FROM big WHERE id = 1",
        "SELECT s FROM big WHERE id IN (1, 2)",
        "SELECT id FROM big WHERE s = 'row 1'",
        "SELECT count(*) FROM big WHERE s = 'row 1'",
        "SELECT s FROM big WHERE id > 5 ORDER BY id LIMIT 3",
        "SELECT s FROM big WHERE g = 1 ORDER BY id LIMIT 3",
        "SELECT b.s FROM big a JOIN big b ON b.id = a.g WHERE a.id = 1",
        "SELECT s FROM big WHERE ARRAY[id] @> '{1}'",
        "SELECT sum(g) FROM big",
        "SELECT count(*) FROM big",
    ]
    assert all(owner.execute(sql).fetchall() for sql in queries * 3)
    plans, is_freed = list(map(database.statements.prepare, queries)), storage_of(database)
    owner.execute("DROP TABLE big")
    eventually(is_freed)
    late = database.engine.begin()
    for plan in plans:
        assert plan.read is None or plan.read(plan.literals, None, late.snapshot, (), late.given_values) is None
        with pytest.raises(ConflictError):
            plan.run(late, plan.literals)
    late.end()


@pytest.mark.parametrize("kind", ["LOCAL", "DISTRIBUTED"])
def test_a_node_can_still_save_the_rows_of_its_own_dropped_table(nodes, kind):
    con = nodes[0].connect()
    con.autocommit = True
    load(con, kind)
    con.execute("CREATE TABLE shared AS SELECT * FROM big")
    own, shared = map(nodes[0].engine.table, ("big", "shared"))
    con.execute("DROP TABLE big, shared")
    eventually(lambda: not shared.count())
    with nodes[0].engine.commit_lock:
        assert len(own.rows_at()) == ROWS


@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def test_a_snapshot_in_transfer_keeps_the_rows_and_the_certification_history_of_a_freed_table(nodes, storage):
    con, engine = nodes[0].connect(), nodes[0].engine
    con.autocommit = True
    con.execute(f"CREATE TABLE big {COLUMNS} WITH (storage = {storage})")
    con.execute(LOAD)
    con.execute("CREATE SEQUENCE numbers")
    con.execute("SELECT nextval('numbers')")  # Its chunk follows the rows.
    table, expected = engine.table("big"), list(map(unpack, export_replicated(engine, 100)))
    chunks, sent = map(unpack, export_replicated(engine, 100)), []
    while engine.snapshots.holders:
        sent.append(next(chunks))
    con.execute("DROP TABLE big")
    eventually(lambda: not table.count())
    sent += chunks
    for kind in ("rows", "memory"):
        assert [one for one in sent if one[0] == kind] == [one for one in expected if one[0] == kind] != []
