"""Starts, stops and kills the node processes of a cluster on this machine.

A node is ``exdbsql serve -c FOLDER/nodeN.toml``, and its output goes to ``FOLDER/nodeN.log``. Its standard input is a
pipe from this process. The node stops when that pipe closes, so it does not outlive a killed owner.
"""

import os
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, Self
from urllib.parse import quote

from exdbsql.client.remote_session import connect_remote
from exdbsql.common.platforms import require_unix
from exdbsql.daemon.initialize import InitPlan, write_cluster
from exdbsql.daemon.ports import reserve_ports
from exdbsql.dbapi.connection import Connection
from exdbsql.schema.errors import Error
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.encodings import read_text
from exdbsql.schema.files.local_paths import local_path

START_TIMEOUT_S: Final = 60.0
STOP_TIMEOUT_S: Final = 20.0
CONNECT_TIMEOUT_S: Final = 5
"""A paused node accepts connections and never answers. libpq tries the next node after this time."""


class NodeError(RuntimeError):
    """A node is not in the state that the caller needs. The message may end with the node's log."""


@dataclass
class LocalCluster:
    """The node processes of a folder that ``exdbsql init`` wrote.

    As a context manager, it starts all nodes, waits until they are ready, and stops them at the end.

    Attributes:
        processes: the started nodes, by ID.
        popen: the class that starts a process.
        environment: that of the nodes; None passes on this process's.
    """

    folder: Path
    processes: dict[int, subprocess.Popen[bytes]] = field(default_factory=dict)
    popen: type[subprocess.Popen[bytes]] = subprocess.Popen
    environment: dict[str, str] | None = field(default=None, repr=False)
    _reservations: ExitStack = field(default_factory=ExitStack, init=False, repr=False)

    @classmethod
    def create(
        cls, folder: Path, nodes: int = 3, *, is_disk: bool = True, schema: str = "", http: bool = False
    ) -> Self:
        """Write the files of a new cluster on free ports. No node starts yet, and the caller removes the folder.

        The nodes ignore ``EXDBSQL_*`` variables, which could point them to another server's port or data.
        """
        require_unix("a cluster of local servers")
        environment = {name: text for name, text in os.environ.items() if not name.upper().startswith("EXDBSQL_")}
        cluster = cls(local_path("folder", folder).absolute(), environment=environment)
        with ExitStack() as reservations:
            first = reserve_ports(3 * nodes, reservations).start
            http_port = first + 2 * nodes if http else None
            write_cluster(folder, InitPlan(nodes, first, first + nodes, http_port=http_port, is_disk=is_disk), schema)
            cluster._reservations = reservations.pop_all()
        return cluster

    def __enter__(self) -> Self:
        with ExitStack() as undo:
            undo.push(self)
            for node in self.nodes:
                self.start(node)
            for node in self.nodes:
                self.wait_ready(node)
            undo.pop_all()
        return self

    def __exit__(self, *exception: object) -> None:
        with self._reservations:
            self.stop()

    # ---- configuration ----

    @property
    def nodes(self) -> range:
        """The IDs of all configured nodes."""
        count = 0
        while strict_paths.exists(self._file(count, "toml")):
            count += 1
        return range(count)

    def config(self, node: int) -> dict[str, Any]:
        """The parsed configuration file."""
        try:
            return tomllib.loads(read_text(self._file(node, "toml")))
        except FileNotFoundError:
            raise NodeError(f"the cluster has no node {node}") from None

    def address(self, node: int) -> str:
        """``host:port`` of the node's SQL service."""
        return str(self.config(node)["sql"]["listen"])

    def url(self, node: int) -> str:
        """The URL for PostgreSQL clients."""
        return f"postgresql://exdb@{self.address(node)}/{quote(self.config(node)['database']['name'], safe='')}"

    @property
    def urls(self) -> list[str]:
        """The URL of each node."""
        return [self.url(node) for node in self.nodes]

    @property
    def multi_host_url(self) -> str:
        """A URL with which libpq tries the nodes in order, until one accepts writes."""
        hosts = ",".join(self.address(node) for node in self.nodes)
        return f"{self.url(0).replace(self.address(0), hosts, 1)}?target_session_attrs=read-write&connect_timeout={CONNECT_TIMEOUT_S}"

    def status_page(self, node: int) -> str:
        """The URL of the node's HTTP port."""
        return f"http://{self.config(node)['http']['listen']}/"

    def _file(self, node: int, suffix: str) -> Path:
        return self.folder / f"node{node}.{suffix}"

    # ---- starting ----

    def command(self, node: int) -> list[str]:
        """The node's command line. ``-P`` keeps the modules of the current directory from hiding installed ones."""
        return [sys.executable, "-P", "-m", "exdbsql", "serve", "--until-eof", "-c", str(self._file(node, "toml"))]

    def start(self, node: int) -> subprocess.Popen[bytes]:
        """Start a node without waiting for it. Raises NodeError if it is unknown or running."""
        if not strict_paths.exists(self._file(node, "toml")):
            raise NodeError(f"the cluster has no node {node}")
        if self.is_running(node):
            raise NodeError(f"node {node} is already running")
        if node in self.processes:
            self._reap(node)
        with self._file(node, "log").open("ab") as log:
            # In its own process group, the node gets no Ctrl-C, and the system resumes it if its owner dies.
            self.processes[node] = self.popen(
                self.command(node),
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=self.environment,
                process_group=0,
            )
        return self.processes[node]

    def connect(self, node: int, autocommit: bool = True) -> Connection:
        """Open a connection as the superuser."""
        connection = Connection(connect_remote(f"exdb://{self.address(node)}/"))
        connection.autocommit = autocommit
        return connection

    def is_running(self, node: int) -> bool:
        """Whether the node's process exists. It may be paused or not ready."""
        return node in self.processes and self.processes[node].poll() is None

    def is_ready(self, node: int) -> bool:
        """Whether the node can write to replicated tables. Raises OperationalError if it does not answer."""
        with self.connect(node) as connection:
            rows = connection.cursor().execute("SHOW CLUSTER").fetchall()
        return ("can write to replicated tables", "yes") in rows

    def wait_ready(self, node: int, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until the node can write to replicated tables, which needs a quorum. Raises like `wait_for`."""
        self.wait_for(node, lambda: self.is_ready(node), timeout_s)

    def wait_for(self, node: int, condition: Callable[[], bool], timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait until `condition` is true. A database error counts as false.

        Raises:
            NodeError: the node's process has ended, or the time is over.
        """
        deadline = time.monotonic() + timeout_s
        while True:
            try:
                if condition():
                    return
                reason = "the condition did not come true"
            except Error as error:
                reason = str(error)
            process = self.processes.get(node)
            if process is not None and process.poll() is not None:
                raise NodeError(f"node {node} ended with code {process.returncode}\n{self.log(node)}")
            if time.monotonic() > deadline:
                raise NodeError(f"node {node} after {timeout_s} s: {reason}\n{self.log(node)}")
            time.sleep(0.05)

    def log(self, node: int, lines: int = 15) -> str:
        """The end of a node's log."""
        path = self._file(node, "log")
        text = path.read_text(encoding="utf-8", errors="replace") if strict_paths.exists(path) else ""
        return "\n".join(text.splitlines()[-lines:])

    # ---- stopping; each method for one node raises NodeError if that node was not started ----

    def pause(self, node: int) -> None:
        """Send SIGSTOP, and wait until every thread of the node has stopped."""
        process = self._process(node)
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self, node: int) -> None:
        """Let a paused node continue."""
        self._process(node).send_signal(signal.SIGCONT)

    def kill(self, node: int) -> None:
        """Send SIGKILL, and wait for the exit."""
        self._process(node).kill()
        self._reap(node)

    def terminate(self, node: int) -> int:
        """Stop a node without a drain, and return the exit code. If that takes too long, kill it and raise NodeError."""
        self._ask_to_stop(node)
        try:
            return self._reap(node, STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.kill(node)
            raise NodeError(f"node {node} did not stop within {STOP_TIMEOUT_S} s\n{self.log(node)}") from None

    def stop(self) -> None:
        """Stop all nodes together, and kill those that do not stop in time."""
        for node in self.processes:
            self._ask_to_stop(node)
        deadline = time.monotonic() + STOP_TIMEOUT_S
        for node in list(self.processes):
            try:
                self._reap(node, max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                self.kill(node)

    def _process(self, node: int) -> subprocess.Popen[bytes]:
        if node not in self.processes:
            raise NodeError(f"node {node} is not running")
        return self.processes[node]

    def _ask_to_stop(self, node: int) -> None:
        self._process(node).send_signal(signal.SIGINT)
        self.resume(node)

    def _reap(self, node: int, timeout_s: float | None = None) -> int:
        code = self.processes[node].wait(timeout_s)
        pipe = self.processes.pop(node).stdin
        if pipe is not None:
            pipe.close()
        return code
