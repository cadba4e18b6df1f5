"""Counts the Python calls, bytecodes or system calls that all nodes need for one operation of one client.

The counts show changes that are too small for a clock. Operations run one at a time, and the nodes' clocks almost stand
still, so the counts omit periodic work. The counts of one node repeat exactly. Those of a cluster vary by about 2 %,
unless the machine is so busy that the follower seems far and borrows locks. A resumed generator counts as a call, and
a function written in C does not. Each function's figure is a median, which omits work that most operations lack.
System calls need strace.
"""

import argparse
import marshal
import re
import shutil
import socket
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from statistics import median_low
from tempfile import TemporaryDirectory
from typing import NamedTuple

import psycopg
from report import header, ratio, report, row, skip
from servers import exdbsql_nodes, is_leader
from versions import ROOT, extract, program

SYSTEM_CALLS = "system calls"
LAYERS = {
    "Locks": r"cluster/(locks/|host/(lock|sequence)_)|(session|txn)/.*(?<!b)lock",
    "Loop and asyncio": r"cluster/threads/|asyncio/|selectors|threading|concurrent/",
    "Consensus, host and replication": r"cluster/|replication/|engine/(log|durability)/",
    "pgwire and server": r"pgwire/|server/|scheduling/|protocol/",
    "Session": r"session/|commands/",
    "Transaction and storage": r"engine/(txn|mvcc)/",
    "Generated code": r"^<|engine/query/",
    "Other": "",
}
"""A function belongs to the first layer whose pattern matches its file."""
QUIET_S = 0.004
WARM_UP = 10
REPEATS = 25

Meter = Callable[[], Counter[str]]
"""Returns the counts of one node since its last call."""


class Operation(NamedTuple):
    """A cluster is durable, and its client uses the follower. A third node would make the messages depend on races."""

    title: str
    nodes: int
    statements: Sequence[str]


SCHEMA = """
CREATE TABLE branches (bid integer PRIMARY KEY, bbalance integer, filler char(88));
CREATE TABLE tellers (tid integer PRIMARY KEY, bid integer, tbalance integer, filler char(84));
CREATE TABLE accounts (aid integer PRIMARY KEY, bid integer, abalance integer, filler char(84));
CREATE TABLE history (tid integer, bid integer, aid integer, delta integer, mtime timestamp, filler char(22));
INSERT INTO branches VALUES (1, 0);
INSERT INTO tellers VALUES (1, 1, 0);
INSERT INTO accounts SELECT g, 1, 0, '' FROM generate_series(0, {last}) g
"""
READ = "SELECT abalance FROM accounts WHERE aid = %(key)s"
UPDATE = "UPDATE accounts SET abalance = abalance + 1 WHERE aid = %(key)s"
TPC_B = (
    "BEGIN",
    UPDATE,
    READ,
    "UPDATE tellers SET tbalance = tbalance + 1 WHERE tid = %(one)s",
    "UPDATE branches SET bbalance = bbalance + 1 WHERE bid = %(one)s",
    "INSERT INTO history VALUES (%(one)s, %(one)s, %(key)s, 1, CURRENT_TIMESTAMP)",
    "END",
)
OPERATIONS = {
    "read": Operation("A read by key", 1, [READ]),
    "transaction": Operation("A TPC-B transaction", 1, TPC_B),
    "commit": Operation("A replicated UPDATE", 2, [UPDATE]),
    "replicated": Operation("A replicated TPC-B transaction", 2, TPC_B),
}


@cache
def _short(file: str) -> str:
    return re.sub(r".*/(exdbsql|python3[.0-9]*)/", "", file)


def _node_program(source: Path, folder: Path, unit: str) -> list[str]:
    """Return Python's arguments for a node. With the option -D of strace, the node keeps its process ID."""
    counting = program(source, f"import counting_node; counting_node.run({str(folder / 'socket')!r}, {unit!r})")
    if unit != SYSTEM_CALLS:
        return counting
    trace = f"{str(folder / 'trace')!r} + str(os.getpid())"
    strace = f"['strace', '-Dfqq', '-s0', '--signal=none', '-o', {trace}, sys.executable]"
    return ["-c", f"import os, sys; os.execvp('strace', {strace} + {counting!r} + sys.argv[1:])"]


def _python_meter(stack: ExitStack, server: socket.socket) -> Meter:
    def read() -> Counter[str]:
        node.sendall(b".")
        counts = Counter[str]()
        for file, function, number in marshal.load(answers):
            counts[f"{_short(file)}:{function}"] += number
        return counts

    node = stack.enter_context(server.accept()[0])
    answers = stack.enter_context(node.makefile("rb"))
    read()
    return read


