"""A reader can skip damaged records."""

from contextlib import closing

import pytest

from exdbsql.engine.log.records import framed
from exdbsql.engine.log.wal import GAP, WriteAheadLog

RECORDS = [b"first", b"second", b"third" + framed(b"inner"), b"fourth"]


@pytest.mark.parametrize("suffix", ["checkpoint", "wal"])
@pytest.mark.parametrize(("number", "offset", "gaps"), [(1, 0, 1), (2, 0, 1), (3, 0, 1), (1, -13, 2), (1, -20, 2)])
def test_only_the_damaged_record_is_skipped(tmp_path, suffix, number, offset, gaps):
    with closing(WriteAheadLog(tmp_path)) as log:
        log.begin_first_segment()
        file = log.begin_segment()
        for record in RECORDS:
            file.write(record)
            log.append(record)
        file.finish()
    (path,) = tmp_path.glob(f"*.{suffix}")
    data = bytearray(path.read_bytes())
    data[data.index(RECORDS[number]) + offset] ^= 1
    path.write_bytes(data)
    reported = {}
    with closing(WriteAheadLog(tmp_path)) as log:
        log.on_gap = reported.__setitem__
        found = {"checkpoint": list(log.checkpoint()), "wal": list(log.records())}
    assert found[suffix] == [*RECORDS[:number], *[GAP] * gaps, *RECORDS[number + 1 :]]
    assert list(reported) == [path] and path.read_bytes() == data


@pytest.mark.parametrize(
    ("damage", "kept"),
    [
        (lambda path, data: path.write_bytes(data[: -len(framed(RECORDS[-1]))]), 3),
        (lambda path, data: path.write_bytes(data[:-1]), 3),
        (lambda path, data: path.write_bytes(data[:5]), 0),
        (lambda path, data: path.write_bytes(bytes(len(data))), 0),
        (lambda path, data: path.unlink(), 0),
    ],
    ids=["between records", "in a record", "in the header", "zeroed", "missing"],
)
def test_a_lost_end_remains_a_gap_before_later_records(tmp_path, damage, kept):
    with closing(WriteAheadLog(tmp_path)) as log:
        log.begin_first_segment()
        log.begin_segment().finish()
        for record in RECORDS:
            log.append(record)
    (path,) = tmp_path.glob("*.wal")
    damage(path, path.read_bytes())
    for starts in range(3):
        with closing(WriteAheadLog(tmp_path)) as log:
            log.on_gap = lambda path, sentence: None
            list(log.checkpoint())
            found = list(log.records())
            log.append(b"later")
        assert found[: kept + 1] == [*RECORDS[:kept], GAP]
        assert list(filter(None, found[kept:])) == [b"later"] * starts
        (tmp_path / "lock").unlink()
