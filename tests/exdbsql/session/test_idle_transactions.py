"""An idle READ COMMITTED transaction keeps few row versions, and has the results of one that keeps them all."""

import random
from contextlib import ExitStack, closing

import pytest

import exdbsql
from exdbsql.engine.txn.shared import pruning
from exdbsql.session.locking.locks import Losses
from tests.interleaving import at_each_line, intruders

ROWS = 300
WRITE = "UPDATE t SET price = price + 1 WHERE id = 0"


def read_committed(con):
    con.autocommit = True
    con.execute("SET default_transaction_isolation = 'read committed'")
    con.execute("SET lock_timeout = 1")
    return con


def lose_locks(con):
    """Let other sessions change the written rows, as an exchange can."""
    con.session.block.locks.release()


def outcome(con, sql):
    try:
        cursor = con.execute(sql)
        return sorted(cursor.fetchall(), key=repr) if cursor.description else cursor.rowcount
    except exdbsql.Error as error:
        return error.sqlstate


def release_always(monkeypatch, *, always=True):
    monkeypatch.setattr(pruning, "LEAST_CHANGES", 0 if always else 10**9)
    monkeypatch.setattr(pruning, "CHANGES_PER_SNAPSHOT", 0)
    monkeypatch.setattr("exdbsql.engine.txn.shared.pruning._PRUNE_EVERY", 1)


@pytest.fixture
def other(database):
    with closing(read_committed(database.connect())) as con:
        con.execute(f"INSERT INTO t SELECT g, 'old', 0 FROM generate_series(0, {ROWS}) g")
        yield con


def versions_after_update(database, other):
    other.execute("UPDATE t SET name = name || '+' WHERE id > 0")
    return database.engine.table("t").version_count()


@pytest.mark.sampled
@pytest.mark.parametrize(
    "script",
    [
        "SELECT count(*) FROM t",
        WRITE,
        f"SAVEPOINT s; {WRITE}; SELECT 1 / 0",
        "SELECT id FROM t WHERE id = 0 FOR UPDATE",
        "CREATE TEMP TABLE copy AS SELECT * FROM t",
        f"CREATE TABLE new (a int); INSERT INTO new VALUES (1); {WRITE}",
        "ALTER TABLE scratch ADD more int",
        "TRUNCATE scratch",
        "ALTER TABLE t ADD more int; SELECT 1 / 0",
    ],
)
def test_an_idle_transaction_keeps_no_versions(database, other, con, script):
    read_committed(con).execute("BEGIN")
    *_, last = [outcome(con, sql) for sql in script.split(";")]
    assert [versions_after_update(database, other) for _ in range(2)] == [0, 0]
    assert outcome(con, "SELECT name FROM t WHERE id = 1") == ("25P02" if last == "22012" else [("old++",)])
    con.execute("COMMIT")


def test_an_idle_transaction_does_not_keep_a_truncated_table(database, other, con):
    read_committed(con).execute("BEGIN")
    con.execute("SELECT 1")
    other.execute("INSERT INTO t (id) SELECT generate_series(1000, 6000)")
    other.execute("TRUNCATE t")
    assert not database.engine.pruner.unpruned


def test_a_commit_ends_the_snapshot_that_its_routine_has_moved(database, other):
    with closing(read_committed(database.connect())) as con:
        con.create_function("interfere", [], "integer", lambda: other.execute(WRITE).rowcount)
        con.execute(f"CREATE FUNCTION f() RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM interfere(); {WRITE}; END'")
        con.execute("SELECT f()")
    assert not database.engine.snapshots.moving  # It would hinder the thinning of version chains.


def test_a_cursor_keeps_its_versions_until_it_is_closed(database, other, con):
    read_committed(con).execute("BEGIN")
    con.execute("CREATE TEMP SEQUENCE s")
    con.execute("DECLARE c CURSOR FOR SELECT name, nextval('s') FROM t")
    assert versions_after_update(database, other) == ROWS
    assert {name for name, _ in con.execute("FETCH 200 FROM c")} == {"old"}
    con.execute("CLOSE c")
    assert versions_after_update(database, other) == 0


