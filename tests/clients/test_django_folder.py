"""The backend `exdbsql.integrations.django`, on the application in examples/django_guestbook."""

# The tests name imported fixtures as arguments.
# ruff: noqa: F811

import os
import re
import shutil
import signal
import subprocess
import sys
from importlib.util import cache_from_source
from pathlib import Path

import pytest

import exdbsql
import loopback

from ..exdbsql.other_process import Raised
from ..exdbsql.sharing.conftest import process, sockets  # noqa: F401  fixtures
from ..exdbsql.sharing.test_shared_folders import leave, opening, owner_pid

pytest.importorskip("django")

ROOT = Path(__file__).parents[2]
GUESTBOOK = ROOT / "examples" / "django_guestbook"
SETTINGS = """
from pathlib import Path
from guestbook.settings import *
own = {{"ENGINE": "exdbsql.integrations.django", "NAME": Path(__file__).parent / "data"}}
DATABASES = {{"default": own | {!r}, "replica": own | {{"TEST": {{"MIRROR": "default"}}}}}}
"""
MIRROR_TEST = """
from django.test import TransactionTestCase
from guestbook.models import Entry

class MirrorTests(TransactionTestCase):
    databases = "__all__"

    def test_mirror(self):
        Entry.objects.create(slug="a", text="Hello")
        self.assertEqual(Entry.objects.using("replica").count(), 1)
"""
PRELUDE = """
import os, django
django.setup()
from django.db import OperationalError, close_old_connections, connection, transaction
def value(sql):
    return connection.cursor().execute(sql).fetchone()[0]
"""


class Project:
    def __init__(self, path):
        self.path, self.folder = path, path / "data"
        self.configure()

    def configure(self, **settings):
        (self.path / "settings.py").write_text(SETTINGS.format(settings))
        Path(cache_from_source(self.path / "settings.py")).unlink(missing_ok=True)  # Its time has whole seconds.

    def run(self, *arguments, status=0, **variables):
        paths = os.pathsep.join(map(str, (ROOT, GUESTBOOK, self.path, *sys.path)))
        environment = os.environ | variables | {"PYTHONPATH": paths, "DJANGO_SETTINGS_MODULE": "settings"}
        command = [sys.executable, *arguments]
        done = subprocess.run(command, cwd=self.path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def manage(self, *arguments, **options):
        return self.run("-m", "django", *arguments, **options)

    def start(self, process):
        """A Django process that evaluates expressions."""
        paths = [str(GUESTBOOK), str(self.path)]
        return process(
            f"__import__('sys').path.extend({paths!r})",
            "os.environ.update(DJANGO_SETTINGS_MODULE='settings')",
            f"exec({PRELUDE!r})",
        )


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


@pytest.fixture(params=["persistent", "pool"])
def reuse(request):
    if request.param == "persistent":
        return {"CONN_MAX_AGE": None}
    pytest.importorskip("psycopg_pool")
    return {"OPTIONS": {"pool": {"min_size": 8, "timeout": 20}}}


def test_migrate_with_options_of_both_kinds_and_a_role(project):
    archive = project.path / "archive"
    project.configure(OPTIONS={"archive": str(archive), "options": "-c statement_timeout=1h"})
    assert "Applying guestbook.0001" in project.manage("migrate")
    with exdbsql.open(project.folder, archive=archive) as db, db.connect() as con:
        assert con.execute("SELECT count(*) FROM guestbook_entry").fetchall() == [(0,)]
        con.execute("CREATE ROLE ann LOGIN")
        con.commit()
        project.configure(USER="ann", OPTIONS={"options": "-c statement_timeout=1h"})
        program = PRELUDE + "print(value('SELECT current_user'), value('SHOW statement_timeout'))"
        assert project.run("-c", program) == "ann 1h\n"
        project.configure(USER="nobody")
        assert "django.db.utils.OperationalError" in project.run("-c", program, status=1)
        project.configure(OPTIONS={"http": True})
        assert re.search("ImproperlyConfigured: .*http: the database", project.run("-c", program, status=1))


@pytest.mark.skipif(not shutil.which("psql"), reason="needs psql")
def test_dbshell(project):
    assert project.manage("dbshell", "--", "-XAtc", "SELECT current_user") == "exdb\n"


@pytest.mark.slow
def test_tests_leave_the_application_alone(project, reuse):
    node = f"127.0.0.1:{loopback.free_ports(1)[0]}"
    options = reuse.get("OPTIONS", {}) | {"join": node, "archive": "archive", "assume_role": "ann"}
    project.configure(**reuse | {"USER": "ann", "OPTIONS": options})
    (project.path / "test_mirror.py").write_text(MIRROR_TEST)
    variables = {"EXDBSQL_CLUSTER_JOIN": node, "EXDBSQL_ARCHIVE_URL": str(project.path / "archive")}
    command = "test", "guestbook", "test_mirror", "--noinput"
    assert "Ran 4 tests" in project.manage(*command, "--keepdb", "--parallel", "2", **variables)
    assert "No migrations to apply" in project.manage(*command, "--keepdb", "-v2", **variables)
    assert "Destroying old test database" in project.manage(*command, "--parallel", "2", **variables)
    assert not project.folder.exists() and not (project.path / "archive").exists()
    with exdbsql.connect(project.path / "data.test") as con:
        assert con.target_description[1] is None
        assert con.execute("SELECT datname FROM pg_database WHERE datname LIKE 'test%'").fetchall() == []


def test_tests_refuse_the_folder_of_an_application(project):
    exdbsql.connect(project.path / "other", archive=project.path / "archive").close()
    for folder in "./data", "./data/tests", "./other":
        project.configure(TEST={"FOLDER": folder})
        assert "belongs to an application" in project.manage("test", "guestbook", status=1)
    assert not project.folder.exists()


@pytest.mark.slow
def test_requests_go_on_with_the_next_owner(project, process, reuse):
    project.configure(**reuse)
    owner, worker = process(opening(project.folder)), project.start(process)
    for end in bool, lambda: leave(owner), lambda: os.kill(owner_pid(project.folder), signal.SIGKILL):
        end()
        assert worker.ask("[close_old_connections(), value('SELECT 1'), close_old_connections()][1]") == 1
    assert owner_pid(project.folder) != worker.process.pid


def test_a_job_runner_gets_one_error(project, process):
    owner, runner = process(opening(project.folder)), project.start(process)
    assert runner.ask("value('SELECT pg_try_advisory_lock(1)')")
    owner.kill()
    with pytest.raises(Raised, match="^OperationalError"):
        runner.ask("value('SELECT 1')")
    assert runner.ask("value('SELECT 1')") == 1


def test_connecting_outlasts_an_owner_that_dies_during_the_login(project, process):
    owner, worker = process(opening(project.folder)), project.start(process)
    owner.ask("setattr(__import__('exdbsql.server.login').server.login.Login, 'data_received', lambda *_: os._exit(9))")
    assert worker.ask("value('SELECT 1')") == 1
    assert owner.process.wait() == 9


def test_a_forked_child_keeps_the_folder_open(project):
    program = """if True:
        value("SELECT 1"), connection.close()
        parent_is_gone, parent = os.pipe()
        if os.fork() == 0:
            os.close(parent), os.read(parent_is_gone, 1)
            print(value("SELECT 2"))"""
    assert project.run("-W", "ignore", "-c", PRELUDE + program) == "2\n"
