"""Assembles and compiles a generated function, and names it for tracebacks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any, Final

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.query.codegen.changes import ChangeCompiler
from exdbsql.engine.query.codegen.module import Module, indented
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.statements import BoundStatement

_MANY: Final = 20


@dataclass(frozen=True, slots=True)
class CompiledFunction:
    """A function ``run(txn, p)`` and its listing for EXPLAIN PYTHON."""

    source: str
    call: Callable[[Any, tuple[Any, ...]], Any]


def compile_statement(bound: BoundStatement, database: Catalog) -> CompiledFunction:
    """Generate and compile the function of a bound statement."""
    module = Module(database, folds=True)
    module.pipelined.analyse(bound)
    rows = RowsCompiler(module)
    if bound.changes:
        result = ChangeCompiler(module, rows).compile(bound)
    else:
        assert bound.query is not None
        result = rows.rows(bound.query, module.root)
    body = _body(module, result)
    head = _parameters(module.slots)
    lines = ["def run(txn, p):", *indented([*head, *body])]
    return CompiledFunction(module.listing(lines), module.function("run", lines))


def _parameters(slots: Collection[int]) -> list[str]:
    """Lines that put the parameters into variables."""
    if len(slots) > _MANY and max(slots) < 2 * len(slots):
        count = max(slots) + 1
        return [f"{', '.join(f'p{slot}' for slot in range(count))}, = p[:{count}]"]
    return [f"p{slot} = p[{slot}]" for slot in sorted(slots)]


def compile_function(module: Module, arguments: Sequence[str], result: str) -> Callable[..., Any]:
    """Compile a function of other arguments that gives `result`, source of an expression; ``txn``, which the clock needs, may be None."""
    return module.function("run", [f"def run({', '.join(arguments)}):", *indented(_body(module, result))])


def _body(module: Module, result: str) -> list[str]:
    body = [*module.root.lines, f"return {result}"]
    if module.numeric:
        body = ["with localcontext(NUMERIC_CONTEXT):", *indented(body)]
    if "statement_start" in module.clocks:
        body.insert(0, "statement_start = now()")
    if "transaction_start" in module.clocks:  # comes first: no statement starts before its transaction
        body.insert(0, "transaction_start = now() if txn is None else txn.now()")
    return body
