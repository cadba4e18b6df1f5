"""Measures inserts with a serial key on three nodes, with pgbench, for both values of `sequence_allocation`."""

import argparse
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from unittest.mock import patch

import psycopg
from current_reads import leader_first
from report import report
from servers import exdbsql_nodes

SCHEMA = (
    "CREATE TABLE plain (id serial PRIMARY KEY, name text)",
    "CREATE TABLE parent (id integer PRIMARY KEY)",
    "CREATE TABLE child (id serial PRIMARY KEY, parent integer REFERENCES parent, code bigint UNIQUE)",
    "INSERT INTO parent SELECT generate_series(1, 1000)",
)
PLAIN = "INSERT INTO plain (name) VALUES ('a') RETURNING id"
CHILD = "INSERT INTO child (parent, code) VALUES (:parent, :code) RETURNING id"
VARIABLES = "\\set parent random(1, 1000)\n\\set code random(1, 1000000000000000000)\n"
LOADS = {
    "Follower, 1 client": (PLAIN, [1], 1),
    "Follower, 8 clients": (PLAIN, [1], 8),
    "Follower, 1 client, foreign and unique key": (CHILD, [1], 1),
    "Follower, 8 clients, foreign and unique key": (CHILD, [1], 8),
    "Leader, 1 client": (PLAIN, [0], 1),
    "All nodes, 3 clients each": (PLAIN, [0, 1, 2], 3),
}
"""The statement, the nodes counted from the leader, and the clients on each."""


@contextmanager
def cluster(disk: bool) -> Iterator[list[str]]:
    with exdbsql_nodes(3, disk) as urls:
        with psycopg.connect(urls[0], autocommit=True, options="-c synchronous_commit=all") as connection:
            for sql in SCHEMA:
                connection.execute(sql)
        yield urls


def rate(urls: list[str], options: str, script: Path, nodes: list[int], clients: int) -> float:
    """Inserts per second, in a run of one second."""
    urls, environment = leader_first(urls), os.environ | {"PGOPTIONS": options}
    command = ["pgbench", "-n", "-M", "prepared", "-f", str(script), "-c", str(clients), "-T", "1"]
    runs = [subprocess.Popen([*command, urls[n]], env=environment, stdout=subprocess.PIPE, text=True) for n in nodes]
    outputs = [run.communicate()[0] for run in runs]
    if any(run.returncode for run in runs):
        raise SystemExit("pgbench failed")
    return sum(float(re.findall(r"tps = ([\d.]+)", output)[0]) for output in outputs)


def rates(compared: list[tuple[list[str], str]], name: str, rounds: int) -> Iterator[str]:
    yield f"\n| Inserts per second | {name} | Defaults | Ratio |\n|---|--:|--:|--:|"
    with TemporaryDirectory() as folder:
        script = Path(folder, "insert.sql")
        for load, (sql, nodes, clients) in LOADS.items():
            script.write_text(f"{VARIABLES}{sql}\n")
            results = [[rate(*one, script, nodes, clients) for one in compared] for _ in range(rounds)]
            before, after = map(median, zip(*results, strict=True))
            yield f"| {load} | {before:,.0f} | {after:,.0f} | {median(new / old for old, new in results):.2f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7, help="runs of one second for each load and setting")
    parser.add_argument("--disk", action="store_true", help="use durable nodes")
    parser.add_argument("--against", type=Path, help="compare with the defaults of another checkout")
    options = parser.parse_args()
    with ExitStack() as stack:
        urls = stack.enter_context(cluster(options.disk))
        other, name = (urls, "-c sequence_allocation=blocks -c read_consistency=local"), "Blocks and local reads"
        if options.against is not None:
            with patch.dict(os.environ, PYTHONPATH=str(options.against.resolve()), PYTHONSAFEPATH="1"):
                other, name = (stack.enter_context(cluster(options.disk)), ""), "The other checkout"
        report(
            f"Medians of {options.rounds} interleaved runs of 1 s.", rates([other, (urls, "")], name, options.rounds)
        )


if __name__ == "__main__":
    main()
