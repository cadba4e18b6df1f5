"""Describes a plan with PostgreSQL's node names and the planner's estimates.

Three nodes are specific to exdbsql: ``Top-N Sort``; ``Nearest Neighbor Scan``, a top-N sort whose input a batch form
narrows; and ``Hash Scan``, which probes a hash table that is built once per statement.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from exdbsql.engine.partitions.tree import Leaf, PartitionTree
from exdbsql.engine.query.codegen.index_reads import index_of
from exdbsql.engine.query.codegen.operands import compile_list, compile_value, is_known_early, listed_values
from exdbsql.engine.query.explain.expressions import show, show_all, show_equal
from exdbsql.engine.query.explain.nodes import Estimates, PlanNode
from exdbsql.engine.query.explain.scans import scan_node
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import Plan, output_columns, provided_rels, rewrite, used_rels, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Change, as_tuple
from exdbsql.engine.query.ir.volatility import evaluated_parts
from exdbsql.engine.query.questions import UNANSWERED
from exdbsql.engine.query.rules.access.nearest import nearest_of
from exdbsql.engine.query.rules.access.partitions import leaf_paths
from exdbsql.engine.query.rules.costing.estimates import estimate
from exdbsql.engine.query.rules.costs import Pricing, is_blocking, subqueries, subqueries_in
from exdbsql.engine.query.runtime.partition_scans import MergeAppend, parts_in_key
from exdbsql.engine.query.runtime.pruning import Pruner
from exdbsql.engine.query.statistics import DatabaseStatistics
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.registry import TYPES

_COST_UNIT: Final = 0.01
"""One loop iteration is shown like PostgreSQL's ``cpu_tuple_cost``."""
_VARIABLE_WIDTH: Final = 32


def plan_tree(bound: BoundStatement, dictionary: Dictionary, statistics: DatabaseStatistics) -> PlanNode:
    """The description of a statement."""
    nodes = list(walk(evaluated_parts(bound)))
    describer = _Describer(dictionary, statistics, [node for node in nodes if isinstance(node, Column)])
    main = bound.query or bound.change
    assert main is not None
    root = describer.part(main)
    names = {node.cte: node.alias for node in nodes if isinstance(node, p.CteScan)}
    root.children[:0] = [_common_table(describer.part(part), names.get(at, str(at))) for at, part in bound.tables]
    return root


class _Describer:
    """Describes the parts of one statement, which reads `columns`."""

    def __init__(self, dictionary: Dictionary, statistics: DatabaseStatistics, columns: list[Column]) -> None:
        self._dictionary, self._statistics, self._pricing = dictionary, statistics, Pricing(statistics)
        self._columns = {(column.rel, column.index): column for column in columns}

    def part(self, part: Plan | Change) -> PlanNode:
        if isinstance(part, Plan):
            return self._tree(_qualified(part))
        source, operation, table = self.part(part.source), type(part).__name__, part.row.table.name
        identity = {"Node Type": "ModifyTable", "Operation": operation, "Relation Name": table, "Alias": table}
        node = PlanNode(f"{operation} on {table}", {}, identity, [replace(source, relationship="Outer")])
        node.children += [self._subplan(one.plan) for one in dict.fromkeys(subqueries_in(as_tuple(part)))]
        returned = part.returning.exprs if part.returning else ()
        node.estimates = source.estimates._replace(rows=source.estimates.rows * bool(returned), width=_width(returned))
        node.output = list(map(show, returned))
        return node

    @recursive
    def _tree(self, plan: Plan) -> PlanNode:
        node = self._node(plan)
        first_input = sum(bool(child.subplan_name) for child in node.children)
        node.children[first_input:first_input] = [self._subplan(one.plan) for one in dict.fromkeys(subqueries(plan))]
        outputs: Iterable[Expr | p.OutputColumn]
        if isinstance(plan, p.Project):
            outputs = plan.exprs
        elif (rels := provided_rels(plan)) or isinstance(plan, (p.OneRow, p.Filter, p.Join)):
            outputs = [column for column in self._columns.values() if column.rel in rels]
        else:
            outputs = output_columns(plan)
        node.output = [show(one) if isinstance(one, Expr) else one.name for one in outputs]
        startup, total = (round(cost * _COST_UNIT, 2) for cost in self._pricing.cost(plan))
        node.estimates = Estimates(startup, total, round(estimate(plan, self._statistics)), _width(outputs))
        return node

    def _subplan(self, plan: Plan) -> PlanNode:
        relationship = "SubPlan" if used_rels(plan) else "InitPlan"
        return replace(self._tree(plan), relationship=relationship, subplan_name="SubPlan")

    def _node(self, plan: Plan) -> PlanNode:
        """As in PostgreSQL, a projection, a filter or a WITH clause is a part of the node below it."""
        match plan:
            case p.Scan() if tree := self._statistics.tree(plan.table):
                whole = self._bitmap_estimates(plan)._replace(total_cost=self._pricing.cost(plan).total * _COST_UNIT)
                return _append_node(plan, tree, self._statistics, whole)
            case p.Scan():
                return scan_node(plan, self._dictionary, self._bitmap_estimates(plan))
            case p.Project() | p.Cut():
                return self._tree(plan.child)
            case p.Filter():
                node, name = self._tree(plan.child), "One-Time Filter" if plan.is_one_time else "Filter"
                node.details[name] = " AND ".join(filter(None, (node.details.get(name), show_all(plan.conditions))))
            case p.With():
                node = self._tree(plan.body)
                node.children[:0] = [_common_table(self._tree(table), name) for _, name, table in plan.ctes]
            case _:
                node = _headline(plan)
                node.children = [replace(self._tree(child), relationship=role) for role, child in _inputs(plan)]
        return node

    def _bitmap_estimates(self, scan: p.Scan) -> Estimates:
        """The estimates for the index scans below a heap scan."""
        cost = round(self._pricing.cost(scan).startup * _COST_UNIT, 2)
        return Estimates(0.0, cost, round(estimate(scan, self._statistics)), 0)


