"""Generates the scan of a partitioned table: ``appended(keyed, pruned(values), lambda leaf: read)``.

The leaves that share an access path share its code, which finds each leaf's index in a dict.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.tree import Leaf, tree_of
from exdbsql.engine.query.codegen.column_scan import scanned_columns
from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
from exdbsql.engine.query.codegen.index_reads import Demand, IndexReads, index_of
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.library.row_versions import RowFinder
from exdbsql.engine.query.rules.access.partitions import leaf_paths
from exdbsql.engine.query.runtime.partition_scans import MergeAppend, appended, key_router, row_by_key
from exdbsql.engine.query.runtime.pruning import Pruner
from exdbsql.engine.query.runtime.scans import scan_lazily
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


def getter(module: Module, scan: p.Scan) -> str:
    """The global function that takes a reader and a primary key, and returns the scan's row or None."""
    return module.bind("get", partial(row_by_key, key_router(tree_of(module.database, scan.table)), scan.keyed))


class PartitionScan:
    """Compiles a scan with a `PartitionedAccess`."""

    def __init__(self, scan: p.Scan, compiler: ExpressionCompiler, demand: Demand) -> None:
        assert isinstance(scan.access, p.PartitionedAccess)
        self._scan, self._access, self._compiler, self._demand = scan, scan.access, compiler, demand
        self._module = compiler.module
        self._tree = tree_of(self._module.database, scan.table)

    def rows(self) -> str:
        """Source of the iterable of the rows, before the scan's filters."""
        module, common = self._module, self._access.common
        if not self._tree.leaves:
            return "iter(EMPTY)"
        *others, last = leaf_paths(self._tree, self._access, module.database)
        choices = "".join(f"{self._read(one)} if leaf in {module.bind('leaves', set(one))} else " for one in others)
        if isinstance(common, p.RangeAccess) and common.is_ordered:
            first = self._tree.leaves[0]
            combine = module.bind("merged", MergeAppend(self._tree, common, index_of(first.store, last[first])).rows)
        else:
            combine = module.bind("appended", appended)
        rows = f"{combine}({self._scan.keyed}, {self._leaves()}, lambda leaf: {choices}{self._read(last)})"
        return f"yielding({rows})" if module.reads_disk else rows

    def count(self) -> str:
        """Source of the number of all rows."""
        return f"sum([{self._module.reader}.count(leaf.store) for leaf in {self._leaves()}])"

    def _leaves(self) -> str:
        if self._access.pruning == p.Pruning():
            return self._module.bind("leaves", self._tree.leaves)
        pruner = Pruner(self._tree, self._access.pruning)
        reads = IndexReads(self._module, self._compiler, self._scan.table, self._demand, False, None)
        return f"{self._module.bind('pruned', pruner.leaves)}({reads.tested_values(pruner.tests)})"

    def _read(self, paths: dict[Leaf, Any]) -> str:
        module, (first, path) = self._module, next(iter(paths.items()))
        is_converted = any(leaf.to_root for leaf in paths)
        columns = None if is_converted else module.used_columns.get(self._scan.rel)
        if path is not None and not isinstance(path, p.HashAccess):
            reads = _LeafReads(module, self._compiler, first.table.name, self._demand, self._scan.keyed, columns, paths)
            return reads.source(path)
        scanned = "None" if is_converted else scanned_columns(self._scan, self._compiler)
        if self._scan.keyed and module.reads_disk:
            rows = f"{module.reader}.scan_in_batches(leaf.store, {scanned}, True)"
            return f"map(itemgetter(-1, slice(-1)), {rows})"
        if self._scan.keyed:
            return f"{module.reader}.items(leaf.store)"
        if self._demand.count and module.reader == "txn" and not module.reads_disk:
            return f"{module.bind('scan_lazily', scan_lazily)}(txn, leaf.store)"
        return f"{module.reader}.scan_in_batches(leaf.store, {scanned})"


@lazy_dataclass()
class _LeafReads(IndexReads):
    """Compiles the path of the leaf `table` so that it serves all leaves of `paths`."""

    paths: dict[Leaf, Any]

    def _global(self, label: str, access: p.Access, make: Callable[[StoredTable, Any], Any]) -> str:
        return f"{self.module.bind(label, {leaf: make(leaf.store, path) for leaf, path in self.paths.items()})}[leaf]"

    def _branch(self, at: int) -> IndexReads:
        paths = {leaf: path.branches[at] for leaf, path in self.paths.items()}
        return replace(self, demand=Demand(), items=True, paths=paths)

    def _finder(self) -> str:
        module = self.module
        made = f"{module.bind('RowFinder', RowFinder)}({module.reader}, leaf.store)"
        finders = f"{{leaf: {made} for leaf in {module.bind('leaves', list(self.paths))}}}"
        return f"{module.root.assign('finders', finders)}[leaf]"
