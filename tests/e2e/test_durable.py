"""A durable database of a process that is killed again and again: what was acknowledged is there, what was rolled back is not."""

import os
import random
import signal
import subprocess
import sys
import threading
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

import exdbsql
import forked

pytestmark = pytest.mark.timeout(300)
ROUNDS = 5
ACCOUNTS = 10
WRITER = '''
"""Commits in several threads until it is killed; each line of the output is one commit that has returned."""
import itertools, os, random, sys, threading
import exdbsql

def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\\n").encode())

def insert(number, autocommit):
    con = exdbsql.connect(sys.argv[1])
    con.autocommit = autocommit
    for turn in itertools.count():
        ((key,),) = con.execute("INSERT INTO log (writer, note) VALUES (?, ?) RETURNING id", (number, "x" * (turn % 50))).fetchall()
        if autocommit:
            say("row", key)
        elif turn % 3:
            con.commit()
            say("row", key)
        else:
            con.rollback()
            say("none", key)

def transfer():
    con = exdbsql.connect(sys.argv[1])
    for turn in itertools.count():
        def work(con):
            one, other = random.sample(range(10), 2)
            con.execute("UPDATE account SET money = money - 1, turns = turns + 1 WHERE id = ?", (one,))
            con.execute("UPDATE account SET money = money + 1 WHERE id = ?", (other,))
        con.run_transaction(work, retries=1000)
        say("transfer")

def define():
    con = exdbsql.connect(sys.argv[1])
    for turn in itertools.count():
        con.execute("CREATE TABLE IF NOT EXISTS made (a integer)")
        con.execute("INSERT INTO made VALUES (1)")
        con.commit()
        con.execute("DROP TABLE made")
        con.commit()

say("open")
work = [(insert, 0, True), (insert, 1, True), (insert, 2, False), (transfer,), (transfer,), (define,)]
for function, *arguments in work:
    threading.Thread(target=function, args=arguments, daemon=True).start()
threading.Event().wait()
'''


def python(script: str, *arguments: object) -> subprocess.CompletedProcess[str]:
    return forked.run([sys.executable, "-c", script, *map(str, arguments)])


def killed_after(folder: Path, commits: int) -> list[list[str]]:
    """What a writer has said that is killed a moment after so many commits."""
    writer = forked.Popen([sys.executable, "-c", WRITER, str(folder)], stdout=subprocess.PIPE)
    assert writer.stdout is not None
    stuck = threading.Timer(60, writer.kill)
    stuck.start()
    said = [writer.stdout.readline().split() for _ in range(commits)]
    writer.send_signal(signal.SIGKILL)
    said += [line.split() for line in writer.stdout]
    writer.wait()
    stuck.cancel()
    return [[word.decode() for word in words] for words in said]


def test_what_was_acknowledged_survives_kill(tmp_path: Path) -> None:
    folder, rng = tmp_path / "db", random.Random(20261218)
    with exdbsql.connect(folder) as con:
        con.execute("CREATE TABLE log (id serial PRIMARY KEY, writer integer, note text)")
        con.execute("CREATE INDEX log_writer ON log (writer)")
        con.execute("CREATE TABLE account (id integer PRIMARY KEY, money integer, turns integer DEFAULT 0)")
        con.execute("INSERT INTO account (id, money) SELECT g, 100 FROM generate_series(0, 9) g")
        con.commit()
    there, gone, transfers = set[int](), set[int](), 0
    for _ in range(ROUNDS):
        said = killed_after(folder, rng.randint(1, 100))
        counts = Counter(words[0] for words in said)
        keys = [int(words[1]) for words in said if words[0] in ("row", "none")]
        assert len(set(keys)) == len(keys) and not set(keys) & (there | gone), "a sequence gave a value twice"
        there |= {int(words[1]) for words in said if words[0] == "row"}
        gone |= {int(words[1]) for words in said if words[0] == "none"}
        transfers += counts["transfer"]
        with exdbsql.connect(folder) as con:
            found = {key for (key,) in con.execute("SELECT id FROM log")}
            ((money, turns),) = con.execute("SELECT sum(money), sum(turns) FROM account").fetchall()
            assert con.execute("SELECT count(*) FROM log WHERE writer >= 0").fetchall() == [(len(found),)]
        assert there <= found, f"lost: {sorted(there - found)[:10]}"
        assert not gone & found, f"rolled back, yet there: {sorted(gone & found)[:10]}"
        assert money == 100 * ACCOUNTS
        # At most one commit of each thread was on its way when it was killed.
        assert transfers <= turns <= transfers + 2
        assert len(found - there) <= 3
        there, transfers = found, turns
    assert len(there) > 50


def test_a_second_process_reads_an_open_database(tmp_path: Path) -> None:
    folder = tmp_path / "db"
    script = "import sys, exdbsql; print(exdbsql.connect(sys.argv[1]).execute('SELECT a FROM t').fetchall())"
    with exdbsql.connect(folder) as con, exdbsql.connect(str(folder)) as second:
        con.execute("CREATE TABLE t (a integer)")
        con.commit()
        second.execute("INSERT INTO t VALUES (1)")
        second.commit()
        assert python(script, folder).stdout == "[(1,)]\n"
        assert con.execute("SELECT a FROM t").fetchall() == [(1,)]
    assert python(script, folder).stdout == "[(1,)]\n"


def test_a_shell_on_a_folder(tmp_path: Path) -> None:
    def shell(*commands: str) -> str:
        options = [option for command in commands for option in ("-c", command)]
        run = [str(Path(sys.executable).with_name("exdbsql")), "shell", str(tmp_path / "db"), *options]
        done = forked.run(run)
        assert done.returncode == 0, done.stderr
        return done.stdout

    shell("CREATE TABLE t (a integer)", "INSERT INTO t VALUES (7)")
    assert shell("SELECT a FROM t").split() == ["a", "7"]


@pytest.mark.skipif(not hasattr(os, "geteuid") or os.geteuid() != 0, reason="it takes root to become somebody else")
def test_a_folder_that_may_not_be_written() -> None:
    script = """if True:
        import os, sys, exdbsql
        os.chdir(sys.argv[1])
        os.setuid(65534)
        for name in ("db", "new"):
            try:
                exdbsql.connect(name)
            except exdbsql.OperationalError as error:
                print(error.sqlstate, error.message, error.hint)
    """
    with TemporaryDirectory() as parent:  # one that others may read: tmp_path is in none
        folder = Path(parent) / "db"
        exdbsql.connect(folder).close()
        for path in (folder.parent, folder, *folder.iterdir()):
            path.chmod(0o755 if path.is_dir() else 0o644)
        said = python(script, parent).stdout.splitlines()
    new = folder.with_name("new")
    for line, path, wanted in zip(said, (folder / "lock", new), (folder, new), strict=True):
        assert line.startswith(f"58030 {path}: Permission denied")
        assert f"data directory {wanted} must be a directory" in line
