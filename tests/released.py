"""Runs programs and nodes with a release of exdbsql, which is extracted from the git history.

The default is the latest release, the only one beside which a node runs.
"""

import functools
import json
import os
import re
import subprocess
import sys
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

import forked
import loopback
from local_cluster import EXDBSQL, LocalCluster
from waiting import eventually

LEVEL_5_COMMIT = "43e79f8a3"
LATEST_COMMIT, LATEST_VERSION = LEVEL_5_COMMIT, "0.5.0+level5"
ROOT = Path(__file__).parent.parent
LIBRARIES = Path(sys.prefix, "released")
"""make installs here the versions of libraries that the releases require."""
SOURCES = Path(sys.prefix, "released-sources")
"""All test processes share these folders, so each release is compiled once."""


@functools.cache
def source(commit=LATEST_COMMIT):
    """The folder with the released source. Outside CI, the test is skipped if the history lacks the commit."""
    if commit == LATEST_COMMIT:
        pytest.importorskip("rocksdict")
    folder = SOURCES / commit
    if folder.exists():
        return str(folder)
    command = ["git", "-C", str(ROOT), "archive", commit, "exdbsql", "engine", "cluster", "schema", "shell"]
    try:
        archive = subprocess.run(command, capture_output=True, check=True).stdout
    except OSError, subprocess.CalledProcessError:
        if os.environ.get("CI"):
            raise
        pytest.skip(f"this test needs git and the released commit {commit}")
    SOURCES.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=SOURCES) as extracted:
        subprocess.run(["tar", "-xC", extracted], input=archive, check=True)
        with suppress(OSError):  # another process was first
            Path(extracted).rename(folder)
    return str(folder)


def python(code, commit=LATEST_COMMIT):
    """The command that runs `code` with the released package."""
    select = f"import sys; sys.path[:0] = {[source(commit), str(LIBRARIES)]!r}"
    select += "; import exdbsql; assert exdbsql.__file__.startswith(sys.path[0])"
    forked.PRELUDES.add(select)
    return [sys.executable, "-c", f"{select}\n{code}"]


def run(code, *arguments, commit=LATEST_COMMIT):
    """Run `code` with the released package and return its output."""
    done = forked.run([*python(code, commit), *map(str, arguments)], timeout=None)
    assert done.returncode == 0, done.stderr
    return done.stdout


class MixedCluster(LocalCluster):
    """Three nodes that the release configured. The nodes in `upgraded` start with the current code."""

    upgraded = frozenset()
    commit = LATEST_COMMIT

    def initialize(self, first_port, schema, is_disk):
        run(CLI, "init", self.folder, "--sql-port", first_port, "--cluster-port", first_port + 3, commit=self.commit)
        (self.folder / "schema.sql").write_text(schema, encoding="utf-8")
        for path in self.folder.glob("node*.toml"):
            path.write_text(re.sub(r"is_disk = \w+", f"is_disk = {json.dumps(is_disk)}", path.read_text()))

    def edit(self, node, old, new):
        path = self._file(node, "toml")
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))

    def command(self, node):
        current = super().command(node)
        return current if node in self.upgraded else [*python(CLI, self.commit), *current[1:]]

    def start(self, node):
        self.popen = forked.Popen
        return super().start(node)

    def start_all(self):
        """Start the released nodes first. The upgraded ones wait for all nodes, so the cluster has the lowest level."""
        for node in sorted(range(3), key=lambda node: node in self.upgraded):
            self.start(node)
        for node in range(3):
            self.wait_ready(node)

    def upgrade(self, node):
        assert self.terminate(node) == 0, self.log(node)
        self.upgraded |= {node}
        self.start(node)
        self.wait_ready(node)

    def change_version(self, node):
        """Kill a node, so that it replays its log, and start it with the other version."""
        self.kill(node)
        self.upgraded ^= {node}
        self.start(node)
        self.wait_ready(node)

    def upgrade_together(self):
        """Kill all nodes, so that they replay their logs, and start them with the current code."""
        for node in list(self.processes):
            self.kill(node)
        self.upgraded = frozenset(range(3))
        self.start_all()

    def pin_leader(self, node):
        """Make `node` the only member with a rank, so that it leads and no delay causes another election."""
        with self.connect(node) as con:
            leaders = [row[0] for row in con.execute("SHOW NODES") if "leader" in row]
            # The leader loses its rank last, because no rank can change during the election that follows.
            for other in sorted(range(3), key=lambda other: (other != node, other in leaders)):
                con.execute(f"ALTER CLUSTER NODE {other} RANK {int(other == node)}")
            former = next((row[0] for row in con.execute("SHOW NODES") if "leader" in row), node)
            if former != node and former not in self.upgraded:  # a released leader of rank 0 does not hand over
                assert self.terminate(former) == 0
                self.start(former)
                self.wait_ready(former)
            eventually(lambda: "leader" in con.execute("SHOW NODES").fetchall()[node], "the node leads")

    def connect_consistent(self, node):
        """A connection that sees all earlier commits, and whose commits wait for all active nodes."""
        connection = self.connect(node)
        connection.execute("SET read_consistency = linearizable")
        connection.execute("SET synchronous_commit = all")
        return connection

    def query(self, node, *statements):
        """Run statements on a consistent connection, and return the rows of the last one."""
        with self.connect_consistent(node) as connection:
            for statement in statements:
                cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def cli(self, *arguments, code=0):
        """Run the current `exdbsql` command in the cluster's folder and return its output."""
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with forked.Popen([EXDBSQL, *arguments], cwd=self.folder, text=True, **pipes) as process:
            output, _ = process.communicate()
        assert process.returncode == code, output
        return output

    def status(self, node):
        return json.loads(self.cli("status", self.address(node), "--json"))


@contextmanager
def running(folder, schema, *, is_disk=False, upgraded=(), commit=LATEST_COMMIT, keys=""):
    """Yield three ready nodes. `keys` has more lines for the section [database] of each."""
    cluster = MixedCluster(folder)
    cluster.commit = commit
    cluster.initialize(loopback.free_ports(6).start, schema, is_disk)
    cluster.upgraded = frozenset(upgraded)
    for node in cluster.nodes:
        cluster.edit(node, "[database]\n", f"[database]\n{keys}\n")
    try:
        cluster.start_all()
        yield cluster
    finally:
        cluster.stop()


CLI = "from exdbsql.shell.cli import main; main()"