def test_an_exported_snapshot_keeps_its_versions(database, other, con):
    read_committed(con).execute("BEGIN")
    [(name,)] = con.execute("SELECT pg_export_snapshot()")
    versions_after_update(database, other)
    other.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    other.execute(f"SET TRANSACTION SNAPSHOT '{name}'")
    assert outcome(other, "SELECT DISTINCT name FROM t") == [("old",)]


@pytest.mark.parametrize("last", ["SELECT 1", "COMMIT"])
@pytest.mark.parametrize("connect", ["embedded"], indirect=True)
def test_a_pruned_change_of_a_written_row_is_not_lost(database, other, con, last):
    read_committed(con).execute("BEGIN")
    con.execute(WRITE)
    lose_locks(con)
    other.execute("UPDATE t SET price = 5 WHERE id = 0")
    assert versions_after_update(database, other) == 0
    assert outcome(con, last) == "40001"
    assert outcome(other, "SELECT price FROM t WHERE id = 0") == [(5,)]


@pytest.fixture
def releasing(database, monkeypatch):
    """Two sessions, and a table on disk. Each commit replaces its generation and releases the idle snapshots."""
    release_always(monkeypatch)
    monkeypatch.setattr(database.engine.placement, "spill_bytes", 1)
    monkeypatch.setattr("exdbsql.engine.txn.large.spilling.UNMEASURED_ROWS", 0)
    with closing(database.connect()) as con, closing(database.connect()) as other:
        read_committed(con).execute("CREATE TABLE p (id int PRIMARY KEY)")
        read_committed(other).execute(
            "CREATE TABLE c (id int PRIMARY KEY, u int UNIQUE, p int REFERENCES p INITIALLY DEFERRED)"
            " WITH (storage = disk)"
        )
        con.execute("INSERT INTO c SELECT generate_series(1, 5)")
        yield con, other


def release(con, other):
    for _ in range(3):
        other.execute("UPDATE c SET p = NULL WHERE id > 1")
    transaction = con.session.block.transaction
    assert transaction.released.version > transaction.snapshot


@pytest.mark.rocksdb
@pytest.mark.parametrize(("parent", "expected"), [(1, [0, "55P03"]), (2, ["23503", 1])])
def test_set_constraints_finds_its_locks_in_a_new_snapshot(releasing, parent, expected):
    con, other = releasing
    con.execute("BEGIN")
    con.execute(f"UPDATE c SET p = {parent} WHERE id = 1")
    other.execute("INSERT INTO p VALUES (1)")
    release(con, other)
    assert [outcome(con, "SET CONSTRAINTS ALL IMMEDIATE"), outcome(other, "DELETE FROM p")] == expected


@pytest.mark.rocksdb
@pytest.mark.parametrize(("rival", "expected"), [(1, "40001"), (2, "23505")])
def test_a_commit_reports_the_conflict_of_its_released_snapshot(releasing, rival, expected):
    con, other = releasing
    con.execute("BEGIN")
    con.execute("UPDATE c SET u = 7 WHERE id = 1")
    lose_locks(con)
    other.execute(f"UPDATE c SET u = 7 WHERE id = {rival}")
    release(con, other)
    assert outcome(con, "COMMIT") == expected


@pytest.mark.slow
def test_a_release_at_any_line_of_a_transaction_loses_no_update(database, monkeypatch):
    release_always(monkeypatch)
    con, other = (read_committed(database.connect()) for _ in range(2))
    con.execute("INSERT INTO t VALUES (0, '', 0), (1, '', 0)")
    mutexes, outcomes = (database.engine.commit_lock, database.locks.local.mutex), []

    def intrude():
        outcomes.append(outcome(other, WRITE))
        other.execute("UPDATE t SET price = price + 1 WHERE id = 1")  # This commit releases an idle snapshot.

    for rounds, intruder in enumerate(intruders(intrude, lambda: not any(one.locked() for one in mutexes)), 1):
        con.execute("BEGIN")
        with at_each_line(intruder):
            for sql in (WRITE, WRITE, "COMMIT"):
                con.execute(sql)
        assert outcome(con, "SELECT price FROM t WHERE id = 0") == [(2 * rounds + outcomes.count(1),)]
    assert set(outcomes) == {1, "55P03"}


