"""Drops the hidden output columns that only a removed sort has read."""

from dataclasses import replace

from exdbsql.engine.query.ir.plan import Cut, Limit, Plan, Project
from exdbsql.engine.query.rules.common import Statistics, for_each_node


@for_each_node
def apply(node: Plan, statistics: Statistics) -> Plan:
    """Merge each Cut into the projection below it."""
    match node:
        case Cut(child=Limit(child=Project() as project) as limit):
            return replace(limit, child=_narrowed(project, node.visible))
        case Cut(child=Project() as project):
            return _narrowed(project, node.visible)
    return node


def _narrowed(project: Project, visible: int) -> Project:
    return Project(project.child, project.exprs[:visible], project.columns[:visible], visible)
