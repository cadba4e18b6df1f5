"""The services that docker-compose renders from the Compose file."""

import json
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

import psycopg
import pytest

from tests.containers import guide
from tests.containers.clients import no_failed_request, query
from tests.containers.engine import ROOT, Container, system_mounts, volume
from tests.containers.network import run
from waiting import eventually

NODES = ("db1", "db2", "db3")
pytestmark = pytest.mark.timeout(900)


class Project:
    """A copy of the example, set up as the guide says."""

    def __init__(self, image, network, folder, stack) -> None:
        self._image, self._network, self._folder, self._stack = image, network, folder, stack
        copy = shutil.copytree(ROOT / "examples/compose", folder / "examples/compose", ignore=lambda *_: [".env"])
        *set_up, start = guide.commands("Compose")
        assert start.startswith("docker compose up")
        script = "\n".join([*set_up, "docker-compose config --format json"])
        self.services = json.loads(run("bash", "-ec", script, cwd=folder))["services"]
        self.scripts = copy / "initdb.d"
        self.containers: dict[str, Container] = {}

    def up(self, name: str) -> Container:
        """Create and start the container of a service."""
        service = self.services[name]
        assert service["read_only"]
        folder = self._folder / f"{name}-{time.monotonic_ns()}"
        container = self.containers[name] = Container(self._image, self._network, folder, folder.name)
        self._stack.callback(container.remove)
        container.environment = service.get("environment", {})
        in_memory = (mount.partition(":")[0] for mount in service.get("tmpfs", ()))
        container.writable = {path: volume(folder / "tmp", container.user) for path in in_memory}
        for mount in service["volumes"]:
            if mount["type"] == "bind":
                container.read_only[mount["target"]] = mount["source"]
            else:
                container.writable[mount["target"]] = volume(self._folder / mount["source"], container.user)
        if name not in NODES:  # HAProxy comes from this machine, whose /usr has no mount point for its configuration.
            ((target, source),) = container.read_only.items()
            copy = folder / "local" / os.path.relpath(target, "/usr/local")
            copy.parent.mkdir(parents=True)
            shutil.copy(source, copy)
            container.read_only = system_mounts(Path("/")) | {"/usr/local": folder / "local"}
        self._network.names[name] = container.address
        return container.start(service["command"])

    def down(self, name: str) -> int:
        status = self.containers[name].stop(int(self.services[name]["stop_grace_period"].removesuffix("s")))
        del self._network.names[name]
        self.containers[name].remove()
        return status

    def wait_ready(self) -> None:
        for name in NODES:
            self.containers[name].wait_ready()
        if "db" in self.containers:
            eventually(lambda: self.containers["db1"].execute("pg_isready", "-h", "db", "-p", "5432").returncode == 0)

    def target(self, name: str = "db") -> str:
        port = self.services["db"]["ports"][0]["target"] if name == "db" else 5500
        password = self.services["db1"]["environment"]["POSTGRES_PASSWORD"]
        return f"host={self.containers[name].address} port={port} user=postgres dbname=postgres password={password}"


@pytest.fixture
def project(image, network, tmp_path, stack):
    network.names = {}
    return Project(image, network, tmp_path, stack)


