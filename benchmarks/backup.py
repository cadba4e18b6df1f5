"""Measures backup, verification and restore while another thread commits, and writes BACKUP.md. It needs Linux.

Each case runs in a new process, so that its memory is its own.
"""

import argparse
import multiprocessing
import os
import platform
import random
import re
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path
from typing import Any, TypeVar

import exdbsql

T = TypeVar("T")

COLUMNS = "name text, amount integer"
TABLES = {
    "keyed": f"CREATE TABLE t (id integer PRIMARY KEY, {COLUMNS})",
    "keyless": f"CREATE TABLE t (id integer, {COLUMNS})",
    "distributed": f"CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, {COLUMNS})",
}
BATCH = 50_000
INTRODUCTION = """\
# Backup

`python benchmarks/backup.py {arguments}`: one run on {machine}.

The database is embedded and {storage}. During the backup, a second thread commits to the same table with pauses of
1 ms. The commit delay is the longest time between two of its commits. Extra memory is the growth of the peak resident
size, relative to the size of the rows. Opening is the first `connect()` to the restored directory.

| Table | Rows | Backup | File | Extra memory | Commits | Commit delay | Verify | Restore | Opening |
|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|
"""


def megabytes(field: str) -> float:
    """A memory figure of this process."""
    return int(re.findall(rf"{field}:\s*(\d+)", Path("/proc/self/status").read_text())[0]) / 1024


def timed(work: Callable[[], T]) -> tuple[T, str]:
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


def measure_backup(folder: Path, table: str, rows: int, is_disk: bool) -> list[str]:
    """Fill a table and back it up."""
    exdbsql.init_runtime(is_disk=True)
    schema = exdbsql.load_dictionary(TABLES[table])
    database = exdbsql.open_database("bench", schema, is_disk=is_disk, state_dir=folder / "source")
    con, empty = database.connect(), megabytes("VmRSS")
    con.autocommit = True
    for start in range(0, rows, BATCH):
        keys = range(start, min(start + BATCH, rows))
        con.executemany("INSERT INTO t VALUES (?, ?, ?)", [(i, f"customer {i}", i * 7919 % 100_000) for i in keys])
    sql = "INSERT INTO t VALUES (?, '', 0)" if table == "keyless" else "UPDATE t SET amount = amount + 1 WHERE id = ?"
    con.execute(sql, [0])
    stop = threading.Event()
    Path("/proc/self/clear_refs").write_text("5")  # resets the peak
    before = megabytes("VmRSS")
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(commit_until, stop, lambda: con.execute(sql, [random.randrange(rows)]))
        try:
            _, duration = timed(lambda: database.connect().backup(folder / "backup"))
        finally:
            stop.set()
    commits, longest = writer.result()
    extra, size = megabytes("VmHWM") - before, (folder / "backup").stat().st_size / 2**20
    memory = f"{extra:.0f} MiB ({extra / (before - empty):.1%})"
    return [duration, f"{size:.0f} MiB", memory, f"{commits:,}", f"{longest * 1000:.0f} ms"]


def measure_restore(folder: Path) -> list[str]:
    """Verify, restore and open the backup."""
    _, verifying = timed(lambda: exdbsql.verify(folder / "backup"))
    info, restoring = timed(lambda: exdbsql.restore(folder / "backup", folder / "restored"))
    con, opening = timed(lambda: exdbsql.connect(folder / "restored"))
    assert con.execute("SELECT count(*) FROM t").fetchone() == (info.rows,)
    return [verifying, restoring, opening]


def in_new_process(work: Callable[..., list[str]], *arguments: Any) -> list[str]:
    """Run one measurement."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        return pool.submit(work, *arguments).result()


def main() -> None:
    """Measure, and write the result after each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, nargs="+", default=[1_000_000])
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=list(TABLES))
    parser.add_argument("--durable", action="store_true")
    parser.add_argument("--output", type=Path, default=Path(__file__).with_name("BACKUP.md"))
    options = parser.parse_args()
    text = INTRODUCTION.format(
        arguments=" ".join(sys.argv[1:]),
        machine=f"{os.cpu_count()} {platform.machine()} cores with Python {platform.python_version()}",
        storage="durable" if options.durable else "in memory",
    )
    for table in options.tables:
        for rows in options.rows:
            with tempfile.TemporaryDirectory() as folder:
                cells = in_new_process(measure_backup, Path(folder), table, rows, options.durable)
                cells += in_new_process(measure_restore, Path(folder))
            line = f"| {table} | {rows:,} | {' | '.join(cells)} |"
            print(line, flush=True)
            text += line + "\n"
            options.output.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
