"""The row types of tables and views. They are derived from the definitions and are not entries of the dictionary."""

from functools import cache, lru_cache

from exdbsql.schema.catalogs.declarations import (
    SystemRelation,
    stored_system_relation,
)
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, SEPARATOR, split_name, stored_name
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.types.composite_types import Attribute, Composite, composite_type
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.type_names import SHARED_TYPE_NAMES, is_built_in


def row_type_name(relation: str) -> str:
    """The name of a relation's row type. It has an explicit prefix if it could be taken for a built-in type."""
    if relation in SHARED_TYPE_NAMES:
        return relation
    is_ambiguous = SEPARATOR not in relation and (
        bool(listing("types", relation))
        or relation in TYPES.by_name
        or is_built_in(relation)
        or relation.endswith("[]")
    )
    return SEPARATOR.join(("", "", PUBLIC_SCHEMA, relation)) if is_ambiguous else relation


def relation_of(type_name: str) -> str:
    """The inverse of `row_type_name`."""
    return stored_name(*split_name(type_name))


def row_type(table: Table) -> Composite:
    """The type of a table's rows. ``row_type(table).shape(*row)`` makes a value."""
    return _row_type(table.name, table.columns)


@lru_cache(maxsize=1024)
def _row_type(name: str, columns: tuple[Column, ...]) -> Composite:
    members = (Attribute(one.name, one.type, one.domain, one.collation) for one in columns)
    return composite_type(row_type_name(name), members, "table")


@cache
def system_columns(relation: SystemRelation) -> tuple[Column, ...]:
    """The columns of a system relation, in the form of a table's."""
    typed = ((one, *base_and_domain(one.type)) for one in relation.attributes)
    return tuple(Column(one.name, base, one.not_null, domain=domain) for one, base, domain in typed)


@lru_cache(maxsize=1024)
def system_table(stored: str) -> Table | None:
    """The system relation with a stored name, as a table that has its columns. All databases share its row type."""
    found = stored_system_relation(stored)
    if found is None:
        return None
    return Table(found.oid, stored_name("", found.schema, found.name), TableKind.LOCAL, system_columns(found))
