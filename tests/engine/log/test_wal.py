"""The write-ahead log: what was synced comes back, what was torn goes, what is damaged is refused by name."""

import errno
import os
import resource
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Barrier, Lock, Thread
from time import sleep
from types import FrameType
from typing import Any

import pytest

import forked
from exdbsql.engine.log import wal
from exdbsql.engine.log.records import HEADER, MAGIC, framed
from exdbsql.engine.log.wal import WriteAheadLog, is_free
from exdbsql.schema.errors import OperationalError

RECORDS = [b"", b"a", b"second", bytes(range(250, 256)), b"last but one", b"the last"]


def new(folder: Path) -> WriteAheadLog:
    """A log with an empty first checkpoint."""
    log = WriteAheadLog(folder)
    assert log.is_new
    log.begin_first_segment()
    file = log.begin_segment()
    file.write(b"the state")
    file.finish()
    return log


def read(folder: Path) -> tuple[list[bytes], list[bytes]]:
    """What a start finds: (checkpoint, records behind it)."""
    log = WriteAheadLog(folder)
    try:
        assert not log.is_new
        return list(log.checkpoint()), list(log.records())
    finally:
        log.close_files()


def segment(folder: Path) -> Path:
    """The newest one."""
    return max(folder.glob("*.wal"))


def crashed(folder: Path) -> Path:
    """A copy, as a process leaves it that is killed now."""
    copy = folder.parent / "copy"
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(folder, copy)
    return copy


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "not" / "there" / "yet"


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """No machine crashes here, so nothing has to wait for the disk."""
    monkeypatch.setattr(wal, "_sync_file", lambda file: None)
    monkeypatch.setattr(os, "fsync", lambda file: None)


def test_what_was_appended_comes_back(folder: Path) -> None:
    log = new(folder)
    for record in RECORDS:
        log.append(record)
        log.sync()
    assert read(crashed(folder)) == ([b"the state"], RECORDS)
    log.close()
    log.close()
    again = WriteAheadLog(folder)
    assert (list(again.checkpoint()), list(again.records())) == ([b"the state"], RECORDS)
    again.append(b"more")
    again.close()
    assert read(folder)[1] == [*RECORDS, b"more"]


@pytest.mark.sampled
@pytest.mark.parametrize("are_synced", [False, True])
def test_a_torn_end_is_cut_off_wherever_it_is_torn(folder: Path, are_synced: bool) -> None:
    """A power cut can lose what the lock file says about the last syncs."""
    log = new(folder)
    lengths = [segment(folder).stat().st_size]
    for record in RECORDS:
        log.append(record)
        if are_synced:
            log.sync()
        lengths.append(segment(folder).stat().st_size)
    whole = crashed(folder)
    for length in range(HEADER.size, lengths[-1]):
        path = segment(whole)
        (whole / "lock").unlink()
        shutil.copy(segment(folder), path)
        os.truncate(path, length)
        there = sum(end <= length for end in lengths[1:])
        assert read(whole)[1] == RECORDS[:there], length
        assert path.stat().st_size == lengths[there]
        assert read(whole)[1] == RECORDS[:there], "a second start finds the same"
    log.close()


@pytest.mark.sampled
@pytest.mark.parametrize("has_next_segment", [False, True])
def test_a_log_that_lacks_synced_records_is_refused_and_changes_nothing(folder: Path, has_next_segment: bool) -> None:
    log = new(folder)
    for record in RECORDS:
        log.append(record)
        log.sync()
    intact, name = segment(folder).read_bytes(), segment(folder).name
    if has_next_segment:
        log.begin_segment()
        log.append(b"later")
        log.sync()
    path = (copy := crashed(folder)) / name
    for length in range(len(intact)):
        for damaged in (intact[:length], intact[:length].ljust(len(intact), b"\0")):
            path.write_bytes(damaged)
            with pytest.raises(OperationalError, match=name) as caught:
                read(copy)
            assert (caught.value.sqlstate, path.read_bytes()) == ("XX001", damaged)
            assert "salvage" in caught.value.hint or 8 <= length < HEADER.size
    log.close()


@pytest.mark.parametrize("lost", [["3.wal"], ["2.checkpoint"], ["2.checkpoint", "2.wal", "3.wal"]])
def test_missing_files_are_refused(folder: Path, lost: list[str]) -> None:
    log = new(folder)
    log.begin_segment().abandon()
    log.close()
    for name in lost:
        (folder / f"00000000000{name}").unlink()
    with pytest.raises(OperationalError, match="is missing|no checkpoint"):
        read(folder)


