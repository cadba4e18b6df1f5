"""Starts the servers of a benchmark on loopback. Each context manager yields one URL per node."""

import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import psycopg
from postgres_server import PostgresServer, ServerNotFound, find_binaries
from report import skip

from exdbsql.daemon.certificates import Authority, new_key

PATIENCE_S = 60.0


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [one.getsockname()[1] for one in sockets]


def child(command: Sequence[str], log: Path) -> "subprocess.Popen[bytes]":
    """Start a server that is killed when the calling thread ends."""
    with log.open("wb") as output:
        guarded = ["setpriv", "--pdeathsig", "KILL", *command]
        return subprocess.Popen(guarded, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd=log.parent)


def run_together(commands: Iterable[Sequence[object]]) -> list[str]:
    """Run client programs at the same time and return their outputs. Exit with the output of one that fails."""
    processes = [
        subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        for command in commands
    ]
    outputs = [process.communicate()[0] for process in processes]
    for process, output in zip(processes, outputs, strict=True):
        if process.returncode:
            raise SystemExit(f"{process.args} failed:\n{output}")
    return outputs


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
    try:
        find_binaries()
    except ServerNotFound as error:
        skip(str(error))
    (port,) = free_ports(1)
    server = PostgresServer(port, ["fsync=on", "synchronous_commit=on", "full_page_writes=on"] if flush else [])
    try:
        yield [f"postgresql://bench@127.0.0.1:{port}/postgres"]
    finally:
        server.stop()


@contextmanager
def exdbsql_nodes(count: int, flush: bool = False, tls: bool = False) -> Iterator[list[str]]:
    """Run `exdbsql serve` with the default settings, in memory or on disk. The leader's URL comes last.

    With `tls`, clients verify the server's certificate and need a password.
    """
    ports = free_ports(2 * count)
    members = ", ".join(f'{{ addr = "127.0.0.1:{port}" }}' for port in ports[count:])
    urls = [f"postgresql://exdb@127.0.0.1:{port}/bench" for port in ports[:count]]
    with TemporaryDirectory(prefix="bench") as folder, ExitStack() as stack:
        Path(folder, "empty.sql").touch()
        servers, security = [], ""
        if tls:
            _write_certificates(Path(folder))
            urls = [f"{url.replace('@', ':bench@')}?sslmode=verify-full&sslrootcert={folder}/ca.crt" for url in urls]
            security = 'admin_password = "bench"\nssl_cert_file = "node.crt"\nssl_key_file = "node.key"\n'
        for node in range(count):
            config = Path(folder, f"node{node}.toml")
            config.write_text(
                f'[database]\nname = "bench"\nschema = "empty.sql"\nis_disk = {str(flush).lower()}\n'
                f'state_dir = "state{node}"\n[sql]\nlisten = "127.0.0.1:{ports[node]}"\n{security}'
                + (f"[cluster]\nnodeId = {node}\nnodes = [{members}]\n" if count > 1 else "")
            )
            command = [sys.executable, "-m", "exdbsql", "serve", "-c", str(config)]
            servers.append(stack.enter_context(child(command, config.with_suffix(".log"))))
            stack.callback(servers[-1].kill)
        until(lambda: [_commit(url) for url in urls], lambda: any(one.poll() is not None for one in servers))
        yield sorted(urls, key=_is_leader) if count > 1 else urls


def native_url(url: str) -> str:
    return url.replace("postgresql:", "exdb:", 1)


def version_of(url: str) -> str:
    with psycopg.connect(url) as connection:
        return f"PostgreSQL {connection.info.server_version // 10_000}.{connection.info.server_version % 10_000}"


def _write_certificates(folder: Path) -> None:
    authority, key = Authority.create(), new_key()
    (folder / "ca.crt").write_text(authority.certificate)
    (folder / "node.crt").write_text(authority.issue(["127.0.0.1"], key, days=1))
    (folder / "node.key").write_text(key)


def _commit(url: str) -> None:
    """Raise an error until the node accepts writes."""
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE IF NOT EXISTS started (id integer PRIMARY KEY); DROP TABLE started")


def _is_leader(url: str) -> bool:
    with psycopg.connect(url, autocommit=True) as connection:
        state = dict(connection.execute("SHOW CLUSTER").fetchall())
    return bool(state["role"] == "leader")
