"""Released nodes apply the seed rows that a current node proposes."""

import pytest
from released import MixedCluster

import loopback

DDL = "CREATE TABLE t (id serial PRIMARY KEY, at timestamptz DEFAULT now());"


@pytest.mark.slow
def test_a_released_leader_commits_the_seed_rows_of_a_follower(tmp_path):
    cluster = MixedCluster(tmp_path)
    cluster.initialize(loopback.free_ports(6).start, DDL, is_disk=True)
    (tmp_path / "seeded.sql").write_text(f"{DDL} INSERT INTO t DEFAULT VALUES;")
    config = tmp_path / "node1.toml"
    config.write_text(config.read_text().replace("schema.sql", "seeded.sql"))
    cluster.upgraded = {1}
    try:
        for node in range(3):
            cluster.start(node)
        cluster.wait_ready(1)
        with cluster.connect(0) as old, cluster.connect(1) as new:
            (seeded,) = new.cursor().execute("SELECT * FROM t").fetchall()
            assert old.cursor().execute("SELECT nextval('t_id_seq')").fetchall() == [(2,)]
            assert old.cursor().execute("SELECT * FROM t").fetchall() == [seeded]
    finally:
        cluster.stop()