def test_a_record_that_was_only_half_written_before_others_is_a_torn_end(folder: Path) -> None:
    """The system writes what is not synced in any order."""
    log = new(folder)
    log.append(b"synced")
    log.sync()
    start = segment(folder).stat().st_size
    for record in RECORDS:
        log.append(record)
    copy = crashed(folder)
    with segment(copy).open("r+b") as file:
        file.seek(start)
        file.write(bytes(30))
    assert read(copy)[1] == [b"synced"]
    log.close()


def test_damage_before_the_last_sync_is_refused_and_changes_nothing(folder: Path) -> None:
    log = new(folder)
    for record in RECORDS:
        log.append(record)
        log.sync()
    path = segment(copy := crashed(folder))
    intact = path.read_bytes()
    last = len(intact) - len(framed(RECORDS[-1]))
    for place in range(last):
        path.write_bytes(damaged := intact[:place] + bytes([intact[place] ^ 0x20]) + intact[place + 1 :])
        with pytest.raises(OperationalError, match=path.name) as caught:
            read(copy)
        assert caught.value.sqlstate == "XX001"
        assert path.read_bytes() == damaged
    path.write_bytes(intact)
    assert read(copy)[1] == RECORDS
    log.close()


def test_damage_elsewhere_is_refused_by_name(folder: Path) -> None:
    log = new(folder)
    log.append(b"before")
    first = segment(folder)
    unfinished = log.begin_segment()
    unfinished.write(b"half a state")
    log.append(b"after")
    log.sync()
    assert read(crashed(folder)) == ([b"the state"], [b"before", b"after"])
    checkpoint = max(folder.glob("*.checkpoint"))
    for path in (checkpoint, first):
        intact = path.read_bytes()
        for broken in (intact[:-1], intact[:-3] + b"?" + intact[-2:]):
            copy = crashed(folder)
            (copy / path.name).write_bytes(broken)
            with pytest.raises(OperationalError, match=path.name) as caught:
                read(copy)
            assert caught.value.sqlstate == "XX001"
    for path in (checkpoint, first):
        copy = crashed(folder)
        (copy / path.name).unlink()
        with pytest.raises(OperationalError, match="no checkpoint|is missing"):
            read(copy)
    copy = crashed(folder)
    for path in copy.glob("*.wal"):
        path.unlink()
    with pytest.raises(OperationalError, match="is missing"):
        read(copy)
    copy = crashed(folder)
    (copy / checkpoint.name).write_bytes(b"something else altogether")
    with pytest.raises(OperationalError, match="not an exdbsql file of format"):
        read(copy)
    log.close()


def test_a_checkpoint_counts_when_it_is_whole(folder: Path) -> None:
    log = new(folder)
    log.append(b"before")
    file = log.begin_segment()
    file.write(b"a newer state")
    log.append(b"after")
    assert read(crashed(folder)) == ([b"the state"], [b"before", b"after"])
    file.finish()
    assert read(crashed(folder)) == ([b"a newer state"], [b"after"])
    assert len(list(folder.iterdir())) == 3, "the lock, a checkpoint, a segment"
    other = log.begin_segment()
    other.write(b"one that is given up")
    other.abandon()
    log.append(b"later")
    assert read(crashed(folder)) == ([b"a newer state"], [b"after", b"later"])
    log.close()


def test_a_first_start_that_was_cut_short_begins_anew(folder: Path) -> None:
    log = WriteAheadLog(folder)
    assert is_free(crashed(folder))
    log.begin_first_segment()
    log.begin_segment().write(b"half")
    copy = crashed(folder)
    assert is_free(copy)
    log.close()
    assert read_new(copy) == ([b"the state"], [])


def read_new(folder: Path) -> tuple[list[bytes], list[bytes]]:
    new(folder).close()
    return read(folder)


@pytest.mark.sampled
def test_one_process_has_a_folder_at_a_time(folder: Path) -> None:
    log = new(folder)
    script = "import sys, pathlib; from exdbsql.engine.log.wal import *; WriteAheadLog(pathlib.Path(sys.argv[1]))"
    other = forked.run([sys.executable, "-c", script, str(folder)])
    assert f"is open already, in process {os.getpid()}" in other.stderr
    with pytest.raises(OperationalError) as caught:
        WriteAheadLog(folder)
    assert caught.value.sqlstate == "55006"
    log.close()
    read(folder)


# ---- a disk that refuses ----


