"""Generates the calls of batch forms for top-N sorts and for filters (:mod:`exdbsql.engine.query.rules.access.nearest`)."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import replace
from typing import TYPE_CHECKING

from exdbsql.engine.query.codegen.module import Frame
from exdbsql.engine.query.codegen.scans import ScanCompiler
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr
from exdbsql.engine.query.ir.plan import Plan, Project, Scan, Sort, provided_rels, used_rels, walk
from exdbsql.engine.query.rules.access.nearest import BatchUse, nearest_of, threshold_of
from exdbsql.engine.query.runtime.batch_forms import BatchSearch, StreamedSearch

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.streams import StreamCompiler


def nearest_clauses(streams: StreamCompiler, sort: Sort, count: str, frame: Frame) -> list[str]:
    """The loop over input rows of a sort that include the first `count`. Empty if no batch form serves the sort."""
    found = nearest_of(sort)
    if found is None or _is_short(streams):
        return []
    assert isinstance(sort.child, Project)
    source = sort.child.child
    streams.scans.ignore_order(source)
    search = _search(streams, source, found, frame)
    candidates = frame.assign("candidates", f"{search}.nearest({count}, {sort.keys[0].descending})")
    if streams.module.reads_disk:
        candidates = f"iter({candidates})"
    return [f"for {streams.pattern(source, frame)} in {candidates}"]


def threshold_clauses(streams: StreamCompiler, scan: Scan, frame: Frame) -> list[str]:
    """The clauses of a scan. Empty if no batch form serves one of its filters."""
    found = threshold_of(scan)
    if found is None or _is_short(streams):
        return []
    others = replace(scan, filters=tuple(one for one in scan.filters if one is not found.criterion))
    search, row = _search(streams, others, found, frame), frame.env[scan.rel]
    test = f"lambda {row}: ({streams.expressions(frame).true(found.criterion)})"
    rows = f"{search}.passing({test})"
    if streams.module.reads_disk:  # A join may loop over the rows repeatedly.
        rows = streams.stored(scan, f"{row} for {row} in iter({frame.assign('passed', rows)})")
    return [f"for {row} in {streams.unlisted(frame.assign('passing', rows))}"]


def _is_short(streams: StreamCompiler) -> bool:
    """A short form has no transaction, and reads few rows."""
    return type(streams.scans) is not ScanCompiler


def _search(streams: StreamCompiler, source: Plan, found: BatchUse, frame: Frame) -> str:
    """Source of the `BatchSearch` over the rows of a stream."""
    module = streams.module
    clauses, pattern = streams.stream(source, frame, once=True), streams.pattern(source, frame)
    members = clauses[0].removeprefix(f"for {pattern} in ")
    stream = ""
    if module.reads_disk:
        stream, members = frame.assign("members", f"(({pattern}) {streams.joined(clauses)})"), "()"
    elif not (len(clauses) == 1 and members in module.hoisted.values()):
        members = frame.assign("members", f"[({pattern}) {streams.joined(clauses)}]")
    rels, rel, value = sorted(provided_rels(source)), found.scan.rel, streams.expressions(frame).value
    numbers: list[Expr] = []
    criterion = _criterion(found.criterion, found, numbers)
    arguments = (
        f"txn, {module.bind('form', found.form)}, {module.store(found.scan.table)}",
        f"{members}, {rels.index(rel) if len(rels) > 1 else None}, {module.bind('expression', _identity(found.value))}",
        f"lambda {frame.env[rel]}: ({value(found.value)})",
        f"lambda: ({', '.join(map(value, (found.operand, *numbers)))},)",
        f"lambda d{''.join(f', c{at}' for at in range(len(numbers)))}: {criterion}",
    )
    search = f"{module.bind('BatchSearch', BatchSearch)}({', '.join(arguments)})"
    return f"{module.bind('StreamedSearch', StreamedSearch)}({search}, {stream})" if stream else search


def _criterion(expr: Expr, found: BatchUse, numbers: list[Expr]) -> str:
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
