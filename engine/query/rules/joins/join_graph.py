"""Takes a tree of inner joins, left joins and filters apart into relations and conditions, for `join_order`.

The right side of a left join is one *nullable* relation, which keeps its ON conditions. It can join any stream that has
the relations that these read, because ``(a LEFT JOIN b) JOIN c`` equals ``(a JOIN c) LEFT JOIN b``. A lateral relation
likewise follows those that it reads. Every other condition applies as soon as its relations are joined.

A left join, lateral join or filter that locks rows or calls a volatile function is not taken apart. If it can fail
(`needs_guard`), it stays after the join conditions that were written before it.

Sets of relations are bit masks of their positions in `JoinGraph.relations`.
"""

from __future__ import annotations

from collections import Counter
from itertools import combinations

from exdbsql.engine.query.ir.expressions import Column, Compare, Expr, conjuncts
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import Filter, FunctionScan, Join, Plan, provided_rels, used_rels, walk
from exdbsql.engine.query.ir.volatility import may_move, needs_guard
from exdbsql.engine.query.rules.conditions.condition_order import order_key
from exdbsql.engine.query.rules.conditions.pushdown import push
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN

type _Place = tuple[int, int]
"""A column by its relation and its position there."""


@lazy_dataclass()
class Relation:
    """One input of the joins. It follows the relations in `needs`. `on` is None unless it is nullable."""

    plan: Plan
    needs: int = 0
    on: tuple[Expr, ...] | None = None
    is_lateral: bool = False

    @property
    def can_lead(self) -> bool:
        """Whether it can be read without a left side."""
        return self.on is None and not self.needs


@lazy_dataclass(eq=False)
class Edge:
    """A condition that applies once the relations in `needs` are joined. A join tests one edge of each `group`."""

    condition: Expr
    needs: int
    group: int | None = None


def inputs_in_tree(node: object) -> tuple[str, ...]:
    """The fields of a node in which its join tree continues. There are none if the node cannot be taken apart."""
    match node:
        case Filter(is_one_time=False) if inputs_in_tree(node.child) and may_move(node.conditions):
            return ("child",)
        case Join(left_keys=()) if (left := provided_rels(node.left)) and provided_rels(node.right):
            if node.kind == "inner" and (not used_rels(node.right) & left or may_move(node.right)):
                return "left", "right"
            if node.kind == "left" and may_move((node.right, node.conditions)):
                return ("left",)
    return ()


class JoinGraph:
    """The parts of one join tree.

    Attributes:
        relations: in the order of the tree, which is a valid join order.
        edges: the conditions, except those of a single relation that is not nullable, which are inside its plan.
    """

    def __init__(self, tree: Plan) -> None:
        self.relations: list[Relation] = []
        self.edges: list[Edge] = []
        self._bits: dict[int, int] = {}
        self._conditions: list[Expr] = []
        self._guarded: list[Edge] = []
        self._add(tree)
        for one in _with_implied(self._conditions, [relation.plan for relation in self.relations]):
            needs = self._read_by(one.expr) or 1
            if needs.bit_count() == 1 and (relation := self.relations[needs.bit_length() - 1]).on is None:
                relation.plan = push(relation.plan, [one.expr])
            else:
                self.edges.append(Edge(one.expr, needs, one.group))
        self.edges += self._guarded
        if len(self.edges) > 1:
            self._sort_edges()

    def _sort_edges(self) -> None:
        """Sort by `order_key`. The parts of a composite key lead their groups, to be estimated together."""
        widths = Counter(edge.needs for edge in self.edges)
        rank = order_key([edge.condition for edge in self.edges])
        self.edges.sort(key=lambda one: (rank(one.condition), one.group is None or widths[one.needs] == 1))

    def _read_by(self, value: object) -> int:
        return sum({self._bits.get(rel, 0) for rel in used_rels(value)})

    @recursive
    def _add(self, node: Plan) -> int:
        """Add the parts of a subtree, and return its relations."""
        if not isinstance(node, (Join, Filter)) or not inputs_in_tree(node):
            return self._add_relation(node, None)
        conditions = tuple(part for condition in node.conditions for part in conjuncts(condition))
        if isinstance(node, Filter):
            below = self._add(node.child)
            self._guarded += [Edge(one, below | self._read_by(one)) for one in conditions if needs_guard(one)]
            self._conditions += [one for one in conditions if not needs_guard(one)]
            return below
        if node.kind == "left":
            return self._add(node.left) | self._add_relation(node.right, conditions)
        below = self._add(node.left) | self._add(node.right)
        self._conditions += conditions
        return below

    def _add_relation(self, plan: Plan, on: tuple[Expr, ...] | None) -> int:
        bit, lateral = 1 << len(self.relations), self._read_by(plan)
        needs = lateral | self._read_by(on)
        if (on and needs_guard(on)) or (lateral and (needs_guard(plan) or FunctionScan in map(type, walk(plan)))):
            needs |= self._read_by((*self._conditions, *(edge.condition for edge in self._guarded)))
        self.relations.append(Relation(plan, needs, on, bool(lateral)))
        self._bits.update(dict.fromkeys(provided_rels(plan), bit))
        return bit


