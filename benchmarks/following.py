"""Measures how fast `exdbsql import --follow` drains a backlog of pgbench's transactions into durable nodes."""

import argparse
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import psycopg
from cpu_time import child_servers, used_ms
from postgres_server import PostgresServer, ServerNotFound, find_binaries
from report import cluster_name, header, report, row, skip
from servers import exdbsql_nodes, free_ports


def pgbench(url: str, *arguments: str) -> None:
    subprocess.run([find_binaries() / "pgbench", *arguments, url], check=True, capture_output=True)


def drain(command: list[str], target: str, total: int) -> tuple[float, float, float, float]:
    """Follow until the target has `total` transactions.

    Return the seconds, the CPU milliseconds of the import and of all nodes, and the import's peak memory in MB.
    """
    nodes = child_servers()
    before, start = sum(map(used_ms, nodes)), time.perf_counter()
    with psycopg.connect(target, autocommit=True) as client, subprocess.Popen(command, stdout=subprocess.DEVNULL) as it:
        while client.execute("SELECT transactions FROM exdbsql_follow.move").fetchone() != (total,):
            if it.poll() is not None:
                raise SystemExit("the import has failed")
            time.sleep(0.05)
        seconds, own = time.perf_counter() - start, used_ms(it.pid)
        peak_kb = Path(f"/proc/{it.pid}/status").read_text(encoding="ascii").partition("VmHWM:")[2].split()[0]
        it.kill()
    return seconds, own, sum(map(used_ms, nodes)) - before, int(peak_kb) / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--backlogs", type=int, nargs="+", default=[20_000, 200_000], help="in transactions")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--scale", type=int, default=1)
    options = parser.parse_args()
    (port,) = free_ports(1)
    source = f"postgresql://bench@127.0.0.1:{port}/postgres"
    with ExitStack() as stack:
        try:
            stack.callback(PostgresServer(port, ["wal_level=logical"]).stop)
        except ServerNotFound as error:
            skip(str(error))
        target = stack.enter_context(exdbsql_nodes(options.nodes, flush=True))[0]
        pgbench(source, "--initialize", f"--scale={options.scale}")
        with psycopg.connect(source) as client:
            client.execute("ALTER TABLE pgbench_history REPLICA IDENTITY FULL")
        command = [sys.executable, "-m", "exdbsql", "import", source, target]
        with subprocess.Popen([*command, "--follow"], stdout=subprocess.PIPE, text=True) as copy:
            if not any(line.startswith("Lag") for line in copy.stdout or ()):
                raise SystemExit("the copy has failed")
            copy.kill()
        rows, total = [], 0
        for count in options.backlogs:
            pgbench(source, "--no-vacuum", "--protocol=prepared", f"--transactions={count}")
            total += count
            seconds, own, nodes, peak = drain([*command, "--follow"], target, total)
            times = (f"{ms / count:.3f}" for ms in (own, nodes))
            rows.append(row(f"{count:,}", f"{count / seconds:,.0f}", *times, f"{peak:.0f}"))
        start = time.perf_counter()
        subprocess.run([*command, "--cut-over"], check=True, stdout=subprocess.DEVNULL)
        report(
            f"{cluster_name(options.nodes)}, durable. TPC-B at scale {options.scale}, timed from the start of the "
            f"command. CPU times are per transaction.\nThe cut-over then compared "
            f"{options.scale * 100_011 + total:,} rows, and took {time.perf_counter() - start:.1f} s.",
            [header("Backlog", "Transactions/s", "Import, CPU ms", "All nodes, CPU ms", "Import, MB"), *rows],
        )


if __name__ == "__main__":
    main()
