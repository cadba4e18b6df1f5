"""Measures a hub with sites: idle cost, exchanges at two sizes of history, and a site that collects and evicts.

Each node is a durable process on loopback. The memory figures need Linux, and the daily traffic also its `ss`.
"""

import argparse
import multiprocessing
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median
from typing import Any

from report import header, report, row

import exdbsql
from exdbsql.daemon.ports import reserve_ports

sys.path.append(str(Path(__file__).parent.parent / "examples"))
from local_cluster import EXDBSQL, DeployedCluster

COLUMNS = "(id bigint PRIMARY KEY, site integer, celsius double precision, note text)"
SCHEMA = f"""
    CREATE TABLE setting (id integer PRIMARY KEY);
    CREATE DISTRIBUTED TABLE plain {COLUMNS} WITH (storage = disk);
    CREATE DISTRIBUTED TABLE newest {COLUMNS} WITH (storage = disk, on_conflict = 'newest');
    CREATE DISTRIBUTED TABLE evicted {COLUMNS} WITH (storage = disk);
    CREATE DISTRIBUTED TABLE filtered {COLUMNS} WITH (storage = disk);
"""
CASES = {
    "plain": "Site to hub",
    "newest": "Site to hub, `on_conflict = 'newest'`",
    "evicted": "Site to hub, after eviction",
    "filtered": "Hub to site, with a row filter",
}
JOBS = """
    CREATE DISTRIBUTED TABLE job (id bigint PRIMARY KEY, owner text, due integer, done integer)
        WITH (on_error = 'quarantine', on_conflict = 'newest_column');
    CREATE DISTRIBUTED TABLE step (id bigint PRIMARY KEY, job bigint REFERENCES job, note text)
        WITH (on_error = 'quarantine', on_conflict = 'newest_column');
    CREATE INDEX step_job ON step (job);
"""
JOB_POLICIES = (
    "GRANT ALL ON job, step TO PUBLIC",
    "ALTER TABLE job ENABLE ROW LEVEL SECURITY",
    "ALTER TABLE step ENABLE ROW LEVEL SECURITY",
    "CREATE POLICY own ON job USING (owner = current_user)",
    "CREATE POLICY own ON step USING (job IN (SELECT id FROM job))",
)
"""The other benchmarks of confined sites share these tables."""
CHANGED = 100
COMMITS = 300
SITE_BYTES = 24 << 20
"""The `db_segment_size` of a site. It is small, so that the caches fill early."""
SCHEDULED_TABLES = [f"table_{number}" for number in range(15)]
HEADER_BYTES = 52
"""The IPv4 and TCP headers of a packet, with timestamps."""
PERIODS, ROUNDS = 5, 20
"""The collection is reported in periods, each of so many exchanges."""


class Node:
    """The node of a worker process. Node 0 is the hub."""

    current: Node

    def __init__(
        self, node_id: int, ports: range, folder: Path, nwparams: dict[str, Any] | None = None, ddl: str = SCHEMA
    ) -> None:
        exdbsql.init_runtime(cluster=True, is_disk=True)
        members = [exdbsql.ClusterNodeParams(f"127.0.0.1:{port}", int(port == ports[0])) for port in ports]
        params = exdbsql.ClusterParams(node_id, "TCP", members, nwparams, hub_only=node_id > 0)
        schema, size = exdbsql.load_dictionary(ddl), SITE_BYTES if node_id else None
        database = exdbsql.open_database("bench", schema, params, True, db_segment_size=size, state_dir=folder)
        threading.Thread(target=database.connect().listen, daemon=True).start()
        self._con, self._folder = database.connect(), folder
        self._con.autocommit = True
        Node.current = self

    def execute(self, sql: str) -> tuple[float, list[Any]]:
        """Return the duration and the rows."""
        began = time.perf_counter()
        cursor = self._con.execute(sql)
        return time.perf_counter() - began, cursor.fetchall() if cursor.description else []

    def counters(self) -> tuple[float, int]:
        """Return the CPU time, and the bytes sent and received."""
        info = self._con.info()
        return time.process_time(), info.bytes_sent + info.bytes_recv

    def sizes(self) -> tuple[int, int]:
        """Return the bytes of resident memory and of files."""
        stored = 0
        for path in self._folder.rglob("*"):
            with suppress(FileNotFoundError):  # a checkpoint has replaced it
                stored += path.stat().st_size
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * os.sysconf("SC_PAGE_SIZE"), stored


