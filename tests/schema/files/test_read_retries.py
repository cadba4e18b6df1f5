"""A lasting read error does not use up the retries of another place."""

import errno
from io import FileIO

from exdbsql.schema.files import bad_sectors
from exdbsql.schema.files.bad_sectors import SECTOR_BYTES, BadSectors, Retries


def test_a_passing_error_after_a_lasting_one_loses_nothing(tmp_path, monkeypatch):
    pauses = []

    class Device(FileIO):
        def readinto(self, buffer):
            bad = [*range(8), *[12] * (sum(pauses) < 90)]
            if any(0 <= sector * SECTOR_BYTES - self.tell() < len(buffer) for sector in bad):
                raise OSError(errno.EIO, "Input/output error")
            return super().readinto(buffer)

    class File(bad_sectors._AroundBadSectors, Device):
        pass

    monkeypatch.setattr(bad_sectors, "_AroundBadSectors", File)
    monkeypatch.setattr(bad_sectors, "sleep", pauses.append)
    (path := tmp_path / "file").write_bytes(b"x" * 16 * SECTOR_BYTES)
    with BadSectors(Retries().wait).open(path) as file:
        assert file.read() == bytes(8 * SECTOR_BYTES) + b"x" * 8 * SECTOR_BYTES
    assert sum(pauses) == 90


def test_all_places_together_have_a_limit(monkeypatch):
    pauses, retries = [], Retries()
    monkeypatch.setattr(bad_sectors, "sleep", pauses.append)
    for place in range(10):
        while retries.wait(f"sector {place}"):
            pass
    assert sum(pauses) == 300
