"""Selects the partitions that one execution locks before its snapshot: those that its parameters do not exclude.

A partition to which a row is routed is locked at that time (:mod:`exdbsql.session.transactions.statement_restart`).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from exdbsql.engine.mvcc.base.expression_errors import ROW_ERRORS
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.partitions.tree import PartitionTree, tree_of
from exdbsql.engine.query.codegen.operands import (
    compile_list,
    compile_value,
    is_known_early,
    listed_values,
    reads_session,
)
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.setting_dependence import reads_settings
from exdbsql.engine.query.runtime.partition_scans import parts_in_key
from exdbsql.engine.query.runtime.pruning import Pruner
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK, TableLocks
from exdbsql.schema.threads.recursion import recursive

LocksOf = Callable[[Sequence[Any] | None], TableLocks]
"""Takes the parameter tuple, or None for any values."""


def partition_locks(parts: Any, catalog: Catalog, modes: Mapping[str, int]) -> list[LocksOf]:
    """The locks of each scan of a partitioned table. `modes` has those above ACCESS SHARE, by table."""
    scans = [(one, catalog.dictionary.tables.get(one.table)) for one in p.walk(parts) if type(one) is p.Scan]
    return [
        _locks_of(scan.access, tree_of(catalog, scan.table), catalog, modes.get(scan.table, ACCESS_SHARE_LOCK))
        for scan, table in scans
        if table is not None and table.partition_key and not table.is_temporary
    ]


def _locks_of(access: p.Access | None, tree: PartitionTree, catalog: Catalog, mode: int) -> LocksOf:
    pruning = access.pruning if isinstance(access, p.PartitionedAccess) else p.Pruning()
    if isinstance(access, p.PointAccess):
        pruning = p.Pruning(tuple(p.KeyTest(part, "==", access.key[at]) for part, at in enumerate(parts_in_key(tree))))
    pruner = Pruner(tree, _early(pruning))
    operands = [(compile_list if test.is_list else compile_value)(test.value, catalog) for test in pruner.tests]
    whole = frozenset((table, mode) for leaf in tree.leaves for table in leaf.path)

    def locks(values: Sequence[Any] | None) -> TableLocks:
        if values is None or not operands:
            return whole
        try:
            leaves = pruner.leaves(*[operand(None, values) for operand in operands])
        except ROW_ERRORS:
            return whole
        return frozenset([(table, mode) for leaf in leaves for table in leaf.path])

    return locks


@recursive
def _early(pruning: p.Pruning) -> p.Pruning:
    """Keep the tests whose values only the parameters determine."""
    tests = [(one, listed_values(one.value) if one.is_list else one.value) for one in pruning.tests]
    return p.Pruning(
        tuple(
            one for one, value in tests if is_known_early(value) and not (reads_session(value) or reads_settings(value))
        ),
        tuple(tuple(map(_early, arms)) for arms in pruning.disjunctions),
    )
