"""Inline commits beside one asyncio loop that owns all cluster I/O.

    python benchmarks/inline_commits.py

Two clusters of three embedded nodes run in alternating rounds. The second has direct polling and inline commits turned
off, as with TLS. Threads of one node run workloads of network.py. Use the default build: compiled modules cannot be
patched.
"""

import argparse
import multiprocessing
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from multiprocessing.connection import Connection
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from cluster_node import Exdbsql
from cluster_servers import free_port
from network import Client, Work

from exdbsql.cluster.threads.io_lock import IoLock
from exdbsql.cluster.threads.polled_connections import PolledConnections


def serve(node: int, ports: list[int], folder: str, inline: bool, pipe: Connection) -> None:
    """Run one node. Answer each order with the runs per second and the CPU seconds per second."""
    if not inline:
        patch.object(PolledConnections, "available", False).start()
        patch.object(IoLock, "may_commit_inline", lambda _: False).start()
    database = Exdbsql(node, ports, f"{folder}/node{node}").db

    def connect() -> Any:
        connection = database.connect()
        connection.autocommit = True
        return closing(connection)

    def run(work: Work, seconds: float) -> float:
        with connect() as connection:
            return Client(connection).repeat(work, seconds)

    if node == 0:
        with connect() as connection:
            Client(connection).load()
    pipe.send(None)
    while True:
        work, threads, seconds = pipe.recv()
        start = time.process_time()
        with ThreadPoolExecutor(threads or 1) as pool:
            rates = pool.map(run, [work] * threads, [seconds] * threads)
            time.sleep(seconds)
            pipe.send((sum(rates), (time.process_time() - start) / seconds))


@contextmanager
def cluster(inline: bool) -> Iterator[list[Connection]]:
    context = multiprocessing.get_context("fork")
    ports, pipes = [free_port() for _ in range(3)], []
    with TemporaryDirectory() as folder, ExitStack() as stack:
        for node in range(3):
            here, there = context.Pipe()
            process = context.Process(target=serve, args=(node, ports, folder, inline, there))
            process.start()
            there.close()
            stack.callback(process.join)
            stack.callback(process.kill)
            pipes.append(here)
        for pipe in pipes:
            pipe.recv()
        yield pipes


def measure(pipes: list[Connection], work: Work, threads: int, seconds: float) -> tuple[float, float]:
    """Return the commits per second, and the CPU microseconds of all nodes per commit."""
    for node, pipe in enumerate(pipes):
        pipe.send((work, 0 if node else threads, seconds))
    rates, loads = zip(*(pipe.recv() for pipe in pipes), strict=True)
    return sum(rates), 1e6 * sum(loads) / sum(rates)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=0.3, help="length of one round")
    options = parser.parse_args()
    print("| Work | Threads | Inline, 1/s | One loop, 1/s | Ratio | Inline, CPU µs | One loop, CPU µs |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    with cluster(inline=True) as inline, cluster(inline=False) as one_loop:
        for work in (Client.update, Client.tpcb):
            for threads in (1, 16):
                rounds = [
                    measure(inline, work, threads, options.seconds) + measure(one_loop, work, threads, options.seconds)
                    for _ in range(options.rounds)
                ]
                rate, cpu, loop_rate, loop_cpu = map(median, zip(*rounds, strict=True))
                print(
                    f"| {work.__name__} | {threads} | {rate:,.0f} | {loop_rate:,.0f} | {rate / loop_rate:.2f} "
                    f"| {cpu:,.0f} | {loop_cpu:,.0f} |"
                )


if __name__ == "__main__":
    main()
