"""kill -9 of nodes that keep their rows on disk, of all at once or of one at a very point: what was acknowledged is there when they are back, and of no
transaction a half."""

import random
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from dying_node import FEW

import exdbsql
import local_cluster
from forked import Popen
from local_cluster import LocalCluster
from waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]
BLACKOUTS = 3


class DyingNodes(LocalCluster):
    """Nodes whose log is short, and who remember few commits by name. Each can be told to die at the same point."""

    point = ""

    def command(self, node: int) -> list[str]:
        program = [sys.executable, str(Path(__file__).parent / "dying_node.py"), self.point, str(self._mark(node))]
        return [*program, *super().command(node)[1:]]

    def _mark(self, node: int) -> Path:
        return self.folder / f"node{node}.dies"

    def start_all(self, point: str) -> None:
        """Start the nodes, which die at this point when they are told to, and wait until they are ready."""
        self.point = point
        for node in range(3):
            self.start(node)
        for node in range(3):
            self.wait_ready(node)

    def let_die(self, node: int) -> subprocess.Popen[bytes]:
        """The next time that this node comes to the point it is dead. Its process, to wait for."""
        self._mark(node).touch()
        return self.processes[node]

    def come_back(self, node: int) -> None:
        """Start a node that has died at the point."""
        self.processes.pop(node).wait()
        self._mark(node).unlink()
        self.start(node)


@pytest.fixture
def durable_folder(cluster_folder: Path) -> Path:
    """Three configurations of nodes with disks."""
    for path in cluster_folder.glob("node*.toml"):
        text = path.read_text()
        assert "is_disk = false" in text
        path.write_text(text.replace("is_disk = false", "is_disk = true"))
    return cluster_folder


@pytest.fixture
def durable_cluster(durable_folder: Path) -> Iterator[LocalCluster]:
    """Three running nodes with disks."""
    with local_cluster.running(durable_folder, popen=Popen) as running:
        yield running


@pytest.fixture
def dying_nodes(durable_folder: Path) -> Iterator[DyingNodes]:
    """Three nodes with disks, which `start_all` starts."""
    cluster = DyingNodes(durable_folder, popen=Popen)
    try:
        yield cluster
    finally:
        cluster.stop()


class Pairs:
    """A client of one node that writes each number into a replicated table and a LOCAL one, in one transaction."""

    def __init__(self, cluster: LocalCluster, node: int, stop: threading.Event, first: int) -> None:
        self.cluster, self.node, self.stop = cluster, node, stop
        self.number = first + node
        self.acknowledged: set[int] = set()

    def run(self) -> None:
        while not self.stop.is_set():
            try:
                with self.cluster.connect(self.node) as connection:
                    connection.autocommit = False
                    while not self.stop.is_set():
                        self.number += 10
                        connection.execute(
                            "INSERT INTO sites VALUES (?, ?, 'XX')", (self.number, f"site {self.number}")
                        )
                        connection.execute("INSERT INTO scratch VALUES (?, 'own')", (self.number,))
                        connection.commit()
                        self.acknowledged.add(self.number)
            except exdbsql.Error:
                self.stop.wait(0.05)


class Scatters:
    """A client of node 0 that ships each of its rows to the others."""

    def __init__(self, cluster: LocalCluster, stop: threading.Event, first: int) -> None:
        self.cluster, self.stop, self.number = cluster, stop, first
        self.acknowledged: set[int] = set()

    def run(self) -> None:
        try:
            with self.cluster.connect(0) as connection:
                while not self.stop.is_set():
                    self.number += 1
                    connection.execute("INSERT INTO observations VALUES (?, 0, 'seen')", (self.number,))
                    connection.execute("SCATTER observations TO 1, 2")
                    self.acknowledged.add(self.number)
        except exdbsql.Error:
            return  # the first of the nodes is dead


def test_nothing_is_lost_when_all_nodes_are_killed(durable_cluster: LocalCluster) -> None:
    cluster = durable_cluster
    rng = random.Random(7)
    acknowledged: list[set[int]] = [set(), set(), set()]
    scattered: set[int] = set()
    for blackout in range(BLACKOUTS):
        stop = threading.Event()
        writers = [Pairs(cluster, node, stop, 100_000 * (blackout + 1)) for node in range(3)]
        scatters = Scatters(cluster, stop, 100_000 * (blackout + 1))
        threads = [threading.Thread(target=client.run) for client in (*writers, scatters)]
        for thread in threads:
            thread.start()
        if blackout == 0:  # A busy machine may commit nothing within the delay below.
            for client in (*writers, scatters):
                eventually(lambda client=client: len(client.acknowledged) > 3)
        stop.wait(rng.uniform(0.5, 1.0))
        order = [0, 1, 2]
        rng.shuffle(order)
        for node in order:
            cluster.kill(node)
        stop.set()
        for thread in threads:
            thread.join(60)
        for node, writer in enumerate(writers):
            acknowledged[node] |= writer.acknowledged
        rng.shuffle(order)
        for node in order:
            cluster.start(node)
        for node in order:
            cluster.wait_ready(node)
        seen = [numbers(cluster, node, "sites") for node in range(3)]
        assert seen[0] == seen[1] == seen[2]
        for node in range(3):
            own = numbers(cluster, node, "scratch")
            assert acknowledged[node] <= seen[0], f"lost: {sorted(acknowledged[node] - seen[0])[:10]}"
            mine = {number for number in seen[0] if number % 10 == node}
            assert own == mine, f"half a transaction: {sorted(own ^ mine)[:10]}"
        scattered |= scatters.acknowledged
        one, other = (numbers(cluster, node, "observations") for node in (1, 2))
        assert scattered <= one, f"lost: {sorted(scattered - one)[:10]}"
        assert one == other, f"taken by one of the two: {sorted(one ^ other)[:10]}"
    assert min(map(len, acknowledged)) > 3 and scattered


