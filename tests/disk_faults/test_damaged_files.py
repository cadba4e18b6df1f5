"""`verify` reports the damage that stops or shortens an open."""

from contextlib import closing

import pytest
from crash_workload import DICTIONARY

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.backup.salvage import salvage
from exdbsql.engine.log.records import framed
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.column_batches import BY_COLUMN, pack_batches


@pytest.fixture
def segment(tmp_path):
    with exdbsql.connect(tmp_path) as con:
        con.autocommit = True
        con.execute("CREATE TABLE a (id integer PRIMARY KEY)")
        con.execute("INSERT INTO a VALUES (1)")
    return max(tmp_path.glob("*.wal"))


def assert_damaged(use, *arguments):
    with pytest.raises(exdbsql.OperationalError) as caught:
        use(*arguments)
    assert caught.value.sqlstate == "XX001"


def test_every_cut_and_changed_byte_of_a_closed_log(tmp_path, segment):
    data = segment.read_bytes()
    for at in range(len(data)):
        for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]):
            segment.write_bytes(damaged)
            assert_damaged(exdbsql.verify, tmp_path)
            assert_damaged(exdbsql.connect, tmp_path)
            assert segment.read_bytes() == damaged


def test_a_log_that_is_shortened_after_a_crash_needs_a_salvage(tmp_path):
    with closing(exdbsql.connect(tmp_path / "live")) as con:
        con.autocommit = True
        con.execute("CREATE TABLE a AS SELECT 1 AS id")
        before = max((tmp_path / "live").glob("*.wal")).read_bytes()
        con.execute("INSERT INTO a VALUES (2)")
        folder = copy_at_one_moment(tmp_path / "live", tmp_path / "crashed")
    max(folder.glob("*.wal")).write_bytes(before)
    with pytest.raises(exdbsql.OperationalError, match=r"(?s)committed transactions are lost.*exdbsql salvage"):
        exdbsql.connect(folder)
    saved = salvage(folder, tmp_path / "saved")
    assert saved.backup.rows == 1 and "are missing" in saved.losses[0]


@pytest.mark.parametrize(
    "record",
    [
        ["row", 0, 999, 1, [1]],
        ["rows", 0, [[1, BY_COLUMN, pack_batches(None, [(2, 3)])]], []],
        ["rows", 0, [[1, BY_COLUMN, [b"\xc1"]]], []],
    ],
)
def test_an_intact_record_that_cannot_be_applied(tmp_path, segment, record):
    segment.write_bytes(segment.read_bytes() + framed(pack(record)))
    assert exdbsql.verify(tmp_path, replay=False).checked == [tmp_path]
    assert_damaged(exdbsql.verify, tmp_path)
    assert_damaged(exdbsql.connect, tmp_path)


def test_a_checkpoint_of_a_node_that_has_lost_its_rows(tmp_path):
    with closing(NodeStorage(tmp_path, 0, DICTIONARY)) as storage:
        head = framed(storage._head())
    (path,) = tmp_path.glob("*.checkpoint")
    for length in (12 + len(head), 12):
        path.write_bytes(path.read_bytes()[:length])
        assert_damaged(exdbsql.verify, tmp_path)
        assert_damaged(NodeStorage, tmp_path, 0, DICTIONARY)
