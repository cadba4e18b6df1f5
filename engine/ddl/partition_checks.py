"""Validates the rows of the leaves whose partition constraint DDL narrows.

Such a leaf is rewritten like a table with a new CHECK. Its concurrent writers therefore either commit first and have
their rows validated, or abort (R14).
"""

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.txn.altering.rebuilds import RowChange
from exdbsql.schema.errors import DdlNotSupportedError, IntegrityError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_changes import deciding_bounds, detached_leaves, narrowed_leaves
from exdbsql.schema.sqlstate import CHECK_VIOLATION


def bound_check(before: Dictionary, made: Dictionary, leaf: Table, top: Table) -> RowChange:
    """The function that returns a row of a leaf of the partition `top`, or raises 23514."""
    fits = admits(made, leaf.name)
    message = f'partition constraint of relation "{leaf.name}" is violated by some row'
    if before.tables.get(top.name) == top:
        message = f'updated partition constraint for default partition "{leaf.name}" would be violated by some row'

    def checked(row: Row) -> Row:
        if not fits(row):
            raise IntegrityError(message, sqlstate=CHECK_VIOLATION)
        return row

    return checked


def refuse_narrowing(leaf: Table) -> DdlNotSupportedError:
    """The error for a leaf that has other rows on each node."""
    return DdlNotSupportedError(
        f"a partition constraint on {leaf.kind.value} table {leaf.name} cannot be made in a cluster: "
        "existing rows could violate it on some nodes only",
        hint="CREATE TABLE ... PARTITION OF can add a partition if the table has no default partition.",
    )


def has_validated_bounds(validated: Dictionary, base: Dictionary, made: Dictionary, own: set[str]) -> bool:
    """Whether statements that are replayed on `base` give only their `own` tables other bounds, as in `validated`."""
    leaves = filter(None, map(made.table_by_id, {*narrowed_leaves(base, made), *detached_leaves(base, made)}))
    return all(
        leaf.name in own and deciding_bounds(made, leaf) == deciding_bounds(validated, validated.tables[leaf.name])
        for leaf in leaves
    )