def _common_table(node: PlanNode, name: str) -> PlanNode:
    return replace(node, relationship="InitPlan", subplan_name=f"CTE {name}")


def _width(outputs: Iterable[Expr | p.OutputColumn]) -> int:
    kinds = (TYPES.by_name.get(one.type.name) if one.type else None for one in outputs)
    return sum(kind.length if kind and kind.length > 0 else _VARIABLE_WIDTH for kind in kinds)


def _qualified(plan: Plan) -> Plan:
    """The plan with the names of columns qualified by their relations', where there are several."""
    named = p.Scan, p.Derived, p.CteScan, p.FunctionScan
    aliases = {item.rel: item.alias for item in walk(plan) if isinstance(item, named)}
    if len(aliases) < 2:
        return plan

    def change(expr: Expr) -> Expr | None:
        if isinstance(expr, Column) and expr.rel in aliases:
            return replace(expr, name=f"{aliases[expr.rel]}.{expr.name}")
        return None

    return rewrite(plan, change)


def _inputs(plan: Plan) -> list[tuple[str, Plan]]:
    match plan:
        case p.Limit(child=p.Sort() as sort, locks=(), limit=Expr()):
            return [("Outer", sort.child)]
        case p.Derived():
            return [("Subquery", plan.plan)]
        case p.SetOperation():
            return [("Member", plan.left), ("Member", plan.right)]
    fields = (getattr(plan, name) for name in p.CHILD_FIELDS[type(plan)])
    return list(zip(("Outer", "Inner"), (child for child in fields if isinstance(child, Plan)), strict=False))


def _headline(plan: Plan) -> PlanNode:
    """A node without its inputs."""
    match plan:
        case p.OneRow():
            return PlanNode("Result")
        case p.Derived() | p.CteScan() | p.FunctionScan():
            kind = {p.Derived: "Subquery Scan", p.CteScan: "CTE Scan", p.FunctionScan: "Function Scan"}[type(plan)]
            identity = {"Node Type": kind, "Relation Name": plan.alias, "Alias": plan.alias}
            return PlanNode(f"{kind} on {plan.alias}", {}, identity)
        case p.Join():
            return _join(plan)
        case p.Aggregate(scalar=True):
            return PlanNode("Aggregate", {}, {"Strategy": "Plain"})
        case p.Aggregate():
            label, strategy = ("HashAggregate", "Hashed") if is_blocking(plan) else ("GroupAggregate", "Sorted")
            keys = list(map(show, plan.keys))
            return PlanNode(label, {"Group Key": keys}, {"Node Type": "Aggregate", "Strategy": strategy})
        case p.GroupingSets():
            sets = ", ".join(f"({', '.join(show(plan.keys[at]) for at in places)})" for places in plan.sets)
            return PlanNode("MixedAggregate", {"Grouping Sets": sets}, {"Node Type": "Aggregate", "Strategy": "Mixed"})
        case p.Window():
            until = "" if plan.run_condition is None else show(plan.run_condition)
            return PlanNode("WindowAgg", {"Window": ", ".join(map(_window_call, plan.calls)), "Run Condition": until})
        case p.Recursive():
            return PlanNode("Recursive Union")
        case p.ParamRows() | p.Values():
            return PlanNode("Values Scan", {"Rows": len(plan.rows) if isinstance(plan, p.Values) else plan.count})
        case p.Distinct():
            return PlanNode("Unique")
        case p.Sort():
            return PlanNode("Incremental Sort" if plan.presorted else "Sort", {"Sort Key": _sort_keys(plan)})
        case p.Limit():
            return _limit(plan)
        case p.LimitWithTies():
            return PlanNode("Limit With Ties", {"Rows": show(plan.limit)}, {"Node Type": "Limit"})
        case p.SetOperation(op="UNION", every=True):
            return PlanNode("Merge Append" if plan.order else "Append")
        case p.SetOperation():
            command = plan.op.capitalize() + " All" * plan.every
            identity = {"Node Type": "SetOp", "Strategy": "Hashed", "Command": command}
            return PlanNode(f"HashSetOp {command}", {}, identity)
    return PlanNode(type(plan).__name__)


