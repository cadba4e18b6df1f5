"""Commits per second of a three-node cluster on loopback, in memory, beside what a user would take instead, in one run.

    make bench-cluster
    python benchmarks/cluster.py --tls --rounds 3              the cost of TLS between the nodes

Peers, where installed: PySyncObj (`pip install -e '.[bench]'`), Mnesia (erlang-mnesia), etcd (etcd-server), and Galera
(mariadb-server, galera-4, and sysbench for its load: see `cluster_galera.py`).
Three processes each. At each step the systems take turns of a second, several times, and the median counts: a shared machine changes its speed
severalfold within minutes. exdbsql's nodes are paused during the turns of others. PySyncObj, which is busy while nobody writes, runs afterwards, alone.
Writers are threads of a node, in the
case of exdbsql also tasks of an event loop in it, or Erlang processes; those of etcd and Galera are clients of it on the same machine, of the one through its JSON gateway, of the
other in C over a Unix socket.

A commit of many rows is an UPDATE for each of them in exdbsql (`executemany`), or one UPDATE of their range, as it is in both lines for
Galera.

PySyncObj stands there twice: as it comes, and with the settings that were fastest among those tried (each command sent at once, a
tick of half a millisecond), with which it logs that state may have diverged. So there are two ratios: to the best peer that
keeps its data, and to the best of all.
"""

import argparse
import json
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median_low
from typing import Any, Protocol

import cluster_galera
from cluster_etcd import why_not
from cluster_events import all_lines, order_line
from servers import free_ports

HERE = Path(__file__).parent
NODES = 3
UNSAFE = "pysyncobj-tuned"
TASKS = "exdbsql-asyncio"
TLS = "exdbsql-tls"


class Cluster(Protocol):
    """Three nodes of one system."""

    name: str

    def run(self, writers: Sequence[int], seconds: float, rows: int, ranged: bool = False) -> list[dict[str, Any]]: ...
    def pause(self, whether: bool) -> None: ...
    def close(self) -> None: ...


class Processes:
    """Node processes that take orders on standard input: see cluster_node.py."""

    def __init__(self, name: str, commands: Sequence[Sequence[str]]) -> None:
        self.name = name
        self._commands = commands
        self.nodes = [self._start(command) for command in commands]
        try:
            for node in self.nodes:
                self._read(node)
        except BaseException:
            self.close()
            raise

    def _start(self, command: Sequence[str]) -> subprocess.Popen[str]:
        pipe, nothing = subprocess.PIPE, subprocess.DEVNULL
        return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=nothing, text=True)

    def restart(self, node: int) -> None:
        """Start a process that was killed again; returns when it is a member."""
        self.nodes[node] = self._start(self._commands[node])
        self._read(self.nodes[node])

    def begin(self, node: int, **order: Any) -> None:
        """Give one node an order; `finish` gets the answer."""
        process = self.nodes[node]
        assert process.stdin is not None
        process.stdin.write(order_line(order))
        process.stdin.flush()

    def finish(self, node: int) -> dict[str, Any]:
        """The answer to `begin`."""
        return self._read(self.nodes[node])

    def ask(self, node: int, **order: Any) -> dict[str, Any]:
        """Give one node an order, and wait for its answer."""
        self.begin(node, **order)
        return self.finish(node)

    @staticmethod
    def _read(node: subprocess.Popen[str]) -> dict[str, Any]:
        assert node.stdout is not None
        line = node.stdout.readline()
        if not line:
            raise RuntimeError(f"a node ended with code {node.wait()}")
        answer: dict[str, Any] = json.loads(line)
        if "error" in answer:
            raise RuntimeError(answer["error"])
        return answer

    def run(
        self, writers: Sequence[int], seconds: float, rows: int, ranged: bool = False, tasks: bool = False
    ) -> list[dict[str, Any]]:
        """Writers per node, threads or tasks, all at the same time; the answers of the nodes that had any.

        `ranged`: exdbsql changes the rows of a commit by one UPDATE of their range. The others have one way to do it.
        """
        busy = [(node, count) for node, count in enumerate(writers) if count]
        asked = {"tasks": tasks, "ranged": ranged and self.name in ("exdbsql", TLS)}
        how = {name: True for name, wanted in asked.items() if wanted}
        for node, count in busy:
            self.begin(node, writers=count, seconds=seconds, rows=rows, **how)
        return [self.finish(node) for node, _ in busy]

    def pause(self, whether: bool) -> None:
        """Have exdbsql's nodes take no time from other systems, or go on. Those of peers would lose each other."""
        if self.name in ("exdbsql", TLS):
            for node in self.nodes:
                node.send_signal(signal.SIGSTOP if whether else signal.SIGCONT)

    def close(self) -> None:
        for node in self.nodes:
            node.kill()
            node.wait()


