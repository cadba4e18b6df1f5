"""``exdb_jobs`` and ``exdb_cancel_job``."""

from concurrent.futures import ThreadPoolExecutor
from itertools import repeat

import pytest

import exdbsql
from exdbsql.cluster.exchange.participant import Participant
from exdbsql.schema.threads.jobs import Job
from exdbsql.schema.threads.steps import BLOCKED
from tests.exdbsql.real_nodes import nodes
from waiting import DEADLINE_S, eventually

SCHEMA = "CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY); CREATE TABLE t (id int PRIMARY KEY, body text)"
FILL = "INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 6000) i"


@pytest.fixture
def made(tmp_path):
    with nodes(tmp_path, (1, 0), SCHEMA) as running:
        yield running


def cancel(con, kind):
    return con.execute(
        f"SELECT pid, exdb_cancel_job(id) FROM exdb_jobs WHERE kind = '{kind}' AND cancellable"
    ).fetchall()


def sqlstate_of(call, *arguments, **options):
    with pytest.raises(exdbsql.Error) as caught:
        call(*arguments, **options)
    return caught.value.sqlstate


def test_background_jobs_need_privileges(made):
    con, scheduler = made.connect(0), made.databases[0].engine.jobs
    job = scheduler.job("test", is_cancellable=True)
    job.report("waiting", 1)
    job.start(cost for cost in repeat(BLOCKED))
    query = "SELECT id, phase, done, total FROM exdb_jobs WHERE kind = 'test'"
    con.execute("CREATE ROLE plain")
    for role, rows in ("plain", []), ("pg_read_all_stats", [(job.id, "waiting", 1, None)]):
        con.execute(f"SET ROLE {role}")
        assert con.execute(query).fetchall() == rows
        assert sqlstate_of(con.execute, f"SELECT exdb_cancel_job({job.id})") == "42501"
    con.execute("RESET ROLE")
    assert cancel(con, "test") == [(None, True)]
    eventually(lambda: not con.execute(query).fetchall())
    assert con.execute(f"SELECT exdb_cancel_job({job.id})").fetchone() == (False,)
    with scheduler.job("kept") as kept:
        assert sqlstate_of(con.execute, f"SELECT exdb_cancel_job({kept.id})") == "55000"


def test_a_statement_ends_with_its_job(made, monkeypatch):
    con, admin, pause, cancelled = made.connect(0), made.connect(0), Job.pause, []
    con.execute(FILL)

    def cancel_once(job, *cost):
        if job.owner is not None and not cancelled:
            cancelled.extend(pool.submit(cancel, admin, "bulk change").result())
        pause(job, *cost)

    monkeypatch.setattr(Job, "pause", cancel_once)
    with ThreadPoolExecutor() as pool:
        assert sqlstate_of(con.execute, "CREATE INDEX i ON t (body)") == "57014"
    assert cancelled == con.execute("SELECT pg_backend_pid(), to_regclass('i') IS NULL").fetchall()
    assert not admin.execute("SELECT * FROM exdb_ddl_progress()").fetchall()


def test_a_cancelled_exchange_ships_nothing(made, monkeypatch):
    con, admin = made.connect(0), made.connect(0)
    con.execute("INSERT INTO d VALUES (1)")
    monkeypatch.setattr(Participant, "received", lambda *_: None)
    with ThreadPoolExecutor() as pool:
        scatter = pool.submit(con.execute, "SCATTER d TO 1")
        eventually(lambda: cancel(admin, "exchange"))
        assert sqlstate_of(scatter.result, DEADLINE_S) == "57014"
    eventually(lambda: not cancel(admin, "exchange"))
    assert made.connect(1).execute("TABLE d").fetchall() == []


def test_a_cancelled_backup_leaves_no_file(made, tmp_path):
    con, admin, path = made.connect(0), made.connect(0), tmp_path / "backup"
    con.execute(FILL)
    assert sqlstate_of(con.backup, path, progress=lambda *_: cancel(admin, "backup")) == "57014"
    assert not path.exists() and not cancel(admin, "backup")


def test_a_snapshot_is_a_job_on_both_nodes(made):
    made.connect(0).execute(FILL)
    query = "SELECT phase, done FROM exdb_jobs WHERE kind = 'snapshot'"
    chunks, spool = made.databases[0].replication.log.snapshot(), made.databases[1].replication.log.new_spool()
    spool.append(first := next(chunks))
    listed = [made.connect(node).execute(query).fetchall() for node in (0, 1)]
    assert listed == [[("sending", len(first))], [("receiving", len(first))]]
    del chunks
    assert len(list(spool)) == 1
    assert [made.connect(node).execute(query).fetchall() for node in (0, 1)] == [[], []]
