"""During a rolling upgrade, ordered sessions count in order under a leader of either version."""

import pytest
import released

from waiting import eventually

INSERT = "INSERT INTO c DEFAULT VALUES RETURNING id"


@pytest.mark.slow
def test_sequences_during_a_rolling_upgrade(tmp_path):
    def insert(node, sql=INSERT):
        with cluster.connect_consistent(node) as con:
            con.execute("SET sequence_allocation = ordered")
            con.execute("SET row_locks = wait")
            return con.execute(sql).fetchone()[0]

    with released.running(tmp_path, "CREATE TABLE c (id serial PRIMARY KEY);", upgraded=(1, 2)) as cluster:
        cluster.pin_leader(0)
        assert [insert(node) for node in (1, 2, 1, 0)] == [1, 2, 3, 4]
        assert insert(1, "INSERT INTO c SELECT FROM generate_series(1, 3) RETURNING id") == 5
        cluster.pin_leader(1)
        first = insert(1)
        assert first > 7
        assert [insert(node) - first for node in (2, 0, 1)] == [1, 2, 3]
        with cluster.connect_consistent(0) as con:
            con.execute("SELECT setval('c_id_seq', 500)")
        assert [insert(node) for node in (2, 1)] == [501, 502]
        assert not any("unknown kind" in cluster.log(node, 1000) for node in range(3))


@pytest.mark.slow
def test_ranges_begin_when_the_upgrade_is_activated(tmp_path):
    def insert(node):
        with cluster.connect_consistent(node) as con:
            return con.execute(INSERT).fetchone()[0]

    schema = "CREATE DISTRIBUTED TABLE c (id serial PRIMARY KEY);"
    with released.running(tmp_path, schema, is_disk=True, upgraded=(1, 2), commit=released.LEVEL_2_COMMIT) as cluster:
        assert [insert(node) for node in (1, 0, 2)] == [1, 33, 65]
        cluster.upgrade(0)
        assert [insert(node) for node in (1, 0, 2)] == [2, 97, 66]
        with cluster.connect_consistent(0) as con:
            con.execute("ALTER CLUSTER UPGRADE")
        eventually(lambda: insert(1) > 10**7 and insert(2) > 10**7, "the nodes have ranges")
        assert sorted(insert(node) // 10**7 for node in range(3)) == [0, 1, 2]