SCHEMA = """
CREATE TABLE p (id int PRIMARY KEY, n int, u int UNIQUE) WITH (storage = {storage});
CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p DEFERRABLE INITIALLY DEFERRED) WITH (storage = {storage});
CREATE TABLE total (n bigint);
CREATE INDEX ON p (n);
CREATE FUNCTION add() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO total SELECT sum(n) FROM p; RETURN NULL; END';
CREATE CONSTRAINT TRIGGER add AFTER DELETE ON c INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION add();
INSERT INTO p SELECT g, 0, g FROM generate_series(0, 5) g
"""
STATEMENTS = [
    *["UPDATE p SET n = n + 1 WHERE id = {a}", "COMMIT", "COMMIT"] * 3,
    "UPDATE p SET n = n + 1 WHERE id >= {a} RETURNING n",
    "UPDATE p SET u = {b} + 6 WHERE id = {a}",
    "UPDATE p SET id = {b} WHERE id = {a}",
    *["INSERT INTO p VALUES ({a}, 0, {b}) ON CONFLICT DO NOTHING"] * 2,
    "DELETE FROM p WHERE id = {a}",
    "INSERT INTO c VALUES ({a}, {b})",
    "DELETE FROM c WHERE id <= {a}",
    "SELECT * FROM p WHERE n >= {a}",
    "SELECT id FROM p WHERE id = {a} FOR UPDATE",
    "SET CONSTRAINTS ALL IMMEDIATE",
    "SAVEPOINT s",
    "ROLLBACK TO s",
]
DDL = ["ALTER TABLE total ADD IF NOT EXISTS c{a} int", "TRUNCATE total", "CREATE INDEX ON c (p)"]


def trace(seed, connect, statements, storage="memory"):
    """Run random statements in three sessions. `connect` takes the number of the session."""
    rng, seen = random.Random(seed), []
    with ExitStack() as stack:
        sessions = [read_committed(stack.enter_context(closing(connect(at)))) for at in range(3)]
        for sql in SCHEMA.format(storage=storage).split(";\n"):
            sessions[0].execute(sql)
        for _ in range(200):
            con = rng.choice(sessions)
            sql = rng.choice(statements).format(a=rng.randrange(7), b=rng.randrange(7))
            if con.transaction_state == "failed":
                sql = rng.choice(["ROLLBACK", "ROLLBACK TO s"])
            elif con.transaction_state == "idle" and con is not sessions[0]:
                con.execute("BEGIN")
                con.execute("SAVEPOINT s")
            seen.append((sessions.index(con), sql, outcome(con, sql)))
        seen += [outcome(con, "COMMIT") for con in sessions]
        seen += [outcome(con, f"TABLE {name}") for con in sessions for name in ("p", "c", "total")]
        sessions[0].execute("DROP TABLE p, c, total")
        sessions[0].execute("DROP FUNCTION add")
    assert "XX000" not in str(seen)
    return seen


def check_same_traces(monkeypatch, *arguments):
    monkeypatch.setattr(Losses, "earns_priority", False)  # A priority depends on the time.
    release_always(monkeypatch, always=False)
    expected = trace(*arguments)
    release_always(monkeypatch)
    assert trace(*arguments) == expected


SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.slow if seed < 4 else pytest.mark.soak) for seed in range(1, 30))]


@pytest.mark.sampled
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_releases_change_no_result(monkeypatch, database, seed, storage):
    if storage == "disk" and seed % 2:
        monkeypatch.setattr(database.engine.placement, "spill_bytes", 1)
        monkeypatch.setattr("exdbsql.engine.txn.large.spilling.UNMEASURED_ROWS", 0)
    check_same_traces(monkeypatch, seed, lambda _: database.connect(), STATEMENTS + DDL, storage)


@pytest.mark.sampled
@pytest.mark.parametrize("seed", SEEDS)
def test_releases_change_no_result_in_a_cluster(monkeypatch, nodes, seed):
    check_same_traces(monkeypatch, seed, lambda at: nodes[at].connect(), STATEMENTS)
