"""Measures how long a superuser needs to log in, see the activity and stop a statement on an overloaded node.

All clients are the superuser ``exdb``. Half of them use each protocol, and they repeat their statements until the end.
"""

import argparse
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from statistics import median
from typing import Any

import psycopg
from servers import exdbsql_nodes, native_url

import exdbsql

LOADS = {
    "join": "SELECT count(*) FROM small a, small b, small c WHERE a.v + b.v + c.v < 0",
    "sort": "SELECT s FROM large ORDER BY s, v OFFSET 1000000",
    "scan": "SELECT max(md5(s || v)) FROM large",
    "short": "SELECT max(md5(s || v)) FROM small",
    "regex": r"SELECT repeat('a', 300) || 'bab' ~ '^(a*)(a*)(a*)(a*)(a*)(a*)\1\2\3\4\5\6(.)\7b$'",
    "recursion": "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 200000) SELECT max(n) FROM r",
    "sleep": "SELECT pg_sleep(1000)",
    "lock": "SELECT pg_advisory_xact_lock(1)",
}
ERRORS = (psycopg.Error, exdbsql.Error)


def connect(url: str, is_native: bool) -> Any:
    if is_native:
        connection = exdbsql.connect(native_url(url))
        connection.autocommit = True
        return connection
    return psycopg.connect(url, autocommit=True)


def repeat(connection: Any, sql: str, done: threading.Event) -> None:
    while not done.is_set():
        with suppress(*ERRORS):
            connection.execute(sql).fetchall()


def run_once(connection: Any) -> None:
    with suppress(*ERRORS):
        connection.execute(LOADS["join"])


def terminate(url: str, is_native: bool, pid: int) -> None:
    with closing(connect(url, is_native)) as admin:
        admin.execute("SELECT pid, state, query FROM pg_stat_activity").fetchall()
        admin.execute("SELECT * FROM pg_locks").fetchall()
        admin.execute(f"SELECT pg_terminate_backend({pid})")


def seconds_to_stop(victim: Any, stop: Callable[[], None]) -> float:
    """The time from the call of `stop` until the victim has its error."""
    thread = threading.Thread(target=run_once, args=(victim,), daemon=True)
    thread.start()
    time.sleep(1)
    began = time.perf_counter()
    stop()
    thread.join()
    return time.perf_counter() - began


def measure(url: str, loads: list[str], clients: int, rounds: int) -> dict[str, list[float]]:
    victims = [connect(url, False) for _ in range(3 * rounds)]
    pids = [victim.execute("SELECT pg_backend_pid()").fetchone()[0] for victim in victims]
    connections = [connect(url, number // len(loads) % 2 == 1) for number in range(clients)]
    done = threading.Event()
    for number, connection in enumerate(connections):
        sql = LOADS[loads[number % len(loads)]]
        threading.Thread(target=repeat, args=(connection, sql, done), daemon=True).start()
    times: dict[str, list[float]] = {"PostgreSQL protocol": [], "native protocol": [], "CancelRequest": []}
    for number, (victim, pid) in enumerate(zip(victims, pids, strict=True)):
        stop = victim.cancel if number % 3 == 2 else partial(terminate, url, number % 3 == 1, pid)
        list(times.values())[number % 3].append(seconds_to_stop(victim, stop))
    done.set()
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--load", nargs="+", choices=LOADS, default=list(LOADS))
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rows", type=int, default=100_000, help="rows of the sorted and scanned table")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--tls", action="store_true", help="use TLS and SCRAM")
    options = parser.parse_args()
    with exdbsql_nodes(options.nodes, False, options.tls) as (url, *_):
        owner = connect(url, False)
        for table, rows in (("small", 2000), ("large", options.rows)):
            owner.execute(f"CREATE TABLE {table} (id integer PRIMARY KEY, v integer, s text)")
            owner.execute(f"INSERT INTO {table} SELECT n, n % 100, md5(n::text) FROM generate_series(1, {rows}) n")
        owner.execute("SELECT pg_advisory_lock(1)")
        times = measure(url, options.load, options.clients, options.rounds)
        print(f"{options.clients} clients: {', '.join(options.load)}")
        for name, seconds in times.items():
            print(f"{name:20} median {median(seconds):.2f} s, maximum {max(seconds):.2f} s")
        owner.execute("INSERT INTO small VALUES (0)")  # fails if the node has lost its quorum or its locks


if __name__ == "__main__":
    main()
