"""Debezium misses no change of three durable nodes. DEBEZIUM_SEED and DEBEZIUM_ROUNDS select other restarts."""

import os
import random
import socket
from collections import Counter
from contextlib import ExitStack, contextmanager

import pytest
import released

import loopback
from local_cluster import LocalCluster

from .connector import Connector
from .workload import BULK_ROWS, BULK_UPDATES, PURCHASE, SCHEMA, TRANSFER, change_of, committed_changes, pgbench

SEED, ROUNDS = int(os.environ.get("DEBEZIUM_SEED", "1")), int(os.environ.get("DEBEZIUM_ROUNDS", "2"))
NODES = range(3)
FREQUENT_OFFSETS = "offset.flush.interval.ms=0"
"""By default, a killed engine has stored no offset in its first minute."""

pytestmark = pytest.mark.timeout(900 * ROUNDS)


class Cluster(released.MixedCluster):
    start = LocalCluster.start  # Forked nodes would share their hash seed, and so the order of their sets.


class Scenario:
    """A cluster and the connector that follows it."""

    def __init__(self, cluster, connector):
        self.cluster, self.connector, self.random = cluster, connector, random.Random(SEED)

    def query(self, text):
        with self.cluster.connect_consistent(self.random.choice(NODES)) as connection:
            cursor = connection.execute(text)
            return cursor.fetchall() if cursor.description else None

    def leader(self):
        def leaders():
            found[:] = [row[0] for row in self.query("SHOW NODES") if "leader" in row]
            return found

        found = []
        self.cluster.wait_for(0, leaders)
        return found[0]

    def follow(self, node, *properties):
        """Start the connector."""
        self.connector.start(self.cluster, node, *properties)
        self.catch_up()

    def catch_up(self):
        [(key,)] = self.query("INSERT INTO marker DEFAULT VALUES RETURNING id")
        self.connector.wait_for(lambda event: change_of(event) == ("marker", key, 0))

    def enter_large_transaction(self):
        """Return when the connector has delivered a part of a bulk update."""
        (version,), *_ = self.query(f"{self.random.choice(BULK_UPDATES)} RETURNING version")
        count = self.random.randrange(1, BULK_ROWS // 2)
        self.connector.wait_for(lambda event: change_of(event)[::2] == ("bulk", version), count)

    def restart_all_at_random(self):
        """Stop and kill both the connector and the leader. The connector reconnects to a restarted node by itself."""
        cluster, connector = self.cluster, self.connector
        for end in self.random.sample([connector.stop, connector.kill, cluster.terminate, cluster.kill], 4):
            leader = self.leader()
            if self.random.random() < 0.8:
                self.enter_large_transaction()
            if end in (connector.stop, connector.kill):
                end()
                self.follow(self.random.choice([leader, *NODES]), *self.random.choice([(), (FREQUENT_OFFSETS,)]))
            else:
                end(leader)
                cluster.start(leader)
                for node in NODES:
                    cluster.wait_ready(node)
                self.catch_up()

    def missed(self, *busy_tables):
        """Count the undelivered changes by table, after the writers have ended."""
        self.catch_up()
        with self.cluster.connect_consistent(0) as connection:
            committed = committed_changes(connection)
        delivered = set(map(change_of, self.connector.events))
        counts = Counter(table for table, _, _ in committed)
        print(f"{len(self.connector.events)} events for {len(committed)} changes: {dict(counts)}")
        assert all(counts[table] for table in busy_tables), "pgbench has failed"
        assert not {one for one in delivered - committed if one[0] != "attempt" and one[::2] != ("bulk", "delete")}
        return Counter(table for table, _, _ in committed - delivered)


@contextmanager
def following(folder, upgraded):
    """Yield a scenario whose connector has taken its snapshot. Each node stores its tables in another way."""
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "run make test-debezium"
    cluster, connector = Cluster(folder / "cluster"), Connector(folder)
    cluster.upgraded = frozenset(upgraded)
    cluster.initialize(loopback.free_ports(6).start, SCHEMA, is_disk=True)
    for node, storage in enumerate(("memory", "disk", "auto")):
        path = cluster.folder / f"node{node}.toml"
        path.write_text(path.read_text().replace("[database]\n", f'[database]\nstorage = "{storage}"\n'))
    with cluster, ExitStack() as stack:
        stack.callback(connector.kill)
        scenario = Scenario(cluster, connector)
        scenario.follow(scenario.leader(), FREQUENT_OFFSETS)  # A second snapshot would skip versions.
        scenario.catch_up()
        yield scenario


def test_restarts_of_the_connector_and_the_leaders(tmp_path):
    with following(tmp_path, upgraded=NODES) as scenario:
        with pgbench(scenario.cluster, TRANSFER), pgbench(scenario.cluster, PURCHASE):
            for _ in range(ROUNDS):
                scenario.restart_all_at_random()
        assert not scenario.missed("history", "purchase")


@pytest.mark.parametrize("pauses", [False, True], ids=["running", "stopped"])
def test_a_rolling_upgrade_and_the_activation(tmp_path, pauses):
    """Only upgraded nodes resume the stream. The first offset lies inside a transaction that the release has sent."""
    with following(tmp_path, upgraded=()) as scenario:
        with pgbench(scenario.cluster, TRANSFER):
            for step, node in enumerate(scenario.random.sample(NODES, 3)):
                if step == 0 or not pauses:
                    scenario.enter_large_transaction()
                    scenario.connector.stop()
                scenario.cluster.upgrade(node)
                if not pauses:
                    scenario.follow(node)
            assert scenario.cluster.status(node)["cluster"]["feature_level"] == 5
            scenario.query("ALTER CLUSTER UPGRADE")
            with pgbench(scenario.cluster, PURCHASE):
                if pauses:
                    scenario.follow(node)
                scenario.restart_all_at_random()
        assert not scenario.missed("history", "purchase")
