"""Changes of more rows than a statement keeps in memory: their results, their memory and their locks."""

import gc
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
import tiny_batches

import exdbsql
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.large import spilling
from waiting import DEADLINE_S

TABLES = """CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, n int CHECK (n >= 0), s text);
CREATE TABLE log (a int, b int);
INSERT INTO t SELECT g, g, g % 7, lpad('', 100) FROM generate_series(1, {N}) g"""
FUNCTION = "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {}; RETURN NEW; END';\n"
LOGGING = FUNCTION.format("INSERT INTO log VALUES (OLD.n, NEW.id)")
ROW_TRIGGERS = f"""{LOGGING}CREATE TRIGGER a BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f();
CREATE TRIGGER b AFTER UPDATE ON t FOR EACH ROW WHEN (OLD.n > 2) EXECUTE FUNCTION f()"""
TRANSITIONS = FUNCTION.format("INSERT INTO log SELECT id, o.n - w.n FROM o JOIN w USING (id)") + (
    "CREATE TRIGGER a AFTER UPDATE ON t REFERENCING OLD TABLE o NEW TABLE w EXECUTE FUNCTION f()"
)
DEFERRED = (
    f"{LOGGING}CREATE CONSTRAINT TRIGGER a AFTER UPDATE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f()"
)
PARTITIONS = """ALTER TABLE t RENAME TO old;
CREATE TABLE t (LIKE old) PARTITION BY LIST (n);
CREATE TABLE t0 PARTITION OF t FOR VALUES IN (0, 2, 4);
CREATE TABLE t1 PARTITION OF t DEFAULT;
INSERT INTO t TABLE old"""
HASHED = """ALTER TABLE t RENAME TO old;
CREATE TABLE t (LIKE old, PRIMARY KEY (id)) PARTITION BY HASH (id);
CREATE TABLE t0 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE t1 PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO t TABLE old"""
VIEW = FUNCTION.format("INSERT INTO log VALUES (OLD.n, NEW.id); DELETE FROM t WHERE id = OLD.id + 1") + (
    "CREATE VIEW v AS TABLE t;\nCREATE TRIGGER a INSTEAD OF INSERT OR UPDATE OR DELETE ON v FOR EACH ROW EXECUTE FUNCTION f()"
)
EXCLUSION = "ALTER TABLE log ADD EXCLUDE USING gist (int4range(a, b) WITH &&)"
BOOKINGS = "INSERT INTO log SELECT id * 2, id * 2 + 2 FROM t"
QUEUE = "DELETE FROM t WHERE id IN (SELECT id FROM t FOR UPDATE SKIP LOCKED)"
SERIES = "generate_series({N} / 2, {N} * 3 / 2) g"
UPSERT = f"INSERT INTO t SELECT g, g, 1 FROM {SERIES} ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n"
MERGE = f"""MERGE INTO t USING {SERIES} ON id = g WHEN MATCHED AND n = 1 THEN DELETE
WHEN MATCHED THEN UPDATE SET u = -u WHEN NOT MATCHED THEN INSERT VALUES (g, g)"""


def children(clause, value="id"):
    return f"""INSERT INTO log SELECT {value}, id FROM t;\nCREATE INDEX ON log (a);
ALTER TABLE log ADD FOREIGN KEY (a) REFERENCES t {clause}"""


