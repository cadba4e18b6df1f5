"""Commits to a DISTRIBUTED table beside those to a replicated one, as nodes are added.

Each node has its own pgbench clients. A transaction updates a row that no other client uses.
"""

import argparse
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import psycopg
from cpu_time import child_servers, used_ms
from pgbench import find_pgbench, total_rate
from report import header, ratio, report, row
from rounds import ROUND_S
from servers import exdbsql_nodes, run_together

KINDS = "replicated", "distributed"


def commits(urls: list[str], kind: str) -> int:
    total = 0
    for node, url in enumerate(urls):
        with psycopg.connect(url) as connection:
            total += connection.execute(f"SELECT sum(n) FROM {kind}_rows WHERE node = {node}").fetchone()[0]
    return total


def run_round(urls: list[str], kind: str, script: Path, options: argparse.Namespace) -> tuple[float, float]:
    """Return the commits per second, and the microseconds of CPU time that all nodes spend on one."""
    script.write_text(
        f"UPDATE {kind}_rows SET n = n + 1 WHERE node = :node AND client = :client_id;\n", encoding="utf-8"
    )
    command = [find_pgbench(), "-n", "-M", "prepared", "-f", script, "-c", options.clients, "-T", options.seconds]
    before, start_ms = commits(urls, kind), sum(map(used_ms, child_servers()))
    outputs = run_together([*command, "-D", f"node={node}", url] for node, url in enumerate(urls))
    spent_ms = sum(map(used_ms, child_servers())) - start_ms
    return total_rate(outputs), 1000 * spent_ms / (commits(urls, kind) - before)


def measure(nodes: int, options: argparse.Namespace) -> str:
    with exdbsql_nodes(nodes, flush=True, cluster=True) as urls, TemporaryDirectory() as folder:
        for node, url in enumerate(urls):
            with psycopg.connect(url, autocommit=True) as connection:
                for kind in KINDS:
                    columns = "node int, client int, n int, PRIMARY KEY (node, client)"
                    connection.execute(f"CREATE TABLE IF NOT EXISTS {kind}_rows ({columns}) {kind}")
                    clients = f"generate_series(0, {options.clients - 1})"
                    connection.execute(f"INSERT INTO {kind}_rows SELECT {node}, {clients}, 0")
        script = Path(folder, "update.sql")
        rounds = [
            [figure for kind in KINDS for figure in run_round(urls, kind, script, options)]
            for _ in range(options.rounds)
        ]
    rate, cpu, local_rate, local_cpu = map(median, zip(*rounds, strict=True))
    return row(
        nodes, f"{rate:,.0f}", f"{local_rate:,.0f}", ratio(local_rate / rate), f"{cpu:,.0f}", f"{local_cpu:,.0f}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 2, 3, 5], help="sizes of the clusters")
    parser.add_argument("--clients", type=int, default=2, help="on each node")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=ROUND_S, help="length of one run")
    options = parser.parse_args()
    rates, times = ([f"{kind}, {unit}" for kind in ("Replicated", "DISTRIBUTED")] for unit in ("commits/s", "CPU µs"))
    report(
        f"Durable nodes with {options.clients} clients each. "
        f"Medians of {options.rounds} interleaved rounds of {options.seconds} s.",
        [header("Nodes", *rates, "Ratio", *times)],
        (measure(nodes, options) for nodes in options.nodes),
    )


if __name__ == "__main__":
    main()
