"""Replication connections, through libpq."""

import select
import struct
from contextlib import closing

import psycopg
import pytest

from exdbsql.daemon.local_cluster import LocalCluster
from exdbsql.replication.slot_keeper import SlotKeeper
from exdbsql.streaming import slots
from waiting import eventually

START = "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'p')"


@pytest.fixture
def sql(conninfo):
    with psycopg.connect(conninfo, autocommit=True) as con:
        con.execute(
            "DROP TABLE t CASCADE; CREATE TABLE t (k int PRIMARY KEY, v text); CREATE PUBLICATION p FOR TABLE t"
        )
        con.execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        yield con


@pytest.fixture
def wal(conninfo, sql):
    con = psycopg.connect(conninfo, autocommit=True, replication="database")
    yield con
    con.close()


def start(wal):
    result = wal.pgconn.exec_(START.encode())
    assert result.status == psycopg.pq.ExecStatus.COPY_BOTH, result.error_message


def receive(wal):
    """The next message, or b"" at the end. libpq's own wait would hold the GIL."""
    while not (found := wal.pgconn.get_copy_data(1))[0]:
        select.select([wal], [], [])
        wal.pgconn.consume_input()
    return bytes(found[1])


def transaction(wal):
    """The LSN and the data of each message through the next Commit."""
    messages = []
    while not messages or messages[-1][1][:1] != b"C":
        if (data := receive(wal))[0] == ord("w"):
            messages.append((int.from_bytes(data[1:9]), data[25:]))
    return messages


def acknowledge(wal, lsn):
    wal.pgconn.put_copy_data(struct.pack("!cQQQq?", b"r", lsn, lsn, lsn, 0, False))
    wal.pgconn.flush()


def ending(wal):
    while receive(wal):
        pass
    return b"".join(one.error_message for one in wal.wait(psycopg.generators.execute(wal.pgconn))).decode()


def is_free(sql):
    return sql.execute("SELECT NOT active FROM pg_replication_slots").fetchone()[0]


def test_only_the_end_of_a_commit_confirms_it(sql, wal):
    sql.execute("INSERT INTO t VALUES (1)")
    start(wal)
    messages = transaction(wal)
    assert bytes(data[0] for _, data in messages) == b"BRIC"
    acknowledge(wal, messages[-2][0] + 1)
    wal.pgconn.put_copy_end()
    assert not ending(wal)
    start(wal)
    assert transaction(wal) == messages
    assert sql.execute("SELECT sent_lsn = pg_current_wal_lsn() FROM pg_stat_replication").fetchall() == [(True,)]
    acknowledge(wal, 2**63)
    wal.close()
    eventually(lambda: is_free(sql))
    assert sql.execute("SELECT confirmed_flush_lsn = pg_current_wal_lsn() FROM pg_replication_slots").fetchone()[0]


def test_an_invalidated_slot_ends_its_stream(sql, wal, monkeypatch, caplog):
    sql.execute("SELECT pg_create_logical_replication_slot('other', 'pgoutput')")  # The history continues.
    start(wal)
    monkeypatch.setattr(SlotKeeper, "_gap", lambda _, slot: slot.confirmed if slot.name == "s" else None)
    assert "has been invalidated" in ending(wal)
    assert 'invalidating replication slot "s"' in caplog.text


def test_an_exported_snapshot_ends_where_its_slot_begins(sql, wal):
    sql.execute("INSERT INTO t VALUES (1)")
    snapshot = wal.execute("CREATE_REPLICATION_SLOT e LOGICAL wal2json").fetchone()[2]
    sql.execute("INSERT INTO t VALUES (2)")
    sql.execute(begin := f"BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{snapshot}'")
    assert sql.execute("SELECT k FROM t; COMMIT").fetchall() == [(1,)]
    query = "SELECT data::json #>> '{change,0,columnvalues,0}' FROM pg_logical_slot_get_changes('e', NULL, NULL)"
    assert wal.execute(query).fetchall() == [("2",)]
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        sql.execute(begin)


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("state", "command"),
    [
        ("0A000", "START_REPLICATION 0/0"),
        ("0A000", "BASE_BACKUP"),
        ("0A000", "CREATE_REPLICATION_SLOT x PHYSICAL"),
        ("0A000", "CREATE_REPLICATION_SLOT x LOGICAL pgoutput TWO_PHASE"),
        ("25001", "CREATE_REPLICATION_SLOT x LOGICAL pgoutput (SNAPSHOT 'use')"),
        ("42710", "CREATE_REPLICATION_SLOT s LOGICAL pgoutput"),
        ("42601", "START_REPLICATION SLOT s LOGICAL"),
        ("42601", START[:-1]),
        ("22023", START.replace("0/0", "FFFFFFFF/1E")),
        ("22023", START.replace("'1'", "'5'")),
        ("42704", "DROP_REPLICATION_SLOT x WAIT"),
    ],
)
def test_an_error_leaves_the_connection_and_the_slot_usable(sql, wal, state, command):
    with pytest.raises(psycopg.Error) as caught:
        wal.execute(command)
    assert caught.value.sqlstate == state
    assert wal.execute("IDENTIFY_SYSTEM").fetchone()[1::2] == (1, "test")
    assert is_free(sql)


