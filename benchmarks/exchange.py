"""Measures SCATTER and GATHER between three node processes, beside SQLite's session extension.

    python benchmarks/exchange.py [--rows N] [case ...]

Rows go to one node. Large exchanges run once; the figures for 100 rows are medians of 11. Each node commits every 20 ms,
in turn to a replicated table and to the exchanged table. The last column is the longest of these commits, until the end
of any checkpoint that follows. A filled table gets 50% updates of both indexed columns, 25% deletes and 25% inserts.
SQLite makes and applies a changeset in one process, without a network or other writers.
"""

import argparse
import multiprocessing
import socket
import statistics
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import apsw

import exdbsql

COLUMNS = "(id integer PRIMARY KEY, sensor integer, celsius double precision, note text)"
INDEXES = "CREATE INDEX by_sensor ON reading (sensor); CREATE UNIQUE INDEX by_note ON reading (note);"
VALUES = "g, g % 1000, (g % 400) * CAST(0.25 AS double precision), 'note ' || g"
BATCH = 20_000
PAUSE_S = 0.02
"""Between two commits of a writer."""
SCATTER = "SCATTER reading TO 1"


class Node:
    """The node of a worker process."""

    current: Node

    def __init__(self, node_id: int, addresses: list[str], folder: str, is_disk: bool, indexes: str) -> None:
        exdbsql.init_runtime(cluster=True, is_disk=is_disk)
        schema = f"CREATE DISTRIBUTED TABLE reading {COLUMNS}; CREATE TABLE other {COLUMNS}; {indexes}"
        members = [exdbsql.ClusterNodeParams(address) for address in addresses]
        params = exdbsql.ClusterParams(nwtype="TCP", nodeId=node_id, nodes=members)
        self.db = exdbsql.open_database("bench", exdbsql.load_dictionary(schema), params, is_disk, state_dir=folder)
        threading.Thread(target=self.db.connect().listen, daemon=True).start()
        self.con = self.db.connect()
        self.con.autocommit = True
        self._next_key = -1 - node_id
        self._stop = threading.Event()
        self._writer: Future[float] = Future()
        Node.current = self

    def wait_ready(self) -> None:
        """Wait for the other nodes."""
        self.con.barrier()

    def execute(self, sql: str, *parameters: int) -> tuple[float, int]:
        """Return the duration and the row count."""
        began = time.perf_counter()
        count = self.con.execute(sql, parameters).rowcount
        return time.perf_counter() - began, count

    def start_writer(self) -> None:
        """Commit in the background until `stop_writer`."""
        self._stop.clear()
        self._writer = ThreadPoolExecutor(1).submit(self._write)

    def _write(self) -> float:
        longest, con = 0.0, self.db.connect()
        con.autocommit = True
        due = time.perf_counter()
        while not self._stop.is_set():
            self._next_key -= 3
            con.execute(f"INSERT INTO {'reading' if self._next_key % 2 else 'other'} (id) VALUES (?)", [self._next_key])
            now = time.perf_counter()
            longest, due = max(longest, now - due), now + PAUSE_S  # waking late for the GIL counts too
            time.sleep(PAUSE_S)
        con.close()
        return longest

    def stop_writer(self) -> float:
        """Return the longest commit in seconds."""
        self._stop.set()
        return self._writer.result()


def call(method: str, *arguments: Any) -> Any:
    """Call a method of this process's node."""
    return getattr(Node.current, method)(*arguments)


class Cluster:
    """Three nodes, each in its own process."""

    def __init__(self, workers: list[ProcessPoolExecutor], folder: Path) -> None:
        self.workers = workers
        self._folder = folder

    def everywhere(self, method: str) -> list[Any]:
        """Call a method on all nodes at once."""
        calls = [worker.submit(call, method) for worker in self.workers]
        return [one.result() for one in calls]

    def execute(self, node: int, sql: str, *parameters: int) -> Any:
        """Return the duration and the row count."""
        return self.workers[node].submit(call, "execute", sql, *parameters).result()

    def in_batches(self, sql: str, first: int, last: int) -> None:
        """Run a statement on node 0 for each part of a key range."""
        for start in range(first, last + 1, BATCH):
            self.execute(0, sql, start, min(start + BATCH - 1, last))

    def insert(self, first: int, last: int) -> None:
        """Add rows on node 0."""
        self.in_batches(f"INSERT INTO reading SELECT {VALUES} FROM generate_series(?::int, ?::int) g", first, last)

    def measure(self, name: str, node: int = 0, sql: str = SCATTER) -> str:
        """Time an exchange. The writers continue until the checkpoints that follow it are complete."""
        self.everywhere("start_writer")
        seconds, rows = self.execute(node, sql)
        time.sleep(0.3)
        while any(self._folder.rglob("*.checkpoint.new")):
            time.sleep(0.1)
        return line(name, rows, seconds, f"{max(self.everywhere('stop_writer')) * 1000:.0f} ms")


