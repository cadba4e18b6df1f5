"""An archive in a folder, with short pauses."""

import re
from contextlib import contextmanager
from itertools import count

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.archive import archiver
from exdbsql.archive.layout import as_time
from exdbsql.engine.txn.shared import state
from exdbsql.schema.distribution.hybrid_clock import wall_clock_us
from exdbsql.shell.cli import main
from waiting import eventually


class Archive:
    def __init__(self, folder):
        self.folder, self.path, self._copies = folder, folder / "archive", count()

    def connect(self, name="db", **settings):
        con = exdbsql.connect(name and self.folder / name, archive=exdbsql.ArchiveParams(self.path, **settings))
        con.autocommit = True
        return con

    def status(self, con):
        return con._session._database.backups.archive_status()

    def wait(self, *cons):
        eventually(lambda: not any(self.status(con).lag_s for con in cons))

    def write(self, con, *statements):
        """Each statement gets its own object."""
        for statement in statements:
            con.execute(statement)
            self.wait(con)

    def objects(self, kind="commits", node="*"):
        return sorted(path for path in self.path.glob(f"{kind}/*.{node}.*/**/*") if path.is_file())

    def run(self, command, *words):
        return CliRunner().invoke(main, [command, str(self.path), *map(str, words)], catch_exceptions=False)

    def history(self, *words):
        return [line.split("\t") for line in self.run("history", *words).stdout.splitlines() if "\t" in line]

    def restored(self, sql="TABLE t", **moment):
        exdbsql.restore(self.path, copy := self.folder / f"copy{next(self._copies)}", **moment)
        with exdbsql.connect(copy) as con:
            return sorted(row[0] if len(row) == 1 else row for row in con.execute(sql))

    def choices(self, sql="TABLE t", **moment):
        """The rows at a time, or those of each choice that the error about a clock step offers."""
        try:
            return [self.restored(sql, **moment)]
        except exdbsql.InvalidParameterError as error:
            if " stepped " not in error.message:
                raise
            offered = re.findall(r"--before ([\d:]+)|the end", error.message)
        return [self.restored(sql, **moment | {"to": None, "before": one or None}) for one in offered]


@pytest.fixture
def archive(tmp_path, monkeypatch):
    monkeypatch.setattr(archiver, "INTERVAL_S", 0.01)
    monkeypatch.setattr(archiver, "RETRY_S", 0.01)
    return Archive(tmp_path)


class Clock:
    """The clock of all databases that are opened later."""

    offset_s = 0

    def __call__(self):
        return wall_clock_us() + int(self.offset_s * 10**6)

    @contextmanager
    def stepped(self, seconds):
        self.offset_s += seconds
        yield
        self.offset_s -= seconds

    def now(self):
        return as_time(self())


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(state, "wall_clock_us", made := Clock())
    return made
