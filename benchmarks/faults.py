"""How a fault of one node delays the commits on the other two, beside etcd. Each fault strikes a new cluster.

Both systems have their default settings. Two clients on each sound node update their own rows. One of etcd's retries
after 0.25 s, because a request to a lost leader would wait longer than the election. After a flipped bit, a client
reads the file's rows.
"""

import argparse
import json
import subprocess
import sys
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from itertools import pairwise, product
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event
from typing import Any, Self

import psycopg
from cluster_etcd import etcd_command, post, why_not
from report import header, ratio, report, row, skip
from rounds import ROUND_S
from servers import TIMEOUT_S

sys.path.append(str(Path(__file__).resolve().parent.parent / "tests"))

from sick_nodes import FAULTS, NODES, Machines, SickCluster, missing

from waiting import eventually

ROLES = "leader", "follower"
CLIENTS = range(2)
"""On each healthy node."""
ETCD_TIMEOUTS_S = TIMEOUT_S, 0.25
"""By client. etcd fails a request that was sent to a lost leader only after 7 s, which would hide its election."""
KEEP_LOCKS = "slow link", "full disk", "no file descriptors"
"""The node can still end its transactions, so others wait for as long as its client chooses."""
ERRORS = psycopg.Error, OSError, HTTPException


class Exdbsql(SickCluster):
    def __enter__(self) -> Self:
        super().__enter__()
        self.sql(0, "CREATE TABLE counter (id int PRIMARY KEY, n int); CREATE TABLE locked AS SELECT 0 AS n")
        self.sql(0, "INSERT INTO counter SELECT generate_series(0, 99), 0")
        return self

    def commits(self, node: int, client: int) -> Iterator[object]:
        with self.connect(node) as connection:
            while True:
                yield connection.execute("UPDATE counter SET n = n + 1 WHERE id = %s", [10 * node + client])

    def read_table_files(self, node: int) -> None:
        self.sql(node, "SELECT max(body) FROM archive")


class Etcd(Machines):
    TABLE_FILES = "data/member/snap/db"

    def command(self, node: int) -> list[str]:
        folder = f"{self.disks[node].folder}/data"
        return etcd_command(node, folder, self.client_ports[node], self.peer_ports[node], self.relay_ports)

    def ask(self, node: int, path: str, **fields: bytes) -> dict[str, Any]:
        with closing(HTTPConnection("127.0.0.1", self.client_ports[node], TIMEOUT_S)) as connection:
            return json.loads(post(connection, path, _encoded(**fields)))

    def is_ready(self, node: int) -> bool:
        with suppress(*ERRORS):
            return bool(self.ask(node, "/v3/kv/put", key=b"ready"))
        return False

    def leader(self) -> int:
        states = [self.ask(node, "/v3/maintenance/status") for node in NODES]
        return [state["header"]["member_id"] for state in states].index(states[0]["leader"])

    def commits(self, node: int, client: int) -> Iterator[object]:
        with closing(HTTPConnection("127.0.0.1", self.client_ports[node], ETCD_TIMEOUTS_S[client])) as connection:
            while True:
                yield post(connection, "/v3/kv/put", _encoded(key=b"%d" % (10 * node + client), value=b"1"))

    def create_table_files(self) -> None:
        for number in range(30):
            self.ask(0, "/v3/kv/put", key=b"archive%d" % number, value=b"x" * 50_000)

    def read_table_files(self, node: int) -> None:
        self.ask(node, "/v3/kv/range", key=b"a", range_end=b"b")


def _encoded(**fields: bytes) -> dict[str, str]:
    return {name: b64encode(value).decode() for name, value in fields.items()}


