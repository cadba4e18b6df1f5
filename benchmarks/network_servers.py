"""Starts the servers of the network benchmark on loopback.

Each context manager yields one function per node, which opens a connection in autocommit mode.
"""

import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from cluster_galera import Galera
from cluster_servers import child, free_port, until
from postgres_server import PostgresServer

import exdbsql
from exdbsql.daemon.certificates import Authority, new_key

Connect = Callable[[], Any]


def _folder(disk: bool) -> TemporaryDirectory[str]:
    return TemporaryDirectory(prefix="bench", dir=None if disk else "/dev/shm", ignore_cleanup_errors=True)


def _connect(url: str) -> Any:
    connection = exdbsql.connect(url)
    connection.autocommit = True
    return connection


def _write_certificates(folder: str) -> None:
    authority, key = Authority.create(), new_key()
    Path(folder, "ca.crt").write_text(authority.certificate)
    Path(folder, "node.crt").write_text(authority.issue(["127.0.0.1"], key, days=1))
    Path(folder, "node.key").write_text(key)


@contextmanager
def exdbsql_nodes(
    count: int, disk: bool, tls: bool = False, connect: Callable[[str], Any] = _connect
) -> Iterator[list[Connect]]:
    """Processes of ``exdbsql serve`` with the default settings. With `tls`, clients use TLS and a password."""
    ports = [free_port() for _ in range(count)]
    members = ", ".join(f'{{ addr = "127.0.0.1:{free_port()}" }}' for _ in ports)
    with _folder(disk) as folder, ExitStack() as stack:
        Path(folder, "empty.sql").touch()
        urls, security = [f"exdb://127.0.0.1:{port}" for port in ports], ""
        if tls:
            _write_certificates(folder)
            urls = [f"exdb://exdb:bench@127.0.0.1:{port}/?sslrootcert={folder}/ca.crt" for port in ports]
            security = 'admin_password = "bench"\nssl_cert_file = "node.crt"\nssl_key_file = "node.key"\n'
        for node, port in enumerate(ports):
            config = Path(folder, f"node{node}.toml")
            config.write_text(
                '[database]\nname = "bench"\nschema = "empty.sql"\n'
                f'is_disk = {str(disk).lower()}\nstate_dir = "state{node}"\n'
                f'[sql]\nlisten = "127.0.0.1:{port}"\n{security}'
                + (f"[cluster]\nnodeId = {node}\nnodes = [{members}]\n" if count > 1 else "")
            )
            server = child(
                [str(Path(sys.executable).with_name("exdbsql")), "serve", "-c", str(config)], config.with_suffix(".log")
            )
            stack.enter_context(server)
            stack.callback(server.kill)
        until(lambda: [_connect(url).close() for url in urls], is_hopeless=server.poll)
        yield [partial(connect, url) for url in urls]


@contextmanager
def postgres() -> Iterator[list[Connect]]:
    """One server without fsync, and psycopg."""
    server = PostgresServer(free_port())
    try:
        yield [partial(import_module("psycopg").connect, server.address, autocommit=True)]
    finally:
        server.stop()


@contextmanager
def galera(count: int, disk: bool) -> Iterator[list[Connect]]:
    """MariaDB servers and MariaDB Connector/Python. On disk, each commit flushes the log."""
    connect = partial(import_module("mariadb").connect, host="127.0.0.1", user="root", database="bench")
    ports, peers = [free_port() for _ in range(count)], [free_port() for _ in range(count)]
    with _folder(disk) as folder, ExitStack() as stack:

        def start(node: int) -> None:
            options = ["--skip-networking=0", "--bind-address=127.0.0.1", f"--port={ports[node]}"]
            options.append(f"--innodb-flush-log-at-trx-commit={int(disk)}")
            stack.callback(Galera(node, peers, f"{folder}/node{node}", options).close)

        pool = stack.enter_context(ThreadPoolExecutor(count))  # a server ends with the thread that started it
        list(pool.map(start, range(count)))
        yield [partial(connect, port=port, autocommit=True) for port in ports]
