"""Replaces the members of publications, and makes them and replica identities follow their tables."""

from typing import Any

from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import Entry, value_of, with_entries
from exdbsql.schema.model.publications import MEMBER_PARTS, PublicationMember
from exdbsql.schema.model.published import members_of
from exdbsql.schema.model.refs import Changes, Ref


def with_member(dictionary: Dictionary, part: str, old: PublicationMember, new: PublicationMember | None) -> Dictionary:
    """The dictionary with `new` in the place of the member that has the names of `old`, if there is one."""
    others = (one for one in value_of(dictionary, part, old.name) or () if one.publication != old.publication)
    members = tuple(sorted(filter(None, [new, *others])))
    return dictionary.changed(**with_entries(dictionary, {(part, old.name): members or None}))


def with_members_moved(dictionary: Dictionary, publication: str, new_name: str) -> Dictionary:
    """The dictionary in which the members of a publication have its new name."""
    for part in MEMBER_PARTS:
        for old in members_of(dictionary, part, publication).values():
            dictionary = with_member(dictionary, part, old, old._replace(publication=bare_name(new_name)))
    return dictionary


def followed_entries(made: Dictionary, changes: Changes) -> dict[Entry, Any]:
    """The new values of the members and replica identities whose tables, columns or indexes are renamed or dropped."""
    values: dict[Entry, Any] = {}
    refs = (*changes.renamed, *changes.dropped) if made.published_tables or made.replica_identities else ()
    for term in sorted({(word, ref.name) for ref in refs for word in ("columns", "name")}):
        for part in ("published_tables", "replica_identities"):
            for table in made.structure.keys(term, part):
                values[part, table] = None
                if Ref("relation", table) not in changes.dropped:
                    values[part, changes.name(table)] = _followed(part, table, value_of(made, part, table), changes)
    return {entry: value for entry, value in values.items() if value != value_of(made, *entry)}


def _followed(part: str, table: str, value: Any, changes: Changes) -> Any:
    if part == "replica_identities":
        is_kept = value.index_name and Ref("relation", value.index_name) not in changes.dropped
        return value._replace(index_name=changes.name(value.index_name) if is_kept else None)
    return tuple(
        one._replace(name=changes.name(table), columns=tuple(changes.column(table, name) for name in one.columns))
        for one in value
    )