@contextmanager
def cluster(*, is_disk: bool = False, indexes: str = "") -> Iterator[Cluster]:
    """Run a cluster on loopback."""
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)]
        addresses = [f"127.0.0.1:{probe.getsockname()[1]}" for probe in probes]
    with tempfile.TemporaryDirectory() as folder:
        spawn = multiprocessing.get_context("spawn")
        nodes = [partial(Node, node, addresses, f"{folder}/{node}", is_disk, indexes) for node in range(3)]
        made = Cluster([ProcessPoolExecutor(1, spawn, node) for node in nodes], Path(folder))
        try:
            made.everywhere("wait_ready")
            yield made
        finally:
            for child in multiprocessing.active_children():
                child.kill()
            for worker in made.workers:
                worker.shutdown()


def line(name: str, rows: int, seconds: float, longest: str = "") -> str:
    """One row of the result table."""
    return f"| {name} | {rows:,} | {seconds * 1000:,.1f} ms | {rows / seconds:,.0f} | {longest} |"


def few_changes(rows: int) -> str:
    """An update of 100 rows that are spread over the table."""
    keys = ", ".join(str(1 + number * (rows // 100)) for number in range(100))
    return f"UPDATE reading SET celsius = celsius + 1 WHERE id IN ({keys})"


def plain(rows: int, *, is_disk: bool = False, scale: int = 1) -> Iterator[str]:
    """Exchange all rows into an empty table, and then a few."""
    where, rows = "on disk" if is_disk else "in memory", rows * scale
    with cluster(is_disk=is_disk) as nodes:
        nodes.insert(1, rows)
        yield nodes.measure(f"SCATTER {where}")
        times = []
        for _ in range(11):
            nodes.execute(0, few_changes(rows))
            times.append(nodes.execute(0, SCATTER)[0])
        yield line(f"SCATTER {where}, changes among {rows:,} rows", 100, statistics.median(times))
        if scale == 1:
            yield nodes.measure(f"GATHER {where}", 2, "GATHER reading FROM 0")


def indexed(rows: int, *, is_disk: bool = False) -> Iterator[str]:
    """Exchange inserts, updates and deletes of a table with two secondary indexes."""
    name = f"SCATTER {'on disk' if is_disk else 'in memory'}, two indexes"
    with cluster(is_disk=is_disk, indexes=INDEXES) as nodes:
        nodes.insert(1, rows)
        yield nodes.measure(f"{name}, empty table")
        nodes.in_batches(
            "UPDATE reading SET sensor = sensor + 1, note = note || 'x' WHERE id BETWEEN ? AND ?", 1, rows // 2
        )
        nodes.in_batches("DELETE FROM reading WHERE id BETWEEN ? AND ?", rows * 3 // 4 + 1, rows)
        nodes.insert(rows + 1, rows * 5 // 4)
        yield nodes.measure(f"{name}, filled table")


def sqlite(rows: int) -> Iterator[str]:
    """Make a changeset and apply it to a second database in the same process."""
    source, target = apsw.Connection(":memory:"), apsw.Connection(":memory:")
    for con in (source, target):
        con.execute(f"CREATE TABLE reading {COLUMNS}")

    def ship(change: str) -> float:
        session = apsw.Session(source, "main")
        session.attach("reading")
        source.execute(change)
        began = time.perf_counter()
        apsw.Changeset.apply(session.changeset(), target)
        seconds = time.perf_counter() - began
        session.close()
        return seconds

    series = f"WITH RECURSIVE s(g) AS (SELECT 1 UNION ALL SELECT g + 1 FROM s WHERE g < {rows})"
    seconds = ship(f"{series} INSERT INTO reading SELECT {VALUES} FROM s")
    yield line("SQLite session in memory", target.execute("SELECT count(*) FROM reading").get, seconds)
    seconds = statistics.median(ship(few_changes(rows)) for _ in range(11))
    yield line(f"SQLite session, changes among {rows:,} rows", 100, seconds)


CASES: dict[str, Callable[[int], Iterator[str]]] = {
    "memory": plain,
    "sqlite": sqlite,
    "disk": partial(plain, is_disk=True),
    "indexes": indexed,
    "disk-indexes": partial(indexed, is_disk=True),
    "tenfold": partial(plain, scale=10),
}


def main() -> None:
    """Run the cases and print their results."""
    parser = argparse.ArgumentParser(description="Measure SCATTER and GATHER.")
    parser.add_argument("cases", nargs="*", help=f"any of {', '.join(CASES)}; tenfold needs 12 GB of memory")
    parser.add_argument("--rows", type=int, default=1_000_000)
    options = parser.parse_args()
    if unknown := set(options.cases) - CASES.keys():
        parser.error(f"unknown case {min(unknown)}")
    print("| Case | Rows | Time | Rows/s | Longest other commit |\n|---|---|---|---|---|")
    for case in options.cases or CASES:
        for result in CASES[case](options.rows):
            print(result, flush=True)


if __name__ == "__main__":
    main()
