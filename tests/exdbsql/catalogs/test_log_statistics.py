"""pg_stat_wal and pg_stat_bgwriter count the work on the data directory."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.durability import checkpoints


def test_a_database_in_memory_counts_zero():
    with closing(exdbsql.connect()) as con:
        for view in ("pg_stat_wal", "pg_stat_bgwriter", "pg_stat_recovery_prefetch"):
            query = f"SELECT DISTINCT value FROM {view} v, jsonb_each_text(to_jsonb(v) - 'stats_reset')"
            assert con.execute(query).fetchall() == [("0",)]


def test_commits_and_checkpoints_are_counted(tmp_path, monkeypatch):
    def figures():
        query = "SELECT wal_records, wal_sync, wal_bytes, checkpoints_req FROM pg_stat_wal, pg_stat_bgwriter"
        return con.execute(query).fetchone()

    with closing(exdbsql.connect(tmp_path)) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (body text) WITH (storage = memory)")
        records, syncs, _, written = figures()
        con.execute("INSERT INTO t VALUES ('x')")
        assert figures()[:2] == (records + 1, syncs + 1)
        (segment,) = tmp_path.glob("*.wal")
        assert figures()[2] == segment.stat().st_size - 12  # the header
        monkeypatch.setattr(checkpoints, "SMALL_LOG", 0)
        for _ in range(5):
            con.execute("INSERT INTO t VALUES (repeat('x', 10000))")
        assert figures()[3] > written
        con.execute("SELECT pg_stat_reset_shared('wal')")
        assert figures()[:3] == (0, 0, 0)
        assert figures()[3] > written
        con.execute("SELECT pg_stat_reset_shared('bgwriter')")
        assert figures() == (0, 0, 0, 0)
        with pytest.raises(exdbsql.DataError, match="unrecognized reset target"):
            con.execute("SELECT pg_stat_reset_shared('all')")
