"""Measures how long changes to a large table delay commits to another table, on each node, with psycopg.

python benchmarks/ddl_stalls.py [--nodes 3] [--disk] [--transaction] [--rows 1000000] [--only WORD...]

Nodes that share a core also wait for each other. `--pin` gives each its own, if there are enough.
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
from typing import Any

import psycopg
from cpu_time import child_servers
from servers import exdbsql_nodes

PAUSE_S = 0.01
AFTERWARDS_S = 2.0
"""The writers continue for this long, while the other nodes apply the entry and the old table is freed."""

LOADED_AT_ONCE = 50_000
TABLES = (
    "CREATE TABLE parent (id integer PRIMARY KEY)",
    "CREATE TABLE large (id integer PRIMARY KEY, n integer, parent integer, name text)",
    "CREATE TABLE other (id integer PRIMARY KEY, n integer)",
    "INSERT INTO parent SELECT generate_series(0, 999)",
    "INSERT INTO other SELECT generate_series(0, 9), 0",
)
CASES = {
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
    "partial backfill": ("ALTER TABLE large ADD d integer; UPDATE large SET d = id WHERE id % 20 = 0", ""),
    "backfill": ("ALTER TABLE large ADD e integer; UPDATE large SET e = id", ""),
    "purge": ("DELETE FROM large WHERE id % 3 = 0", ""),
}
"""By name, the statement and the one that undoes it."""


def connect(url: str) -> Any:
    return psycopg.connect(url, autocommit=True)


def load(con: Any, rows: int, storage: str) -> None:
    """Create and fill the tables."""
    for statement in TABLES:
        con.execute(statement)
    con.execute(f"ALTER TABLE large SET (storage = {storage})")
    for first in range(0, rows, LOADED_AT_ONCE):
        series = f"generate_series({first}, {min(first + LOADED_AT_ONCE, rows) - 1}) AS i"
        con.execute(f"INSERT INTO large SELECT i, i * 7919::bigint % 1000003, i % 1000, 'name ' || i FROM {series}")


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


def measure(admin: Any, writers: list[Any], statement: str, in_transaction: bool) -> Iterator[str]:
    """Yield the duration of a statement and the longest commit on each node."""
    is_concurrent, finished = "CONCURRENTLY" in statement, threading.Event()
    update = "UPDATE large SET n = n + 1" if is_concurrent else "UPDATE other SET n = n + 1"
    with ThreadPoolExecutor(len(writers)) as pool:
        delays = [
            pool.submit(longest_commit_s, con, f"{update} WHERE id = {at}", finished) for at, con in enumerate(writers)
        ]
        try:
            began = time.perf_counter()
            with admin.transaction() if in_transaction and not is_concurrent else nullcontext():
                admin.execute(statement)
            yield f"{time.perf_counter() - began:.1f}"
            time.sleep(AFTERWARDS_S)
        finally:
            finished.set()
    yield ", ".join(f"{1000 * delay.result():.0f}" for delay in delays)


def main() -> None:
    """Print a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=3, help="1 is a standalone server")
    parser.add_argument("--disk", action="store_true", help="make the nodes durable")
    parser.add_argument("--storage", choices=("auto", "memory", "disk"), default="auto")
    parser.add_argument("--memory", default="", help="the limit of each node, such as 512MB")
    parser.add_argument("--pin", action="store_true")
    parser.add_argument("--transaction", action="store_true", help="put each statement between BEGIN and COMMIT")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--only", nargs="+", default=[""], help="run the cases whose names contain one of these words")
    options = parser.parse_args()
    with exdbsql_nodes(options.nodes, options.disk, memory=options.memory) as urls:
        if options.pin:
            pin_servers()
        admin, writers = connect(urls[0]), [connect(url) for url in urls]
        load(admin, options.rows, options.storage)
        print("| Change | Duration, s | Longest commit by node, ms |\n|---|---|---|")
        for name, (statement, undo) in CASES.items():
            if any(word in name for word in options.only):
                print(f"| {name} | {' | '.join(measure(admin, writers, statement, options.transaction))} |", flush=True)
                if undo:
                    admin.execute(undo)


if __name__ == "__main__":
    main()