CHANGES = {
    "update": ("", "UPDATE t SET n = n + 1"),
    "delete": ("", "DELETE FROM t WHERE n > 1 RETURNING *"),
    "unique": ("", "UPDATE t SET u = u + 1 RETURNING u, s, n::real"),
    "primary key": ("", "UPDATE t SET id = id + 1"),
    "subquery": ("", "UPDATE t SET u = (SELECT u FROM t o WHERE o.id = t.id - 1)"),
    "join": ("", "UPDATE t SET n = t.n + 1 FROM t o WHERE t.id = 1 + o.id % ({N} / 2)"),
    "common table": ("", "WITH d AS (DELETE FROM t RETURNING *) INSERT INTO log SELECT id, n FROM d"),
    "twice": ("", "WITH d AS (DELETE FROM t) UPDATE t SET n = 0 WHERE n > 1"),
    "returning": ("", "INSERT INTO t SELECT -id FROM t RETURNING (SELECT count(*) FROM t o WHERE o.id = t.id + 1)"),
    "upsert": ("", UPSERT),
    "upsert by index": ("", UPSERT.replace("(id)", "(u)")),
    "merge": ("", MERGE),
    "triggers": (ROW_TRIGGERS, "UPDATE t SET n = n + 1"),
    "transition tables": (TRANSITIONS, "UPDATE t SET n = n * 2"),
    "deferred trigger": (DEFERRED, "UPDATE t SET n = n + 1"),
    "cascade": (children("ON DELETE CASCADE"), "DELETE FROM t WHERE n > 0"),
    "cascaded keys": (children("ON UPDATE CASCADE"), "UPDATE t SET id = -id"),
    "one parent": (children("ON DELETE SET NULL", "1"), "DELETE FROM t WHERE id = 1"),
    "references": (children("INITIALLY DEFERRED"), "UPDATE log SET a = {N} + 1 - a"),
    "partitions": (PARTITIONS, "UPDATE t SET n = n + 1"),
    "migration": ("", "ALTER TABLE t ADD x int;\nUPDATE t SET x = id;\nDELETE FROM t WHERE x % 3 = 0"),
    "savepoint": ("", "UPDATE t SET n = 1;\nSAVEPOINT a;\nDELETE FROM t;\nROLLBACK TO a"),
    "own value": (
        "CREATE INDEX ON t (n)",
        "UPDATE t SET n = 9;\nUPDATE t SET n = 8 WHERE n = 9;\nDELETE FROM t WHERE n > 7",
    ),
    "for update": ("", "SELECT * FROM t FOR UPDATE"),
    "nowait": ("", "SELECT * FROM t FOR SHARE NOWAIT"),
    "skip locked": ("", QUEUE),
    "exclusion": (EXCLUSION, BOOKINGS),
    "insert into view": (VIEW, "INSERT INTO v TABLE t RETURNING *"),
    "update of view": (VIEW, "UPDATE v SET id = -id RETURNING *"),
    "delete from view": (VIEW, "DELETE FROM v"),
    "moved parents": (f"{HASHED};\n{children('ON UPDATE CASCADE', 'least(id, 99)')}", "UPDATE t SET id = -id"),
}
BORDER_CASES = {
    "merge into view": (VIEW, MERGE.replace("INTO t", "INTO v")),
    "view of a series": (VIEW, f"WITH i AS (INSERT INTO v SELECT g FROM {SERIES} RETURNING id) TABLE i"),
    "upsert of partitions": (HASHED, UPSERT),
    "upsert of partitions twice": (HASHED, UPSERT.replace("g, g,", "-g % {N}, g,")),
    "merge of partitions": (HASHED, MERGE.replace("DELETE", "DO NOTHING")),
    "locked subquery": ("", "DELETE FROM t WHERE id IN (SELECT id FROM t WHERE n > 0 FOR UPDATE)"),
    "locked input": ("", "SELECT * FROM (SELECT * FROM t FOR UPDATE) s ORDER BY u DESC"),
    "inserted table": ("", f"WITH i AS (INSERT INTO log SELECT g FROM {SERIES} RETURNING *) TABLE i ORDER BY a"),
    "shifted keys": (children("ON UPDATE CASCADE"), "UPDATE t SET id = id + 1"),
    "shifted values": (children("(u) ON UPDATE CASCADE"), "UPDATE t SET u = u + 1"),
    "late violation": ("", "UPDATE t SET n = {N} - 1 - id"),
    "early duplicate": ("", "UPDATE t SET u = -greatest(u, 2)"),
    "early duplicate with state": (children("(u) ON UPDATE CASCADE"), "UPDATE t SET u = -greatest(u, 2)"),
    "early orphan": (children(""), "UPDATE log SET a = a - 1"),
    "early child": (children("", "1"), "DELETE FROM t"),
    "upsert twice": ("", UPSERT.replace("g, g,", "g % {N}, g % {N},")),
    "upsert twice in a batch": ("", UPSERT.replace("g, g,", "-least(g, {N} * 3 / 2 - 1), -g,")),
    "repeated keys": ("", f"INSERT INTO t SELECT g / 2 * 2, g / 3 * 3 FROM {SERIES} ON CONFLICT DO NOTHING"),
    "merge twice": ("", MERGE.replace("id = g", "id = g % {N}")),
}


@pytest.fixture
def connect(tmp_path, monkeypatch):
    monkeypatch.setattr(spilling, "MOST_KEYS", 20)
    monkeypatch.setattr(spilling, "BULK_BYTES", 5000)
    monkeypatch.setattr(spilling, "UNMEASURED_ROWS", 0)
    with ExitStack() as stack:

        def opened(name="db", place="disk", spill=5000):
            monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(place, cache=1 << 18, spill=spill))
            connection = stack.enter_context(closing(exdbsql.connect(tmp_path / name)))
            connection.autocommit = True
            run(connection, "SET row_locks = wait;\nSET default_transaction_isolation = 'read committed'")
            return connection

        yield opened


