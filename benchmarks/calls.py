"""Counts the Python calls that a node makes for a prepared pgbench TPC-B transaction.

A resumed generator counts as a call, and a function written in C does not. The calls of an idle node are subtracted.
The counts of one node hardly depend on the machine's load. Several nodes send more periodic messages in a slower run.
"""

import argparse
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from counting_node import read_counts
from pgbench import find_pgbench
from report import header, report, row
from servers import exdbsql_nodes, run_together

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
Counts = Mapping[str, float]


def count(commands: Sequence[Sequence[object]], files: Sequence[Path]) -> tuple[list[Counter[str]], float]:
    """Return each node's counts while the commands run, and the duration in seconds."""
    before, start = list(map(read_counts, files)), time.monotonic()
    run_together(commands)
    return [read_counts(file) - old for file, old in zip(files, before, strict=True)], time.monotonic() - start


def measure(options: argparse.Namespace) -> Counts:
    """Return the counts per transaction by function, added up over the nodes."""
    pgbench, result = find_pgbench(), dict[str, float]()
    with TemporaryDirectory() as folder:
        program = [str(Path(__file__).with_name("counting_node.py")), folder, options.unit]
        with exdbsql_nodes(options.nodes, options.flush, cluster=True, program=program) as urls:
            files = list(Path(folder).iterdir())
            runs = [[pgbench, "-n", "-M", "prepared", url, "-t"] for url in urls]
            run_together([[pgbench, "-i", urls[-1]]])
            run_together([*run, 50] for run in runs)
            idle, idle_s = count([["sleep", 1]], files)
            short, short_s = count([[*run, 10] for run in runs], files)
            long, long_s = count([[*run, 10 + options.transactions] for run in runs], files)
    for nodes, weight in (long, 1), (short, -1), (idle, (short_s - long_s) / idle_s):
        for function, number in sum(nodes, Counter()).items():
            result[function] = result.get(function, 0) + number * weight / options.transactions / options.nodes
    return result


def table(counts: Counts, unit: str, by_function: bool) -> Iterator[str]:
    layers: dict[str, list[str]] = {layer: [] for layer in LAYERS}
    for function in sorted(counts):
        file = function.partition(":")[0]
        layers[next(layer for layer, pattern in LAYERS.items() if re.search(pattern, file))].append(function)
    yield header("Layer", unit.capitalize())
    for layer, functions in layers.items():
        yield row(layer, f"{sum(counts[one] for one in functions):,.0f}")
        if by_function:
            yield from (row(f"`{one}`", f"{counts[one]:,.1f}") for one in functions if counts[one] >= 0.3)
    yield row("Total", f"{sum(counts.values()):,.0f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--functions", action="store_true", help="list the functions of each layer")
    parser.add_argument("--unit", choices=["calls", "bytecodes"], default="calls")
    parser.add_argument("--nodes", type=int, default=1, help="size of the cluster; each node has one client")
    parser.add_argument("--flush", action="store_true", help="use durable nodes")
    parser.add_argument("--transactions", type=int, default=300)
    options = parser.parse_args()
    report(
        f"Means of {options.transactions} transactions per node, on a cluster of {options.nodes}.",
        table(measure(options), options.unit, options.functions),
    )


if __name__ == "__main__":
    main()
