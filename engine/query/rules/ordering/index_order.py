"""Replaces a sort whose rows are all read by an index scan, if the index gives the whole order and costs less.

The order of the joins stays as it is. `early_stop` has decided the sorts under a LIMIT.
"""

from exdbsql.engine.query.ir.plan import Limit, Plan, Sort, walk
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.ordering.ordered_input import OrderedInput
from exdbsql.engine.query.rules.ordering.sort_keys import Demand


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Remove the sorts that an index serves."""
    decided = {id(node.child) for node in walk(plan) if isinstance(node, Limit) and node.limit is not None}

    def change(node: Plan) -> Plan:
        if not isinstance(node, Sort) or id(node) in decided:
            return node
        found = OrderedInput(statistics).rows(node, (), Demand(None))
        return found.plan if found else node

    return map_plans(plan, change)
