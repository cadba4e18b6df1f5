"""Starts the servers inside a new network namespace, and runs one journey against them."""

import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from benchmarks.postgres_server import PostgresServer
from exdbsql.daemon.local_cluster import LocalCluster


@contextmanager
def exdbsql(folder):
    shutil.rmtree(folder / "nodes", ignore_errors=True)
    with LocalCluster.create(folder / "nodes") as cluster:
        yield cluster.urls


@contextmanager
def postgresql(folder):
    server = PostgresServer(5432)
    try:
        yield ["postgresql://bench@127.0.0.1:5432/postgres"] * 3
    finally:
        server.stop()


def main(server, script, folder):
    subprocess.run([shutil.which("ip") or "/usr/sbin/ip", "link", "set", "lo", "up"], check=True)
    with {"exdbsql": exdbsql, "postgresql": postgresql}[server](Path(folder)) as urls:
        environment = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8", "URLS": " ".join(urls)}
        return subprocess.call(["bash", script, "run", folder], env=environment)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