class Clients:
    """Threads that commit and reconnect after errors. `times` has the time of each commit, by node."""

    def __init__(self) -> None:
        self.times: dict[int, list[float]] = {}
        self.unlocked_at: float | None = None
        self._pool, self._stop = ThreadPoolExecutor(16), Event()
        self._tasks = []

    def close(self) -> None:
        self._stop.set()
        self._pool.shutdown()
        for task in self._tasks:
            task.result()

    def start(self, work: Callable[..., None], *arguments: object) -> None:
        """Repeat `work` in a thread until it succeeds."""

        def retry() -> None:
            while not self._stop.wait(0.02):
                with suppress(*ERRORS):
                    work(*arguments)
                    return

        self._tasks.append(self._pool.submit(retry))

    def write(self, cluster: Exdbsql | Etcd, node: int, client: int) -> None:
        for _ in cluster.commits(node, client):
            self.times.setdefault(node, []).append(time.monotonic())

    def update_locked_row(self, cluster: Exdbsql, node: int) -> None:
        cluster.sql(node, "UPDATE locked SET n = n + 1")
        self.unlocked_at = time.monotonic()

    def count_round(self) -> int:
        before = sum(map(len, self.times.values()))
        time.sleep(ROUND_S)
        return sum(map(len, self.times.values())) - before

    def have_committed_since(self, start: float) -> bool:
        return all(times[-1] > start for times in self.times.values())

    def longest_gap(self, start: float) -> str:
        """Return the seconds for the node that has waited longer. A gap that has not ended gives a lower bound."""
        end = time.monotonic()
        series = ([start, *sorted(one for one in times if start < one < end), end] for times in self.times.values())
        gap, ended_at = max((later - earlier, later) for times in series for earlier, later in pairwise(times))
        return f"over {gap:.1f}" if ended_at == end else f"{gap:.2f}"


@dataclass
class Cells:
    gap: str = ""
    lock_wait: str = ""
    rate: str = ""


def measure(system: type[Exdbsql | Etcd], fault: str, role: str, options: argparse.Namespace) -> Cells:
    with ExitStack() as stack:
        clients = stack.enter_context(closing(Clients()))  # they end after the servers, for which they may wait
        cluster = stack.enter_context(system(Path(stack.enter_context(TemporaryDirectory(prefix="bench")))))
        if fault == "flipped bit":
            cluster.create_table_files()
        sick = (cluster.leader() + ROLES.index(role)) % len(NODES)
        healthy = [node for node in NODES if node != sick]
        for node, client in product(healthy, CLIENTS):
            clients.start(clients.write, cluster, node, client)
        eventually(lambda: all(len(clients.times.get(node, ())) > 100 for node in healthy))
        usual_count = clients.count_round() if fault == "slow syncs" else None
        if has_lock := system is Exdbsql and fault not in KEEP_LOCKS:
            stack.enter_context(closing(cluster.connect(sick, autocommit=False))).execute("UPDATE locked SET n = 1")

        start, cells = time.monotonic(), Cells()
        stack.enter_context(cluster.fault(fault, sick))
        if has_lock:
            clients.start(clients.update_locked_row, cluster, healthy[0])
        if fault == "flipped bit":
            with suppress(*ERRORS):
                cluster.read_table_files(sick)
        while time.monotonic() < start + max(options.limit, options.seconds):
            if clients.have_committed_since(start + options.seconds) and (clients.unlocked_at or not has_lock):
                break
            time.sleep(0.1)
        if usual_count:
            cells.rate = ratio(clients.count_round() / usual_count)
        if has_lock:
            cells.lock_wait = f"{clients.unlocked_at - start:.2f}" if clients.unlocked_at else f"over {options.limit:g}"
        cells.gap = clients.longest_gap(start)
        return cells


def tables(options: argparse.Namespace) -> Iterator[str]:
    yield header("Fault", "Longest gap, s", "etcd's longest gap, s", "Wait for a locked row, s")
    rates = []
    for fault, role in product(options.faults, options.roles):
        ours, theirs = (measure(system, fault, role, options) for system in (Exdbsql, Etcd))
        yield row(f"{fault.capitalize()}, {role}", ours.gap, theirs.gap, ours.lock_wait)
        if ours.rate:
            rates.append(row(f"Slow syncs, {role}", ours.rate, theirs.rate))
    if rates:
        yield header("Rate at the end of the fault, relative to the rate before it", "exdbsql", "etcd")
        yield from rates


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=list(FAULTS))
    parser.add_argument("--roles", nargs="+", choices=ROLES, default=ROLES, help="of the node that a fault strikes")
    parser.add_argument("--seconds", type=float, default=6, help="shortest duration of a fault")
    parser.add_argument("--limit", type=float, default=15, help="seconds for which a fault lasts while a client waits")
    options = parser.parse_args()
    if reason := missing() or why_not("etcd"):
        skip(reason)
    version = subprocess.check_output(["etcd", "--version"], text=True).split()[2]
    report(
        f"One run of each fault, beside etcd {version}. "
        f"A fault lasts {options.seconds:g} s, or up to {options.limit:g} s while a client waits.",
        tables(options),
    )


if __name__ == "__main__":
    main()
