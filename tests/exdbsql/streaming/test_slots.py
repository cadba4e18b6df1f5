"""Replication slots through their SQL functions, alone and in a cluster."""

import json
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.engine.history import writer
from exdbsql.session.limits import memory_budget, watchdog
from exdbsql.streaming import changes, slots
from waiting import eventually

from ..durable import crashed, opened
from ..real_nodes import nodes

CREATE = "SELECT pg_create_logical_replication_slot('s', 'wal2json')"
TABLE = "DROP TABLE IF EXISTS t CASCADE; CREATE TABLE t (k int PRIMARY KEY)"
GET = "pg_logical_slot_get_changes('s', NULL, NULL)"


def run(con, script):
    con.autocommit = True
    cursor = [con.execute(sql) for sql in script.split(";")][-1]
    return cursor.description and cursor.fetchall()


def read(con, verb="get", limit="NULL", count="NULL"):
    rows = run(con, f"SELECT data FROM pg_logical_slot_{verb}_changes('s', {limit}, {count})")
    return [change for (data,) in rows for change in json.loads(data)["change"]]


def keys(*arguments, **more):
    return [change["columnvalues"][0] for change in read(*arguments, **more)]


def test_peek_get_limits_and_advance(con):
    run(con, f"{TABLE}; INSERT INTO t VALUES (0); {CREATE}; BEGIN; INSERT INTO t VALUES (9); ROLLBACK")
    ends = [run(con, f"INSERT INTO t VALUES ({k}); SELECT pg_current_wal_lsn()")[0][0] for k in range(1, 6)]
    assert keys(con, "peek") == [1, 2, 3, 4, 5]
    assert keys(con, count=1) == [1]
    assert keys(con, limit=f"'{ends[2]}'") == [2, 3]
    assert run(con, f"SELECT * FROM pg_replication_slot_advance('s', '{ends[3]}')") == [("s", ends[3])]
    assert (keys(con), keys(con)) == ([5], [])
    assert run(con, "SELECT confirmed_flush_lsn, active, wal_status FROM pg_replication_slots") == [
        (ends[4], False, "reserved")
    ]


@pytest.mark.parametrize(
    ("state", "sql"),
    [
        ("42710", CREATE),
        ("42602", CREATE.replace("'s'", "'S'")),
        ("0A000", CREATE.replace("wal2json", "test_decoding")),
        ("25001", f"{TABLE}; BEGIN; INSERT INTO t VALUES (1); {CREATE}"),
        ("42704", "SELECT pg_drop_replication_slot('x')"),
        ("55000", "SELECT pg_replication_slot_advance('s', '0/1')"),
        ("22004", "SELECT pg_logical_slot_get_changes(NULL, NULL, NULL)"),
        ("42501", f"CREATE ROLE r; SET ROLE r; SELECT {GET}"),
        *(
            ("22023", f"SELECT {GET[:-1]}, {one})")
            for one in ("'x'", "'x', '1'", "'add-tables', 't'", "'include-pk', 'x'")
        ),
    ],
)
def test_errors(database, state, sql):
    with pytest.raises(exdbsql.Error) as caught:
        run(database.connect(), f"{CREATE}; {sql}")
    assert caught.value.sqlstate == state


@pytest.mark.sampled
@pytest.mark.parametrize("few", [0, 2**20])
def test_changes_apply_one_by_one_under_the_same_unique_indexes(database, monkeypatch, few):
    monkeypatch.setattr(changes, "SMALL_BYTES", few)
    con, chance = database.connect(), random.Random(few)
    run(
        con,
        f"DROP TABLE t CASCADE; CREATE TABLE t (k int PRIMARY KEY, a int UNIQUE, b int); CREATE UNIQUE INDEX ON t (abs(b)); {CREATE}",
    )
    copy = {}
    for _ in range(30):
        run(
            con,
            f"BEGIN; UPDATE t SET k = k + 100, a = NULL, b = NULL; DELETE FROM t WHERE k = {chance.randint(100, 109)}",
        )
        for old, k, a, b in zip(*(chance.sample(range(10), 8) for _ in range(4)), strict=True):
            con.execute("INSERT INTO t VALUES (?) ON CONFLICT DO NOTHING", (old + 100,))
            con.execute("UPDATE t SET k = ?, a = ?, b = ? WHERE k = ?", (k, a, b * chance.choice((1, -1)), old + 100))
        run(con, "DELETE FROM t WHERE k >= 100; COMMIT")
        for change in read(con):
            if "oldkeys" in change:
                del copy[change["oldkeys"]["keyvalues"][0]]
            if row := change.get("columnvalues"):
                assert not any(abs(x) == abs(y) for other in copy.values() for x, y in zip(row, other, strict=True))
                copy[row[0]] = tuple(row)
        assert sorted(copy.values()) == run(con, "SELECT * FROM t ORDER BY k")


