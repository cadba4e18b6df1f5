"""Describes the scan of a partitioned table by the leaves that remain for the statement's values."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.partitions.tree import Leaf, PartitionTree
from exdbsql.engine.query.codegen.index_reads import index_of
from exdbsql.engine.query.codegen.operands import compile_list, compile_value, is_known_early, listed_values
from exdbsql.engine.query.explain.nodes import Estimates, PlanNode
from exdbsql.engine.query.explain.scans import scan_node
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.questions import UNANSWERED
from exdbsql.engine.query.rules.access.partitions import leaf_paths
from exdbsql.engine.query.runtime.partition_scans import MergeAppend, parts_in_key
from exdbsql.engine.query.runtime.pruning import Pruner
from exdbsql.engine.query.statistics import DatabaseStatistics
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.threads.recursion import recursive


def append_node(scan: p.Scan, tree: PartitionTree, statistics: DatabaseStatistics, whole: Estimates) -> PlanNode:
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
