"""Damaged table files are reported, read around and replaced."""

from contextlib import closing
from random import Random

import pytest

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.scrub import REST_S
from exdbsql.engine.disk.sorted_files import SortedFiles
from exdbsql.schema.threads import jobs
from waiting import eventually

PER_BLOCK = 40
"""A block has fewer of the values below."""


@pytest.fixture
def disk(tmp_path):
    with closing(Disk(tmp_path / "work")) as disk:
        disk._rebuilding.stop()  # The tests take the steps.
        disk.scrubbing.stop()
        yield disk


def fill(space, numbers, key=lambda number: number.to_bytes(4)):
    """Write one file, and return its pairs."""
    random = Random(str(numbers))
    pairs = {key(number): random.randbytes(110) for number in numbers}
    space.write(pairs.items())
    space.disk.flush()
    return pairs


def damage(disk, value):
    (path,) = [path for path in disk.rocks.folder.glob("*.sst") if value[20:40] in path.read_bytes()]
    with path.open("r+b") as file:
        file.seek(file.read().index(value[20:40]))
        file.write(bytes([value[20] ^ 1]))
    return path


def readable(space):
    lost = []
    pairs = [pair for batch in space.readable_batches(lost) for pair in zip(*batch, strict=True)]
    assert pairs == sorted(dict(pairs).items())
    return dict(pairs), lost


def assert_losses(space, pairs, blocks):
    found, lost = readable(space)
    assert found.items() <= pairs.items()
    assert len(lost) == blocks <= len(pairs) - len(found) < blocks * PER_BLOCK
    for key in pairs.keys() - found.keys():
        assert any(start <= key and (stop is None or key < stop) for start, stop in lost)
        with pytest.raises(DiskError):
            space.get(key)


@pytest.mark.sampled
@pytest.mark.parametrize("key", [lambda n: n.to_bytes(4), lambda n: b"k" * 90 + b"%05d\0" % n], ids=["short", "long"])
@pytest.mark.parametrize("places", [[0], [999], [300, 380, 700]])
def test_only_the_damaged_blocks_are_lost(disk, key, places, caplog):
    pairs = fill(space := disk.new_space(), range(1000), key)
    (path,) = {damage(disk, pairs[key(place)]) for place in places}
    assert_losses(space, pairs, len(places))
    assert_losses(space.pinned(), pairs, len(places))
    assert str(path) in disk.damage
    assert caplog.messages == [disk.damage]


def test_a_view_puts_an_ingested_file_between_older_and_newer_ones(disk):
    disk.rocks._database.set_options({"disable_auto_compactions": "true"})
    (space := disk.new_space()).write([(key, b"old") for key in (b"a", b"b", b"c", b"d")])
    (files := SortedFiles(disk)).add(space, [(b"b", None), (b"c", b"ingested"), (b"d", b"ingested")])
    files.finish()
    assert files.ingest()
    space.write([(b"d", b"new"), (b"e", b"new")])
    disk.flush()
    with disk.rocks.view(b"\0", b"\xff", lambda name: True) as cursor:
        assert cursor.read(b"\0", b"\xff", False, 9, 0)[1] == [b"old", b"ingested", b"new", b"new"]


def test_other_files_give_current_values_only(disk):
    neighbour, space = disk.new_space(), disk.new_space()
    neighbour.write([(b"a", b"b")])
    pairs = fill(space, range(1000)) | fill(space, range(0, 1000, 100))
    damage(disk, pairs[bytes(4)])
    space.write([(bytes(4), b"newer"), (bytes(5), b"new")])
    assert_losses(space, pairs | {bytes(4): b"newer", bytes(5): b"new"}, 1)
    assert readable(neighbour) == ({b"a": b"b"}, [])


