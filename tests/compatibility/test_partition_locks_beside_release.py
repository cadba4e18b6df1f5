"""A node at feature level 3 truncates and indexes one partition, while a current node writes through the parent."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import released

import exdbsql
import loopback

SCHEMA = """
CREATE TABLE p (k int, v int) PARTITION BY LIST (k);
CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2);
"""


@pytest.mark.slow
def test_only_the_writers_of_that_partition_wait(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit, cluster.upgraded = released.LEVEL_3_COMMIT, {0}
    cluster.initialize(loopback.free_ports(6).start, SCHEMA, is_disk=True)
    try:
        cluster.start_all()
        with cluster.connect_consistent(0) as new, cluster.connect_consistent(2) as old, ThreadPoolExecutor() as pool:
            for con in new, old:
                con.execute("SET row_locks = wait")
                con.execute("SET default_transaction_isolation = 'read committed'")
            old.execute("INSERT INTO p SELECT 1, generate_series(1, 1100)")
            for ddl in "CREATE UNIQUE INDEX ON p1 (v)", "TRUNCATE p1":
                old.execute("BEGIN")
                old.execute(ddl)
                new.execute("INSERT INTO p VALUES (2, 0)")
                new.execute("SET lock_timeout = 50")
                with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
                    new.execute("INSERT INTO p VALUES (1, 0)")
                new.execute("RESET lock_timeout")
                waiting = pool.submit(new.execute, "INSERT INTO p VALUES (2, 0), (1, 0)")
                old.execute("COMMIT")
                waiting.result()
            assert old.execute("SELECT k, count(*) FROM p GROUP BY k ORDER BY k").fetchall() == [(1, 1), (2, 4)]
    finally:
        cluster.stop()
