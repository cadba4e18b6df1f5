"""Healthy nodes do not wait for a sick one. Each fault lasts until the checks have passed, so none needs a clock."""

import os
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection

import psycopg
import pytest
from long_runs import soak
from sick_nodes import NODES, SickCluster, missing

from waiting import eventually

pytestmark = [pytest.mark.rocksdb, pytest.mark.timeout(240)]

SCHEMA = """
    CREATE TABLE counter AS SELECT 0 AS n;
    CREATE TABLE event (id serial PRIMARY KEY, body bytea) WITH (storage = disk);
    CREATE TABLE wide AS SELECT n AS a FROM generate_series(1, 20000) n;
    CREATE TABLE stored (a int PRIMARY KEY, b bigserial UNIQUE) WITH (storage = disk);
    INSERT INTO stored SELECT generate_series(1, 200)"""
INSERT = "INSERT INTO event DEFAULT VALUES"


@pytest.fixture
def cluster(tmp_path, request):
    if reason := missing():
        pytest.skip(reason)
    with SickCluster(tmp_path / "cluster", **getattr(request, "param", {})) as running:
        running.sql(0, SCHEMA)
        assert len(running.digests("stored")) == 1
        running.wait_healthy()
        yield running
        for node in NODES:
            print(f"node {node}:\n{running.log(node)}")


def sick_and_healthy(cluster, role):
    sick = (cluster.leader() + (role == "follower")) % len(NODES)
    return sick, (sick + 1) % len(NODES)


def writable_node(cluster, *nodes):
    with cluster.connect(*nodes, target_session_attrs="read-write", connect_timeout=5) as connection:
        return cluster.client_ports.index(connection.info.port)


def metrics(cluster, node):
    with closing(HTTPConnection("127.0.0.1", cluster.http_ports[node], 30)) as scraper:
        scraper.request("GET", "/metrics")
        return scraper.getresponse().read()


def migrate(cluster, node):
    """All healthy nodes prepare these changes before they commit."""
    cluster.sql(node, "CREATE INDEX ON wide (a)")
    cluster.sql(node, "ALTER TABLE stored ADD c int DEFAULT 7")
    cluster.sql(node, "INSERT INTO wide VALUES (0); INSERT INTO stored VALUES (0)")


def check_clients_avoid(cluster, sick, healthy):
    eventually(lambda: not cluster.is_ready(sick))
    eventually(lambda: writable_node(cluster, sick, healthy) == healthy)
    cluster.wait_healthy(set(NODES) - {sick})


def check_return(cluster, sick, healthy):
    cluster.wait_healthy()
    eventually(lambda: writable_node(cluster, sick, healthy) == sick)
    assert cluster.sql(sick, "UPDATE stored SET c = c + 1 WHERE a = 0 RETURNING c") == [(8,)]
    for table in ("counter", "event", "wide", "stored"):
        assert len(cluster.digests(table)) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "role", "cluster"),
    [
        ("hung disk", "leader", {}),
        ("hung disk", "follower", {}),
        soak("hung disk", "leader", {"sync_s": 0}),
        soak("hung disk", "follower", {"sync_s": 0}),
        *(soak(fault, role, {}) for fault in ("pause", "network cut") for role in ("leader", "follower")),
    ],
    indirect=["cluster"],
    ids=str,
)
def test_a_node_without_progress_counts_as_lost(cluster, fault, role):
    sick, healthy = sick_and_healthy(cluster, role)
    with closing(cluster.connect(sick, autocommit=False)) as holder:
        holder.execute("SELECT pg_advisory_lock(1), count(*) FROM stored")
        (xid,) = holder.execute("UPDATE counter SET n = n + 100 RETURNING pg_current_xact_id()::text").fetchone()

        def has_xmin_passed():
            return cluster.sql(healthy, "SELECT pg_snapshot_xmin(pg_current_snapshot()) > %s::xid8", [xid])[0][0]

        assert not has_xmin_passed()
        with cluster.fault(fault, sick):
            cluster.sql(healthy, INSERT)
            assert cluster.sql(healthy, "UPDATE counter SET n = n + 1 RETURNING n") == [(1,)]
            assert cluster.leader(healthy) != sick
            cluster.sql(healthy, "SELECT pg_advisory_xact_lock(1)")
            migrate(cluster, healthy)
            eventually(has_xmin_passed)
            check_clients_avoid(cluster, sick, healthy)
            if fault == "hung disk":
                with pytest.raises(psycopg.OperationalError, match="is stalled|closed the connection"):
                    cluster.sql(sick, "SELECT n FROM counter")
                assert b'exdbsql_health{state="stalled"} 1.0' in metrics(cluster, sick)
                assert ("can write to replicated tables", "no") in cluster.sql(sick, "SHOW CLUSTER")
        with pytest.raises(psycopg.OperationalError):
            holder.commit()
    check_return(cluster, sick, healthy)
    assert cluster.sql(sick, "SELECT n, (SELECT count(*) FROM event) FROM counter") == [(1, 1)]
    if fault == "hung disk":
        eventually(lambda: f"node {sick} is healthy" in cluster.log(sick))


