"""A large row travels in pieces, and has one limit on all paths. The sizes are scaled down."""

import shutil
from functools import partial

import pytest

from exdbsql import EARLY_DATA_SEND, open_database
from exdbsql.cluster.host.node import ClusterNode
from exdbsql.cluster.replica.replica import ReplicaConfig
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet
from exdbsql.replication import replicator
from exdbsql.replication.incoming_state import IncomingState
from exdbsql.replication.large import large_rows, stage_sender
from exdbsql.schema.errors import Error

from ..real_nodes import nodes
from .test_staged_commits import count, everywhere

LONG, LIMIT = 30_000, 100_000
PLACES = ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)]


@pytest.fixture(params=PLACES)
def sent(request, monkeypatch):
    """The sizes of all proposals and arriving snapshot chunks. Rows for tables on disk spill."""
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(request.param, spill=10_000))
    monkeypatch.setattr(large_rows, "ROW_LIMIT", LIMIT)
    monkeypatch.setattr(large_rows, "LONG_BYTES", LONG)
    monkeypatch.setattr(large_rows, "PIECE_BYTES", LONG // 2)
    monkeypatch.setattr(replicator, "ENTRY_BYTES", LONG)
    monkeypatch.setattr(stage_sender, "PART_BYTES", LONG // 2)
    sizes = []

    def measuring(call):
        return lambda self, data, **options: sizes.append(len(data)) or call(self, data, **options)

    for owner, name in (ClusterNode, "submit"), (ClusterNode, "send_ahead"), (IncomingState, "append"):
        monkeypatch.setattr(owner, name, measuring(getattr(owner, name)))
    return sizes


def writes(size):
    value = f"repeat('é', {size // 2})"
    return [
        f"INSERT INTO t VALUES (2, {value})",
        f"INSERT INTO t SELECT i, CASE i WHEN 3 THEN {value} END FROM generate_series(3, 200) i",
        f"UPDATE t SET name = {value} WHERE id = 1",
        f"CREATE TABLE u AS SELECT ARRAY[repeat('x', {size // 2})] a, repeat('y', {size // 2})::bytea b",
        f"ALTER TABLE a ALTER n TYPE text USING {value} || n",
        f"ALTER TABLE b ADD v text DEFAULT {value}",
        f"COPY t FROM STDIN\n0\t{'x' * size}\n",
    ]


def run(con, text):
    statement, _, data = text.partition("\n")
    if data:
        with con.cursor().copy(statement) as copy:
            copy.write(data)
    else:
        con.execute(statement)


def filled(made):
    con = made.connect(0)
    for text in ("INSERT INTO t VALUES (1)", "CREATE TABLE a AS SELECT 1 n", "CREATE TABLE b AS SELECT 1 n"):
        con.execute(text)
    return con


def test_a_row_above_the_limit_is_never_proposed(tmp_path, sent):
    with nodes(tmp_path, ranks=(1,)) as made:
        con = filled(made)
        sent.clear()
        for text in writes(LIMIT + 2):
            with pytest.raises(Error, match=rf"row is too big: size \d+, maximum size {LIMIT}") as caught:
                run(con, text)
            assert (caught.value.sqlstate, sent) == ("54000", [])
        con.execute(f"INSERT INTO t SELECT i, repeat('x', {LIMIT - 1}) FROM generate_series(2, 4) i")
        assert count(made) == 4


def test_with_a_memory_limit_the_statement_refuses_the_row(tmp_path, monkeypatch):
    monkeypatch.setattr(large_rows, "ROW_LIMIT", 2_000_000)
    monkeypatch.setattr("exdbsql.open_database", partial(open_database, db_segment_size=2**30))
    with nodes(tmp_path, ranks=(1,)) as made:
        con = made.connect(0)
        assert con.execute("SHOW max_row_size").fetchall() == [("2000000",)]
        con.execute("CREATE TEMPORARY TABLE own AS SELECT repeat('x', 3000000) v")
        for text in ("BEGIN", "INSERT INTO t VALUES (1, repeat('x', 1999000))", "SAVEPOINT one"):
            con.execute(text)
        for text in ("UPDATE t SET name = name || repeat('x', 1001)", "INSERT INTO t VALUES (2, repeat('é', 1100000))"):
            with pytest.raises(Error, match="row is too big"):
                con.execute(text)
            con.execute("ROLLBACK TO one")
        con.execute("COMMIT")
        assert count(made) == 1


@pytest.mark.slow
def test_entries_and_snapshot_chunks_stay_short(tmp_path, sent, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=8))
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True, mode_mask=EARLY_DATA_SEND) as made:
        con = filled(made)
        con.execute("CREATE UNIQUE INDEX ON t ((id + length(name)))")
        for text in writes(LIMIT - 100):
            for step in ("BEGIN", text, "COMMIT"):
                run(con, step)
        monkeypatch.setattr(large_rows, "ROW_LIMIT", LONG)  # Stored rows are exempt.
        for node_id in (1, 2):
            made.crash(node_id)
            if node_id == 2:
                shutil.rmtree(made.folder / "2")
            made.start(node_id)
            made.ready()
        assert [count(made, table) for table in "tuab"] == [201, 1, 1, 1]
        assert everywhere(made, "SELECT sum(octet_length(name)) FROM t") == (4 * (LIMIT - 100),)
        assert max(sent) <= LONG


def test_a_write_set_that_is_mostly_one_value():
    rows = {key: (key, bytes(2 << 20 if key == 250 else 1)) for key in range(300)}
    data = WriteSet(1, (TableWrites(7, "shape", rows),)).to_bytes()
    assert WriteSet.from_bytes(data).tables[0].rows == rows
    with pytest.raises(Error, match="cannot unpack"):
        WriteSet.from_bytes(data[:-1])
