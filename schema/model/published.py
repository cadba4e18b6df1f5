"""Decides what publications send of a table, by the rules of PostgreSQL 15 (its manual, sections 31.1 to 31.4)."""

from collections.abc import Container, Iterable, Mapping
from typing import NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, OperationalError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name, schema_of, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.publications import (
    DEFAULT_IDENTITY,
    Members,
    Publication,
    PublicationMember,
    publication_name,
)
from exdbsql.schema.model.objects.table import Column, Table, TableKind
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.text.expressions import referenced_columns


class Published(NamedTuple):
    """How some publications send the changes of a leaf table.

    Attributes:
        relation: the leaf, or the ancestor under whose name its changes are sent.
        columns: the columns of `relation` that are sent.
        positions: where each of them is in a row of the leaf.
        filters: the text of the row filter for each action that has one.
    """

    relation: Table
    columns: tuple[Column, ...]
    positions: tuple[int, ...]
    actions: frozenset[str]
    filters: Mapping[str, str]


def is_publishable(table: Table) -> bool:
    """Whether a publication can have a table."""
    return table.id > 0 and table.query is None and not table.is_temporary


def require_streamed(dictionary: Dictionary, names: Iterable[str], kinds: Container[TableKind]) -> None:
    """Raise 55000 if a consumer would copy a table, and then get no changes from its slot, which follows `kinds`."""
    for table in filter(None, map(dictionary.tables.get, sorted(names))):
        if is_publishable(table) and table.kind not in kinds:
            scope = "cluster" if table.kind is TableKind.REPLICATED else "node"
            raise OperationalError(
                f'cannot read {table.kind.value} table "{bare_name(table.name)}" in the snapshot of this replication slot',
                sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
                detail="The slot does not send the changes of that table, so a copy would become outdated.",
                hint="Leave the table out of the publication or of the consumer's tables. "
                f"Read it from another slot, with replication_slot_scope = {scope}.",
            )


def find_publication(dictionary: Dictionary, name: str) -> Publication:
    """The publication with a stored name. Raises 42704 if there is none."""
    if name not in dictionary.publications:
        raise ProgrammingError(f'publication "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
    return dictionary.publications[name]


def members_of(dictionary: Dictionary, part: str, publication: str) -> dict[str, PublicationMember]:
    """The tables or the schemas that a publication lists, by their stored names."""
    names, own = sorted(dictionary.structure.keys(("publications", publication), part)), bare_name(publication)
    return {name: one for name in names for one in getattr(dictionary, part)[name] if one.publication == own}


def _member(entries: Mapping[str, Members], name: str, of: Publication) -> PublicationMember | None:
    return next((one for one in entries.get(name, ()) if one.publication_key == of.name), None)


def published_as(dictionary: Dictionary, publication: Publication, table: Table) -> PublicationMember | None:
    """The table under whose name a publication sends the changes of `table`, with its column list and row filter."""
    if not is_publishable(table) or split_name(table.name)[0] != split_name(publication.name)[0]:
        return None

    def listed(name: str) -> PublicationMember | None:
        if publication.all_tables or _member(dictionary.published_schemas, schema_of(name), publication):
            return whole._replace(name=name)
        return _member(dictionary.published_tables, name, publication)

    whole = PublicationMember(bare_name(publication.name), table.name)
    levels = [listed(one.name) for one in (table, *ancestors_of(dictionary, table))]
    topmost = next(filter(None, reversed(levels)), None)
    return topmost if publication.via_root or topmost is None else levels[0] or whole


def published(dictionary: Dictionary, database: str, names: Iterable[str], leaf: Table) -> Published | None:
    """What the publications with these own names send of a table together, or None if none of them has it.

    Raises:
        ProgrammingError: 42704, one of them does not exist.
        NotSupportedError: they have different column lists.
    """
    publications = (find_publication(dictionary, publication_name(database, name)) for name in names)
    found = {one: member for one in publications if (member := published_as(dictionary, one, leaf))}
    if not found:
        return None
    actions = frozenset(action for one in found for action in one.actions)
    targets = (dictionary.tables[member.name] for member in found.values())
    relation = min(targets, key=lambda one: len(ancestors_of(dictionary, one)))
    found = {one: member for one, member in found.items() if member.name == relation.name}
    stored = tuple(one.name for one in relation.columns if one.generated is None)
    columns, *others = {member.columns or stored for member in found.values()}
    if others:
        name = ".".join(split_name(relation.name)[1:])
        raise NotSupportedError(f'cannot use different column lists for table "{name}" in different publications')
    filters = {}
    for action in actions - {"truncate"}:
        if (texts := [member.where for one, member in found.items() if action in one.actions]) and all(texts):
            filters[action] = " OR ".join(f"({text})" for text in texts)
    return Published(relation, tuple(map(relation.column, columns)), leaf.column_positions(columns), actions, filters)


def replica_identity(dictionary: Dictionary, table: Table) -> tuple[str, tuple[str, ...]]:
    """The ``relreplident`` of a table, and the columns that identify an old row. There may be none."""
    kind, name = dictionary.replica_identities.get(table.name, DEFAULT_IDENTITY)
    if kind == "d" and table.declared_primary_key:
        name = table.declared_primary_key.name
    keys = (*table.certain_keys, *(index.as_key() for index in dictionary.indexes_of(table.name)))
    return kind, table.column_names if kind == "f" else next((key.columns for key in keys if key.name == name), ())


def require_identity(dictionary: Dictionary, name: str, action: str) -> None:
    """Raise 42P10 or 55000 if a subscriber could not apply an "update" or a "delete" of a leaf table."""
    if (checked := (require_identity, name, action)) in dictionary.cache or name not in dictionary.tables:
        return
    table = dictionary.tables[name]
    kind, identity = replica_identity(dictionary, table)
    publishing = (one for one in dictionary.publications.values() if action in one.actions)
    members = [member for one in publishing if (member := published_as(dictionary, one, table))]
    message = f'cannot {"update" if action == "update" else "delete from"} table "{name}"'
    if any(one.where and not set(identity).issuperset(referenced_columns(one.where)) for one in members):
        detail = "Column used in the publication WHERE expression is not part of the replica identity."
        raise ProgrammingError(message, sqlstate=sqlstate.INVALID_COLUMN_REFERENCE, detail=detail)
    if any(one.columns and (kind == "f" or not set(identity).issubset(one.columns)) for one in members):
        detail = "Column list used by the publication does not cover the replica identity."
        raise ProgrammingError(message, sqlstate=sqlstate.INVALID_COLUMN_REFERENCE, detail=detail)
    if members and kind != "f" and not identity:
        doing = "updating" if action == "update" else "deleting from"
        raise ProgrammingError(
            f"{message} because it does not have a replica identity and publishes {action}s",
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint=f"To enable {doing} the table, set REPLICA IDENTITY using ALTER TABLE.",
        )
    dictionary.cache[checked] = True
