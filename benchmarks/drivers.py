"""One client of one in-memory node: the native driver and psycopg with their defaults, with and without TLS.

With TLS, the client verifies the certificate and logs in with a password.
"""

import argparse
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from statistics import median
from typing import Any

import psycopg
from report import header, report, row
from servers import exdbsql_nodes, native_url

import exdbsql

STATEMENTS = {
    "Read by key": "SELECT * FROM item WHERE id = $1",
    "Update by key": "UPDATE item SET stock = stock + 1 WHERE id = $1",
    "Read 1,000 rows": "SELECT * FROM item WHERE stock >= -$1",
}


def execute(cursor: Any, sql: str, number: int) -> None:
    cursor.execute(sql, (number % 1000,))
    if cursor.description:
        cursor.fetchall()


def reconnect(connect: Callable[[], Any], _: int) -> None:
    connect().close()


def rate(work: Callable[[int], None], seconds: float) -> float:
    start, count = time.perf_counter(), 0
    while (elapsed := time.perf_counter() - start) < seconds:
        work(count)
        count += 1
    return count / elapsed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=0.4, help="length of one run")
    options = parser.parse_args()
    with ExitStack() as stack:
        drivers: dict[str, Callable[[], Any]] = {}
        for suffix, tls in (("", False), (", TLS", True)):
            (url,) = stack.enter_context(exdbsql_nodes(1, tls=tls))
            drivers[f"Native{suffix}"] = partial(exdbsql.connect, native_url(url))
            drivers[f"psycopg{suffix}"] = partial(psycopg.connect, url, cursor_factory=psycopg.RawCursor)
            with psycopg.connect(url) as loader:
                loader.execute(
                    "CREATE TABLE item (id integer PRIMARY KEY, name text, price numeric(8,2), stock integer)"
                )
                loader.execute("INSERT INTO item SELECT n, 'item ' || n, n / 7.0, n FROM generate_series(0, 999) n")
        connections = [stack.enter_context(closing(connect())) for connect in drivers.values()]
        for connection in connections:
            connection.autocommit = True
        loads = {name: [partial(execute, one.cursor(), sql) for one in connections] for name, sql in STATEMENTS.items()}
        loads["Connect and close"] = [partial(reconnect, connect) for connect in drivers.values()]
        report(
            f"Medians of {options.rounds} interleaved rounds of {options.seconds} s.", [header("Per second", *drivers)]
        )
        for name, works in loads.items():
            rounds = [[rate(work, options.seconds) for work in works] for _ in range(options.rounds)]
            print(row(name, *(f"{median(rates):,.0f}" for rates in zip(*rounds, strict=True))), flush=True)


if __name__ == "__main__":
    main()
