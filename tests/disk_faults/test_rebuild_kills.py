"""Kills a database while it replaces a damaged table file beside commits, checkpoints and an open snapshot."""

import signal
import subprocess
import sys
from contextlib import closing

import pytest

import exdbsql

PROGRAM = """
import itertools, os, signal, sys, threading, time
import exdbsql
from exdbsql.engine.disk import disk, readable, rebuild, ticker
from exdbsql.schema.threads import jobs

ticker.TICK_S, jobs.SLICE_S, readable._BATCH_KEYS = 0.01, 0, 50
folder, site, later_commits = sys.argv[1], sys.argv[2], int(sys.argv[3])
owner = {"add": rebuild._Copy, "finish": rebuild._Copy, "switch_to": disk.Disk, "_remove": disk}[site]
real, reached = getattr(owner, site), threading.Event()

def killing(*arguments):
    real(*arguments)
    reached.set()
    if not later_commits:
        os.kill(os.getpid(), signal.SIGKILL)
    elif site == "finish":  # the later commits go to both databases
        time.sleep(100)

setattr(owner, site, killing)
con, reader = exdbsql.connect(folder), exdbsql.connect(folder)
con.autocommit = reader.autocommit = True
try:
    con.execute("SELECT max(v) FROM lost")
except exdbsql.OperationalError:
    con.execute("DROP TABLE lost")
reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
rest = later_commits
for done in itertools.count(1):
    assert reader.execute("SELECT count(*), sum(n) FROM kept").fetchall() == [(600, 0)]
    con.execute("UPDATE kept SET n = n + 1 WHERE id % 50 = ?", [done % 50])
    print(done, flush=True)
    if done % 3 == 0:
        con.session._database.storage.write_checkpoint()
    if reached.is_set() and (rest := rest - 1) <= 0:
        os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("site", "later_commits"), [("add", 0), ("finish", 4), ("switch_to", 0), ("switch_to", 4), ("_remove", 0)]
)
def test_no_acknowledged_commit_is_lost(tmp_path, site, later_commits):
    with closing(exdbsql.connect(tmp_path)) as con:
        con.autocommit = True
        con.execute("CREATE TABLE lost WITH (storage = disk) AS SELECT md5(g::text) v FROM generate_series(1, 800) g")
        con.session._database.storage.write_checkpoint()
        (name,) = {path.name for path in tmp_path.rglob("*.sst")}
        con.execute("CREATE TABLE kept (id int PRIMARY KEY, n int) WITH (storage = disk)")
        con.execute("CREATE INDEX ON kept (n)")
        con.execute("INSERT INTO kept SELECT g, 0 FROM generate_series(0, 599) g")
        con.session._database.storage.write_checkpoint()
    (path,) = tmp_path.rglob(name)
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)

    command = [sys.executable, "-c", PROGRAM, tmp_path, site, str(later_commits)]
    run = subprocess.run(command, capture_output=True, text=True, timeout=40, check=False)
    assert run.returncode == -signal.SIGKILL, run.stderr
    with closing(exdbsql.connect(tmp_path)) as con:
        counts = [n for (n,) in con.execute("SELECT n FROM kept ORDER BY id")]
        done = sum(counts[:50])
        assert done - len(run.stdout.split()) in (0, 1)
        assert counts == [len(range(group or 50, done + 1, 50)) for group in range(50)] * 12
        con.session.engine.tables["kept"].check()
    assert not (tmp_path / "working.tables").exists()