def _join(join: p.Join) -> PlanNode:
    kind, method = join.kind.capitalize(), "Hash Join" if join.left_keys else "Nested Loop"
    label = method if join.kind == "inner" else f"{method.removesuffix(' Join')} {kind} Join"
    details = {"Hash Cond": show_equal(join.left_keys, join.right_keys), "Join Filter": show_all(join.conditions)}
    return PlanNode(label, details, {"Node Type": method, "Join Type": kind})


def _limit(limit: p.Limit) -> PlanNode:
    count, offset = ("" if part is None else show(part) for part in (limit.limit, limit.offset))
    if limit.locks:
        locks = ", ".join(f"{one.table} FOR {one.strength} {one.option}".strip() for one in limit.locks)
        return PlanNode("LockRows", {"Lock": locks, "Rows": count, "Offset": offset})
    if count and isinstance(sort := limit.child, p.Sort):
        label = "Top-N Sort" if nearest_of(sort) is None else "Nearest Neighbor Scan"
        return PlanNode(label, {"Sort Key": _sort_keys(sort), "Top": count, "Offset": offset})
    return PlanNode("Limit", {"Rows": count, "Offset": offset})


def _sort_keys(sort: p.Sort) -> list[str]:
    names, keys = output_columns(sort.child), []
    for key in sort.keys:
        nulls = "" if key.nulls_first is key.descending else f" NULLS {'FIRST' if key.nulls_first else 'LAST'}"
        name = show(sort.child.exprs[key.index]) if isinstance(sort.child, p.Project) else names[key.index].name
        keys.append(name + " DESC" * key.descending + nulls)
    return keys


def _window_call(call: p.WindowCall) -> str:
    args = call.aggregate.args if call.aggregate is not None else call.args
    parts = []
    if call.spec.partition:
        parts.append(f"PARTITION BY {', '.join(map(show, call.spec.partition))}")
    if call.spec.order:
        parts.append("ORDER BY " + ", ".join(show(key.expr) + " DESC" * key.descending for key in call.spec.order))
    return f"{call.name}({', '.join(map(show, args))}) OVER ({' '.join(parts)})"


def _append_node(scan: p.Scan, tree: PartitionTree, statistics: DatabaseStatistics, whole: Estimates) -> PlanNode:
    """The node of a scan. Its leaves divide the estimates of the `whole` by their sizes."""
    access, catalog = scan.access, statistics.database
    if isinstance(access, p.PointAccess):
        tests = tuple(p.KeyTest(part, "==", access.key[at]) for part, at in enumerate(parts_in_key(tree)))
        access = p.PartitionedAccess(access, p.Pruning(tests))
    assert isinstance(access, p.PartitionedAccess)
    if not (leaves := _remaining(tree, access.pruning, statistics)):
        return PlanNode("Result", {"One-Time Filter": "false"})
    paths = {leaf: path for group in leaf_paths(tree, access, catalog) for leaf, path in group.items()}
    node, total = PlanNode("Append"), sum(leaf.store.count() + 1 for leaf in leaves)
    if isinstance(common := access.common, p.RangeAccess) and common.is_ordered:
        order = MergeAppend(tree, common, index_of(tree.leaves[0].store, paths[tree.leaves[0]]))
        node.label, leaves = ("Merge Append", leaves) if order.must_merge(leaves) else ("Append", order.turned(leaves))
    for number, leaf in enumerate(leaves, 1):
        share, path = (leaf.store.count() + 1) / total, paths[leaf]
        estimates = Estimates(0.0, round(whole.total_cost * share, 2), max(1, round(whole.rows * share)), whole.width)
        if isinstance(path, p.HashAccess):
            names = [tree.table.columns[at].name for at in path.columns]
            path = replace(path, columns=leaf.table.column_positions(names))
        alias = bare_name(scan.alias) + f"_{number}" * (len(leaves) > 1)
        child = scan_node(replace(scan, table=leaf.table.name, alias=alias, access=path), catalog.dictionary, estimates)
        node.children.append(replace(child, relationship="Member", estimates=estimates))
    return node if len(leaves) > 1 else replace(node.children[0], relationship="")


def _remaining(tree: PartitionTree, pruning: p.Pruning, statistics: DatabaseStatistics) -> Sequence[Leaf]:
    if (execution := statistics.execution) is None:
        return tree.leaves
    pruner = Pruner(tree, _known(pruning))
    operands = [
        (compile_list if one.is_list else compile_value)(one.value, statistics.database) for one in pruner.tests
    ]
    try:
        return pruner.leaves(*[operand(execution.txn, execution.values) for operand in operands])
    except UNANSWERED:
        return tree.leaves


@recursive
def _known(pruning: p.Pruning) -> p.Pruning:
    """Omit the tests whose values come from outer rows, subqueries or routines."""
    tests = (one for one in pruning.tests if is_known_early(listed_values(one.value) if one.is_list else one.value))
    return p.Pruning(tuple(tests), tuple(tuple(map(_known, arms)) for arms in pruning.disjunctions))
