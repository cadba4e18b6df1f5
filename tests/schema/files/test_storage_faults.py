"""The classes of storage errors, and reads that bypass the page cache."""

import errno
import os

import pytest

from exdbsql.engine.disk.errors import disk_error
from exdbsql.schema.files.disk_sync import sync_file
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.files.uncached_reads import open_uncached


@pytest.mark.parametrize(
    ("context", "number", "fault"),
    [
        ("While pread offset 0 len 53", errno.EIO, Fault.UNREADABLE),
        ("While pread offset 0 len 53", errno.EBADMSG, Fault.UNREADABLE),
        ("While pread offset 0 len 53", errno.EACCES, Fault.FAILED),
        ("While fdatasync", errno.EIO, Fault.FAILED),
        ("While appending to file", errno.ENOSPC, Fault.NO_SPACE),
        ("While open a file for random read", errno.EMFILE, Fault.NO_DESCRIPTOR),
    ],
)
def test_an_error_has_one_class_in_all_its_forms(context, number, fault):
    status = Exception(f"IO error: {context}: /read/000009.sst: {os.strerror(number)}")
    assert classify(status) is classify(disk_error(status)) is fault
    assert classify(OSError(number, "text"), is_read="read" in context) is fault


def test_errors_without_a_number():
    assert classify(Exception("Corruption: block checksum mismatch")) is Fault.CORRUPT
    assert classify(Exception("Operation aborted")) is classify(OSError("unknown")) is Fault.FAILED
    assert classify(ValueError("a defect")) is None


@pytest.mark.parametrize("lacking", [(), ("O_DIRECT",), ("O_DIRECT", "posix_fadvise")])
def test_uncached_reads(tmp_path, monkeypatch, lacking):
    resource = pytest.importorskip("resource")
    for name in lacking:
        monkeypatch.delattr(os, name, raising=False)
    before = resource.getrusage(resource.RUSAGE_SELF)
    with (path := tmp_path / "file").open("wb", buffering=0) as file:
        file.write(data := os.urandom(600_001))
        sync_file(file.fileno())
    with open_uncached(path) as file:
        assert (file.read(7), file.read(), file.seek(300_001), file.read(9)) == (
            data[:7],
            data[7:],
            300_001,
            data[300_001:][:9],
        )
    after, blocks = resource.getrusage(resource.RUSAGE_SELF), len(data) // 512
    if hasattr(os, "posix_fadvise") and after.ru_oublock - before.ru_oublock >= blocks:  # a tmpfs has no device
        assert after.ru_inblock - before.ru_inblock >= blocks
