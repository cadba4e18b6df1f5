"""Lets LIMIT and FETCH FIRST stop early, by reading the rows for sorts, groups and windows in the order of an index.

`ordered_input` passes the request down the plan, and refuses it where sorting the matching rows costs less.
"""

from dataclasses import replace
from functools import partial

from exdbsql.engine.query.ir.plan import Limit, LimitWithTies, Plan, Project, leading_scan
from exdbsql.engine.query.rules.common import Statistics, for_each_node
from exdbsql.engine.query.rules.costing.estimates import rows_wanted
from exdbsql.engine.query.rules.ordering.ordered_input import OrderedInput
from exdbsql.engine.query.rules.ordering.sort_keys import Demand


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Order the input of each LIMIT."""
    if not isinstance(node, (Limit, LimitWithTies)) or node.limit is None:
        return node
    if isinstance(node.child, Project) and leading_scan(node.child.child):
        return node
    found = OrderedInput(statistics).rows(node.child, (), Demand(partial(rows_wanted, node, statistics)))
    return replace(node, child=found.plan) if found else node
