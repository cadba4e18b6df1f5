"""Reads are current at every stage of a rolling upgrade."""

import psycopg
import pytest
import released


@pytest.mark.slow
def test_current_reads_during_a_rolling_upgrade(tmp_path):
    with released.running(tmp_path, "CREATE TABLE c (n integer);", upgraded={2}) as cluster:
        count = 0
        for next_node in (0, 1, None):
            with psycopg.connect(f"postgresql://exdb@{cluster.address(2)}/exdb", autocommit=True) as reader:
                for node in (0, 1):
                    with cluster.connect(node) as writer:
                        for _ in range(20):
                            writer.execute("INSERT INTO c VALUES (1)")
                            count += 1
                            assert reader.execute("SELECT count(*) FROM c").fetchall() == [(count,)]
            assert not any("unknown kind" in cluster.log(node, 1000) for node in range(3))
            if next_node is not None:
                cluster.upgrade(next_node)
