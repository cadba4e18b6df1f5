"""Generates a function that counts the sample rows that pass a scan's filters."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.expressions import Expr


class Unpredictable(Exception):
    """The conditions need more than a row and literals: the clock, a sequence, or rows of tables."""


def compile_filters(
    catalog: Catalog, rel: int, conditions: Sequence[Expr]
) -> Callable[[Sequence[Any], Sequence[Any]], int]:
    """The function, of rows and the statement's literals.

    Raises:
        Unpredictable: not to be known before the statement runs.
    """
    module = Module(catalog)
    compiler = RowsCompiler(module).streams.expressions(Frame(module, [], {rel: "row"}))
    tests = " ".join(f"if {compiler.true(c)}" for c in conditions)
    lines = [f"p{slot} = p[{slot}]" for slot in sorted(module.slots)] + module.root.lines
    if module.clocks or any("txn" in code for code in (*lines, tests)):
        raise Unpredictable
    body = [*lines, f"return len([1 for row in rows {tests}])"]
    if module.numeric:
        body = ["with localcontext(NUMERIC_CONTEXT):", *indented(body)]
    return module.common_function("count", ["def count(rows, p):", *indented(body)])
