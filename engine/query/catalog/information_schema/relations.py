"""The views of schemas, tables, views, columns and sequences."""

from typing import Any

from exdbsql.engine.query.catalog.definitions import column_expression
from exdbsql.engine.query.catalog.information_schema.descriptors import (
    BITS,
    NamedRows,
    name_in,
    named,
    type_descriptor,
    type_identity,
    yes,
)
from exdbsql.engine.query.catalog.information_schema.visibility import owns, sees
from exdbsql.engine.query.catalog.relations import is_required
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.schema.lexer.stored_names import is_temporary_name
from exdbsql.schema.model.objects.access import ON_COLUMNS, ObjectKey
from exdbsql.schema.model.objects.table import Column, Sequence
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.types.sql_types import SqlType


def standard_relations(source: CatalogSource) -> list[str]:
    """Tables and views. The SQL standard has no materialized views."""
    return [*(name for name, table in source.tables.items() if table.query is None), *source.views]


def schemata(source: CatalogSource) -> Rows:
    """The schemas."""
    for name in sorted(source.namespaces):
        if sees(source, key := ObjectKey("schema", source.names.schemas.get(name, name))):
            yield row(catalog_name=source.database, schema_name=name, schema_owner=source.access.acl(key).owner)


def tables(source: CatalogSource) -> Rows:
    """The tables and views."""
    for name in standard_relations(source):
        if sees(source, name):
            kind = "VIEW" if name in source.views else "LOCAL TEMPORARY" if is_temporary_name(name) else "BASE TABLE"
            flags = row(is_insertable_into=yes("INSERT" in source.accepted_changes(name)), is_typed="NO")
            yield row(**named("table", source.full_name(name)), table_type=kind, **flags)


def views(source: CatalogSource) -> Rows:
    """The views. Only the owner sees a definition."""
    replaced = {(one.relation, event) for one in source.triggers if one.timing == "INSTEAD OF" for event in one.events}
    for name in source.views:
        if sees(source, name):
            flags = (yes((name, event) in replaced) for event in ("UPDATE", "DELETE", "INSERT"))
            definition = source.query_sql(name) if owns(source, name) else None
            changes, check = source.accepted_changes(name), source.views[name].check_option.upper() or "NONE"
            automatic = yes(changes >= {"UPDATE", "DELETE"}), yes("INSERT" in changes)
            yield *source.full_name(name), definition or None, check, *automatic, *flags


def columns(source: CatalogSource) -> NamedRows:
    """The columns of tables and views."""
    for name in standard_relations(source):
        if sees(source, name, ON_COLUMNS, ""):
            yield from _columns_of(source, name)
        elif sees(source, name, ON_COLUMNS):
            yield from (one for one in _columns_of(source, name) if sees(source, name, ON_COLUMNS, one["column_name"]))


def _columns_of(source: CatalogSource, name: str) -> NamedRows:
    owned = {sequence.owned_by: sequence for sequence in source.dictionary.sequences_of(name)}
    table, relation = source.tables.get(name), named("table", source.full_name(name))
    for position, column in enumerate(source.columns(name), 1):
        text = column_expression(column)
        text = text and source.expression_sql(text, table)
        yield row(
            **relation, column_name=column.name, ordinal_position=position, column_default=column.default and text,
            is_nullable=yes(not is_required(table, column)), **type_descriptor(source, _shown_type(column), column.collation),
            **(named("domain", source.full_name(column.domain.name)) if column.domain and not column.domain.is_array else {}),
            dtd_identifier=str(position), is_self_referencing="NO", **_identity(column, owned.get((name, column.name))),
            is_generated="ALWAYS" if column.generated else "NEVER", generation_expression=column.generated and text,
            is_updatable=yes(table or "UPDATE" in source.accepted_changes(name, position)),
        )  # fmt: skip


def _identity(column: Column, s: Sequence | None) -> dict[str, Any]:
    if column.identity is None or s is None:
        return row(is_identity="NO", identity_cycle="NO")
    return row(
        is_identity="YES", identity_generation=column.identity.value, identity_start=str(s.start),
        identity_increment=str(s.increment), identity_maximum=str(s.maximum), identity_minimum=str(s.minimum),
        identity_cycle=yes(s.cycle),
    )  # fmt: skip


def column_column_usage(source: CatalogSource) -> Rows:
    """The columns that generated columns read."""
    for name, table in source.tables.items():
        for column in table.columns if owns(source, name) else ():
            for used in referenced_columns(column.generated) if column.generated else ():
                yield *source.full_name(name), used, column.name


def _shown_type(column: Column) -> SqlType:
    """One level of domain is replaced by its base."""
    return (
        column.type
        if column.domain is None
        else column.domain
        if column.domain.is_array
        else column.domain.declared_base
    )


def column_domain_usage(source: CatalogSource) -> Rows:
    """The columns that have one of the role's domains."""
    for name in standard_relations(source):
        for column in source.columns(name):
            if column.domain and not column.domain.is_array and owns(source, column.domain.name):
                yield *source.full_name(column.domain.name), *source.full_name(name), column.name


def column_udt_usage(source: CatalogSource) -> Rows:
    """The columns that have one of the role's types."""
    for name in standard_relations(source):
        for column in source.columns(name):
            if owns(source, (column.type.element or column.type).name):
                udt = name_in(type_identity(source, source.oid_of.type(column.type)), "udt")
                yield *udt, *source.full_name(name), column.name


def sequences(source: CatalogSource) -> Rows:
    """The sequences, except those of identity columns."""
    for name, s in source.sequences.items():
        is_internal = s.owned_by and source.dictionary.tables[s.owned_by[0]].column(s.owned_by[1]).identity
        if not is_internal and sees(source, name):
            options = map(str, (s.start, s.minimum, s.maximum, s.increment))
            yield *source.full_name(name), s.type.name, BITS[s.type.name], 2, 0, *options, yes(s.cycle)
