"""The views of constraints."""

from collections.abc import Iterator

from exdbsql.engine.query.catalog import definitions
from exdbsql.engine.query.catalog.information_schema.descriptors import yes
from exdbsql.engine.query.catalog.information_schema.visibility import EXCEPT_SELECT, owns, sees
from exdbsql.engine.query.catalog.relations import is_required
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.schema.model.objects.access import ON_COLUMNS
from exdbsql.schema.model.objects.table import Check, ForeignKey, UniqueKey
from exdbsql.schema.model.text.expressions import referenced_columns


def _not_null_checks(source: CatalogSource) -> Iterator[tuple[str, str, str]]:
    """The table, the name and the column of each NOT NULL, which the standard counts as a check constraint."""
    for name, table in source.tables.items():
        for number, column in enumerate(table.columns, 1):
            if table.query is None and is_required(table, column):
                yield name, f"{source.namespace(name)}_{source.oid_of.relation(name)}_{number}_not_null", column.name


def table_constraints(source: CatalogSource) -> Rows:
    """The constraints of tables."""
    for _, table, one in definitions.constraints(source):
        if not sees(source, table.name, EXCEPT_SELECT):
            continue
        names = *source.full_name(table.name, one.name), *source.full_name(table.name)
        if isinstance(one, Check):
            yield *names, "CHECK", "NO", "NO", "YES", None
        else:
            unique = "PRIMARY KEY" if one == table.declared_primary_key else "UNIQUE"
            kind = unique if isinstance(one, UniqueKey) else "FOREIGN KEY"
            distinct = yes(not one.nulls_not_distinct) if isinstance(one, UniqueKey) and kind == "UNIQUE" else None
            yield *names, kind, yes(one.deferrable), yes(one.initially_deferred), "YES", distinct
    for owner, name, _column in _not_null_checks(source):
        if sees(source, owner, EXCEPT_SELECT):
            yield *source.full_name(owner, name), *source.full_name(owner), "CHECK", "NO", "NO", "YES", None


def key_column_usage(source: CatalogSource) -> Rows:
    """The columns of unique and foreign keys."""
    for _, table, key in definitions.constraints(source):
        if isinstance(key, Check):
            continue
        for position, column in enumerate(key.columns):
            if not sees(source, table.name, ON_COLUMNS, column):
                continue
            within = None
            if isinstance(key, ForeignKey) and (index := source.referenced_index(table.name, key)) is not None:
                within = index.column_names.index(key.parent_columns[position]) + 1
            yield *source.full_name(table.name, key.name), *source.full_name(table.name), column, position + 1, within


def constraint_column_usage(source: CatalogSource) -> Rows:
    """The columns that constraints use. A foreign key uses those that it references."""
    for _, table, one in definitions.constraints(source):
        if isinstance(one, ForeignKey):
            used, columns = one.parent, one.parent_columns
        else:
            used, columns = table.name, referenced_columns(one.expression) if isinstance(one, Check) else one.columns
        for column in columns if owns(source, used) else ():
            yield *source.full_name(used), column, *source.full_name(table.name, one.name)


def constraint_table_usage(source: CatalogSource) -> Rows:
    """The tables that unique and foreign keys use."""
    for _, table, one in definitions.constraints(source):
        used = one.parent if isinstance(one, ForeignKey) else table.name
        if not isinstance(one, Check) and owns(source, used):
            yield *source.full_name(used), *source.full_name(table.name, one.name)


def referential_constraints(source: CatalogSource) -> Rows:
    """The foreign keys."""
    for _, table, key in definitions.constraints(source):
        if isinstance(key, ForeignKey) and sees(source, table.name, EXCEPT_SELECT):
            index = source.referenced_index(table.name, key)
            is_constraint = index is not None and index.name not in source.dictionary.indexes
            unique = source.full_name(index.name) if index and is_constraint else [None] * 3
            rules = "FULL" if key.match_full else "NONE", key.on_update.value, key.on_delete.value
            yield *source.full_name(table.name, key.name), *unique, *rules


def check_constraints(source: CatalogSource) -> Rows:
    """The checks of tables and domains."""
    for _, table, one in (*definitions.constraints(source), *definitions.domain_constraints(source)):
        if isinstance(one, Check) and owns(source, table.name):
            clause = definitions.constraint_sql(source, table, one, False).removeprefix("CHECK ")
            yield *source.full_name(table.name, one.name), clause
    for owner, name, column in _not_null_checks(source):
        if owns(source, owner):
            yield *source.full_name(owner, name), f"{column} IS NOT NULL"


def domain_constraints(source: CatalogSource) -> Rows:
    """The checks of domains."""
    for _, domain, check in definitions.domain_constraints(source):
        if sees(source, domain.name):
            yield *source.full_name(domain.name, check.name), *source.full_name(domain.name), "NO", "NO"
