"""A node saves many unshipped rows beside its commits."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

import exdbsql as exdb
from exdbsql.replication.detached import local_changes
from job_patches import replace_bulk_pause
from waiting import DEADLINE_S, eventually

from .. import real_nodes
from .held_saves import hold_saves, lose_power, saved_scripts
from .random_migrations import run

CREATE = "CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, v int, up int REFERENCES d) WITH (storage = '{}')"
ROWS = [(key, key, min(key + 1, 30)) for key in range(1, 31)]


@pytest.fixture(params=["memory", "disk"])
def create(request):
    return CREATE.format(request.param)


@pytest.fixture
def released(monkeypatch):
    return hold_saves(monkeypatch)


@pytest.fixture
def pair(tmp_path, create, released):
    """Node 0 is the only voter, and has the rows."""
    with real_nodes.nodes(tmp_path, (1, 0), is_disk=True) as nodes:
        run(nodes.connect(0), f"ALTER CLUSTER UPGRADE; {create}")
        nodes.connect(0).execute("INSERT INTO d SELECT i, i, least(i + 1, 30) FROM generate_series(1, 30) i")
        eventually(lambda: "d" in nodes.databases[1].engine.tables)
        yield nodes
        released.set()


def loaded(nodes, create):
    (script,) = saved_scripts(nodes, 0)
    con = nodes.connect(1)
    run(con, f"DROP TABLE IF EXISTS d; {create}")
    for line in script.splitlines():
        if not line.startswith("--"):
            con.execute(line)
    return con.execute("TABLE d ORDER BY id").fetchall()


def test_commits_continue_and_do_not_change_the_script(pair, create, released, monkeypatch):
    monkeypatch.setattr(local_changes, "ORDERED_BYTES", 5000)
    run(pair.connect(1), "ALTER TABLE d DROP v; INSERT INTO t VALUES (1, 'replicated')")
    run(pair.connect(0), "DELETE FROM d WHERE id < 10; UPDATE d SET up = NULL; INSERT INTO d VALUES (99, NULL)")
    run(pair.connect(0), "SCATTER d TO 1; EVICT d RECEIVED BY 1; TRUNCATE d")
    assert pair.databases[0].engine.unsaved_drops
    released.set()
    assert loaded(pair, create) == ROWS


def test_a_checkpoint_waits_and_a_restart_saves_the_rows(pair, create, released):
    pair.connect(1).execute("DROP TABLE d")
    con = pair.connect(0)
    run(con, "INSERT INTO l VALUES (1); SET statement_timeout = 300")
    with pytest.raises(exdb.OperationalError, match="statement timeout"):
        con.execute("CHECKPOINT")
    lose_power(pair, 0, released)
    assert loaded(pair, create) == ROWS
    assert pair.connect(0).execute("TABLE l").fetchall() == [(1,)]


@pytest.mark.parametrize("ending", ["close", "detach"])
def test_the_end_of_a_membership_waits(pair, released, ending):
    pair.connect(1).execute("INSERT INTO d VALUES (50, 50, NULL)")
    pair.databases[0].replication._kept.save_folder = None  # Its statement would wait for its own script.
    pair.connect(0).execute("DROP TABLE d")
    eventually(lambda: pair.databases[1].engine.unsaved_drops)
    end = (lambda: pair.crash(1)) if ending == "close" else pair.connect(1).detach
    with ThreadPoolExecutor() as pool:
        ended = pool.submit(end)
        with pytest.raises(TimeoutError):
            ended.result(0.2)
        released.set()
        ended.result(DEADLINE_S)
    (script,) = (pair.folder / "1").glob("discarded-*.sql")
    assert "'50'" in script.read_text()


@contextmanager
def waiting_drop(nodes):
    """Yield the connection and the future of a statement that waits for its script."""
    with ThreadPoolExecutor() as pool:
        con = nodes.connect(0)
        dropped = pool.submit(con.execute, "ALTER TABLE d DROP v")
        eventually(lambda: nodes.databases[0].engine.unsaved_drops)
        run(nodes.connect(0), "INSERT INTO d VALUES (99, NULL); CREATE TABLE other (id int)")
        assert not dropped.done()
        yield con, dropped


def test_the_statement_waits_for_its_script_without_locks(pair, released):
    with waiting_drop(pair) as (_, dropped):
        released.set()
        dropped.result(DEADLINE_S)
    assert len(list((pair.folder / "0").glob("discarded-*.sql"))) == 1


def test_a_cancellation_ends_only_the_wait(pair, create, released):
    with waiting_drop(pair) as (con, dropped):
        eventually(lambda: con.cancel() or dropped.done())
        dropped.result()
    released.set()
    assert loaded(pair, create) == ROWS


def test_the_statement_reports_a_failed_write(pair, released):
    with waiting_drop(pair) as (_, dropped):
        (pair.folder / "0" / "handled-drops-0.tmp").mkdir()
        released.set()
        with pytest.raises(exdb.OperationalError, match=r"DDL has committed, but .* cannot be saved"):
            dropped.result(DEADLINE_S)


def test_the_progress_is_shown(pair, released, monkeypatch):
    shown, con = [], pair.connect(0)
    query = "SELECT phase, rows_total FROM exdb_ddl_progress() WHERE phase LIKE 'saving%'"
    replace_bulk_pause(monkeypatch, lambda *_: shown.extend(con.execute(query).fetchall()))
    released.set()
    pair.connect(0).execute("DROP TABLE d")
    assert set(shown) == {("saving unshipped rows", 30)}
    eventually(lambda: not con.execute(query).fetchall())