def call(method: str, *arguments: Any) -> Any:
    return getattr(Node.current, method)(*arguments)


class Star:
    """The processes of a hub and its sites. They end with `stack`."""

    def __init__(self, sites: int, stack: ExitStack) -> None:
        self.sites = range(1, sites + 1)
        self._stack, self._ports = stack, reserve_ports(sites + 1, stack)
        self._folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self._workers: dict[int, ProcessPoolExecutor] = {}
        self._last_id = 0

    def start(self, node: int) -> None:
        arguments = node, self._ports, self._folder / str(node)
        worker = ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), Node, arguments)
        self._workers[node] = self._stack.enter_context(worker)
        deadline = time.monotonic() + 60
        while ("state", "ready") not in self.call(node, "execute", "SHOW CLUSTER")[1]:
            if time.monotonic() > deadline:
                raise SystemExit(f"node {node} did not become ready")
            time.sleep(0.05)

    def call(self, node: int, method: str, *arguments: Any) -> Any:
        return self._workers[node].submit(call, method, *arguments).result()

    def commit_s(self) -> float:
        """Commit one replicated row on the hub."""
        self._last_id += 1
        return self.call(0, "execute", f"INSERT INTO setting VALUES ({self._last_id})")[0]

    def insert(self, table: str, site: int, rows: int) -> None:
        """Insert rows of a site on the node that sends this table."""
        first, self._last_id = self._last_id + 1, self._last_id + rows
        values = f"g, {site}, g % 400, 'note ' || g FROM generate_series({first}, {self._last_id}) g"
        self.call(0 if table == "filtered" else site, "execute", f"INSERT INTO {table} SELECT {values}")

    def ship(self, table: str, site: int) -> float:
        """Return the duration of the SCATTER."""
        if table == "filtered":
            return self.call(0, "execute", f"SCATTER filtered WHERE (site = {site}) TO {site}")[0]
        seconds = self.call(site, "execute", f"SCATTER {table} TO 0")[0]
        if table == "evicted":
            self.call(site, "execute", "EVICT evicted RECEIVED BY 0")
        return seconds

    def exchange_s(self, table: str, rows: int) -> float:
        """Insert and ship so many rows for each site. Return the median duration of an exchange."""
        receiver, count = self.sites[-1] if table == "filtered" else 0, f"SELECT count(*) FROM {table}"
        ((before,),) = self.call(receiver, "execute", count)[1]
        for site in self.sites:
            self.insert(table, site, rows)
        seconds = median(self.ship(table, site) for site in self.sites)
        if self.call(receiver, "execute", count)[1] != [(before + rows * (1 if receiver else len(self.sites)),)]:
            raise SystemExit(f"node {receiver} has a wrong number of rows in {table}")
        return seconds


def idle_costs(star: Star, seconds: float) -> Iterator[str]:
    """Start the hub, and then its sites."""
    yield header("Sites online", "Idle hub, % of a core", "Idle site, payload bytes/s", "Commit on the hub, ms")
    for online, nodes in ((0, [0]), (len(star.sites), star.sites)):
        for node in nodes:
            star.start(node)
        commit_s = median(star.commit_s() for _ in range(COMMITS))
        time.sleep(1)
        before = star.call(0, "counters")
        time.sleep(seconds)
        cpu, traffic = ((new - old) / seconds for old, new in zip(before, star.call(0, "counters"), strict=True))
        yield row(online, f"{100 * cpu:.1f}", f"{traffic / online:.0f}" if online else "", f"{1000 * commit_s:.2f}")


