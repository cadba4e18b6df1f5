"""One cluster of three nodes for all client programs. `make test-clients` runs these tests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import local_cluster
import loopback

sys.path.insert(0, str(Path(__file__).parent))


@pytest.fixture(scope="session")
def ports(tmp_path_factory):
    """The SQL ports of a cluster from `exdbsql init`. Commits wait for all nodes, so tests may switch nodes."""
    folder, first = tmp_path_factory.mktemp("clients") / "cluster", loopback.free_ports(6)[0]
    local_cluster.init(folder, 3, first, first + 3)
    with local_cluster.running(folder) as cluster:
        with cluster.connect(0) as connection:
            connection.execute("SET synchronous_commit = 'all'")
            connection.execute("ALTER ROLE exdb SET synchronous_commit = 'all'")
        yield [first, first + 1, first + 2]


@pytest.fixture
def urls(ports):
    return [f"postgresql://exdb@127.0.0.1:{port}/exdb" for port in ports]


@pytest.fixture
def run(tmp_path):
    """Runs a program without the user's configuration, and returns its output."""

    def run_program(*command, stdin=""):
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("PG", "XDG_"))}
        environment["HOME"] = str(tmp_path)
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=environment, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run_program
