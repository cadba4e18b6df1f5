"""Checks the foreign keys to a partitioned table when it loses partitions."""

from collections.abc import Iterable, Iterator
from operator import itemgetter

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference, ReferencedTree
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION
from exdbsql.schema.threads.preemption import yielding


def shrunk_references(
    before: ForeignKeyGraph, after: ForeignKeyGraph
) -> Iterator[tuple[Reference, ReferencedTree, dict[StoredTable, Table]]]:
    """The references whose table has lost partitions, each with the former tree and those partitions."""
    former = {tree.root.id: tree for tree in before.trees.values()}
    for root, tree in sorted(after.trees.items(), key=lambda item: item[1].root.id):
        if (old := former.get(tree.root.id, tree)) is not tree and (lost := old.lost_in(tree)):
            yield from ((one, old, lost) for one in after.incoming[root])


def check_unreferenced(
    reference: Reference, former: ReferencedTree, lost: dict[StoredTable, Table], rows: Iterable[Row]
) -> None:
    """Raise 23503 if one of the rows references a value within the bounds of a lost partition."""
    for row in yielding(rows):
        value = reference.child_value(row)
        if (
            reference.padded
            and not reference.is_null(value)
            and former.leaf_for(reference, value) not in lost
            and not reference.parent_keys(value)
        ):
            value = itemgetter(*reference.child_positions)(row)  # See `Reference.normalized`.
        if not reference.is_null(value) and (store := former.leaf_for(reference, value)) in lost:
            raise IntegrityError(
                f'removing partition "{lost[store].name}" violates foreign key constraint "{reference.key.name}"',
                sqlstate=FOREIGN_KEY_VIOLATION,
                detail=reference.remaining_child(value).detail,
                table=reference.child_name,
                constraint=reference.key.name,
            )
