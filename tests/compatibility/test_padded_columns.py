"""A bpchar[] column keeps its padding from feature level 4 on."""

import pytest
import released

import loopback


@pytest.mark.slow
def test_padding_is_kept_after_the_upgrade_and_a_crash(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit, cluster.upgraded = released.LEVEL_3_COMMIT, {0}
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE t (c char(2));", is_disk=True)

    def run(node, *statements):
        with cluster.connect(node) as con:
            for statement in statements:
                cursor = con.execute(statement)
            return [list(row[0]) for row in cursor] if cursor.description else None

    try:
        cluster.start_all()
        run(0, "INSERT INTO t VALUES ('a')", "CREATE TABLE trimmed AS SELECT array_agg(c) FROM t")
        assert run(2, "TABLE trimmed") == [["a"]]
        cluster.upgrade(1)
        cluster.upgrade(2)
        run(1, "ALTER CLUSTER UPGRADE", "CREATE TABLE padded AS SELECT array_agg(c) AS a FROM t")
        run(0, "ALTER TABLE padded ADD UNIQUE (a)")
        cluster.kill(2)
        cluster.start(2)
        cluster.wait_ready(2)
        run(2, """INSERT INTO padded VALUES ('{a}'), ('{"long "}') ON CONFLICT DO NOTHING""")
        assert run(0, "TABLE padded ORDER BY a") == [["a "], ["long "]]
    finally:
        cluster.stop()
