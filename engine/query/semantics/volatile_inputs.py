"""Computes the volatile keys and arguments of a grouped query once for each input row, in the order of the rows.

Code generation computes each aggregate, and each grouping set, in a pass of its own.
"""

from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Call, Case, Column, Expr, null
from exdbsql.engine.query.ir.plan import Aggregate, AggregateCall, GroupingSets, Plan, ProjectSet
from exdbsql.engine.query.ir.volatility import differs_per_call
from exdbsql.engine.query.semantics.context import StatementContext


def with_value(rows: Plan, expr: Expr, context: StatementContext) -> tuple[Plan, Expr]:
    """A stream that computes `expr` once for each of `rows`, and the column that has the value."""
    rel = context.new_rel()
    rows = ProjectSet(rel, rows, (Call(expr.type, False, "input", "[({0},)]", (expr,), strict=False),))
    return rows, Column(expr.type, expr.nullable, rel, 0, "input")


def with_volatile_inputs(plan: Plan, context: StatementContext) -> Plan:
    """The groups of `plan`, over rows that carry the volatile values as further relations."""
    if not isinstance(plan, (Aggregate, GroupingSets)) or not differs_per_call((plan.keys, plan.calls)):
        return plan
    rows = plan.child

    def carried(expr: Expr, condition: Expr | None = None) -> Expr:
        nonlocal rows
        if not differs_per_call(expr):
            return expr
        if condition is not None:
            expr = Case(expr.type, True, ((condition, expr),), null(expr.type))
        rows, column = with_value(rows, expr, context)
        return column

    def restated(call: AggregateCall) -> AggregateCall:
        condition = call.condition and carried(call.condition)
        args = tuple(carried(arg, condition) for arg in call.args)
        known = dict(zip(call.args, args, strict=True))
        order = tuple(replace(key, expr=known.get(key.expr) or carried(key.expr, condition)) for key in call.order)
        return replace(call, args=args, condition=condition, order=order)

    keys, calls = tuple(map(carried, plan.keys)), tuple(map(restated, plan.calls))
    parts = [*plan.keys, *(part for call in plan.calls for part in (*call.args, call.condition, *call.order))]
    has_one_pass = isinstance(plan, Aggregate) and sum(map(differs_per_call, parts)) < 2
    return plan if has_one_pass else replace(plan, child=rows, keys=keys, calls=calls)