def test_the_file_demands_its_secrets(tmp_path):
    shutil.copy(ROOT / "examples/compose/compose.yaml", tmp_path)
    done = subprocess.run(["docker-compose", "config"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert "set it in .env" in done.stderr


@pytest.mark.parametrize("restarted", [NODES[:1], pytest.param(NODES * 3, marks=pytest.mark.soak)], ids=len)
def test_nodes_are_replaced_behind_haproxy(project, image, restarted):
    for name in project.services:
        project.up(name)
    project.wait_ready()
    assert sum("running /docker-entrypoint-initdb.d" in project.containers[name].log for name in NODES) == 1
    assert query(project.target(), "SELECT text FROM greetings") == [("hello",)]
    with no_failed_request(project.target()):
        for name in restarted:
            assert project.down(name) == 0
            node = project.up(name).wait_ready()
            assert node.execute(*image.health_check).returncode == 0

    # A node that is initialized serves local reads without a quorum.
    for name in NODES:
        project.containers[name].kill()
    alone = project.containers["db2"].start()
    eventually(lambda: alone.answers("/health"), deadline_s=90)
    eventually(lambda: "skipped" in alone.log)
    local = f"{project.target('db2')} options='-c read_consistency=local'"
    assert query(local, "SELECT count(*) FROM greetings WHERE text = 'hello'") == [(1,)]


@pytest.mark.soak
def test_requests_fail_without_the_drain(project):
    for name in project.services:
        if name in NODES:
            project.services[name]["environment"] |= {"EXDBSQL_SHUTDOWN_DELAY": "0", "EXDBSQL_SHUTDOWN_TIMEOUT": "0"}
        project.up(name)
    project.wait_ready()
    with pytest.raises(AssertionError, match="requests have failed"), no_failed_request(project.target()):
        for name in NODES * 8:
            project.down(name)
            project.up(name).wait_ready()


def test_scripts_run_once_despite_a_crash_an_error_and_an_emptied_volume(project, tmp_path):
    script = project.scripts / "02-more.sh"
    script.write_text("psql -c 'CREATE ROLE reader'; echo halfway; sleep 600")
    alone = project.up("db1")
    eventually(lambda: alone.answers("/health"), deadline_s=90)
    with pytest.raises(psycopg.OperationalError, match="not initialized"):
        query(project.target("db1"), "SELECT 1")
    assert project.down("db1") == 0

    nodes = [project.up(name) for name in NODES]
    eventually(lambda: any("halfway" in node.log for node in nodes), deadline_s=90)
    assert not any(node.answers("/ready") for node in nodes)
    for name in NODES:
        eventually(lambda name=name: project.containers[name].answers("/health"))
        with pytest.raises(psycopg.OperationalError, match="not initialized"):
            query(project.target(name), "SELECT 1")

    # Another node takes over and fails. The third may fail too, unless it has lost its quorum by then.
    script.unlink()
    script.write_text("psql -c 'CREATE ROLE reader'\nfalse\n")
    (first,) = (node for node in nodes if "halfway" in node.log)
    first.kill()
    eventually(lambda: any("02-more.sh failed" in node.log for node in nodes), deadline_s=90)
    assert any("02-more.sh:2:" in node.log for node in nodes)
    assert not any(node.answers("/ready") for node in nodes)

    for node in nodes:
        node.kill()
    script.write_text("psql -c 'CREATE ROLE reader'\n")
    for node in nodes:
        node.start()
    project.wait_ready()

    script.write_text("false")
    nodes[0].kill()
    shutil.rmtree(tmp_path / "db1/data")
    nodes[0].start().wait_ready()
    for name in NODES:
        assert query(project.target(name), "TABLE greetings") == [(1, "hello")]
        assert query(project.target(name), "SELECT rolname FROM pg_roles WHERE oid > 16000 ORDER BY 1") == [
            ("postgres",),
            ("reader",),
        ]


@pytest.mark.soak
def test_a_node_that_lost_the_lock_cannot_finish(project):
    """The first node is paused while another one initializes the database. Its script must then not continue."""
    script = project.scripts / "02-more.sh"
    script.write_text("echo halfway; while [ -e /tmp/lost+found ]; do sleep 0.1; done")
    (project.scripts / "03-last.sql").write_text("INSERT INTO greetings (text) VALUES ('last')")
    nodes = {name: project.up(name) for name in NODES}
    eventually(lambda: any("halfway" in node.log for node in nodes.values()), deadline_s=90)
    first = nodes.pop(next(name for name, node in nodes.items() if "halfway" in node.log))
    first.signal(signal.SIGSTOP)
    script.unlink()
    for node in nodes.values():
        node.wait_ready()
    (first.writable["/tmp"] / "lost+found").rmdir()
    first.signal(signal.SIGCONT)
    assert first.process.wait(90) == 1
    assert query(project.target(next(iter(nodes))), "SELECT text FROM greetings ORDER BY id") == [("hello",), ("last",)]
