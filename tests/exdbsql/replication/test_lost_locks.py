"""A lock on one row guards other rows: it excludes others, or its holder does not commit (R16)."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from paused_node import drop_lock_channel, paused

import exdbsql
from exdbsql.session.commits import Committer
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE flight (id int PRIMARY KEY, touched int);
CREATE TABLE passenger (flight int, name text);
CREATE LOCAL TABLE note (flight int, name text);
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Node 0 always leads."""
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 0), SCHEMA) as made:
        made.connect(0).execute("INSERT INTO flight SELECT generate_series(1, 50), 0")
        yield made


@pytest.fixture
def connect(cluster):
    made = []

    def connect(node, script="SELECT"):
        made.append(cluster.connect(node))
        run(made[-1], "SET row_locks = wait; SET read_consistency = 'current'; SET sequence_allocation = ordered")
        run(made[-1], f"SET default_transaction_isolation = 'read committed'; {script}")
        return made[-1]

    connect(0, "DELETE FROM passenger")
    yield connect
    for con in made:
        con.close()


def run(con, script):
    return [con.execute(sql) for sql in script.split(";")][-1]


def outcome(con, sql):
    try:
        run(con, sql)
    except exdbsql.Error as error:
        return error.sqlstate
    return "done"


def take_all_locks(cluster, con):
    with paused(cluster.node(1)):
        drop_lock_channel(cluster.node(0), 1)
        run(con, "BEGIN; LOCK flight, passenger; COMMIT")


@pytest.mark.parametrize("checks_at_origin", [True, False])
def test_no_holder_commits_after_others_have_held_its_locks(cluster, connect, monkeypatch, checks_at_origin):
    if not checks_at_origin:
        monkeypatch.setattr(Committer, "_check_epoch", lambda *_: None)
    locks = [
        "SELECT FROM flight WHERE id = 1 FOR UPDATE",
        "SELECT FROM flight WHERE id = 2 FOR KEY SHARE",
        "SELECT FROM flight WHERE id = 3 FOR UPDATE SKIP LOCKED",
        "UPDATE flight SET touched = touched + 1 WHERE id = 4",
        "SELECT FROM flight WHERE id = 5 FOR SHARE; CREATE TABLE extra (a int)",
        "SELECT FROM flight WHERE id = 6 FOR UPDATE; NOTIFY booked",
        "INSERT INTO passenger VALUES (7, 'only a weak lock')",
    ]
    holders, reader = [connect(1, f"BEGIN; {lock}") for lock in locks], connect(1, "BEGIN; TABLE flight")
    take_all_locks(cluster, connect(0))
    book = "INSERT INTO passenger VALUES (1, 'late'); COMMIT"
    assert [outcome(con, book) for con in holders] == ["40001"] * len(locks)
    assert [connect(node).execute("TABLE passenger").fetchall() for node in (0, 1)] == [[], []]
    assert [outcome(reader, book), outcome(holders[0], f"BEGIN; {locks[0]}; {book}")] == ["done", "done"]


@pytest.mark.parametrize("sql", ["INSERT INTO flight VALUES (1, 0)", "SELECT FROM flight FOR UPDATE"])
def test_a_statement_that_is_prepared_before_the_first_quorum_commits(tmp_path, monkeypatch, sql):
    waits = Event()

    def write(con):
        run(con, "SET row_locks = wait; BEGIN ISOLATION LEVEL READ COMMITTED")
        con.session.plan(sql)
        return outcome(con, f"{sql}; INSERT INTO flight VALUES (3, 0); COMMIT")

    with nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as made, ThreadPoolExecutor() as pool:
        run(made.connect(1), "SET row_locks = wait; INSERT INTO flight VALUES (0, 0)")
        made.crash(1)
        eventually(lambda: not made.node(0)._runtime.locks.service.may_hold_locks(1), "the end of its epoch")
        run(made.connect(0), "INSERT INTO flight VALUES (2, 0)")
        made.crash(0)
        made.start(1)
        con, wait_ready = made.connect(1), made.node(1).wait_ready
        monkeypatch.setattr(made.node(1), "wait_ready", lambda *given: waits.set() or wait_ready(*given))
        writing = pool.submit(write, con)
        assert waits.wait(DEADLINE_S)
        made.start(0)
        assert writing.result() == "done"


