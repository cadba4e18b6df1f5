"""Searches the orders of a `JoinGraph` for the cheapest one.

For up to eight relations, dynamic programming considers all trees without unnecessary cross joins, including bushy ones
(Moerkotte and Neumann, 2006). Larger joins grow greedily from each of their smallest relations.

If only a fraction of the rows is read, that fraction of the leading relation and of all lookups is paid, but each hash
table is paid in full. These plans also grow greedily.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from operator import attrgetter
from typing import Final

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import Filter, HashAccess, Join, Plan, Scan, provided_rels
from exdbsql.engine.query.rules.access.access_paths import choose
from exdbsql.engine.query.rules.common import Rule, Statistics
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import estimate, relations_of, share_of
from exdbsql.engine.query.rules.costs import Cost, cost
from exdbsql.engine.query.rules.joins.join_graph import Edge, JoinGraph, Relation
from exdbsql.engine.query.rules.joins.join_methods import RUNS, JoinMethods
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.threads.recursion import recursive

MOST_WEIGHED: Final = 8
_MANY_MATCHES: Final = 32
_GREEDY_STEPS: Final = 1000
"""Limits the number of leading relations that are tried. Each takes steps in the square of the relations."""


@lazy_dataclass(eq=False)
class _Step:
    """What joining one right side by some edges means for any left side.

    `share` is the part of all pairs that match. `filters` run after a left join, and leave `passing` of its rows.
    """

    methods: JoinMethods
    share: float
    filters: tuple[Expr, ...] = ()
    passing: float = 1.0


@lazy_dataclass(eq=False)
class Tree:
    """One `relation`, or the join of `inputs`.

    Attributes:
        members, edges: the bit masks of its relations, and of the edges that read any of them.
        rows: the number of all its rows.
        cost: the cost of the `fraction` of the rows that is read.
    """

    members: int
    edges: int
    rows: float
    cost: float
    fraction: float = 1.0
    relation: Relation | None = None
    inputs: tuple[Tree, Tree, _Step] | None = None

    @property
    def rows_read(self) -> float:
        """How many of its rows are read."""
        return max(1.0, self.rows * self.fraction)

    @property
    def leader(self) -> Tree:
        """Its leading relation."""
        tree = self
        while tree.inputs:
            tree = tree.inputs[0]
        return tree

    @recursive
    def plan(self) -> Plan:
        """The plan nodes."""
        if self.relation is not None:
            return self.relation.plan
        assert self.inputs is not None
        left, right, step = self.inputs
        kind = "left" if right.relation and right.relation.on is not None else "inner"
        lateral = step.methods.lateral(left.rows_read)
        side, conditions = (lateral.right, lateral.conditions) if lateral else (right.plan(), step.methods.conditions)
        is_lazy = self.fraction < 1.0 and right.rows * step.share > _MANY_MATCHES
        join = Join(kind, left.plan(), side, conditions, left_rows=left.rows_read, is_lazy=is_lazy)
        return Filter(join, step.filters) if step.filters else join


class JoinSearch:
    """The search for one graph. `replan` orders the joins within a right side that has become lateral.

    Attributes:
        leaves: a tree for each relation of the graph.
    """

    def __init__(self, graph: JoinGraph, statistics: Statistics, replan: Rule, *, is_correlated: bool) -> None:
        self._graph, self._statistics, self._replan, self._is_correlated = graph, statistics, replan, is_correlated
        plans = tuple(relation.plan for relation in graph.relations)
        self._relations = relations_of(*plans)
        self._rels = frozenset(self._relations)
        self._steps: dict[tuple[Tree, tuple[Edge, ...]], _Step] = {}
        self._shares: dict[tuple[Edge, ...], float] = {}
        self._costs: dict[int, Cost] = {}
        self.leaves = [self._leaf(1 << at, relation) for at, relation in enumerate(graph.relations)]

    def _leaf(self, bit: int, relation: Relation) -> Tree:
        edges = sum(1 << at for at, edge in enumerate(self._graph.edges) if edge.needs & bit)
        plan, statistics = relation.plan, self._statistics
        rows, price = estimate(plan, statistics), cost(plan, statistics)
        if self._is_correlated and _is_hashed(plan, statistics):
            price = Cost(price.total / RUNS, price.total / RUNS + rows * unit_costs.ROW)
        self._costs[bit] = price
        return Tree(bit, edges, rows, price.total, relation=relation)

    def cheapest(self) -> Tree:
        """The tree that gives all rows at the least cost."""
        leaders = self.leaders()
        if len(leaders) > 1 and len(self.leaves) <= MOST_WEIGHED:
            return self._weighed()
        return min(map(self.led_by, leaders), key=attrgetter("cost"))

    def leaders(self) -> list[Tree]:
        """The relations that are worth trying as the leading one."""
        found = sorted(filter(_can_lead, self.leaves), key=attrgetter("cost"))
        return found[: max(1, _GREEDY_STEPS // len(self.leaves) ** 2)]

    def led_by(self, leaf: Tree, fraction: float = 1.0) -> Tree:
        """A tree that grows by one relation at a time. Those that cost little and leave few rows come first."""
        tree = replace(leaf, fraction=fraction, cost=self._costs[leaf.members].of_share(max(fraction, 1 / leaf.rows)))
        while remaining := [one for one in self.leaves if not one.members & tree.members]:
            if preempted:
                give_way()
            tree = min(self._extensions(tree, remaining), key=lambda one: one.cost + one.rows_read * unit_costs.RANGE)
        return tree

    def _extensions(self, tree: Tree, remaining: list[Tree]) -> list[Tree]:
        """The choices for the next join. Left joins that no edge reads keep their order, because none removes rows."""
        found, has_plain_left_join = [], False
        for leaf in remaining:
            is_plain = not leaf.edges and not _can_lead(leaf)
            if not (is_plain and has_plain_left_join) and (joined := self._joined(tree, leaf, crossing=False)):
                found.append(joined)
                has_plain_left_join |= is_plain
        return found or [joined for leaf in remaining if (joined := self._joined(tree, leaf, crossing=True))]

    def _weighed(self) -> Tree:
        best = {leaf.members: leaf for leaf in self.leaves}
        every = sum(best)
        for crossing in (False, True):
            for members in range(3, every + 1):
                if members not in best and (trees := list(self._splits(members, best, crossing=crossing))):
                    best[members] = chosen = min(trees, key=lambda one: one.cost - one.rows * unit_costs.JOINED)
                    rows = min(one.rows for one in trees)  # The estimate must not depend on the order.
                    chosen.rows, chosen.cost = rows, chosen.cost - (chosen.rows - rows) * unit_costs.JOINED
            if every in best:
                break
        return best[every]

    def _splits(self, members: int, best: dict[int, Tree], *, crossing: bool) -> Iterator[Tree]:
        """The joins of two known trees that have these relations."""
        part = members
        while part := (part - 1) & members:
            is_known = part in best and members ^ part in best and _can_lead(best[part])
            if is_known and (joined := self._joined(best[part], best[members ^ part], crossing=crossing)):
                yield joined

    def _joined(self, left: Tree, right: Tree, *, crossing: bool) -> Tree | None:
        """The join of two trees, or None if it is invalid. A cross join requires `crossing`."""
        relation, members = right.relation, left.members | right.members
        if relation and relation.needs & ~left.members:
            return None
        is_nullable = relation is not None and relation.on is not None
        edges = self._applicable(right.edges if is_nullable else left.edges & right.edges, members)
        if not (edges or crossing) and _can_lead(right):
            return None
        step = self._steps.get((right, edges)) or self._steps.setdefault((right, edges), self._step(right, edges))
        rows = max(1.0, left.rows * max(right.rows * step.share, is_nullable) * step.passing)
        total = left.cost + step.methods.cost(left.rows_read) + rows * left.fraction * unit_costs.JOINED
        return Tree(members, left.edges | right.edges, rows, total, left.fraction, None, (left, right, step))

    def _applicable(self, candidates: int, members: int) -> tuple[Edge, ...]:
        """The edges among `candidates` that read only these relations, and of each group the first one."""
        found: dict[object, Edge] = {}
        while candidates:
            edge = self._graph.edges[(candidates & -candidates).bit_length() - 1]
            candidates &= candidates - 1
            if not edge.needs & ~members:
                found.setdefault(edge if edge.group is None else edge.group, edge)
        return tuple(found.values())

    def _step(self, right: Tree, edges: tuple[Edge, ...]) -> _Step:
        conditions, relation = tuple(edge.condition for edge in edges), right.relation
        if edges not in self._shares:
            self._shares[edges] = share_of(conditions, self._relations, self._statistics)
        on, plan = relation.on if relation else None, right.plan()
        methods = JoinMethods(
            plan,
            right.rows,
            right.cost,
            conditions if on is None else on,
            self._rels - provided_rels(plan),
            self._statistics,
            replan=self._replan if relation else None,
            is_lateral=relation is not None and relation.is_lateral,
            is_correlated=self._is_correlated,
        )
        if on is None:
            return _Step(methods, self._shares[edges])
        return _Step(methods, share_of(on, self._relations, self._statistics), conditions, self._shares[edges])


def _can_lead(tree: Tree) -> bool:
    return tree.relation is None or tree.relation.can_lead


def _is_hashed(plan: Plan, statistics: Statistics) -> bool:
    """Whether a scan will find the partners of an outer query's row in a hash table."""
    return isinstance(plan, Scan) and plan.access is None and isinstance(choose(plan, statistics).access, HashAccess)
