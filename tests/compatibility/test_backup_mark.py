"""A backup of all nodes activates no feature level, so the release must be able to replay its log entry."""

import pytest
import released

import loopback
from exdbsql.daemon.initialize import SAMPLE_SCHEMA
from waiting import eventually


@pytest.mark.slow
def test_a_node_can_be_downgraded_after_a_backup_of_all_nodes(tmp_path):
    cluster = released.MixedCluster(tmp_path / "cluster")
    cluster.initialize(loopback.free_ports(6).start, SAMPLE_SCHEMA, is_disk=True)
    cluster.upgraded = {0, 2}
    try:
        cluster.start_all()
        cluster.upgrade(1)
        with cluster.connect(0) as con:
            eventually(lambda: len(con.active_nodes()) == 3)
            assert con.backup(tmp_path / "b", all_nodes=True).nodes == (0, 1, 2)
            con.execute("INSERT INTO sites VALUES (1, 'a', 'DE')")
        cluster.kill(1)
        cluster.upgraded = {0, 2}
        cluster.start(1)
        cluster.wait_ready(1)
        with cluster.connect(1) as con:
            con.execute("INSERT INTO sites VALUES (2, 'b', 'DE')")
            assert con.execute("SELECT count(*) FROM sites").fetchone() == (2,)
    finally:
        cluster.stop()
    assert "is intact" in released.run(released.CLI, "verify", tmp_path / "b", commit=cluster.commit)
