"""Starts the servers inside a new network namespace, and runs one journey against them."""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

from benchmarks.postgres_server import PostgresServer
from exdbsql.daemon.local_cluster import LocalCluster
from tests.applications.namespace import start_loopback
from tests.applications.replay import LOG_SETTINGS, replay
from tests.applications.upgrade import released_nodes, upgrade


@contextmanager
def exdbsql(folder):
    shutil.rmtree(folder / "nodes", ignore_errors=True)
    cluster = LocalCluster.create(folder / "nodes")
    if os.environ.get("EXDBSQL_TEST_STORAGE") == "disk":
        cluster.environment.update(EXDBSQL_DATABASE_STORAGE="disk", EXDBSQL_DATABASE_DISK_CACHE="1MB")
    with cluster:
        yield cluster.urls, [cluster.processes[node].pid for node in cluster.nodes]


@contextmanager
def postgresql(settings):
    server = PostgresServer(5432, settings)
    try:
        yield ["postgresql://bench@127.0.0.1:5432/postgres"] * 3, []
    finally:
        server.stop()


def journey(script, folder, urls, pids):
    environment = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "URLS": " ".join(urls)}
    environment.update(NODE_PIDS=" ".join(map(str, pids)), EXDBSQL_PYTHON=sys.executable, PROJECT=str(Path.cwd()))
    with subprocess.Popen(["bash", script, "run", folder], env=environment, process_group=0) as process:
        status = process.wait()
    with suppress(ProcessLookupError):  # A scheduler that is left behind would go on writing.
        os.killpg(process.pid, signal.SIGKILL)
    return status


def upgrade_after_journey(script, folder):
    """The release does not change, so later runs use its data again. The journey kills no node."""
    if not (kept := folder / "released").exists():
        with released_nodes(folder / "nodes") as cluster:
            if status := journey(script, folder, cluster.urls, []):
                return status
        cluster.folder.rename(kept)
    return upgrade(kept, folder)


def main(server, script, folder):
    start_loopback()
    if server == "none":
        return journey(script, folder, [], [])
    if server == "upgrade":
        return upgrade_after_journey(script, Path(folder))
    settings = LOG_SETTINGS if server == "replay" else ("wal_level=logical",)
    with exdbsql(Path(folder)) if server == "exdbsql" else postgresql(settings) as (urls, pids):
        status = journey(script, folder, urls, pids)
        if status or server != "replay":
            return status
        return replay(urls[0], Path(script).with_name("fill.sql"), Path(folder))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
