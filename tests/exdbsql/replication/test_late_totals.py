"""A commit on a row with counters waits for the totals of an optimistic large commit, and delays no other commit."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from tiny_batches import stage_above

import exdbsql as exdb
from exdbsql.engine.txn.large import late_dots
from job_patches import replace_bulk_pause
from waiting import DEADLINE_S, eventually

from .. import real_nodes
from .random_migrations import run

SCHEMA = """
CREATE TABLE r (id int);
CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, n int NOT NULL) WITH (counters = 'n');
"""


@pytest.mark.parametrize("beside", ["SELECT", "INSERT INTO r VALUES (1)"])
def test_a_writer_of_a_row_waits(tmp_path, monkeypatch, beside):
    reached, released = threading.Event(), threading.Event()
    stage_above(monkeypatch, 20)
    monkeypatch.setattr(late_dots, "STEP_DOTS", 10)
    with real_nodes.nodes(tmp_path, (1, 0), SCHEMA, is_disk=True) as nodes, ThreadPoolExecutor() as pool:
        late = nodes.databases[0].engine.late_dots
        run(nodes.connect(0), "ALTER CLUSTER UPGRADE; INSERT INTO t SELECT generate_series(1, 300), 0; SCATTER t TO 1")

        def write(sql, timeout_ms=0):
            settings = f"SET row_locks = optimistic; SET statement_timeout = {timeout_ms}"
            run(nodes.connect(0), f"{settings}; BEGIN; {sql}; COMMIT")

        def pause(*_):
            if late.runs and (len(late.runs) == 2 or not reached.is_set()):
                reached.set()
                assert released.wait(DEADLINE_S)

        replace_bulk_pause(monkeypatch, pause)
        large = pool.submit(write, "UPDATE t SET n = n + 1")
        try:
            assert reached.wait(DEADLINE_S)
            shown = nodes.connect(0).execute("SELECT pid > 0, phase, rows_done, rows_total FROM exdb_ddl_progress()")
            assert shown.fetchall() == [(True, "recording changes", 0, 300)]
            with pytest.raises(exdb.OperationalError, match="statement timeout"):
                write(f"{beside}; UPDATE t SET n = n + 100 WHERE id = 300", 300)
            small = pool.submit(write, f"{beside}; UPDATE t SET n = n + 10 WHERE id = 300")
            write("INSERT INTO t VALUES (301, 0); INSERT INTO r VALUES (2)")
            write("INSERT INTO r SELECT generate_series(1, 3000)")
            assert late.runs and not small.done()
            many = pool.submit(write, "UPDATE t SET n = n + 2 WHERE id <= 200")
            eventually(lambda: len(late.runs) == 2, "a large commit queues its totals without a wait")
        finally:
            released.set()
        large.result(DEADLINE_S)
        small.result(DEADLINE_S)
        many.result(DEADLINE_S)
        run(nodes.connect(1), "UPDATE t SET n = n + 1000 WHERE id = 300; GATHER t FROM 0")
        assert nodes.connect(1).execute("SELECT sum(n), max(n) FROM t").fetchall() == [(1710, 1011)]
