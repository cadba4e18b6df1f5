"""Reads system relations by their key columns, and orders their joins so that each step has a key.

Building a catalog row costs far more than joining it. A lookup is therefore always preferred; the reader itself changes
to a hash table after many lookups (:mod:`exdbsql.engine.query.catalog.readers`).
A tree with side effects keeps its order.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from exdbsql.engine.query.catalog.readers import CatalogReader
from exdbsql.engine.query.functions.c_locale import with_pattern_in
from exdbsql.engine.query.ir.expressions import (
    Call,
    Column,
    Compare,
    Exists,
    Expr,
    InArray,
    InList,
    InSubquery,
    RowSubquery,
    ScalarSubquery,
    conjuncts,
    slots,
)
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.ir.plan import (
    CHILD_FIELDS,
    Filter,
    FunctionScan,
    Join,
    Plan,
    provided_rels,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import array_of

_REGEXP: Final = "regexp_like({0}, {1})"
_PATTERNS: Final = {_REGEXP: "matching", with_pattern_in("c", _REGEXP): "matching", "like({0}, {1})": "like"}
_EXACT: Final = ("among", "in_array")
"""These methods of the reader replace their condition."""


class _Input(NamedTuple):
    """An input of a tree of joins. `on` is set for the right side of a left join."""

    plan: Plan
    on: tuple[Expr, ...] | None = None


class _Lookup(NamedTuple):
    """A condition as a call of a `CatalogReader`."""

    condition: Expr
    method: str
    column: int
    values: tuple[Expr, ...]

    @property
    def is_tentative(self) -> bool:
        """Whether a value has a subquery that fails for several rows. Only the condition may raise that error."""
        parts = walk(self.values)
        return any(isinstance(one, RowSubquery) or (isinstance(one, ScalarSubquery) and not one.whole) for one in parts)


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite every tree of joins and filters that reads a system relation with key columns."""
    if not any(map(_reader, walk(plan))):
        return plan

    def change(node: Plan) -> Plan:
        children = {} if _is_tree(node) else {name: getattr(node, name) for name in CHILD_FIELDS[type(node)]}
        trees = {name: _arranged(child) for name, child in children.items() if _is_tree(child)}
        return replace(node, **trees) if any(trees[name] is not children[name] for name in trees) else node

    changed: Plan = map_plans(plan, change)
    return _arranged(changed) if _is_tree(changed) else changed


