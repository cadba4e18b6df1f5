"""The dictionary: all definitions of a database, as one immutable value.

A DDL statement creates a new dictionary, so a reader always sees consistent definitions and detects a change by the
version. All nodes of a cluster apply the same changes in the same order, so their dictionaries and IDs are equal.
IDs are never reused: a table that is dropped and created again has a new ID.

Versions share the storage of their unchanged entries, and two lookups find entries by what they depend on. A change
therefore costs in proportion to the objects that it touches, provided that it iterates over no part.

DDL is recursive: ALTER TABLE alters partitions, for example. So the code that applies, binds and prints definitions depends
on this abstract class, and :mod:`exdbsql.engine.query.dictionary` completes it with that code. Write any further
operation on a dictionary as a function in its own module.
"""

import hashlib
from abc import ABC, abstractmethod
from collections.abc import Container, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any, Final, Self

from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, stored_schema, without_prefixes
from exdbsql.schema.model.binder import Binder
from exdbsql.schema.model.entries.dependencies import structural_terms, textual_terms
from exdbsql.schema.model.entries.layouts import NO_LAYOUTS, Layouts
from exdbsql.schema.model.entries.lookups import Lookup, Term
from exdbsql.schema.model.entries.oids import RESERVED_DATABASES, Oids, SeedKey
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS, DatabaseFlags, described_entry, initial_flags
from exdbsql.schema.model.entries.parts import Entry, changed_entries, changed_optional_entries, parts_of
from exdbsql.schema.model.objects.access import BUILT_IN, INITIAL_ACCESS, Access, ObjectKey
from exdbsql.schema.model.objects.event_triggers import EventTrigger
from exdbsql.schema.model.objects.extensions import Extension
from exdbsql.schema.model.objects.homes import Home
from exdbsql.schema.model.objects.object_errors import undefined_relation
from exdbsql.schema.model.objects.policies import RowSecurity
from exdbsql.schema.model.objects.publications import Members, Publication, ReplicaIdentity
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.schema_objects import Collation, ExtendedStatistics
from exdbsql.schema.model.objects.table import (
    CommentKey,
    ForeignKey,
    IndexDef,
    Sequence,
    Table,
    View,
)
from exdbsql.schema.model.objects.text_search import SearchConfiguration, SearchDictionary
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.printing.difference import SIDES, Definitions, Sides, differences
from exdbsql.schema.model.statements.ddl_statements import (
    DdlStatement,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import EMPTY_MAP, PersistentMap, persistent
from exdbsql.schema.types.collations import DEFAULT_CTYPE
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.versioning.overrides import active_overrides

_MAPS: Final = ("tables", "indexes", "types", "sequences", "views", "comments", "databases")
CODE_PARTS: Final = ("routines", "triggers")
RESERVED_SCHEMAS: Final = frozenset(stored_schema(name, PUBLIC_SCHEMA) for name in RESERVED_DATABASES)
_INITIAL_DATABASES: Final = PersistentMap[str, Mapping[str, str]]({name: {} for name in ("", *RESERVED_DATABASES)})


@dataclass(frozen=True, slots=True)
class Dictionary(ABC):
    """Definitions by stored name (:mod:`exdbsql.schema.lexer.stored_names`).

    Attributes:
        tables: by name.
        indexes: made by CREATE INDEX, by name; tables, indexes and keys share one namespace.
        version: grows by one with every statement that changed something.
        next_table_id: the id that the next table or sequence gets, from 1.
        types: the enum types, composite types and domains, by name.
        sequences: by name, those of serial and identity columns included.
        views: by name.
        comments: comment texts by object.
        access: roles, owners and privileges.
        schemas: the stored names of the schemas of all databases.
        databases: the default settings of each database. The default database is "".
        routines: by name, all overloads in the order of their creation.
        triggers: by table or view, in the order of their names.
        extensions: the installed ones of all databases, by name.
        oids: the seeds of the objects whose OIDs do not derive from their names.
        collations, statistics: the user-defined collations and the statistics objects, by name.
        policies: the row-level security of each table that has any
        (:mod:`exdbsql.schema.model.entries.optional_parts`).
        publications: by name. `published_tables` and `published_schemas` have their members.
        replica_identities: by table, except the default. They count in `to_sql` and in
            `difference` only beside a publication.
        event_triggers, search_configurations, search_dictionaries: by name.
        common_settings: the values of ALTER ROLE ALL SET.
        database_flags: by database, except the initial ones.
        database_ctypes: "C" for each database whose default collation knows only the letters of ASCII.
        database_homes: the voter that serves each database whose new tables are DISTRIBUTED by default.
        aliases: the reserved names that stand for the default database (:mod:`exdbsql.schema.model.system_databases`).
        layouts: the permanent IDs of columns and labels. Only a commit updates them; `with_ddl` does not.
        column_ids: see `column_ids_of`. Only a commit updates them. They are neither stored nor sent.
        shared_column_ids: like `column_ids`, but equal on all nodes. They cover the same DDL as `layouts`.
        withheld: None, unless the data stems from a confined site (:mod:`exdbsql.schema.model.withheld_tables`).
        shared_cache: one dict for a dictionary and all that derive from it. Its values must suit any of them.
        cache: what was computed from this dictionary alone.
    """

    tables: PersistentMap[str, Table] = field(default_factory=PersistentMap)
    indexes: PersistentMap[str, IndexDef] = field(default_factory=PersistentMap)
    version: int = 0
    next_table_id: int = 1
    types: PersistentMap[str, SqlType] = field(default_factory=PersistentMap)
    sequences: PersistentMap[str, Sequence] = field(default_factory=PersistentMap)
    views: PersistentMap[str, View] = field(default_factory=PersistentMap)
    comments: PersistentMap[CommentKey, str] = field(default_factory=PersistentMap)
    access: Access = INITIAL_ACCESS
    schemas: frozenset[str] = RESERVED_SCHEMAS | {PUBLIC_SCHEMA}
    databases: PersistentMap[str, Mapping[str, str]] = field(default_factory=lambda: _INITIAL_DATABASES)
    routines: PersistentMap[str, tuple[Routine, ...]] = field(default_factory=PersistentMap)
    triggers: PersistentMap[str, tuple[Trigger, ...]] = field(default_factory=PersistentMap)
    extensions: PersistentMap[str, Extension] = field(default_factory=PersistentMap)
    oids: PersistentMap[SeedKey, str] = field(default_factory=PersistentMap, kw_only=True)
    collations: PersistentMap[str, Collation] = field(default_factory=PersistentMap, kw_only=True)
    statistics: PersistentMap[str, ExtendedStatistics] = field(default_factory=PersistentMap, kw_only=True)
    policies: PersistentMap[str, RowSecurity] = field(default_factory=PersistentMap, kw_only=True)
    publications: PersistentMap[str, Publication] = field(default_factory=PersistentMap, kw_only=True)
    published_tables: PersistentMap[str, Members] = field(default_factory=PersistentMap, kw_only=True)
    published_schemas: PersistentMap[str, Members] = field(default_factory=PersistentMap, kw_only=True)
    replica_identities: PersistentMap[str, ReplicaIdentity] = field(default_factory=PersistentMap, kw_only=True)
    event_triggers: PersistentMap[str, EventTrigger] = field(default_factory=PersistentMap, kw_only=True)
    search_configurations: PersistentMap[str, SearchConfiguration] = field(default_factory=PersistentMap, kw_only=True)
    search_dictionaries: PersistentMap[str, SearchDictionary] = field(default_factory=PersistentMap, kw_only=True)
    common_settings: PersistentMap[str, str] = field(default_factory=PersistentMap, kw_only=True)
    database_flags: PersistentMap[str, DatabaseFlags] = field(default_factory=PersistentMap, kw_only=True)
    database_ctypes: PersistentMap[str, str] = field(default_factory=PersistentMap, kw_only=True)
    database_homes: PersistentMap[str, Home] = field(default_factory=PersistentMap, kw_only=True)
    aliases: frozenset[str] = field(default=frozenset(), compare=False, kw_only=True)
    layouts: Layouts = field(default=NO_LAYOUTS, compare=False, repr=False)
    column_ids: PersistentMap[int, Mapping[str, object]] = field(
        default_factory=PersistentMap, compare=False, repr=False, kw_only=True
    )
    shared_column_ids: PersistentMap[int, Mapping[str, object]] = field(
        default_factory=PersistentMap, compare=False, repr=False, kw_only=True
    )
    withheld: frozenset[int] | None = field(default=None, compare=False, repr=False, kw_only=True)
    shared_cache: dict[str, Any] = field(default_factory=dict, compare=False, repr=False, kw_only=True)
    cache: dict[Any, Any] = field(default_factory=dict, init=False, compare=False, repr=False)
    # A copy inherits the lookups of its original, and brings them up to date when it first uses them.
    _structure: Lookup = field(default=Lookup(structural_terms), compare=False, repr=False)
    _references: Lookup = field(default=Lookup(textual_terms), compare=False, repr=False)
    _current: set[str] = field(default_factory=set, init=False, compare=False, repr=False)
    _preview: tuple[DdlStatement, Dictionary] | None = field(default=None, init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        for part in (*_MAPS, *CODE_PARTS, "extensions", *OPTIONAL_PARTS):
            if type(entries := getattr(self, part)) is not PersistentMap:
                object.__setattr__(self, part, persistent(entries))

    @property
    def guarded_built_ins(self) -> Mapping[str, frozenset[ObjectKey]]:
        """The keys of the built-in functions that have a list of privileges, by the functions' own names."""
        guarded: Mapping[str, frozenset[ObjectKey]]
        lists, (former, guarded) = self.access.objects, self.shared_cache.get("built-ins", (INITIAL_ACCESS.objects, {}))
        if former is not lists:
            if changed := [key for key in former.changed_keys(lists) if key.kind == BUILT_IN]:
                keys = sorted((key for key in set(changed).union(*guarded.values()) if key in lists), key=_own_name)
                guarded = {name: frozenset(group) for name, group in groupby(keys, _own_name)}
            self.shared_cache["built-ins"] = lists, guarded
        return guarded

    @property
    def structure(self) -> Lookup:
        """The entries by the terms that their fields give (:mod:`exdbsql.schema.model.entries.dependencies`)."""
        if "_structure" not in self._current:
            self._update("_structure", EMPTY_MAP)
        return self._structure

    @property
    def references(self) -> Lookup:
        """The entries by the terms that their SQL text names."""
        if "_references" not in self._current:
            self._update("_references", EMPTY_MAP)
        return self._references

    def _update(self, lookup: str, known: Mapping[Entry, tuple[Term, ...]]) -> None:
        object.__setattr__(self, lookup, getattr(self, lookup).following(parts_of(self), known))
        self._current.add(lookup)

    def indexed(self, references: Mapping[Entry, tuple[Term, ...]] = EMPTY_MAP) -> Dictionary:
        """This dictionary, with current lookups for its copies to inherit. The given `references` are not parsed."""
        if len(self._current) < 2:
            self._update("_structure", EMPTY_MAP)
            self._update("_references", references)
        return self

    def terms_of(self, part: str, key: Any) -> tuple[Term, ...]:
        """What an entry depends on."""
        return self.structure.terms.get((part, key), ()) + self.references.terms.get((part, key), ())

    def dependents(self, *terms: Term) -> set[Entry]:
        """The entries that depend on any of the terms."""
        lookups = self.structure, self.references
        return {entry for lookup in lookups for term in terms for entry in lookup.entries.get(term, ())}

    @property
    @abstractmethod
    def binder(self) -> Binder[Dictionary]:
        """The functions that find the meaning of the SQL text in definitions."""

    @property
    @abstractmethod
    def new(self) -> type[Dictionary]:
        """The constructor, for the layers below the concrete class. ``new()`` is empty."""

    @abstractmethod
    def with_ddl(self, stmt: DdlStatement) -> Self:
        """The dictionary after `stmt`; `self` itself where IF [NOT] EXISTS makes the statement do nothing.

        Raises ProgrammingError: 42P07, 42P01, 42704, 42701, 42703, 42710, 42P16, 54011, 2BP01.
        """

    def preview(self, stmt: DdlStatement) -> Dictionary:
        """Like `with_ddl`, for a statement that is about to run. Its `with_ddl` then reuses the result."""
        made = self.with_ddl(stmt)
        if made is not self and active_overrides() is None:
            object.__setattr__(self, "_preview", (stmt, made))
        return made

    def with_all(self, statements: Iterable[DdlStatement]) -> Self:
        """The dictionary after all `statements`. If one fails, none takes effect."""
        made = self
        for stmt in statements:
            made = made.with_ddl(stmt)
        return made

    @property
    @abstractmethod
    def all_types(self) -> Mapping[str, SqlType]:
        """The types and the row types, for parsing text that has stored names."""

    @property
    def oid_of(self) -> Oids:
        """The OIDs of the objects."""
        return Oids(self.oids)

    def table(self, name: str) -> Table:
        """The table called `name`. Raises ProgrammingError 42P01 if it does not exist."""
        found = self.tables.get(name)
        if found is None:
            raise undefined_relation(name, self.tables)
        return found

    def table_by_id(self, table_id: int) -> Table | None:
        """The table with this ID, or None if it does not exist."""
        for name in self.structure.keys(("id", table_id), "tables"):
            return self.tables[name]
        return None

    def column_ids_of(self, table: Table) -> list[object]:
        """For each column of a committed table, a value that identifies it in this process, also after a rename."""
        known = self.column_ids.get(table.id, {})
        return [known.get(name, name) for name in table.column_names]

    def sequence_by_id(self, sequence_id: int) -> Sequence | None:
        """The sequence with this ID, or None if it does not exist."""
        for name in self.structure.keys(("id", sequence_id), "sequences"):
            return self.sequences[name]
        return None

    def table_of_key(self, name: str) -> Table | None:
        """The table that has a PRIMARY KEY or UNIQUE constraint of this name, or None."""
        found = self.structure.entries.get(("key name", name))
        return None if found is None else min((self.tables[key] for _, key in found), key=lambda table: table.id)

    def tables_with_constraint(self, name: str) -> list[Table]:
        """The tables that have a constraint of this name, by ID."""
        return self._tables_with(("constraint name", name))

    def _tables_with(self, term: Term) -> list[Table]:
        return sorted((self.tables[name] for name in self.structure.keys(term, "tables")), key=lambda table: table.id)

    def referencing(self, parent: str) -> list[tuple[Table, ForeignKey]]:
        """The foreign keys that reference a table, each with its own table, in the order of the tables' IDs."""
        children = self._tables_with(("parent", parent))
        return [(child, key) for child in children for key in child.foreign_keys if key.parent == parent]

    def indexes_of(self, table: str) -> list[IndexDef]:
        """The indexes that CREATE INDEX made on the table, by name."""
        return [self.indexes[name] for name in sorted(self.structure.keys(("columns", table), "indexes"))]

    def sequences_of(self, table: str) -> list[Sequence]:
        """The sequences that the columns of a table own, by ID."""
        owned = (self.sequences[name] for name in self.structure.keys(("owner", table), "sequences"))
        return sorted(owned, key=lambda sequence: sequence.id)

    def views_reading(self, relation: str) -> list[View]:
        """The views that read a table or view directly, by name. Materialized views are not included."""
        return [self.views[name] for name in sorted(self.references.keys(("columns", relation), "views"))]

    def comments_on(self, name: str) -> list[CommentKey]:
        """The keys of the comments on the relation or type of this name, and on its columns and constraints."""
        return self.structure.keys(("name", name), "comments")

    def indexes_by_table(self) -> dict[str, list[IndexDef]]:
        """The result of `indexes_of` for every table, computed in one pass."""
        found: dict[str, list[IndexDef]] = {name: [] for name in self.tables}
        for _, index in sorted(self.indexes.items()):
            found.setdefault(index.table, []).append(index)
        return found

    @abstractmethod
    def to_sql(self) -> str:
        """Canonical DDL that recreates the definitions, in dependency order."""

    def digest(self) -> str:
        """The hexadecimal SHA-256 of the canonical DDL. It does not depend on IDs or the version."""
        return hashlib.sha256(self.to_sql().encode("utf-8", "surrogatepass")).hexdigest()

    def difference(self, other: Dictionary, sides: Sides = SIDES, *, all_clauses: bool = False) -> list[str]:
        """One line for each difference from `other`. The list is empty if the digests are equal.

        `sides` names the two dictionaries in those lines. The clauses of `without_skipped_clauses` are compared only
        with `all_clauses` or a publication, so the list can also be empty if the digests differ.
        """
        schemas = [f"schema {name} exists on one side only" for name in sorted(self.schemas ^ other.schemas)]
        changed = {one.name for one in {*self.extensions.values()} ^ {*other.extensions.values()}}
        schemas += [f"extension {name} differs, or exists on one side only" for name in sorted(changed)]
        entries = [one for one in changed_optional_entries(self, other) if OPTIONAL_PARTS[one[0]].is_definition]
        mine, theirs = self._definitions(), other._definitions()
        if not (all_clauses or self.publications):  # A start-up schema must match a database that ran its statements.
            entries = [one for one in entries if one[0] != "replica_identities"]
            mine, theirs = mine.without_skipped_clauses(), theirs.without_skipped_clauses()
        schemas += [f"{described_entry(*entry)} differs, or exists on one side only" for entry in entries]
        return list(map(without_prefixes, schemas + differences(mine, theirs, sides)))

    def _definitions(self) -> Definitions:
        without_ids = {name: replace(table, id=0, has_late_constraints=False) for name, table in self.tables.items()}
        sequences = {name: replace(made, id=0) for name, made in self.sequences.items()}
        return Definitions(
            self.types, without_ids, self.indexes, sequences, self.views, self.comments, self.routines, self.triggers
        )

    def exclusions_of(self, table: str) -> dict[str, IndexDef]:
        """The EXCLUDE constraints of a table, by name."""
        return {index.name: index for index in self.indexes_of(table) if index.exclusion is not None}

    def constraint_names(self, table: Table) -> tuple[str, ...]:
        """The names of a table's constraints, including its EXCLUDE constraints."""
        return (*table.constraint_names, *self.exclusions_of(table.name))

    def relation_names(self) -> RelationNames:
        """The names of all tables, indexes, keys, sequences and views. They share one namespace."""
        return RelationNames(self)

    def kind_of_relation(self, name: str) -> str:
        """TABLE, INDEX, SEQUENCE or VIEW; CONSTRAINT for any other name."""
        holders: dict[str, Container[str]]
        holders = {"TABLE": self.tables, "INDEX": self.indexes, "SEQUENCE": self.sequences, "VIEW": self.views}
        return next((kind for kind, held in holders.items() if name in held), "CONSTRAINT")

    def has_object(self, key: CommentKey) -> bool:
        """Whether the object of a comment exists."""
        if key.kind in ("SCHEMA", "DATABASE"):
            return key.name in self.schemas if key.kind == "SCHEMA" else self.has_database(key.name)
        table = self.tables.get(key.name)
        if key.kind == "COLUMN" and key.name in self.views:
            return True  # The query layer checks the column when it binds the view.
        if key.kind == "INDEX" and key.name not in self.indexes:
            return self.table_of_key(key.name) is not None
        if key.kind == "COLUMN" and table is None and key.name in self.types:
            return key.part in dict(self.types[key.name].attributes or ())
        if key.kind == "COLUMN":
            return table is not None and table.has_column(key.part)
        if key.kind == "CONSTRAINT":
            return table is not None and key.part in self.constraint_names(table)
        holders: dict[str, Container[str]] = {
            "TABLE": self.tables,
            "INDEX": self.indexes,
            "SEQUENCE": self.sequences,
            "TYPE": self.types,
            "VIEW": self.views,
        }
        return key.name in holders[key.kind]

    def has_database(self, name: str) -> bool:
        """Whether a database exists, and no alias hides it."""
        return name in self.databases and name not in self.aliases

    def database_names(self) -> list[str]:
        """The sorted names for which `has_database` is true."""
        return sorted(filter(self.has_database, self.databases))

    def flags_of(self, database: str) -> DatabaseFlags:
        """IS_TEMPLATE and ALLOW_CONNECTIONS of a database."""
        return self.database_flags.get(database) or initial_flags(database)

    def ctype_of(self, database: str) -> str:
        """LC_CTYPE of a database."""
        return self.database_ctypes.get(database, DEFAULT_CTYPE)

    def changed(self, **parts: Any) -> Self:
        """A copy with `parts` replaced and the next version. Comments on dropped objects are removed."""
        made = replace(self, version=self.version + 1, **parts)
        if not made.comments:
            return made
        orphans = [key for key in _affected_comments(self, made) if not made.has_object(key)]
        return replace(made, comments=made.comments.without(orphans)) if orphans else made


def _affected_comments(before: Dictionary, after: Dictionary) -> Iterator[CommentKey]:
    """The comments that are new, or whose objects have changed."""
    for part, key, old, _ in changed_entries(parts_of(before), parts_of(after)):
        if part == "comments":
            yield key
        elif part in ("schemas", "databases"):
            yield CommentKey(part[:-1].upper(), key)
        elif old is not None and part in _MAPS:
            yield from before.comments_on(key)
            yield from (CommentKey("INDEX", unique.name) for unique in (old.unique_keys if part == "tables" else ()))
            if part == "indexes" and (comment := CommentKey("CONSTRAINT", old.table, key)) in before.comments:
                yield comment


class RelationNames(AbstractSet[str]):
    """The names of a dictionary's relations. A test for membership takes constant time."""

    __slots__ = ("_dictionary",)

    def __init__(self, dictionary: Dictionary) -> None:
        self._dictionary = dictionary

    def __contains__(self, name: Any) -> bool:
        known = self._dictionary
        if name in known.tables or name in known.indexes or name in known.sequences or name in known.views:
            return True
        return known.table_of_key(name) is not None

    def __iter__(self) -> Iterator[str]:
        known = self._dictionary
        keys = (key.name for table in known.tables.values() for key in table.unique_keys)
        return iter(dict.fromkeys((*known.tables, *known.indexes, *known.sequences, *known.views, *keys)))

    def __len__(self) -> int:
        return sum(1 for _ in self)

    @classmethod
    def _from_iterable(cls, names: Iterable[Any]) -> set[Any]:
        return set(names)


def _own_name(key: ObjectKey) -> str:
    return bare_name(key.stored_name)
