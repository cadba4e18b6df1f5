"""A served leader that is far from the other nodes hands over to a client's side."""

import time

import pytest
from sick_nodes.links import Links

from local_cluster import LocalCluster
from loopback import free_ports
from waiting import eventually

FAR, ONE_WAY_S = 2, 0.03


class FarLinks(Links):
    def _wait(self, ends, size):
        if FAR in ends:
            time.sleep(ONE_WAY_S)


@pytest.mark.slow
def test_one_client_brings_the_leader_near_and_a_preference_takes_it_away(tmp_path):
    def update_and_ask():
        updates.append(con.execute("UPDATE t SET v = v + 1").rowcount)
        return int(dict(con.execute("SHOW CLUSTER").fetchall())["leader"].replace("none known", "-1"))

    cluster, updates = LocalCluster.create(tmp_path, is_disk=False, schema="CREATE TABLE t (v int);"), []
    links = FarLinks(cluster.processes)
    listening = free_ports(3)
    for node, port in enumerate(listening):
        advertised = cluster.config(node)["cluster"]["nodes"][node]["addr"]
        links.forward(int(advertised.rpartition(":")[2]), node, port)
        path = tmp_path / f"node{node}.toml"
        path.write_text(path.read_text().replace("[cluster]\n", f'[cluster]\nlisten = "127.0.0.1:{port}"\n'))
    try:
        with cluster, cluster.connect(0) as con:
            con.execute("INSERT INTO t VALUES (0)")
            con.execute(f"ALTER CLUSTER PREFER LEADER {FAR}")
            eventually(lambda: update_and_ask() == FAR, "the preferred node leads")
            con.execute("ALTER CLUSTER PREFER LEADER NONE")
            eventually(lambda: update_and_ask() in (0, 1), "a near node leads")
            assert con.execute("SELECT v FROM t").fetchall() == [(len(updates),)]
    finally:
        links.close()
