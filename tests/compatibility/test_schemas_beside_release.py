"""Schemas and databases wait for the last upgrade, and are then available on every node."""

import pytest
import released

import exdbsql
import loopback
from exdbsql.shell.connection.switching import open_link
from exdbsql.shell.connection.targets import link_to
from waiting import eventually


@pytest.mark.soak
def test_databases_after_a_rolling_upgrade(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE c (id integer PRIMARY KEY);", False)
    cluster.upgraded |= {0, 1}
    links = [link_to(cluster.address(0))]

    def accepts(sql):
        try:
            links[0].execute(sql)
        except exdbsql.NotSupportedError:
            return False
        return True

    try:
        cluster.start_all()
        assert not any(map(accepts, ["CREATE SCHEMA s", "CREATE DATABASE d", "DROP SCHEMA public CASCADE"]))
        assert accepts("CREATE VIEW public.v AS SELECT * FROM exdb.public.c")
        cluster.upgraded |= {2}
        assert cluster.terminate(2) == 0
        cluster.start(2)
        cluster.wait_ready(2)
        links[0].execute("SET synchronous_commit = 'all'")
        eventually(lambda: accepts("CREATE DATABASE d"))
        links[0].execute("INSERT INTO c VALUES (1)")
        for argument in ('"d"', "2"):
            links.append(open_link(links[-1], argument, link_to, read_only=False))
        assert links[-1].description == ("d", 2)
    finally:
        for link in links:
            link.close()
        cluster.stop()
