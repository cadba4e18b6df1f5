"""Helpers for optimizer rules: plan traversal, including subqueries, and the statistics interface."""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from dataclasses import replace
from functools import wraps
from operator import is_
from typing import Any, Protocol, overload

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass
from exdbsql.engine.partitions.tree import PartitionTree
from exdbsql.engine.query.binder.index_matching import BoundIndex, Matcher
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import Access, Plan, Scan, holds_plan, plan_fields
from exdbsql.engine.query.ir.statements import STATEMENT_FIELDS, map_children
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.threads.recursion import recursive


class Statistics(Protocol):
    """The table statistics that the optimizer uses."""

    estimated_rows: dict[int, tuple[Plan, float]]
    """The cache of `estimates`, by the identity of each node."""
    estimated_costs: dict[int, tuple[Plan, Any]]
    """Likewise for `costs`."""
    join_searches: dict[int, tuple[Plan, Any]]
    """Likewise for `join_order`."""
    matches: dict[tuple[object, ...], Any]
    """The cache of the index matcher, which several rules ask about the same scan."""

    def table(self, name: str) -> Table:
        """The definition of a table."""

    def tree(self, name: str) -> PartitionTree | None:
        """The partitions of a table, or None if it is not partitioned."""

    def partition_key(self, name: str) -> tuple[IndexDef, BoundIndex]:
        """The `PartitionTree.parts` of a partitioned table, in the form of an index."""

    def further_indexed(self, name: str) -> list[str]:
        """One leaf for each set of indexes that goes beyond those of a partitioned table, the largest set first."""

    def row_count(self, name: str) -> int:
        """How many rows a table has now."""

    def is_on_disk(self, name: str) -> bool:
        """Whether a table is on disk now."""

    def indexes(self, name: str) -> list[IndexDef]:
        """A table's indexes, including unique constraints and excluding the primary key."""

    def computed_indexes(self, name: str) -> list[tuple[IndexDef, BoundIndex]]:
        """The partial indexes of a table and those over expressions."""

    def inverted_indexes(self, name: str) -> list[tuple[IndexDef, BoundIndex, Sequence[OperatorClass]]]:
        """The inverted indexes of a table, with the operator class of each key part."""

    def serves(self, name: str, index: str, parts: Container[int]) -> bool:
        """Whether conditions on these key parts suffice for a search in one of the `inverted_indexes`."""

    def entries(self, name: str, index: str) -> float:
        """Estimate the distinct keys of an index. The estimate for a small table allows for growth."""

    def matcher(self, rel: int) -> Matcher:
        """A matcher between the statement's expressions over a relation and index expressions."""

    def distinct(self, name: str, position: int) -> float:
        """Estimate the distinct values of a column."""

    def distinct_together(self, name: str, positions: Sequence[int]) -> float:
        """Estimate the distinct value combinations of several columns."""

    def share(self, scan: Scan) -> float:
        """The selectivity of a scan's filters."""

    def share_of_range(self, scan: Scan, conditions: tuple[Expr, ...]) -> float:
        """The selectivity of bounds or a LIKE pattern on one column."""

    def truth(self, condition: Expr) -> bool | None:
        """Whether a condition on parameters and literals is TRUE. False includes NULL, and None means unknown.

        The plan runs only for values with the same answer, so a rule may rely on it. Each execution repeats this
        question and the next two, so a rule asks them only where it has a choice.
        """

    def count(self, table: str, access: Access) -> int | None:
        """Estimate the index entries that an access reads. None if it depends on rows, or if all tables are small."""

    def looked_up(self, scan: Scan, column: Column) -> Expr | None:
        """If a scan finds one row by a unique key, an expression for the column's newest value. Only for estimates."""

    def magnitude(self, expr: Expr) -> int | None:
        """Estimate a number such as a LIMIT, or the length of an array, an `InList` or an `InArray`."""


type Rule = Callable[[Plan, Statistics], Plan]


def for_each_node(rule: Rule) -> Rule:
    """Make a rule for whole plans from one that changes a single node."""
    return wraps(rule)(lambda plan, statistics: map_plans(plan, lambda node: rule(node, statistics)))


@overload
def map_plans(value: Plan, change: Callable[[Plan], Plan]) -> Plan: ...
@overload
def map_plans(value: object, change: Callable[[Plan], Plan]) -> object: ...
@recursive
def map_plans(value: Any, change: Callable[[Plan], Plan]) -> Any:
    """`value` with `change` applied to every plan node in it, the innermost first."""
    if isinstance(value, tuple):
        new = tuple([map_plans(item, change) if holds_plan(item) else item for item in value])
        return value if all(map(is_, value, new)) else new
    changes = {}
    for name in plan_fields(value):
        old = getattr(value, name)
        if (new_part := map_plans(old, change)) is not old:
            changes[name] = new_part
    if changes:
        value = replace(value, **changes)
    return change(value) if isinstance(value, Plan) else value


def map_part(part: Any, change: Callable[[Plan], Plan]) -> Any:
    """Like `map_plans`, but also for a change and its clauses."""
    if type(part) is tuple or type(part) in STATEMENT_FIELDS:
        return map_children(part, lambda one: map_part(one, change))
    return map_plans(part, change)
