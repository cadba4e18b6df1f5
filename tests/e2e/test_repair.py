"""Served nodes repair flipped bits while a client commits."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from threading import Event

import psycopg
import pytest
from sick_nodes.cluster import SickCluster
from sick_nodes.machines import TIMEOUT_S, missing

from waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.timeout(400), pytest.mark.skipif(bool(missing()), reason=missing())]


def write(cluster, node, done, acknowledged):
    numbers = count()
    while not done.is_set():
        with suppress(psycopg.OperationalError), cluster.connect(node) as con:
            while not done.wait(0.01):
                with con.transaction():
                    con.execute("INSERT INTO receipt VALUES (%s)", [number := next(numbers)])
                    con.execute("UPDATE archive SET body = md5(body) WHERE id = %s", [number * 97 % 30000])
                acknowledged.add((number,))


def test_a_table_file_of_the_leader_and_then_its_log(tmp_path):
    done, acknowledged = Event(), set()
    with SickCluster(tmp_path) as cluster, ThreadPoolExecutor() as pool:
        cluster.create_table_files()
        cluster.sql(0, "CREATE TABLE receipt (id integer PRIMARY KEY)")
        victim = cluster.leader()
        writer = pool.submit(write, cluster, (victim + 1) % 3, done, acknowledged)

        def wait_repaired(times):
            eventually(lambda: cluster.log(victim).count("is repaired") == times, deadline_s=TIMEOUT_S)
            cluster.wait_healthy()
            before = len(acknowledged)
            eventually(lambda: len(acknowledged) > before + 50, deadline_s=TIMEOUT_S)

        try:
            cluster.disks[victim].flip_bit(cluster.TABLE_FILES)
            wait_repaired(1)
            with cluster.fault("kill", victim):
                cluster.disks[victim].flip_bit("node-*/*.wal")
            wait_repaired(2)
        finally:
            done.set()
        writer.result()
        assert acknowledged <= set(cluster.sql(victim, "SELECT id FROM receipt"))
        assert len(cluster.digests("archive")) == len(cluster.digests("receipt")) == 1
