"""Binds TABLESAMPLE as a filter of the scan. There are no pages, so SYSTEM chooses single rows as BERNOULLI does."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from exdbsql.engine.query.binder.clause import SubqueryBinder
from exdbsql.engine.query.binder.expressions import NodeBinder
from exdbsql.engine.query.binder.system.system_columns import key_of
from exdbsql.engine.query.ir.expressions import Call, Expr, ScalarSubquery, python_call
from exdbsql.engine.query.ir.plan import Filter, OneRow, OutputColumn, Plan, Project
from exdbsql.engine.query.library.sampling import is_sampled, sample_fraction, sample_seed
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.scope import Scope
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE, SqlType


def sampled(queries: SubqueryBinder, scope: Scope, scan: Plan, node: syntax.TableSample) -> Plan:
    """A sample of the relation that was added to the scope last."""
    context, source, method = scope.context, scope.relations[-1], ".".join(node.method)
    if source.table is None or source.system is None:
        raise context.unsupported(node, "TABLESAMPLE on a relation other than a stored table or materialized view")
    if method.removeprefix("pg_catalog.") not in ("system", "bernoulli"):
        raise context.error(node, f"tablesample method {method} does not exist", sqlstate.UNDEFINED_OBJECT)
    if len(node.args) != 1:
        raise context.error(node, f"tablesample method {method} requires 1 argument, not {len(node.args)}", "2202H")
    binder = NodeBinder(context, Scope(context, scope.parent), queries, "TABLESAMPLE")
    percentage, *repeatable = (
        operators.assigned(context, one, binder.bind(one), DOUBLE, "TABLESAMPLE")
        for one in (node.args[0], node.seed)
        if one is not None
    )
    fraction = _once(_call(DOUBLE, sample_fraction, percentage))
    seed = _once(_call(DOUBLE, sample_seed, *repeatable, volatility="immutable" if repeatable else "volatile"))
    return Filter(
        scan, (_call(BOOLEAN, is_sampled, fraction, seed, *key_of(source), *filter(None, [source.system.leaf])),)
    )


def _call(result: SqlType, function: Callable[..., Any], *args: Expr, volatility: str = "immutable") -> Call:
    return replace(python_call(function, result, False, function.__name__, *args, strict=False), volatility=volatility)


def _once(value: Call) -> Expr:
    """A subquery is not evaluated again for each row."""
    return ScalarSubquery(DOUBLE, True, Project(OneRow(), (value,), (OutputColumn(value.name, DOUBLE, False),), 1))
