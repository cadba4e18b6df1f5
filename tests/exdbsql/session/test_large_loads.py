"""Loads that spill: their memory, their conflicts, and their commit across checkpoints, kills and interrupts."""

import gc
import tracemalloc
from contextlib import ExitStack
from itertools import count

import pytest

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.disk.sorted_files import SortedFiles
from exdbsql.engine.mvcc.spill import spilled_writes
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import StagedBatch
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.large import spilling

from ..real_nodes import nodes

TABLE = "TABLE t (id int PRIMARY KEY, u int UNIQUE, p int DEFAULT 1 REFERENCES p, s text)"
ROWS = "SELECT g, -g AS u, 1 AS p, lpad(g::text, 100) FROM generate_series({}, {}) g"
INSERT = f"INSERT INTO t {ROWS}"
TRIGGERS = """CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER a BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f();
CREATE TRIGGER b AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()"""
PARTITIONS = """DROP TABLE t;
CREATE TABLE t (id int PRIMARY KEY, u int, p int DEFAULT 1 REFERENCES p, s text) PARTITION BY HASH (id);
CREATE TABLE t0 PARTITION OF t (UNIQUE (u)) FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE t1 (s text, p int, u int, id int NOT NULL);
ALTER TABLE t ATTACH PARTITION t1 FOR VALUES WITH (MODULUS 2, REMAINDER 1)"""


@pytest.fixture
def open_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=1 << 20, spill=30_000))
    monkeypatch.setattr(spilling, "BULK_BYTES", 30_000)
    monkeypatch.setattr(spilling, "MOST_KEYS", 100)
    monkeypatch.setattr(spilled_writes, "PART_BYTES", 20_000)
    with ExitStack() as stack:

        def connect(name="db"):
            connection = exdbsql.connect(tmp_path / name)
            stack.callback(lambda: connection.closed or connection.close())
            connection.autocommit = True
            return connection

        yield connect


@pytest.fixture
def con(open_folder):
    connection = open_folder()
    run(connection, f"CREATE TABLE p (id int PRIMARY KEY);\nINSERT INTO p VALUES (1), (2);\nCREATE {TABLE}")
    return connection


def run(connection, script):
    for sql in script.split(";\n"):
        connection.execute(sql)


def counts(connection):
    """The number of rows by the counter, by a scan and by an index."""
    queries = ("t", "t WHERE s <> ''", "(SELECT u FROM t ORDER BY u LIMIT 100000) AS ordered")
    return {connection.execute(f"SELECT count(*) FROM {one}").fetchone()[0] for one in queries}


def copy(connection, first, last):
    with connection.cursor().copy("COPY t (id, u, s) FROM STDIN") as stream:
        for start in range(first, last + 1, 100):
            stream.write("".join(f"{at}\t{-at}\t{at:100}\n" for at in range(start, min(start + 100, last + 1))))


def insert(connection, first, last):
    connection.execute(INSERT.format(first, last))


def insert_often(connection, first, last):
    for at in range(first, last, 5):
        connection.execute(INSERT.format("$1::int", "$1::int + 4"), (at,))


def create_as(connection, first, last):
    connection.execute(f"CREATE TABLE t{first} AS {ROWS.format(first, last)}")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("setup", "begin", "load"),
    [
        ("SET row_locks = wait", "BEGIN;\nTRUNCATE t", copy),
        (TRIGGERS, "BEGIN ISOLATION LEVEL SERIALIZABLE", copy),
        ("SET row_locks = wait;\nALTER TABLE t ADD FOREIGN KEY (p) REFERENCES t", "BEGIN", insert),
        ("SET row_locks = optimistic", "BEGIN;\nSAVEPOINT a", insert_often),
        ("SELECT 1", "BEGIN", create_as),
        (PARTITIONS, "BEGIN", copy),
    ],
    ids=["truncated", "triggers", "self-reference", "statements", "create as", "partitions"],
)
def test_memory_does_not_grow_with_the_rows(con, monkeypatch, setup, begin, load):
    monkeypatch.setattr(spilled_writes, "_PART_ROWS", 200)
    monkeypatch.setattr("exdbsql.engine.mvcc.encoding.key_sample._MOST_KEYS", 64)
    monkeypatch.setattr("exdbsql.engine.durability.checkpoints.Checkpoints.is_due", False)
    run(con, setup)
    peaks, leaves = [], 2 if setup == PARTITIONS else 1
    for first, last in ((1, 1100), (1101, 2600), (2601, 7100)):
        gc.collect()
        tracemalloc.start()
        try:
            run(con, begin)
            load(con, first * leaves, last * leaves)
            con.execute("COMMIT")
            peaks.append(tracemalloc.get_traced_memory()[1])
        finally:
            tracemalloc.stop()
    assert peaks[2] - peaks[1] < 3000 * 50


