"""The pytest plugin, in runs of pytest on small projects."""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

import exdbsql

PYPROJECT = Path(__file__).parents[3] / "pyproject.toml"
ENTRY_POINTS = tomllib.loads(PYPROJECT.read_text(encoding="utf-8"))["project"]["entry-points"]


@pytest.fixture
def run(tmp_path):
    """Runs pytest on one test file. A distribution in `site` registers the plugin as an installed wheel does."""
    metadata = tmp_path / "site" / "exdbsql-0.dist-info"
    metadata.mkdir(parents=True)
    ((name, module),) = ENTRY_POINTS["pytest11"].items()
    (metadata / "METADATA").write_text("Name: exdbsql\nVersion: 0\n")
    (metadata / "entry_points.txt").write_text(f"[pytest11]\n{name} = {module}\n")
    (metadata / "RECORD").write_text("exdbsql/__init__.py,,\n")
    (metadata.parent / "exdbsql").symlink_to(Path(exdbsql.__file__).parent)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment["PYTHONPATH"] = str(metadata.parent)

    def run_pytest(source, *options, status=0):
        (tmp_path / "test_it.py").write_text(source)
        command = [sys.executable, "-P", "-m", "pytest", "-W", "error", "--basetemp", "temp", "test_it.py", *options]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    return run_pytest


UNRELATED = """
import sys
from importlib.machinery import SourceFileLoader

def test_unaffected(request):
    assert request.config.pluginmanager.has_plugin("exdbsql.testing.plugin")
    loaded = sorted(name for name in sys.modules if name.startswith("exdbsql"))
    assert loaded == ["exdbsql", "exdbsql.testing", "exdbsql.testing.plugin"]
    assert [name for name in request.fixturenames if "exdbsql" in name] == []
    import exdbsql.schema.errors
    assert type(exdbsql.schema.errors.__loader__) is SourceFileLoader
"""


def test_a_run_that_does_not_use_the_plugin_imports_and_rewrites_nothing(run):
    assert "1 passed" in run(UNRELATED)


USES_URL = """
import subprocess, sys, psycopg, pytest

@pytest.mark.parametrize("number", range(4))
def test_empty(exdbsql_url, number):
    with psycopg.connect(exdbsql_url) as connection:
        connection.execute("CREATE TABLE t (id serial); CREATE ROLE ann")
        assert connection.execute("INSERT INTO t DEFAULT VALUES RETURNING id").fetchall() == [(1,)]

def test_subprocess(exdbsql_url):
    program = "import psycopg, sys; psycopg.connect(sys.argv[1], autocommit=True).execute('CREATE TABLE t (a int)')"
    subprocess.run([sys.executable, "-P", "-c", program, exdbsql_url], check=True)
    with psycopg.connect(exdbsql_url) as connection:
        assert connection.execute("SELECT * FROM t").fetchall() == []
"""


@pytest.mark.parametrize(
    "options", [("-p", "exdbsql.testing.plugin"), pytest.param(("-n", "2"), marks=pytest.mark.slow)]
)
@pytest.mark.slow
def test_each_test_has_an_empty_database(run, tmp_path, options):
    (tmp_path / "msgpack.py").write_text("raise ImportError('a module of the project')")
    assert "5 passed" in run(USES_URL, *options)


USES_CLUSTER = """
import psycopg

def test_failover(exdbsql_cluster):
    cluster = exdbsql_cluster
    with psycopg.connect(cluster.url(0)) as connection:
        assert connection.execute("SELECT * FROM pg_tables WHERE schemaname = 'public'").fetchall() == []
        connection.execute("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1)")
    cluster.kill(0)
    with psycopg.connect(cluster.multi_host_url) as connection:
        connection.execute("INSERT INTO t VALUES (2)")
    cluster.start(0)
    cluster.wait_ready(0)
    with psycopg.connect(cluster.url(0)) as connection:
        assert connection.execute("SELECT a FROM t ORDER BY a").fetchall() == [(1,), (2,)]
"""


@pytest.mark.slow
def test_a_test_can_kill_and_start_a_node(run):
    assert "1 passed" in run(USES_CLUSTER)


@pytest.mark.slow
def test_the_django_option_names_the_missing_plugin(run):
    output = run("", "-o", "exdbsql_django=true", "-p", "no:django", status=pytest.ExitCode.USAGE_ERROR)
    assert "pip install pytest-django" in output
