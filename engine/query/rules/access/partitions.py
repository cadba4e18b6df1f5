"""Completes the scans of partitioned tables. This step follows all rules and cannot be switched off.

The rules plan such a table like any other, with the indexes that all its leaves have. This step adds the conditions that
prune leaves, and the paths through indexes that only some leaves have. A lookup by primary key needs neither.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.partitions.bounds import is_padded
from exdbsql.engine.partitions.indexes import common_signatures, counterparts, signatures
from exdbsql.engine.partitions.tree import Leaf, PartitionTree
from exdbsql.engine.query.functions.c_locale import was_corrected
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Call, Column, Compare, Const, Expr, InArray, InList, Logical, Not
from exdbsql.engine.query.ir.leakproof import without_barrier
from exdbsql.engine.query.ir.volatility import is_volatile
from exdbsql.engine.query.rules.access.access_paths import best_path
from exdbsql.engine.query.rules.access.index_conditions import Conditions, Restriction, is_null_value
from exdbsql.engine.query.rules.common import Statistics, map_plans
from exdbsql.engine.query.rules.indexes.candidate_indexes import KeyPart, partition_key
from exdbsql.schema.threads.recursion import recursive

_OPERATORS: Final = ("==", "<", "<=", ">", ">=", "IS", "IS NOT")
_NO_LEAF: Final = p.Pruning((), ((),))
_MOST_SHAPES: Final = 8


def apply(plan: p.Plan, statistics: Statistics) -> p.Plan:
    """Give each scan of a partitioned table its `PartitionedAccess`."""
    if not any(type(node) is p.Scan and statistics.tree(node.table) for node in p.walk(plan)):
        return plan
    return map_plans(plan, lambda node: _completed(node, statistics) if isinstance(node, p.Scan) else node)


def _completed(scan: p.Scan, statistics: Statistics) -> p.Scan:
    tree = statistics.tree(scan.table)
    if tree is None or isinstance(scan.access, (p.PointAccess, p.PartitionedAccess)):
        return scan
    whole = replace(scan, access=None, filters=(*scan.ensured, *scan.filters), ensured=())
    own = tuple(_own_paths(whole, scan.access, tree, statistics))
    conditions = [_as_ranges(without_barrier(one)) for one in whole.filters if not is_volatile(one)]
    if isinstance(scan.access, p.HashAccess):  # The hash table serves all outer rows.
        conditions = [one for one in conditions if p.used_rels(one) <= {scan.rel}]
    pruning = _pruning(Conditions(scan.rel, conditions), partition_key(scan, statistics))
    return replace(whole if own else scan, access=p.PartitionedAccess(scan.access, pruning, own))


def _as_ranges(condition: Expr) -> Expr:
    """Restate ``<>``, which serves no index but may exclude a list partition."""
    if not (isinstance(condition, Compare) and condition.op == "!="):
        return condition
    return Logical(condition.type, True, "or", (replace(condition, op="<"), replace(condition, op=">")))


def _own_paths(
    scan: p.Scan, common: p.Access | None, tree: PartitionTree, statistics: Statistics
) -> Iterator[tuple[str, p.Access]]:
    """Plan the scan for one leaf of each set of indexes, unless the common path has an equality or gives an order."""
    is_range = isinstance(common, p.RangeAccess) and not (common.is_ordered or common.prefix)
    if not scan.filters or not (common is None or is_range) or p.holds_plan(scan.filters):
        return
    for leaf in statistics.further_indexed(scan.table)[:_MOST_SHAPES]:
        path = best_path(replace(scan, table=leaf, filters=_on_columns(scan, tree)), statistics)
        if path is not None and (common is None or not path.may_be_wide):
            yield leaf, path.access


def _on_columns(scan: p.Scan, tree: PartitionTree) -> tuple[Expr, ...]:
    """The filters that read no system column."""
    width = len(tree.table.columns)
    return tuple(
        one
        for one in scan.filters
        if not any(isinstance(part, Column) and part.rel == scan.rel and part.index >= width for part in p.walk(one))
    )


@recursive
def _pruning(conditions: Conditions, parts: Sequence[KeyPart]) -> p.Pruning:
    if any(isinstance(one, Const) and not one.value for one in conditions.filters):
        return _NO_LEAF
    reliable = [(at, part) for at, part in enumerate(parts) if _is_reliable(part)]
    tests = [test for at, part in reliable for test in _tests(conditions, at, part)]
    tests += [test for at, part in reliable for test in _exclusions(conditions, at, part)]
    ors = [tuple(_pruning(arm, parts) for arm in arms) for _, arms in conditions.disjunctions]
    return p.Pruning(tuple(tests), tuple(arms for arms in ors if p.Pruning() not in arms))


def _is_reliable(part: KeyPart) -> bool:
    """Whether a key tells the partition of each row. A row stays where a former result of its key has placed it."""
    return not any(isinstance(one, Call) and was_corrected(one) for one in p.walk(part.expr))


def _tests(conditions: Conditions, at: int, part: KeyPart) -> Iterator[p.KeyTest]:
    found, has_padding = conditions.on(part), is_padded(part.expr.known_type)
    if has_padding:  # Padded values have another order than the bounds.
        found = [one for one in found if one.op[0] not in "<>" and not one.padding and one.is_exact]
        found += [one for one in conditions.restrictions if _is_trimmed(one, part)]
    for one in found:
        if one.op in _OPERATORS and one.field is None:
            op = "IS" if one.op == "==" and is_null_value(one.value) else one.op
            yield p.KeyTest(at, op, one.value, one.is_list, one.cast, has_padding and op[0] not in "<>")


def _exclusions(conditions: Conditions, at: int, part: KeyPart) -> Iterator[p.KeyTest]:
    """The tests for NOT IN. They need the key itself, because a cast or padding makes a list inexact."""
    negated = (one.arg for one in conditions.filters if isinstance(one, Not))
    lists = [one for one in negated if isinstance(one, InList | InArray) and part.is_same(one.arg)]
    for one in () if is_padded(part.expr.known_type) else Conditions(conditions.rel, lists).on(part):
        yield p.KeyTest(at, "NOT IN", one.value, True)


def _is_trimmed(restriction: Restriction, part: KeyPart) -> bool:
    side = restriction.side
    return isinstance(side, Call) and side.template == "{0}.rstrip(' ')" and part.is_same(side.args[0])


def leaf_paths(tree: PartitionTree, access: p.PartitionedAccess, catalog: Catalog) -> list[dict[Leaf, p.Access | None]]:
    """For each path that is used, its leaves, and the path with the names of each leaf's indexes.

    Raises KeyError if a leaf has lost an index of the common path.
    """
    own = [(signatures(catalog.table(name)), path) for name, path in access.own]
    common = common_signatures(tree, catalog.table(tree.name))
    groups: dict[int, dict[Leaf, p.Access | None]] = {}
    for leaf in tree.leaves:
        indexes = set(signatures(leaf.store).values()) if own else set()
        at = next((at for at, (wanted, _) in enumerate(own) if indexes.issuperset(wanted.values())), len(own))
        wanted, path = own[at] if at < len(own) else (common, access.common)
        groups.setdefault(at, {})[leaf] = path and _renamed(path, counterparts(wanted, leaf.store))
    return list(groups.values())


@recursive
def _renamed(access: p.Access, names: Mapping[str | None, str | None]) -> p.Access:
    match access:
        case p.SeekAccess():
            name = names[access.index]
            return p.PointAccess(access.key) if name is None else p.SeekAccess(name, access.key)
        case p.ListAccess() | p.RangeAccess():
            return replace(access, index=names[access.index])
        case p.SearchAccess():
            return replace(access, branches=tuple((str(names[name]), probes) for name, probes in access.branches))
        case p.UnionAccess():
            return p.UnionAccess(tuple(_renamed(one, names) for one in access.branches))
    return access
