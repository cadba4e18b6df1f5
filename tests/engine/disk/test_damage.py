"""Damaged table files are reported, read around and replaced."""

from contextlib import closing
from random import Random

import pytest

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError

PER_BLOCK = 40
"""A block has fewer of the values below."""


@pytest.fixture
def disk(tmp_path):
    with closing(Disk(tmp_path / "work")) as disk:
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


@pytest.mark.parametrize("key", [lambda n: n.to_bytes(4), lambda n: b"k" * 90 + b"%05d\0" % n], ids=["short", "long"])
@pytest.mark.parametrize("places", [[0], [999], [300, 380, 700]])
def test_only_the_damaged_blocks_are_lost(disk, key, places, caplog):
    pairs = fill(space := disk.new_space(), range(1000), key)
    (path,) = {damage(disk, pairs[key(place)]) for place in places}
    assert_losses(space, pairs, len(places))
    assert_losses(space.pinned(), pairs, len(places))
    assert str(path) in disk.damage
    assert caplog.messages == [disk.damage]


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
    disk.free_space()
    assert str(path) in disk.damage
