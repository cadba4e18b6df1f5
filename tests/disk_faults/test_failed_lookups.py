"""A failed search for a file never passes for its absence."""

import errno
import os
import shutil
from itertools import count

import pytest

import exdbsql
from exdbsql.engine.log.wal import RESTORING, WORKING_TABLES


def fail(patch, call, number, is_affected):
    real = getattr(os, call)

    def failing(path, *arguments, **options):
        if is_affected(str(path)):
            raise OSError(number, os.strerror(number), str(path))
        return real(path, *arguments, **options)

    patch.setattr(os, call, failing)


def checkpoint_with_faults(folder, call, number, first, is_lasting):
    """Return the folder to open afterwards, and whether a call has failed."""
    calls = count()

    def is_affected(path):
        return path.startswith(str(folder)) and (next(calls) >= first if is_lasting else next(calls) == first)

    with exdbsql.connect(folder) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (id integer PRIMARY KEY) WITH (storage = disk)")
        con.execute("INSERT INTO t SELECT generate_series(1, 100)")
        if is_lasting:  # The next one then has no commits.
            con.execute("CHECKPOINT")
        try:
            with pytest.MonkeyPatch.context() as patch:
                fail(patch, call, number, is_affected)
                con.execute("CHECKPOINT")
        except exdbsql.OperationalError:  # A copy would race with the next attempt.
            return folder, True
        crashed = shutil.copytree(folder, f"{folder}.crashed", ignore=shutil.ignore_patterns(WORKING_TABLES))
        return crashed, next(calls) > first


@pytest.mark.rocksdb
@pytest.mark.parametrize("is_lasting", [False, True])
@pytest.mark.parametrize(
    ("call", "number"), [("stat", errno.EIO), ("scandir", errno.EMFILE), ("scandir", errno.EACCES)]
)
def test_a_checkpoint_keeps_its_table_files(tmp_path, call, number, is_lasting):
    for first in count():
        folder, has_failed = checkpoint_with_faults(tmp_path / f"{first}.db", call, number, first, is_lasting)
        with exdbsql.connect(folder) as con:
            assert con.execute("SELECT sum(id) FROM t").fetchall() == [(5050,)], first
        if not has_failed:
            break
    assert first > 1


@pytest.mark.parametrize("marker", [RESTORING, "archived"])
def test_a_start_does_not_overlook_a_marker(tmp_path, monkeypatch, marker):
    exdbsql.connect(tmp_path).close()
    fail(monkeypatch, "stat", errno.EIO, lambda path: os.path.basename(path) == marker)
    with pytest.raises(exdbsql.OperationalError, match="Input/output error"):
        exdbsql.connect(tmp_path)
