"""``exdbsql demo``: a temporary cluster of three nodes, and a shell that can stop and start them."""

import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from exdbsql.daemon.initialize import SAMPLE_SCHEMA
from exdbsql.daemon.local_cluster import LocalCluster, NodeError
from exdbsql.shell.app import ExitCode, ShellOptions, run_shell
from exdbsql.shell.commands.general import connection_info
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.execution.context import CommandError, Context

_ROWS: Final = """
INSERT INTO sites VALUES (1, 'Harbour', 'DE'), (2, 'Glacier', 'IS');
INSERT INTO readings VALUES (1, '2025-06-01 12:00', 18.5), (2, '2025-06-01 12:00', -2.5);
"""

_TOUR: Final = r"""
Tables: sites and readings are replicated, observations is DISTRIBUTED, and scratch is LOCAL. Try this:
  \kill 0                                          crash a node; \stop 0 shuts it down
  INSERT INTO sites VALUES (3, 'Dune', 'NA');      two of three nodes still commit
  \start 0                                         the node catches up
  \c 0                                             connect to it
  SELECT * FROM sites;
  \nodes                                           list the nodes and their states
  \q                                               stop the nodes and delete their data
"""

_ENDING_SIGNALS: Final = [getattr(signal, name) for name in ("SIGTERM", "SIGHUP") if hasattr(signal, name)]


def run_demo() -> int:
    """Run the demo, and return the exit code of its shell."""
    for number in _ENDING_SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, lambda number, frame: sys.exit(128 + number))
    try:
        with _temporary_cluster() as cluster:
            for node in cluster.nodes:
                host, port = cluster.address(node).split(":")
                print(
                    f"node {node}:  psql -h {host} -p {port} -U exdb exdb    status page: {cluster.status_page(node)}"
                )
            print(f"URL:     {cluster.multi_host_url}\n{_TOUR}", flush=True)
            commands = _NodeCommands(cluster).table()
            return run_shell(ShellOptions(cluster.address(0), stop_on_error=False, extra_commands=commands))
    except NodeError as error:
        print(f"exdbsql: {error}", file=sys.stderr)
        return ExitCode.NO_CONNECTION
    except KeyboardInterrupt:
        return ExitCode.INTERRUPTED


@contextmanager
def _temporary_cluster() -> Iterator[LocalCluster]:
    with tempfile.TemporaryDirectory(prefix="exdbsql-demo-") as folder:
        print(f"Starting three nodes in {folder} ...", flush=True)
        with LocalCluster.create(Path(folder), schema=SAMPLE_SCHEMA + _ROWS, http=True) as cluster:
            try:
                yield cluster
            finally:
                for number in (signal.SIGINT, *_ENDING_SIGNALS):  # a second signal must not interrupt the clean-up
                    signal.signal(number, signal.SIG_IGN)
                for node in list(cluster.processes):
                    cluster.kill(node)


class _NodeCommands:
    """Shell commands that control the nodes. The shell stays connected to a running node while there is one."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster

    def table(self) -> tuple[Command, ...]:
        return (
            self._command("start", "start a node and wait until it has caught up", self._start),
            self._command("stop", "shut a node down (SIGINT)", self._stop),
            self._command("kill", "crash a node (SIGKILL)", self._kill),
        )

    def _command(self, name: str, summary: str, action: Callable[[int], str]) -> Command:
        def run(context: Context, argument: str) -> None:
            if argument not in map(str, self._cluster.nodes):
                raise CommandError(f"\\{name} takes a node ID: {', '.join(map(str, self._cluster.nodes))}")
            try:
                context.output.line(action(int(argument)))
            except NodeError as error:
                raise CommandError(str(error)) from None
            self._follow(context, int(argument))

        return Command(name, "NODE", summary, "Demo", run, completes="node")

    def _running(self) -> list[int]:
        return [node for node in self._cluster.nodes if self._cluster.is_running(node)]

    def _settle(self) -> str:
        """Wait for the election that a change can cause, and return a remark if there can be none."""
        running = self._running()
        if 2 * len(running) <= len(self._cluster.nodes):
            return " Without a quorum, replicated tables refuse reads and writes."
        for node in running:
            self._cluster.wait_ready(node)
        return ""

    def _start(self, node: int) -> str:
        def answers() -> bool:
            self._cluster.connect(node).close()
            return True

        self._cluster.start(node)
        self._cluster.wait_for(node, answers)
        return f"Node {node} is running.{self._settle()}"

    def _stop(self, node: int) -> str:
        self._cluster.terminate(node)
        return f"Node {node} has stopped.{self._settle()}"

    def _kill(self, node: int) -> str:
        self._cluster.kill(node)
        return f"Node {node} was killed.{self._settle()}"

    def _follow(self, context: Context, changed: int) -> None:
        """Replace the shell's connection if it led to the changed node or to a stopped one."""
        link, running = context.link, self._running()
        own = next((node for node in self._cluster.nodes if self._cluster.address(node) in link.url()), None)
        if own is None or (own != changed and own in running):
            return
        if link.transaction_state in ("open", "failed"):
            context.output.complain("The open transaction was rolled back.")
        link.close()
        node = own if own in running or not running else running[0]
        context.link = context.link_to(link.url().replace(self._cluster.address(own), self._cluster.address(node)))
        if running:
            context.link.open()
            context.catalog.invalidate()
            connection_info(context, "")
