"""The embedded engine beside sqlite3 in memory: the same work through the same interface (DB-API), in one run.

    python benchmarks/embedded.py --others        also DuckDB and PostgreSQL, where they are installed
    python benchmarks/embedded.py --rows 100000 --only select

Each line is measured in alternating rounds, so that what else the machine does hits both alike; the figure is processor time
of the thread in each side's median round (nothing here waits), and the ratio says how many times faster exdbsql is (below 1: slower). Python's collector is as a
program finds it: on, with its usual thresholds.
"""

import argparse
import gc
import sqlite3
import time
from contextlib import nullcontext
from statistics import median
from typing import Any

import others
import shapes
import sizes
import work
from report import duration

import exdbsql


def measure(line: work.Work, ours: Any, theirs: Any) -> tuple[float, float]:
    """Median seconds per repeat of each side."""
    times: tuple[list[float], list[float]] = ([], [])
    for _ in range(line.rounds):
        for side, connection in enumerate((ours, theirs)):
            run = line.run(connection, line.repeats)
            gc.collect()
            began = time.thread_time()
            run()
            times[side].append((time.thread_time() - began) / line.repeats)
    if line.is_bulk:
        work.drop_bulk(ours)
        work.drop_bulk(theirs)
    return median(times[0]), median(times[1])


def compared(line: work.Work, ours: Any, theirs: Any, beside: list[others.Other]) -> str:
    """The line of the table."""
    try:
        mine, other = measure(line, ours, theirs)
    except exdbsql.NotSupportedError as error:
        ours.rollback()
        return f"| {line.name} | {error.message} | | |" + " |" * len(beside)
    figures = [duration(mine), duration(other), f"{other / mine:.2f}"]
    for one in beside:
        seconds = others.elapsed(line, one)
        figures.append("" if seconds is None else duration(seconds))
    return f"| {line.name} | {' | '.join(figures)} |"


def head(rows: int, beside: list[others.Other]) -> list[str]:
    """The method and the header of the table."""
    written = f"{rows:,} rows in memory, beside SQLite {sqlite3.sqlite_version}. A ratio above 1 means that exdbsql is faster."
    if beside:
        written += (
            " The other columns are elapsed time of the same work in the same run, through the driver of each; PostgreSQL "
            "is reached by a socket of this machine, and does not wait for its disk."
        )
    names = "".join(f" {one.name} |" for one in beside)
    return [
        written,
        "",
        f"| work, through DB-API | exdbsql | sqlite3 | ratio |{names}",
        "|---|---|---|---|" + "---|" * len(beside),
    ]


def main() -> None:
    """Measure and print the tables."""
    parser = argparse.ArgumentParser(description="exdbsql beside sqlite3")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--only", default="", help="only lines with this in their names, and no other tables")
    parser.add_argument("--others", action="store_true", help="DuckDB and PostgreSQL, too, where they are installed")
    arguments = parser.parse_args()
    ours = work.fill(exdbsql.connect(), arguments.rows)
    theirs = work.fill(sqlite3.connect(":memory:"), arguments.rows)
    with others.found(arguments.rows, print) if arguments.others else nullcontext([]) as beside:
        print(*head(arguments.rows, beside), sep="\n")
        for line in work.lines(arguments.rows):
            if any(word in line.name for word in arguments.only.split("|")):
                print(compared(line, ours, theirs, beside), flush=True)
    if not arguments.only:
        print("", *shapes.table(ours, theirs), sep="\n")
        ours.close()
        theirs.close()
        sizes.print_growth()


if __name__ == "__main__":
    main()
