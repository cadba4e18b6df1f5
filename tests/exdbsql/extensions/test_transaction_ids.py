"""Transaction IDs, their snapshots, and the update counts behind ``xmin``."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import OUTCOMES, UPDATE_COUNTS
from waiting import eventually

from ..real_nodes import nodes

SCHEMA = "CREATE TABLE event (id int PRIMARY KEY, n int DEFAULT 0, tx xid8 DEFAULT pg_current_xact_id())"
SETTLED = "SELECT id FROM event WHERE tx < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY tx"


def run(con, script):
    con.autocommit = True
    return [con.execute(sql) for sql in script.split(";")][-1]


def value(con, script):
    return run(con, script).fetchone()[0]


@pytest.fixture
def database(monkeypatch):
    monkeypatch.setattr("exdbsql.replication.system_keeper.FIRST_SWEEP", 50)
    with Database("ids", Engine(Dictionary())) as made:
        run(made.connect(), SCHEMA)
        yield made


@pytest.fixture
def con(database):
    return database.connect()


@pytest.mark.parametrize("modes", ["", "READ ONLY", "ISOLATION LEVEL SERIALIZABLE", "ISOLATION LEVEL READ COMMITTED"])
@pytest.mark.parametrize(("end", "status"), [("COMMIT", "committed"), ("ROLLBACK", "aborted")])
def test_an_id_lasts_for_its_transaction(con, modes, end, status):
    assert value(con, f"BEGIN {modes}; SELECT txid_current_if_assigned()") is None
    own = value(con, "SAVEPOINT s; SELECT txid_current()")
    assert value(con, "ROLLBACK TO s; SELECT pg_current_xact_id()") == own
    assert value(con, f"SELECT txid_status({own})") == "in progress"
    assert value(con, f"{end}; SELECT txid_status({own})") == status
    assert value(con, "SELECT txid_current()") == own + 1
    assert value(con, f"SELECT txid_status({own + 1})") == "committed"
    assert value(con, f"SELECT age('{own}'::xid)") == 2


def test_an_id_leads_to_the_locks_of_its_transaction(database, con):
    other = database.connect()
    run(other, "SELECT pg_advisory_lock(1)")
    own = value(con, "BEGIN; LOCK event IN SHARE MODE; SELECT txid_current()")
    locks = f"""SELECT held.locktype, held.mode FROM pg_locks AS id JOIN pg_locks AS held USING (virtualtransaction)
        WHERE id.transactionid = '{own}' ORDER BY 1"""
    assert run(other, locks).fetchall() == [("relation", "ShareLock"), ("transactionid", "ExclusiveLock")]
    assert value(other, f"SELECT state FROM pg_stat_activity WHERE backend_xid = '{own}'") == "idle in transaction"
    run(con, "COMMIT")
    assert run(other, locks).fetchall() == []


def test_a_transaction_with_ddl_commits_its_id(con):
    own = value(con, "BEGIN; ALTER TABLE event ADD m int; SELECT txid_current_if_assigned()")
    assert value(con, f"COMMIT; SELECT txid_status({own})") == "committed"


def test_each_commit_of_a_procedure_ends_an_id(con):
    run(con, "SELECT")
    con.execute("DO $$BEGIN FOR i IN 1..3 LOOP INSERT INTO event VALUES (i), (-i); COMMIT; END LOOP; END$$")
    assert value(con, "SELECT count(DISTINCT tx) FROM event WHERE pg_xact_status(tx) = 'committed'") == 3


def test_a_snapshot_lists_the_ids_whose_rows_it_lacks(database, con):
    slow, reader = database.connect(), database.connect()
    first = value(slow, "BEGIN; INSERT INTO event VALUES (1) RETURNING tx")
    run(con, "INSERT INTO event VALUES (2)")
    before = value(reader, "BEGIN; SELECT pg_current_snapshot()")
    assert (before, run(con, SETTLED).fetchall()) == (f"{first}:{first + 2}:{first}", [])
    run(slow, "COMMIT")
    assert value(reader, "SELECT pg_current_snapshot()") == before
    assert run(con, SETTLED).fetchall() == [(1,), (2,)]
    assert run(con, f"SELECT id FROM event WHERE pg_visible_in_snapshot(tx, '{before}')").fetchall() == [(2,)]


def test_a_closed_session_holds_back_no_snapshot(database, con):
    with closing(database.connect()) as other:
        run(other, "BEGIN; INSERT INTO event VALUES (1)")
    run(con, "INSERT INTO event VALUES (2)")
    eventually(lambda: run(con, SETTLED).fetchall() == [(2,)])


@pytest.mark.parametrize(("before", "status"), [("SELECT", "aborted"), ("SAVEPOINT s", "in progress")])
def test_an_error_aborts_an_id_unless_its_block_can_go_on(database, con, before, status):
    own = value(con, "BEGIN; SELECT txid_current()")
    with pytest.raises(exdbsql.DataError):
        run(con, f"{before}; SELECT 1 / 0")
    assert value(database.connect(), f"SELECT txid_status({own})") == status


def test_old_outcomes_are_forgotten(database, con, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.system.transaction_ids.KEPT_OUTCOMES", 5)
    slow = database.connect()
    run(slow, "BEGIN; INSERT INTO event VALUES (1)")
    ids = [value(con, "SELECT txid_current()") for _ in range(20)]
    run(slow, "COMMIT; SELECT txid_current()")
    assert [value(con, f"SELECT txid_status({one})") for one in (ids[0], ids[-1])] == [None, "committed"]
    assert database.engine.tables_by_id[OUTCOMES.id].count() == 5


@pytest.mark.parametrize("text", ["9:8:", "0:4:", "4:9:3", "4:9:9", "4:9:6,5", "4:9", "4:9:x", f"4:{2**64 + 1}:"])
def test_an_invalid_snapshot(con, text):
    with pytest.raises(exdbsql.DataError, match="pg_snapshot"):
        con.execute("SELECT ?::text::pg_snapshot", (text,))


@pytest.mark.parametrize("key", ["", ", PRIMARY KEY (a)", ", PRIMARY KEY (a, b)"])
def test_xmin_changes_with_each_update(con, key):
    run(con, f"CREATE TABLE t (a numeric, b text, n int{key}); INSERT INTO t VALUES (1.0, 'x', 0), (2, 'y', 0)")
    read = "SELECT xmin FROM t WHERE a = 1"
    seen, other = [value(con, read)], value(con, "SELECT xmin FROM t WHERE a = 2")
    for n in 0, 1, 0, 0:
        seen.append(value(con, f"BEGIN; UPDATE t SET n = {n} WHERE a = 1 AND xmin = {seen[-1]} RETURNING xmin"))
        assert value(con, read) == value(con, f"COMMIT; {read}") == seen[-1]
    assert len(set(seen)) == 5
    assert value(con, f"BEGIN; UPDATE t SET n = n; ROLLBACK; {read}") == seen[-1]
    assert value(con, "SELECT xmin FROM t WHERE a = 2") == other


def test_a_waiter_sees_the_new_xmin(database, con):
    version = value(con, "SET row_locks = wait; INSERT INTO event VALUES (1) RETURNING xmin")
    update = f"BEGIN ISOLATION LEVEL READ COMMITTED; UPDATE event SET n = n WHERE xmin = {version}"
    assert run(con, update).rowcount == 1
    with ThreadPoolExecutor() as pool:
        waiter = pool.submit(run, database.connect(), f"SET row_locks = wait; {update}")
        eventually(lambda: value(con, "SELECT count(*) FROM pg_locks WHERE NOT granted"))
        run(con, "COMMIT")
        assert waiter.result().rowcount == 0


def test_counts_go_with_their_rows(database, con):
    counts = database.engine.tables_by_id[UPDATE_COUNTS.id]
    fill = "CREATE TABLE t AS SELECT generate_series(1, 40) n; SELECT xmin FROM t; UPDATE t SET n = n"
    run(con, f"{fill}; DELETE FROM t WHERE n > 30")
    assert counts.count() == 30
    run(con, f"DROP TABLE t; {fill}; UPDATE t SET n = n")
    eventually(lambda: counts.count() == 40)


def test_ids_and_counts_survive_restarts_and_backups(tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        run(con, f"{SCHEMA}; INSERT INTO event VALUES (1) RETURNING xmin")
        version, unfinished = (
            value(con, "UPDATE event SET n = n RETURNING xmin"),
            value(con, "BEGIN; SELECT txid_current()"),
        )
        con.backup(tmp_path / "backup")
    exdbsql.verify(tmp_path / "backup", digests=True)
    exdbsql.restore(tmp_path / "backup", tmp_path / "restored")
    for folder in "db", "restored":
        with closing(exdbsql.connect(tmp_path / folder)) as con:
            row = run(con, f"SELECT xmin, pg_xact_status(tx), txid_status({unfinished}), txid_current() FROM event")
            assert row.fetchone() == (version, "committed", "aborted", unfinished + 1)


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [False, True])
def test_a_failed_node_holds_back_no_snapshot(tmp_path, is_disk):
    def connect(node):
        run(con := cluster.connect(node), "SET read_consistency = 'current'")
        return con

    with nodes(tmp_path, (1, 1, 1), SCHEMA, is_disk=is_disk) as cluster:
        first, second, third = map(connect, range(3))
        lost = value(third, "BEGIN; INSERT INTO event VALUES (1) RETURNING tx")
        assert value(first, "INSERT INTO event VALUES (2) RETURNING tx") == lost + 1
        assert (run(second, SETTLED).fetchall(), value(second, f"SELECT txid_status({lost})")) == ([], "in progress")
        before, after = value(second, "SELECT xmin FROM event"), value(first, "UPDATE event SET n = n RETURNING xmin")
        cluster.databases[2].system_keeper.close()
        cluster.crash(2)
        eventually(lambda: run(second, SETTLED).fetchall() == [(2,)])
        cluster.start(2)
        cluster.ready(2)
        assert run(connect(2), f"SELECT txid_status({lost}), xmin FROM event").fetchall() == [("aborted", after)]
        assert before != after


def test_an_aborted_id_cannot_commit(database, con):
    own = value(con, "BEGIN; INSERT INTO event VALUES (1) RETURNING tx")
    database.system_keeper.live.clear()
    assert value(database.connect(), f"SELECT txid_status({own})") == "aborted"
    with pytest.raises(exdbsql.OperationalError, match="has aborted this transaction"):
        run(con, "COMMIT")
    assert value(con, "SELECT count(*) FROM event") == 0
