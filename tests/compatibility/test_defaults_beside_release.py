"""Release 0.3.0 refuses to create a default that exceeds the limits of its column, but its nodes can keep one."""

import pytest
import released

import exdbsql

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY, a smallint, b text DEFAULT 'abc')"
CHANGES = [
    "INSERT INTO t VALUES (-1, 1, 'b')",
    "ALTER TABLE t ALTER a SET DEFAULT 40000",
    "ALTER TABLE t ALTER b TYPE varchar(2)",
    "CREATE DOMAIN short AS varchar(2) DEFAULT 'abc'",
    "CREATE TABLE u (id int PRIMARY KEY, a numeric(3, 1) DEFAULT 123.4, b short)",
]
STATE = """
SELECT table_digest(table_name), column_name, column_default FROM information_schema.columns
WHERE table_schema = 'public' ORDER BY table_name, column_name
"""


def state_of(cluster, node):
    with cluster.connect_consistent(node) as con:
        con.autocommit = True
        for table in "tu":
            for values, sqlstate in (("DEFAULT, 'b'", "22003"), ("1, DEFAULT", "22001")):
                with pytest.raises(exdbsql.DataError) as caught:
                    con.execute(f"INSERT INTO {table} (id, a, b) VALUES (9, {values})")
                assert caught.value.sqlstate == sqlstate
        return con.execute(STATE).fetchall()


@pytest.mark.soak
def test_a_released_node_applies_and_recovers_an_oversized_default(tmp_path):
    with released.running(
        tmp_path / "cluster", SCHEMA, is_disk=True, upgraded={0}, commit=released.LEVEL_3_COMMIT
    ) as cluster:
        with cluster.connect_consistent(0) as con:
            con.autocommit = True
            for text in CHANGES:
                con.execute(text)
        for number, stop in enumerate((cluster.kill, cluster.terminate)):
            stop(1)
            cluster.start(1)
            cluster.wait_ready(1)
            with cluster.connect_consistent(1) as con:
                con.autocommit = True
                for table in "tu":
                    con.execute(f"INSERT INTO {table} (id, a, b) VALUES ({number}, 1, 'b')")
                    con.execute(f"ALTER TABLE {table} ADD c{number} int")
            assert state_of(cluster, 0) == state_of(cluster, 1) == state_of(cluster, 2)
