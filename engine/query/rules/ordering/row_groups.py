"""Groups a join for one row of its leading table at a time, if the group keys include a unique key of that table.

The groups then need no hash table, and keep the order of the table. Volatile calls and routines prevent the rule.
"""

from dataclasses import replace

from exdbsql.engine.query.ir.plan import Aggregate, Plan, leading_scan, used_rels
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.rules.common import Statistics, for_each_node
from exdbsql.engine.query.rules.costing.estimates import covers_unique_key


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Set `Aggregate.per_row`."""
    if not isinstance(node, Aggregate) or not node.keys or (scan := leading_scan(node.child)) is None:
        return node
    if not node.presorted and (scan is node.child or len(used_rels(node.keys)) > 1):
        return node
    is_unique = covers_unique_key(scan, [key for key in node.keys if not key.nullable], statistics)
    return replace(node, per_row=True) if is_unique and gives_the_same(node) else node
