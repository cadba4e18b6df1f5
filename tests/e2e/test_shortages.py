"""Node processes outlast full disks and a lack of file descriptors."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import psycopg
import pytest
from psycopg.errors import DiskFull
from sick_nodes import NODES, SickCluster, missing

from waiting import eventually

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.rocksdb, pytest.mark.timeout(300)]
MEGABYTES, ROW = 24, 100_000
TABLES = ("memory", "disk")


class SmallCluster(SickCluster):
    def configure(self):
        super().configure()
        for path in self.folder.glob("node*.toml"):
            path.write_text(path.read_text().replace("[database]\n", '[database]\ndisk_cache = "4MB"\n'))


@pytest.fixture
def cluster(tmp_path):
    with SmallCluster(tmp_path / "cluster", disk_megabytes=MEGABYTES, sync_s=0) as cluster:
        for name in TABLES:
            cluster.sql(0, f"CREATE TABLE {name} (id serial PRIMARY KEY, body bytea) WITH (storage = {name})")
        yield cluster
        print(*(cluster.log(node)[-3000:] for node in NODES), sep="\n")
        assert all(map(cluster.is_running, NODES))


def insert(cluster, node, table, rows=1):
    """Return the number of rows that were accepted before the first 53100."""
    done = 0
    with suppress(DiskFull), cluster.connect(node) as connection:
        while done < rows:
            done += connection.execute(f"INSERT INTO {table} (body) VALUES (%b)", [os.urandom(ROW)]).rowcount
    return done


def soon(condition):
    def holds():
        with suppress(psycopg.OperationalError):
            return condition()

    eventually(holds, deadline_s=60)


def expect_rows(cluster, table, rows):
    soon(lambda: all(cluster.sql(node, f"SELECT count(*) FROM {table}") == [(rows,)] for node in NODES))


def expect_room(cluster, table):
    for node in NODES:
        soon(lambda node=node: insert(cluster, node, table))
    cluster.wait_healthy()


def is_each_shortage_known(cluster):
    """Whether all nodes have heard of each node that refuses a write to its table `own`."""
    for node in NODES:
        try:
            cluster.sql(node, "INSERT INTO own VALUES (1)")
        except DiskFull:
            if any(cluster.status(other)["members"][node]["health"] != "full" for other in NODES):
                return False
    return True


@pytest.mark.slow
def test_equal_disks_fill_together(cluster):
    for table in TABLES:
        with ThreadPoolExecutor(6) as pool:
            rows = sum(pool.map(lambda node, table=table: insert(cluster, node, table, 1000), [*NODES] * 2))
        assert 40 < rows < 250
        expect_rows(cluster, table, rows)
        cluster.sql(1, f"TRUNCATE {table}")
        soon(lambda: all(shutil.disk_usage(disk.files).used < 6 << 20 for disk in cluster.disks))
        expect_room(cluster, table)


@pytest.mark.slow
@pytest.mark.parametrize("table", TABLES)
def test_nearly_equal_disks_fill_one_after_another(cluster, table):
    for node, megabytes in ((0, 5), (1, 1)):
        (cluster.disks[node].files / "other").write_bytes(bytes(megabytes << 20))
    cluster.sql(0, "CREATE LOCAL TABLE own (n int)")
    rows = 0
    while more := sum(insert(cluster, node, table, 2) for node in (2, 1)):
        rows += more
        # The margin of so small a disk holds few commits, so each shortage must become known before the next ones.
        expect_rows(cluster, table, rows)
        soon(lambda: is_each_shortage_known(cluster))
    assert rows > 40
    expect_rows(cluster, table, rows)
    cluster.sql(2, f"TRUNCATE {table}")
    expect_room(cluster, table)


@pytest.mark.slow
def test_another_program_fills_all_disks_and_the_nodes_restart(cluster):
    assert (insert(cluster, 0, "memory", 10), insert(cluster, 0, "disk", 60)) == (10, 60)
    expect_rows(cluster, "disk", 60)
    for node in NODES:
        cluster.kill(node)
        cluster.disks[node].fill()
    for node in NODES:
        cluster.start(node)
    expect_rows(cluster, "disk", 60)
    for disk in cluster.disks:
        disk.fill()
    cluster.sql(2, "DROP TABLE disk")
    expect_room(cluster, "memory")
    expect_rows(cluster, "memory", 13)


@pytest.mark.slow
@pytest.mark.parametrize("table", TABLES)
def test_one_full_node_waits_and_resumes(cluster, table):
    """Each table has its own cluster. The space of a dropped table could otherwise hold the new rows."""
    victim = (cluster.leader() + (table == "disk")) % 3
    with cluster.fault("full disk", victim):
        assert insert(cluster, (victim + 1) % 3, table, 45) == 45
        soon(lambda: not cluster.is_ready(victim))
        assert cluster.is_running(victim)
        if table == "memory":
            assert "waits until it can write" in cluster.log(victim)
            cluster.processes[victim].terminate()
            cluster.processes[victim].wait(30)
            cluster.start(victim)
            soon(lambda: cluster.log(victim).count("is full") > 1)
    cluster.wait_healthy()
    expect_rows(cluster, table, 45)


@pytest.mark.slow
def test_a_node_with_room_refuses_writes_that_need_full_nodes(cluster):
    cluster.sql(2, "CREATE LOCAL TABLE own (body bytea)")
    with cluster.fault("full disk", 0), cluster.fault("full disk", 1):
        soon(lambda: str(cluster.status(2)).count("'full'") >= 2)
        soon(lambda: not insert(cluster, 2, "memory"))
        assert [insert(cluster, node, "own") for node in NODES] == [0, 0, 1]
        cluster.sql(2, "DROP TABLE disk")
    expect_room(cluster, "memory")


@pytest.mark.slow
def test_file_descriptors_run_out(cluster):
    """The first round meets the opening of the table files and of modules. The second meets their flushes."""
    victim, other = (cluster.leader() + 1) % 3, cluster.leader()
    for rows in (25, 50):
        with cluster.fault("no file descriptors", victim):
            with pytest.raises(psycopg.OperationalError):
                cluster.connect(victim, connect_timeout=2)
            assert not cluster.is_ready(victim)
            assert insert(cluster, other, "disk", 25) == 25
            cluster.sql(other, f"CREATE TABLE t{rows} AS SELECT int4range(1, 2), 'a'::tsvector")
        cluster.wait_healthy()
        expect_rows(cluster, "disk", rows)
    expect_room(cluster, "disk")
    assert "out of system resource" not in cluster.log(victim)
    assert len(cluster.digests("disk")) == 1


@pytest.mark.slow
def test_an_entry_waits_for_the_file_of_a_time_zone(cluster):
    """The first index loads the modules, so that only the zone is missing for the second."""
    change = "CREATE INDEX ON {} ((at AT TIME ZONE place))"
    victim, other = (cluster.leader() + 1) % 3, cluster.leader()
    for table, place in (("first", "Europe/Paris"), ("second", "Asia/Kathmandu")):
        cluster.sql(victim, f"CREATE LOCAL TABLE {table} (at timestamptz, place text) WITH (storage = memory)")
        cluster.sql(victim, f"INSERT INTO {table} VALUES ('2020-01-01 00:00Z', %s)", [place])
    cluster.sql(other, change.format("first"))
    assert cluster.sql(victim, "SELECT count(*) FROM first") == [(1,)]
    with cluster.fault("no file descriptors", victim):
        cluster.sql(other, change.format("second"))
        soon(lambda: cluster.status(other)["members"][victim]["health"] == "stalled")
    cluster.wait_healthy()
    query = "SELECT place FROM second WHERE (at AT TIME ZONE place) = '2020-01-01 05:45'"
    assert cluster.sql(victim, query) == [("Asia/Kathmandu",)]
    assert "its expression fails" not in cluster.log(victim)
