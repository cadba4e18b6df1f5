"""A cluster of released nodes gets a secret during a rolling upgrade."""

import re

import pytest
from released import MixedCluster

import loopback


@pytest.mark.slow
def test_a_secret_is_introduced_beside_released_nodes(tmp_path):
    cluster = MixedCluster(tmp_path)
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE t (node integer);", is_disk=True)
    for path in tmp_path.glob("node*.toml"):
        path.write_text(re.sub(r"(?m)^secret.*\n", "", path.read_text()))
    optional = "secret_required = false\n"
    try:
        cluster.start_all()
        for old, new in (("[cluster]\n", f'[cluster]\nsecret = "{"s" * 16}"\n{optional}'), (optional, "")):
            for node in range(3):
                path = tmp_path / f"node{node}.toml"
                path.write_text(path.read_text().replace(old, new))
                cluster.upgrade(node)
                with cluster.connect(node) as con:
                    con.execute(f"INSERT INTO t VALUES ({node})")
        with cluster.connect(2) as con:
            assert con.execute("SELECT count(*) FROM t").fetchall() == [(6,)]
        assert "secret_required is false" in cluster.log(2, lines=1000)
    finally:
        cluster.stop()
