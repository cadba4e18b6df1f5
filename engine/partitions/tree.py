"""A partitioned table with the stores of its leaves, and the routing of rows through all levels."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from weakref import WeakValueDictionary

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.storage import PLACES
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import Bounds, bounds_of, key_reader, projection
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.table import IndexColumn, Table
from exdbsql.schema.model.partitioning.partition_tree import key_as_index
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True, eq=False)
class Leaf:
    """A partition that stores rows. `to_root` and `from_root` reorder a row's columns, and are None if none must move.

    `path` has the IDs of the tables below the root that a statement locks with it, including its own.
    """

    number: int
    table: Table
    store: StoredTable
    to_root: Callable[[Row], Row] | None
    from_root: Callable[[Row], Row] | None
    path: tuple[int, ...]


@lazy_dataclass(frozen=True, eq=False)
class Branch:
    """A partitioned table in a tree.

    Attributes:
        parts: the position of each key part in `PartitionTree.parts`.
        key_of: its key, from a row of the root.
        child_of: takes the values of that key.
    """

    bounds: Bounds
    parts: tuple[int, ...]
    children: dict[str, Branch | Leaf]
    key_of: Callable[[Row], tuple[Any, ...]]
    child_of: Callable[..., Branch | Leaf | None]

    def leaf_of(self, *values: Any) -> Leaf | None:
        """The leaf for one value of each of `PartitionTree.parts`."""
        child = self.child_of(*[values[at] for at in self.parts])
        return child.leaf_of(*values) if isinstance(child, Branch) else child


class PartitionTree:
    """The partitions under `table`, which is called the root even if it is itself a partition.

    Attributes:
        leaves: in the order of their bounds.
        parts: the distinct key parts of all levels.
        leaf_of: see `Branch.leaf_of`.
    """

    def __init__(self, catalog: Catalog, name: str) -> None:
        self.name, self.table = name, catalog.dictionary.tables[name]
        self.leaves: list[Leaf] = []
        self.parts: list[IndexColumn] = []
        self.root = root = self._branch(catalog, self.table, ())
        self.is_flat = all(isinstance(child, Leaf) for child in root.children.values())
        is_direct = self.is_flat and len(root.parts) == len(self.parts)
        self.leaf_of: Callable[..., Any] = root.child_of if is_direct else root.leaf_of
        self._place: tuple[object, bool] = None, False

    def _branch(self, catalog: Catalog, table: Table, path: tuple[int, ...]) -> Branch:
        dictionary, parts = catalog.dictionary, key_as_index(table).columns
        bounds, children = bounds_of(dictionary, table.name), dict[str, Branch | Leaf]()
        self.parts += [part for part in dict.fromkeys(parts) if part not in self.parts]
        for child in map(dictionary.table, bounds.names):
            children[child.name] = (self._branch if child.partition_key else self._leaf)(
                catalog, child, (*path, child.id)
            )
        key_of = key_reader(dictionary, table, self.table) if _reordering(self.table, table) else bounds.key_of
        return Branch(bounds, tuple(map(self.parts.index, parts)), children, key_of, bounds.router(children))

    def _leaf(self, catalog: Catalog, table: Table, path: tuple[int, ...]) -> Leaf:
        to_root = _reordering(table, self.table)
        from_root = to_root and _reordering(self.table, table)
        self.leaves.append(Leaf(len(self.leaves), table, catalog.table(table.name), to_root, from_root, path))
        return self.leaves[-1]

    def find(self, row: Row) -> Leaf | None:
        """The leaf of a row of the root, or None."""
        node: Branch | Leaf | None = self.root
        while isinstance(node, Branch):
            node = node.child_of(*node.key_of(row))
        return node

    def route(self, row: Row) -> Leaf:
        """Like `find`. Raises IntegrityError 23514 if there is no such leaf."""
        node: Branch | Leaf = self.root
        while isinstance(node, Branch):
            if (child := node.child_of(*node.key_of(row))) is None:
                raise _no_partition(node.bounds, node.key_of(row))
            node = child
        return node

    @property
    def is_on_disk(self) -> bool:
        """Whether any leaf is on disk."""
        if self._place[0] is not PLACES.epoch:
            self._place = PLACES.epoch, any(leaf.store.is_on_disk for leaf in self.leaves)
        return self._place[1]


def tree_of(catalog: Catalog, name: str) -> PartitionTree:
    """The tree under a partitioned table. The call visits each leaf, so callers keep the result.

    The cache is weak, because a dictionary may outlive its stores.
    """
    trees = catalog.dictionary.cache.setdefault(PartitionTree, WeakValueDictionary())
    found: PartitionTree | None = trees.get(name)
    if found is None or any(catalog.table(leaf.table.name) is not leaf.store for leaf in found.leaves):
        found = trees[name] = PartitionTree(catalog, name)
    return found


def _reordering(source: Table, target: Table) -> Callable[[Row], Row] | None:
    given, wanted = ([column.name for column in table.columns] for table in (source, target))
    return None if given == wanted else projection(list(map(given.index, wanted)))


def _no_partition(bounds: Bounds, key: tuple[Any, ...]) -> IntegrityError:
    names = (part.name or str(part.expression) for part in key_as_index(bounds.table).columns)
    values = ("null" if value is None else kind.format(value) for kind, value in zip(bounds.types, key, strict=True))
    return IntegrityError(
        f'no partition of relation "{bare_name(bounds.table.name)}" found for row',
        sqlstate=sqlstate.CHECK_VIOLATION,
        detail=f"Partition key of the failing row contains ({', '.join(names)}) = ({', '.join(values)}).",
        table=bounds.table.name,
    )
