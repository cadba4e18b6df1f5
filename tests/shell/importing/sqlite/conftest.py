"""Imports a SQLite source into an in-memory database."""

import sqlite3
from contextlib import closing

import pytest

import exdbsql
from exdbsql.shell.importing.loading.loader import load
from exdbsql.shell.importing.losses import Loss
from exdbsql.shell.importing.sqlite.source import open_source
from exdbsql.shell.importing.steps import Options
from exdbsql.shell.importing.tolerance import Tolerance


class Migration:
    def __init__(self, path, source, target):
        self.path, self.source, self.target = path, source, target

    def load(self, path, **options):
        """Returns the reason of each omission by its subject."""
        with open_source(path, Options(**options)) as plan:
            report = load(self.target, plan, Tolerance(set(Loss)), only_data=options.get("append", False))
        self.target.execute("COMMIT")
        return {each.subject: each.reason for each in report.omissions}

    def file(self, script, **options):
        self.source.executescript(script)
        return self.load(self.path, **options)

    def dump(self, data, **options):
        path = self.path.with_name("dump.sql")
        path.write_bytes(data if isinstance(data, bytes) else data.encode())
        return self.load(path, **options)

    def run(self, script):
        for sql in script.split(";"):
            self.target.execute(sql)

    def rows(self, sql):
        return [tuple(row) for row in self.target.execute(sql).fetchall()]


@pytest.fixture
def migration(tmp_path):
    path = tmp_path / "a #1?.db"
    with (
        closing(sqlite3.connect(path, isolation_level=None)) as source,
        closing(exdbsql.connect()) as target,
    ):
        source.execute("PRAGMA synchronous = OFF")
        yield Migration(path, source, target)
