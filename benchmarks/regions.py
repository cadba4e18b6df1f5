"""The time of a read and of a commit on each node, where two nodes are near each other and the third is far away."""

import argparse
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from distant_work import Client, Work, busy, create_tables, read, repeating, tpc_b, update
from report import header, report, row, skip

# Import the package first, because tests/exdbsql would hide an editable install once tests is on the path.
import exdbsql  # noqa: F401

sys.path.append(str(Path(__file__).resolve().parent.parent / "tests"))

from sick_nodes import NODES, SickCluster, missing

from waiting import eventually

NEAR, OTHER, FAR = NODES
PLACES = {
    NEAR: {NEAR: "Near leader", OTHER: "Near follower", FAR: "Far follower"},
    FAR: {FAR: "Far leader", NEAR: "Follower of the far leader"},
}
"""The nodes at which a client is measured, for each leader."""
SETTLING_S = 2
"""Leases and loans end in this time."""


def table(cluster: SickCluster, options: argparse.Namespace) -> Iterator[str]:
    def cell(node: int, work: Work, autocommit: bool = True) -> str:
        with Client(urls[node], autocommit=autocommit) as client:
            return f"{1000 * client.median_seconds(work, 3, options.seconds):.1f}"

    def cells(node: int) -> Iterator[str]:
        time.sleep(SETTLING_S)
        yield cell(node, update)
        with repeating(read, [urls[FAR]], 0.25, autocommit=True):
            yield from (cell(node, update), cell(node, tpc_b, autocommit=False))
            with busy(urls[OTHER if node == NEAR else NEAR], options.far_ms / 1000):
                yield from (cell(node, read), cell(node, scan_written_table))

    urls = [f"postgresql://exdb@127.0.0.1:{port}/exdb" for port in cluster.client_ports]
    create_tables(urls[cluster.leader()])
    yield header("Milliseconds at", "UPDATE, no reader", "UPDATE", "TPC-B", "Read by key", "Sum of the written table")
    for leader, places in PLACES.items():
        cluster.sql(leader, f"ALTER CLUSTER PREFER LEADER {leader}")
        eventually(partial(leads, cluster, leader), f"node {leader} leads")
        yield from (row(name, *cells(node)) for node, name in places.items())
        if not leads(cluster, leader):
            raise SystemExit("the leader has changed; run the benchmark again")


def scan_written_table(client: Client) -> None:
    client.execute("SELECT sum(v) FROM unrelated")


def leads(cluster: SickCluster, node: int) -> bool:
    return cluster.leader(node) == node


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--near-ms", type=float, default=2, help="the round trip between the near nodes")
    parser.add_argument("--far-ms", type=float, default=60, help="the round trip to the far node")
    parser.add_argument("--seconds", type=float, default=1.5, help="the least time for each figure and for its warm-up")
    options = parser.parse_args()
    if not 0 <= options.near_ms < options.far_ms:
        parser.error("--near-ms must be at least 0, and below --far-ms")
    if reason := missing():
        skip(reason)
    round_trips_ms = options.near_ms, options.far_ms, options.far_ms
    with TemporaryDirectory() as folder, SickCluster(Path(folder, "cluster"), round_trips_ms=round_trips_ms) as cluster:
        report(
            f"psycopg. Medians with round trips of {options.near_ms:g} ms between the near nodes, and "
            f"{options.far_ms:g} ms to the far node. A sync takes {1000 * cluster.sync_s:g} ms.",
            table(cluster, options),
        )


if __name__ == "__main__":
    main()
