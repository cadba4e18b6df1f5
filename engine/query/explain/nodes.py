"""The description of a plan, which all formats of EXPLAIN share."""

from __future__ import annotations

from dataclasses import field
from typing import Any, NamedTuple

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

type Properties = dict[str, Any]
"""Values by PostgreSQL's names. An empty string or list is not shown."""


class Estimates(NamedTuple):
    """What the planner expects of one run of a node. `width` is in bytes."""

    startup_cost: float
    total_cost: float
    rows: int
    width: int


class Actuals(NamedTuple):
    """What a run of a node gave. The first row is available together with the last."""

    rows: int
    time_ms: float | None


@lazy_dataclass()
class PlanNode:
    """One node.

    Attributes:
        label: its headline in the text format.
        details: the lines below the headline.
        identity: the parts of the label, for the structured formats. The default node type is the label.
        relationship: its role in its parent: Outer, Inner, Member, Subquery, InitPlan or SubPlan.
        subplan_name: the heading of a subquery or common table.
        output, schema: shown with VERBOSE.
    """

    label: str
    details: Properties = field(default_factory=dict)
    identity: Properties = field(default_factory=dict)
    children: list[PlanNode] = field(default_factory=list)
    relationship: str = ""
    subplan_name: str = ""
    output: list[str] = field(default_factory=list)
    schema: str = ""
    estimates: Estimates = field(default_factory=lambda: Estimates(0.0, 0.0, 0, 0))
    actuals: Actuals | None = None
