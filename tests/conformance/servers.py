"""Temporary servers for the suites. Each context manager yields a connection string."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.postgres_server import PostgresServer
from examples import local_cluster, loopback


@contextmanager
def postgresql() -> Iterator[str]:
    server = PostgresServer(loopback.free_ports(1)[0], ["timezone=UTC"])  # exdbsql's default
    try:
        yield server.address
    finally:
        server.stop()


@contextmanager
def exdbsql(nodes: int, first_port: int | None = None) -> Iterator[str]:
    ports = range(first_port, first_port + 2 * nodes) if first_port else loopback.free_ports(2 * nodes)
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary) / "cluster"
        local_cluster.init(folder, nodes, ports[0], ports[nodes])
        with local_cluster.running(folder, nodes):
            yield f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb"
