"""Readers of a preallocated segment tell its padding from a torn write and from lost records."""

import errno
import os
import shutil
from contextlib import closing
from itertools import product

import pytest

import exdbsql
from exdbsql.backup.salvage import salvage
from exdbsql.engine.log import wal
from exdbsql.engine.log.damaged_records import stretches, verify_file
from exdbsql.engine.log.padding import BYTE, STEP_BYTES
from exdbsql.engine.log.records import framed
from exdbsql.engine.log.wal import GAP, LogReader, WriteAheadLog

SECTOR = 512
START = STEP_BYTES // 2
FIRST = bytes(START - 12 - len(framed(b"")))


@pytest.fixture(autouse=True)
def without_syncs(monkeypatch):
    monkeypatch.setattr(wal, "_sync_file", lambda file: None)
    monkeypatch.setattr(os, "fsync", lambda file: None)


@pytest.fixture
def log(tmp_path):
    """Its padding begins at START."""
    with closing(WriteAheadLog(tmp_path / "live")) as log:
        log.may_pad = lambda: True
        log.begin_first_segment()
        log.begin_segment().finish()
        commit(log, FIRST)
        assert segment(log.folder).stat().st_size == STEP_BYTES
        yield log


def commit(log, *records):
    for record in records:
        log.append(record)
        log.sync()


def sector(letter):
    return letter * (SECTOR - len(framed(b"")))


def segment(folder):
    return min(folder.glob("*.wal"))


def crashed(folder, changes=()):
    copy = shutil.copytree(folder, folder.with_name("copy"), dirs_exist_ok=True)
    with segment(copy).open("r+b") as file:
        for offset, data in changes:
            file.seek(START + offset)
            file.write(data)
    return copy


def read(log):
    list(log.checkpoint())
    return list(log.records())[1:]


def recover(folder, *appended, on_gap=None):
    log = WriteAheadLog(folder)
    log.on_gap = on_gap
    try:
        found = read(log)
        commit(log, *appended)
        return found
    finally:
        log.close_files()


@pytest.mark.parametrize("last", [b"last", BYTE * 100, bytes(100)], ids=["text", "padding", "zeros"])
def test_padding_is_a_clean_end(log, last, caplog):
    commit(log, last)
    reader = LogReader(log.folder)
    assert read(reader) == recover(crashed(log.folder)) == [last]
    assert not reader.warnings and not caplog.text
    assert [one.record for one in stretches(segment(log.folder), is_last_segment=True)] == [FIRST, last]
    list(verify_file(*log.stored_files()[-1], STEP_BYTES))
    log.forget_before(log.segment)
    log.close()
    assert segment(log.folder).stat().st_size == log.size == START + len(framed(last))


def test_unsynced_sectors_arrive_in_any_order_and_discarded_ones_never_return(log, caplog):
    records = [sector(letter) for letter in (b"a", b"b", b"c", b"d")]
    for record in records:
        log.append(record)
    for arrived in product((False, True), repeat=len(records)):
        caplog.clear()
        copy = crashed(log.folder, [(at * SECTOR, BYTE * SECTOR) for at, has in enumerate(arrived) if not has])
        kept = records[: (*arrived, False).index(False)]
        assert recover(copy, sector(b"n")) == kept
        assert ("incomplete write" in caplog.text) == (sum(arrived) > len(kept))
        assert recover(copy) == [*kept, sector(b"n")]


@pytest.mark.parametrize("byte", [BYTE, b"\0"])
def test_a_lost_record_before_a_later_commit_is_damage(log, byte):
    commit(log, sector(b"a"), b"later")
    copy = crashed(log.folder, [(0, byte * SECTOR)])
    with pytest.raises(exdbsql.OperationalError, match=f"byte {START} is corrupt"):
        recover(copy)
    assert recover(copy, on_gap=lambda *_: None) == [GAP, GAP, b"later"]


@pytest.mark.parametrize("size", [SECTOR, STEP_BYTES - START])
def test_a_zeroed_unsynced_end_is_reported(log, size, caplog):
    log.append(sector(b"a"))
    reader = LogReader(copy := crashed(log.folder, [(0, bytes(size))]))
    assert read(reader) == recover(copy) == []
    assert reader.warnings and f"the last {size} bytes" in caplog.text


@pytest.mark.parametrize(("end", "says"), [("close", "was synced up to"), ("begin_segment", "is corrupt")])
def test_padding_in_place_of_a_known_end_is_damage(log, end, says):
    commit(log, sector(b"a"))
    if checkpoint := getattr(log, end)():
        checkpoint.abandon()
    assert read(LogReader(log.folder)) == [sector(b"a")]
    with pytest.raises(exdbsql.OperationalError, match=says):
        read(LogReader(crashed(log.folder, [(0, BYTE * SECTOR)])))


def test_a_writer_may_overtake_a_reader(log):
    commit(log, b"a")
    reader = LogReader(log.folder)
    list(reader.checkpoint())
    records = reader.records()
    assert [next(records), next(records)] == [FIRST, b"a"]
    commit(log, b"b", b"c")
    assert list(records) in ([], [b"b", b"c"])
    assert not reader.warnings


def test_each_changed_bit_of_the_last_record_is_corrected(log):
    commit(log, b"last")
    for at, byte in enumerate(framed(b"last", START)):
        path = segment(crashed(log.folder, [(at, bytes([byte ^ 1]))]))
        assert [one.record for one in stretches(path, is_last_segment=True)] == [FIRST, b"last"]


def test_a_commit_needs_no_room_for_padding(log, monkeypatch):
    def write_at(file, data, place):
        if data.startswith(BYTE):
            raise OSError(errno.ENOSPC, "No space left on device")
        return os.pwrite(file, data, place)

    monkeypatch.setattr(wal, "write_at", write_at)
    commit(log, FIRST, b"a", b"b")
    assert recover(crashed(log.folder)) == [FIRST, b"a", b"b"]


def test_a_database_pads_a_long_log(tmp_path):
    with closing(exdbsql.connect(folder := tmp_path / "live")) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (body text)")
        assert segment(folder).stat().st_size < 4096
        for _ in range(40):
            con.execute("INSERT INTO t VALUES (repeat('x', 1000))")
        assert segment(folder).stat().st_size == STEP_BYTES
        copy = crashed(folder)
    assert not exdbsql.verify(copy).warnings
    assert not salvage(copy, tmp_path / "saved").losses
