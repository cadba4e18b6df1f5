"""A file appears complete or not at all. `tests/disk_faults` checks that it survives a power cut."""

import pytest

from exdbsql.schema.files import disk_sync
from exdbsql.schema.files.disk_sync import atomic_write


def contents(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir()}


@pytest.mark.parametrize("durable", [True, False])
def test_the_file_is_synced_before_its_rename_and_the_folder_after_it(tmp_path, monkeypatch, durable):
    synced = []
    monkeypatch.setattr(disk_sync, "sync_file", lambda _: synced.append(contents(tmp_path)))
    (tmp_path / "a").write_bytes(b"old")
    with atomic_write(tmp_path / "a", tmp_path / "b", durable=durable) as file:
        file.write(b"new")
    assert synced == [{"a": b"old", "b": b"new"}, {"a": b"new"}] * durable
    assert contents(tmp_path) == {"a": b"new"}
    assert (tmp_path / "a").stat().st_mode & 0o777 == 0o600


def test_an_interruption_leaves_the_old_file(tmp_path):
    (tmp_path / "a").write_bytes(b"old")
    with pytest.raises(KeyboardInterrupt), atomic_write(tmp_path / "a", tmp_path / "b"):
        raise KeyboardInterrupt
    assert contents(tmp_path) == {"a": b"old"}


def test_the_leftover_of_a_crash_is_overwritten(tmp_path):
    (tmp_path / "b").write_bytes(b"leftover")
    with atomic_write(tmp_path / "a", tmp_path / "b") as file:
        file.write(b"new")
    assert contents(tmp_path) == {"a": b"new"}


@pytest.mark.parametrize(("name", "options"), [("a", {"replace": False}), ("b", {"exclusive": True})])
def test_the_file_of_another_writer_stays(tmp_path, name, options):
    (tmp_path / name).write_bytes(b"other")
    with pytest.raises(FileExistsError), atomic_write(tmp_path / "a", tmp_path / "b", **options) as file:
        file.write(b"new")
    assert contents(tmp_path) == {name: b"other"}
