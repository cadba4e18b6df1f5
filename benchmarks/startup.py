"""Measures the CPU time that a new Python process needs to connect and to run its first statements."""

import argparse
import os
import subprocess
import sys
from collections import defaultdict
from statistics import median
from tempfile import TemporaryDirectory

from report import duration, header, report, row
from servers import exdbsql_nodes

PROGRAM = """
import importlib, sys, time
start = time.process_time()
connection = importlib.import_module(sys.argv[1]).connect(sys.argv[2])
connected = time.process_time()
connection.execute("CREATE TABLE t (id integer PRIMARY KEY, note text)")
connection.execute("INSERT INTO t VALUES (1, 'a')")
connection.commit()
assert connection.execute("SELECT note FROM t WHERE id = 1").fetchall() == [("a",)]
print(connected - start, time.process_time() - start)
connection.execute("DROP TABLE t")
connection.commit()
connection.close()
"""


def measure(module: str, target: str, checkout: str | None) -> list[float]:
    """Return the CPU seconds up to the connection and up to the first result."""
    environment = os.environ | ({"PYTHONPATH": checkout} if checkout else {})
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    with TemporaryDirectory() as folder:
        output = subprocess.check_output([sys.executable, "-c", PROGRAM, module, target], cwd=folder, env=environment)
    return [float(seconds) for seconds in output.split()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--baseline", type=os.path.abspath, help="a checkout of another version to compare with")
    options = parser.parse_args()
    times = defaultdict(list)
    with exdbsql_nodes(1) as (url,):
        server = "exdb://" + url.split("/")[2].rpartition("@")[2] + "/"
        cases: dict[str, tuple[str, str, str | None]] = {"sqlite3, memory": ("sqlite3", ":memory:", None)}
        for title, target in {"Memory": "", "New folder": "./data", "Client of a server": server}.items():
            cases[title] = "exdbsql", target, None
            if options.baseline:
                cases[f"{title}, baseline"] = "exdbsql", target, options.baseline
        for _ in range(options.rounds + 1):  # The first round caches the bytecode.
            for title, case in cases.items():
                times[title].append(measure(*case))
    lines = [header("CPU time", "Import and connect", "With CREATE TABLE, INSERT and SELECT")]
    for title, found in times.items():
        lines.append(row(title, *(duration(median(column)) for column in zip(*found[1:], strict=True))))
    report(f"New processes with cached bytecode. Medians of {options.rounds} interleaved rounds.", lines)


if __name__ == "__main__":
    main()