@contextmanager
def files_of_at_most(size: int) -> Iterator[None]:
    """The system refuses what is behind that many bytes of a file."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


def test_a_file_in_the_place_of_a_folder_is_named(tmp_path: Path) -> None:
    in_the_way = tmp_path / "state"
    in_the_way.touch()
    for folder in (in_the_way, in_the_way / "node-0"):
        with pytest.raises(OperationalError) as caught:
            WriteAheadLog(folder)
        assert caught.value.message == f"{in_the_way}: not a directory"
        assert str(folder) in str(caught.value.hint)


def test_a_write_that_is_refused_leaves_nothing(folder: Path) -> None:
    log = new(folder)
    log.append(b"there")
    length = segment(folder).stat().st_size
    for room in (0, 5, 50):
        with files_of_at_most(length + room), pytest.raises(OperationalError, match="Nothing was committed") as caught:
            log.append(b"x" * 100)
        assert caught.value.sqlstate == "58030"
        assert segment(folder).stat().st_size == length
        assert read(crashed(folder))[1] == [b"there"]
    log.append(b"fits")
    log.close()
    assert read(folder)[1] == [b"there", b"fits"]


def test_a_full_disk_is_named_so(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log = new(folder)

    def full(file: int, data: Any, place: int) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(os, "pwrite", full)
        with pytest.raises(OperationalError, match="No space left") as caught:
            log.append(b"x")
        assert caught.value.sqlstate == "53100"
        with pytest.raises(OperationalError, match="No space left"):
            log.begin_segment()
    log.append(b"goes on in the former segment")
    assert len(list(folder.glob("*.wal"))) == 1
    log.close()
    assert read(folder)[1] == [b"goes on in the former segment"]


def test_a_file_that_is_removed_takes_no_more(folder: Path) -> None:
    log = new(folder)
    log.append(b"there")
    path = segment(folder)
    shutil.rmtree(folder)
    folder.mkdir()
    path.write_bytes(b"of somebody else")
    for _ in range(2):
        with pytest.raises(OperationalError, match="was removed while the database was open") as caught:
            log.append(b"would be gone")
        assert caught.value.sqlstate == "58030"
        assert "Export them" in caught.value.hint  # a restart would lose the rows
    with pytest.raises(OperationalError, match="was removed"):
        log.begin_segment()
    log.close()
    assert path.read_bytes() == b"of somebody else"


def test_a_checkpoint_that_is_refused_is_no_harm(folder: Path) -> None:
    log = new(folder)
    file = log.begin_segment()
    with files_of_at_most(50), pytest.raises(OperationalError):
        file.write(b"x" * 100)
    file.abandon()
    log.append(b"on")
    log.close()
    assert read(folder) == ([b"the state"], [b"on"])


def test_a_sync_that_is_refused_ends_the_log_at_what_is_on_the_disk(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = new(folder)
    log.append(b"on the disk")
    log.sync()
    log.append(b"perhaps")
    log.append(b"neither")

    def refuse(file: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    with monkeypatch.context() as patched:
        patched.setattr(wal, "_sync_file", refuse)
        with pytest.raises(OperationalError, match="open it again") as caught:
            log.sync()
        assert caught.value.sqlstate == "58030"
    for refused in (log.sync, lambda: log.append(b"x"), log.begin_segment):
        with pytest.raises(OperationalError, match="Input/output error"):
            refused()
    log.close()
    assert read(folder)[1] == [b"on the disk"]


# ---- threads and interrupts ----


def test_threads_that_commit_together_share_syncs(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log = new(folder)
    syncs: list[int] = []
    together, guard = Barrier(8), Lock()

    def counted(file: int) -> None:
        syncs.append(log.end)
        sleep(0.0005)

    monkeypatch.setattr(wal, "_sync_file", counted)

    def commit(number: int) -> None:
        for turn in range(20):
            together.wait()
            with guard:
                log.append(b"%d %d" % (number, turn))
                end = log.end
            log.sync(end)
            assert log._synced >= end

    threads = [Thread(target=commit, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(syncs) < 8 * 20
    assert len(read(crashed(folder))[1]) == 8 * 20
    log.close()


class InterruptAt:
    """Raises KeyboardInterrupt at the n-th place in the module where the interpreter looks for interrupts: the beginning of a function of
    ours, the return of one in C."""

    def __init__(self, number: int) -> None:
        self.left = number

    def __call__(self, frame: FrameType, event: str, _: Any) -> None:
        if frame.f_code.co_filename in (wal.__file__, framed.__code__.co_filename) and event in ("call", "c_return"):
            self.left -= 1
            if self.left == 0:
                sys.setprofile(None)
                raise KeyboardInterrupt


def interrupted_at(number: int, work: Callable[[], object]) -> bool:
    sys.setprofile(InterruptAt(number))
    try:
        work()
    except KeyboardInterrupt:
        return True
    finally:
        sys.setprofile(None)
    return False


def test_an_interrupted_append_has_happened_or_not(folder: Path) -> None:
    log = new(folder)
    there: list[bytes] = []
    number, interrupted = 0, True
    while interrupted:
        number += 1
        record = b"record %d" % number
        end = log.end
        interrupted = interrupted_at(number, lambda record=record: log.append(record))  # type: ignore[misc]
        assert interrupted == (log.end == end)
        there += [] if interrupted else [record]
        assert read(crashed(folder))[1] == there, number
        log.append(b"between")
        there.append(b"between")
    assert number > 10
    log.close()


def test_an_interrupted_segment_or_sync_loses_nothing(folder: Path) -> None:
    log = new(folder)
    there: list[bytes] = []
    for work in (log.begin_segment, log.sync):
        number, interrupted = 0, True
        while interrupted:
            number += 1
            there.append(b"record %d" % number)
            log.append(there[-1])
            interrupted = interrupted_at(number, work)
            there.append(b"on")
            log.append(b"on")
            assert read(crashed(folder))[1] == there, number
        assert number > 3
    log.close()


def test_a_failed_start_unlocks_the_folder(folder: Path) -> None:
    new(folder).close()
    obstacle = folder / f"not a file{wal._UNFINISHED}"
    obstacle.mkdir()
    with pytest.raises(OperationalError) as caught:
        WriteAheadLog(folder)
    obstacle.rmdir()
    assert read(folder) == ([b"the state"], [])
    assert obstacle.name in str(caught.value)


@pytest.mark.parametrize("is_ours", [True, False])
def test_only_a_file_of_another_format_suggests_another_version(folder: Path, is_ours: bool) -> None:
    new(folder).close()
    segment(folder).write_bytes(HEADER.pack(MAGIC if is_ours else b"foreign", 99) + framed(b"record"))
    with pytest.raises(OperationalError, match="not an exdbsql file") as caught:
        read(folder)
    assert ("version" in (caught.value.hint or "")) is is_ours


def test_the_sync_of_a_checkpoint_is_timed(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log, clock = new(folder), [100.0]
    file, before = log.begin_segment(), log.counters.checkpoint_sync_s
    monkeypatch.setattr(wal, "monotonic", lambda: clock[-1])
    monkeypatch.setattr(wal, "sync_file", lambda file: clock.append(103.0))
    file.finish()
    log.close()
    assert log.counters.checkpoint_sync_s == before + 3


def test_a_record_uses_the_reserve_of_a_full_disk(folder: Path) -> None:
    log = new(folder)

    def full(file: int, data: Any, place: int) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(os, "pwrite", full)
        log.make_room = lambda size, can_wait: patched.undo() or True
        log.append(b"fits now")
    log.close()
    assert read(folder)[1] == [b"fits now"]


def test_a_finished_checkpoint_holds_no_descriptor(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log, synced = new(folder), []
    file = log.begin_segment()
    monkeypatch.setattr(wal, "sync_file", synced.append)
    file.finish()
    checkpoint = max(folder.glob("*.checkpoint")).stat()
    with suppress(OSError):  # the descriptor is closed, or another thread has reused it
        assert not os.path.samestat(os.fstat(synced[0]), checkpoint)
    log.close()


def test_obsolete_files_that_are_open_on_windows_stay_until_the_next_checkpoint(folder: Path, monkeypatch, caplog):
    def checkpoint(state: bytes) -> None:
        file = log.begin_segment()
        file.write(state)
        file.finish()

    def refuse(path, **_):
        raise PermissionError(errno.EACCES, "the file is being used by another process", path)

    caplog.set_level("INFO")
    log = new(folder)
    log.append(b"superseded")
    with monkeypatch.context() as windows:
        windows.setattr(os, "unlink", refuse)
        log.begin_segment().abandon()
        checkpoint(b"second")
        log.append(b"later")
        log.close()
        log = WriteAheadLog(folder)
        assert (list(log.checkpoint()), list(log.records())) == ([b"second"], [b"later"])
    assert "000000000003.checkpoint.new is obsolete" in caplog.text
    assert [path.name for path, _, _ in log.stored_files()] == ["000000000004.checkpoint", "000000000004.wal"]
    assert log.size == segment(folder).stat().st_size
    checkpoint(b"third")
    log.close()
    assert sorted(os.listdir(folder)) == ["000000000005.checkpoint", "000000000005.wal", "lock"]
