"""PostgreSQL subscribes to a cluster. EXDBSQL_POSTGRESQL_18_BIN replaces the installed version."""

import os
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest

from benchmarks.postgres_server import PostgresServer
from exdbsql.daemon.local_cluster import LocalCluster
from waiting import eventually

SCHEMA = """
    CREATE TYPE mood AS ENUM ('ok');
    CREATE TABLE t (k int PRIMARY KEY, u int UNIQUE, m mood[] DEFAULT '{ok}', z timestamptz DEFAULT now());
    CREATE TABLE log (n int, hidden text);
    CREATE TABLE booked (k int PRIMARY KEY, r int4range, EXCLUDE USING gist (r WITH &&));"""
LOGIN = "user=feed&password=feed"
WORK = """
    UPDATE t SET u = -u; UPDATE t SET u = -u % 20 + 1; UPDATE t SET k = k + 20 WHERE u = 1;
    INSERT INTO log SELECT max(k), 'secret' FROM t;
    UPDATE booked SET r = int4range(lower(r) + 101, upper(r) + 101);
    UPDATE booked SET r = int4range(lower(r) - 100, upper(r) - 100);"""


@pytest.fixture
def subscriber():
    folder = os.environ.get("EXDBSQL_POSTGRESQL_18_BIN")
    settings = "wal_retrieve_retry_interval=200ms", "wal_receiver_timeout=4s", "wal_receiver_status_interval=1s"
    server = PostgresServer(settings=settings, binaries=folder and Path(folder))
    try:
        with psycopg.connect(server.address, autocommit=True) as con:
            con.execute(SCHEMA)
            yield con
    finally:
        server.stop()


@pytest.mark.slow
@pytest.mark.parametrize(("options", "fault"), [("enabled", "kill"), ("binary, streaming", "pause")])
def test_a_subscriber_copies_under_writes_and_outlives_its_node(tmp_path, subscriber, options, fault):
    def is_equal():
        queries = "TABLE t ORDER BY k", "TABLE booked ORDER BY k", "SELECT n, NULL FROM log WHERE n % 2 = 0 ORDER BY n"
        theirs = *queries[:2], "TABLE log ORDER BY n"
        return [con.execute(one).fetchall() for one in queries] == [
            subscriber.execute(one).fetchall() for one in theirs
        ]

    def works():
        with suppress(psycopg.OperationalError):
            return con.execute(WORK)

    with LocalCluster.create(tmp_path / "c") as cluster, psycopg.connect(cluster.url(2), autocommit=True) as con:
        con.execute(f"{SCHEMA} CREATE PUBLICATION p FOR TABLE t, booked, log (n) WHERE (n % 2 = 0)")
        con.execute("INSERT INTO t SELECT g, g FROM generate_series(1, 20) g")
        con.execute("INSERT INTO booked VALUES (1, '[0,2)'), (2, '[2,4)')")
        con.execute("CREATE ROLE feed SUPERUSER LOGIN PASSWORD 'feed'")  # PostgreSQL may run under another account.
        url = f"{cluster.multi_host_url}&connect_timeout=2&{LOGIN}"
        subscriber.execute(f"CREATE SUBSCRIPTION s CONNECTION '{url}' PUBLICATION p WITH ({options})")
        ready = "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel"
        eventually(
            lambda: (fault == "pause" or works()) and subscriber.execute(ready).fetchone()[0], "the tables are copied"
        )
        con.execute(WORK)
        getattr(cluster, fault)(0)
        for _ in range(5):
            eventually(works, "the other nodes commit")
        if fault == "pause":  # A subscriber has no timeout for connecting.
            subscriber.execute(f"ALTER SUBSCRIPTION s CONNECTION '{cluster.url(1)}?{LOGIN}'")
            subscriber.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_subscription")
        eventually(is_equal, "the subscriber has the same rows")
        if fault == "pause":
            cluster.kill(0)
        with psycopg.connect(cluster.url(1), autocommit=True) as serving:
            confirmed = (
                "SELECT confirmed_flush_lsn = pg_current_wal_lsn() FROM pg_replication_slots WHERE slot_name = 's'"
            )
            eventually(lambda: serving.execute(confirmed).fetchone()[0], "the subscriber confirms everything")
        subscriber.execute("DROP SUBSCRIPTION s")
        assert con.execute("SELECT FROM pg_replication_slots WHERE slot_name = 's'").fetchall() == []


def test_a_subscriber_of_all_tables_does_not_copy_a_local_one(tmp_path, subscriber):
    with LocalCluster.create(tmp_path / "c") as cluster, psycopg.connect(cluster.url(0), autocommit=True) as con:
        con.execute("CREATE TABLE log (n int); CREATE LOCAL TABLE own (n int); CREATE PUBLICATION p FOR ALL TABLES")
        con.execute("CREATE ROLE feed SUPERUSER LOGIN PASSWORD 'feed'")
        con.execute("INSERT INTO log VALUES (1); INSERT INTO own VALUES (1)")
        subscriber.execute("CREATE TABLE own (n int)")
        subscriber.execute(f"CREATE SUBSCRIPTION s CONNECTION '{cluster.url(0)}?{LOGIN}' PUBLICATION p")
        state = "SELECT sync_error_count > 0, (SELECT count(*) FROM log), (SELECT count(*) FROM own)"
        eventually(lambda: subscriber.execute(f"{state} FROM pg_stat_subscription_stats").fetchone() == (True, 1, 0))
        subscriber.execute("DROP SUBSCRIPTION s")
