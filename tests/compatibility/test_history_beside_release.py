"""An archive and replication slots wait for the last node of release 0.3.0."""

import pytest
import released

import exdbsql
import loopback
from waiting import eventually

SLOT = "SELECT pg_create_logical_replication_slot('s', 'wal2json')"


@pytest.mark.slow
def test_they_begin_after_a_rolling_upgrade(tmp_path):
    cluster, archive = released.MixedCluster(tmp_path / "cluster"), tmp_path / "archive"
    cluster.commit, cluster.upgraded = released.LEVEL_3_COMMIT, {0, 1}
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE t (n int)", is_disk=True)
    with (cluster.folder / "node0.toml").open("a") as file:
        file.write(f"\n[archive]\nurl = '{archive}'\n")

    def run(node, statement):
        with cluster.connect(node) as con:
            return con.execute(statement).fetchall()

    try:
        cluster.start_all()
        eventually(lambda: "level 4" in cluster.log(0, 1000), "the log says why archiving waits")
        with pytest.raises(exdbsql.NotSupportedError, match="level 4"):
            run(0, SLOT)
        run(0, "INSERT INTO t VALUES (1) RETURNING n")
        run(2, "INSERT INTO t SELECT 2 RETURNING n")
        cluster.upgrade(2)
        eventually(lambda: any(archive.glob("backups/*/*.backup")), "archiving begins")
        run(1, SLOT)
        run(0, "INSERT INTO t VALUES (3) RETURNING n")
        assert run(2, "SELECT count(*) FROM pg_logical_slot_get_changes('s', NULL, NULL)") == [(1,)]
        assert cluster.status(0)["cluster"]["feature_level"] == 4
        assert cluster.terminate(0) == 0
    finally:
        cluster.stop()
    exdbsql.restore(archive, tmp_path / "restored")
    with exdbsql.connect(tmp_path / "restored") as con:
        assert con.execute("SELECT sum(n) FROM t").fetchone() == (6,)
