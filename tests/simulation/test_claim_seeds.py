"""A statement writes a key and skips locked rows. It gets exactly the free rows, and keeps the lock of its key."""

import sys
from random import Random

import pytest

import exdbsql
from exdbsql.session.locking.statement_locks import StatementLocks

from .test_partition_lock_seeds import sessions

JOBS = range(1, 7)


def is_locked(con, sql):
    con.execute("SAVEPOINT probe")
    try:
        con.execute(sql)
    except exdbsql.OperationalError as error:
        assert error.sqlstate == "55P03"
        return True
    finally:
        con.execute("ROLLBACK TO probe")
    return False


def run_seed(seed):
    rng = Random(seed)
    with sessions(in_cluster=seed % 2) as (holder, claimer):
        for con in holder, claimer:
            con.autocommit = True
            con.execute("SET row_locks = wait")
            con.execute("SET read_consistency = current")
        holder.execute("SET lock_timeout = 50")
        holder.execute("CREATE TABLE job (id int PRIMARY KEY)")
        holder.execute("CREATE TABLE done (id int PRIMARY KEY)")
        holder.executemany("INSERT INTO job VALUES (?)", [(one,) for one in JOBS])
        for key in range(4):
            held, limit = rng.sample(JOBS, rng.randrange(len(JOBS))), rng.choice((1, 3, None))
            for con in holder, claimer:
                con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
            holder.execute("SELECT FROM job WHERE id = ANY (?) FOR UPDATE", (held,))
            insert = f"INSERT INTO done VALUES ({key})"
            end = f"ORDER BY 1 LIMIT {limit}" if limit else ""
            claim = f"WITH i AS ({insert} RETURNING id) SELECT job.id FROM job, i {end} FOR UPDATE OF job SKIP LOCKED"
            assert sorted(claimer.execute(claim)) == [(one,) for one in JOBS if one not in held][:limit]
            assert is_locked(holder, insert), "the statement has lost a lock"
            for con in claimer, holder:
                con.execute("COMMIT")


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed)


def test_a_claim_that_drops_queued_locks_is_found(monkeypatch):
    def settles_too_late(locks, settle=StatementLocks.settle):
        if sys._getframe(1).f_code.co_name != "claim":
            settle(locks)

    monkeypatch.setattr(StatementLocks, "settle", settles_too_late)
    with pytest.raises(AssertionError, match="lost a lock"):
        test_seeds(range(10))
