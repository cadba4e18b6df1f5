"""Measures progress under contention: eight network clients on one server process, then on three.

python benchmarks/contention.py [--seconds 3] [--rows 300000]
"""

import argparse
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import exdbsql
from exdbsql import Connection

sys.path.append(str(Path(__file__).parent.parent / "examples"))
from local_cluster import LocalCluster, init
from loopback import free_ports

CLIENTS = 8
JOBS = 200
WAIT = ("SET row_locks = wait", "SET default_transaction_isolation = 'read committed'")
NEXT_JOB = "SELECT id FROM job WHERE NOT done ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"


def read_and_write(con: Connection) -> None:
    """Increment the counter in two statements."""
    ((n,),) = con.execute("SELECT n FROM counter WHERE id = 1 FOR UPDATE").fetchall()
    con.execute("UPDATE counter SET n = ? WHERE id = 1", (n + 1,))


def hot_row(clients: list[Connection], nodes: int, seconds: float, step: Callable[[Connection], object]) -> str:
    """All clients change one row."""
    end = time.monotonic() + seconds

    def work(con: Connection) -> Counter[str]:
        counts: Counter[str] = Counter()
        while time.monotonic() < end:
            try:
                step(con)
                counts["commits"] += 1
            except exdbsql.OperationalError:
                counts["errors"] += 1
        return counts

    with ThreadPoolExecutor(CLIENTS) as pool:
        results = list(pool.map(work, clients))
    commits = [sum(counts["commits"] for counts in results[node::nodes]) for node in range(nodes)]
    errors = sum(counts["errors"] for counts in results)
    return f"{sum(commits) / seconds:.0f} commits/s, {errors} errors, commits by node {commits}"


def queue(clients: list[Connection]) -> str:
    """All clients take jobs with SKIP LOCKED."""
    handed_out: list[object] = []

    def take(con: Connection) -> bool:
        rows = con.execute(f"UPDATE job SET done = true WHERE id = ({NEXT_JOB}) RETURNING id").fetchall()
        handed_out.extend(rows)
        return bool(rows)

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(lambda con: list(iter(lambda: con.run_transaction(take), False)), clients))
    return f"{JOBS} jobs handed out {len(handed_out)} times"


def large_update(large: Connection, small: Connection, rows: int) -> str:
    """One UPDATE of all rows beside 50 single-row updates a second."""
    finished = threading.Event()

    def disturb() -> None:
        key = 1
        while not finished.wait(0.02):
            key = key * 7919 % rows + 1
            small.execute("UPDATE counter SET n = n + 1 WHERE id = ?", (key,))

    with ThreadPoolExecutor() as pool:
        other, began = pool.submit(disturb), time.monotonic()
        try:
            large.execute("UPDATE counter SET n = n + 1")
        finally:
            finished.set()
        seconds = time.monotonic() - began
        other.result()
    return f"{rows} rows in {seconds:.1f} s"


def measure(cluster: LocalCluster, nodes: int, seconds: float, rows: int) -> Iterator[tuple[str, str]]:
    """The name and result of each workload."""
    admin, *clients = (cluster.connect(number % nodes) for number in range(-1, CLIENTS))
    for con in (admin, *clients):
        con.autocommit = True
    admin.execute("SET synchronous_commit = 'all'")
    admin.execute("CREATE TABLE counter (id integer PRIMARY KEY, n integer)")
    admin.execute("CREATE TABLE job (id integer PRIMARY KEY, done boolean)")
    admin.execute(f"INSERT INTO counter SELECT generate_series(1, {rows}), 0")
    admin.execute(f"INSERT INTO job SELECT generate_series(1, {JOBS}), false")
    increment = "UPDATE counter SET n = n + 1 WHERE id = 1"
    yield "autocommit", hot_row(clients, nodes, seconds, lambda con: con.execute(increment))
    yield "run_transaction", hot_row(clients, nodes, seconds, lambda con: con.run_transaction(read_and_write))
    yield "SKIP LOCKED", queue(clients)
    yield "large UPDATE", large_update(clients[1], clients[0], rows)
    for con in clients:
        for setting in WAIT:
            con.execute(setting)
    yield "waiting locks", hot_row(clients, nodes, seconds, lambda con: con.run_transaction(read_and_write, retries=0))
    yield "large UPDATE, waiting locks", large_update(clients[1], clients[0], rows)
    for con in (admin, *clients):
        con.close()


def main() -> None:
    """Print a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=3.0)
    parser.add_argument("--rows", type=int, default=300_000)
    options = parser.parse_args()
    print(f"One run of {options.seconds:g} s.\n\n| Nodes | Workload | Result |\n|---|---|---|")
    for nodes in (1, 3):
        with tempfile.TemporaryDirectory() as folder:
            port = free_ports(2 * nodes).start
            init(Path(folder), nodes, port, port + nodes)
            cluster = LocalCluster(Path(folder))
            try:
                for node in range(nodes):
                    cluster.start(node)
                for node in range(nodes):
                    cluster.wait_ready(node)
                for name, result in measure(cluster, nodes, options.seconds, options.rows):
                    print(f"| {nodes} | {name} | {result} |", flush=True)
            finally:
                cluster.stop()


if __name__ == "__main__":
    main()
