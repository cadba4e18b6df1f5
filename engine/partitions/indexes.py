"""Matches the indexes of the tables in a partition tree by their definitions. The name None is a primary key."""

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.tree import PartitionTree

Signatures = dict[str | None, tuple[object, ...]]


def signatures(store: StoredTable) -> Signatures:
    """A value for each usable index. Indexes with equal values serve the same access paths."""
    found: Signatures = {} if store.primary is None else {None: store.primary.columns}
    for name, index in store.indexes.items():
        if index.is_usable:
            kind = index if index in store.exclusions else type(index)
            found[name] = kind, tuple(index.definition), index.where, index.method, index.unique
    return found


def common_signatures(tree: PartitionTree, root: StoredTable) -> Signatures:
    """The indexes that all leaves have. Each has its name in the root, or else in the first leaf."""
    if not tree.leaves:
        return signatures(root)
    first = tree.leaves[0]
    common = set.intersection(*(set(signatures(leaf.store).values()) for leaf in tree.leaves))
    found = {name: one for name, one in signatures(root).items() if one in common}
    key = first.table.primary_key
    for name, one in signatures(first.store).items():
        if one in common and one not in found.values():
            found[key.name if name is None and key else name] = one
    return found


def counterparts(wanted: Signatures, store: StoredTable) -> dict[str | None, str | None]:
    """The name in a store of each of the wanted indexes that it has."""
    own = {one: name for name, one in signatures(store).items()}
    return {name: own[one] for name, one in wanted.items() if one in own}
