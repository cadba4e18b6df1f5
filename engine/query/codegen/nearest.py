"""Generates the input of a top-N sort that a batch form narrows (:mod:`exdbsql.engine.query.rules.nearest`)."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import replace
from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.module import Frame
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr
from exdbsql.engine.query.ir.plan import Project, Scan, Sort, provided_rels, used_rels, walk
from exdbsql.engine.query.rules.nearest import Nearest
from exdbsql.engine.query.runtime.batch_forms import BatchSearch

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.rows import RowsCompiler


def candidate_rows(compiler: RowsCompiler, sort: Sort, found: Nearest, count: str, frame: Frame) -> str:
    """Return the source of a list of the sort's input rows that includes the first `count`."""
    project, streams, module = sort.child, compiler.streams, compiler.module
    assert isinstance(project, Project)
    source = project.child
    if isinstance(source, Scan):
        source = replace(source, filters=tuple(one for one in source.filters if one not in found.tests))
    streams.scans.ignore_order(source)
    clauses, pattern = streams.stream(source, frame, once=True), streams.pattern(source, frame)
    members = clauses[0].removeprefix(f"for {pattern} in ")
    if not (len(clauses) == 1 and members in module.hoisted.values()):
        members = frame.assign("members", f"[({pattern}) {streams.joined(clauses)}]")
    rels, rel, value = sorted(provided_rels(source)), found.scan.rel, streams.expressions(frame).value
    position = rels.index(rel) if len(rels) > 1 else None
    search = BatchSearch(found.form, module.database.table(found.scan.table), _identity(found.value), position)
    numbers: list[Expr] = []
    key, *tests = (_criterion(one, found, numbers) for one in (project.exprs[sort.keys[0].index], *found.tests))
    variables = "".join(f", c{at}" for at in range(len(numbers)))
    arguments = (
        f"txn, {members}, {count}",
        f"lambda {frame.env[rel]}: ({value(found.value)})",
        f"lambda: ({', '.join(map(value, (found.operand, *numbers)))},)",
        f"lambda d{variables}: ({'-' * sort.keys[0].descending}{key}, {', '.join(tests)})",
    )
    candidates = frame.assign("candidates", f"{module.bind('search', search)}.narrowed({', '.join(arguments)})")
    loop = [f"for {pattern} in {candidates}", *streams.conditions(found.tests, frame)]
    return f"[{compiler.tuple_of(project.exprs, frame)} {streams.joined(loop)}]"


def _criterion(expr: Expr, found: Nearest, numbers: list[Expr]) -> str:
    """Source of an expression over the distance ``d``. Its fixed parts are appended to `numbers`."""
    if expr == found.distance:
        return "d"
    if found.scan.rel not in used_rels(expr):
        numbers.append(expr)
        return f"c{len(numbers) - 1}"
    assert isinstance(expr, (Call, Compare))
    op, args = (expr.name, expr.args) if isinstance(expr, Call) else (expr.op, (expr.left, expr.right))
    *left, right = [_criterion(arg, found, numbers) for arg in args]
    return f"({''.join(left)} {op} {right})"


def _identity(value: Expr) -> Hashable:
    """Equal for the same expression over a table's row in different statements."""
    return tuple(
        (part.name, part.template, part.type) if isinstance(part, Call)
        else part.index if isinstance(part, Column) else (part.type, repr(part.value))
        for part in walk(value)
        if isinstance(part, (Call, Column, Const))
    )  # fmt: skip
