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