def numbers(cluster: LocalCluster, node: int, table: str) -> set[int]:
    with cluster.connect(node) as connection:
        connection.execute("SET read_consistency = linearizable")
        return {row[0] for row in connection.execute(f"SELECT id FROM {table}").fetchall()}


def go_on(cluster: LocalCluster, node: int) -> None:
    """So much is written that whoever is away gets the state of others in place of the log, and by more sessions than are remembered."""
    for session in range(4 * FEW):
        with cluster.connect(node) as connection:
            for number in range(100 + 3 * session, 103 + 3 * session):
                connection.execute("INSERT INTO sites VALUES (?, ?, 'XX')", (number, f"site {number}"))


@pytest.mark.parametrize("others_write", [False, True])
def test_a_node_that_is_killed_within_a_commit_has_all_of_it_when_it_is_ready(
    dying_nodes: DyingNodes, others_write: bool
) -> None:
    """Nobody has to write for that."""
    cluster = dying_nodes
    cluster.start_all("exdbsql.replication.state_machine:ReplicatedStateMachine.apply")
    with cluster.connect(0, autocommit=False) as connection:
        connection.execute("INSERT INTO sites VALUES (1, 'both', 'XX')")
        connection.execute("INSERT INTO scratch VALUES (1, 'both')")
        died = cluster.let_die(0)
        with pytest.raises(exdbsql.Error):
            connection.commit()
    died.wait(60)
    if others_write:
        go_on(cluster, 1)
    cluster.come_back(0)
    cluster.wait_ready(0)
    with cluster.connect(0) as connection:
        assert connection.execute("SELECT note FROM scratch").fetchall() == [("both",)]
        assert connection.execute("SELECT name FROM sites WHERE id = 1").fetchall() == [("both",)]


TAKING = "exdbsql.replication.distributed_tables:EngineTables.finish"


def notes(cluster: LocalCluster, node: int) -> list[tuple[object, ...]]:
    with cluster.connect(node) as connection:
        return connection.execute("SELECT id, note FROM observations ORDER BY id").fetchall()


@pytest.mark.parametrize("others_write", [False, True])
def test_a_target_that_is_killed_before_it_takes_the_rows_of_a_scatter_has_them_when_it_is_ready(
    dying_nodes: DyingNodes, others_write: bool
) -> None:
    """The log has the verdict; the others have taken the rows, and the statement has returned."""
    cluster = dying_nodes
    cluster.start_all(TAKING)
    with cluster.connect(0) as connection:
        connection.execute("INSERT INTO observations VALUES (1, 1, 'frost'), (2, 1, 'hail')")
        died = cluster.let_die(1)
        connection.execute("SCATTER observations TO ALL")
    died.wait(60)
    assert notes(cluster, 2) == [(1, "frost"), (2, "hail")]
    if others_write:
        go_on(cluster, 2)
    cluster.come_back(1)
    cluster.wait_ready(1)
    assert notes(cluster, 1) == [(1, "frost"), (2, "hail")]
    with cluster.connect(1) as connection:
        connection.execute("UPDATE observations SET note = 'sleet' WHERE id = 1")
    cluster.kill(1)
    cluster.start(1)
    cluster.wait_ready(1)
    assert notes(cluster, 1) == [(1, "sleet"), (2, "hail")], "that exchange is over, and comes no second time"
    with cluster.connect(0) as connection:
        connection.execute("GATHER observations FROM 1")
    assert notes(cluster, 0) == [(1, "sleet"), (2, "hail")]


def test_a_target_that_is_killed_while_a_scatter_is_given_up_takes_nothing(dying_nodes: DyingNodes) -> None:
    cluster = dying_nodes
    cluster.start_all(TAKING)
    with cluster.connect(2) as connection:
        connection.execute("INSERT INTO observations VALUES (1, 1, 'fog')")
    with cluster.connect(0) as connection:
        connection.execute("INSERT INTO observations VALUES (1, 1, 'frost')")
        died = cluster.let_die(1)
        while died.poll() is None:
            with pytest.raises(exdbsql.ConflictError):
                connection.execute("SCATTER observations TO ALL")
            with suppress(subprocess.TimeoutExpired):  # it lives where the other refused before this one had the rows
                died.wait(10)
    cluster.come_back(1)
    cluster.wait_ready(1)
    assert notes(cluster, 1) == []

    def insert() -> bool:
        with cluster.connect(1) as connection:
            connection.execute("INSERT INTO observations VALUES (1, 1, 'dew')")
        return True

    cluster.wait_for(1, insert)  # the key is free as soon as the log says that no commit will come
    assert notes(cluster, 1) == [(1, "dew")]
