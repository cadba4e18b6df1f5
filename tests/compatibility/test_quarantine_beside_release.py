"""A quarantine passes between release 0.4.0 and this version, until feature level 5 is active."""

import pytest
import released

import exdbsql
import loopback

SCHEMA = "CREATE DISTRIBUTED TABLE x (id integer PRIMARY KEY, u integer UNIQUE) WITH (on_error = 'quarantine');"
HELD = "SELECT count(*) FROM exdb_quarantine"


@pytest.mark.slow
def test_entries_survive_upgrade_and_downgrade(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit = released.LEVEL_4_COMMIT
    cluster.initialize(loopback.free_ports(6).start, SCHEMA, is_disk=True)

    def run(node, *statements):
        with cluster.connect(node) as con:
            for sql in statements:
                cursor = con.execute(sql)
                rows = cursor.fetchall() if cursor.description else None
                con.commit()
            return rows

    def clash(first, last):
        return run(1, f"INSERT INTO x SELECT -g, g FROM generate_series({first}, {last}) g", "SCATTER x TO 0")

    try:
        cluster.start_all()
        run(0, "INSERT INTO x SELECT g, g FROM generate_series(1, 1100) g")
        clash(1, 2)
        run(0, "CHECKPOINT")
        clash(3, 3)
        cluster.upgrade(0)
        assert run(0, HELD) == [(3,)]
        assert run(0, "QUARANTINE DISCARD x WHERE id = -1", "CHECKPOINT", HELD) == [(2,)]
        clash(4, 5)
        assert cluster.terminate(0) == 0
        cluster.upgraded = set()
        cluster.start(0)
        cluster.wait_ready(0)
        assert run(0, HELD) == [(4,)]
        cluster.upgrade(0)
        with pytest.raises(exdbsql.OperationalError, match="more than 1000 rows"):
            clash(6, 1100)
        assert run(0, "DELETE FROM x WHERE id = 2", "QUARANTINE ACCEPT x") == [("x", 1, 3)]
    finally:
        cluster.stop()
