"""Computes the volatile and set-returning functions of a select list after ORDER BY, as PostgreSQL does.

``nextval`` then numbers the rows in their order, and no such function runs for a row beyond LIMIT. The sort carries its
keys and the columns that the other outputs read. A function in a sort key must still run first. If that function returns
a set, so must all others that do, because they advance side by side.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import Derived, OutputColumn, Plan, Project, provided_rels, rewrite
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.semantics.outputs import Output
from exdbsql.engine.query.semantics.set_returning import SetCalls


def has_late_outputs(outputs: Sequence[Output], keys: Sequence[int], sets: SetCalls) -> bool:
    """Whether the outputs other than those at the positions `keys` call such a function."""
    others = tuple(output.expr for at, output in enumerate(outputs) if at not in keys)
    return bool(sets.used_in(others)) or has_effects(others)


class SortInput:
    """The rows to be sorted. Creating it restates `outputs` and the calls of `sets` over the sorted rows.

    Attributes:
        project: the rows. Their first columns are the outputs at the positions `keys`.
    """

    def __init__(self, plan: Plan, outputs: Sequence[Output], keys: Sequence[int], sets: SetCalls) -> None:
        self._rel = sets.context.new_rel()
        self._own = provided_rels(plan)
        self._exprs = [outputs[at].expr for at in keys]
        later = sets.used_in([output.expr for output in outputs])
        for at, output in enumerate(outputs):
            output.expr = self._column(keys.index(at)) if at in keys else rewrite(output.expr, self._carried)
        for at in later:
            sets.calls[at] = rewrite(sets.calls[at], self._carried)
        columns = tuple(OutputColumn(_name(expr), expr.type, expr.nullable) for expr in self._exprs)
        self.project = Project(plan, tuple(self._exprs), columns, len(columns))

    def stream(self, sorted_rows: Plan) -> Plan:
        """The input of the outputs."""
        return Derived(self._rel, sorted_rows, "sorted", len(self._exprs))

    def _column(self, at: int) -> Column:
        expr = self._exprs[at]
        return Column(expr.type, expr.nullable, self._rel, at, _name(expr))

    def _carried(self, expr: Expr) -> Expr | None:
        if not (isinstance(expr, Column) and expr.rel in self._own):
            return None
        if expr not in self._exprs:
            self._exprs.append(expr)
        return replace(expr, rel=self._rel, index=self._exprs.index(expr))


def _name(expr: Expr) -> str:
    return expr.name if isinstance(expr, Column) else "key"
