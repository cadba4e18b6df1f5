"""Applies CREATE PUBLICATION, and ALTER PUBLICATION for members and options. It checks their privileges."""

from collections.abc import Iterable

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.changes.alter_rules import column_of
from exdbsql.schema.changes.entries import with_member
from exdbsql.schema.changes.ownership import require_schema
from exdbsql.schema.errors import ProgrammingError, invalid_option
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS, bare_name, is_temporary_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import ObjectKey, denied, schema_key
from exdbsql.schema.model.objects.publications import MEMBER_PARTS, Publication, PublicationMember
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.published import find_publication, is_publishable, members_of
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.structures.copies import replace


def create(dictionary: Dictionary, statement: ddl.CreatePublication) -> Dictionary:
    """The dictionary after CREATE PUBLICATION."""
    if statement.fields["all_tables"] and not dictionary.access.is_superuser(statement.role):
        raise denied("must be superuser to create FOR ALL TABLES publication")
    made = dictionary.with_ddl(ddl.CreateObject("publication", Publication(statement.name), role=statement.role))
    return replace(alter(made, statement), version=made.version)


def alter(dictionary: Dictionary, statement: ddl.AlterPublication) -> Dictionary:
    """The dictionary after ALTER PUBLICATION."""
    name, verb = statement.name, statement.verb
    publication = find_publication(dictionary, name)._replace(**statement.fields)
    dictionary.access.require_owner(statement.role, ObjectKey("publication", name))
    if statement.schemas and verb != "drop" and not dictionary.access.is_superuser(statement.role):
        raise denied("must be superuser to add or set schemas")
    if publication.all_tables and (statement.tables or statement.schemas):
        message = f'publication "{name}" is defined as FOR ALL TABLES'
        raise ProgrammingError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE)
    for one in statement.schemas:
        if bare_name(one.name) in SYSTEM_SCHEMAS:
            raise invalid_option(f'cannot add schema "{one.name}" to publication', detail="It is a system schema.")
        require_schema(dictionary, one.name)
    tables = [_checked(dictionary, statement, one) for one in _distinct(statement.tables)]
    schemas, old = _distinct(statement.schemas), [members_of(dictionary, part, name) for part in MEMBER_PARTS]
    kept_tables, kept_schemas = (list(had.values()) if verb == "add" else [] for had in old)
    _check_clauses(dictionary, publication, kept_tables + tables, kept_schemas + schemas)
    made = dictionary.changed(publications=dictionary.publications.set(name, publication))
    for part, had, named in zip(MEMBER_PARTS, old, (tables, schemas), strict=True):
        for one in had.values() if verb == "set" else ():
            made = with_member(made, part, one, None)
        for one in named:
            _check_membership("relation" if named is tables else "schema", one, verb, is_member=one.name in had)
            made = with_member(made, part, one, None if verb == "drop" else one)
    return replace(made, version=dictionary.version + 1)


def require_fitting_owner(dictionary: Dictionary, name: str, owner: str) -> None:
    """Raise 42501 if a publication gains new tables by itself, and its new owner is no superuser."""
    is_open = dictionary.publications[name].all_tables or members_of(dictionary, "published_schemas", name)
    if is_open and not dictionary.access.is_superuser(owner):
        raise denied(f'permission denied to change owner of publication "{name}"')


def _distinct(members: Iterable[PublicationMember]) -> list[PublicationMember]:
    found: dict[str, PublicationMember] = {}
    for one in members:
        if (first := found.get(one.name)) and (one.where or first.where or one.columns or first.columns):
            clauses = "WHERE clauses" if one.where or first.where else "column lists"
            message = f'conflicting or redundant {clauses} for table "{one.name}"'
            raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
        found[one.name] = one
    return list(found.values())


def _check_membership(noun: str, one: PublicationMember, verb: str, *, is_member: bool) -> None:
    if verb == "add" and is_member:
        message = f'{noun} "{one.name}" is already member of publication "{one.publication}"'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
    if verb == "drop" and not is_member:
        message = f'{noun} "{one.name}" is not part of the publication'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)


def _checked(dictionary: Dictionary, statement: ddl.AlterPublication, member: PublicationMember) -> PublicationMember:
    """A table of a statement in its stored form."""
    name = member.name
    dictionary.access.require(statement.role, schema_key(name), "USAGE")
    is_other = is_temporary_name(name) or stored_system_relation(name) or name in dictionary.relation_names()
    table = dictionary.tables.get(name) if is_other else dictionary.table(name)
    if statement.verb == "drop":
        if member.columns or member.where:
            message = "cannot use a column list or a WHERE clause when removing a table from a publication"
            raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
        return member
    if table is None or not is_publishable(table):
        raise invalid_option(
            f'cannot add relation "{name}" to publication', detail="Only permanent user tables can be published."
        )
    dictionary.access.require_owner(statement.role, ObjectKey("table", name))
    if member.where:
        dictionary.binder.check_row_filter(dictionary, table, member.where)
    return member._replace(columns=_column_list(table, member.columns))


def _column_list(table: Table, names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if column_of(table, name).generated:
            message = f'cannot use generated column "{name}" in publication column list'
            raise ProgrammingError(message, sqlstate=sqlstate.INVALID_COLUMN_REFERENCE)
        if names.count(name) > 1:
            message = f'duplicate column "{name}" in publication column list'
            raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
    return tuple(sorted(names, key=table.column_index))


def _check_clauses(
    dictionary: Dictionary, publication: Publication, tables: list[PublicationMember], schemas: list[PublicationMember]
) -> None:
    for one in (one for one in tables if one.columns or one.where):
        clause = "column list" if one.columns else "WHERE clause"
        message = f'cannot use {clause} for relation "{one.name}" in publication "{one.publication}"'
        if one.columns and schemas:
            raise invalid_option(message, detail="A publication with TABLES IN SCHEMA cannot have column lists.")
        if dictionary.tables[one.name].partition_key and not publication.via_root:
            raise invalid_option(
                message, detail=f"The {clause} of a partitioned table needs publish_via_partition_root."
            )
