"""SKIP LOCKED under a leader that answers as 0.5.0 does. test_locks_beside_release.py runs the real one."""

from itertools import islice

import pytest

import exdbsql
from exdbsql.cluster.locks.table import BUSY, LockRequest, LockTable
from exdbsql.session.locking import statement_locks
from exdbsql.session.locking.statement_locks import StatementLocks
from waiting import eventually

from ..real_nodes import nodes

TAKE = "SELECT id FROM q WHERE {} FOR UPDATE SKIP LOCKED"
HELD = "SELECT count(*) FROM pg_locks WHERE locktype = 'tuple' AND pid = pg_backend_pid()"


def narrow(table, request):
    """0.5.0 also grants the keys on which a lock on all rows has passed the owner."""
    singles = (LockRequest(request.owner, request.space, {key}, request.mode, False) for key in request.order)
    free = (key for one in singles if not table._is_busy(one) for key in one.keys)
    request.keys = {*islice(free, request.most)} or {*request.order}


@pytest.fixture(params=[0.0, 5.0], ids=["near", "distant"])
def sessions(request, tmp_path, monkeypatch):
    monkeypatch.setattr(LockTable, "_refusal", lambda *_: BUSY)
    monkeypatch.setattr(LockTable, "_narrow", narrow)
    monkeypatch.setattr(StatementLocks, "_may_have_old_leader", lambda *_: True)
    monkeypatch.setattr(StatementLocks, "round_trip_ms", request.param)
    monkeypatch.setattr(statement_locks, "_LARGEST_SET", 20)
    with nodes(tmp_path, (1,), "CREATE TABLE q (id int PRIMARY KEY)", is_disk=True) as cluster:
        holder, worker = cluster.connect(0), cluster.connect(0)
        holder.execute("INSERT INTO q SELECT generate_series(1, 100)")
        for con in holder, worker:
            con.execute("SET row_locks = wait")
            con.execute("BEGIN")
        yield holder, worker


@pytest.mark.sampled
@pytest.mark.parametrize("rows", ["id = 1", "id < 3", "id < 9 ORDER BY id LIMIT 2"])
def test_a_lock_on_all_rows_that_ends_after_the_refusal_hides_no_row(sessions, monkeypatch, rows):
    holder, worker = sessions
    acquire, refusals = StatementLocks._acquire, []

    def end_lock_after_refusal(*arguments):
        if not (is_granted := acquire(*arguments)):
            refusals.append(arguments)
            holder.rollback()
        return is_granted

    holder.execute("SELECT FROM q WHERE id > 9 FOR UPDATE")
    monkeypatch.setattr(StatementLocks, "_acquire", end_lock_after_refusal)
    try:
        outcome = worker.execute(TAKE.format(rows)).fetchall()
    except exdbsql.OperationalError as error:
        outcome = error.sqlstate
    assert refusals and outcome in ("55P03", [(1,)] if rows == "id = 1" else [(1,), (2,)])


@pytest.mark.parametrize("rows", ["id <= 3", "id <= 3 ORDER BY id LIMIT 3"])
def test_a_passed_row_does_not_hide_a_lock_on_all_rows(sessions, rows):
    holder, worker = sessions
    worker.execute("SELECT FROM q WHERE id = 1 FOR SHARE")
    holder.execute(TAKE.format("id > 9")).fetchall()
    with pytest.raises(exdbsql.OperationalError, match="could not obtain lock"):
        worker.execute(TAKE.format(rows)).fetchall()


@pytest.mark.sampled
@pytest.mark.parametrize("row_locks", ["wait", "optimistic"])
@pytest.mark.parametrize(("rows", "taken"), [("id = 1", []), ("id <= 2", []), ("id <= 3", [(3,)])])
def test_only_the_returned_rows_stay_locked(sessions, rows, taken, row_locks):
    holder, worker = sessions
    worker.execute(f"SET row_locks = {row_locks}")
    holder.execute("SELECT FROM q WHERE id <= 2 FOR UPDATE")
    assert worker.execute(TAKE.format(rows)).fetchall() == taken
    eventually(lambda: worker.execute(HELD).fetchall() == [(len(taken),)])
