"""Measures backup, verification and restore while another thread commits. It needs Linux.

Each case runs in a new process, so that its memory is its own.
"""

import argparse
import multiprocessing
import os
import random
import re
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import exdbsql
from exdbsql.daemon.initialize import InitPlan, write_cluster

sys.path.append(str(Path(__file__).parent.parent / "examples"))

import local_cluster
import loopback

COLUMNS = "name text, amount integer"
TABLES = {
    "keyed": f"CREATE TABLE t (id integer PRIMARY KEY, {COLUMNS})",
    "keyless": f"CREATE TABLE t (id integer, {COLUMNS})",
    "distributed": f"CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, {COLUMNS})",
    "cluster": f"CREATE LOCAL TABLE t (id integer PRIMARY KEY, {COLUMNS}); CREATE TABLE shared (id integer)",
}
UPDATE = "UPDATE t SET amount = amount + 1 WHERE id = ?"
COMMITS = {"keyless": "INSERT INTO t VALUES (?)", "cluster": "INSERT INTO shared VALUES (?)"}
BATCH = 50_000
INTRODUCTION = """\
The database is embedded and {storage}. During the backup, a second thread commits to the same table with pauses of
1 ms. The commit delay is the longest time between two of its commits. Extra memory is the growth of the peak resident
size, relative to the size of the rows. Opening is the first `connect()` to the restored directory.

The case "cluster" backs up all of three servers through node 0. The table is a LOCAL table of node 2, which also takes
the commits. They go to a replicated table. The memory is that of node 2.

| Table | Rows | Backup | File | Extra memory | Commits | Commit delay | Verify | Restore | Opening |
|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|
"""


def megabytes(process: Path, field: str) -> float:
    """A memory figure of a process."""
    return int(re.findall(rf"{field}:\s*(\d+)", (process / "status").read_text())[0]) / 1024


def timed[T](work: Callable[[], T]) -> tuple[T, str]:
    """The result of `work` and its duration."""
    began = time.perf_counter()
    return work(), f"{time.perf_counter() - began:.2f} s"


def commit_until(stop: threading.Event, commit: Callable[[], object]) -> tuple[int, float]:
    """Return the number of commits and the longest time between two."""
    count, longest, last = 0, 0.0, time.perf_counter()
    while not stop.is_set():
        time.sleep(0.001)
        commit()
        now = time.perf_counter()
        count, longest, last = count + 1, max(longest, now - last), now
    return count, longest


Setup = tuple[exdbsql.Connection, exdbsql.Connection, Path]
"""The connections for the commits and the backup, and the process that holds the rows."""


@contextmanager
def opened(folder: Path, table: str, is_disk: bool) -> Iterator[Setup]:
    """Start the database of a case."""
    if table != "cluster":
        exdbsql.init_runtime(is_disk=True)
        schema = exdbsql.load_dictionary(TABLES[table])
        with exdbsql.open_database("bench", schema, is_disk=is_disk, state_dir=folder / "source") as database:
            yield database.connect(), database.connect(), Path("/proc/self")
        return
    port = loopback.free_ports(6).start
    write_cluster(folder, InitPlan(sql_port=port, cluster_port=port + 3, is_disk=False))
    (folder / "schema.sql").write_text(TABLES[table])
    os.environ["EXDBSQL_DATABASE_IS_DISK"] = str(is_disk).lower()
    with local_cluster.running(folder) as cluster:
        yield cluster.connect(2), cluster.connect(0), Path(f"/proc/{cluster.processes[2].pid}")


def measure_backup(folder: Path, table: str, rows: int, is_disk: bool) -> list[str]:
    """Fill a table and back it up."""
    with opened(folder, table, is_disk) as setup:
        return _measure_backup(setup, folder, COMMITS.get(table, UPDATE), rows)


def _measure_backup(setup: Setup, folder: Path, sql: str, rows: int) -> list[str]:
    con, reader, process = setup
    empty = megabytes(process, "VmRSS")
    con.autocommit = True
    for start in range(0, rows, BATCH):
        keys = range(start, min(start + BATCH, rows))
        con.executemany("INSERT INTO t VALUES (?, ?, ?)", [(i, f"customer {i}", i * 7919 % 100_000) for i in keys])
    con.execute(sql, [0])
    stop = threading.Event()
    (process / "clear_refs").write_text("5")  # resets the peak
    before = megabytes(process, "VmRSS")
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(commit_until, stop, lambda: con.execute(sql, [random.randrange(rows)]))
        try:
            _, duration = timed(lambda: reader.backup(folder / "backup"))
        finally:
            stop.set()
    commits, longest = writer.result()
    extra, size = megabytes(process, "VmHWM") - before, (folder / "backup").stat().st_size / 2**20
    memory = f"{extra:.0f} MiB ({extra / (before - empty):.1%})"
    return [duration, f"{size:.0f} MiB", memory, f"{commits:,}", f"{longest * 1000:.0f} ms"]


def measure_restore(folder: Path, node: int, rows: int) -> list[str]:
    """Verify, restore and open the backup."""
    _, verifying = timed(lambda: exdbsql.verify(folder / "backup"))
    _, restoring = timed(lambda: exdbsql.restore(folder / "backup", folder / "restored", node=node))
    con, opening = timed(lambda: exdbsql.connect(folder / "restored"))
    assert con.execute("SELECT count(*) FROM t").fetchall()[0][0] >= rows
    return [verifying, restoring, opening]


def in_new_process(work: Callable[..., list[str]], *arguments: Any) -> list[str]:
    """Run one measurement."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        return pool.submit(work, *arguments).result()


def main() -> None:
    """Print a row for each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[1_000_000])
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=list(TABLES))
    parser.add_argument("--durable", action="store_true")
    options = parser.parse_args()
    print(INTRODUCTION.format(storage="durable" if options.durable else "in memory"), end="")
    for table in options.tables:
        for rows in options.rows:
            with tempfile.TemporaryDirectory() as folder:
                cells = in_new_process(measure_backup, Path(folder), table, rows, options.durable)
                cells += in_new_process(measure_restore, Path(folder), 2 if table == "cluster" else 0, rows)
            print(f"| {table} | {rows:,} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
