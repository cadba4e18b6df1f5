"""Measures how long changes to a large table delay small commits, on each node, with psycopg.

These commits go to another table, except beside a concurrent index. Nodes that share a core also wait for each other.
`--pin` gives each its own, if there are enough.
"""

import argparse
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext, suppress
from itertools import cycle
from pathlib import Path
from statistics import median
from typing import Any

import psycopg
from cpu_time import child_servers
from report import header, report, row
from servers import exdbsql_nodes

PAUSE_S = 0.01
AFTERWARDS_S = 2.0
"""The writers continue for this long, while the other nodes apply the entry and the old table is freed."""

TABLES = """
    CREATE TYPE state AS ENUM ('open', 'closed');
    CREATE TABLE parent (id integer PRIMARY KEY);
    CREATE TABLE large (id integer PRIMARY KEY, n integer, parent integer, name text, state state) WITH (storage = {0});
    CREATE INDEX ON large (parent);
    CREATE DISTRIBUTED TABLE shipped (id integer PRIMARY KEY, n integer, parent integer, name text) WITH (storage = {0});
    CREATE TABLE other (id integer PRIMARY KEY, n integer);
    INSERT INTO parent SELECT generate_series(0, 999);
    INSERT INTO other SELECT generate_series(0, 9), 0"""
ROWS = "i, i * 7919::bigint % 1000003, i % 1000, 'name ' || i"
SERIES = "FROM generate_series(1, {rows}) AS i"
LOAD = "load"
CASES = {
    LOAD: (f"INSERT INTO large SELECT {ROWS}, 'open' {SERIES}", ""),
    "nothing": ("SELECT 1", ""),
    "index": ("CREATE INDEX i ON large (n)", "DROP INDEX i"),
    "unique index": ("CREATE UNIQUE INDEX i ON large (name)", "DROP INDEX i"),
    "partial index": ("CREATE INDEX i ON large (parent, n) WHERE parent < 500", "DROP INDEX i"),
    "slow index": ("CREATE INDEX i ON large (md5(repeat(name, 100)))", "DROP INDEX i"),
    "concurrent index": ("CREATE INDEX CONCURRENTLY i ON large (n)", "DROP INDEX i"),
    "column": ("ALTER TABLE large ADD COLUMN a integer", ""),
    "column with default": ("ALTER TABLE large ADD COLUMN b text NOT NULL DEFAULT 'new'", ""),
    "column with volatile default": ("ALTER TABLE large ADD COLUMN c float8 DEFAULT random()", ""),
    "type, same values": ("ALTER TABLE large ALTER n TYPE bigint", ""),
    "type, new values": ("ALTER TABLE large ALTER n TYPE text", ""),
    "check": ("ALTER TABLE large ADD CHECK (parent >= 0)", ""),
    "not null": ("ALTER TABLE large ALTER name SET NOT NULL", ""),
    "foreign key": ("ALTER TABLE large ADD FOREIGN KEY (parent) REFERENCES parent", ""),
    "unique constraint": ("ALTER TABLE large ADD UNIQUE (name)", ""),
    "update": ("UPDATE large SET name = name || '.'", ""),
    "upsert": (f"INSERT INTO large SELECT {ROWS} {SERIES} ON CONFLICT (id) DO UPDATE SET parent = large.id % 999", ""),
    "enum": ("ALTER TYPE state ADD VALUE 'new' BEFORE 'open'", ""),
    "partial backfill": ("ALTER TABLE large ADD d integer; UPDATE large SET d = id WHERE id % 20 = 0", ""),
    "backfill": ("ALTER TABLE large ADD e integer; UPDATE large SET e = id", ""),
    "purge": ("DELETE FROM large WHERE id % 3 = 0", ""),
    "exchange": (f"INSERT INTO shipped SELECT {ROWS} {SERIES}; COMMIT; SCATTER shipped TO ALL", ""),
}
"""By name, the statement and the one that undoes it. Every run begins with `LOAD`."""


def connect(url: str) -> Any:
    return psycopg.connect(url, autocommit=True)


def pin_servers() -> None:
    """Confine all threads of each server to one core."""
    for pid, core in zip(child_servers(), cycle(os.sched_getaffinity(0))):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), {core})


