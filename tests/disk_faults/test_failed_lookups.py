"""A checkpoint during which one search for files fails loses nothing in a crash."""

import errno
import os
import shutil
from contextlib import suppress
from itertools import count

import pytest

import exdbsql
from exdbsql.engine.log.wal import WORKING_TABLES


@pytest.mark.rocksdb
@pytest.mark.parametrize(("call", "number"), [("stat", errno.EIO), ("scandir", errno.EMFILE)])
def test_each_lookup_of_a_checkpoint_fails_once(tmp_path, monkeypatch, call, number):
    real = getattr(os, call)

    def failing(path, *arguments, **options):
        if str(path).startswith(str(folder)) and next(calls) == at:
            raise OSError(number, os.strerror(number), str(path))
        return real(path, *arguments, **options)

    for at in count():
        folder, crashed, calls = tmp_path / f"{at}.live", tmp_path / f"{at}.crashed", count()
        with exdbsql.connect(folder) as con:
            con.autocommit = True
            con.execute("CREATE TABLE t (id integer PRIMARY KEY) WITH (storage = disk)")
            con.execute("INSERT INTO t SELECT generate_series(1, 100)")
            with monkeypatch.context() as patch, suppress(exdbsql.OperationalError):
                patch.setattr(os, call, failing)
                con.execute("CHECKPOINT")
            shutil.copytree(folder, crashed, ignore=shutil.ignore_patterns(WORKING_TABLES))
        with exdbsql.connect(crashed) as con:
            assert con.execute("SELECT sum(id) FROM t").fetchall() == [(5050,)], at
        if next(calls) <= at:
            break
    assert at > 1
