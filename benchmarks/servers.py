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
from delayed_network import DelayedNetwork
from postgres_server import PostgresServer, ServerNotFound, find_binaries
from report import skip

from exdbsql.daemon.certificates import Authority, new_key

TIMEOUT_S = 60.0


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [one.getsockname()[1] for one in sockets]


def child(command: Sequence[str], log: Path) -> subprocess.Popen[bytes]:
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
    """Retry until `succeeds` raises nothing. Its error is raised after `TIMEOUT_S`, or when `is_hopeless`."""
    end = time.monotonic() + TIMEOUT_S
    while True:
        try:
            succeeds()
            return
        except Exception:
            if time.monotonic() > end or is_hopeless():
                raise
            time.sleep(0.1)


@contextmanager
def postgresql(
    flush: bool = False, standbys: int = 0, network: DelayedNetwork | None = None, quorum: int = 0
) -> Iterator[list[str]]:
    """Yield only the primary's URL. A commit returns when all standbys have applied it, or `quorum` have flushed it."""
    try:
        find_binaries()
    except ServerNotFound as error:
        skip(str(error))
    port, relay_port = free_ports(2)
    if network:
        network.forward(relay_port, port)
    settings = ["fsync=on", "synchronous_commit=on", "full_page_writes=on"] if flush else []
    if quorum:
        settings += ["synchronous_commit=on", f"synchronous_standby_names=ANY {quorum} (*)"]
    elif standbys:
        settings += ["synchronous_commit=remote_apply", f"synchronous_standby_names={standbys} (*)"]
    with ExitStack() as stack:
        stack.callback(PostgresServer(port, settings).stop)
        for _ in range(standbys):
            stack.callback(PostgresServer(None, settings, primary_port=relay_port if network else port).stop)
        yield [f"postgresql://bench@127.0.0.1:{port}/postgres"]


@contextmanager
def exdbsql_nodes(
    count: int,
    flush: bool = False,
    tls: bool = False,
    *,
    cluster: bool = False,
    network: DelayedNetwork | None = None,
    program: Sequence[str] = ("-m", "exdbsql"),
    memory: str = "",
    sections: str = "",
    sites: int = 0,
) -> Iterator[list[str]]:
    """Run `exdbsql serve` with the default settings, in memory or on disk. The leader's URL comes last.

    Args:
        tls: whether clients verify the server's certificate and need a password.
        cluster: whether a single node is a cluster of one instead of a standalone server.
        network: carries the messages between the nodes.
        program: the arguments with which Python runs exdbsql's command line.
        memory: the memory limit of each node, if any.
        sections: further TOML for each node.
        sites: how many of the nodes are sites.
    """
    ports = free_ports(3 * count)
    bound = dialed = ports[count : 2 * count]
    if network:
        dialed = ports[2 * count :]
        for port, target in zip(dialed, bound, strict=True):
            network.forward(port, target)
    members = ", ".join(
        f'{{ addr = "127.0.0.1:{port}"{", qrank = 0" * (node >= count - sites)} }}' for node, port in enumerate(dialed)
    )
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
            section = f'[cluster]\nnodeId = {node}\nnodes = [{members}]\nlisten = "127.0.0.1:{bound[node]}"\n'
            section += "hub_only = true\n" * (node >= count - sites)
            config.write_text(
                f'[database]\nname = "bench"\nschema = "empty.sql"\nis_disk = {str(flush).lower()}\n'
                + (memory and f'memory = "{memory}"\n')
                + f'state_dir = "state{node}"\n[sql]\nlisten = "127.0.0.1:{ports[node]}"\n{security}'
                + (section if cluster or count > 1 else "")
                + sections
            )
            command = [sys.executable, *program, "serve", "-c", str(config)]
            servers.append(stack.enter_context(child(command, config.with_suffix(".log"))))
            stack.callback(servers[-1].kill)
        until(lambda: [_commit(url) for url in urls], lambda: any(one.poll() is not None for one in servers))
        yield sorted(urls, key=is_leader) if count > 1 else urls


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


def is_leader(url: str) -> bool:
    with psycopg.connect(url, autocommit=True) as connection:
        state = dict(connection.execute("SHOW CLUSTER").fetchall())
    return bool(state["role"] == "leader")
