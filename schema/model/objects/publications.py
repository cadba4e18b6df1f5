"""Definitions of publications and replica identities.

The members of publications are stored by table and by schema, so that DDL on one table touches one small entry.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from exdbsql.schema.lexer.stored_names import schema_of, split_name, stored_name

ACTIONS: Final = ("insert", "update", "delete", "truncate")
IDENTITY_KINDS: Final = {"d": "default", "f": "full", "n": "nothing", "i": "using index"}
"""The words after REPLICA IDENTITY, by ``relreplident``."""
MEMBER_PARTS: Final = ("published_tables", "published_schemas")


class Publication(NamedTuple):
    """A publication without its members. `name` is a result of `publication_name`."""

    name: str
    actions: tuple[str, ...] = ACTIONS
    all_tables: bool = False
    via_root: bool = False
    comment: str | None = None


class PublicationMember(NamedTuple):
    """A table or a schema that a publication lists.

    Attributes:
        publication: the publication's own name.
        name: the stored name of the table or schema.
        columns: the column list in the order of the table. It is empty for all columns.
        where: the canonical text of the row filter.
    """

    publication: str
    name: str
    columns: tuple[str, ...] = ()
    where: str | None = None

    @property
    def publication_key(self) -> str:
        """The stored name of the publication."""
        return publication_name(split_name(self.name)[0], self.publication)


class ReplicaIdentity(NamedTuple):
    """`kind` is a key of `IDENTITY_KINDS`. As in PostgreSQL, it remains "i" when the index is dropped."""

    kind: str = "d"
    index_name: str | None = None


DEFAULT_IDENTITY: Final = ReplicaIdentity()
Members = tuple[PublicationMember, ...]


def publication_name(database: str, name: str) -> str:
    """The stored name of a publication. In pg_catalog, it is renamed and dropped only with its database."""
    return stored_name(database, "pg_catalog", name)


def publication_terms(name: str, _: Publication) -> list[tuple[str, str]]:
    """What a publication depends on."""
    return [("schema", schema_of(name)), ("database", split_name(name)[0])]


def member_terms(word: str, name: str, members: Members) -> Iterator[tuple[str, str]]:
    """The table or schema, and its publications."""
    yield word, name
    yield from (("publications", one.publication_key) for one in members)
