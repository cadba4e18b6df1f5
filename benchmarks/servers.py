"""Starts the servers of a benchmark on loopback. Each context manager yields one URL per node."""

import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import psycopg
from postgres_server import PostgresServer

PATIENCE_S = 60.0


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [one.getsockname()[1] for one in sockets]


@contextmanager
def child(command: Sequence[str], log: Path) -> Iterator["subprocess.Popen[bytes]"]:
    """Run a server. It also ends if this thread ends or this process is killed."""
    with log.open("wb") as output:
        guarded = ["setpriv", "--pdeathsig", "KILL", *command]
        process = subprocess.Popen(guarded, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd=log.parent)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def until(succeeds: Callable[[], object], is_hopeless: Callable[[], object] = bool) -> None:
    """Retry until `succeeds` raises nothing. Its error is raised after `PATIENCE_S`, or when `is_hopeless`."""
    end = time.monotonic() + PATIENCE_S
    while True:
        try:
            succeeds()
            return
        except Exception:
            if time.monotonic() > end or is_hopeless():
                raise
            time.sleep(0.1)


@contextmanager
def postgresql(flush: bool = False) -> Iterator[list[str]]:
    (port,) = free_ports(1)
    server = PostgresServer(port, ["fsync=on", "synchronous_commit=on", "full_page_writes=on"] if flush else [])
    try:
        yield [f"postgresql://bench@127.0.0.1:{port}/postgres"]
    finally:
        server.stop()


@contextmanager
def exdbsql_nodes(count: int, flush: bool = False) -> Iterator[list[str]]:
    """Run `exdbsql serve` with the default settings, in memory or on disk. The leader's URL comes last."""
    ports = free_ports(2 * count)
    members = ", ".join(f'{{ addr = "127.0.0.1:{port}" }}' for port in ports[count:])
    urls = [f"postgresql://exdb@127.0.0.1:{port}/bench" for port in ports[:count]]
    with TemporaryDirectory(prefix="bench") as folder, ExitStack() as stack:
        Path(folder, "empty.sql").touch()
        servers = []
        for node in range(count):
            config = Path(folder, f"node{node}.toml")
            config.write_text(
                f'[database]\nname = "bench"\nschema = "empty.sql"\nis_disk = {str(flush).lower()}\n'
                f'state_dir = "state{node}"\n[sql]\nlisten = "127.0.0.1:{ports[node]}"\n'
                + (f"[cluster]\nnodeId = {node}\nnodes = [{members}]\n" if count > 1 else "")
            )
            command = [sys.executable, "-m", "exdbsql", "serve", "-c", str(config)]
            servers.append(stack.enter_context(child(command, config.with_suffix(".log"))))
        until(lambda: [_commit(url) for url in urls], lambda: any(one.poll() is not None for one in servers))
        yield sorted(urls, key=_is_leader) if count > 1 else urls


def _commit(url: str) -> None:
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE IF NOT EXISTS started (id integer PRIMARY KEY)")


def _is_leader(url: str) -> bool:
    with psycopg.connect(url, autocommit=True) as connection:
        state = dict(connection.execute("SHOW CLUSTER").fetchall())
    return bool(state["role"] == "leader")
