"""Imports dumps into a new database."""

import pytest

import exdbsql
from exdbsql.shell.importing.loading.loader import load
from exdbsql.shell.importing.losses import Loss
from exdbsql.shell.importing.mysql.source import open_source
from exdbsql.shell.importing.steps import Options
from exdbsql.shell.importing.tolerance import Tolerance


class Importer:
    def __init__(self, connection, path):
        self.connection, self.path = connection, path

    def load(self, dump, *, if_exists="refuse", **options):
        """Returns the reasons of the omissions by subject."""
        self.path.write_bytes(dump if isinstance(dump, bytes) else dump.encode())
        with open_source(self.path, Options(**options)) as plan:
            report = load(
                self.connection, plan, Tolerance(set(Loss)), if_exists=if_exists, only_data=options.get("append", False)
            )
        self.connection.execute("COMMIT")
        return {omission.subject: omission.reason for omission in report.omissions}

    def rows(self, sql):
        return [tuple(row) for row in self.connection.execute(sql).fetchall()]


@pytest.fixture
def importer(tmp_path):
    connection = exdbsql.connect()
    yield Importer(connection, tmp_path / "dump.sql")
    connection.close()
