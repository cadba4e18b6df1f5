"""Runs pgbench against exdbsql and PostgreSQL, and compares exdbsql's two client protocols."""

import argparse
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

import psycopg
from cluster_servers import free_port
from network_report import report
from network_servers import exdbsql_nodes
from postgres_server import PostgresServer

import exdbsql

RUNS = [(script, clients) for script in ("select-only", "tpcb-like") for clients in (1, 16)]
STATEMENTS = {
    "Read by key": "SELECT * FROM item WHERE id = $1",
    "Update by key": "UPDATE item SET stock = stock + 1 WHERE id = $1",
    "Read 1,000 rows": "SELECT * FROM item WHERE stock >= -$1",
}


@contextmanager
def exdbsql_url(count: int, disk: bool) -> Iterator[str]:
    with exdbsql_nodes(count, disk) as nodes:
        yield nodes[0].args[0].replace("exdb://", "postgresql://exdb@") + "/bench"


@contextmanager
def postgres_url(standby: bool) -> Iterator[str]:
    settings = ["fsync=on", "synchronous_commit=on", "full_page_writes=on"]
    with ExitStack() as stack:
        primary = PostgresServer(free_port(), [*settings, f"synchronous_standby_names={'*' if standby else ''}"])
        stack.callback(primary.stop)
        if standby:
            stack.callback(PostgresServer(free_port(), settings, primary).stop)
        yield primary.address


def pgbench(*arguments: object) -> str:
    done = subprocess.run(["pgbench", *map(str, arguments)], capture_output=True, text=True, check=False)
    if done.returncode or re.search(r"failed transactions: [1-9]", done.stdout):
        raise SystemExit(done.stdout + done.stderr)
    return done.stdout


def compare_servers(seconds: int, scale: int) -> Iterator[str]:
    yield f"\n## pgbench\n\nTransactions per second at scale {scale}, with simple queries. Commits are flushed to disk.\n"
    yield "| Server, by script and clients | " + " | ".join(f"{script}, {clients}" for script, clients in RUNS) + " |"
    yield "|---|" + "--:|" * len(RUNS)
    for name, server in {
        "exdbsql": exdbsql_url(1, disk=True),
        "PostgreSQL": postgres_url(standby=False),
        "exdbsql, three nodes": exdbsql_url(3, disk=True),
        "PostgreSQL, synchronous standby": postgres_url(standby=True),
    }.items():
        with server as url:
            pgbench("-i", "-s", scale, url)
            outputs = [pgbench("-n", "-b", script, "-c", clients, "-T", seconds, url) for script, clients in RUNS]
        rates = [float(re.findall(r"tps = ([\d.]+)", output)[0]) for output in outputs]
        yield f"| {name} | " + " | ".join(f"{rate:,.0f}" for rate in rates) + " |"


def rate(cursor: Any, sql: str, seconds: float) -> float:
    start, count, is_query = time.perf_counter(), 0, sql.startswith("SELECT")
    while (elapsed := time.perf_counter() - start) < seconds:
        cursor.execute(sql, (count % 1000,))
        if is_query:
            cursor.fetchall()
        count += 1
    return count / elapsed


def compare_protocols(seconds: int) -> Iterator[str]:
    yield "\n## Protocols\n\nStatements per second of one client on one node in memory, with each protocol's defaults.\n"
    yield "| Statement | Native driver | psycopg | Ratio |\n|---|--:|--:|--:|"
    with (
        exdbsql_url(1, disk=False) as url,
        exdbsql.connect(url.replace("postgresql:", "exdb:")) as native,
        psycopg.connect(url, autocommit=True, cursor_factory=psycopg.RawCursor) as standard,
    ):
        native.autocommit = True
        native.execute("CREATE TABLE item (id integer PRIMARY KEY, name text, price numeric(8,2), stock integer)")
        native.execute("INSERT INTO item SELECT n, 'item ' || n, n / 7.0, n FROM generate_series(0, 999) n")
        for name, sql in STATEMENTS.items():
            rounds = [[rate(one.cursor(), sql, seconds / 10) for one in (native, standard)] for _ in range(5)]
            first, second = map(median, zip(*rounds, strict=True))
            yield f"| {name} | {first:,.0f} | {second:,.0f} | {second / first:.2f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=4, help="length of one run")
    parser.add_argument("--scale", type=int, default=1, help="pgbench's scale factor")
    parser.add_argument("--output", type=Path, help="Markdown file for the results")
    options = parser.parse_args()
    tables = compare_protocols(options.seconds), compare_servers(options.seconds, options.scale)
    report(
        "PostgreSQL clients", f"`python benchmarks/pgbench.py`: runs of {options.seconds} s.", tables, options.output
    )


if __name__ == "__main__":
    main()
