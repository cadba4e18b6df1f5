"""Slots and staged commits beside release 0.4.0, and through the activation of level 5."""

from contextlib import closing

import psycopg
import pytest
import released

from ..exdbsql.pgwire.test_replication import START, transaction

PEEK = "SELECT lsn, data FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')"
OUTBOX = "INSERT INTO t VALUES (0); DELETE FROM t WHERE k = 0"


@pytest.mark.slow
def test_positions_continue_through_the_upgrade(tmp_path):
    def connect(node, **options):
        return closing(psycopg.connect(f"postgresql://exdb@{cluster.address(node)}/exdb", autocommit=True, **options))

    def run(node, sql):
        with connect(node) as con:
            cursor = con.execute(sql)
            return cursor.description and cursor.fetchall()

    def resume(node, start):
        """The next transaction, as a consumer that skips the changes through its position gets it."""
        with connect(node, replication="database") as wal:
            wal.pgconn.exec_(START.replace("0/0", f"0/{start:X}").encode())
            return [lsn for lsn, data in transaction(wal) if lsn > start and data[:1] != b"B"]

    schema = "CREATE TABLE t (k int PRIMARY KEY, v int); CREATE PUBLICATION p FOR TABLE t"
    with released.running(tmp_path, schema, is_disk=True, upgraded=[0], commit=released.LEVEL_4_COMMIT) as cluster:
        run(1, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        run(0, f"INSERT INTO t SELECT generate_series(1, 1000); {OUTBOX}")
        with pytest.raises(psycopg.NotSupportedError, match="level 5"):
            run(0, "SELECT pg_logical_emit_message(true, 'p', 'a')")
        for query in "TABLE exdb_jobs", "SELECT id FROM pg_catalog.exdb_jobs", "SELECT exdb_cancel_job(0)":
            run(0, query)
            with pytest.raises(psycopg.NotSupportedError, match="level 5"):
                run(0, f"CREATE VIEW jobs AS {query}")
        assert (before := run(1, PEEK)) and [one[0] for one in run(0, PEEK)] == [one[0] for one in before]
        assert "can lose changes" in cluster.log(0, 1000)
        *inserts, end = resume(1, 0)

        for node in 1, 2:
            cluster.upgrade(node)
        run(0, "ALTER CLUSTER UPGRADE")
        run(2, f"UPDATE t SET v = 1; {OUTBOX}")
        assert run(1, PEEK)[: len(before)] == before
        assert len(resume(2, inserts[149])) == 1001
        later = resume(0, end)
        assert len(set(later)) == 1003 and resume(1, later[149]) == later[150:]


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_the_release_applies_a_staged_large_object(tmp_path):
    with released.running(tmp_path, "", is_disk=True, upgraded=[0], commit=released.LEVEL_4_COMMIT) as cluster:
        with cluster.connect(0) as con:
            con.execute("SELECT lo_from_bytea(7, repeat('x', 45000000)::bytea)")
        with cluster.connect_consistent(1) as con:
            assert con.execute("SELECT lo_get(7, 44999999, 9)").fetchall() == [(b"x",)]