def run(connection, script, count=100):
    return [connection.execute(sql.replace("{N}", str(count))) for sql in script.split(";\n") if sql][-1]


def outcome(connection, script):
    try:
        cursor = run(connection, script)
    except exdbsql.Error as error:
        return error.sqlstate
    return sorted(cursor.fetchall(), key=repr) if cursor.description else cursor.rowcount


@pytest.mark.sampled
@pytest.mark.parametrize("place", ["disk", pytest.param("auto", marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", CHANGES | BORDER_CASES)
def test_batches_do_not_change_the_result(connect, monkeypatch, place, name):
    setup, change = (CHANGES | BORDER_CASES)[name]
    results = []
    for one in ("memory", place):
        run(con := connect(one, one), f"{TABLES};\n{setup};\nBEGIN")
        results.append([outcome(con, sql) for sql in (change, "COMMIT", "TABLE t", "TABLE log")])
        tiny_batches.use(monkeypatch.setattr)
    assert results[0] == results[1]
    assert name in BORDER_CASES or not isinstance(results[0][0], str)


@pytest.mark.soak
@pytest.mark.timeout(400)
@pytest.mark.parametrize("name", CHANGES)
def test_memory_does_not_grow_with_the_rows(connect, monkeypatch, name):
    monkeypatch.setattr("exdbsql.engine.durability.checkpoints.Checkpoints.is_due", False)
    monkeypatch.setattr("exdbsql.engine.query.runtime.spilling.row_file._PAGE_BYTES", 10_000)
    monkeypatch.setattr("exdbsql.engine.query.codegen.memo.MOST", 100)
    (setup, change), peaks = CHANGES[name], []
    for count in (10, 4000, 10_000):
        run(con := connect(str(count), spill=100_000), f"{TABLES};\n{setup};\nBEGIN", count)
        gc.collect()
        tracemalloc.start()
        try:
            run(con, f"{change};\nSET CONSTRAINTS ALL IMMEDIATE", count)
            peaks.append(tracemalloc.get_traced_memory()[1])
        finally:
            tracemalloc.stop()
    assert peaks[2] - peaks[1] < 6000 * 50


@pytest.mark.sampled
@pytest.mark.parametrize("order", ["id", "u DESC"])
def test_a_range_passes_each_replaced_row_only_a_few_times(connect, monkeypatch, order):
    run(con := connect(), f"{TABLES};\nBEGIN;\nUPDATE t SET n = 0 WHERE id <> 900", 2000)
    counts, held = [], SpilledWrites.held
    monkeypatch.setattr(SpilledWrites, "held", lambda writes, keys: counts.append(len(keys)) or held(writes, keys))
    monkeypatch.setattr("exdbsql.engine.txn.reading.index_scan.GROWTH", 1)
    rows = con.execute(f"SELECT id FROM t WHERE n >= 0 ORDER BY {order} LIMIT 1500").fetchall()
    assert [key for (key,) in rows] == sorted(range(1, 2001), reverse="DESC" in order)[:1500]
    assert sum(counts) < 20_000


def test_a_consumed_queue_is_not_read_again_until_a_rollback(connect, monkeypatch):
    first, counts, held = "SELECT id FROM t ORDER BY id LIMIT 1", [], SpilledWrites.held
    run(con := connect(), f"{TABLES};\nBEGIN;\nSAVEPOINT a;\nDELETE FROM t WHERE id < 1900", 2000)
    monkeypatch.setattr(SpilledWrites, "held", lambda writes, keys: counts.append(len(keys)) or held(writes, keys))
    assert [outcome(con, first) for _ in range(10)] == [[(1900,)]] * 10
    assert sum(counts) < 8000
    assert outcome(con, f"ROLLBACK TO a;\n{first}") == [(1,)]


def blocked(pool, connection, sql, observer):
    """Start a statement, and return its future once it waits for a lock."""
    future = pool.submit(outcome, connection, sql)
    while not observer.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall():
        assert not future.done(), future.result()
    return future


@pytest.mark.sampled
@pytest.mark.parametrize("count", [5, 90])
def test_a_large_update_rechecks_the_rows_for_which_it_has_waited(connect, count):
    con, other = connect(), connect()
    run(other, f"{TABLES};\nUPDATE t SET n = 0;\nBEGIN;\nUPDATE t SET n = 1 + id / 100 WHERE id > 100 - {count}")
    with ThreadPoolExecutor() as pool:
        update = blocked(pool, con, "BEGIN;\nUPDATE t SET n = n + 10 WHERE n < 2", other)
        run(other, "DELETE FROM t WHERE id = 1;\nCOMMIT")
        assert update.result() == 98
    assert outcome(con, "COMMIT;\nSELECT sum(n) FROM t") == [(980 + count + 1,)]


@pytest.mark.parametrize(
    "change", ["INSERT INTO t SELECT id + 100, u + 100 FROM t WHERE id BETWEEN", "UPDATE t SET n = 9 WHERE id BETWEEN"]
)
def test_two_escalations_do_not_deadlock(connect, change):
    con, other = connect(), connect()
    run(con, f"{TABLES};\nBEGIN;\n{change} 1 AND 5")
    run(other, f"BEGIN;\n{change} 6 AND 10")
    with ThreadPoolExecutor() as pool:
        first = blocked(pool, con, f"{change} 11 AND 50;\nCOMMIT", other)
        run(other, f"{change} 51 AND 100;\nCOMMIT")
        assert first.result() == 0
    assert outcome(con, "SELECT count(*) FROM t WHERE id > 100 OR n = 9") == [(100,)]


def test_a_waiter_runs_again_instead_of_missing_a_row_whose_new_key_is_not_recorded(connect):
    con, other = connect(), connect()
    run(con, f"{TABLES};\nBEGIN;\nUPDATE t SET id = -id", 1000)
    with ThreadPoolExecutor() as pool:
        update = blocked(pool, other, "UPDATE t SET n = 9 WHERE u = 1000", con)
        con.execute("COMMIT")
        assert update.result() == 1


@pytest.mark.sampled
@pytest.mark.parametrize("clause", ["", "INITIALLY DEFERRED"])
@pytest.mark.parametrize("is_large_first", [True, False])
def test_a_load_locks_the_values_of_an_exclusion_constraint(connect, is_large_first, clause):
    con, other, small = connect(), connect(), "INSERT INTO log VALUES (1999, 2001)"
    first, second = (BOOKINGS, small) if is_large_first else (small, BOOKINGS)
    run(con, f"{TABLES};\n{EXCLUSION} {clause};\nBEGIN;\n{first}", 1000)
    with ThreadPoolExecutor() as pool:
        insert = blocked(pool, other, second, con)
        con.execute("COMMIT")
        assert insert.result() == "23P01"


def test_skip_locked_escalates_without_a_wait(connect):
    con, other = connect(), connect()
    run(other, f"{TABLES};\nBEGIN;\nSELECT FROM t WHERE id IN (3, 90) FOR UPDATE")
    assert outcome(con, "SELECT FROM t WHERE id > 3 FOR UPDATE NOWAIT") == "55P03"
    assert outcome(con, f"SET lock_timeout = 1000;\nBEGIN;\n{QUEUE}") == 98
    assert outcome(other, "SET lock_timeout = 1000;\nUPDATE t SET n = 0 WHERE id = 3") == 1
    assert outcome(other, f"COMMIT;\n{QUEUE}") == "55P03"
    assert outcome(con, "COMMIT;\nSELECT id FROM t") == [(3,), (90,)]


@pytest.mark.parametrize("strength", ["SHARE", "UPDATE"])
def test_a_load_does_not_wait_for_a_skipped_row(connect, strength):
    con, other = connect(), connect()
    run(other, f"{TABLES};\nBEGIN;\nSELECT FROM t WHERE id = 3 FOR UPDATE")
    run(con, f"SET lock_timeout = 1000;\nBEGIN;\nSELECT FROM t FOR {strength} SKIP LOCKED")
    assert outcome(con, "INSERT INTO t SELECT -id FROM t") == 100


def test_a_skipped_row_keeps_a_weaker_lock(connect):
    con, other = connect(), connect()
    run(other, f"{TABLES};\nBEGIN;\nSELECT FROM t WHERE id = 3 FOR SHARE")
    run(con, "BEGIN;\nSELECT FROM t FOR UPDATE SKIP LOCKED;\nSELECT FROM t WHERE id = 3 FOR KEY SHARE")
    assert outcome(other, "SET lock_timeout = 10;\nDELETE FROM t WHERE id = 3") == "55P03"


def test_a_waiting_writer_does_not_deadlock_with_a_change_of_selected_rows(connect):
    con, other = connect(), connect()
    run(con, f"{TABLES};\nBEGIN;\nSELECT FROM t FOR UPDATE")
    with ThreadPoolExecutor() as pool:
        update = blocked(pool, other, "UPDATE t SET n = 0", con)
        assert outcome(con, "DELETE FROM t WHERE id > 1;\nCOMMIT") == 0
        assert update.result() == 1


@pytest.mark.sampled
@pytest.mark.parametrize("earlier", ["", "TABLE t"])
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (
            "UPDATE t SET u = 0 WHERE n = 2;\nDO 'BEGIN DELETE FROM t WHERE n = 0; END';\nINSERT INTO t VALUES (0, 0, 4)",
            [(3,)],
        ),
        ("UPDATE t SET n = 1 WHERE n = 2", "40001"),
        ("DELETE FROM t", "40001"),
    ],
)
def test_an_old_snapshot_changes_the_partitions_that_ddl_has_left_alone(connect, earlier, change, expected):
    run(con := connect(), f"{TABLES};\n{PARTITIONS};\nBEGIN ISOLATION LEVEL REPEATABLE READ;\nTABLE log", 10)
    connect().execute("ALTER TABLE t1 ADD CHECK (u > 0)")
    assert outcome(con, f"{earlier};\n{change};\nCOMMIT;\nSELECT count(*) FROM t WHERE u = 0 OR n = 0") == expected


def test_a_savepoint_releases_the_lock_on_all_rows(connect):
    con, other = connect(), connect()
    run(con, f"{TABLES};\nBEGIN;\nUPDATE t SET n = 0 WHERE id = 1;\nSAVEPOINT a;\nUPDATE t SET n = 0 WHERE id < 90")
    update = "SET lock_timeout = 10;\nUPDATE t SET n = 1 WHERE id = "
    assert outcome(other, update + "100") == "55P03"
    con.execute("ROLLBACK TO a")
    assert [outcome(other, update + key) for key in ("1", "2")] == ["55P03", 1]


@pytest.mark.parametrize("large", ["UPDATE log SET a = 1", "SAVEPOINT a;\nUPDATE t SET n = 0;\nROLLBACK TO a"])
def test_a_small_change_after_a_large_one_locks_only_its_rows(connect, large):
    run(connect(), f"{TABLES};\nINSERT INTO log SELECT id FROM t;\nBEGIN;\n{large};\nUPDATE t SET n = 0 WHERE id < 9")
    assert outcome(connect(), "SET lock_timeout = 10;\nUPDATE t SET n = 1 WHERE id = 100") == 1


@pytest.mark.parametrize("constraint", ["FOREIGN KEY (a) REFERENCES t", "UNIQUE (b)"])
def test_a_failing_commit_finds_its_violation_outside_the_commit_lock(connect, monkeypatch, constraint):
    con, batches, is_locked = connect(), SpilledWrites.batches, []
    run(con, f"{TABLES};\nALTER TABLE log ADD {constraint} INITIALLY DEFERRED;\nBEGIN")
    run(con, "INSERT INTO log SELECT g, least(g, 100) FROM generate_series(1, 101) g")
    lock = con.session.coordination.database.engine.commit_lock

    def observed(writes):
        if is_free := lock.acquire(timeout=DEADLINE_S):  # A background thread may have it for a moment.
            lock.release()
        is_locked.append(not is_free)
        return batches(writes)

    monkeypatch.setattr(SpilledWrites, "batches", observed)
    assert outcome(con, "COMMIT") == ("23505" if "UNIQUE" in constraint else "23503")
    assert set(is_locked) == {False}


def test_a_change_with_triggers_waits_only_for_its_partition(connect):
    con, other = connect(), connect()
    trigger = f"{LOGGING}CREATE TRIGGER a BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()"
    run(other, f"{TABLES};\n{PARTITIONS};\n{trigger};\nBEGIN;\nTRUNCATE t0")
    assert outcome(con, "INSERT INTO t VALUES (-1, 0, 1, gen_random_uuid())") == 1
    with ThreadPoolExecutor() as pool:
        insert = blocked(pool, con, "INSERT INTO t VALUES (-2, 0, 1), (-3, 0, 0)", other)
        other.execute("COMMIT")
        assert insert.result() == 2
    assert outcome(con, "SELECT b FROM log") == [(-1,), (-2,), (-3,)]


def test_a_wait_for_a_partition_repeats_no_effect(connect):
    con, other = connect(), connect()
    run(other, f"{TABLES};\n{PARTITIONS};\nBEGIN;\nCREATE INDEX ON t0 (u)")
    with ThreadPoolExecutor() as pool:
        insert = blocked(pool, con, "INSERT INTO t VALUES (0, pg_try_advisory_lock(1)::int, 0)", other)
        other.execute("COMMIT")
        assert insert.result() == 1
    assert outcome(con, "SELECT pg_advisory_unlock(1), pg_advisory_unlock(1)") == [(True, False)]
