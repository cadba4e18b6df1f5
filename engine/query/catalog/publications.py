"""Describes publications in the catalogs."""

from collections.abc import Iterator

from exdbsql.engine.query.catalog import roles
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.entries.oids import derived_oid
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.publications import ACTIONS, Publication, PublicationMember
from exdbsql.schema.model.published import published_as
from exdbsql.schema.values.array import Array


def member_oids(source: CatalogSource, one: PublicationMember, *, is_schema: bool = False) -> tuple[int, int, int]:
    """The OIDs of a member, of its publication, and of its table or schema."""
    publication = source.oid_of.named("publication", one.publication_key)
    target = source.namespace_oid(bare_name(one.name)) if is_schema else source.oid_of.relation(one.name)
    return derived_oid("publication member", f"{publication}.{target}"), publication, target


def members_in(source: CatalogSource, catalog: str) -> dict[tuple[int, int, int], PublicationMember]:
    """The members that ``pg_publication_rel`` or ``pg_publication_namespace`` lists, by `member_oids`."""
    known, is_schema = source.dictionary, catalog == "pg_publication_namespace"
    groups = source.whole.listed(known.published_schemas if is_schema else known.published_tables).values()
    return {member_oids(source, one, is_schema=is_schema): one for group in groups for one in group}


def column_numbers(source: CatalogSource, one: PublicationMember) -> Array | None:
    """The column list of a member."""
    return array(at + 1 for at in source.dictionary.tables[one.name].column_positions(one.columns)) or None


def tables_of(source: CatalogSource, publication: Publication) -> Iterator[PublicationMember]:
    """The tables under whose names a publication sends changes."""
    for name, table in source.whole.tables.items():
        member = published_as(source.dictionary, publication, table)
        if member and member.name == name and (publication.via_root or table.partition_key is None):
            yield member


def pg_publication(source: CatalogSource) -> Rows:
    """The rows of ``pg_publication``."""
    for name, one in source.listed(source.dictionary.publications).items():
        oid, owner = source.oid_of.named("publication", name), ObjectKey("publication", name)
        actions = (action in one.actions for action in ACTIONS)
        yield oid, bare_name(name), roles.owner_id(source.access, owner), one.all_tables, *actions, one.via_root


def pg_publication_namespace(source: CatalogSource) -> Rows:
    """The rows of ``pg_publication_namespace``."""
    return list(members_in(source, "pg_publication_namespace"))


def pg_publication_rel(source: CatalogSource) -> Rows:
    """The rows of ``pg_publication_rel``."""
    for oids, one in members_in(source, "pg_publication_rel").items():
        yield *oids, one.where, column_numbers(source, one)


def pg_publication_tables(source: CatalogSource) -> Rows:
    """The rows of ``pg_publication_tables``."""
    for publication in source.listed(source.dictionary.publications).values():
        for own, name, columns, where in tables_of(source, publication):
            table = source.dictionary.tables[name]
            shown = where and source.expression_sql(where, table)
            yield own, source.schema(name), bare_name(name), array(columns or table.column_names) or None, shown
