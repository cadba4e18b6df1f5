"""Saved copies of the disk, the release of space, and forks."""

import re
import subprocess
import sys
from contextlib import closing
from random import Random

import pytest

from exdbsql.engine.disk import rocks, saved_files
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from waiting import eventually

KEYS = [number.to_bytes(4) for number in range(3000)]


def filled(disk):
    space, rng = disk.new_space(), Random(0)
    space.write((key, rng.randbytes(1000)) for key in KEYS)
    return space


@pytest.fixture
def saved(tmp_path):
    with closing(Disk(tmp_path / "work")) as disk:
        space = filled(disk)
        inventory = disk.save(tmp_path / "saved")
        space.write([(b"later", b"")])
    return tmp_path / "saved", inventory


@pytest.fixture
def disk(tmp_path):
    with closing(Disk(tmp_path / "work")) as disk:
        yield disk


def test_a_copy_has_the_state_of_its_moment(saved, disk):
    disk.restore(*saved)
    assert [key for keys, _ in disk.space(1).batches() for key in keys] == KEYS
    assert disk.new_space().read() == ([], [])


@pytest.mark.parametrize("step", ["copy_files", "link_file"])
def test_a_compaction_during_a_copy_is_no_damage(disk, tmp_path, monkeypatch, step):
    space = filled(disk)
    disk.flush()
    space.write([(KEYS[5], b"new")])
    module = rocks if step == "copy_files" else saved_files

    def compact_first(*arguments):
        monkeypatch.undo()
        former = list(disk.files.glob("*.sst"))
        disk.rocks.compact(b"", rocks.BEYOND_KEYS)
        eventually(lambda: not any(file.exists() for file in former))
        return getattr(module, step)(*arguments)

    monkeypatch.setattr(module, step, compact_first)
    inventory = disk.save(tmp_path / "saved")
    assert not disk.damage
    assert len(list(tmp_path.glob("saved/*.sst"))) == 1
    with closing(Disk(tmp_path / "other")) as other:
        other.restore(tmp_path / "saved", inventory)
        assert list(other.space(1).batches()) == list(space.batches())


def test_a_missing_file_is_reported_and_leaves_no_copy(saved, disk, tmp_path):
    disk.restore(*saved)
    (file,) = disk.files.glob("*.sst")
    file.unlink()
    with pytest.raises(DiskError, match=file.name):
        disk.save(tmp_path / "second")
    assert file.name in disk.damage
    assert not list(tmp_path.glob("second*"))


def test_a_start_copies_the_files_without_hard_links(saved, disk, monkeypatch):
    def refuse(source, target):
        raise PermissionError("the file system has no hard links")

    monkeypatch.setattr("os.link", refuse)
    disk.restore(*saved)
    assert [file.stat().st_nlink for file in saved[0].glob("*.sst")] == [1]
    disk.save(second := saved[0].with_name("second"))
    assert next(second.glob("*.sst")).read_bytes() == next(saved[0].glob("*.sst")).read_bytes()
    assert [key for keys, _ in disk.space(1).batches() for key in keys] == KEYS


@pytest.mark.sampled
@pytest.mark.parametrize("pattern", ["*.sst", "MANIFEST-*", "CURRENT"])
@pytest.mark.parametrize("damage", ["missing", "short", "flipped"])
def test_damage_names_the_file(saved, disk, pattern, damage):
    (file,) = saved[0].glob(pattern)
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    file.write_bytes(data if damage == "flipped" else file.read_bytes()[:-1])
    if damage == "missing":
        file.unlink()
    with pytest.raises(DiskError, match=re.escape(str(file))) as caught:
        disk.restore(*saved)
        disk.verify()
    assert caught.value.sqlstate == "XX001"


@pytest.mark.parametrize("way", ["deleted", "released", "unclaimed"])
def test_space_is_freed(saved, disk, way):
    disk.restore(*saved)
    if way == "deleted":
        space = disk.space(1)
        space.write((key, None) for key in KEYS[100:])
    elif way == "released":
        disk.space(1)
    disk.drop_unclaimed()
    disk.free_space()
    eventually(lambda: disk.file_bytes() < 200_000)
    assert disk.obsolete_bytes(saved[1]) > 3_000_000


def test_a_few_deletions_rewrite_nothing(saved, disk):
    disk.restore(*saved)
    space = disk.space(1)
    space.write((key, None) for key in KEYS[:10])
    disk.free_space()
    assert disk.obsolete_bytes(saved[1]) == 0


FORKS = """
import os, sys
from exdbsql.engine.disk.disk import Disk, DiskError

def used():
    space = Disk().new_space()
    space.write([(b"a", b"1")])
    space.disk.flush()
    space.write([(b"b", b"2")])
    return space, space.pinned()

def fork():
    if os.fork() == 0:
        space.disk.close()
        try:
            print(used()[0].get(b"a"))
        except DiskError as error:
            print(error.sqlstate)
        sys.exit()
    assert os.wait()[1] == 0

space, pinned = used()
fork()
space.disk.flush()
assert space.read()[1] == [b"1", b"2"]
space.disk.close()
fork()
used()
"""


def test_a_forked_child_leaves_the_files_alone():
    done = subprocess.run([sys.executable, "-c", FORKS], capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode, done.stdout.split()) == (0, ["55000", "b'1'"]), done.stderr
