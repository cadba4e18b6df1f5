"""Damaged backups and directories are found, and no data is overwritten."""

import os
import shutil
from pathlib import Path

import pytest

import exdbsql
from exdbsql.backup import file_format
from exdbsql.backup.file_format import MANIFEST, REPLICATED
from exdbsql.engine.log.records import framed
from exdbsql.schema.types.codec import pack


@pytest.fixture
def folder(tmp_path):
    with exdbsql.connect(tmp_path / "db") as con:
        con.autocommit = True
        con.execute("CREATE TABLE a (id integer PRIMARY KEY)")
        for key in range(3):
            con.execute("INSERT INTO a VALUES (?)", [key])
    return tmp_path / "db"


@pytest.fixture
def backup(folder):
    with exdbsql.connect(folder) as con:
        con.backup(folder.with_name("b"))
    return folder.with_name("b")


def contents(folder):
    return {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in folder.iterdir()}


def flipped(data, at):
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]


def test_format_1_stays_readable(tmp_path, query):
    exdbsql.restore(Path(__file__).with_name("format1.backup"), tmp_path)
    with exdbsql.connect(tmp_path) as con:
        assert query(con, "SELECT *, nextval('t_a_seq') FROM t, d") == [(1, "x", 1, 2)]


def test_every_truncation_and_changed_byte_is_refused(backup, tmp_path):
    good = backup.read_bytes()
    for bad in [good + b"\0", *(one for at in range(len(good)) for one in (good[:at], flipped(good, at)))]:
        backup.unlink()
        backup.write_bytes(bad)
        for check in (exdbsql.verify, lambda path: exdbsql.restore(path, tmp_path / "parent/new")):
            with pytest.raises(exdbsql.Error, match=r"truncated|checksum|not an exdbsql backup|has format"):
                check(backup)
    assert not (tmp_path / "parent").exists()


@pytest.mark.parametrize(
    "chunk", [pack(["rows", 1, None, [(1, 2)] * 3]), pack(["rows", 1, None, [(1,)]]), b"\xc1", b""]
)
def test_wrong_contents_under_a_correct_checksum(backup, chunk):
    with file_format.open_backup(backup) as opened:
        records = [(MANIFEST, opened.manifest.to_bytes()), (REPLICATED, chunk)]
    backup.write_bytes(b"".join(file_format.encode(records)))
    with pytest.raises(exdbsql.OperationalError, match="is damaged"):
        exdbsql.verify(backup)


def test_restore_overwrites_nothing(backup, folder, tmp_path):
    before = contents(folder)
    for target, message in ((folder, "is not empty"), (tmp_path, "is not empty"), (backup, "Not a directory")):
        with pytest.raises(exdbsql.OperationalError, match=message):
            exdbsql.restore(backup, target)
    with pytest.raises(exdbsql.InvalidParameterError, match="no rows of node 3"):
        exdbsql.restore(backup, tmp_path / "new", node=3)
    assert (contents(folder), sorted(os.listdir(tmp_path))) == (before, ["b", "db"])


def test_an_interrupted_restore_never_opens(backup, tmp_path):
    def interrupt(*_):
        shutil.copytree(tmp_path / "new", tmp_path / "crashed")
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        exdbsql.restore(backup, tmp_path / "new", progress=interrupt)
    assert not (tmp_path / "new").exists()
    for use in (exdbsql.connect, exdbsql.verify, lambda path: exdbsql.restore(backup, path)):
        with pytest.raises(exdbsql.OperationalError, match="unfinished restore"):
            use(tmp_path / "crashed")


@pytest.mark.parametrize(
    ("suffix", "damage", "message"),
    [
        ("wal", lambda data: flipped(data, 40), "byte 12 is corrupt"),
        ("wal", lambda data: flipped(data, 0), "not an exdbsql file"),
        ("wal", None, "segment is missing"),
        ("checkpoint", lambda data: flipped(data, len(data) - 1), "is corrupt"),
        ("checkpoint", lambda data: data.removesuffix(framed(pack(["end", 0]))), "checkpoint is incomplete"),
        ("checkpoint", lambda data: data[:12], "checkpoint is incomplete"),
        ("checkpoint", lambda data: b"", "the header is corrupt"),
        ("checkpoint", None, "no checkpoint"),
    ],
)
def test_damage_in_a_directory(folder, suffix, damage, message):
    (path,) = folder.glob(f"*.{suffix}")
    if damage is None:
        path.unlink()
    else:
        path.write_bytes(damage(path.read_bytes()))
    before = contents(folder)
    with pytest.raises(exdbsql.OperationalError, match=message) as caught:
        exdbsql.verify(folder)
    assert (caught.value.sqlstate, contents(folder)) == ("XX001", before)


def test_the_traces_of_a_crash_are_reported_and_left(folder):
    (path,) = folder.glob("*.wal")
    path.write_bytes(path.read_bytes()[:-1])
    (folder / "000000000009.checkpoint.new").touch()
    (folder / "lock").unlink()
    before = contents(folder)
    (warning,) = exdbsql.verify(folder).warnings
    assert "recovery would discard it" in warning
    assert contents(folder) == before


def test_a_checkpoint_during_verification_is_no_damage(folder):
    with exdbsql.connect(folder) as con:
        once = [con.session._database.storage.write_checkpoint]
        assert exdbsql.verify(folder, progress=lambda *_: once and once.pop()()).checked == [folder]
        assert not once


def test_nothing_to_verify(tmp_path):
    for path, message in ((tmp_path, "contains no database"), (tmp_path / "missing", "No such file")):
        with pytest.raises(exdbsql.OperationalError, match=message):
            exdbsql.verify(path)
