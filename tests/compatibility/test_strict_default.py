"""A start-up schema now creates strict tables. Those that it has created in the latest release stay as they are."""

import pytest
import released

SCHEMA = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, n int);"


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [False, True])
def test_an_upgraded_node_keeps_the_setting_and_lists_a_merge(tmp_path, is_disk):
    with released.running(tmp_path, SCHEMA, is_disk=is_disk) as cluster:
        cluster.upgrade(0)
        for node in (0, 1):
            cluster.query(node, "INSERT INTO t VALUES (1, 9)")
        assert cluster.query(0, "GATHER t FROM 1", "SELECT rule FROM exdb_conflicts") == [("merge",)]
        assert "strict_conflicts = false" in cluster.query(0, "SHOW CREATE TABLE t")[0][1]
        assert "has overruled 1 concurrent change" in cluster.log(0, 0)