def within_exists(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite each EXISTS that has keys for all its catalogs, before another rule hashes their full scans."""

    def change(expr: Expr) -> Expr | None:
        if (
            isinstance(expr, Exists)
            and _full_scans(expr.plan)
            and not _full_scans(query := apply(expr.plan, statistics))
        ):
            return replace(expr, plan=query)
        return None

    return rewrite(plan, change) if _full_scans(plan) else plan


def _is_tree(node: object) -> bool:
    return (isinstance(node, Filter) and not node.is_one_time) or (isinstance(node, Join) and node.kind != "full")


def _reader(node: object) -> CatalogReader | None:
    """The reader of a scan that could use a key and does not yet."""
    match node:
        case FunctionScan(calls=(Call(args=(), names=((_, entry),)),)):
            reader = entry.at(None) if isinstance(entry, PerDictionary) else entry
            return reader if isinstance(reader, CatalogReader) and reader.keys else None
    return None


@recursive
def _flattened(plan: Plan) -> tuple[list[_Input], list[Expr]]:
    """The inputs of a tree, and the conditions of its filters and inner joins."""
    if not (isinstance(plan, Filter | Join) and _is_tree(plan)):
        return [_Input(plan)], []
    own = [part for condition in plan.conditions for part in conjuncts(condition)]
    inputs, conditions = _flattened(plan.child if isinstance(plan, Filter) else plan.left)
    if isinstance(plan, Filter):
        return inputs, conditions + own
    if plan.kind == "left":
        return [*inputs, _Input(plan.right, tuple(own))], conditions
    right, of_right = _flattened(plan.right)
    return inputs + right, conditions + of_right + own


@recursive
def _arranged(tree: Plan) -> Plan:
    """The tree as a chain of joins in which each input follows those that give its key."""
    if not any(map(_reader, walk(tree))) or has_effects(tree):
        return tree
    inputs, conditions = _flattened(tree)
    missing, chain = set(provided_rels(tree)), None
    while inputs:
        ready = [one for one in inputs if not _needs(one) & missing and (chain or one.on is None)]
        joined = provided_rels(tree) - missing
        chosen = min(ready, key=lambda one: _rank(one, inputs, conditions, joined, missing))
        inputs = [one for one in inputs if one is not chosen]
        missing -= provided_rels(chosen.plan)
        due = [one for one in conditions if not used_rels(one) & missing]
        conditions = [one for one in conditions if used_rels(one) & missing]
        if chain is not None and chosen.on is not None:
            chain = _filtered(_left_join(chain, chosen.plan, chosen.on), due)
            continue
        plan = chosen.plan
        if (lookup := _best_lookup(plan, due, joined)) is not None:
            plan = _looked_up(plan, lookup)
            if lookup.method in _EXACT:
                due = [one for one in due if one is not lookup.condition]
                due += [lookup.condition] if lookup.is_tentative else []
        plan = _filtered(plan, [one for one in due if not used_rels(one) & joined])
        chain = plan if chain is None else Join("inner", chain, plan, tuple(c for c in due if used_rels(c) & joined))
    assert chain is not None
    return chain if _full_scans(chain) < _full_scans(tree) else tree


def _full_scans(plan: Plan) -> int:
    return sum(_reader(node) is not None for node in walk(plan))


def _needs(one: _Input) -> set[int]:
    """The relations that must be joined before an input."""
    return used_rels((one.plan, one.on or ()))


def _rank(
    one: _Input, inputs: list[_Input], conditions: list[Expr], joined: frozenset[int], missing: set[int]
) -> tuple[bool, ...]:
    """Lookups come first. Cross joins and full scans of catalogs come last."""
    own = provided_rels(one.plan)
    due = [c for c in conditions if not used_rels(c) & (missing - own)]
    is_cross = not any(used & joined for used in (_needs(one), *map(used_rels, due)))
    is_full_scan = one.on is None and _reader(one.plan) is not None
    # A relation that gives no key, such as pg_namespace, would only make a full scan follow it.
    may_lead = bool(joined) or is_full_scan or any(_has_key(other, conditions, missing - own) for other in inputs)
    return not _has_key(one, conditions, missing), is_cross, not may_lead, is_full_scan, not due


def _has_key(one: _Input, conditions: Sequence[Expr], missing: set[int]) -> bool:
    """Whether an input of an inner join can be looked up before the other `missing` relations are joined."""
    if one.on is not None or _reader(one.plan) is None:
        return False
    others = missing - provided_rels(one.plan)
    lookup = _best_lookup(one.plan, [c for c in conditions if not used_rels(c) & others], frozenset())
    return lookup is not None and lookup.method != "unequal"


def _left_join(left: Plan, right: Plan, on: tuple[Expr, ...]) -> Plan:
    """If ON gives a key to a right side that has only catalogs, it moves into that side."""
    inputs, rels = _flattened(right)[0], provided_rels(right)
    if all(isinstance(one.plan, FunctionScan | Filter) for one in inputs) and any(
        _has_key(one, on, set(rels)) for one in inputs
    ):
        return Join("left", left, _arranged(Filter(right, on)), ())
    return Join("left", left, _arranged(right), on)


def _filtered(plan: Plan, conditions: Sequence[Expr]) -> Plan:
    return Filter(plan, tuple(conditions)) if conditions else plan


def _best_lookup(plan: Plan, conditions: Sequence[Expr], joined: frozenset[int]) -> _Lookup | None:
    """The lookup that joins the scan to other rows, or else the one on its most selective key."""
    reader = _reader(plan)
    if reader is None:
        return None
    (rel,) = provided_rels(plan)
    found = []
    for condition in conditions:
        for method, operand, values in _forms(condition):
            while isinstance(operand, Call) and operand.template == "{0}" and not operand.checked:
                operand = operand.args[0]
            is_usable = rel not in (used := used_rels(values)) and (method != "unequal" or not used)
            if is_usable and isinstance(operand, Column) and operand.rel == rel and operand.index in reader.keys:
                rank = method == "unequal", method not in _EXACT, not used & joined, not used
                found.append(
                    ((*rank, reader.keys.index(operand.index)), _Lookup(condition, method, operand.index, values))
                )
    return min(found, key=lambda pair: pair[0])[1] if found else None


def _forms(condition: Expr) -> list[tuple[str, Expr, tuple[Expr, ...]]]:
    """The ways to read a condition as a method of the reader, an operand and values."""
    match condition:
        case Compare(op="==" | "!=", left=left, right=right):
            method = "among" if condition.op == "==" else "unequal"
            return [(method, left, (right,)), (method, right, (left,))]
        case InList():
            return [("among", condition.arg, condition.items)]
        case InArray():
            return [("in_array", condition.arg, (condition.array,))]
        case InSubquery(args=(arg,)) if not arg.known_type.is_array:
            return [("in_array", arg, (ScalarSubquery(array_of(arg.known_type), False, condition.plan, whole=True),))]
        case Call() if condition.template in _PATTERNS:
            return [(_PATTERNS[condition.template], condition.args[0], condition.args[1:])]
    return []


def _looked_up(scan: Plan, lookup: _Lookup) -> Plan:
    assert isinstance(scan, FunctionScan)
    (call,) = scan.calls
    assert isinstance(call, Call)
    template = f"system_rows.{lookup.method}(txn, {lookup.column}, {slots(len(lookup.values))})"
    if lookup.is_tentative:
        template = f"system_rows.tentatively(txn, lambda: {template})"
    return replace(scan, calls=(replace(call, template=template, args=lookup.values, strict=False),))