@pytest.mark.soak
def test_a_commit_on_a_hung_node_loses_its_connection(cluster):
    sick, _ = sick_and_healthy(cluster, "follower")
    with closing(cluster.connect(sick, autocommit=False)) as writer:
        writer.execute("UPDATE counter SET n = 1")
        with cluster.fault("hung disk", sick), pytest.raises(psycopg.OperationalError, match="closed the connection"):
            writer.commit()
    cluster.wait_healthy()
    assert len(cluster.digests("counter")) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("absence", "megabytes"), [("kill", 20), soak("kill", 80), soak("network cut", 20)])
def test_nobody_waits_for_a_node_that_catches_up(cluster, absence, megabytes):
    sick, healthy = sick_and_healthy(cluster, "follower")
    with cluster.fault(absence, sick), cluster.connect(healthy) as connection:
        for _ in range(8 * megabytes):
            connection.execute("INSERT INTO event (body) VALUES (%b)", [os.urandom(125_000)])
    cluster.links.rates[sick] = 80_000  # too slow to catch up before the test's timeout

    def is_receiving():
        with suppress(psycopg.OperationalError):
            return dict(cluster.sql(sick, "SHOW CLUSTER"))["leader"].isdigit()

    eventually(is_receiving, deadline_s=90)
    migrate(cluster, healthy)
    check_clients_avoid(cluster, sick, healthy)
    with pytest.raises(psycopg.errors.CannotConnectNow):
        cluster.sql(sick, "SELECT count(*) FROM event")
    del cluster.links.rates[sick]
    check_return(cluster, sick, healthy)


@pytest.mark.soak
def test_a_leader_whose_entries_do_not_arrive_resigns(cluster):
    sick, healthy = sick_and_healthy(cluster, "leader")
    cluster.links.rates[sick] = 20_000
    with closing(cluster.connect(sick)) as writer:
        writer.pgconn.send_query(b"INSERT INTO event (body) VALUES ('%b')" % os.urandom(400_000).hex().encode())
        eventually(lambda: not writer.pgconn.flush() and cluster.leader(healthy) != sick)
        migrate(cluster, healthy)
    del cluster.links.rates[sick]
    check_return(cluster, sick, healthy)


@pytest.mark.slow
@pytest.mark.parametrize("role", ["leader", soak("follower")])
def test_a_node_with_the_only_slow_disk_is_left_out(cluster, role):
    sick, healthy = sick_and_healthy(cluster, role)

    def is_left_out():
        cluster.sql(healthy, INSERT)
        return cluster.leader(healthy) != sick and not cluster.is_ready(sick)

    with cluster.fault("slow syncs", sick):
        eventually(is_left_out, deadline_s=90)
        migrate(cluster, healthy)
    check_return(cluster, sick, healthy)


@pytest.mark.slow
@pytest.mark.parametrize("restarted", ["leader", soak("all"), soak("none")])
def test_nodes_whose_disks_are_all_slow_keep_one_leader(cluster, restarted):
    victims = {"leader": [cluster.leader()], "all": NODES, "none": []}[restarted]
    with ExitStack() as faults:
        for node in NODES:
            faults.enter_context(cluster.fault("slow syncs", node))
        for node in victims:
            cluster.kill(node)
            cluster.start(node)
        cluster.wait_healthy()
        term = cluster.status(0)["term"]
        for node in NODES:
            assert cluster.sql(node, "UPDATE counter SET n = n + 1 RETURNING n") == [(node + 1,)]
        assert {cluster.status(node)["term"] for node in NODES} == {term}
        cluster.wait_healthy()