def test_a_compaction_reports_damage(disk):
    pairs = fill(space := disk.new_space(), range(100)) | fill(space, range(50))
    path = damage(disk, pairs[bytes(4)])
    disk.rocks.compact(b"\0", b"\xff")
    eventually(lambda: (disk._rebuild_step(), disk.damage)[1])  # RocksDB logs the cause after it has counted the error.
    assert str(path) in disk.damage


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(3))
def test_a_rebuild_keeps_concurrent_writes_and_frozen_states(disk, monkeypatch, seed):
    monkeypatch.setattr(jobs, "SLICE_S", 0)
    random, kept, lost = Random(seed), disk.new_space(), disk.new_space()
    pairs = fill(kept, range(3000))
    path = damage(disk, fill(lost, range(500))[(250).to_bytes(4)])
    frozen, before = kept.pinned(), dict(pairs)
    assert readable(lost)[1]
    while disk._rebuild_step():
        pass
    assert disk.damage
    del lost
    disk.delete_released()
    while disk._rebuild_step():
        writes = {random.randrange(3100).to_bytes(4): random.choice([None, random.randbytes(9)]) for _ in range(200)}
        kept.write(writes.items())
        pairs |= writes
    assert not disk.damage
    assert pairs != before
    assert readable(kept) == ({key: value for key, value in pairs.items() if value}, [])
    disk._rebuild_step()
    assert path.exists()
    assert readable(frozen) == (before, [])
    del frozen
    disk._rebuild_step()
    assert not path.exists()


@pytest.mark.parametrize("place", [0, 5], ids=["checksum", "length"])
def test_a_damaged_manifest_is_not_saved(disk, tmp_path, place):
    pairs = fill(space := disk.new_space(), range(10))
    last_record = (path := max(disk.files.glob("MANIFEST-*"))).stat().st_size
    pairs |= fill(space, range(5))
    data = bytearray(path.read_bytes())
    data[last_record + place] ^= 16
    path.write_bytes(data)
    with pytest.raises(DiskError, match="the manifest"):
        disk.save(tmp_path / "refused")
    while disk._rebuild_step():
        pass
    with closing(Disk(tmp_path / "other")) as other:
        other.restore(tmp_path / "saved", disk.save(tmp_path / "saved"))
        assert readable(other.space(space.number)) == (pairs, [])


def test_writes_continue_without_compaction(disk):
    lost, kept = disk.new_space(), disk.new_space()
    damage(disk, (fill(lost, range(100)) | fill(lost, range(50)))[bytes(4)])
    disk.rocks.compact(b"\0", b"\xff")
    disk._rebuild_step()
    for number in range(45):  # RocksDB stops writes at 36 files in level 0
        fill(kept, [number])
    assert len(kept.read()[0]) == 45
    with pytest.raises(DiskError):
        lost.get(bytes(4))


@pytest.mark.parametrize("earlier_passes", [0, 1])
def test_the_scrub_bypasses_the_cache(disk, earlier_passes):
    def scrub():
        while disk._scrub() < REST_S:
            pass

    pairs = fill(space := disk.new_space(), range(100))
    assert readable(space) == (pairs, [])
    for _ in range(earlier_passes):
        scrub()
    assert not disk.damage
    path = damage(disk, pairs[bytes(4)])
    scrub()
    assert str(path) in disk.damage


@pytest.mark.parametrize("place", [10, -20, -600], ids=["first block", "footer", "properties"])
def test_keys_outside_a_damaged_file_survive_it(disk, tmp_path, place):
    spaces = disk.new_space(), disk.new_space()
    pairs, _ = (fill(space, range(100)) for space in spaces)
    inventory = disk.save(saved := tmp_path / "saved")
    data = bytearray((path := max(saved.glob("*.sst"))).read_bytes())
    data[place] ^= 1
    path.write_bytes(data)
    with closing(Disk(tmp_path / "other")) as other:
        other._rebuilding.stop()
        other.restore(saved, inventory)
        kept = other.space(spaces[0].number)
        assert readable(kept) == (pairs, [])
        assert other.new_space().get(b"key") is None
        other.drop_unclaimed()
        while other._rebuild_step():
            pass
        assert dict(zip(*kept.read(), strict=True)) == pairs
        assert not other.damage
