"""Prints indexes, constraints and defaults as ``pg_get_indexdef`` and related functions do."""

import re
from collections.abc import Iterator
from dataclasses import replace

from exdbsql.engine.mvcc.indexing.index_methods import classes_of, find_class
from exdbsql.engine.query.catalog.member_names import operator_sql
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.functions.registry import RoutineKind
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.identifiers import quote_name, quote_names
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.model.objects.table import (
    Check,
    Column,
    Exclusion,
    ForeignKey,
    IndexColumn,
    IndexDef,
    ReferentialAction,
    Table,
    TableKind,
    UniqueKey,
)
from exdbsql.schema.model.printing.printer import (
    direction_sql,
    exclusion_sql,
    index_clauses_sql,
    timing_sql,
    unique_key_sql,
)
from exdbsql.schema.model.text.canonical import called_function
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.syntax.nodes import Call
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import stored_type_sql

_CALL = re.compile(r'(?>\w+|"[^"]*"|\.)++\(.*\)')
Constraint = UniqueKey | Check | ForeignKey


def constraints(source: CatalogSource) -> Iterator[tuple[int, Table, Constraint]]:
    """Each table constraint with its OID and its table."""
    for table in source.tables.values():
        found: list[Constraint] = [*table.unique_keys, *table.checks, *table.foreign_keys]
        for constraint in found:
            yield source.oid_of.constraint(table.name, constraint.name), table, constraint


def domain_constraints(source: CatalogSource) -> Iterator[tuple[int, Table, Check]]:
    """Like `constraints`. A domain appears as a table with the ID 0 and the column ``value``."""
    for name, domain in source.domains.items():
        table = Table(0, name, TableKind.LOCAL, (Column("value", domain.base),))
        for check in domain.checks:
            yield source.oid_of.constraint(name, check.name), table, Check(*check)


def exclusions(source: CatalogSource) -> Iterator[tuple[int, IndexDef, Exclusion]]:
    """Each EXCLUDE constraint with its OID."""
    for index in source.indexes.values():
        if index.exclusion is not None:
            yield source.oid_of.constraint(index.table, index.name), index, index.exclusion


def column_expression(column: Column) -> str | None:
    """The stored default or generation expression. A string literal is cast to the column's type."""
    text = column.generated or column.default
    tokens = [token for token in tokenize(text or "") if not token.is_symbol("(", ")")]
    is_string = len(tokens) == 1 and tokens[0].kind is TokenKind.STRING
    kind = column.type if column.type.fields else column.type.unconstrained
    return f"{text}::{stored_type_sql(kind)}" if is_string else text


def called_name(expression: str) -> str | None:
    """The own name of the function whose call is the whole of a stored expression."""
    if (name := called_function(expression)) is not None:
        return name
    ((_, tree),) = trees(expression)
    return bare_name(tree.name) if isinstance(tree, Call) and not tree.is_sql_form else None


def _part_type(source: CatalogSource, index: IndexDef, part: IndexColumn) -> SqlType:
    table = source.dictionary.tables[index.table]
    return source.expression_type(part.expression, table) if part.expression else table.column(part.name).type


def index_part_sql(source: CatalogSource, index: IndexDef, part: IndexColumn, pretty: bool) -> str:
    """A key column or expression, without its direction."""
    if part.expression is None:
        return quote_name(part.name)
    text = source.expression_sql(part.expression, source.dictionary.tables[index.table], pretty)
    return text if called_name(part.expression) and _CALL.fullmatch(text) else f"({text})"


def _collation_sql(source: CatalogSource, index: IndexDef, part: IndexColumn) -> str:
    """The COLLATE clause of a key part after a space. It is omitted if the column has that collation."""
    name = part.collation or part.inert_collation
    own = None if part.expression else source.dictionary.tables[index.table].column(part.name).collation or "default"
    return "" if name is None or name == own else f" COLLATE {source.names.shown_collation(name)}"