def longest_commit_s(con: Any, statement: str, finished: threading.Event) -> float:
    """Repeat a statement, and return its longest duration."""
    longest = 0.0
    while not finished.wait(PAUSE_S):
        began = time.perf_counter()
        con.execute(statement)
        longest = max(longest, time.perf_counter() - began)
    return longest


def measure(admin: Any, writers: list[Any], statement: str, in_transaction: bool) -> tuple[float, float]:
    """Return the duration of a statement, and that of the longest commit on any node."""
    is_concurrent, finished = "CONCURRENTLY" in statement, threading.Event()
    update = "UPDATE large SET n = n + 1" if is_concurrent else "UPDATE other SET n = n + 1"
    with ThreadPoolExecutor(len(writers)) as pool:
        delays = [
            pool.submit(longest_commit_s, con, f"{update} WHERE id = {at}", finished)
            for at, con in enumerate(writers, 1)
        ]
        try:
            began = time.perf_counter()
            for part in statement.split("; COMMIT; "):
                with (
                    admin.transaction()
                    if in_transaction and not (is_concurrent or "SCATTER" in part)
                    else nullcontext()
                ):
                    admin.execute(part)
            took_s = time.perf_counter() - began
            time.sleep(AFTERWARDS_S)
        finally:
            finished.set()
    return took_s, max(delay.result() for delay in delays)


def run_round(options: argparse.Namespace, storage: str) -> Iterator[tuple[str, tuple[float, float]]]:
    """Start new nodes, and yield the name and the result of each case."""
    memory = "" if storage == "memory" else options.memory
    with exdbsql_nodes(options.nodes, options.disk, memory=memory, sites=options.sites) as urls:
        if options.pin:
            pin_servers()
        admin, writers = connect(urls[-1 if options.sites else 0]), [connect(url) for url in urls]
        admin.execute(f"SET LOCAL synchronous_commit = 'all'; {TABLES.format(storage)}")  # Sites may lag.
        readers = [connect(url) for url in urls if options.snapshot]
        for name, (statement, undo) in CASES.items():
            is_possible = options.nodes > 1 or "SCATTER" not in statement
            if name == LOAD or (name in (options.only or CASES) and is_possible):
                yield name, measure(admin, writers, statement.replace("{rows}", str(options.rows)), options.transaction)
                if undo:
                    admin.execute(undo)
            for reader in readers if name == LOAD else ():
                reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT FROM other")


def main() -> None:
    """Print a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=3, help="1 is a standalone server")
    parser.add_argument("--sites", type=int, default=0, help="how many of the nodes are sites")
    parser.add_argument("--disk", action="store_true", help="make the nodes durable")
    parser.add_argument("--storage", nargs="+", choices=("auto", "memory", "disk"), default=["auto"])
    parser.add_argument(
        "--memory", default="", help="the limit of each node, such as 512MB, unless --storage is memory"
    )
    parser.add_argument("--pin", action="store_true")
    parser.add_argument("--snapshot", action="store_true", help="keep a snapshot open on each node after the load")
    parser.add_argument("--transaction", action="store_true", help="put each statement between BEGIN and COMMIT")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--only", nargs="+", choices=CASES, metavar="CASE", help=f"any of: {', '.join(CASES)}")
    options = parser.parse_args()
    results: dict[str, dict[str, list[tuple[float, float]]]] = {}
    for storage in options.storage * options.rounds:
        for name, result in run_round(options, storage):
            results.setdefault(name, {}).setdefault(storage, []).append(result)
    titles = (title for storage in options.storage for title in (f"Duration, `{storage}`, s", "Longest wait, s"))
    lines = [header("Change", *titles)]
    for name, by_storage in results.items():
        medians = (map(median, zip(*rounds, strict=True)) for rounds in by_storage.values())
        lines.append(
            row(name.capitalize(), *(cell for took, wait in medians for cell in (f"{took:.1f}", f"{wait:.2f}")))
        )
    report(
        f"The table has {options.rows:,} rows. A client on each node commits a small change every "
        f"{PAUSE_S * 1000:.0f} ms. Times are elapsed{f', medians of {options.rounds} rounds' * (options.rounds > 1)}.",
        lines,
    )


if __name__ == "__main__":
    main()