@pytest.mark.parametrize(
    ("statement", "error"),
    [
        ("SELECT pg_cancel_backend(pid) FROM pg_stat_replication", "canceling statement"),
        ("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots", "terminating connection"),
        ("ALTER ROLE r NOREPLICATION", "replication role"),
        ("DROP PUBLICATION p; INSERT INTO t VALUES (1)", 'publication "p" does not exist'),
    ],
)
def test_a_stream_holds_its_slot_until_it_is_ended(sql, wal, monkeypatch, statement, error):
    monkeypatch.setattr(slots, "BUSY_S", 0)
    wal.execute("CREATE ROLE r REPLICATION; SET ROLE r")
    start(wal)
    with pytest.raises(psycopg.errors.ObjectInUse):
        sql.execute("SELECT pg_drop_replication_slot('s')")
    sql.execute(statement)
    assert error in ending(wal)
    eventually(lambda: is_free(sql))


def test_a_stalled_consumer_loses_its_connection(sql, wal):
    sql.execute("INSERT INTO t SELECT g, repeat('x', 100000) FROM generate_series(1, 200) g")
    wal.execute("SET wal_sender_timeout = 200")
    start(wal)
    eventually(lambda: is_free(sql))


def test_the_login_needs_the_attribute(sql, conninfo):
    sql.execute("CREATE USER u")
    with pytest.raises(psycopg.OperationalError, match="replication role"):
        psycopg.connect(conninfo, user="u", replication="database")


@pytest.mark.slow
def test_a_node_that_is_cut_off_ends_its_streams(tmp_path):
    with LocalCluster.create(tmp_path / "c") as cluster:
        url = f"{cluster.url(0)}?replication=database"
        with closing(psycopg.connect(url, autocommit=True)) as wal:
            wal.execute("CREATE_REPLICATION_SLOT s LOGICAL pgoutput")
            start(wal)
            cluster.kill(1)
            cluster.kill(2)
            assert "replication slot" in ending(wal)


@pytest.mark.slow
@pytest.mark.parametrize(("scope", "streamed", "other"), [("cluster", "t", "own"), ("node", "own", "t")])
def test_the_snapshot_of_a_slot_has_only_the_tables_that_it_follows(tmp_path, scope, streamed, other):
    def check(con):
        con.execute(f"SELECT FROM {streamed}, pg_class LIMIT 1")
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match=f'(?s)"{other}".*replication_slot_scope'):
            con.execute(f"SELECT FROM {other}")
        con.execute("ROLLBACK")
        con.execute(f"SELECT FROM {other}")

    with (
        LocalCluster.create(tmp_path / "c", nodes=1) as cluster,
        psycopg.connect(cluster.url(0), autocommit=True) as con,
        closing(psycopg.connect(cluster.url(0), autocommit=True, replication="database")) as wal,
    ):
        con.execute("CREATE TABLE t (k int PRIMARY KEY); CREATE LOCAL TABLE own (k int PRIMARY KEY)")
        wal.execute(f"SET replication_slot_scope = {scope}")
        wal.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        wal.execute("CREATE_REPLICATION_SLOT used LOGICAL pgoutput USE_SNAPSHOT")
        check(wal)
        snapshot = wal.execute("CREATE_REPLICATION_SLOT exported LOGICAL pgoutput").fetchone()[2]
        con.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{snapshot}'")
        check(con)
