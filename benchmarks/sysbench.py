"""sysbench's OLTP scripts on three nodes, beside three Galera nodes. Neither cluster flushes its commits.

The scripts keep their defaults: one table of 10,000 rows, prepared statements and a skewed choice of keys. Each node has
one sysbench process. sysbench restarts a transaction after a deadlock, a conflict or a duplicate key. It counts the
restart as an ignored error.
"""

import argparse
import re
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count, product
from statistics import median
from tempfile import TemporaryDirectory
from urllib.parse import urlsplit

from cluster_galera import Galera, why_not
from report import comparison, header, report, row, skip
from rounds import ROUND_S
from servers import exdbsql_nodes, free_ports, run_together, until

NODES = 3
SCRIPTS = ["point_select", "update_index", "write_only", "read_write"]
Target = list[str]
"""The options with which sysbench connects to one node."""


def target(driver: str, port: int | None, user: str) -> Target:
    options = {"host": "127.0.0.1", "port": port, "user": user, "password": "", "db": "bench"}
    return [f"--db-driver={driver}", *(f"--{driver}-{name}={value}" for name, value in options.items())]


@contextmanager
def galera() -> Iterator[list[Target]]:
    ports = free_ports(2 * NODES)
    with TemporaryDirectory(prefix="bench", dir="/dev/shm", ignore_cleanup_errors=True) as folder, ExitStack() as stack:
        # A server ends with the thread that started it, so the pool outlives the run.
        pool = stack.enter_context(ThreadPoolExecutor(NODES))

        def start(node: int) -> None:
            options = ["--skip-networking=0", "--bind-address=127.0.0.1", f"--port={ports[node]}"]
            stack.callback(Galera(node, ports[NODES:], f"{folder}/node{node}", options).close)

        list(pool.map(start, range(NODES)))
        yield [target("mysql", port, "root") for port in ports[:NODES]]


def prepare(nodes: Sequence[Target]) -> None:
    run_together([["sysbench", "oltp_common", *nodes[-1], "prepare"]])
    # A Galera node applies the table after the statement has returned, and before it commits a write of its own.
    for node in nodes:
        write = ["sysbench", "oltp_update_index", *node, "--events=1", "run"]
        until(lambda: subprocess.run(write, check=True, capture_output=True))  # noqa: B023


def run(script: str, nodes: Sequence[Target], options: Sequence[str], seeds: Iterator[int]) -> tuple[float, int, int]:
    """Return the transactions per second of all nodes, the transactions and the ignored errors."""
    # By default, processes that start in the same second would draw the same keys.
    commands = [["sysbench", f"oltp_{script}", *node, *options, f"--rand-seed={next(seeds)}", "run"] for node in nodes]
    text = "".join(run_together(commands))
    totals = re.findall(r"transactions: +(\d+) +\(([\d.]+) per sec", text)
    errors = sum(map(int, re.findall(r"ignored errors: +(\d+)", text)))
    return sum(float(rate) for _, rate in totals), sum(int(done) for done, _ in totals), errors


def versions() -> str:
    client, server = run_together([["sysbench", "--version"], ["mariadb", "--version"]])
    return f"{client.strip()}, beside MariaDB {re.findall(r'([0-9.]+)-MariaDB', server)[0]} with Galera"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scripts", nargs="+", choices=SCRIPTS, default=SCRIPTS)
    parser.add_argument("--threads", type=int, nargs="+", default=[1, 4], help="clients on each node")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=ROUND_S, help="length of one run")
    parser.add_argument("--alone", action="store_true", help="measure only exdbsql")
    options = parser.parse_args()
    if not shutil.which("sysbench"):
        skip("sysbench is not installed")
    if not options.alone and (reason := why_not()):
        skip(reason)
    rates, errors, seeds = {}, [], count(1)
    with ExitStack() as stack:
        clusters = {} if options.alone else {"Galera": stack.enter_context(galera())}
        urls = stack.enter_context(exdbsql_nodes(NODES))
        clusters["Three nodes"] = [target("pgsql", urlsplit(url).port, "exdb") for url in urls]
        for nodes in clusters.values():
            prepare(nodes)
        for script, threads in product(options.scripts, options.threads):
            name, load = (
                f"`oltp_{script}`, {threads * NODES} clients",
                [f"--threads={threads}", f"--time={options.seconds}"],
            )
            rounds = [[run(script, nodes, load, seeds) for nodes in clusters.values()] for _ in range(options.rounds)]
            by_cluster = [list(zip(*runs, strict=True)) for runs in zip(*rounds, strict=True)]
            rates[name] = [median(speeds) for speeds, _, _ in by_cluster]
            if any(sum(ignored) for _, _, ignored in by_cluster):
                errors.append(row(name, *(f"{100 * sum(ignored) / sum(done):.1f}" for _, done, ignored in by_cluster)))
    report(
        f"{'exdbsql alone' if options.alone else versions()}. "
        f"Medians of {options.rounds} interleaved rounds of {options.seconds} s.",
        comparison("Transactions per second", list(clusters), rates, is_rate=True),
        [header("Ignored errors per 100 transactions", *clusters), *errors] if errors else ["\nNo error was ignored."],
    )


if __name__ == "__main__":
    main()
