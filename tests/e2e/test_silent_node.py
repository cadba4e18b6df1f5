"""Clients of nodes that are paused (SIGSTOP), killed (SIGKILL) or stopped (SIGTERM): they notice, and go on at the next host. Real processes."""

import signal
import threading
from dataclasses import dataclass, field

import pytest

import exdbsql
from local_cluster import LocalCluster

pytestmark = pytest.mark.timeout(300)
OPTIONS = "connect_timeout=3&heartbeat=1&heartbeat_timeout=5"
TIMEOUT_S = 120.0


def target(cluster: LocalCluster, *nodes: int) -> str:
    return f"exdb://{','.join(cluster.address(node) for node in nodes)}/?{OPTIONS}"


@pytest.mark.slow
def test_whoever_waits_for_a_paused_node_is_told(cluster: LocalCluster) -> None:
    con = exdbsql.connect(target(cluster, 2))
    con.execute("INSERT INTO sites VALUES (1, 'one', 'XX')")
    cluster.pause(2)
    try:
        with pytest.raises(exdbsql.OperationalError, match="no response") as caught:
            con.execute("SELECT 1")
        assert (caught.value.sqlstate, caught.value.retryable) == ("08006", True)
        with pytest.raises(exdbsql.OperationalError, match="handshake did not complete") as caught:
            exdbsql.connect(target(cluster, 2))
        assert caught.value.sqlstate == "08001"
        with exdbsql.connect(target(cluster, 2, 0)) as other:
            assert other.target_description[1] == 0
    finally:
        cluster.processes[2].send_signal(signal.SIGCONT)


@pytest.mark.slow
def test_a_commit_at_a_paused_node_has_a_name_that_says_what_became_of_it(cluster: LocalCluster) -> None:
    """It is void for all who ask while the node is paused, and so it stays when that wakes up and finds it."""
    con = exdbsql.connect(target(cluster, 2))
    con.execute("INSERT INTO sites VALUES (1, 'one', 'XX')")
    cluster.pause(2)
    try:
        with pytest.raises(exdbsql.CommitOutcomeUnknownError) as caught:
            con.commit()
        with cluster.connect(0) as other:

            def is_void() -> bool:
                return other.transaction_status(caught.value.transaction_id) == "void"

            cluster.wait_for(0, is_void)
    finally:
        cluster.processes[2].send_signal(signal.SIGCONT)
    cluster.wait_ready(2)

    for node in range(3):
        with cluster.connect(node) as other:
            other.execute("SET read_consistency = linearizable")
            assert other.execute("SELECT id FROM sites").fetchall() == []
            assert other.transaction_status(caught.value.transaction_id) == "void"


@dataclass
class Teller:
    """A client that inserts numbers by `run_transaction`, wherever a node answers, and remembers those that are committed."""

    target: str
    first: int
    stop: threading.Event
    acknowledged: set[int] = field(default_factory=set)
    nodes: list[int | None] = field(default_factory=list)
    errors: list[exdbsql.Error] = field(default_factory=list)

    def run(self) -> None:
        con = exdbsql.connect(self.target)
        number = self.first
        while not self.stop.is_set():
            number += 10
            try:
                again = {"retries": 40, "longest_pause_s": 0.25}  # seconds in all: so long a lost commit is asked after
                self.nodes.append(con.run_transaction(lambda con, number=number: self.insert(con, number), **again))
                self.acknowledged.add(number)
            except exdbsql.Error as error:
                self.errors.append(error)
                return

    @staticmethod
    def insert(con: exdbsql.Connection, number: int) -> int | None:
        con.execute("INSERT INTO sites VALUES (?, ?, 'XX')", (number, f"site {number}"))
        return con.target_description[1]

    def has_gone_on(self, beyond: int, node: int) -> bool:
        """Whether it has committed more than so many, the last ones at another node than this one."""
        return len(self.nodes) > beyond and node not in self.nodes[-3:]


@pytest.mark.parametrize("blow", [signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP])
@pytest.mark.slow
def test_transactions_go_on_at_the_next_host(cluster: LocalCluster, blow: signal.Signals) -> None:
    stop = threading.Event()
    tellers = [Teller(target(cluster, 2, 0, 1), first, stop) for first in range(3)]
    threads = [threading.Thread(target=teller.run) for teller in tellers]
    for thread in threads:
        thread.start()
    try:
        cluster.wait_for(0, lambda: all(len(teller.nodes) > 20 or teller.errors for teller in tellers))
        assert all(set(teller.nodes) == {2} for teller in tellers)
        cluster.processes[2].send_signal(blow)
        before = [len(teller.nodes) for teller in tellers]
        waiting = zip(tellers, before, strict=True)
        for teller, count in waiting:
            cluster.wait_for(0, lambda t=teller, n=count: t.errors or t.has_gone_on(n + 20, 2), TIMEOUT_S)
    finally:
        stop.set()
        for thread in threads:
            thread.join(TIMEOUT_S)
        if blow == signal.SIGSTOP:
            cluster.processes[2].send_signal(signal.SIGCONT)
    assert [teller.errors for teller in tellers] == [[], [], []]
    if blow == signal.SIGSTOP:  # it finds what was on its way there
        cluster.wait_ready(2)
    with cluster.connect(0) as con:
        con.execute("SET read_consistency = linearizable")
        seen = {row[0] for row in con.execute("SELECT id FROM sites").fetchall()}
    acknowledged = set[int]().union(*(teller.acknowledged for teller in tellers))
    assert acknowledged == seen, f"lost, or there though not committed: {sorted(acknowledged ^ seen)[:10]}"
