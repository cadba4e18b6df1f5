"""The cost of the statistics and the slow-statement log on the short workloads of application.py.

The statistics cannot be turned off. The baseline therefore recompiles the session's methods without the statements
that record them. Both forms run in alternating rounds on one database.
"""

import argparse
import ast
import inspect
import re
import textwrap
from collections.abc import Iterator
from statistics import median
from types import CodeType, FunctionType

from application import Side
from application_work import WORKLOADS, Scale
from report import duration, header, report

import exdbsql
from exdbsql.session.session import Session
from exdbsql.session.transactions.transaction_block import TransactionBlock

RECORDING = re.compile(r"\b(timer|usage|started|counters)\b")


def records(node: ast.AST) -> bool:
    """Whether the code uses the statistics."""
    return bool(RECORDING.search(ast.unparse(node)))


class WithoutStatistics(ast.NodeTransformer):
    """Removes the statements that record statistics. Conditions take the branch of an untimed call."""

    def visit(self, node: ast.AST) -> object:
        match node:
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)) if records(node):
                pairs = [pair for pair in zip(targets, values, strict=True) if not records(pair[0])]
                return [ast.Assign([target], value) for target, value in pairs] or ast.Pass()
            case ast.Assign() | ast.AugAssign() | ast.Expr(ast.Call()) if records(node):
                return ast.Pass()
            case ast.Return(ast.Call(function, arguments)) if records(function):
                return ast.Return(arguments[-1])
            case ast.If(test) if records(test):
                node.test = ast.Constant(isinstance(test, ast.UnaryOp))
        return self.generic_visit(node)


def both_forms() -> Iterator[tuple[FunctionType, tuple[CodeType, CodeType]]]:
    """Each recording method, with its code without and with the statistics."""
    for owner in (Session, TransactionBlock):
        for name, method in inspect.getmembers(owner, inspect.isfunction):
            tree = ast.parse(textwrap.dedent(inspect.getsource(method)))
            if name != "__init__" and records(tree):
                WithoutStatistics().visit(tree)
                module = compile(ast.fix_missing_locations(tree), name, "exec")
                yield method, (next(filter(inspect.iscode, module.co_consts)), method.__code__)


def main() -> None:
    """Measure and print the table."""
    parser = argparse.ArgumentParser(description="the cost of the statistics")
    parser.add_argument("--rounds", type=int, default=100)
    arguments = parser.parse_args()
    connection = exdbsql.connect()
    connection.autocommit = True
    connection.execute("SET log_min_duration_statement = '10s'")
    side, forms = Side(connection, Scale(100_000, 100)), list(both_forms())
    side.load()
    report(
        f"Times are medians of processor time. The overhead is the median ratio of {arguments.rounds} pairs of rounds.",
        [header("Work", "Without", "With", "Overhead")],
    )
    for workload in (workload for workload in WORKLOADS if workload.is_repeated):
        times: tuple[list[float], list[float]] = [], []
        for number in range(arguments.rounds):
            for form in (0, 1) if number % 2 else (1, 0):
                for method, codes in forms:
                    method.__code__ = codes[form]
                times[form].append(side.run(workload)[0])
        overhead = median(after / before for before, after in zip(*times, strict=True)) - 1
        print(f"| {workload.name} | {duration(median(times[0]))} | {duration(median(times[1]))} | {overhead:.1%} |")


if __name__ == "__main__":
    main()