def test_local_rows_are_guarded_too(cluster, connect):
    holder = connect(1, "BEGIN; SELECT FROM flight WHERE id = 1 FOR UPDATE; INSERT INTO note VALUES (1, 'guarded')")
    other = connect(1, "BEGIN; INSERT INTO note VALUES (2, 'free')")
    take_all_locks(cluster, connect(0))
    assert [outcome(holder, "COMMIT"), outcome(other, "COMMIT")] == ["40001", "done"]


def test_a_lock_from_a_new_server_outlasts_the_doubt_about_the_former(cluster, connect, monkeypatch):
    holder, runtime = connect(1), cluster.node(1)._runtime
    epoch = runtime.locks.service.epoch
    with monkeypatch.context() as late_timer:
        late_timer.setattr(runtime, "_refresh", lambda: None)
        take_all_locks(cluster, connect(0))
        eventually(lambda: runtime.locks.service.epoch != epoch, "a new epoch")
        with ThreadPoolExecutor() as pool:
            locking = pool.submit(outcome, holder, "SELECT pg_advisory_lock(7)")
            eventually(lambda: any(lock.space[0] == "advisory" for lock in listing(cluster) if lock.granted), "a grant")
            late_timer.undo()
    assert [locking.result(), outcome(holder, "SELECT pg_advisory_unlock(7)")] == ["done", "done"]


def test_a_holder_keeps_its_locks_over_a_dropped_connection(cluster, connect, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.locks.server.RECONNECT_S", DEADLINE_S)
    monkeypatch.setattr("exdbsql.cluster.locks.server.GRACE_S", DEADLINE_S)
    lock = "SELECT FROM flight WHERE id = 1 FOR UPDATE NOWAIT"
    holder, other = connect(1, f"BEGIN; {lock}"), connect(0)
    with paused(cluster.node(1)):
        drop_lock_channel(cluster.node(0), 1)
        assert outcome(other, lock) == "55P03"
    run(holder, "SELECT FROM flight WHERE id = 2 FOR UPDATE")
    assert outcome(other, lock) == "55P03"
    assert outcome(holder, "INSERT INTO passenger VALUES (1, 'kept'); COMMIT") == "done"


@pytest.mark.parametrize(("refusals", "state"), [(3, "done"), (1000, "57P03")])
def test_a_holder_waits_briefly_for_its_quorum(cluster, connect, monkeypatch, refusals, state):
    def require_quorum():
        if next(left, None):
            raise exdbsql.NoQuorumError("no quorum")

    holder, left = connect(1, "BEGIN; UPDATE flight SET touched = 2 WHERE id = 1"), iter([True] * refusals)
    monkeypatch.setattr(cluster.node(1), "require_quorum", require_quorum)
    assert outcome(holder, "COMMIT") == state


def listing(cluster):
    return cluster.databases[1].locks.listing()


def is_waiting(cluster):
    return not all(lock.granted for lock in listing(cluster) if lock.space[0] == "advisory")


def test_a_long_routine_holds_all_its_locks(cluster, connect):
    gate = connect(0, "SELECT pg_advisory_lock(1)")
    loop = "FOR i IN 1..50 LOOP UPDATE flight SET touched = 1 WHERE id = i; END LOOP; PERFORM pg_advisory_xact_lock(1)"
    with ThreadPoolExecutor() as pool:
        call = pool.submit(connect(1).execute, f"DO $$ BEGIN {loop}; END $$")
        try:
            eventually(lambda: is_waiting(cluster), "the routine waits")
            assert gate.execute("SELECT id FROM flight FOR SHARE SKIP LOCKED").fetchall() == []
        finally:
            gate.execute("SELECT pg_advisory_unlock(1)")
        call.result()


def test_values_that_a_routine_has_drawn_ahead_end_with_a_wait(cluster, connect):
    gate = connect(0, "CREATE TABLE ledger (id serial, name text); BEGIN; SELECT pg_advisory_xact_lock(1)")
    entry = "INSERT INTO ledger (name) VALUES ('{}')".format
    body = f"FOR i IN 1..5 LOOP {entry('early')}; END LOOP; PERFORM pg_advisory_xact_lock(1); {entry('waiter')}"
    with ThreadPoolExecutor() as pool:
        call = pool.submit(connect(1).execute, f"DO $$ BEGIN {body}; END $$")
        try:
            eventually(lambda: is_waiting(cluster), "the routine waits")
        finally:
            run(gate, f"{entry('holder')}; COMMIT")
        call.result()
    assert gate.execute("SELECT name FROM ledger ORDER BY id OFFSET 5").fetchall() == [("holder",), ("waiter",)]
