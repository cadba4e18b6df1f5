"""Application workloads beside sqlite3 in memory, on an order-entry schema with constraints and indexes.

    python benchmarks/application.py --orders 20000 --only 'TPC-B|upsert' --profile
    python benchmarks/application.py --modes default,locks

A second table shows the short workloads in each of the `MODES`. Each mode has its own database.
The databases alternate in each round. The program fails if their answers or their final rows differ.
"""

import argparse
import cProfile
import gc
import pstats
import sqlite3
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from random import Random
from statistics import median
from typing import Any

from application_work import AFTER_LOADING, SCHEMA, TABLES, WORKLOADS, Run, Scale, Workload, initial_rows
from report import duration, header, ratio, report

import exdbsql


@dataclass(frozen=True)
class Mode:
    """A configuration of exdbsql, and one column of the second table."""

    title: str
    db_segment_size: int | None = None
    settings: tuple[str, ...] = ()


LIMIT_BYTES = 64 * 2**30
WAITING_LOCKS = ("SET default_transaction_isolation = 'read committed'", "SET row_locks = wait")
DEFAULT = "default"
MODES = {
    DEFAULT: Mode("native defaults"),
    "limit": Mode("`db_segment_size` set", LIMIT_BYTES),
    "locks": Mode("READ COMMITTED, `row_locks = wait`", None, WAITING_LOCKS),
    "both": Mode("`db_segment_size` and waiting locks", LIMIT_BYTES, WAITING_LOCKS),
}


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


def open_side(name: str, scale: Scale, stack: ExitStack) -> Side:
    """Open an empty database in the mode `name`. `stack` closes it."""
    mode = MODES[name]
    database = exdbsql.open_database(name, exdbsql.load_dictionary(""), db_segment_size=mode.db_segment_size)
    connection = stack.enter_context(closing(database)).connect()
    connection.autocommit = True
    for statement in mode.settings:
        connection.execute(statement)
    return Side(connection, scale)


def cells(ours: float, theirs: float) -> str:
    """Format two times and their ratio."""
    return f"{duration(theirs)} | {duration(ours)} | {ratio(theirs / ours)}"


@dataclass(frozen=True)
class Result:
    """The seconds of each round of a workload: those of exdbsql by mode, and those of sqlite3."""

    workload: Workload
    ours: dict[str, list[float]]
    theirs: list[float]

    def line(self) -> str:
        """Return the line of the first table."""
        ours, theirs = self.ours[DEFAULT], self.theirs
        return (
            f"| {self.workload.name} | {cells(median(ours[1:]), median(theirs[1:]))} | {ratio(theirs[0] / ours[0])} |"
        )

    def modes_line(self, modes: Iterable[str]) -> str:
        """Return the line of the second table."""
        ratios = [f"{median(self.theirs[1:]) / median(self.ours[name][1:]):.2f}" for name in modes]
        return f"| {self.workload.name} | {' | '.join(ratios)} |"


def compare(workload: Workload, ours: dict[str, Side], theirs: Side, rounds: int) -> Result:
    """Measure a workload in each mode and in sqlite3, and check the answers."""
    result = Result(workload, {name: [] for name in ours}, [])
    for _ in range(1 + rounds):
        outcomes = {name: side.run(workload) for name, side in ours.items()}
        seconds, expected = theirs.run(workload)
        result.theirs.append(seconds)
        for name, (seconds, answers) in outcomes.items():
            if answers != expected:
                raise SystemExit(f"the answers in mode {name} differ from those of sqlite3: {workload.name}")
            result.ours[name].append(seconds)
    return result


def profile(workload: Workload, ours: dict[str, Side], theirs: Side, modes: Sequence[str]) -> None:
    """Run one more round everywhere, and print its profile for `modes`."""
    for name, side in ours.items():
        if name not in modes:
            side.run(workload)
            continue
        profiler = cProfile.Profile(time.thread_time)
        profiler.runcall(side.prepare(workload))
        print(f"\n{workload.name}, mode {name}")
        pstats.Stats(profiler).strip_dirs().sort_stats("tottime").print_stats(25)
    theirs.run(workload)


def check_rows(ours: dict[str, Side], theirs: Side) -> None:
    """Exit if a table differs from that in sqlite3."""
    for table in TABLES:
        expected = theirs.rows(table)
        for name, side in ours.items():
            if side.rows(table) != expected:
                raise SystemExit(f"the rows of table {table} in mode {name} differ from those in sqlite3")