class AsTasks:
    """The nodes of exdbsql, with writers that are tasks of an event loop in each instead of threads."""

    name = TASKS

    def __init__(self, nodes: Processes) -> None:
        self._nodes = nodes

    def run(self, writers: Sequence[int], seconds: float, rows: int, ranged: bool = False) -> list[dict[str, Any]]:
        return self._nodes.run(writers, seconds, rows, ranged, tasks=True)

    def pause(self, whether: bool) -> None:
        self._nodes.pause(whether)

    def close(self) -> None:
        """They are closed as the other."""


def python_cluster(name: str, folder: str, nodes: int = NODES) -> Processes:
    ports = ",".join(map(str, free_ports(nodes)))
    return Processes(
        name,
        [
            [sys.executable, str(HERE / "cluster_node.py"), name, str(node), ports, f"{folder}/{name}{node}"]
            for node in range(nodes)
        ],
    )


def clients_of(port: int) -> Processes:
    """A process whose writers are clients of a node of exdbsql."""
    node = [sys.executable, str(HERE / "cluster_node.py"), "exdbsql-remote", "0", str(port), ""]
    return Processes("exdbsql-remote", [node])


def mnesia_cluster(folder: str) -> Processes:
    if shutil.which("epmd"):  # else the first node starts it, and it keeps the pipe to that node open
        subprocess.run(["epmd", "-daemon"], check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    names = ",".join(f"bench{node}@localhost" for node in range(NODES))
    return Processes(
        "mnesia", [["escript", str(HERE / "mnesia_node.escript"), str(node), names, folder] for node in range(NODES)]
    )


Start = Callable[[], Sequence[Cluster]]
"""Starts the nodes of one system; gives several clusters where their writers can be of several kinds."""


def available(folder: str) -> list[list[Start]]:
    """exdbsql, and the peers that are installed, in groups that run side by side; says which are not."""

    def own() -> Sequence[Cluster]:
        nodes = python_cluster("exdbsql", tempfile.mkdtemp(dir=folder))
        return nodes, AsTasks(nodes)

    def peer(name: str) -> Start:
        return lambda: (python_cluster(name, tempfile.mkdtemp(dir=folder)),)

    systems = [own]
    groups = [systems]
    try:
        import pysyncobj  # noqa: F401  only whether it is there

        groups += [[peer("pysyncobj")], [peer(UNSAFE)]]
    except ImportError:
        print("PySyncObj is not installed: pip install -e '.[bench]'")
    if shutil.which("escript"):
        systems.append(lambda: (mnesia_cluster(tempfile.mkdtemp(dir=folder)),))
    else:
        print("Erlang is not installed (package erlang-mnesia)")
    reason = why_not("etcd")
    if reason:
        print(reason)
    else:
        systems.append(peer("etcd"))
    reason = cluster_galera.why_not()
    if reason:
        print(reason.replace("\n", " "))
    else:
        systems.append(peer("galera"))
    return groups


Medians = dict[str, tuple[float, float, float]]
"""By system, the turn in the middle by its commits: see `summary`."""


def cells_of(medians: Medians, peers: Sequence[str]) -> list[str]:
    """Of one line of the table."""
    own = [medians["exdbsql"], medians[TASKS]]
    safe = [medians[peer][0] for peer in peers if peer != UNSAFE]
    every = [medians[peer][0] for peer in peers]
    ratios = [
        " / ".join(f"{rate / max(others):.1f}" for rate, _, _ in own) if others else "-" for others in (safe, every)
    ]
    mine = [cell for rate, p50, p99 in own for cell in (f"{rate:,.0f}", f"{p50:,.0f} µs, {p99:,.0f} µs")]
    return [*mine, *(f"{other:,.0f}" for other in every), *ratios]


def summary(answers: Sequence[dict[str, Any]]) -> tuple[float, float, float]:
    """Commits per second over all nodes, and the worst node's median and 99th percentile in microseconds."""
    rate = sum(answer["commits"] / answer["seconds"] for answer in answers)
    return rate, max(a["p50_us"] or 0 for a in answers), max(a["p99_us"] or 0 for a in answers)


RANGED = "one UPDATE of a range"

STEPS = [
    ("1 writer on one node", (1, 0, 0), 1),
    ("4 writers on one node", (4, 0, 0), 1),
    ("16 writers on one node", (16, 0, 0), 1),
    ("64 writers on one node", (64, 0, 0), 1),
    ("1 writer on each node", (1, 1, 1), 1),
    ("4 writers on each node", (4, 4, 4), 1),
    ("16 writers on each node", (16, 16, 16), 1),
    ("64 writers on each node", (64, 64, 64), 1),
    ("1 writer, 100 rows a commit", (1, 0, 0), 100),
    (f"1 writer, 100 rows a commit, {RANGED}", (1, 0, 0), 100),
    ("1 writer, 10,000 rows a commit", (1, 0, 0), 10_000),
    (f"1 writer, 10,000 rows a commit, {RANGED}", (1, 0, 0), 10_000),
]


TURN_S = 1.0
"""The shortest that sysbench can be told."""


def started(systems: Sequence[Start], stack: ExitStack) -> list[Cluster]:
    """Those that start, paused; they end with `stack`."""
    clusters: list[Cluster] = []
    for start in systems:
        try:
            for cluster in start():
                stack.callback(cluster.close)
                cluster.pause(True)
                clusters.append(cluster)
        except RuntimeError as error:
            print(f"left out, for it does not start: {error}".replace("\n", " "), flush=True)
    return clusters


def measure_all(groups: Sequence[Sequence[Start]], rounds: int) -> list[Medians]:
    """For each step the median turn of each system."""
    medians: list[Medians] = [{} for _ in STEPS]
    for systems in groups:
        with ExitStack() as stack:
            clusters = started(systems, stack)
            for (name, writers, rows), of_step in zip(STEPS, medians, strict=True):
                turns: dict[str, list[tuple[float, float, float]]] = {cluster.name: [] for cluster in clusters}
                for cluster in clusters * rounds:
                    cluster.pause(False)
                    turns[cluster.name].append(summary(cluster.run(writers, TURN_S, rows, RANGED in name)))
                    cluster.pause(True)
                of_step.update({system: median_low(found) for system, found in turns.items()})
                print(f"{name}:", ", ".join(f"{system} {of_step[system][0]:,.0f}" for system in turns), flush=True)
    return medians


def main() -> None:
    """Measure and print the tables."""
    parser = argparse.ArgumentParser(description="exdbsql's cluster beside others")
    parser.add_argument("--seconds", type=float, default=3.0, help="of each measurement of exdbsql alone")
    parser.add_argument("--rounds", type=int, default=5, help="turns of each system at each step")
    parser.add_argument("--events-only", action="store_true", help="leave out the comparison")
    parser.add_argument("--tls", action="store_true", help="measure only the cost of TLS between the nodes")
    parser.add_argument("--rows", type=int, default=1_000_000, help="of the table that a node joins with")
    arguments = parser.parse_args()
    memory = Path("/dev/shm")
    with tempfile.TemporaryDirectory(dir=memory if memory.is_dir() else None) as folder:
        if arguments.tls:
            tls_cost(folder, arguments.rounds)
            return
        if not arguments.events_only:
            comparison(folder, arguments.rounds)
        events(folder, arguments.seconds, arguments.rows)


def tls_cost(folder: str, rounds: int) -> None:
    """Print the table of exdbsql with and without TLS between the nodes."""
    from exdbsql.daemon.deployment import write_deployment

    def start(name: str) -> Sequence[Cluster]:
        return (python_cluster(name, folder),)

    write_deployment(Path(folder), ["127.0.0.1"], "bench", 5500, 5600)
    medians = measure_all([[partial(start, "exdbsql"), partial(start, TLS)]], rounds)
    lines = [
        f"Commits per second of three in-memory nodes on loopback. Each figure is the median of {rounds} turns of a second.",
        "",
        "| Work | Without TLS | p50 | With TLS | p50 | Ratio |",
        "|---|---|---|---|---|---|",
    ]
    for (name, _, _), step in zip(STEPS, medians, strict=True):
        cells = " | ".join(f"{rate:,.0f} | {p50:,.0f} µs" for rate, p50, _ in (step["exdbsql"], step[TLS]))
        lines.append(f"| {name} | {cells} | {step[TLS][0] / step['exdbsql'][0]:.2f} |")
    print("\n".join(lines), flush=True)


def comparison(folder: str, rounds: int) -> None:
    """Print the table of all systems."""
    medians = measure_all(available(folder), rounds)
    peers = [name for name in medians[0] if not name.startswith("exdbsql")]
    print(
        f"Commits per second, medians of {rounds} turns of a second. The first ratio is to the best peer that keeps its "
        "data, and the second to the best of all. Each is given for writers that are threads / asyncio tasks.\n"
    )
    lines = [
        f"| work | exdbsql, threads | p50, p99 | exdbsql, asyncio | p50, p99 | {' | '.join([*peers, 'ratio'])} | ratio to all |",
        "|---|---|---|---|---|" + "---|" * (len(peers) + 2),
    ]
    lines += [
        f"| {name} | " + " | ".join(cells_of(of_step, peers)) + " |"
        for (name, _, _), of_step in zip(STEPS, medians, strict=True)
    ]
    print("\n".join(lines), flush=True)


def events(folder: str, seconds: float, rows: int) -> None:
    """Print what is measured of exdbsql alone."""

    def make(nodes: int = NODES, name: str = "exdbsql") -> Processes:
        return python_cluster(name, tempfile.mkdtemp(dir=folder), nodes)

    print("\nexdbsql alone:\n\n| what happens | what was measured |\n|---|---|")
    for line in all_lines(make, clients_of, seconds, rows):
        print(line, flush=True)


if __name__ == "__main__":
    main()
