"""The command line on a folder that an application has open."""

# The tests name imported fixtures as arguments.
# ruff: noqa: F811

import os
import signal
import subprocess
from contextlib import closing

import pytest

import exdbsql
import loopback
from exdbsql.shell.app import greeting
from exdbsql.shell.connection.link import ConnectionAbandoned, ConnectionLostError
from exdbsql.shell.connection.targets import link_to, second_link

from ..exdbsql.sharing.conftest import process, sockets  # noqa: F401  fixtures
from ..exdbsql.sharing.test_shared_folders import CLI, SCHEMA, folder, opening, owner  # noqa: F401  fixtures


@pytest.fixture
def run(tmp_path):
    def run_command(*arguments, status=0):
        done = subprocess.run([*CLI, *arguments], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    return run_command


def as_node():
    return {"join": f"127.0.0.1:{loopback.free_ports(1)[0]}"}


@pytest.mark.slow
@pytest.mark.parametrize("kind", [dict, as_node])
@pytest.mark.parametrize("by_url", [False, True])
def test_every_command_works_beside_the_application(run, process, folder, tmp_path, kind, by_url):
    application = process(opening(folder, schema=SCHEMA, archive=str(tmp_path / "archive"), **kind()))
    target = application.ask("db.url") if by_url else "./data"
    (tmp_path / "more.csv").write_text("n\n1\n2\n")
    run("import", "./more.csv", target)
    script = "-c", "CREATE DATABASE other", "-c", "\\c other", "-c", "CREATE TABLE elsewhere (id int)", "-c", "\\c"
    said = run("shell", target, *script)
    assert 'Connected to database "other"' in said and "this process" not in said
    assert "more" in run("status", target)
    assert "2 rows" in run("backup", target, "./copy")
    assert "COPY public.more" in run("dump", target)
    assert "CREATE TABLE elsewhere" in run("dump", target, "-d", "other")
    assert application.ask("db.is_here")


@pytest.mark.slow
def test_a_report_does_not_start_a_node(run, folder):
    exdbsql.open(folder, **as_node()).close()
    for command in ("status", "./data"), ("dump", "./data"), ("backup", "./data", "./copy"):
        assert "the cluster node in ./data is not running" in run(*command, status=2)


def test_connect_takes_the_url_of_a_folder(folder, monkeypatch):
    monkeypatch.setenv("PGSSLMODE", "require")  # libpq too ignores it on a socket.
    with exdbsql.open(folder, schema=SCHEMA) as db, exdbsql.connect(url := db.url) as con:
        assert con.execute("SELECT current_user, count(*) FROM t").fetchall() == [("exdb", 0)]
    with pytest.raises(exdbsql.OperationalError, match="no process has a database open"):
        exdbsql.connect(url)


def test_a_killed_owner_is_reported_once(owner, folder):
    with closing(link_to(str(folder))) as link:
        link.execute("BEGIN")
        link.execute("INSERT INTO t VALUES (1)")
        with closing(second_link(link)) as second:
            assert second.execute("TABLE t").rows == [] and not second.is_in_process
        owner.kill()
        with pytest.raises(ConnectionLostError) as caught:
            link.execute("INSERT INTO t VALUES (2)")
        assert caught.value.fate == "The open transaction was rolled back."
        assert link.execute("TABLE t").rows == []


def test_ctrl_c_abandons_a_paused_owner(owner, folder, monkeypatch):
    def wait_and_press(futures, timeout):
        if all(future.running() for future in futures):
            raise KeyboardInterrupt

    with closing(link_to(str(folder))) as link:
        link.open()
        assert greeting(link).startswith(f'exdbsql: database "exdb" at {folder}.')
        os.kill(owner.process.pid, signal.SIGSTOP)
        with monkeypatch.context() as patch, pytest.raises(ConnectionAbandoned):
            patch.setattr("exdbsql.shell.connection.link.wait", wait_and_press)
            link.execute("SELECT 1")
        os.kill(owner.process.pid, signal.SIGCONT)
        assert link.execute("SELECT 2").rows == [(2,)]
