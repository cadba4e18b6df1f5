"""The server of temporary databases: isolation, cleanup and the life of its process."""

import mmap
import os
import signal
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest

from exdbsql.session.limits.process_memory import IS_MEASURABLE
from exdbsql.testing.server import Server
from waiting import eventually

STATE = """
SELECT (SELECT count(*) FROM pg_class WHERE relname IN ('t', 'ids')),
       (SELECT count(*) FROM pg_namespace WHERE nspname = 'app'),
       (SELECT count(*) FROM pg_roles WHERE rolname = 'ann'),
       (SELECT count(*) FROM pg_database WHERE datname = 'other'),
       (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'),
       (SELECT count(*) FROM pg_stat_activity WHERE pid <> pg_backend_pid()),
       current_setting('statement_timeout')
"""


@pytest.fixture(scope="module")
def server():
    server = Server()
    yield server
    server.close()


def state(url):
    with psycopg.connect(url) as connection:
        return connection.execute(STATE).fetchone()


def refuses(url):
    try:
        psycopg.connect(url).close()
    except psycopg.OperationalError:
        return True
    return False


def test_nothing_of_one_database_reaches_the_next(server):
    with server.database() as url:
        leaked = psycopg.connect(url, autocommit=True)
        leaked.execute("CREATE DATABASE other")
        leaked.execute("CREATE TABLE t (a int); CREATE SEQUENCE ids; CREATE SCHEMA app; CREATE ROLE ann")
        leaked.execute("ALTER ROLE exdb SET statement_timeout = '1h'")
        leaked.execute("BEGIN; LOCK TABLE t; SELECT pg_advisory_lock(1)")
        assert state(url) == (2, 1, 1, 1, 1, 1, "1h")
    with leaked, server.database() as url:
        assert state(url) == (0, 0, 0, 0, 0, 0, "0")
        leaked.close()


def test_dropping_ends_a_running_statement_and_closes_the_port(server):
    with server.database() as url:
        leaked = psycopg.connect(url, autocommit=True)
        leaked.pgconn.send_query(b"SELECT pg_sleep(1000)")
    assert leaked.pgconn.get_result().status == psycopg.pq.ExecStatus.FATAL_ERROR
    leaked.close()
    assert refuses(url)


def test_an_old_url_cannot_reach_a_database_that_has_its_port(server):
    with server.database() as old, server.database() as new:
        assert refuses(urlsplit(new)._replace(path=urlsplit(old).path).geturl())


@pytest.mark.skipif(not IS_MEASURABLE, reason="needs /proc")
def test_dropping_frees_the_rows(server):
    def resident_mb():
        return int(Path(f"/proc/{server._process.pid}/statm").read_text().split()[1]) * mmap.PAGESIZE // 2**20

    with server.database() as url, psycopg.connect(url, autocommit=True) as connection:
        before = resident_mb()
        connection.execute("CREATE TABLE t AS SELECT repeat('x', 100000) || n AS a FROM generate_series(1, 1000) n")
        assert resident_mb() > before + 80
    eventually(lambda: resident_mb() < before + 40)


def test_the_next_database_replaces_a_dead_process(server):
    with server.database():
        server._process.kill()
        server._process.wait()
    with server.database() as url:
        assert not refuses(url)


def test_a_process_that_cannot_start_is_reported(tmp_path, monkeypatch, capfd):
    (tmp_path / "exdbsql.py").write_text("raise SystemExit('broken installation')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with pytest.raises(RuntimeError, match="exited with status 1"):
        Server().open_database("a")
    assert "broken installation" in capfd.readouterr().err


OWNER = """
import os, sys
from exdbsql.testing.server import Server
server = Server()
print(server.open_database("a"), flush=True)
if sys.argv[1] == "forked":
    os.fork()
sys.stdin.read()
"""


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["alone", "forked"])
def test_the_process_ends_when_its_owner_is_killed(kind):
    command = [sys.executable, "-c", OWNER, kind]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as owner:
        url = owner.stdout.readline().strip()
        assert not refuses(url)
        os.kill(owner.pid, signal.SIGKILL)
        eventually(lambda: refuses(url))
