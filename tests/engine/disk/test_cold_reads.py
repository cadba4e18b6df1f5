"""Reads by key whose blocks are not cached, and what can happen while they wait."""

import subprocess
import sys
from contextlib import closing
from random import Random
from unittest.mock import patch

import pytest

from exdbsql.engine.disk import cold_reads, rocks
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.schema.threads import preemption

PAIRS = {number.to_bytes(4): Random(number).randbytes(500) for number in range(200)}
KEY = (100).to_bytes(4)


@pytest.fixture
def space(tmp_path):
    with closing(Disk(tmp_path / "work")) as disk:
        disk._rebuilding.stop()
        space = disk.new_space()
        space.write(PAIRS.items())
        disk.flush()
        yield space


@pytest.fixture(params=[0, 1, rocks.FEW_KEYS + 1, 100], ids=["one", "few", "many", "overlapped"])
def read(request, space):
    with patch.object(cold_reads, "SLOW_SAMPLE_S", -1):
        yield lambda: space.get_many([KEY] * request.param)[-1] if request.param else space.get(KEY)


@pytest.fixture
def meanwhile(monkeypatch):
    def meanwhile(action):
        monkeypatch.setattr(rocks, "read_cold", lambda read: (monkeypatch.undo(), action(), read())[2])

    return meanwhile


def test_only_a_cold_read_gives_up_its_time_slice(space, monkeypatch):
    monkeypatch.setattr(preemption.current, "on_blocking", (calls := []).append, raising=False)
    assert space.get(KEY) == PAIRS[KEY]
    assert calls == [True, False]
    assert [space.get(KEY), *space.get_many([KEY, b"absent"])] == [PAIRS[KEY], PAIRS[KEY], None]
    assert calls == [True, False]
    assert space.get_many([KEY, bytes(4), b"absent"]) == [PAIRS[KEY], PAIRS[bytes(4)], None]


def test_an_evicted_index_block_gives_no_empty_or_replaced_value(tmp_path):
    keys = [number.to_bytes(4) for number in range(50)]
    with closing(Disk(tmp_path / "work", memory_bytes=64)) as disk:
        space = disk.new_space()
        for values in [b"old"] * 50, [b"new", b"", None, b"a", b"b"] * 10:
            space.write(zip(keys, values, strict=True))
            disk.flush()
        assert list(map(space.get, keys)) == values
        assert space.get_many(keys[:9]) == values[:9]


def test_a_handle_that_is_frozen_meanwhile_keeps_its_value(space, read, meanwhile):
    meanwhile(lambda: space.fork().write([(KEY, b"later")]))
    assert (read(), space.is_frozen) == (PAIRS[KEY], True)


def test_a_read_outlasts_the_close(space, read, meanwhile):
    meanwhile(space.disk.close)
    assert read() == PAIRS[KEY]
    with pytest.raises(DiskError, match="closed"):
        read()


def test_a_rebuild_keeps_the_files_of_a_waiting_read(space, read, meanwhile):
    disk, former = space.disk, space.disk.files

    def rebuild():
        disk.damaged_files.report(former, "a test")
        while disk.files == former:
            disk._rebuild_step()
        disk._rebuild_step()
        assert former.exists()

    meanwhile(rebuild)
    assert read() == PAIRS[KEY]
    assert disk.files != former


def test_a_damaged_block_is_never_an_absent_key(space, read):
    (file,) = space.disk.files.glob("*.sst")
    file.write_bytes(file.read_bytes().replace(PAIRS[KEY][20:40], bytes(20)))
    for _ in range(2):
        with pytest.raises(DiskError, match=file.name):
            read()
    assert file.name in space.disk.damage


READS_AT_EXIT = """
import threading
from exdbsql.engine.disk.disk import Disk

disk, has_begun = Disk(), threading.Barrier(5)

def read(rocks):
    has_begun.wait()
    while True:
        rocks.get_many([b"key"] * 100)

for _ in range(4):
    threading.Thread(target=read, args=[disk.rocks], daemon=True).start()
has_begun.wait()
threading.Event().wait(0.02)
"""


def test_the_interpreter_can_end_while_threads_read():
    done = subprocess.run([sys.executable, "-c", READS_AT_EXIT], capture_output=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, b"")


def test_a_prefetch_of_wide_values_ends_with_the_batch(space, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.disk.key_space.BATCH_BYTES", 1200)
    space.prefetch(keys := list(PAIRS)[::20])
    assert [key for key in keys if not space.is_cold(key)] == keys[:3]
