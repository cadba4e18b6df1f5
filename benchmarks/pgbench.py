"""pgbench's built-in scripts on one node and on three, beside PostgreSQL, a standalone server or another version.

The servers take turns in each round. The clients of a cluster are spread over its nodes, with one pgbench process for
each node. A single client uses a follower. The run fails if a transaction fails or the balances do not add up.
"""

import argparse
import re
import shutil
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from itertools import product
from statistics import median

import psycopg
from delayed_network import DelayedNetwork
from postgres_server import find_binaries
from report import cluster_name, comparison, report, skip
from rounds import ROUND_S
from servers import exdbsql_nodes, postgresql, run_together, version_of
from versions import extract, program

SCRIPTS = {"Select-only": "select-only", "TPC-B": "tpcb-like"}
BALANCES = """SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
    (SELECT sum(bbalance) FROM pgbench_branches), (SELECT coalesce(sum(delta), 0) FROM pgbench_history)"""


def find_pgbench() -> str:
    # Debian's pgbench on the PATH is a Perl script, whose start would take time from the other processes.
    return shutil.which("pgbench", path=find_binaries()) or shutil.which("pgbench") or skip("pgbench is not installed")


def rate(command: Sequence[object], urls: Sequence[str], clients: int) -> float:
    """Return the transactions per second of all clients."""
    shares = [len(range(node, clients, len(urls))) for node in range(len(urls))]
    outputs = run_together([*command, "-c", share, url] for url, share in zip(urls, shares, strict=True) if share)
    return total_rate(outputs)


def total_rate(outputs: Sequence[str]) -> float:
    text = "".join(outputs)
    if re.search(r"failed transactions: [1-9]", text):
        raise SystemExit(text)
    return sum(map(float, re.findall(r"^tps = ([\d.]+)", text, re.MULTILINE)))


def check_balances(url: str) -> None:
    with psycopg.connect(url) as connection:
        (sums,) = connection.execute(BALANCES)
    if len(set(sums)) != 1:
        raise SystemExit(f"the balances on {url} differ: {sums}")


def measure(servers: Sequence[Sequence[str]], options: argparse.Namespace) -> dict[str, list[float]]:
    """Return the median rate of each server, by workload."""
    client = find_pgbench()
    for urls in servers:
        run_together([[client, "-i", "-s", options.scale, urls[-1]]])
        for url in urls:
            check_balances(url)
    rates = {}
    scripts, modes = (["TPC-B"], ["prepared"]) if options.flush else (options.scripts, ["simple", "prepared"])
    for script, mode, clients in product(scripts, modes, options.clients):
        command = [client, "-n", "-b", SCRIPTS[script], "-M", mode, "-T", options.seconds]
        rounds = [[rate(command, urls, clients) for urls in servers] for _ in range(options.rounds)]
        rates[f"{script}, {mode}, {clients} client{'s' * (clients > 1)}"] = list(map(median, zip(*rounds, strict=True)))
    for urls in servers:
        for url in urls:
            check_balances(url)
    return rates


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--flush", action="store_true", help="flush commits to disk, and run only prepared TPC-B")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3], help="sizes of the clusters")
    parser.add_argument("--cluster", action="store_true", help="run one node as a cluster instead of standalone")
    peers = parser.add_mutually_exclusive_group()
    peers.add_argument("--standalone", action="store_true", help="compare with a standalone server")
    peers.add_argument("--base", help="compare with as many nodes of this release or commit")
    peers.add_argument("--standbys", type=int, default=0, help="PostgreSQL's synchronous standbys (remote_apply)")
    parser.add_argument("--delay-ms", type=float, default=0, help="time added to a round trip between servers")
    parser.add_argument("--scripts", nargs="+", choices=SCRIPTS, default=list(SCRIPTS))
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 8])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=ROUND_S, help="length of one run")
    parser.add_argument("--scale", type=int, help="pgbench's scale factor; by default the most clients")
    options = parser.parse_args()
    if options.base and len(options.nodes) > 1:
        parser.error("--base needs a single size in --nodes")
    options.scale = options.scale or max(options.clients)
    with ExitStack() as stack:
        network = stack.enter_context(DelayedNetwork(options.delay_ms / 1000)) if options.delay_ms else None
        nodes = partial(exdbsql_nodes, flush=options.flush, cluster=options.cluster, network=network)
        if options.base:
            peer = stack.enter_context(nodes(*options.nodes, program=program(extract(options.base))))
            name, description = options.base, f"as many nodes of exdbsql {options.base}"
        elif options.standalone:
            peer = stack.enter_context(nodes(1, cluster=False))
            name, description = "Standalone", "a standalone server"
        else:
            peer = stack.enter_context(postgresql(options.flush, options.standbys, network))
            name, description = "PostgreSQL", version_of(peer[0])
        servers = [peer, *(stack.enter_context(nodes(count)) for count in options.nodes)]
        method = (
            f"pgbench at scale {options.scale}, beside {description}. "
            f"Medians of {options.rounds} interleaved rounds of {options.seconds} s."
        )
        rates = measure(servers, options)
    names = [name, *map(cluster_name, options.nodes)]
    report(method, comparison("Transactions per second", names, rates, is_rate=True))


if __name__ == "__main__":
    main()
