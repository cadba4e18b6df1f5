"""pytest-django with the option `exdbsql_django`, on the application in examples/django_guestbook."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytest.importorskip("pytest_django")

ROOT = Path(__file__).parents[2]
GUESTBOOK = ROOT / "examples" / "django_guestbook"

# No database below exists. The hosts are folders without a socket.
POSTGRESQL = """
from guestbook.settings import *
primary = {
    "ENGINE": "django.db.backends.postgresql", "HOST": "/nonexistent/a", "NAME": "shop", "USER": "ann", "PASSWORD": "x",
    "OPTIONS": {"sslmode": "verify-full", "sslrootcert": "missing.pem", "options": "-c statement_timeout=1h"},
}
DATABASES = {
    "default": primary,
    "replica": {**primary, "HOST": "/nonexistent/b", "TEST": {"MIRROR": "default"}},
    "archive": {**primary, "HOST": "/nonexistent/c"},
    "cache": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
}
"""
SQLITE = """
from guestbook.settings import *
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3", "OPTIONS": {"timeout": 9}}}
"""
FOLDER = """
from guestbook.settings import *
DATABASES = {"default": {"ENGINE": "exdbsql.integrations.django", "NAME": "./data", "OPTIONS": {"archive": "./archive"}}}
"""

COMMON_TESTS = """
from urllib.request import Request, urlopen
import pytest
from django.db import connection, connections
from django.db.migrations.recorder import MigrationRecorder
from guestbook.models import Entry
from guestbook.tests import AdminTests, EntryTests

assert connection.vendor == "postgresql"

def test_migrations_ran_on_exdbsql(db):
    assert "exdbsql" in connection.cursor().execute("SELECT version()").fetchone()[0]
    assert MigrationRecorder.Migration.objects.filter(app="guestbook").exists()

def test_live_server(live_server):
    urlopen(Request(f"{live_server}/entries/a", b"Hello", method="PUT")).close()
    assert Entry.objects.get().text == "Hello"
"""
ALIAS_TESTS = """
@pytest.mark.django_db(transaction=True, databases="__all__")
def test_aliases():
    Entry.objects.create(slug="a", text="Hello")
    counts = {alias: Entry.objects.using(alias).count() for alias in connections}
    assert counts == {"default": 1, "replica": 1, "archive": 0, "cache": 0}
    assert connections["cache"].vendor == "sqlite"
    assert connection.cursor().execute("SHOW statement_timeout").fetchone() == ("1h",)
"""


@pytest.fixture
def run(tmp_path):
    def run_pytest(settings, tests, *options, status=0):
        (tmp_path / "pytest.ini").write_text("[pytest]\nDJANGO_SETTINGS_MODULE = settings\nexdbsql_django = true\n")
        (tmp_path / "settings.py").write_text(settings)
        (tmp_path / "test_it.py").write_text(tests)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
        environment["PYTHONPATH"] = os.pathsep.join(
            map(str, (ROOT, GUESTBOOK, tmp_path, os.getenv("PYTHONPATH", ROOT)))
        )
        command = [sys.executable, "-m", "pytest", "-p", "exdbsql.testing.plugin", *options]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    return run_pytest


def test_a_postgresql_project_with_several_databases(run):
    assert "6 passed" in run(POSTGRESQL, COMMON_TESTS + ALIAS_TESTS)


def test_a_sqlite_project_with_xdist(run):
    assert "5 passed" in run(SQLITE, COMMON_TESTS, "-n", "2")


@pytest.mark.parametrize("options", [(), ("-o", "exdbsql_django=false", "-n", "2")])
def test_a_project_with_a_folder(run, tmp_path, options):
    assert "5 passed" in run(FOLDER, COMMON_TESTS, *options)
    assert [name for name in ("data", "archive", "data.test") if (tmp_path / name).exists()] == ["data.test"] * bool(
        options
    )


def test_the_settings_stay_unchanged_without_the_option(run):
    test = "def test_it(settings, exdbsql_url):\n    assert settings.DATABASES['default']['HOST'] == '/nonexistent/a'"
    assert "1 passed" in run(POSTGRESQL, test, "-o", "exdbsql_django=false")


def test_missing_settings_are_reported(run):
    output = run("", "", "-o", "DJANGO_SETTINGS_MODULE=", status=pytest.ExitCode.USAGE_ERROR)
    assert "set DJANGO_SETTINGS_MODULE" in output
