"""Measures the time per test of the fixture `exdbsql_url` and of pytest-postgresql's fixture `postgresql`.

    pip install pytest-postgresql
    python benchmarks/pytest_fixtures.py [--tests 100] [--runs 3]

Both fixtures have their default settings and give each test an empty database. The "connect" test runs SELECT 1. The
"small" test creates two tables, inserts 100 rows and joins them. The first test of a run also starts the server, so it
is reported separately. Each figure is the median of the runs, and includes pytest's own time.
"""

import argparse
import json
import os
import shlex
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from postgres_server import find_binaries, unprivileged_user

CONFTEST = """
import json, time, psycopg, pytest

times = []

def pytest_runtest_logstart():
    times.append(time.perf_counter())

def pytest_sessionfinish():
    with open("times.json", "w") as file:
        json.dump(times, file)

@pytest.fixture
def exdbsql(exdbsql_url):
    with psycopg.connect(exdbsql_url) as connection:
        yield connection
"""

TESTS = """
import pytest

@pytest.mark.parametrize("number", range({count}))
def test_connect({fixture}, number):
    assert {fixture}.execute("SELECT 1").fetchone() == (1,)

@pytest.mark.parametrize("number", range({count}))
def test_small({fixture}, number):
    cursor = {fixture}.cursor()
    cursor.execute("CREATE TABLE author (id serial PRIMARY KEY, name text NOT NULL UNIQUE)")
    cursor.execute("CREATE TABLE book (id serial PRIMARY KEY, author int REFERENCES author, title text)")
    cursor.execute("INSERT INTO author (name) VALUES (%s)", ["Ann"])
    cursor.executemany("INSERT INTO book (author, title) VALUES (1, %s)", [[str(n)] for n in range(100)])
    {fixture}.commit()
    cursor.execute("SELECT name, count(*) FROM author JOIN book ON book.author = author.id GROUP BY name")
    assert cursor.fetchall() == [("Ann", 100)]

def test_end():
    pass
"""

PLUGINS = {"exdbsql": "exdbsql.testing.plugin", "postgresql": "pytest_postgresql.plugin"}


def pg_ctl(folder: Path) -> Path:
    """The path of pg_ctl. For root, it is a script that runs pg_ctl as an unprivileged user who owns `folder`."""
    program, user = find_binaries() / "pg_ctl", unprivileged_user()
    if not user:
        return program
    chown = shlex.join(["chown", "-R", user["user"], str(folder)])
    run = shlex.join(["setpriv", f"--reuid={user['user']}", f"--regid={user['group']}", "--clear-groups", str(program)])
    script = folder / "pg_ctl"
    script.write_text(f'#!/bin/sh\n{chown} && exec {run} "$@"\n', encoding="utf-8")
    script.chmod(0o755)
    return script


def measure(folder: Path, fixture: str, count: int) -> tuple[float, float, float]:
    """Run pytest once. Return the milliseconds of the first test, of a "connect" test and of a "small" test."""
    (folder / f"test_{fixture}.py").write_text(TESTS.format(fixture=fixture, count=count), encoding="utf-8")
    command = [sys.executable, "-m", "pytest", "-q", "-p", PLUGINS[fixture], "--basetemp=temp", f"test_{fixture}.py"]
    if fixture == "postgresql":
        command.append(f"--postgresql-exec={pg_ctl(folder)}")
    environment = {
        **os.environ,
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONDONTWRITEBYTECODE": "",
        "PYTHONPYCACHEPREFIX": str(folder / "bytecode"),
    }
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(done.stdout + done.stderr)
    starts = [1000 * start for start in json.loads((folder / "times.json").read_text(encoding="utf-8"))]
    return starts[1] - starts[0], (starts[count] - starts[1]) / (count - 1), (starts[-1] - starts[count]) / count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--tests", type=int, default=100, help="tests of each kind in a run; at least 2")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    if options.tests < 2 or options.runs < 1:
        parser.error("--tests must be at least 2, and --runs at least 1")
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        folder = Path(name)
        (folder / "conftest.py").write_text(CONFTEST, encoding="utf-8")
        for fixture in PLUGINS:
            measure(folder, fixture, 2)  # fills the bytecode cache
        runs = [{fixture: measure(folder, fixture, options.tests) for fixture in PLUGINS} for _ in range(options.runs)]
    print("| Fixture | First test | Connect | Small test |\n|---|---|---|---|")
    for fixture in PLUGINS:
        medians = map(statistics.median, zip(*(run[fixture] for run in runs), strict=True))
        print(f"| {fixture} | " + " | ".join(f"{median:,.1f} ms" for median in medians) + " |")


if __name__ == "__main__":
    main()
