"""Takes three durable nodes through load, failure and restore, with more rows than their memory holds.

It prints the time and the peak memory of each step, and fails if digests differ or a node exceeds its limit.
"""

import argparse
import os
import shutil
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from memory import Nodes
from pgbench import check_balances, find_pgbench, rate
from report import header, report, row
from servers import native_url, run_together

NODES = range(3)
ROW_BYTES = 4000
TABLES = ("document", "pgbench_accounts", "pgbench_history")


def copy_random_rows(nodes: Nodes, node: int, table: str, megabytes: int) -> None:
    with nodes.connect(node) as connection, connection.cursor().copy(f"COPY {table} FROM STDIN") as copy:
        for number in range(megabytes * 2**20 // ROW_BYTES):
            copy.write_row((number * len(NODES) + node, number % 1000, os.urandom(ROW_BYTES)))


def equal_digests(nodes: Nodes, tables: tuple[str, ...] = TABLES, among: range = NODES) -> object:
    def digests(node: int) -> object:
        with nodes.connect(node, "DELETE FROM document WHERE id = -1") as connection:
            return tuple(connection.execute("SELECT table_digest(%s)", [table]).fetchone() for table in tables)

    with ThreadPoolExecutor() as pool:
        found = set(pool.map(digests, among))
    if len(found) != 1:
        raise SystemExit(f"the digests differ: {found}")
    return found.pop()


def steps(nodes: Nodes, folder: Path, options: argparse.Namespace) -> Iterator[str]:
    """Yield the title of each step at its end."""
    urls, pgbench = [nodes.url(node) for node in NODES], [find_pgbench(), "-n", "-T", 15, "--max-tries", 100]
    columns = "(id bigint PRIMARY KEY, owner integer, body bytea)"
    for node in NODES:
        nodes.start(node)
    with nodes.connect(0, f"CREATE TABLE IF NOT EXISTS document {columns}") as connection:
        connection.execute(f"CREATE INDEX ON document (owner); CREATE DISTRIBUTED TABLE reading {columns}")
    copy_random_rows(nodes, 0, "document", options.megabytes)
    yield f"One COPY of {options.megabytes:,} MiB"
    run_together([[pgbench[0], "-i", "-s", options.scale, urls[1]]])
    yield f"`pgbench -i -s {options.scale}`"
    yield f"pgbench on all nodes, {rate(pgbench, urls, 6):,.0f} transactions/s"
    for node in NODES:
        nodes.kill(node)
    for node in NODES:
        nodes.start(node)
    for node in NODES:
        nodes.connect(node, "SELECT * FROM document WHERE id = 0").close()
    yield "`kill -9` and restart of all nodes"
    nodes.kill(2)
    shutil.rmtree(folder / "state2")
    nodes.start(2)
    beside = rate(pgbench, urls[:2], 4)
    nodes.connect(2, "SELECT * FROM document WHERE id = 0").close()
    yield f"Rebuild of a wiped node, at first beside {beside:,.0f} transactions/s"
    check_balances(urls[2])
    replicated = equal_digests(nodes)
    yield "Digests"
    copy_random_rows(nodes, 1, "reading", options.megabytes // 3)
    with nodes.connect(0) as connection:
        connection.execute("GATHER reading FROM ALL")
    gathered = equal_digests(nodes, ("reading",), range(2))
    yield f"COPY and GATHER of {options.megabytes // 3:,} MiB"
    program, backup = [sys.executable, "-m", "exdbsql"], folder / "all.backup"
    run_together([[*program, "backup", native_url(urls[0]), backup]])
    yield "Backup"
    for node in NODES:
        nodes.kill(node)
        shutil.rmtree(folder / f"state{node}")
    run_together([[*program, "restore", backup, *(f"--config={folder}/node{node}.toml" for node in NODES)]])
    for node in NODES:
        nodes.start(node)
    if (replicated, gathered) != (equal_digests(nodes), equal_digests(nodes, ("reading",), range(2))):
        raise SystemExit("the restored rows differ")
    yield "Restore of all nodes, and digests"


def lines(options: argparse.Namespace) -> Iterator[str]:
    yield header("Step", "Time, s", "Peak memory since the last start, MiB")
    settings = f'memory = "{options.memory}MB"\n'
    with TemporaryDirectory(prefix="bench") as folder, closing(Nodes(Path(folder), 3, None, settings)) as nodes:
        began = time.monotonic()
        for title in steps(nodes, Path(folder), options):
            peak = max(map(nodes.peak_mb, NODES)) * 1e6 / 2**20
            yield row(title, f"{time.monotonic() - began:,.0f}", f"{peak:,.0f}")
            if peak > options.memory:
                raise SystemExit("a node has exceeded its memory")
            began = time.monotonic()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=2100, help="of the replicated table")
    parser.add_argument("--memory", type=int, default=512, help="megabytes for each node")
    parser.add_argument("--scale", type=int, default=10, help="pgbench's scale factor")
    options = parser.parse_args()
    method = f'Three nodes with `memory = "{options.memory}MB"` on one machine. A row has {ROW_BYTES:,} random bytes.'
    report(method, lines(options))


if __name__ == "__main__":
    main()
