"""Counts the elections of three durable nodes under pgbench, while other processes keep all cores busy."""

import argparse
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from os import devnull
from pathlib import Path

import psycopg
from pgbench import check_balances, find_pgbench, rate
from report import header, report, row
from servers import child, exdbsql_nodes, run_together


def highest_term(urls: Sequence[str]) -> int:
    terms = []
    for url in urls:
        with psycopg.connect(url) as connection:
            terms += connection.execute("SELECT exdb_status() -> 'cluster' -> 'term'").fetchone()
    return max(terms)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--processes", type=int, default=8, help="processes that run an endless loop")
    parser.add_argument("--clients", type=int, default=8, help="also pgbench's scale factor")
    options = parser.parse_args()
    program = find_pgbench()
    with exdbsql_nodes(3, flush=True) as urls:
        run_together([[program, "-i", "-s", options.clients, urls[-1]]])
        for url in urls:
            check_balances(url)
        first_term = highest_term(urls)
        with ExitStack() as stack:
            for _ in range(options.processes):
                busy = stack.enter_context(child([sys.executable, "-c", "while True: pass"], Path(devnull)))
                stack.callback(busy.kill)
            speed = rate([program, "-n", "-T", options.seconds], urls, options.clients)
        elections = highest_term(urls) - first_term
        for url in urls:
            check_balances(url)
    titles = header("Busy processes", "Clients", "Transactions per second", "Elections")
    report(
        f"pgbench's TPC-B runs for {options.seconds} s on three durable nodes. No transaction may fail.",
        [titles, row(options.processes, options.clients, f"{speed:,.0f}", elections)],
    )


if __name__ == "__main__":
    main()
