"""What an archive and a consumer of the change stream cost pgbench, the archive's lag, and the time of a restore."""

import argparse
import json
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

import psycopg
from pgbench import BALANCES, find_pgbench, rate
from report import cluster_name, header, ratio, report, row
from rounds import ROUND_S
from servers import exdbsql_nodes, run_together, until
from versions import extract, program

import exdbsql

WITHOUT_HISTORY = "94b8ec68"
"""The last commit that cannot record a history."""
CLIENTS = 6
COMMITS = "SELECT count(*) FROM pgbench_history"


def ask(url: str, sql: str) -> Any:
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(sql)
        return cursor.fetchone() if cursor.description else None


def archive_status(url: str) -> Any:
    return json.loads(ask(url, "SELECT exdb_status()::text")[0])["archive"]


def await_readers(urls: Sequence[str]) -> None:
    """Wait for the archive and the consumer, so that their work does not fall into another server's round."""
    (end,) = ask(urls[0], "SELECT pg_current_wal_lsn()::text")

    def check() -> None:
        assert ask(urls[0], f"SELECT sent_lsn >= '{end}' FROM pg_stat_replication") == (True,)
        assert all(status["last_backup"] and not status["lag_s"] for status in map(archive_status, urls))

    until(check)


def consume(url: str, stack: ExitStack) -> None:
    ask(url, "CREATE PUBLICATION bench FOR ALL TABLES")
    command = [
        Path(find_pgbench()).with_name("pg_recvlogical"),
        "-d",
        url,
        "-S",
        "bench",
        "-P",
        "pgoutput",
        "-n",
        "-f-",
    ]
    command += ["--create-slot", "--start", "-oproto_version=1", "-opublication_names=bench"]
    stack.callback(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).kill)


def longest_lag(command: Sequence[object], urls: Sequence[str]) -> float:
    """This has a round of its own, because the questions slow the nodes."""
    with ThreadPoolExecutor() as pool:
        load, lags = pool.submit(rate, command, urls, CLIENTS), [0.0]
        while wait([load], 0.2).not_done:
            lags += (archive_status(url)["lag_s"] for url in urls)
        load.result()
    return max(lags)


def restore_s(archive: Path, folder: Path, to: datetime | None) -> float:
    start = time.perf_counter()
    exdbsql.restore(archive, folder, to=to)
    return time.perf_counter() - start


def measure(nodes: int, folder: Path, options: argparse.Namespace) -> dict[str, str]:
    archive, command = folder / "archive", [find_pgbench(), "-n", "-M", "prepared", "-T", options.seconds]
    with ExitStack() as stack:
        kinds = {"program": program(extract(options.base))}, {}, {"sections": f'[archive]\nurl = "{archive}"\n'}
        *_, urls = servers = [stack.enter_context(exdbsql_nodes(nodes, flush=True, **kind)) for kind in kinds]
        for one in servers:
            run_together([[command[0], "-i", "-s", options.scale, one[-1]]])
        consume(urls[0], stack)
        await_readers(urls)
        loaded, rounds = datetime.now(UTC), []
        for _ in range(options.rounds):
            rounds.append([rate(command, one, CLIENTS) for one in servers])
            await_readers(urls)
        lag_s = longest_lag([*command, "-T", 3 * options.seconds], urls)
        await_readers(urls)
        (commits,), balances = ask(urls[0], COMMITS), ask(urls[0], BALANCES)
    base, unused, used = map(median, zip(*rounds, strict=True))
    restores = [
        [restore_s(archive, folder / f"{name}{turn}", to) for name, to in (("loaded", loaded), ("all", None))]
        for turn in range(options.rounds)
    ]
    loaded_s, all_s = map(min, zip(*restores, strict=True))
    with exdbsql.connect(folder / "all0") as copy:
        if (copy.execute(COMMITS).fetchone(), copy.execute(BALANCES).fetchone()) != ((commits,), balances):
            sys.exit("the restored rows differ")
    return {
        f"Transactions per second at `{options.base}`": f"{base:,.0f}",
        "Transactions per second without readers": f"{unused:,.0f}",
        "Relative to that commit": ratio(unused / base),
        "Transactions per second with an archive and a consumer": f"{used:,.0f}",
        "Relative to no readers": ratio(used / unused),
        "Longest lag of the archive, s": f"{lag_s:.1f}",
        "Restore of the loaded tables, s": f"{loaded_s:.1f}",
        "Restore with all transactions, s": f"{all_s:.1f}",
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3], help="sizes of the clusters")
    parser.add_argument("--base", default=WITHOUT_HISTORY, help="the commit to compare the unused features with")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=ROUND_S, help="length of one run")
    parser.add_argument("--scale", type=int, default=2, help="pgbench's scale factor")
    options, columns = parser.parse_args(), []
    for nodes in options.nodes:
        with TemporaryDirectory(prefix="bench") as folder:
            columns.append(measure(nodes, Path(folder), options))
    method = (
        f"Prepared TPC-B at scale {options.scale} with {CLIENTS} clients on durable nodes. "
        f"Medians of {options.rounds} interleaved rounds of {options.seconds} s.\n"
        "The archive is a folder, and the consumer is pg_recvlogical with pgoutput. "
        f"The time of a restore is the shortest of {options.rounds}."
    )
    lines = [row(name, *(column[name] for column in columns)) for name in columns[0]]
    report(method, [header("Figure", *map(cluster_name, options.nodes)), *lines])


if __name__ == "__main__":
    main()
