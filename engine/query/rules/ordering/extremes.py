"""Computes ``min``, ``max``, ``bool_and`` and ``bool_or`` as the first row in the order of an index.

The query must have no GROUP BY and no other aggregate, and an index must serve every call. Each call reads the input
again, so it must have no effects. As in PostgreSQL, the filters of one table may have some, unless they are correlated.
"""

from typing import Final

from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Column, Const, IsNull, ScalarSubquery
from exdbsql.engine.query.ir.plan import AggregateCall, OutputColumn, Plan
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.rules.common import Statistics, for_each_node
from exdbsql.engine.query.rules.conditions import pushdown
from exdbsql.engine.query.rules.ordering.ordered_input import OrderedInput
from exdbsql.engine.query.rules.ordering.sort_keys import Demand, Equalities
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN

_DESCENDS: Final = {"min": False, "max": True, "bool_and": False, "bool_or": True}


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Replace such aggregates by one subquery for each call."""
    if not isinstance(node, p.Aggregate) or node.keys or not (node.scalar and node.calls):
        return node
    allows_effects = isinstance(node.child, p.Scan) and not p.used_rels(node)
    if not all(map(_is_extreme, node.calls)) or (not allows_effects and has_effects(node)):
        return node
    values = []
    for call in node.calls:
        if (first := _first_value(node.child, call, statistics)) is None:
            return node
        values.append(ScalarSubquery(call.type, True, first))
    columns = tuple(OutputColumn(call.name, call.type, True) for call in node.calls)
    return p.Derived(node.rel, p.Project(p.OneRow(), tuple(values), columns, len(values)), "extremes", len(values))


def _is_extreme(call: AggregateCall) -> bool:
    return call.name in _DESCENDS and len(call.args) == 1 and not (call.condition or call.template or call.machine)


def _first_value(stream: Plan, call: AggregateCall, statistics: Statistics) -> Plan | None:
    (value,), descending = call.args, _DESCENDS[call.name]
    if not (isinstance(value, Column) or isinstance(stream, p.Scan)) or Equalities(stream).is_constant(value):
        return None
    if value.nullable:
        stream = pushdown.push(stream, [IsNull(BOOLEAN, False, value, True)])
    found = OrderedInput(statistics).stream(stream, [p.SortKey(value, descending, descending)], Demand(1.0))
    if found is None:
        return None
    first = p.Project(found.plan, (value,), (OutputColumn("value", value.type, True),), 1)
    return p.Limit(first, Const(BIGINT, False, 1), None)
