"""The statements that place the leader, during a rolling upgrade."""

import pytest
import released

import exdbsql as exdb
from waiting import eventually


@pytest.mark.slow
def test_transfers_work_at_once_and_a_preference_needs_all_members(tmp_path):
    def shown(name):
        return dict(con.execute("SHOW CLUSTER").fetchall()).get(name)

    with released.running(tmp_path, "", upgraded=(1, 2)) as cluster, cluster.connect(1) as con:
        eventually(lambda: all(row[3].startswith("active") for row in con.execute("SHOW NODES")))
        con.execute("ALTER CLUSTER TRANSFER LEADERSHIP TO NODE 0")
        with pytest.raises(exdb.NotSupportedError, match="the leader, node 0, runs an older version"):
            con.execute("ALTER CLUSTER TRANSFER LEADERSHIP TO NODE 1")
        with pytest.raises(exdb.NotSupportedError, match="requires feature level 5"):
            con.execute("ALTER CLUSTER PREFER LEADER 1")
        con.execute("ALTER CLUSTER PREFER LEADER NONE")
        assert cluster.terminate(0) == 0
        eventually(lambda: shown("leader") in ("1", "2") and shown("state") == "ready")
        cluster.start(0)
        cluster.wait_ready(0)
        con.execute("ALTER CLUSTER TRANSFER LEADERSHIP TO NODE 2")
        assert shown("leader") == "2"
        assert not any("unknown" in cluster.log(node, 1000) for node in range(3))
        cluster.upgrade(0)
        con.execute("ALTER CLUSTER PREFER LEADER 0")
        eventually(lambda: shown("leader") == "0")