def daily_traffic(hubs: list[int], interval_s: float) -> Iterator[str]:
    title = f"Idle confined site with {len(SCHEDULED_TABLES)} tables and schedules of {interval_s:g} s, MB a day"
    yield header("Voters", title)
    for voters in hubs:
        with ExitStack() as stack:
            chain = stack.enter_context(confined_chain(voters, interval_s, stack))
            with chain.connect(0) as hub:
                for table in SCHEDULED_TABLES:
                    hub.execute(f"CREATE DISTRIBUTED TABLE {table} (id integer PRIMARY KEY, owner text)")
                    hub.execute(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
                    hub.execute(f"CREATE POLICY own ON {table} USING (owner = current_user)")
                    hub.execute(f"INSERT INTO {table} VALUES (1, 'site_{voters}'), (2, 'another')")
                    hub.execute(f"GRANT ALL ON {table} TO sites")
            with chain.connect(voters) as site:
                chain.wait_for(voters, lambda: bool(site.execute(f"TABLE {SCHEDULED_TABLES[-1]}").fetchall()))
            time.sleep(4 * interval_s)
            before = wire_bytes(chain.processes[voters].pid)
            time.sleep(12 * interval_s)
            per_second = (wire_bytes(chain.processes[voters].pid) - before) / (12 * interval_s)
        yield row(voters, f"{per_second * 86_400 / 1e6:.1f}")


def confined_chain(voters: int, interval_s: float, stack: ExitStack) -> DeployedCluster:
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    ports = reserve_ports(2 * voters + 2, stack)
    schedule = f'tables = {SCHEDULED_TABLES}\nnodes = {[*range(voters)]}\ninterval = "{interval_s:g}s"\n'
    (folder / "schedules.toml").write_text(f"[[scatter]]\n{schedule}[[gather]]\n{schedule}")
    options = f"--nodes={voters} --sites=site --sql-port={ports[0]} --cluster-port={ports[voters + 1]}"
    command = [EXDBSQL, "init", "chain", "--schedules=schedules.toml", *options.split()]
    subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)
    return DeployedCluster(folder / "chain")


def wire_bytes(pid: int, *selection: str) -> int:
    """The traffic of a process's open connections in both directions, with TLS and the headers of packets."""
    lines = subprocess.check_output(["ss", "-HOtinp", *selection], text=True).splitlines()
    own = "".join(line for line in lines if f"pid={pid}," in line)
    payload = sum(map(int, re.findall(r"\bbytes_(?:sent|received):(\d+)", own)))
    return payload + HEADER_BYTES * sum(map(int, re.findall(r"\bsegs_(?:in|out):(\d+)", own)))


def exchange_costs(star: Star, history: int) -> Iterator[str]:
    yield header(f"SCATTER of {CHANGED} new rows, ms", *(f"After {rows:,} rows" for rows in (history, 10 * history)))
    share = history // len(star.sites)
    for table, title in CASES.items():
        cells = []
        for added in (share, max(0, 9 * share - CHANGED)):
            star.exchange_s(table, added)
            cells.append(f"{1000 * star.exchange_s(table, CHANGED):.1f}")
        yield row(title, *cells)


def steady_sizes(star: Star, collected: int) -> Iterator[str]:
    yield header("Rows that a site has collected and evicted", "Peak memory, MB", "Peak disk, MB")
    rows = collected // (PERIODS * ROUNDS)
    for period in range(1, PERIODS + 1):
        samples = []
        for _ in range(ROUNDS):
            star.insert("evicted", 1, rows)
            star.ship("evicted", 1)
            samples.append(star.call(1, "sizes"))
        yield row(f"{period * ROUNDS * rows:,}", *(f"{max(sizes) / 1e6:.1f}" for sizes in zip(*samples, strict=True)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sites", type=int, default=20)
    parser.add_argument("--history", type=int, default=10_000, help="the rows of each table at the smaller size")
    parser.add_argument("--collected", type=int, default=500_000, help="the rows that one site collects and evicts")
    parser.add_argument("--idle-seconds", type=float, default=10)
    parser.add_argument("--traffic", type=int, nargs="+", metavar="VOTERS", help="measure only the daily traffic")
    options = parser.parse_args()
    if options.traffic:
        report(
            "The site scatters to each voter and gathers from it, and each table has a policy. The traffic of 12 intervals\n"
            "is scaled to a day. It includes both directions, TLS, and the IPv4 and TCP headers.",
            daily_traffic(options.traffic, options.idle_seconds),
        )
        return
    with ExitStack() as stack:
        star = Star(options.sites, stack)
        report(
            f"One voter and {options.sites} sites run on loopback, with tables on disk. Times are medians.\n"
            f"The `db_segment_size` of a site is {SITE_BYTES >> 20} MB.",
            idle_costs(star, options.idle_seconds),
            exchange_costs(star, options.history),
            steady_sizes(star, options.collected),
        )


if __name__ == "__main__":
    main()
