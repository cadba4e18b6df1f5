"""Describes EXCLUDE constraints for ``pg_constraint`` and ``pg_get_constraintdef``."""

from collections.abc import Iterator
from dataclasses import replace

from exdbsql.engine.query.catalog.definitions import index_part_sql, operator_class_sql
from exdbsql.engine.query.catalog.member_names import operator_sql
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.functions.registry import RoutineKind
from exdbsql.schema.model.printer import direction_sql, exclusion_sql
from exdbsql.schema.model.table import Exclusion, IndexDef
from exdbsql.schema.types.sql_types import SqlType


def exclusions(source: CatalogSource) -> Iterator[tuple[int, IndexDef, Exclusion]]:
    """Each constraint with its OID."""
    for index in source.indexes.values():
        if index.exclusion is not None:
            yield source.oid_of.constraint(index.table, index.name), index, index.exclusion


def exclusion_definition(source: CatalogSource, index: IndexDef, pretty: bool) -> str:
    """A constraint without its name."""
    parts = [
        index_part_sql(source, index, part, pretty)
        + (operator_class_sql(source, index, part) if index.method != "btree" else "")
        + direction_sql(part)
        for part in index.columns
    ]
    where = index.where and source.expression_sql(index.where, source.dictionary.tables[index.table], pretty)
    assert index.exclusion is not None
    pairs = zip(index.exclusion.operators, _part_types(source, index), strict=True)
    signs = tuple(operator_sql(sign, (kind, kind), source.names) for sign, kind in pairs)
    return exclusion_sql(replace(index, exclusion=replace(index.exclusion, operators=signs)), parts, where)


def _part_types(source: CatalogSource, index: IndexDef) -> Iterator[SqlType]:
    table = source.dictionary.tables[index.table]
    for part in index.columns:
        yield source.expression_type(part.expression, table) if part.expression else table.column(part.name).type


def operator_oids(source: CatalogSource, index: IndexDef, exclusion: Exclusion) -> Iterator[int]:
    """The OID of each operator. A type without its own entry uses that of a general type."""
    listed = [pair for _, entries in source.entries for pair in entries.signatures.items()]
    for kind, sign in zip(_part_types(source, index), exclusion.operators, strict=True):
        known = {one.args: oid for oid, one in listed if one.name == sign and one.kind is RoutineKind.OPERATOR}
        general = "anyarray" if kind.is_array else "anyenum" if kind.is_enum else "numrange" if kind.subtype else "text"
        names = (kind.name, "inet" if kind.name == "cidr" else "record" if kind.is_composite else general)
        yield next((known[name, name] for name in names if (name, name) in known), 0)
