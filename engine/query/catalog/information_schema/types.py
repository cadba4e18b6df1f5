"""The views of types and collations."""

from typing import Final

from exdbsql.engine.query.catalog.information_schema.descriptors import (
    NamedRows,
    name_in,
    named,
    schema_names,
    type_descriptor,
    type_identity,
)
from exdbsql.engine.query.catalog.information_schema.relations import columns
from exdbsql.engine.query.catalog.information_schema.routines import parameters, routines
from exdbsql.engine.query.catalog.information_schema.visibility import owns, sees
from exdbsql.engine.query.catalog.row_functions import named_rows
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row


def user_defined_types(source: CatalogSource) -> Rows:
    """The composite types."""
    for name in source.composites:
        if sees(source, name):
            own = named("user_defined_type", source.full_name(name))
            yield row(**own, user_defined_type_category="STRUCTURED", is_instantiable="YES")


def attributes(source: CatalogSource) -> NamedRows:
    """The fields of composite types."""
    for name in source.composites:
        for position, column in enumerate(source.columns(name) if sees(source, name) else (), 1):
            yield row(
                **named("udt", source.full_name(name)), attribute_name=column.name, ordinal_position=position,
                is_nullable="YES", **type_descriptor(source, column.type, column.collation, "attribute_udt"),
                dtd_identifier=str(position), is_derived_reference_attribute="NO",
            )  # fmt: skip


def domains(source: CatalogSource) -> NamedRows:
    """The domains."""
    for name, domain in source.domains.items():
        if sees(source, name):
            base = type_descriptor(source, domain.declared_base, domain.collation)
            if domain.base.is_array:  # Only this view does not say ARRAY.
                base["data_type"] = domain.base.name if base["udt_schema"] == "pg_catalog" else "USER-DEFINED"
            yield row(
                **named("domain", source.full_name(name)), **base,
                domain_default=domain.default and source.expression_sql(domain.default, None), dtd_identifier="1",
            )  # fmt: skip


def domain_udt_usage(source: CatalogSource) -> Rows:
    """The domains over one of the role's types."""
    for name, domain in source.domains.items():
        if owns(source, (domain.base.element or domain.base).name):
            yield type_identity(source, source.oid_of.type(domain.base)) | named("domain", source.full_name(name))


_DESCRIBED: Final = (
    (attributes, "udt", "USER-DEFINED TYPE"),
    (columns, "table", "TABLE"),
    (domains, "domain", "DOMAIN"),
    (parameters, "specific", "ROUTINE"),
    (routines, "specific", "ROUTINE"),
)
"""The views that have type descriptors, each with the prefix of its objects' names and their ``object_type``."""


def data_type_privileges(source: CatalogSource) -> NamedRows:
    """All type descriptors."""
    for view, prefix, kind in _DESCRIBED:
        for one in view(source):
            yield one | named("object", name_in(one, prefix)) | row(object_type=kind)


def element_types(source: CatalogSource) -> Rows:
    """The elements of the type descriptors of arrays."""
    for one in data_type_privileges(source):
        has_domain = one["object_type"] == "TABLE" and "domain_name" in one
        if (element := one.get("element_oid")) and not has_domain:
            yield row(
                **named("object", name_in(one, "object")), object_type=one["object_type"],
                collection_type_identifier=one["dtd_identifier"], **type_identity(source, element),
                **named("collation", name_in(one, "collation")), dtd_identifier=f"a{one['dtd_identifier']}",
            )  # fmt: skip


def collations(source: CatalogSource) -> NamedRows:
    """The collations. ``owner_oid`` serves the view ``usage_privileges``."""
    schemas = schema_names(source)
    for one in named_rows("pg_collation", source):
        name = source.database, schemas[one["collnamespace"]], one["collname"]
        yield row(**named("collation", name), pad_attribute="NO PAD", owner_oid=one["collowner"])


def collation_character_set_applicability(source: CatalogSource) -> Rows:
    """The character set of each collation."""
    return (one | row(character_set_name="UTF8") for one in collations(source))


def character_sets(source: CatalogSource) -> Rows:
    """The encoding of the database."""
    yield None, None, "UTF8", "UCS", "UTF8", source.database, "pg_catalog", "C"
