"""Extends a foreign key that references a partitioned table to its leaves.

The referenced columns include the partition keys of all levels, so a value determines its leaf. The references to
single leaves are made on first use, because both tables may have many partitions.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import bounds_of
from exdbsql.schema.errors import DataError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import subtree_of

if TYPE_CHECKING:
    from exdbsql.engine.txn.integrity.foreign_keys import Reference


class ReferencedTree:
    """A referenced partitioned table. DDL on any of its partitions replaces it, and the references to it.

    Attributes:
        partitions: the stores at any depth, by name.
        tables, indexes: their definitions and indexes, which the stores may not have installed yet.
    """

    def __init__(
        self,
        dictionary: Dictionary,
        root: Table,
        store_of: Callable[[Table], StoredTable],
        indexes: Mapping[StoredTable, Mapping[str, Index]],
    ) -> None:
        self.dictionary, self.root = dictionary, root
        self.tables = {store_of(table): table for table in subtree_of(dictionary, root)[1:]}
        self.partitions = {table.name: store for store, table in self.tables.items()}
        self.indexes = {store: indexes.get(store, store.indexes) for store in self.tables}

    def leaf_for(self, reference: "Reference", value: Any) -> StoredTable | None:
        """The leaf for a value of a foreign key, or None."""
        values = (value,) if reference.width == 1 else value
        table, given = self.root, dict(zip(reference.key.parent_columns, values, strict=True))
        if not reference.has_equal_types:
            try:
                given = {name: table.column(name).type.unconstrained.coerce(one) for name, one in given.items()}
            except DataError:  # out of range
                return None
        while table.partition_key is not None:
            bounds = bounds_of(self.dictionary, table.name)
            if (name := bounds.route(bounds.key_of(tuple(map(given.get, table.column_names))))) is None:
                return None
            table = self.dictionary.tables[name]
        return self.partitions[table.name]

    def is_changed_by(self, old: StoredTable | None, new: Table | None) -> bool:
        """Whether DDL that replaces a store by a definition adds, alters or removes a partition."""
        parent = new.partition_of.parent if new is not None and new.partition_of is not None else None
        return old in self.tables or parent == self.root.name or parent in self.partitions

    def lost_in(self, newer: "ReferencedTree") -> dict[StoredTable, Table]:
        """The partitions that a later state of the table lacks."""
        kept = {table.id for table in newer.tables.values()}
        return {store: table for store, table in self.tables.items() if table.id not in kept}


class WithLeaves(Mapping[StoredTable, "tuple[Reference, ...]"]):
    """`ForeignKeyGraph.incoming`, in which a leaf also has the references to its ancestors."""

    def __init__(
        self, declared: "Mapping[StoredTable, tuple[Reference, ...]]", trees: Mapping[StoredTable, ReferencedTree]
    ) -> None:
        self.declared = declared
        self._trees = sorted(trees.items(), key=lambda item: item[1].root.id)  # the same order on every node
        self._of_leaves: dict[StoredTable, tuple[Reference, ...]] = {}

    def __getitem__(self, store: StoredTable) -> "tuple[Reference, ...]":
        if (found := self._of_leaves.get(store)) is None:
            roots = [
                root for root, tree in self._trees if store in tree.tables and tree.tables[store].partition_key is None
            ]
            if not roots:
                return self.declared[store]
            inherited = (one.to_leaf(store) for root in roots for one in self.declared[root])
            found = self._of_leaves[store] = (*self.declared.get(store, ()), *inherited)
        return found

    def __iter__(self) -> Iterator[StoredTable]:
        partitions = (store for _, tree in self._trees for store in tree.tables)
        return iter(dict.fromkeys((*self.declared, *filter(self.__contains__, partitions))))

    def __len__(self) -> int:
        return sum(1 for _ in self)
