"""The dictionary: all definitions of a database, as one immutable value.

A DDL statement creates a new dictionary, so a reader always sees consistent definitions and detects a change by the
version. All nodes of a cluster apply the same statements in the same order, so their dictionaries and IDs are equal.
IDs are never reused: a table that is dropped and created again has a new ID.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from types import MappingProxyType
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.base.identifiers import did_you_mean
from exdbsql.schema.base.stored_names import PUBLIC_SCHEMA, without_prefixes
from exdbsql.schema.changes.apply import apply_ddl
from exdbsql.schema.errors import ProgrammingError, ProtocolError
from exdbsql.schema.model.access import INITIAL_ACCESS, Access, access_from_wire, access_to_wire
from exdbsql.schema.model.ddl_statements import (
    DdlStatement,
)
from exdbsql.schema.model.difference import SIDES, Definitions, Sides, differences
from exdbsql.schema.model.script import dictionary_sql
from exdbsql.schema.model.table import (
    Check,
    Column,
    CommentKey,
    ForeignKey,
    IndexColumn,
    IndexDef,
    Sequence,
    Table,
    TableKind,
    UniqueKey,
    View,
)
from exdbsql.schema.model.wire import (
    index_from_wire,
    index_to_wire,
    sequence_from_wire,
    sequence_to_wire,
    table_from_wire,
    table_to_wire,
    type_from_wire,
    type_to_wire,
    view_from_wire,
)
from exdbsql.schema.types.sql_types import SqlType

__all__ = [
    "Check",
    "Column",
    "CommentKey",
    "Dictionary",
    "ForeignKey",
    "IndexColumn",
    "IndexDef",
    "Sequence",
    "Table",
    "TableKind",
    "UniqueKey",
    "View",
    "dictionary_from_wire",
    "dictionary_to_wire",
]


def _empty() -> Mapping[Any, Any]:
    return MappingProxyType({})


@dataclass(frozen=True, slots=True)
class Dictionary:
    """Definitions by stored name (:mod:`exdbsql.schema.base.stored_names`). ``Dictionary()`` is empty.

    Attributes:
        tables: by name.
        indexes: made by CREATE INDEX, by name; tables, indexes and keys share one namespace.
        version: grows by one with every statement that changed something.
        next_table_id: the id that the next table or sequence gets, from 1.
        types: the enum types that CREATE TYPE made, by name.
        sequences: by name, those of serial and identity columns included.
        views: by name.
        comments: comment texts by object.
        hidden: the permanent tables that a session's temporary tables hide.
        access: roles, owners and privileges.
        schemas: the stored names of the schemas of all databases.
        databases: the default settings of each database. The default database is "".
    """

    tables: Mapping[str, Table] = field(default_factory=_empty)
    indexes: Mapping[str, IndexDef] = field(default_factory=_empty)
    version: int = 0
    next_table_id: int = 1
    types: Mapping[str, SqlType] = field(default_factory=_empty)
    sequences: Mapping[str, Sequence] = field(default_factory=_empty)
    views: Mapping[str, View] = field(default_factory=_empty)
    comments: Mapping[CommentKey, str] = field(default_factory=_empty)
    hidden: frozenset[str] = frozenset()
    access: Access = INITIAL_ACCESS
    schemas: frozenset[str] = frozenset({PUBLIC_SCHEMA})
    databases: Mapping[str, Mapping[str, str]] = field(default_factory=lambda: {"": {}})

    def with_ddl(self, stmt: DdlStatement) -> "Dictionary":
        """The dictionary after `stmt`; `self` itself where IF [NOT] EXISTS makes the statement do nothing.

        Raises ProgrammingError: 42P07, 42P01, 42704, 42701, 42703, 42710, 42P16, 54011, 2BP01.
        """
        return apply_ddl(self, stmt)

    def with_all(self, statements: Iterable[DdlStatement]) -> "Dictionary":
        """The dictionary after all `statements`. If one fails, none takes effect."""
        made = self
        for stmt in statements:
            made = made.with_ddl(stmt)
        return made

    def table(self, name: str) -> Table:
        """The table called `name`. Raises ProgrammingError 42P01 if it does not exist."""
        found = self.tables.get(name)
        if found is None:
            message = f'relation "{name}" does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_TABLE, hint=did_you_mean(name, self.tables))
        return found

    def table_by_id(self, table_id: int) -> Table | None:
        """The table with this ID, or None if it does not exist."""
        return next((table for table in self.tables.values() if table.id == table_id), None)

    def indexes_of(self, table: str) -> list[IndexDef]:
        """The indexes that CREATE INDEX made on the table, by name."""
        return sorted((i for i in self.indexes.values() if i.table == table), key=lambda i: i.name)

    def indexes_by_table(self) -> dict[str, list[IndexDef]]:
        """The result of `indexes_of` for every table, computed in one pass."""
        found: dict[str, list[IndexDef]] = {name: [] for name in self.tables}
        for _, index in sorted(self.indexes.items()):
            found.setdefault(index.table, []).append(index)
        return found

    def to_sql(self) -> str:
        """Canonical DDL that recreates the definitions, in dependency order."""
        return "\n\n".join(dictionary_sql(self))

    def digest(self) -> str:
        """The hexadecimal SHA-256 of the canonical DDL. It does not depend on IDs or the version."""
        return hashlib.sha256(self.to_sql().encode("utf-8", "surrogatepass")).hexdigest()

    def difference(self, other: "Dictionary", sides: Sides = SIDES) -> list[str]:
        """One line for each difference from `other`. The list is empty if the digests are equal.

        `sides` names the two dictionaries in those lines.
        """
        schemas = [f"schema {name} exists on one side only" for name in sorted(self.schemas ^ other.schemas)]
        return list(map(without_prefixes, schemas + differences(self._definitions(), other._definitions(), sides)))

    def _definitions(self) -> Definitions:
        without_ids = {name: replace(table, id=0) for name, table in self.tables.items()}
        sequences = {name: replace(made, id=0) for name, made in self.sequences.items()}
        return Definitions(self.types, without_ids, self.indexes, sequences, self.views, self.comments)

    def relation_names(self) -> set[str]:
        """The names of all tables, indexes, keys, sequences and views. They share one namespace."""
        keys = (key.name for table in self.tables.values() for key in table.unique_keys)
        return {*self.tables, *self.indexes, *self.sequences, *self.views, *keys}

    def kind_of_relation(self, name: str) -> str:
        """TABLE, INDEX, SEQUENCE or VIEW; CONSTRAINT for any other name."""
        holders = {"TABLE": self.tables, "INDEX": self.indexes, "SEQUENCE": self.sequences, "VIEW": self.views}
        return next((kind for kind, held in holders.items() if name in held), "CONSTRAINT")

    def has_object(self, key: CommentKey) -> bool:
        """Whether the object of a comment exists."""
        if key.kind in ("SCHEMA", "DATABASE"):
            return key.name in (self.schemas if key.kind == "SCHEMA" else self.databases)
        table = self.tables.get(key.name)
        if key.kind == "COLUMN" and key.name in self.views:
            return True  # The query layer checks the column when it binds the view.
        if key.kind == "INDEX" and key.name not in self.indexes:
            return any(unique.name == key.name for owner in self.tables.values() for unique in owner.unique_keys)
        if key.kind == "COLUMN":
            return table is not None and table.has_column(key.part)
        if key.kind == "CONSTRAINT":
            return table is not None and key.part in table.constraint_names
        holders = {
            "TABLE": self.tables,
            "INDEX": self.indexes,
            "SEQUENCE": self.sequences,
            "TYPE": self.types,
            "VIEW": self.views,
        }
        return key.name in holders[key.kind]

    def changed(self, **parts: Any) -> "Dictionary":
        """A copy with `parts` replaced and the next version. Comments on dropped objects are removed."""
        frozen: dict[str, Any] = {
            name: MappingProxyType(dict(part)) if isinstance(part, Mapping) else part for name, part in parts.items()
        }
        made = replace(self, version=self.version + 1, **frozen)
        if all(made.has_object(key) for key in made.comments):
            return made
        kept = {key: text for key, text in made.comments.items() if made.has_object(key)}
        return replace(made, comments=MappingProxyType(kept))


def dictionary_to_wire(dictionary: Dictionary, *, for_client: bool = False) -> dict[str, Any]:
    """The dictionary, ids and version included, as lists and dicts that the codec packs.

    `for_client` omits roles and privileges, which include password verifiers.
    """
    has_access = not for_client and dictionary.access != INITIAL_ACCESS
    databases = {name: {} if for_client else dict(values) for name, values in sorted(dictionary.databases.items())}
    return {
        **({"schemas": sorted(dictionary.schemas)} if dictionary.schemas != {PUBLIC_SCHEMA} else {}),
        **({"databases": databases} if databases != {"": {}} else {}),
        **({"access": access_to_wire(dictionary.access)} if has_access else {}),
        "version": dictionary.version,
        "next_table_id": dictionary.next_table_id,
        "types": [type_to_wire(made) for _, made in sorted(dictionary.types.items())],
        "tables": [table_to_wire(table) for _, table in sorted(dictionary.tables.items())],
        "indexes": [index_to_wire(index) for _, index in sorted(dictionary.indexes.items())],
        "sequences": [sequence_to_wire(made) for _, made in sorted(dictionary.sequences.items())],
        "views": [[view.name, view.query, list(view.columns)] for _, view in sorted(dictionary.views.items())],
        "comments": sorted([key.kind, key.name, key.part, text] for key, text in dictionary.comments.items()),
    }


def dictionary_from_wire(packed: Any) -> Dictionary:
    """The dictionary that `dictionary_to_wire` gave; ProtocolError where `packed` is none."""
    try:
        types = {made.name: made for made in map(type_from_wire, packed["types"])}
        tables = [table_from_wire(table, types) for table in packed["tables"]]
        indexes = [index_from_wire(index) for index in packed["indexes"]]
        sequences = [sequence_from_wire(made) for made in packed["sequences"]]
        views = [view_from_wire(view) for view in packed["views"]]
        return Dictionary(
            tables=MappingProxyType({table.name: table for table in tables}),
            indexes=MappingProxyType({index.name: index for index in indexes}),
            version=int(packed["version"]),
            next_table_id=int(packed["next_table_id"]),
            types=MappingProxyType(types),
            sequences=MappingProxyType({made.name: made for made in sequences}),
            views=MappingProxyType({view.name: view for view in views}),
            comments=MappingProxyType({CommentKey(*map(str, key)): str(text) for *key, text in packed["comments"]}),
            access=access_from_wire(packed["access"]) if "access" in packed else INITIAL_ACCESS,
            schemas=frozenset(map(str, packed.get("schemas", (PUBLIC_SCHEMA,)))),
            databases={name: dict(values) for name, values in dict(packed.get("databases", {"": {}})).items()},
        )
    except (KeyError, TypeError, ValueError, ProgrammingError) as problem:
        raise ProtocolError(f"malformed dictionary data: {problem}") from problem
