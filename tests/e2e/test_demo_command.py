"""`exdbsql demo`: its shell controls the nodes, and no node outlives it."""

import os
import re
import signal
import socket
import subprocess
from contextlib import contextmanager

import psycopg
import pytest

from documents import ROOT, blocks_of
from forked import Popen, run
from local_cluster import EXDBSQL
from waiting import eventually

pytestmark = pytest.mark.slow

SCRIPT = r"""
\kill 0
INSERT INTO sites VALUES (3, 'Dune', 'NA');
\kill 0
\start 1
\stop 7
BEGIN;
INSERT INTO sites VALUES (4, 'Uncommitted', 'NA');
\stop 1
INSERT INTO sites VALUES (5, 'Refused', 'NA');
\kill 2
\start 0
\start 2
SET read_consistency = linearizable;
SELECT string_agg(name, '+' ORDER BY id) FROM sites;
\? kill
"""


def ports_in(text):
    ports = [int(port) for port in re.findall(r"psql -h 127.0.0.1 -p (\d+) -U exdb exdb", text)]
    assert len(ports) == 3, text
    return ports


def is_closed(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


@contextmanager
def running_demo(folder):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with Popen([EXDBSQL, "demo"], text=True, env=os.environ | {"TMPDIR": str(folder)}, **pipes) as process:
        try:
            yield process, "".join(process.stdout.readline() for _ in range(5))
        finally:
            process.kill()


def test_the_shell_follows_the_running_nodes(tmp_path):
    (tmp_path / "click.py").write_text("raise SystemExit('a module of the current directory was imported')")
    environment = os.environ | {"TMPDIR": str(tmp_path), "EXDBSQL_DATABASE_STATE_DIR": str(tmp_path / "another")}
    done = run([EXDBSQL, "demo"], input=SCRIPT, env=environment, cwd=tmp_path, timeout=110)
    assert "Harbour+Glacier+Dune\n" in done.stdout, done.stdout + done.stderr
    assert "Node 1 has stopped. Without a quorum" in done.stdout
    assert "crash a node (SIGKILL)" in done.stdout
    for message in ("node 0 is not running", "node 1 is already running", "node ID: 0, 1, 2", "rolled back", "57P03"):
        assert message in done.stderr
    assert done.returncode == 1
    assert all(map(is_closed, ports_in(done.stdout)))
    assert [path.name for path in tmp_path.iterdir()] == ["click.py"]


def test_the_example_in_the_readme_ships_its_row():
    (example,) = (block.text for block in blocks_of(ROOT / "README.md") if block.language == "pgsql")
    done = run([EXDBSQL, "demo"], input=f"{example}\n\\c 1\nSELECT total FROM sale;", timeout=110)
    assert done.returncode == 0, done.stderr
    assert done.stdout.endswith("total\n9.90\n")


def test_sigterm_removes_nodes_and_files(tmp_path):
    with running_demo(tmp_path) as (process, greeting):
        with psycopg.connect(re.search(r"postgresql://\S+", greeting)[0]) as connection:
            assert connection.execute("SELECT count(*) FROM readings").fetchall() == [(2,)]
        process.terminate()
        assert process.wait(60) == 128 + signal.SIGTERM
    assert all(map(is_closed, ports_in(greeting)))
    assert list(tmp_path.iterdir()) == []


def test_the_nodes_end_when_the_demo_is_killed(tmp_path):
    with running_demo(tmp_path) as (_, greeting):
        assert not any(map(is_closed, ports_in(greeting)))
    eventually(lambda: all(map(is_closed, ports_in(greeting))))