def test_an_error_names_its_line_and_loads_nothing(con):
    insert(con, 700, 700)
    with pytest.raises(exdbsql.IntegrityError) as caught:
        copy(con, 1, 900)
    assert caught.value.context.startswith("COPY t, line 700:")
    assert counts(con) == {1}


def test_a_load_into_partitions_checks_its_spilled_rows(con):
    run(con, PARTITIONS)
    with pytest.raises(exdbsql.IntegrityError, match="foreign key"):
        con.execute(INSERT.format(1, 3000).replace("1 AS p", "CASE g WHEN 3 THEN 3 ELSE 1 END"))
    insert(con, 700, 700)
    with pytest.raises(exdbsql.IntegrityError) as caught:
        copy(con, 1, 900)
    assert caught.value.context.startswith("COPY t, line 700:")
    copy(con, 701, 1599)
    assert counts(con) == {900}


def test_an_older_snapshot_sees_no_load(con, open_folder):
    reader = open_folder()
    for before in (0, 600):
        run(reader, "BEGIN ISOLATION LEVEL REPEATABLE READ;\nTABLE p")
        insert(con, before + 1, before + 600)
        assert counts(reader) == {before}
        reader.execute("COMMIT")
        assert counts(reader) == {before + 600}


@pytest.mark.sampled
@pytest.mark.parametrize("load_wins", [False, True])
@pytest.mark.parametrize(
    "rival", ["INSERT INTO t VALUES (599, 0, 2, 's')", "INSERT INTO t VALUES (0, -599, 2, 's')", "DELETE FROM p"]
)
def test_only_the_first_of_two_colliding_commits_succeeds(con, open_folder, load_wins, rival):
    other = open_folder()
    for connection, sql in ((con, INSERT.format(1, 600)), (other, rival)):
        run(connection, f"SET row_locks = optimistic;\nBEGIN ISOLATION LEVEL REPEATABLE READ;\n{sql}")
    winner, loser = (con, other) if load_wins else (other, con)
    winner.execute("COMMIT")
    with pytest.raises(exdbsql.Error) as caught:
        run(loser, "SELECT 1;\nCOMMIT")
    assert caught.value.sqlstate in ("40001", "23505", "23503")
    assert counts(winner) == {600 if load_wins else int(rival.startswith("INSERT"))}


@pytest.mark.parametrize("values", ["599, 0", "0, -599"])
def test_a_load_delays_new_keys_but_no_updates(con, open_folder, values):
    other = open_folder()
    insert(con, 700, 700)
    run(con, f"SET row_locks = wait;\nBEGIN ISOLATION LEVEL READ COMMITTED;\n{INSERT.format(1, 600)}")
    run(other, "SET row_locks = wait;\nSET lock_timeout = 20;\nUPDATE t SET s = 's'")
    with pytest.raises(exdbsql.Error) as caught:
        other.execute(f"INSERT INTO t VALUES ({values}, 1, 's')")
    assert caught.value.sqlstate == "55P03"
    run(con, "SELECT 1;\nCOMMIT")
    assert counts(other) == {601}


def test_very_many_referenced_rows_are_locked_as_a_whole(con, open_folder):
    run(con, "INSERT INTO p SELECT generate_series(3, 900);\nSET row_locks = wait;\nBEGIN")
    con.execute("INSERT INTO t SELECT g, g, g FROM generate_series(1, 800) g")
    other = open_folder()
    run(other, "SET row_locks = wait;\nSET lock_timeout = 20;\nSELECT FROM p FOR NO KEY UPDATE")
    for key in (800, 900):
        with pytest.raises(exdbsql.Error) as caught:
            other.execute(f"DELETE FROM p WHERE id = {key}")
        assert caught.value.sqlstate == "55P03"
    con.execute("COMMIT")
    assert other.execute("DELETE FROM p WHERE id = 900").rowcount == 1


