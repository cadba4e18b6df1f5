"""Finds the references to whole rows (``t``, ``t.*``), and tells a missing row of an outer join from a row of NULLs.

A column that is never NULL shows whether the join found a row. A relation without one gets a constant column for this
purpose, but only if the statement may refer to its whole row.
"""

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Column, Expr, IsNull, true
from exdbsql.engine.query.ir.plan import (
    CteScan,
    Derived,
    Filter,
    FunctionScan,
    Join,
    OutputColumn,
    Plan,
    Project,
    Scan,
    used_rels,
)
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, Source
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN, TEXT


def source_of(binder: ExpressionBinder, node: syntax.Expression) -> Source | None:
    """The relation whose whole row a node names, or None if it names something else."""
    if isinstance(node, syntax.Star) and node.parts:
        return binder.scope.qualifier(node.parts, node)
    if isinstance(node, syntax.ColumnRef) and len(node.parts) == 1 and not binder.scope.sees(node.parts[0]):
        return binder.scope.source(node.parts[0]) and binder.scope.qualifier(node.parts, node)
    return None


def columns(source: Source) -> list[Expr]:
    """The values of a whole row."""
    if not source.names:
        source.note_reference()
    return [source.column(i) for i in range(len(source.names))]


def is_present(binder: ExpressionBinder, node: syntax.Node, source: Source) -> Expr | None:
    """The condition that an outer join found a row of `source`, or None if there always is one."""
    if not source.optional or source.joined is not None:  # As in PostgreSQL, the row of a join is never NULL.
        return None
    if source.marker is None:
        raise binder.context.unsupported(node, f'the whole row of "{source.alias}" in an outer join')
    return IsNull(BOOLEAN, False, source.marker, True)


def with_markers(scope: Scope, plan: Plan, relations: Sequence[Source], sources: Sequence[Source]) -> Plan:
    """One side of an outer join, whose `relations` are given a `Source.marker`. Call it before they become nullable."""
    for one in relations:
        if one.marker is None and not all(one.nullable):
            one.marker = replace(one.implicit_column(one.nullable.index(False)), nullable=True)
    unmarked = {one.rel: one for one in relations if one.marker is None}
    if not unmarked or _whole_row_names(scope.context).isdisjoint(source.alias for source in sources):
        return plan
    return _with_constant_columns(scope, plan, unmarked)


def _whole_row_names(context: StatementContext) -> frozenset[str]:
    """All names in the statement that may stand for a whole row."""
    if "whole rows" not in context.made:
        nodes = [] if context.tree is None else list(walk(context.tree))
        expanded = {node.value for node in nodes if isinstance(node, syntax.Target)}
        stars = [node for node in nodes if isinstance(node, syntax.Star) and node.parts and node not in expanded]
        names = [node for node in nodes if isinstance(node, syntax.ColumnRef) and len(node.parts) == 1]
        context.made["whole rows"] = frozenset([star.parts[-1] for star in stars] + [name.parts[0] for name in names])
    found: frozenset[str] = context.made["whole rows"]
    return found


@recursive
def _with_constant_columns(scope: Scope, plan: Plan, sources: dict[int, Source]) -> Plan:
    if isinstance(plan, Join):
        left, right = (_with_constant_columns(scope, side, sources) for side in (plan.left, plan.right))
        return replace(plan, left=left, right=right)
    if isinstance(plan, Filter):
        return replace(plan, child=_with_constant_columns(scope, plan.child, sources))
    if not isinstance(plan, (Scan, Derived, CteScan, FunctionScan)) or plan.rel not in sources:
        return plan
    source, rel = sources[plan.rel], scope.context.new_rel()
    types = (*source.types, *[TEXT] * (plan.width - len(source.types)))
    exprs = (*(Column(kind, True, rel, i, f"column{i + 1}") for i, kind in enumerate(types)), true())
    outputs = tuple(OutputColumn(f"column{i + 1}", expr.type, expr.nullable) for i, expr in enumerate(exprs))
    source.marker = Column(BOOLEAN, True, plan.rel, len(types), "*")
    project = Project(replace(plan, rel=rel), exprs, outputs, len(exprs))
    return Derived(plan.rel, project, source.alias, len(exprs), bool(used_rels(plan) & scope.rels()))
