"""Large exchanges between current and released nodes, and their data directories."""

import pytest
import released
from long_runs import soak

import exdbsql
import loopback

SCHEMA = "CREATE DISTRIBUTED TABLE x (node integer, n integer, v numeric, PRIMARY KEY (node, n));"
ROWS = 5000


@pytest.mark.slow
@pytest.mark.parametrize(
    "commit", [released.LEVEL_2_COMMIT, soak(released.LEVEL_3_COMMIT), soak(released.LEVEL_4_COMMIT)]
)
def test_rows_travel_in_both_directions_and_survive_upgrade_crash_and_downgrade(tmp_path, commit):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit = commit
    cluster.initialize(loopback.free_ports(6).start, SCHEMA, is_disk=True)
    cluster.upgraded = {0, 1}

    def run(node, sql):
        with cluster.connect(node) as con:
            cursor = con.execute(sql)
            return cursor.fetchall() if cursor.description else None

    def check(node):
        assert run(node, "SELECT count(*), sum(v) FROM x") == [(2 * (ROWS - 10), 4 * (ROWS - 10))]
        assert run(node, "GATHER x FROM ALL") == []

    try:
        cluster.start_all()
        for source, target in ((0, 2), (2, 0)):
            run(source, f"INSERT INTO x SELECT {source}, g, 1 FROM generate_series(1, {ROWS}) g")
            assert [row[3] for row in run(source, "SCATTER x TO ALL")] == [ROWS, ROWS]
            run(source, f"UPDATE x SET v = 2 WHERE node = {source}")
            run(source, "DELETE FROM x WHERE n <= 10")
            assert run(0, "SHOW UNSHIPPED")[1] == ("x", 2, ROWS if source == 0 else 0)
            for node in (target, 1):
                assert run(node, f"GATHER x FROM {source}") == [("x", source, node, ROWS)]
        if commit == released.LEVEL_2_COMMIT:
            for sql in ("SCATTER x WHERE (n = 1) TO 1", "EVICT x RECEIVED BY 1"):
                with pytest.raises(exdbsql.NotSupportedError, match="level 3"):
                    run(0, sql)
        cluster.kill(1)
        cluster.start(1)
        cluster.wait_ready(1)
        check(1)
        assert cluster.terminate(1) == 0
        cluster.upgraded = {0}
        cluster.start(1)
        cluster.wait_ready(1)
        cluster.upgrade(2)
        for node in range(3):
            check(node)
    finally:
        cluster.stop()


@pytest.mark.slow
def test_reinserts_are_reported_from_level_4_also_for_rows_that_the_release_has_evicted(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit, cluster.upgraded = released.LEVEL_3_COMMIT, {0}
    cluster.initialize(loopback.free_ports(6).start, SCHEMA, is_disk=True)

    def run(node, *statements):
        with cluster.connect(node) as con:
            for statement in statements:
                cursor = con.execute(statement)
            return cursor.fetchall() if cursor.description else None, con.take_notices()

    try:
        cluster.start_all()
        run(1, "INSERT INTO x SELECT 1, generate_series(1, 3), 500", "SCATTER x TO 0", "EVICT x RECEIVED BY 0")
        for node in (0, 2):
            run(node, "INSERT INTO x VALUES (2, 1, 9)")
        run(2, "SCATTER x TO 0")
        cluster.upgrade(1)
        run(1, "INSERT INTO x VALUES (1, 4, 4)", "SCATTER x TO 0, 2")
        with pytest.raises(exdbsql.NotSupportedError, match=r"strict_conflicts.*level 4"):
            run(0, "ALTER TABLE x SET (strict_conflicts)")
        cluster.upgrade(2)
        run(1, "ALTER CLUSTER UPGRADE")
        _, (warning,) = run(1, "INSERT INTO x VALUES (1, 1, 7)", "SCATTER x TO 0")
        assert warning.startswith("WARNING: writes to evicted keys have replaced 1 row of table x on node 0")
        rows, _ = run(0, "SELECT rule, losing_row ->> 'v' FROM exdb_conflicts")
        assert rows == [("merge", "9"), ("reinsert", "500")]
        run(1, "ALTER TABLE x SET (strict_conflicts)", "INSERT INTO x VALUES (1, 2, 7)")
        run(1, "ALTER TABLE x ALTER n TYPE bigint")
        with pytest.raises(exdbsql.ConflictError, match="written after an eviction"):
            run(0, "TABLE x", "GATHER x FROM 1")
    finally:
        cluster.stop()
