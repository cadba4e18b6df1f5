"""Describes EXCLUDE constraints for ``pg_constraint`` and ``pg_get_constraintdef``."""

from collections.abc import Iterator

from exdbsql.engine.mvcc.index_methods import find_class
from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.definitions import index_part_sql
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.functions.registry import REGISTRY, RoutineKind
from exdbsql.schema.model.printer import exclusion_sql
from exdbsql.schema.model.table import Exclusion, IndexColumn, IndexDef
from exdbsql.schema.types.sql_types import SqlType


def exclusions(source: CatalogSource) -> Iterator[tuple[int, IndexDef, Exclusion]]:
    """Each constraint with its OID."""
    for index in source.indexes.values():
        if index.exclusion is not None:
            yield oids.constraint_oid(index.table, index.name), index, index.exclusion


def exclusion_definition(source: CatalogSource, index: IndexDef, pretty: bool) -> str:
    """A constraint without its name."""
    parts = [
        index_part_sql(source, index, part, pretty)
        + _class_sql(index, part, _type_of(source, index, part))
        + " DESC" * part.descending
        + (" NULLS LAST" if part.descending else " NULLS FIRST") * part.nulls_swapped
        for part in index.columns
    ]
    where = index.where and source.expression_sql(index.where, source.tables[index.table], pretty)
    return exclusion_sql(index, parts, where)


def operator_oids(source: CatalogSource, index: IndexDef, exclusion: Exclusion) -> Iterator[int]:
    """The OID of each operator. A type without its own entry uses that of a general type."""
    listed = REGISTRY.signatures.items()
    for part, sign in zip(index.columns, exclusion.operators, strict=True):
        kind = _type_of(source, index, part)
        known = {one.args: oid for oid, one in listed if one.name == sign and one.kind is RoutineKind.OPERATOR}
        general = "anyarray" if kind.is_array else "anyenum" if kind.labels is not None else "text"
        names = (kind.name, "inet" if kind.name == "cidr" else "record" if kind.is_composite else general)
        yield next((known[name, name] for name in names if (name, name) in known), 0)


def _type_of(source: CatalogSource, index: IndexDef, part: IndexColumn) -> SqlType:
    table = source.tables[index.table]
    return table.column(part.name).type if part.expression is None else source.expression_type(part.expression, table)


def _class_sql(index: IndexDef, part: IndexColumn, kind: SqlType) -> str:
    found = find_class(index.method, part.operator_class, kind)
    is_default = found is not None and found.is_default and part.class_sql == found.name
    return "" if is_default or not part.class_sql or index.method in ("btree", "hash") else f" {part.class_sql}"
