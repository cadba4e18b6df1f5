"""Runs the nodes of a folder through the installed `exdbsql` script, for the examples, benchmarks and tests."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from exdbsql.daemon import local_cluster

EXDBSQL = str(Path(sys.executable).parent / "exdbsql")


class LocalCluster(local_cluster.LocalCluster):
    """A cluster whose nodes run the command that the manual gives."""

    def command(self, node: int) -> list[str]:
        return [EXDBSQL, "serve", "-c", str(self.folder / f"node{node}.toml")]


class DeployedCluster(local_cluster.LocalCluster):
    """A cluster with one folder for each node, as `exdbsql init --sites` writes it."""

    @property
    def node_folders(self) -> list[Path]:
        return [self.folder / host for host in json.loads((self.folder / "deployment.json").read_bytes())["hosts"]]

    @property
    def nodes(self) -> range:
        return range(len(self.node_folders))

    def is_ready(self, node: int) -> bool:
        """A confined site never writes to replicated tables, so only its state counts."""
        if not self.config(node)["cluster"].get("confined"):
            return super().is_ready(node)
        with self.connect(node) as connection:
            return ("state", "ready") in connection.execute("SHOW CLUSTER").fetchall()

    def _file(self, node: int, suffix: str) -> Path:
        return self.node_folders[node] / f"node.{suffix}"


def init(
    folder: Path,
    nodes: int = 3,
    sql_port: int | None = None,
    cluster_port: int | None = None,
    http_port: int | None = None,
) -> None:
    """Write configurations with `exdbsql init --memory`; raises CalledProcessError with its message."""
    command = [EXDBSQL, "init", "--memory", "--nodes", str(nodes), str(folder)]
    if sql_port is not None:
        command += ["--sql-port", str(sql_port)]
    if cluster_port is not None:
        command += ["--cluster-port", str(cluster_port)]
    if http_port is not None:
        command += ["--http-port", str(http_port)]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=os.environ)


@contextmanager
def running(
    folder: Path, nodes: int = 3, popen: type[subprocess.Popen[bytes]] = subprocess.Popen
) -> Iterator[LocalCluster]:
    """Start all nodes of a folder, wait until each is ready, and end them at the end."""
    cluster = LocalCluster(folder, popen=popen)
    try:
        for node in range(nodes):
            cluster.start(node)
        for node in range(nodes):
            cluster.wait_ready(node)
        yield cluster
    finally:
        cluster.stop()
