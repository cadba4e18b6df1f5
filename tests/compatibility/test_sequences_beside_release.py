"""During a rolling upgrade, ordered sessions use blocks under a released leader, and count in order under a current one."""

import pytest
import released
import sqlalchemy

INSERT = "INSERT INTO c DEFAULT VALUES RETURNING id"


@pytest.mark.slow
def test_sequences_during_a_rolling_upgrade(tmp_path):
    def insert(node):
        with cluster.connect_consistent(node) as con:
            if node in cluster.upgraded:
                con.execute("SET sequence_allocation = ordered")
                con.execute("SET row_locks = wait")
            return con.execute(INSERT).fetchone()[0]

    with released.running(
        tmp_path, "CREATE TABLE c (id serial PRIMARY KEY);", upgraded=(1, 2), commit=released.LEVEL_1_COMMIT
    ) as cluster:
        cluster.pin_leader(0)
        assert [insert(node) for node in (1, 2, 1, 0)] == [1, 33, 2, 65]
        cluster.pin_leader(1)
        assert [insert(node) for node in (1, 2, 0, 1, 2)] == [97, 98, 129, 99, 100]

        engine = sqlalchemy.create_engine(f"exdbsql://{cluster.address(0)}/", poolclass=sqlalchemy.NullPool)
        with engine.begin() as con:  # the released server does not know all the dialect's default settings
            assert con.exec_driver_sql("SHOW row_locks").scalar() == "wait"
            con.exec_driver_sql("SELECT setval('c_id_seq', 500)")
        assert [insert(node) for node in (2, 1)] == [501, 502]
        assert not any("unknown kind" in cluster.log(node, 1000) for node in range(3))
