"""Counts the round trips for which a transaction waits, including its commit, beside PostgreSQL with quorum standbys.

Each transaction runs with a long delay between the servers, and without it on the leader or the primary. The count is
the difference in time, divided by the delay. Requests that are in flight together thus count once. A follower without a
delay is no baseline, because it sends lock requests that a distant one saves.
"""

import argparse
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext
from typing import NamedTuple
from urllib.parse import urlsplit

from delayed_network import DelayedNetwork
from distant_work import WORK, Client, Work, busy, create_tables, held_jobs, keep_leader, repeating
from report import header, report, row
from servers import exdbsql_nodes, free_ports, is_leader, postgresql, version_of

SETTLING_S = 2
"""The nodes measure the new round trip in this time."""


class Column(NamedTuple):
    """Where the client connects, and what runs beside a workload."""

    title: str
    url: str
    beside: Callable[[Work], AbstractContextManager[None]] = lambda _: nullcontext()


def measure(
    columns: list[Column], network: DelayedNetwork, works: list[Work], options: argparse.Namespace
) -> Iterator[list[float]]:
    """Yield the counts of each column. The last one is that of the leader or the primary."""
    network.round_trip_s, delay_s = 0, options.delay_ms / 1000
    with Client(columns[-1].url) as client:
        undelayed = [client.median_seconds(work, options.rounds, options.seconds / 2) for work in works]
    network.round_trip_s = delay_s
    for column in columns:
        time.sleep(SETTLING_S)
        counts = []
        for work, base_s in zip(works, undelayed, strict=True):
            with column.beside(work), Client(column.url) as client:
                counts.append(max(0, client.median_seconds(work, options.rounds, options.seconds) - base_s) / delay_s)
        yield counts
    network.round_trip_s = 0


def our_counts(works: list[Work], options: argparse.Namespace) -> dict[str, list[float]]:
    delay_s = options.delay_ms / 1000
    with DelayedNetwork() as network, exdbsql_nodes(3, flush=True, network=network) as (follower, other, leader):
        keep_leader(leader)
        create_tables(leader)
        columns = [
            Column("Follower, idle", follower),
            Column("Follower, busy", follower, lambda _: busy(leader, delay_s)),
            Column("Follower, all write", follower, lambda work: repeating(work, [other, leader], delay_s / 4)),
            Column("Leader", leader),
        ]
        with held_jobs(leader):
            counts = list(measure(columns, network, works, options))
        if not is_leader(leader):
            raise SystemExit("the leader has changed; run the benchmark again")
    return {column.title: one for column, one in zip(columns, counts, strict=True)}


def postgresql_counts(works: list[Work], options: argparse.Namespace) -> tuple[str, dict[str, list[float]]]:
    with DelayedNetwork() as network, postgresql(True, standbys=2, network=network, quorum=1) as (near,):
        port, (far_port,) = urlsplit(near).port, free_ports(1)
        network.forward(far_port, port)
        create_tables(near)
        columns = [
            Column("PostgreSQL, far client", near.replace(f":{port}/", f":{far_port}/")),
            Column("PostgreSQL, near client", near),
        ]
        with held_jobs(near):
            counts = list(measure(columns, network, works, options))
        return version_of(near), {column.title: one for column, one in zip(columns, counts, strict=True)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--delay-ms", type=float, default=60, help="time of a round trip between servers")
    parser.add_argument("--rounds", type=int, default=3, help="the least number of runs for each figure")
    parser.add_argument("--seconds", type=float, default=1, help="the least time for each figure and for its warm-up")
    parser.add_argument("--only", nargs="+", default=[""], metavar="WORD", help="transactions with such a word")
    options = parser.parse_args()
    if options.delay_ms <= 0 or options.rounds < 1:
        parser.error("--delay-ms and --rounds must be positive")
    names = [name for name in WORK if any(word.lower() in name.lower() for word in options.only)]
    if not names:
        parser.error("--only matches no transaction")
    works = [WORK[name] for name in names]
    version, theirs = postgresql_counts(works, options)
    counts = our_counts(works, options) | theirs
    report(
        f"psycopg, beside {version}. Medians of at least {options.rounds} runs with and without round trips of "
        f"{options.delay_ms:g} ms.",
        [header("Round trips", *counts)],
        (row(name, *(f"{one:.1f}" for one in cells)) for name, *cells in zip(names, *counts.values(), strict=True)),
    )


if __name__ == "__main__":
    main()