def _system_call_meter(stack: ExitStack, path: Path) -> Meter:
    trace = stack.enter_context(path.open(encoding="utf-8"))
    return lambda: Counter(re.findall(r"(?m)^\d+ +(\w+)\(", trace.read()))


def _until_quiet(meters: Sequence[Meter]) -> Counter[str]:
    counts = Counter[str]()
    for _ in range(10):
        time.sleep(QUIET_S)
        if not (more := sum((meter() for meter in meters), Counter[str]())):
            break
        counts += more
    return counts


def measure(source: Path, operation: Operation, unit: str, repeats: int) -> Counter[str]:
    """Return the median counts by function or system call, added up over the nodes."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        server = stack.enter_context(socket.create_server(str(folder / "socket"), family=socket.AF_UNIX))
        command = _node_program(source, folder, unit)
        urls = stack.enter_context(exdbsql_nodes(operation.nodes, operation.nodes > 1, program=command))
        client = stack.enter_context(psycopg.connect(urls[0], autocommit=True, prepare_threshold=0))
        client.execute(SCHEMA.format(last=2 * WARM_UP + repeats).encode(), prepare=False)
        meters, samples = list[Meter](), []
        for key in range(2 * WARM_UP + repeats):
            if key == WARM_UP:
                meters = [_python_meter(stack, server) for _ in urls]
                meters = [_system_call_meter(stack, path) for path in folder.glob("trace*")] or meters
            for sql in operation.statements:
                client.execute(sql.encode(), {"key": key, "one": 1})
            samples.append(_until_quiet(meters))
        if operation.nodes > 1 and not is_leader(urls[-1]):
            raise SystemExit(f"the leader of {source} has changed; count again")
    samples = samples[-repeats:]
    return +Counter({name: median_low(one[name] for one in samples) for name in set().union(*samples)})


def comparison(name: str, base: Path, repeats: int = REPEATS) -> Iterator[str]:
    """Yield a table with all operations of the working tree and of the source in `base`."""
    yield header("Count", name, "Working tree", "Ratio")
    for unit in ("bytecodes", SYSTEM_CALLS):
        if unit == SYSTEM_CALLS and not shutil.which("strace"):
            yield row("System calls", "strace is not installed", "", "")
            return
        for operation in OPERATIONS.values():
            old, new = (measure(source, operation, unit, repeats).total() for source in (base, ROOT))
            yield row(f"{operation.title}: {unit}", f"{old:,}", f"{new:,}", ratio(old / new))


def by_layer(versions: Sequence[Counter[str]], by_function: bool) -> Iterator[str]:
    """With several versions, only the functions that differ are listed."""
    layers: dict[str, list[str]] = {layer: [] for layer in LAYERS}
    for function in sorted(set().union(*versions)):
        file = function.partition(":")[0]
        layers[next(layer for layer, pattern in LAYERS.items() if re.search(pattern, file))].append(function)
    for layer, functions in layers.items():
        if functions:
            yield row(layer, *(f"{sum(counts[one] for one in functions):,}" for counts in versions))
        for one in functions if by_function else ():
            if len(versions) == 1 or len({counts[one] for counts in versions}) > 1:
                yield row(f"`{one}`", *(f"{counts[one]:,}" for counts in versions))
    yield row("Total", *(f"{counts.total():,}" for counts in versions))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--operation", choices=OPERATIONS, default="transaction")
    parser.add_argument("--unit", choices=["calls", "bytecodes", SYSTEM_CALLS], default="calls")
    parser.add_argument("--base", help="also count this release or commit")
    parser.add_argument("--functions", action="store_true", help="list the functions of each layer")
    parser.add_argument("--transactions", type=int, default=REPEATS, help="how often the operation runs")
    options = parser.parse_args()
    if options.unit == SYSTEM_CALLS and not shutil.which("strace"):
        skip("strace is not installed")
    operation = OPERATIONS[options.operation]
    sources = {options.base: extract(options.base)} if options.base else {}
    sources[options.unit.capitalize()] = ROOT
    versions = [measure(source, operation, options.unit, options.transactions) for source in sources.values()]
    report(
        f"{operation.title} with prepared statements. Medians of {options.transactions} runs.",
        [header("Layer", *sources), *by_layer(versions, options.functions or options.unit == SYSTEM_CALLS)],
    )


if __name__ == "__main__":
    main()
