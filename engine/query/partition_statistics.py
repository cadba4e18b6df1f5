"""The statistics of a partitioned table, from those of its leaves. An execution's questions take constant time."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.partitions.indexes import Signatures, common_signatures, counterparts, signatures
from exdbsql.engine.partitions.tree import PartitionTree, tree_of
from exdbsql.engine.query.binder.index_matching import BoundIndex, bound_index
from exdbsql.engine.query.questions import Buffers, size_answer
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.model.partitioning.partition_tree import is_valid_index


class TreeSize:
    """Like `questions.table_size`. Each answer counts one leaf again, in turn."""

    def __init__(self, tree: PartitionTree) -> None:
        self._tree, self._turn = tree, 0
        self._counts = {leaf.store: leaf.store.count() for leaf in tree.leaves}
        self._total = sum(self._counts.values())

    def __call__(self, txn: Any, buffers: Buffers, p: Sequence[Any]) -> int:
        """The answer. Threads may race, so the total is summed again in each round."""
        if counts := self._counts:
            turn = self._turn = (self._turn + 1) % len(counts)
            store = self._tree.leaves[turn].store
            earlier, counts[store] = counts[store], store.count()
            self._total = max(0, self._total + counts[store] - earlier) if turn else sum(counts.values())
        written = sum(len(buffers[store].writes) for store in buffers if store in counts) if buffers else 0
        return size_answer(self._total + written, self._tree.is_on_disk)


class PartitionStatistics:
    """One partitioned table, during the planning of one statement."""

    def __init__(self, catalog: Catalog, name: str) -> None:
        self.tree = tree_of(catalog, name)
        self._dictionary, self._root = catalog.dictionary, catalog.table(name)
        self._common = common_signatures(self.tree, self._root)

    @cached_property
    def table(self) -> Table:
        """The definition, without the keys that some leaves lack."""
        table, key = self.tree.table, self.tree.table.primary_key
        has_key = key is not None and None in self._common and is_valid_index(self._dictionary, table, key.name)
        uniques = tuple(one for one in table.uniques if self.has_index(one.name))
        return replace(table, primary_key=key if has_key else None, uniques=uniques)

    @cached_property
    def key(self) -> tuple[IndexDef, BoundIndex]:
        """The key parts of all levels, in the form of an index."""
        index = IndexDef(self.tree.name, self.tree.name, tuple(self.tree.parts))
        return index, bound_index(self.tree.table, index, self._dictionary)

    def has_index(self, name: str) -> bool:
        """Whether a scan may use an index of the partitioned table."""
        if name not in self._common:
            return False
        return not self._root.indexes[name].unique or is_valid_index(self._dictionary, self.tree.table, name)

    def leaf_indexes(self) -> list[IndexDef]:
        """The plain indexes that all leaves have, but not the table. None is unique across leaves."""
        found = []
        for name in self._common:
            if name is not None and name not in self._root.indexes:
                store = self.tree.leaves[0].store
                index = store.indexes.get(name) or store.primary
                if index is not None and not (index.is_computed or index.is_inverted):
                    found.append(IndexDef(name, self.tree.name, tuple(index.definition)))
        return found

    def further_indexed(self) -> list[str]:
        """See `Statistics.further_indexed`."""
        names = [None, *self._root.indexes, *(index.name for index in self.leaf_indexes())]
        known = set(map(self._common.get, names))
        leaves = sorted(self.tree.leaves, key=lambda leaf: leaf.store.count())
        shapes = {frozenset(signatures(leaf.store).values()): leaf.table.name for leaf in leaves if not leaf.to_root}
        return [shapes[shape] for shape in sorted(shapes, key=len, reverse=True) if not shape <= known]

    def entries(self, name: str) -> int:
        """The sum of the leaves' distinct keys in an index of the table."""
        wanted: Signatures = {name: self._common[name]}
        indexes = [leaf.store.indexes[str(counterparts(wanted, leaf.store)[name])] for leaf in self.tree.leaves]
        return sum(index.store.distinct(index, index.width) or 0 for index in indexes)

    def sample(self, size: int) -> list[Row]:
        """About `size` rows, from each leaf in proportion to its rows."""
        counts = [leaf.store.count() for leaf in self.tree.leaves]
        found, total, passed = list[Row](), max(size, sum(counts)), 0
        for leaf, count in zip(self.tree.leaves, counts, strict=True):
            passed += count
            if count and (due := passed * size // total - len(found)) > 0:
                rows = leaf.store.sample(due)
                found += map(leaf.to_root, rows) if leaf.to_root else rows
        return found
