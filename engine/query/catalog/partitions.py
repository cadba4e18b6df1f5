"""The catalogs of partitions, and the columns of other catalogs that describe them."""

from collections.abc import Iterator
from functools import partial
from typing import Any

from exdbsql.engine.query.catalog import sizes
from exdbsql.engine.query.catalog.definitions import Constraint, constraints
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.model.objects.table import Check, ForeignKey, Table
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.partitioning.partition_members import row_triggers
from exdbsql.schema.model.partitioning.partition_tree import copy_of, leaves_of, original_of, parent_of, partitions_of
from exdbsql.schema.model.printing.partition_printer import bound_sql


def pg_inherits(source: CatalogSource) -> Rows:
    """The rows of ``pg_inherits``."""
    for name, parent in _parents(source):
        yield source.oid_of.relation(name), source.oid_of.relation(parent), 1, False


def _parents(source: CatalogSource) -> Iterator[tuple[str, str]]:
    """Each partition of a table or of an index, with its parent."""
    for name, table in source.tables.items():
        if table.partition_of is not None:
            yield name, table.partition_of.parent
            indexes = (index.name for index in source.table_indexes[name])
            yield from ((one, original) for one in indexes if (original := original_of(table, one)))


def table_columns(source: CatalogSource, table: Table) -> dict[str, Any]:
    """The values in ``pg_class`` that differ from those of an ordinary table."""
    found = row(relispartition=True, relpartbound=bound_sql(table.partition_of.bound)) if table.partition_of else {}
    if table.partition_key is not None:
        found |= row(
            relkind="p", relam=0, relfilenode=0, relhassubclass=bool(partitions_of(source.dictionary, table)),
            reltuples=partial(_row_count, leaves_of(source.dictionary, table)), relfrozenxid=0, relminmxid=0,
        )  # fmt: skip
    return found


def _row_count(leaves: list[Table], transaction: Any) -> float:
    return float(sum(sizes.row_count(leaf.name, None, transaction) for leaf in leaves))


def index_columns(source: CatalogSource, table: Table, index: str) -> dict[str, Any]:
    """Like `table_columns`, for an index."""
    found = row(relispartition=True) if original_of(table, index) else {}
    if table.partition_key is not None:
        has_copies = any(copy_of(one, index) for one in partitions_of(source.dictionary, table))
        found |= row(relkind="I", relfilenode=0, relhassubclass=has_copies)
    return found


def constraint_columns(source: CatalogSource, table: Table, constraint: Constraint) -> dict[str, Any]:
    """The values in ``pg_constraint`` that mark a copy. A check does not name its original."""
    if (parent := parent_of(source.dictionary, table)) is None:
        return {}
    inherited = row(conislocal=False, coninhcount=1)
    if isinstance(constraint, Check):
        return inherited if any(sibling_name(table.name, one.name) == constraint.name for one in parent.checks) else {}
    original = original_of(table, constraint.name, "foreign key" if isinstance(constraint, ForeignKey) else "index")
    if original is None or original not in parent.constraint_names:
        return {}
    return inherited | row(conparentid=source.oid_of.constraint(parent.name, original))


def parent_trigger(source: CatalogSource, trigger: Trigger) -> int:
    """``pg_trigger.tgparentid``."""
    table = source.dictionary.tables.get(trigger.relation)
    place = table.partition_of if table else None
    if place is None or trigger.name not in row_triggers(source.dictionary, place.parent):
        return 0
    return source.oid_of.trigger(place.parent, trigger.name)


def partition_dependencies(source: CatalogSource) -> Iterator[tuple[str, int, int, str]]:
    """For each partition or copy: its catalog, its OID, its parent's OID and the name of the partition."""
    for name, parent in _parents(source):
        partition = name if name in source.tables else source.indexes[name].table
        yield "pg_class", source.oid_of.relation(name), source.oid_of.relation(parent), partition
    for oid, table, constraint in constraints(source):
        if original := constraint_columns(source, table, constraint).get("conparentid"):
            yield "pg_constraint", oid, original, table.name
    for trigger in source.triggers:
        if original := parent_trigger(source, trigger):
            yield "pg_trigger", source.oid_of.trigger(trigger.relation, trigger.name), original, trigger.relation