def modes_table(results: Iterable[Result], modes: Sequence[str]) -> list[str]:
    """Return the table with a column for each mode."""
    titles = (MODES[name].title for name in modes)
    return [header("Ratio of short work, by mode", *titles), *(result.modes_line(modes) for result in results)]


def mode_names(text: str) -> list[str]:
    """Parse the value of ``--modes``."""
    names = list(dict.fromkeys(name.strip() for name in text.split(",")))
    for name in names:
        if name not in MODES:
            raise argparse.ArgumentTypeError(f"unknown mode {name!r}; choose from {', '.join(MODES)}")
    return names


def measure(chosen: list[Workload], orders: int, repeats: int, arguments: argparse.Namespace, stack: ExitStack) -> None:
    """Load the databases, measure the workloads and print the tables. `stack` closes the databases."""
    reference = stack.enter_context(closing(sqlite3.connect(":memory:", isolation_level=None)))
    reference.execute("PRAGMA foreign_keys = ON")
    ours = {DEFAULT: open_side(DEFAULT, Scale(orders, repeats), stack)}
    theirs = Side(reference, Scale(orders, repeats))
    loading = [f"| bulk load of the orders, run once | {cells(ours[DEFAULT].load(), theirs.load())} | |"]
    if AFTER_LOADING in chosen:
        loading.append(compare(AFTER_LOADING, ours, theirs, arguments.rounds).line())

    report(
        f"{orders:,} orders, beside SQLite {sqlite3.sqlite_version}. Medians of {arguments.rounds} interleaved rounds "
        f"after the first. A round repeats short work {repeats:,} times.",
        [header("Processor time", "sqlite3", "exdbsql", "Ratio", "Ratio in the first round")],
    )

    def run(workload: Workload, sides: dict[str, Side], profiled: Sequence[str]) -> Result:
        result = compare(workload, sides, theirs, arguments.rounds)
        print(result.line(), flush=True)
        if arguments.profile:
            profile(workload, sides, theirs, profiled)
        return result

    def run_short(workloads: list[Workload]) -> list[Result]:
        """The other modes' databases exist only here, so that the garbage collector does not visit them later."""
        with ExitStack() as short_stack:
            others = {n: open_side(n, Scale(orders, repeats), short_stack) for n in arguments.modes if n != DEFAULT}
            for side in others.values():
                side.load()
            results = [run(workload, ours | others, arguments.modes) for workload in workloads]
            check_rows(others, theirs)
        return results

    short = [workload for workload in chosen if workload.is_repeated]
    results = run_short(short) if short else []
    gc.collect()
    for workload in chosen:
        if not workload.is_repeated and workload is not AFTER_LOADING:
            run(workload, ours, [DEFAULT])
    print(*loading, sep="\n")
    check_rows(ours, theirs)
    if results:
        print(*modes_table(results, arguments.modes), sep="\n")


def main() -> None:
    """Measure the selected workloads and print the tables."""
    parser = argparse.ArgumentParser(description="application workloads beside sqlite3")
    parser.add_argument("--orders", type=int, default=200_000, help="rows of the largest table")
    parser.add_argument("--repeats", type=int, help="repetitions of short work in a round (default: orders / 200)")
    parser.add_argument("--rounds", type=int, default=5, choices=range(1, 9), help="rounds after the first")
    parser.add_argument("--only", default="", help="parts of workload names, separated by |")
    parser.add_argument(
        "--modes",
        type=mode_names,
        default=list(MODES),
        help=f"columns of the second table, separated by commas (default: {','.join(MODES)})",
    )
    parser.add_argument("--profile", action="store_true", help="print a profile of each workload")
    arguments = parser.parse_args()
    orders, repeats = arguments.orders, arguments.repeats or arguments.orders // 200
    if orders < 200 or repeats < 1:
        parser.error("--orders must be at least 200, and --repeats at least 1")
    chosen = [w for w in (*WORKLOADS, AFTER_LOADING) if any(part in w.name for part in arguments.only.split("|"))]
    if not chosen:
        parser.error(f"no workload matches {arguments.only!r}")

    exdbsql.init_runtime()
    with ExitStack() as stack:
        measure(chosen, orders, repeats, arguments, stack)


if __name__ == "__main__":
    main()
