"""Backups are complete across the versions of a rolling upgrade, and the release can read them."""

import pytest
import released

import exdbsql
from waiting import eventually

SCHEMA = "CREATE LOCAL TABLE l (id integer PRIMARY KEY);"


@pytest.mark.slow
def test_a_backup_takes_all_nodes_through_either_version(tmp_path):
    path, commit = tmp_path / "b", released.LEVEL_5_COMMIT
    with released.running(tmp_path / "cluster", SCHEMA, upgraded={0}, commit=commit) as cluster:
        for node in range(3):
            with cluster.connect(node) as con:
                eventually(lambda: len(con.active_nodes()) == 3)
                con.execute("INSERT INTO l VALUES (?)", [node])
        for node in (1, 0):
            with cluster.connect(node) as con:
                assert con.backup(path).rows == 3
                assert con.backup(path, all_nodes=False, replace=True).rows == 1
        assert "is intact" in released.run(released.CLI, "verify", path, commit=commit)
        released.run(released.CLI, "backup", cluster.address(0), path, commit=commit)
        assert exdbsql.verify(path).backup.rows == 3