def test_a_chain_of_unique_values_needs_no_delete(database):
    con = database.connect()
    run(con, "DROP TABLE t CASCADE; CREATE TABLE t (k int PRIMARY KEY, a int UNIQUE DEFERRABLE)")
    run(con, f"INSERT INTO t SELECT g, g FROM generate_series(1, 1500) g; {CREATE}; UPDATE t SET a = a + 1")
    assert keys(con) == list(range(1500, 0, -1))


def test_a_statement_that_the_node_repeats_keeps_its_changes(database, monkeypatch):
    con, confirm = database.connect(), slots.SessionSlots.confirm
    run(con, f"{TABLE}; CREATE TABLE c AS SELECT 0 AS n; {CREATE}; INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)")
    with ThreadPoolExecutor(1) as pool:

        def conflict(*arguments):
            confirm(*arguments)
            monkeypatch.undo()
            pool.submit(run, database.connect(), "UPDATE c SET n = 10").result()

        monkeypatch.setattr(slots.SessionSlots, "confirm", conflict)
        assert run(con, f"UPDATE c SET n = n + (SELECT count(*) FROM {GET}); TABLE c") == [(12,)]


def test_a_slot_survives_a_crash_and_no_backup_has_it(tmp_path):
    with opened(tmp_path / "data") as database:
        con = database.connect()
        run(con, f"{TABLE}; {CREATE}; INSERT INTO t VALUES (1); SELECT {GET}; INSERT INTO t VALUES (2)")
        run(con, "SELECT pg_create_logical_replication_slot('brief', 'wal2json', true)")
        con.backup(tmp_path / "backup")
        copy = crashed(tmp_path / "data")
    for folder in copy, tmp_path / "data":
        with opened(folder) as database:
            con = database.connect()
            run(con, "INSERT INTO t VALUES (3)")
            assert keys(con) == [2, 3]
            with pytest.raises(exdbsql.Error, match="does not exist"):
                run(con, "SELECT pg_drop_replication_slot('brief')")
    exdbsql.restore(tmp_path / "backup", tmp_path / "restored")
    with opened(tmp_path / "restored") as database:
        assert run(database.connect(), "TABLE pg_replication_slots") == []


def overflow(con, engines):
    for k in range(5):
        run(con, f"INSERT INTO t VALUES ({k})")
        for engine in engines:
            engine.history.limit_bytes = 1
            engine.history.flush()
    eventually(lambda: not any(engine.history.is_recording for engine in engines), "the slot holds nothing")
    assert run(con, "SELECT wal_status, restart_lsn FROM pg_replication_slots") == [("lost", None)]
    with pytest.raises(exdbsql.OperationalError, match="cannot read from logical replication slot"):
        read(con)
    run(con, "SELECT pg_drop_replication_slot('s')")


@pytest.mark.sampled
def test_a_forgotten_slot_is_invalidated(database, monkeypatch):
    monkeypatch.setattr(writer, "SEGMENT_BYTES", 1)
    run(con := database.connect(), f"{TABLE}; {CREATE}")
    overflow(con, [database.engine])


@pytest.mark.sampled
@pytest.mark.parametrize(("version", "free_mb"), [(1, 35), (2, 5)])
def test_a_result_that_exceeds_the_memory_leaves_its_changes_in_the_slot(database, monkeypatch, version, free_mb):
    run(con := database.connect(), f"{CREATE}; CREATE TABLE wide (v text)")
    run(con, "INSERT INTO wide SELECT repeat('x', 1 << 20) FROM generate_series(1, 10)")
    with monkeypatch.context() as patch, pytest.raises(exdbsql.OperationalError, match="out of memory"):
        patch.setattr(database.watch, "budget", memory_budget.MemoryBudget(database.engine, 1 << 40))
        patch.setattr(database.watch, "_is_scarce", lambda resident: resident > free_mb << 20)
        patch.setattr(watchdog, "resident_bytes", int)
        run(con, f"SELECT {GET[:-1]}, 'format-version', '{version}')")
    assert len(read(con)) == 10


def test_a_current_slot_of_a_cluster_retains_no_node_local_commits(tmp_path, monkeypatch):
    monkeypatch.setattr(writer, "SEGMENT_BYTES", 1)
    with nodes(tmp_path, (1,)) as cluster:
        run(con := cluster.connect(0), f"{CREATE}; INSERT INTO t VALUES (1); SELECT {GET}; INSERT INTO l VALUES (1)")
        (history := cluster.databases[0].engine.history).flush()
        history.trim()
        assert len(history.segments()) == 1
        run(con, "INSERT INTO t VALUES (2)")
        assert keys(con) == [2]


