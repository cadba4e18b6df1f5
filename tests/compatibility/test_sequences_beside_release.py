"""During a rolling upgrade, ordered sessions use blocks under a released leader, and count in order under a current one."""

import pytest
import released
import sqlalchemy

from waiting import eventually

INSERT = "INSERT INTO c DEFAULT VALUES RETURNING id"


@pytest.mark.slow
def test_sequences_during_a_rolling_upgrade(tmp_path):
    def leader():
        with cluster.connect(0) as con:
            return next((row[0] for row in con.execute("SHOW NODES") if "leader" in row), None)

    def insert(node):
        with cluster.connect_consistent(node) as con:
            if node in cluster.upgraded:
                con.execute("SET sequence_allocation = ordered")
                con.execute("SET row_locks = wait")
            values.append(con.execute(INSERT).fetchone()[0])
            return values[-1]

    values = []
    with released.running(tmp_path, "CREATE TABLE c (id serial PRIMARY KEY);", is_disk=True) as cluster:
        eventually(lambda: leader() is not None, "a node leads")
        old = leader()
        one, two = sorted({0, 1, 2} - {old})
        for node in (one, two):
            cluster.upgrade(node)
        assert [insert(node) for node in (one, two, one, old)] == [1, 33, 2, 65]
        assert cluster.terminate(old) == 0
        cluster.start(old)
        cluster.wait_ready(old)
        assert [insert(node) for node in (one, two, old, one, two)] == [97, 98, 129, 99, 100]

        engine = sqlalchemy.create_engine(f"exdbsql://{cluster.address(old)}/", poolclass=sqlalchemy.NullPool)
        with engine.begin() as con:  # the released server does not know all the dialect's default settings
            assert con.exec_driver_sql("SHOW row_locks").scalar() == "wait"
            con.exec_driver_sql("SELECT setval('c_id_seq', 500)")
        assert [insert(node) for node in (two, one)] == [501, 502]

        cluster.upgrade(old)
        assert [insert(node) for node in (old, one, two)] == [503, 504, 505]
        assert not any("unknown kind" in cluster.log(node, 1000) for node in range(3))
