"""The optional parts of a dictionary: the kinds of entries that are written only if there are any.

A new kind of object needs a `PersistentMap` field in `Dictionary`, and an item of the same name in `OPTIONAL_PARTS`.
Snapshots, deltas and their preconditions, lookups, differences, renames, temporary objects and the check that all
members of a cluster know the part follow from that item. DROP follows from its edges (schema/bound/edges.py).
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, NamedTuple

from exdbsql.schema.model.entries.oids import SeedKey, seed_term
from exdbsql.schema.model.objects import publications
from exdbsql.schema.model.objects.access import ObjectKey, database_key, schema_key
from exdbsql.schema.model.objects.event_triggers import EventTrigger, event_trigger_terms
from exdbsql.schema.model.objects.homes import Home
from exdbsql.schema.model.objects.policies import RowSecurity, row_security_terms
from exdbsql.schema.model.objects.schema_objects import Collation, ExtendedStatistics, object_terms
from exdbsql.schema.model.objects.text_search import (
    CONFIGURATION,
    DICTIONARY,
    SEARCH_PARTS,
    SearchConfiguration,
    SearchDictionary,
    search_terms,
)

NewName = Callable[[str, str], str]
"""Maps a stored name and its kind (relation, type, schema or database) to the name after a move."""


class OptionalPart(NamedTuple):
    """The description of a part.

    Attributes:
        noun: what precedes the key in messages.
        kind: the type of a value, which gives its stored form (:mod:`exdbsql.schema.model.objects.plain_data`).
        terms: what a key and its value depend on (:mod:`exdbsql.schema.model.entries.dependencies`). The term
        ``("schema", n)``
            makes the entry a member of that schema. Others depend on the entry through the term ``(part, *key)``.
        key: makes a key from its strings. A key is a string or a tuple of strings.
        guards: the objects on which a change of the entry with a key may have needed a right.
        moved: the key and the value after one of its terms has moved. None if other code updates the entry.
        is_definition: whether the entries count when two dictionaries are compared.
        is_borrowed: whether DDL on temporary objects sees the permanent entries. Otherwise they have their own.
    """

    noun: str
    kind: type
    terms: Callable[[Any, Any], Iterable[tuple[Any, ...]]]
    key: Callable[..., Any] = str
    guards: Callable[[Any], Iterable[ObjectKey]] = lambda key: ()
    moved: Callable[[Any, Any, NewName], tuple[Any, Any]] | None = None
    is_definition: bool = True
    is_borrowed: bool = False


class DatabaseFlags(NamedTuple):
    """The Boolean options of a database, under their names in SQL."""

    is_template: bool = False
    allow_connections: bool = True


def initial_flags(database: str) -> DatabaseFlags:
    """The options of a database that has no entry."""
    return DatabaseFlags(database in ("template0", "template1"), database != "template0")


def _member_guards(kind: str, name: str) -> Iterable[ObjectKey]:
    return schema_key(name), ObjectKey(kind, name)


_table_guards: Final = partial(_member_guards, "table")


OPTIONAL_PARTS: Final[dict[str, OptionalPart]] = {
    "oids": OptionalPart("the OID of", str, lambda key, seed: [seed_term(key, seed)], SeedKey, is_definition=False),
    "common_settings": OptionalPart("the value for all roles of", str, lambda name, value: (), is_definition=False),
    "database_flags": OptionalPart(
        "IS_TEMPLATE or ALLOW_CONNECTIONS of database",
        DatabaseFlags,
        lambda name, flags: [("database", name)],
        guards=lambda name: [ObjectKey("database", name)],
        moved=lambda name, flags, new_name: (new_name(name, "database"), flags),
        is_definition=False,
    ),
    "database_ctypes": OptionalPart(
        "LC_CTYPE of database",
        str,
        lambda name, ctype: [("database", name)],
        guards=lambda name: [ObjectKey("database", name)],
        moved=lambda name, ctype, new_name: (new_name(name, "database"), ctype),
        is_definition=False,
    ),
    "database_homes": OptionalPart(
        "the home of database",
        Home,
        lambda name, home: [("database", name)],
        moved=lambda name, home, new_name: (new_name(name, "database"), home),
        is_definition=False,
    ),
    "collations": OptionalPart(
        "collation",
        Collation,
        object_terms,
        guards=lambda name: (schema_key(name), ObjectKey("collation", name)),
        is_borrowed=True,
    ),
    "statistics": OptionalPart(
        "statistics object",
        ExtendedStatistics,
        object_terms,
        guards=lambda name: (schema_key(name), ObjectKey("statistics", name)),
        moved=lambda name, one, new_name: (name, one._replace(table=new_name(one.table, "relation"))),
    ),
    "policies": OptionalPart(
        "the row-level security of table",
        RowSecurity,
        row_security_terms,
        guards=_table_guards,
    ),
    "publications": OptionalPart(
        "publication",
        publications.Publication,
        publications.publication_terms,
        guards=lambda name: (database_key(name), ObjectKey("publication", name)),
    ),
    "published_tables": OptionalPart(
        "the publication of table",
        publications.Members,
        partial(publications.member_terms, "columns"),
        guards=_table_guards,
    ),
    "published_schemas": OptionalPart(
        "the publication of schema",
        publications.Members,
        partial(publications.member_terms, "schema"),
        moved=lambda old, group, to: (new := to(old, "schema"), tuple(one._replace(name=new) for one in group)),
    ),
    "replica_identities": OptionalPart(
        "the replica identity of table",
        publications.ReplicaIdentity,
        lambda table, one: [("columns", table), ("name", one.index_name or table)],
        guards=_table_guards,
    ),
    "event_triggers": OptionalPart(
        "event trigger",
        EventTrigger,
        event_trigger_terms,
        guards=lambda name: (database_key(name), ObjectKey("event trigger", name)),
    ),
    **{
        SEARCH_PARTS[kind]: OptionalPart(
            kind, value, search_terms, guards=partial(_member_guards, kind), is_borrowed=True
        )
        for kind, value in ((CONFIGURATION, SearchConfiguration), (DICTIONARY, SearchDictionary))
    },
}

BORROWED_PARTS: Final = tuple(name for name, part in OPTIONAL_PARTS.items() if part.is_borrowed)
SESSION_PARTS: Final = tuple(name for name, part in OPTIONAL_PARTS.items() if not part.is_borrowed)
"""The parts in which temporary objects have entries."""


def described_entry(part: str, key: Any) -> str:
    """An entry of an optional part, as messages name it."""
    return " ".join([OPTIONAL_PARTS[part].noun, *([key] if isinstance(key, str) else key)])
