"""Kills a standalone database at seeded points of commits, moves, index builds, checkpoints and recoveries."""

import signal
import subprocess
import sys

import pytest

import exdbsql

PROGRAM = """
import itertools, os, random, signal, sys
import exdbsql
from exdbsql.engine.disk import rocks, ticker
from exdbsql.engine.durability import checkpoint_schedules
from exdbsql.engine.placement import settings

settings.DEFAULT = settings.StorageSettings(budget=100_000, cache=1 << 20, spill=50_000)
ticker.TICK_S, checkpoint_schedules.BUSY_WORK_S = 0.01, 0.005
SITES = [(rocks.Rocks, "write", 60), (rocks.Rocks, "save", 4), (os, "pwrite", 30), (os, "rename", 4), (os, "unlink", 30)]
seed = int(sys.argv[2])
owner, name, most = SITES[seed % len(SITES)]
real, steps, last = getattr(owner, name), itertools.count(), random.Random(seed).randrange(2 * most)

def step():
    if next(steps) == last:
        os.kill(os.getpid(), signal.SIGKILL)

def killing(*arguments, **options):
    step()
    result = real(*arguments, **options)
    step()
    return result

setattr(owner, name, killing)
con = exdbsql.connect(sys.argv[1])
con.autocommit = False
for number in itertools.count(con.execute("SELECT n FROM done").fetchone()[0]):
    if number % 6 == 0:
        con.execute("DROP TABLE item")
        con.execute("CREATE TABLE item (batch integer, age integer, body text)")
    elif number % 6 == 4:
        con.execute("CREATE INDEX ON item (age)")
    con.execute("INSERT INTO item SELECT ?, 0, md5(g::text) FROM generate_series(1, 200) g", [number])
    con.execute("UPDATE item SET age = age + 1")
    con.execute("UPDATE done SET n = n + 1")
    con.commit()
    print(number + 1, flush=True)
"""


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "seeds", [pytest.param(range(5), marks=pytest.mark.slow), pytest.param(range(5, 45), marks=pytest.mark.soak)]
)
def test_no_acknowledged_commit_is_lost(tmp_path, seeds):
    with exdbsql.connect(tmp_path) as con:
        con.execute("CREATE TABLE done WITH (storage = memory) AS SELECT 0 AS n")
        con.execute("CREATE TABLE item (batch integer, age integer)")
        con.commit()
    done, has_saved_files = 0, False
    for seed in seeds:
        command = [sys.executable, "-c", PROGRAM, tmp_path, str(seed)]
        run = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
        assert run.returncode == -signal.SIGKILL, run.stderr
        acknowledged = max(map(int, run.stdout.split()), default=done)
        exdbsql.verify(tmp_path)
        with exdbsql.connect(tmp_path) as con:
            (done,) = con.execute("SELECT n FROM done").fetchone()
            assert done - acknowledged in (0, 1), seed
            found = con.execute("SELECT batch, age, count(*) FROM item GROUP BY 1, 2 ORDER BY 1").fetchall()
            assert found == [(batch, done - batch, 200) for batch in range(max(done - 1, 0) // 6 * 6, done)], seed
            con.session._database.engine.tables["item"].check()
        has_saved_files |= any(tmp_path.glob("0*.tables"))
    assert has_saved_files