@pytest.mark.sampled
@pytest.mark.parametrize("checkpoints", [False, True])
@pytest.mark.parametrize("ddl", ["SELECT 1", f"DROP TABLE t;\nCREATE {TABLE}"], ids=["filled", "new"])
def test_a_kill_leaves_all_rows_or_none(con, open_folder, tmp_path, monkeypatch, checkpoints, ddl):
    insert(con, 1000, 1000)
    parts, calls = SpilledWrites.parts, count()

    def keep_files(name):
        copy_at_one_moment(tmp_path / "db", tmp_path / name)

    def observed(writes):
        for part in parts(writes):
            if next(calls) == 2:
                keep_files("during")
                if checkpoints:
                    con._session.coordination.database.storage.write_checkpoint()
            yield part

    monkeypatch.setattr(SpilledWrites, "parts", observed)
    run(con, f"BEGIN;\n{ddl};\n{INSERT.format(1, 600)};\nCOMMIT")
    keep_files("after")
    assert counts(open_folder("after")) == counts(con) == {601 if ddl == "SELECT 1" else 600}
    survivor = open_folder("during")
    assert counts(survivor) == {1}
    insert(survivor, 2001, 2500)
    survivor.close()
    assert counts(open_folder("during")) == {501}


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("owner", "step", "is_committed"),
    [
        (KeySpace, "write", False),
        (SortedFiles, "add", False),
        (KeySpace, "fork", True),
        (StagedBatch, "open_generation", True),
        (SortedFiles, "ingest", True),
    ],
)
@pytest.mark.parametrize("deleted", [0, 5])
def test_an_interrupted_commit_is_atomic(con, monkeypatch, owner, step, is_committed, deleted):
    insert(con, 1, 10)
    run(con, f"BEGIN;\nDELETE FROM t WHERE id <= {deleted};\n{INSERT.format(11, 600)}")
    original, calls = getattr(owner, step), count()

    def interrupted(*arguments):
        result = original(*arguments)
        if not next(calls):
            raise KeyboardInterrupt
        return result

    monkeypatch.setattr(owner, step, interrupted)
    with pytest.raises(KeyboardInterrupt):
        con.execute("COMMIT")
    assert counts(con) == {600 - deleted if is_committed else 10}
    con._session.engine.table("t").check()


def test_create_table_as_stores_exact_reals(con):
    con.execute("CREATE TABLE r AS SELECT g, 0.1::real AS r FROM generate_series(1, 600) g")
    assert con.execute("SELECT count(*) FROM r WHERE r = 0.1::real").fetchone() == (600,)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["LOCAL", "DISTRIBUTED"])
def test_a_node_recovers_the_loads_of_its_own_tables(open_folder, tmp_path, kind):
    """The first and the last load are prepared, because their transactions also need the replicated log."""
    with nodes(tmp_path, (1,), "CREATE TABLE shared (id int)", is_disk=True) as cluster:
        connection = cluster.connect(0)
        table = f"CREATE {kind} {TABLE.replace(' REFERENCES p', '')} WITH (storage = disk)"
        run(connection, f"BEGIN;\n{table};\n{INSERT.format(1, 600)};\nCOMMIT")
        copy(connection, 601, 1200)
        run(connection, f"BEGIN;\nINSERT INTO shared VALUES (1);\n{INSERT.format(1201, 1800)}")
        assert connection._session.block.transaction.has_spilled
        connection.execute("COMMIT")
        cluster.databases[0].storage._checkpoints.is_due_at_close = lambda: False
        cluster.crash(0)
        cluster.start(0)
        cluster.ready()
        assert counts(cluster.connect(0)) == {1800}


@pytest.mark.parametrize(
    ("change", "sqlstate"), [("u = greatest(u, -1499) - 2000", "23505"), ("p = 2 + id / 1500", "23503")]
)
def test_the_checks_of_a_large_update_make_no_copy_of_its_rows(con, monkeypatch, change, sqlstate):
    insert(con, 1, 1500)
    sizes, held = [0], SpilledWrites.held
    monkeypatch.setattr(spilled_writes, "_COPIED_BYTES", 30_000)
    monkeypatch.setattr(SpilledWrites, "held", lambda writes, keys: sizes.append(len(keys)) or held(writes, keys))
    with pytest.raises(exdbsql.IntegrityError) as caught:
        con.execute(f"UPDATE t SET {change}")
    assert caught.value.sqlstate == sqlstate
    assert max(sizes) < 1500