@immutable
class _Condition:
    """A join condition. A join needs one condition per `group`, and every condition whose group is None."""

    expr: Expr
    group: int | None = None


def _with_implied(conditions: list[Expr], relations: list[Plan]) -> list[_Condition]:
    """The conditions of a tree of inner joins of these relations, followed by the equalities that they imply.

    Equal columns form equivalence classes. ``a.x = b.x AND b.x = c.x`` implies ``a.x = c.x``, so a and c can be joined
    first. A join needs only one equality per class, because the columns within each input are already equal. This does
    not hold if a relation has two columns in a class, so such classes are left unchanged.
    """
    homes = {rel: i for i, relation in enumerate(relations) for rel in provided_rels(relation)}
    equal = [_columns(expr, homes) for expr in conditions]
    pairs = [pair for pair in equal if pair is not None]
    groups = [g for g in _classes(pairs) if _is_usable(g, homes)] if len(pairs) > 1 else []
    if not groups:
        return [_Condition(expr) for expr in conditions]
    numbers = {place: number for number, group in enumerate(groups) for place in group}
    found = [
        _Condition(expr, numbers.get(_place(pair[0])) if pair is not None else None)
        for expr, pair in zip(conditions, equal, strict=True)
    ]
    written = {frozenset(map(_place, pair)) for pair in pairs}
    for number, group in enumerate(groups):
        for (one, a), (other, b) in combinations(group.items(), 2):
            if frozenset((one, other)) not in written:
                found.append(_Condition(Compare(BOOLEAN, a.nullable or b.nullable, "==", a, b), number))
    return found


def _place(column: Column) -> _Place:
    return column.rel, column.index


def _columns(expr: Expr, homes: dict[int, int]) -> tuple[Column, Column] | None:
    """The columns of one type of two relations that a condition says are equal."""
    match expr:
        case Compare(op="==", left=Column() as a, right=Column() as b):
            if a.type == b.type and a.rel in homes and b.rel in homes and homes[a.rel] != homes[b.rel]:
                return a, b
    return None


def _classes(pairs: list[tuple[Column, Column]]) -> list[dict[_Place, Column]]:
    """The columns that are equal to each other, in the order in which they were named."""
    of: dict[_Place, dict[_Place, Column]] = {}
    for a, b in pairs:
        one = of.setdefault(_place(a), {_place(a): a})
        other = of.setdefault(_place(b), {_place(b): b})
        if one is not other:
            one.update(other)
            of.update(dict.fromkeys(other, one))
    return list({id(group): group for group in of.values()}.values())


def _is_usable(group: dict[_Place, Column], homes: dict[int, int]) -> bool:
    """Whether something follows from a class: three columns, each of another relation."""
    return len(group) > 2 and len({homes[rel] for rel, _ in group}) == len(group)
