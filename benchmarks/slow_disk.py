"""Lookups and scans on a disk that takes 1 ms for each read, beside PostgreSQL under the same delay."""

import argparse
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest.mock import patch

import psycopg
from cpu_time import wait_until_idle
from disk import server
from pgbench import find_pgbench, rate
from postgres_server import PostgresServer, ServerNotFound
from report import header, ratio, report, row, skip
from servers import free_ports, version_of

CACHE = "16MB"
LOAD = (
    "CREATE TABLE doc (id integer PRIMARY KEY, rank integer, body text)",
    "CREATE INDEX ON doc (rank)",
    "INSERT INTO doc SELECT g, g::bigint * 7919 % {rows}, repeat(md5(g::text), 30) FROM generate_series(1, {rows}) g",
    "VACUUM ANALYZE doc",
    "CHECKPOINT",
)
LOOKUP = "SELECT body FROM doc WHERE id = :id"


class Workload(NamedTuple):
    """A statement whose `:id` is a random key, or one of the first `keys`."""

    sql: str
    clients: int
    is_delayed: bool = True
    keys: int = 0


WORKLOADS = {
    "Lookup, 1 client": Workload(LOOKUP, 1),
    "Lookup, 8 clients": Workload(LOOKUP, 8),
    "Lookup without the delay, 8 clients": Workload(LOOKUP, 8, is_delayed=False),
    "Lookup among 200 cached rows, 8 clients": Workload(LOOKUP, 8, keys=200),
    "Index range of 20 rows, 8 clients": Workload("SELECT max(body) FROM doc WHERE rank BETWEEN :id AND :id + 19", 8),
    "Scan of 2,000 rows by key, 1 client": Workload("SELECT max(body) FROM doc WHERE id BETWEEN :id AND :id + 1999", 1),
}


def start_servers(stack: ExitStack, folder: Path, options: argparse.Namespace) -> dict[str, str]:
    """Return the addresses of loaded servers. Their reads are slow while the folder has a file `slow`."""
    library, source = folder / "slow_reads.so", Path(__file__).with_name("slow_reads.c")
    subprocess.run([shutil.which("cc") or skip("no C compiler"), "-shared", "-fPIC", "-o", library, source], check=True)
    settings = f'storage = "disk"\ndisk_cache = "{CACHE}"\n'
    with patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_READS=str(folder / "slow")):
        try:
            theirs = PostgresServer(free_ports(1)[0], [f"shared_buffers={CACHE}"])
        except ServerNotFound as error:
            skip(str(error))
        stack.callback(theirs.stop)
        ours = {"exdbsql": server(stack, settings)}
        if options.base:
            os.environ["PYTHONPATH"] = str(options.base.absolute())
            ours["Base"] = server(stack, settings)
    urls = {"PostgreSQL": theirs.address} | {name: nodes.url(0) for name, nodes in ours.items()}
    for url in urls.values():
        with psycopg.connect(url, autocommit=True) as connection:
            for sql in LOAD:
                connection.execute(sql.format(rows=options.rows))
    for nodes in ours.values():
        wait_until_idle(nodes.pid(0))
    return urls


def rates(urls: dict[str, str], folder: Path, options: argparse.Namespace) -> Iterator[str]:
    yield header("Statements/s", "PostgreSQL", *(cell for name in list(urls)[1:] for cell in (name, "Ratio")))
    script, flag = folder / "script.sql", folder / "slow"
    command = [find_pgbench(), "-n", "-M", "prepared", "-f", script]
    for title, workload in WORKLOADS.items():
        script.write_text(f"\\set id random(1, {workload.keys or options.rows})\n{workload.sql}\n")
        flag.unlink(missing_ok=True)
        for url in urls.values():  # fills the caches
            rate([*command, "-T", 1], [url], workload.clients)
        if workload.is_delayed:
            flag.touch()
        timed = [*command, "-T", options.seconds]
        rounds = [[rate(timed, [url], workload.clients) for url in urls.values()] for _ in range(options.rounds)]
        theirs, *ours = map(median, zip(*rounds, strict=True))
        yield row(title, f"{theirs:,.1f}", *(cell for one in ours for cell in (f"{one:,.1f}", ratio(one / theirs))))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--base", type=Path, help="a checkout of another version, which gets a further column")
    options = parser.parse_args()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="bench")))
        folder.chmod(0o755)  # PostgreSQL may run as another user.
        urls = start_servers(stack, folder, options)
        report(
            f"A server and {version_of(urls['PostgreSQL'])} each have a cache of {CACHE} and {options.rows:,} "
            "compressible rows of 1 kB. Each call that reads a table file takes 1 ms longer, whatever its size. That "
            "understates PostgreSQL's scan, which relies on the kernel to read ahead. The rates are medians of "
            f"{options.rounds} interleaved rounds of {options.seconds} s.",
            rates(urls, folder, options),
        )


if __name__ == "__main__":
    main()