def test_a_slot_belongs_to_its_database(database):
    run(con := database.connect(), "CREATE DATABASE d")
    run(other := database.connect("d"), f"{TABLE}; {CREATE}; INSERT INTO t VALUES (1)")
    run(con, f"{TABLE}; INSERT INTO t VALUES (2)")
    assert keys(other) == [1]
    other.close()
    for sql in f"SELECT {GET}", "ALTER DATABASE d RENAME TO e":
        with pytest.raises(exdbsql.OperationalError, match='slot "s"'):
            run(con, sql)
    assert run(con, "DROP DATABASE d; TABLE pg_replication_slots") == []


@pytest.fixture
def cluster(tmp_path):
    with nodes(
        tmp_path,
        (1, 1, 1),
        "CREATE TABLE t (k int PRIMARY KEY); CREATE DISTRIBUTED TABLE d (k int PRIMARY KEY)",
        is_disk=True,
    ) as made:
        yield made


@pytest.mark.slow
def test_a_publication_warns_of_tables_that_the_clusters_slots_lack(cluster):
    run(con := cluster.connect(0), "CREATE PUBLICATION few FOR TABLE t; CREATE PUBLICATION every FOR ALL TABLES")
    assert sorted(notice.split('"')[1] for notice in con.take_notices()) == ["d"]


@pytest.mark.slow
def test_a_slot_continues_on_other_nodes(cluster):
    run(cluster.connect(0), f"{CREATE}; INSERT INTO t VALUES (0); INSERT INTO d VALUES (9)")
    for node in range(3):
        run(con := cluster.connect(node), f"INSERT INTO t VALUES ({node + 1})")
        assert keys(con, count=1) == [node]
        cluster.crash(node)
        cluster.start(node)
        cluster.ready()
    rows = [run(cluster.connect(node), f"SELECT * FROM {GET.replace('get', 'peek')}") for node in range(3)]
    assert len(rows[0]) == 1 and rows[0] == rows[1] == rows[2]


@pytest.mark.slow
def test_a_forgotten_slot_of_a_cluster_is_invalidated(cluster, monkeypatch):
    monkeypatch.setattr(writer, "SEGMENT_BYTES", 1)
    run(con := cluster.connect(0), CREATE)
    overflow(con, [database.engine for database in cluster.databases.values()])


@pytest.mark.sampled
def test_a_temporary_slot_is_exclusive_and_ends_with_its_session(cluster, monkeypatch):
    monkeypatch.setattr(slots, "BUSY_S", 0)
    con, other = cluster.connect(0), cluster.connect(1)
    run(con, f"{CREATE[:-1]}, true); INSERT INTO t VALUES (1)")
    assert keys(con) == [1]
    assert run(other, "SET read_consistency = current; SELECT active FROM pg_replication_slots") == [(True,)]
    with pytest.raises(exdbsql.OperationalError, match="is active"):
        read(other)
    con.close()
    eventually(lambda: not run(other, "TABLE pg_replication_slots"), "the slot is dropped")


def test_a_slot_of_a_node_has_the_rows_that_exchanges_bring(cluster):
    con, other = cluster.connect(0), cluster.connect(1)
    run(con, f"SET replication_slot_scope = node; {CREATE}; INSERT INTO d VALUES (1); INSERT INTO t VALUES (9)")
    run(other, "INSERT INTO d VALUES (2); SCATTER d TO ALL")
    assert keys(cluster.connect(0)) == [1, 2]
    with pytest.raises(exdbsql.OperationalError) as caught:
        read(other)
    assert caught.value.detail == "It follows node 0."


def test_a_site_has_only_its_own_slots(tmp_path):
    with nodes(tmp_path, (1, 0), "CREATE LOCAL TABLE own (k int)", start=False, is_disk=True) as cluster:
        cluster.start(0)
        history = cluster.start(1, hub_only=True).engine.history
        cluster.ready()
        run(cluster.connect(0), CREATE)
        for sql in f"SELECT {GET}", CREATE:
            with pytest.raises(exdbsql.Error) as caught:
                run(site := cluster.connect(1), sql)
            assert caught.value.hint.startswith("Connect to a voter") and not history.is_recording
        run(site, "SET replication_slot_scope = node; CREATE PUBLICATION p FOR TABLE own")
        run(
            site, "SELECT pg_create_logical_replication_slot('n', 'pgoutput'); INSERT INTO own VALUES (1); TRUNCATE own"
        )
        options = "'proto_version', '1', 'publication_names', 'p'"
        rows = run(site, f"SELECT data FROM pg_logical_slot_get_binary_changes('n', NULL, NULL, {options})")
        assert bytes(data[0] for (data,) in rows) == b"BRICBRDC" and b"own\0f" in rows[5][0]
