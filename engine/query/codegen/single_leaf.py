"""Gives the fast path of reads to an index scan whose equalities select one leaf of a partitioned table.

The query is compiled for the first leaf. Its store and its index then become local variables, which pruning sets.
"""

from __future__ import annotations

from dataclasses import replace

from exdbsql.engine.partitions.tree import tree_of
from exdbsql.engine.query.codegen.index_reads import index_of
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Const, Param
from exdbsql.engine.query.rules.access.partitions import leaf_paths
from exdbsql.engine.query.rules.common import map_plans
from exdbsql.schema.model.objects.table import Table


def in_single_leaf(plan: p.Plan, module: Module) -> tuple[p.Plan, list[str]]:
    """The plan for the first leaf, and the lines that switch to the right one. Any other plan stays as it is."""
    scans = [node for node in p.walk(plan) if isinstance(node, p.Scan)]
    if len(scans) != 1 or not isinstance(access := scans[0].access, p.PartitionedAccess) or access.own:
        return plan, []
    tree = tree_of(module.database, scans[0].table)
    values = {
        test.part: module.slot(value.slot) if isinstance(value, Param) else module.constant(value.value)
        for test in access.pruning.tests
        if test.op == "==" and not test.cast and isinstance(value := test.value, (Param, Const))
    }
    if len(values) < len(tree.parts) or len({_shape(leaf.table) for leaf in tree.leaves}) != 1:
        return plan, []
    first, (paths,) = tree.leaves[0], leaf_paths(tree, access, module.database)
    if first.to_root or not isinstance(paths[first], (p.SeekAccess, p.RangeAccess)):
        return plan, []
    objects = {leaf: (leaf.store, index_of(leaf.store, path)) for leaf, path in paths.items()}
    scan = replace(scans[0], table=first.table.name, access=paths[first])
    return map_plans(plan, lambda node: scan if isinstance(node, p.Scan) else node), [
        f"leaf = {module.bind('leaf_of', tree.leaf_of)}({', '.join(values[part] for part in sorted(values))})",
        "if leaf is None:",
        "    return None",
        f"{module.store(scan.table)}, {module.bind('index', objects[first][1])} = {module.bind('leaves', objects)}[leaf]",
    ]


def _shape(table: Table) -> tuple[object, ...]:
    """What the generated code may assume about a leaf."""
    return table.key_positions, *((column.name, column.not_null) for column in table.columns)
