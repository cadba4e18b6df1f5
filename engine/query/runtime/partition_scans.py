"""Combines the rows of several leaves into those of their partitioned table. `Scan` describes a keyed row."""

from collections.abc import Callable, Iterable, Sequence
from heapq import merge
from itertools import chain
from typing import Any

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.partitions.bounds import RangeBounds, projection
from exdbsql.engine.partitions.tree import Leaf, PartitionTree
from exdbsql.engine.query.ir.plan import RangeAccess
from exdbsql.engine.query.runtime.ordered_rows import range_order
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.schema.threads.preemption import yielding

Read = Callable[[Leaf], Iterable[Any]]
"""Reads the rows of a leaf, or its items for a keyed scan."""


def appended(keyed: bool, leaves: Sequence[Leaf], read: Read) -> Iterable[Row]:
    """The rows of one leaf after the other. A leaf is read only when its turn comes."""
    if len(leaves) == 1:
        return _of_root(leaves[0], read(leaves[0]), keyed)
    return chain.from_iterable(_of_root(leaf, read(leaf), keyed) for leaf in yielding(leaves))


def _of_root(leaf: Leaf, rows: Iterable[Any], keyed: bool) -> Iterable[Row]:
    if keyed:
        return (_keyed(leaf, key, row) for key, row in rows)
    return map(leaf.to_root, rows) if leaf.to_root else rows


def _keyed(leaf: Leaf, key: Key, row: Row) -> Row:
    """A lookup gives the key as the query spelled it, such as 1.0 for an integer. Writes and locks need the stored one."""
    key_of = leaf.store.key_of
    return (*(leaf.to_root(row) if leaf.to_root else row), leaf.number, key_of(row) if key_of else key)


class MergeAppend:
    """Keeps the order of an index range across leaves. `index` is that of the first leaf.

    Attributes:
        follows_bounds: the order is that of the ranges, so only a default partition makes a merge necessary.
    """

    def __init__(self, tree: PartitionTree, access: RangeAccess, index: Index) -> None:
        from_root, bounds = tree.leaves[0].from_root, tree.root.bounds
        order, leading = range_order(index, access), index.definition[len(access.prefix)]
        self._key = order if from_root is None else lambda row: order(from_root(row))
        self._default, self._is_descending = bounds.default, leading.descending != access.reverse
        is_key = [(leading.name, leading.expression)] == [(part.name, part.expression) for part in tree.parts]
        self.follows_bounds = is_key and tree.is_flat and isinstance(bounds, RangeBounds)

    def must_merge(self, leaves: Sequence[Leaf]) -> bool:
        """Whether the rows of these leaves may interleave."""
        return len(leaves) > 1 and (not self.follows_bounds or leaves[-1].table.name == self._default)

    def turned(self, leaves: Sequence[Leaf]) -> Sequence[Leaf]:
        """Leaves that need no merge, in the order in which they are read."""
        return leaves[::-1] if self._is_descending else leaves

    def rows(self, keyed: bool, leaves: Sequence[Leaf], read: Read) -> Iterable[Row]:
        """Like `appended`, in order."""
        if not self.must_merge(leaves):
            return appended(keyed, self.turned(leaves), read)
        return merge(*[_of_root(leaf, read(leaf), keyed) for leaf in yielding(leaves)], key=self._key)


def parts_in_key(tree: PartitionTree) -> list[int]:
    """The position of each of the tree's key parts in the primary key, which must include them."""
    assert tree.table.primary_key is not None
    return [tree.table.primary_key.columns.index(part.name) for part in tree.parts]


def key_router(tree: PartitionTree) -> Callable[[Key], Leaf | None]:
    """A function from a primary key to its leaf."""
    leaf_of, values_of = tree.leaf_of, projection(parts_in_key(tree))
    return leaf_of if len(tree.table.key_positions) == 1 else lambda key: leaf_of(*values_of(key))


def row_by_key(leaf_of: Callable[[Key], Leaf | None], keyed: bool, reader: Reads, key: Key) -> Row | None:
    """Like `Reads.get`, through a `key_router`."""
    if (leaf := leaf_of(key)) is None or (row := reader.get(leaf.store, key)) is None:
        return None
    if keyed:
        return _keyed(leaf, key, row)
    return leaf.to_root(row) if leaf.to_root else row
