"""The figures from which monitoring tools raise alarms."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.txn.system import transaction_ids
from waiting import eventually

from .test_system_functions import outcome


@pytest.fixture
def ours(ours):
    ours.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC")
    return ours


@pytest.mark.sampled
@pytest.mark.parametrize("first", [1000, 2**31, 2**32 - 1, 2**40 + 5])
def test_no_database_approaches_wraparound(ours, monkeypatch, first):
    monkeypatch.setattr(transaction_ids, "FIRST_ID", first)
    ours.execute("CREATE TABLE t (); CREATE MATERIALIZED VIEW m AS SELECT 1")
    ages = """SELECT age(datfrozenxid), mxid_age(datminmxid) FROM pg_database
        UNION SELECT age(relfrozenxid), mxid_age(relminmxid) FROM pg_class WHERE relkind IN ('r', 'm')"""
    for step in range(5):
        ((age, multixact_age),) = outcome(ours, ages)
        assert 1 <= age <= 4 and multixact_age == 0
        assert outcome(ours, "SELECT txid_current()") == [(first + step,)]


@pytest.mark.sampled
def test_vacuum_and_analyze_are_counted_as_in_postgresql(ours, theirs):
    figures = """SELECT relname, vacuum_count, analyze_count, autovacuum_count, last_autoanalyze,
        last_vacuum <= clock_timestamp(), last_analyze >= pg_postmaster_start_time() FROM pg_stat_user_tables ORDER BY 1"""
    for statement in (
        "CREATE TABLE t (n int); CREATE TEMP TABLE own (n int); CREATE MATERIALIZED VIEW m AS SELECT 1",
        "CREATE TABLE p (n int) PARTITION BY LIST (n); CREATE TABLE leaf PARTITION OF p DEFAULT",
        *("ANALYZE t (n), own", "VACUUM p", "VACUUM ANALYZE p, m", "ANALYZE", "REINDEX TABLE t", "TRUNCATE t"),
        *("ALTER TABLE t ALTER n TYPE text", "ALTER TABLE t RENAME TO u", "CREATE TABLE t (n int); ANALYZE t"),
        *("SET ROLE pg_monitor; ANALYZE; ANALYZE t", "RESET ROLE; SELECT pg_stat_reset()"),
    ):
        ours.execute(statement)
        theirs.execute(statement)
        assert outcome(ours, figures) == outcome(theirs, figures), statement


def test_changes_since_maintenance(ours):
    insert = "INSERT INTO t VALUES (1), (2)"
    for statement in ("CREATE TABLE t (n int)", insert, "VACUUM", insert, "ANALYZE", "UPDATE t SET n = 3"):
        ours.execute(statement)
    assert outcome(ours, "SELECT n_ins_since_vacuum, n_mod_since_analyze FROM pg_stat_user_tables") == [(2, 4)]


def test_log_segments_are_listed(tmp_path):
    with closing(exdbsql.connect(tmp_path)) as con:
        con.autocommit = True
        for statement in ("CREATE TABLE t AS SELECT 1", "CHECKPOINT"):
            con.execute(statement)
            (file,) = tmp_path.glob("*.wal")
            listed = con.execute("SELECT name::int, size FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'")
            assert listed.fetchall() == [(int(file.stem), file.stat().st_size)]


def test_temporary_files_are_listed_and_counted(ours):
    listed = "SELECT count(*), coalesce(sum(size), 0) FROM pg_ls_tmpdir()"
    counted = "SELECT temp_files, temp_bytes FROM pg_stat_database WHERE datname = current_database()"
    ours.execute("SET work_mem = '1MB'; BEGIN")
    ours.execute("DECLARE c SCROLL CURSOR FOR SELECT repeat(n::text, 50) FROM generate_series(1, 20000) n")
    ours.execute("MOVE ALL c")
    ((count, size),) = outcome(ours, listed)
    assert count > 0 and size > 10**6
    ours.execute("COMMIT")
    eventually(lambda: outcome(ours, listed) == [(0, 0)])
    assert outcome(ours, counted) == [(count, size)]
    ours.execute("SELECT pg_stat_reset()")
    assert outcome(ours, counted) == [(0, 0)]


def test_listings_need_pg_monitor(ours):
    ours.execute("CREATE ROLE guest")
    ours.execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
    calls = [f"{kind}dir()" for kind in ("wal", "log", "tmp", "archive_status", "logicalmap", "logicalsnap")]
    for role, expected in (("guest", "42501"), ("pg_monitor", [])):
        ours.execute(f"SET ROLE {role}")
        for call in (*calls, "replslotdir('s')", "tmpdir(1663)"):
            assert outcome(ours, f"SELECT * FROM pg_ls_{call}") == expected, call
    assert outcome(ours, "SELECT pg_ls_tmpdir(1)") == outcome(ours, "SELECT pg_ls_replslotdir('absent')") == "42704"


def test_unread_notifications_fill_the_queue(ours, database):
    with closing(database.connect()) as listener:
        listener.execute("LISTEN news")
        listener.commit()
        assert outcome(ours, "SELECT pg_notification_queue_usage(), pg_notify('news', 'x')") == [(0, "")]
        assert outcome(ours, "SELECT pg_notification_queue_usage() BETWEEN 1e-9 AND 0.01") == [(True,)]