def _operator_class_sql(source: CatalogSource, index: IndexDef, part: IndexColumn) -> str:
    """The operator class of a key part after a space. It is omitted if it is the default."""
    if (name := part.operator_class) is None:
        return ""
    kind = _part_type(source, index, part)
    if not part.class_sql:
        return f" {name}" if part.expression is not None or kind.is_text else ""
    found = find_class(index.method, name, kind)
    if found is not None and found.is_default and part.class_sql == quote_name(name):
        return ""
    folder = next((one for one in listing("operator_classes", name) if found in classes_of(one)), None)
    return f" {source.names.qualifier(folder, name) if folder in source.folders and folder else ''}{part.class_sql}"


def index_sql(source: CatalogSource, index: IndexDef, pretty: bool = False) -> str:
    """The CREATE INDEX statement."""
    parts = [
        index_part_sql(source, index, part, pretty)
        + _collation_sql(source, index, part)
        + _operator_class_sql(source, index, part)
        + direction_sql(part)
        for part in index.columns
    ]
    table = source.names.shown(index.table) if pretty else source.names.qualified(index.table)
    if source.dictionary.tables[index.table].partition_key is not None:
        table = f"ONLY {table}"
    name = quote_name(bare_name(index.name))
    text = f"CREATE {'UNIQUE ' * index.unique}INDEX {name} ON {table} USING {quote_name(index.method)} ({', '.join(parts)})"
    text += index_clauses_sql(index)
    if index.where is not None:
        text += f" WHERE {source.expression_sql(index.where, source.dictionary.tables[index.table], pretty)}"
    return text


def constraint_sql(source: CatalogSource, table: Table, constraint: Constraint, pretty: bool = False) -> str:
    """A constraint without its name."""
    if isinstance(constraint, UniqueKey):
        return unique_key_sql(constraint, primary=constraint == table.declared_primary_key)
    if isinstance(constraint, Check):
        text = f"CHECK ({source.expression_sql(constraint.expression, table, pretty)})"
    else:
        text = _foreign_key_sql(source, constraint)
    return text if constraint.is_valid else f"{text} NOT VALID"


def _foreign_key_sql(source: CatalogSource, key: ForeignKey) -> str:
    parent = f"{source.names.shown(key.parent)}({quote_names(key.parent_columns)})"
    text = f"FOREIGN KEY ({quote_names(key.columns)}) REFERENCES {parent}{' MATCH FULL' * key.match_full}"
    for event, action in (("UPDATE", key.on_update), ("DELETE", key.on_delete)):
        if action is not ReferentialAction.NO_ACTION:
            text += f" ON {event} {action.value}"
    if key.on_delete_columns:
        text += f" ({quote_names(key.on_delete_columns)})"
    return text + timing_sql(key)


def exclusion_definition(source: CatalogSource, index: IndexDef, pretty: bool) -> str:
    """An EXCLUDE constraint without its name."""
    parts = [
        index_part_sql(source, index, part, pretty)
        + (_operator_class_sql(source, index, part) if index.method != "btree" else "")
        + direction_sql(part)
        for part in index.columns
    ]
    where = index.where and source.expression_sql(index.where, source.dictionary.tables[index.table], pretty)
    assert index.exclusion is not None
    pairs = zip(index.exclusion.operators, (_part_type(source, index, one) for one in index.columns), strict=True)
    signs = tuple(operator_sql(sign, (kind, kind), source.names) for sign, kind in pairs)
    return exclusion_sql(replace(index, exclusion=replace(index.exclusion, operators=signs)), parts, where)


def operator_oids(source: CatalogSource, index: IndexDef, exclusion: Exclusion) -> Iterator[int]:
    """The OID of each operator. A type without its own entry uses that of a general type."""
    listed = [pair for _, entries in source.entries for pair in entries.signatures.items()]
    for part, sign in zip(index.columns, exclusion.operators, strict=True):
        kind = _part_type(source, index, part)
        known = {one.args: oid for oid, one in listed if one.name == sign and one.kind is RoutineKind.OPERATOR}
        general = "anyarray" if kind.is_array else "anyenum" if kind.is_enum else "numrange" if kind.subtype else "text"
        names = (kind.name, "inet" if kind.name == "cidr" else "record" if kind.is_composite else general)
        yield next((known[name, name] for name in names if (name, name) in known), 0)
