"""Measures what `read_consistency` costs PostgreSQL's clients on three nodes, with pgbench."""

import argparse
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from unittest.mock import patch

import psycopg
from report import report
from servers import exdbsql_nodes

MODES = ("local", "current", "linearizable")
ROWS = 10_000
SCRIPTS = {
    "read": "SELECT * FROM item WHERE id = :id",
    "write": "UPDATE item SET stock = stock + 1 WHERE id = :id",
}
LEADER, FOLLOWER, OTHER = range(3)
Load = Sequence[tuple[int, str, int]]
"""Groups of clients: their node, their script and their number."""

LOADS: dict[str, Load] = {
    "Reads on a follower, 1 client": [(FOLLOWER, "read", 1)],
    "Reads on a follower, 8 clients": [(FOLLOWER, "read", 8)],
    "Writes on a follower, 1 client": [(FOLLOWER, "write", 1)],
    "Writes on a follower, 8 clients": [(FOLLOWER, "write", 8)],
    "Writes on a follower, 1 client, all nodes hold leases": [(FOLLOWER, "write", 1), (LEADER, "", 1), (OTHER, "", 1)],
    "Writes on all nodes, 3 clients each": [(node, "write", 3) for node in range(3)],
    "Reads on a follower, 1 client, beside 1 writer on the leader": [(FOLLOWER, "read", 1), (LEADER, "write", 1)],
}
"""The result counts the groups with the first group's script. An empty script reads 20 times a second."""
LEASES_END_S = 1.4


@contextmanager
def cluster(disk: bool) -> Iterator[list[str]]:
    with exdbsql_nodes(3, disk) as urls:
        with psycopg.connect(urls[0], autocommit=True) as connection:
            connection.execute("CREATE TABLE item (id integer PRIMARY KEY, name text, stock integer)")
            connection.execute(f"INSERT INTO item SELECT n, 'item ' || n, 0 FROM generate_series(1, {ROWS}) n")
        yield urls


def leader_first(urls: list[str]) -> list[str]:
    with psycopg.connect(urls[0], autocommit=True, options="-c read_consistency=local") as connection:
        cursor = connection.execute("SHOW NODES")
        leader = next(number for number, row in enumerate(cursor) if "leader" in row)
    return urls[leader:] + urls[:leader]


def rate(urls: list[str], load: Load, mode: str, folder: str) -> float:
    """Statements per second, in a run of one second."""
    urls, runs = leader_first(urls), []
    for node, script, clients in load:
        path = Path(folder, script or "read")
        command = ["pgbench", "-n", "-M", "prepared", "-f", str(path), "-c", str(clients), "-T", "1"]
        environment = os.environ | {"PGOPTIONS": f"-c read_consistency={mode}"}
        command += [urls[node]] if script else ["-R", "20", urls[node]]
        runs.append((script, subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)))
    outputs = [(script, run.communicate()[0]) for script, run in runs]
    if any(run.returncode for _, run in runs):
        raise SystemExit("pgbench failed")
    return sum(float(re.findall(r"tps = ([\d.]+)", output)[0]) for script, output in outputs if script == load[0][1])


def rates(baseline: list[str], urls: list[str], rounds: int) -> Iterator[str]:
    """`baseline` is the cluster whose `local` rate is the reference."""
    yield "\n| Statements per second | `local` | `current` | Ratio | `linearizable` | Ratio |\n|---|--:|--:|--:|--:|--:|"
    with TemporaryDirectory() as folder:
        for name, sql in SCRIPTS.items():
            Path(folder, name).write_text(f"\\set id random(1, {ROWS})\n{sql}\n")
        for name, load in LOADS.items():
            results = []
            for _ in range(rounds):
                results.append([rate(baseline if mode == "local" else urls, load, mode, folder) for mode in MODES])
                time.sleep(LEASES_END_S - 1)  # no lease is renewed during the linearizable run
            local, current, linearizable = map(median, zip(*results, strict=True))
            ratios = [median(result[mode] / result[0] for result in results) for mode in (1, 2)]
            yield f"| {name} | {local:,.0f} | {current:,.0f} | {ratios[0]:.2f} | {linearizable:,.0f} | {ratios[1]:.2f} |"


def process_of(url: str) -> int:
    """The child process that serves a URL."""
    address = url.split("@")[1].split("/")[0]
    for pid in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
        if f'listen = "{address}"' in Path(Path(f"/proc/{pid}/cmdline").read_text().split("\0")[-2]).read_text():
            return int(pid)
    raise LookupError(url)


def pause(urls: list[str]) -> Iterator[str]:
    urls, seconds = leader_first(urls), []
    paused = process_of(urls[OTHER])
    with (
        psycopg.connect(urls[FOLLOWER], autocommit=True) as writer,
        psycopg.connect(urls[OTHER], autocommit=True) as reader,
    ):
        for _ in range(100):
            reader.execute("SELECT 1")
        os.kill(paused, signal.SIGSTOP)
        try:
            end = time.perf_counter() + 3
            while (start := time.perf_counter()) < end:
                writer.execute("UPDATE item SET stock = stock + 1 WHERE id = 1")
                seconds.append(time.perf_counter() - start)
        finally:
            os.kill(paused, signal.SIGCONT)
    yield (
        f"\nA follower with a lease was paused for 3 s. The first commit took {seconds[0] * 1000:.0f} ms, and the slowest "
        f"of the other {len(seconds) - 1:,} took {max(seconds[1:]) * 1000:.0f} ms."
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="runs of one second for each load and mode")
    parser.add_argument("--disk", action="store_true", help="use durable nodes")
    parser.add_argument("--against", type=Path, help="take the local rates from another checkout")
    options = parser.parse_args()
    with ExitStack() as stack:
        baseline = urls = stack.enter_context(cluster(options.disk))
        if options.against is not None:
            with patch.dict(os.environ, PYTHONPATH=str(options.against.resolve()), PYTHONSAFEPATH="1"):
                baseline = stack.enter_context(cluster(options.disk))
        report(
            f"Medians of {options.rounds} interleaved runs of 1 s.", rates(baseline, urls, options.rounds), pause(urls)
        )


if __name__ == "__main__":
    main()
