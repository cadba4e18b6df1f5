"""Application workloads beside sqlite3 in memory, on an order-entry schema with constraints and indexes.

    python benchmarks/application.py --write        writes benchmarks/APPLICATION.md
    python benchmarks/application.py --orders 20000 --only 'TPC-B|upsert' --profile

The databases alternate in each round. The program fails if their answers or their final rows differ.
"""

import argparse
import cProfile
import platform
import pstats
import sqlite3
import time
from datetime import date
from pathlib import Path
from random import Random
from statistics import median
from typing import Any

from application_work import AFTER_LOADING, SCHEMA, TABLES, WORKLOADS, Run, Scale, Workload, initial_rows
from embedded import Report, processor, shown

import exdbsql

RESULTS = Path(__file__).parent / "APPLICATION.md"


class Side:
    """One database under test."""

    def __init__(self, connection: Any, scale: Scale) -> None:
        self.cursor = connection.cursor()
        self.scale = scale
        self.random = Random(1)
        for statement in SCHEMA.split(";"):
            self.cursor.execute(statement)

    def load(self) -> float:
        """Load the tables and return the seconds that the last and largest one took."""
        for statement, rows in initial_rows(self.scale):
            began = time.thread_time()
            self.cursor.execute("BEGIN")
            self.cursor.executemany(statement, rows)
            self.cursor.execute("COMMIT")
            seconds = time.thread_time() - began
        return seconds

    def prepare(self, workload: Workload) -> Run:
        """Return the function of one round."""
        return workload.prepare(self.cursor.execute, self.random, self.scale)

    def run(self, workload: Workload) -> tuple[float, object]:
        """Run one round and return the seconds per repetition and the answers."""
        run = self.prepare(workload)
        began = time.thread_time()
        answers = run()
        return (time.thread_time() - began) / (self.scale.repeats if workload.is_repeated else 1), answers

    def rows(self, table: str) -> list[Any]:
        """Return the sorted rows of a table."""
        return sorted(self.cursor.execute(f"SELECT * FROM {table}").fetchall())


def cells(ours: float, theirs: float) -> str:
    """Format two times and their ratio."""
    return f"{shown(ours)} | {shown(theirs)} | {theirs / ours:.2f}"


def compare(workload: Workload, ours: Side, theirs: Side, rounds: int) -> str:
    """Measure a workload and return its line of the table."""
    times = []
    for _ in range(1 + rounds):
        (mine, answers), (other, expected) = ours.run(workload), theirs.run(workload)
        if answers != expected:
            raise SystemExit(f"the answers differ from those of sqlite3: {workload.name}")
        times.append((mine, other))
    return f"| {workload.name} | {cells(*map(median, zip(*times[1:], strict=True)))} | {cells(*times[0])} |"


def profile(workload: Workload, ours: Side, theirs: Side) -> None:
    """Print the profile of one more round."""
    profiler = cProfile.Profile(time.thread_time)
    profiler.runcall(ours.prepare(workload))
    theirs.run(workload)
    pstats.Stats(profiler).strip_dirs().sort_stats("tottime").print_stats(25)


def heading(orders: int, repeats: int, rounds: int) -> list[str]:
    """Return the title, the method and the table header."""
    return [
        f"# Application workloads beside sqlite3, {orders:,} orders in memory",
        "",
        f"Written by `benchmarks/application.py` on {date.today().isoformat()}: Python {platform.python_version()},",
        f"SQLite {sqlite3.sqlite_version}, {platform.system()} {platform.machine()}, {processor()}.",
        "Times are processor time. A ratio above 1 means that exdbsql is faster. The first round includes compilation;",
        f"the median is of the next {rounds} rounds. A round repeats short work {repeats:,} times.",
        "",
        "| work | median: exdbsql | sqlite3 | ratio | first round: exdbsql | sqlite3 | ratio |",
        "|---|---|---|---|---|---|---|",
    ]


def main() -> None:
    """Measure the selected workloads and print the table."""
    parser = argparse.ArgumentParser(description="application workloads beside sqlite3")
    parser.add_argument("--orders", type=int, default=200_000, help="rows of the largest table")
    parser.add_argument("--repeats", type=int, help="repetitions of short work in a round (default: orders / 200)")
    parser.add_argument("--rounds", type=int, default=5, choices=range(1, 9), help="rounds after the first")
    parser.add_argument("--only", default="", help="parts of workload names, separated by |")
    parser.add_argument("--profile", action="store_true", help="print a profile of each workload")
    parser.add_argument("--write", action="store_true", help=f"write benchmarks/{RESULTS.name}")
    arguments = parser.parse_args()
    orders, repeats = arguments.orders, arguments.repeats or arguments.orders // 200
    if orders < 200 or repeats < 1:
        parser.error("--orders must be at least 200, and --repeats at least 1")
    chosen = [w for w in (*WORKLOADS, AFTER_LOADING) if any(part in w.name for part in arguments.only.split("|"))]
    if not chosen:
        parser.error(f"no workload matches {arguments.only!r}")

    reference = sqlite3.connect(":memory:", isolation_level=None)
    reference.execute("PRAGMA foreign_keys = ON")
    connection = exdbsql.connect()
    connection.autocommit = True
    ours = Side(connection, Scale(orders, repeats))
    theirs = Side(reference, Scale(orders, repeats))
    loading = [f"| bulk load of the orders | | | | {cells(ours.load(), theirs.load())} |"]
    if AFTER_LOADING in chosen:
        loading.append(compare(chosen.pop(), ours, theirs, arguments.rounds))

    report = Report()
    report.add(*heading(orders, repeats, arguments.rounds))
    for workload in chosen:
        report.add(compare(workload, ours, theirs, arguments.rounds))
        if arguments.profile:
            profile(workload, ours, theirs)
    report.add(*loading)
    for table in TABLES:
        if ours.rows(table) != theirs.rows(table):
            raise SystemExit(f"the rows of table {table} differ from those in sqlite3")
    if arguments.write:
        RESULTS.write_text("\n".join(report.lines) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
