"""What becomes of a commit that was under way when its node was killed (SIGKILL). Real processes.

`run_transaction` neither gives up nor does anything twice; nor does who asks after a statement that commits by itself. Where the node itself has named the commit, its fate is
known on every other one once it has started again.
"""

import signal
import threading
import time
from dataclasses import dataclass, field

import pytest

import exdbsql
from local_cluster import LocalCluster

pytestmark = pytest.mark.timeout(300)
OPTIONS = "connect_timeout=5&heartbeat=1&heartbeat_timeout=8"
TIMEOUT_S = 120.0
CLIENTS = 4
KILLS = 4


def target(cluster: LocalCluster, *nodes: int) -> str:
    return f"exdb://{','.join(cluster.address(node) for node in nodes)}/?{OPTIONS}"


@dataclass
class Counter:
    """A client that adds one to a row of its own by `run_transaction`, at the first node that answers."""

    target: str
    row: int
    stop: threading.Event
    returned: int = 0
    errors: list[exdbsql.Error] = field(default_factory=list)

    def run(self) -> None:
        try:
            con = exdbsql.connect(self.target)
            while not self.stop.is_set():
                con.run_transaction(self.count, retries=200, longest_pause_s=0.5)
                self.returned += 1
        except exdbsql.Error as error:
            self.errors.append(error)

    def count(self, con: exdbsql.Connection) -> None:
        (name,) = con.execute("SELECT name FROM sites WHERE id = ?", (self.row,)).fetchone()
        con.execute("UPDATE sites SET name = ? WHERE id = ?", (f"{self.row}: {int(name.split()[1]) + 1}", self.row))


class CounterAlone(Counter):
    """The same by statements that commit by themselves. Where the answer to one is lost, it asks the nodes what became of it."""

    def run(self) -> None:
        con: exdbsql.Connection | None = None
        lost = ""
        while not self.stop.is_set() or lost:
            try:
                if con is None:
                    con = exdbsql.connect(self.target)
                    con.autocommit = True
                if lost:
                    became = con.transaction_status(lost)
                    if became == "unknown":
                        time.sleep(0.05)
                        continue
                    self.returned += became == "committed"
                    lost = ""
                con.execute(
                    "UPDATE sites SET name = id || ': ' || (split_part(name, ' ', 2)::integer + 1) WHERE id = ?",
                    (self.row,),
                )
                self.returned += 1
            except exdbsql.CommitOutcomeUnknownError as error:
                lost = error.transaction_id
            except exdbsql.Error as error:
                if not error.retryable and error.sqlstate != "08006":
                    self.errors.append(error)
                    return
                time.sleep(0.05)
            if con is not None and con.transaction_state == "disconnected":
                con = None


@pytest.mark.slow
def test_every_transaction_runs_once_whichever_node_is_killed(cluster: LocalCluster) -> None:
    with cluster.connect(0) as con:
        con.executemany("INSERT INTO sites VALUES (?, ?, 'XX')", [(row, f"{row}: 0") for row in range(CLIENTS)])
    stop = threading.Event()
    orders = [(0, 1, 2), (1, 2, 0), (2, 0, 1), (0, 2, 1)]
    counters = [
        (Counter if row % 2 else CounterAlone)(target(cluster, *order), row, stop) for row, order in enumerate(orders)
    ]
    threads = [threading.Thread(target=counter.run) for counter in counters]
    for thread in threads:
        thread.start()
    try:
        for kill in range(KILLS):
            before = [counter.returned for counter in counters]
            cluster.wait_for(
                (kill + 1) % 3,
                lambda before=before: all(
                    c.errors or c.returned > n + 20 for c, n in zip(counters, before, strict=True)
                ),
                TIMEOUT_S,
            )
            cluster.kill(kill % 3)
            cluster.start(kill % 3)
            for node in range(3):
                cluster.wait_ready(node)
    finally:
        stop.set()
        for thread in threads:
            thread.join(TIMEOUT_S)
    assert [counter.errors for counter in counters] == [[]] * CLIENTS
    with cluster.connect(0) as con:
        con.execute("SET read_consistency = linearizable")
        counted = dict(con.execute("SELECT id, name FROM sites").fetchall())
    assert counted == {counter.row: f"{counter.row}: {counter.returned}" for counter in counters}


def commit_without_the_others(cluster: LocalCluster, node: int) -> str:
    """The name of a commit that is asked of a node while the others are paused; the node itself names it, for it lives."""
    others = [other for other in range(3) if other != node]
    con = exdbsql.connect(f"exdb://{cluster.address(node)}/?heartbeat=0")
    con.execute("INSERT INTO sites VALUES (1, 'one', 'XX')")
    for other in others:
        cluster.pause(other)
    with pytest.raises(exdbsql.CommitOutcomeUnknownError) as caught:
        con.commit()
    return caught.value.transaction_id


@pytest.mark.parametrize("is_taken_off", [False, True], ids=["back", "taken off"])
@pytest.mark.slow
def test_what_the_killed_node_had_under_way_is_known_on_the_others(cluster: LocalCluster, is_taken_off: bool) -> None:
    name = commit_without_the_others(cluster, 2)
    assert name.startswith("2-")
    cluster.kill(2)
    for node in (0, 1):
        cluster.processes[node].send_signal(signal.SIGCONT)
    for node in (0, 1):
        cluster.wait_ready(node)
    if is_taken_off:
        with cluster.connect(0) as con:
            con.execute("ALTER CLUSTER REMOVE NODE 2")
    else:
        cluster.start(2)
        cluster.wait_ready(2)
    told = {}
    for node in (0, 1) if is_taken_off else (0, 1, 2):

        def is_definite(node: int = node) -> bool:
            with cluster.connect(node) as con:
                told[node] = con.transaction_status(name)
            return told[node] != "unknown"

        cluster.wait_for(node, is_definite)
    with cluster.connect(0) as con:
        con.execute("SET read_consistency = linearizable")
        rows = con.execute("SELECT id FROM sites").fetchall()
    assert set(told.values()) == {"committed" if rows else "void"}
