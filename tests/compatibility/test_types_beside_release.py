"""Time zones work beside released nodes. New types and values wait until all members are upgraded."""

from datetime import UTC, datetime

import pytest
import released

import exdbsql
import loopback

SCHEMA = (
    "CREATE TABLE t (id int PRIMARY KEY, at timestamp); CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, days date[]);"
)
NEW = [
    "INSERT INTO t VALUES (2, 'infinity')",
    "INSERT INTO d VALUES (1, '{-infinity}')",
    "ALTER TABLE t ADD until date DEFAULT 'infinity'",
    "ALTER TABLE t ADD address inet DEFAULT '::1'",
    "CREATE VIEW v AS SELECT '::1'::inet AS a",
    "CREATE DOMAIN positive AS int DEFAULT 3 CHECK (VALUE > 0)",
]


def read(cluster, node, query):
    with cluster.connect(node) as con:
        con.execute("SET read_consistency = linearizable")
        return con.execute(query).fetchone()


@pytest.mark.slow
def test_rolling_upgrade(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.initialize(loopback.free_ports(6).start, SCHEMA, False)
    cluster.upgraded |= {0, 1}
    try:
        cluster.start_all()
        with cluster.connect(0) as con:
            con.execute("SET TIME ZONE 'Asia/Tokyo'")
            con.execute("INSERT INTO t VALUES (1, '2025-01-01 09:00')")
            con.execute("ALTER TABLE t ALTER at TYPE timestamptz")
            con.execute("ALTER TABLE t ADD since timestamptz DEFAULT '2025-01-01 09:00'")
            for statement in NEW:
                with pytest.raises(exdbsql.NotSupportedError, match="feature level"):
                    con.execute(statement)
            for node in range(3):
                assert read(cluster, node, "SELECT at, since FROM t") == (datetime(2025, 1, 1, tzinfo=UTC),) * 2
            cluster.upgrade(2)
            for statement in (*NEW, "ALTER TABLE t ADD n positive", "ALTER DOMAIN positive SET NOT NULL"):
                con.execute(statement)
        assert cluster.terminate(1) == 0  # It restarts from a snapshot.
        cluster.start(1)
        cluster.wait_ready(1)
        for node in range(3):
            row = read(cluster, node, "SELECT at, until, address, n FROM t WHERE id = 2")
            assert list(map(str, row)) == ["infinity", "infinity", "::1", "3"]
            with pytest.raises(exdbsql.IntegrityError):
                read(cluster, node, "UPDATE t SET n = NULL")
    finally:
        cluster.stop()
