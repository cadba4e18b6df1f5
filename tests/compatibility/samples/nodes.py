"""Runs the nodes of a sample with their releases, in the current directory."""

import json
import re
import time
from contextlib import contextmanager
from pathlib import Path

from in_release import CHECKPOINT_REQUEST
from releases import Process, Session

from exdbsql.daemon.local_cluster import LocalCluster
from exdbsql.daemon.ports import ports_free
from waiting import eventually

PORTS = range(9350, 9358)
"""A sample stores its members' addresses, and a node dials them. No test listens on these ports."""


class Nodes(LocalCluster):
    """Nodes that `exdbsql init` of a release has configured. `releases` has the release of each."""

    def __init__(self, release, count, *options):
        super().__init__(Path())
        assert ports_free(PORTS), f"the recorder needs the ports {PORTS}"
        release.cli("init", ".", "--sql-port", PORTS[0], "--cluster-port", PORTS[4], *options)
        self.releases, self._clients = [release] * count, {}
        for node in range(count):
            self.edit(node, "is_disk = false", "is_disk = true")

    def _file(self, node, suffix):
        deployment = Path("deployment.json")
        if deployment.exists():
            return Path(json.loads(deployment.read_bytes())["hosts"][node], f"node.{suffix}")
        return super()._file(node, suffix)

    @property
    def nodes(self):
        return range(len(self.releases))

    @property
    def configurations(self):
        return [str(self._file(node, "toml")) for node in self.nodes]

    def edit(self, node, pattern, new):
        path = self._file(node, "toml")
        path.write_text(re.sub(pattern, new, path.read_text(encoding="utf-8")), encoding="utf-8")

    def command(self, node):
        return [*self.releases[node].command, "serve", "-c", str(self._file(node, "toml"))]

    def start(self, node):
        self.environment = self.releases[node].environment
        return super().start(node)

    def connect(self, node):
        """A session of the node's own driver. Each node has its own client process, so they can commit together."""
        key = node, self.releases[node]
        if key not in self._clients:
            self._clients[key] = Process(self.releases[node])
        return Session(self._clients[key], "connect", f"exdb://{self.address(node)}/")

    def connect_consistent(self, node):
        session = self.connect(node)
        session.run(["SET read_consistency = linearizable", "SET synchronous_commit = all"])
        return session

    def is_ready(self, node):
        with self.connect(node) as session:
            rows = session.execute("SHOW CLUSTER")
        is_confined = self.config(node)["cluster"].get("confined")
        return (["state", "ready"] if is_confined else ["can write to replicated tables", "yes"]) in rows

    def start_all(self):
        for node in self.nodes:
            self.start(node)
        for node in self.nodes:
            self.wait_ready(node)
        self.wait_for(0, lambda: all(row[3].startswith("active") for row in self._members(0)))

    def _members(self, node):
        with self.connect(node) as session:
            return session.execute("SHOW NODES")

    def leader(self):
        self.wait_ready(0)
        return next(row[0] for row in self._members(0) if "leader" in row)

    def level(self):
        if self.releases[0].level == 0:
            return 0
        return json.loads(self.releases[0].cli("status", self.address(0), "--json"))["cluster"]["feature_level"]

    def kill_all(self):
        for node in list(self.processes):
            self.kill(node)
        while self._clients:
            self._clients.popitem()[1].kill()


@contextmanager
def configured(release, count, *options):
    nodes = Nodes(release, count, *options)
    try:
        yield nodes
    finally:
        nodes.kill_all()


def checkpoints():
    """The newest checkpoint of each data directory."""
    return {path.parent: path.name for path in sorted(Path().rglob("*.checkpoint"))}


def is_logged(text, folder="."):
    return any(text.encode() in path.read_bytes() for path in Path(folder).rglob("*.wal"))


def write_checkpoints(sessions):
    """Make each database write a checkpoint. `sessions` has a release and a session for each."""

    def commit():
        """Early releases write a checkpoint in steps, after commits."""
        sessions[0][1].run(["INSERT INTO heap VALUES (repeat('x', 5000))", "DELETE FROM heap WHERE note LIKE 'x%'"])
        time.sleep(0.1)

    before = checkpoints()
    CHECKPOINT_REQUEST.touch()
    for release, session in sessions:
        if release.level >= 4:
            session.execute("CHECKPOINT")
    eventually(lambda: commit() or not before.items() & checkpoints().items(), "new checkpoints")
    CHECKPOINT_REQUEST.unlink()
    eventually(lambda: commit() or not any(Path().rglob("*.new")), "the end of all checkpoints")
    return checkpoints()
