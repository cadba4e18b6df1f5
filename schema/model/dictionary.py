"""The dictionary: all definitions of a database, as one immutable value.

A DDL statement creates a new dictionary, so a reader always sees consistent definitions and detects a change by the
version. All nodes of a cluster apply the same changes in the same order, so their dictionaries and IDs are equal.
IDs are never reused: a table that is dropped and created again has a new ID.

Versions share the storage of their unchanged entries, and two lookups find entries by what they depend on. A change
therefore costs in proportion to the objects that it touches, provided that it iterates over no part.

The public members `with_ddl`, `all_types` and `to_sql` delegate to modules that import this one, so they import those
when they are called. Write any further operation on a dictionary as a function in its own module.
"""

import hashlib
from collections.abc import Container, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, ProtocolError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, without_prefixes
from exdbsql.schema.model.access import INITIAL_ACCESS, Access, access_from_wire, access_to_wire
from exdbsql.schema.model.ddl_statements import (
    DdlStatement,
)
from exdbsql.schema.model.dependencies import structural_terms, textual_terms
from exdbsql.schema.model.difference import SIDES, Definitions, Sides, differences
from exdbsql.schema.model.entry_wire import part_from_wire, part_to_wire
from exdbsql.schema.model.extensions import Extension
from exdbsql.schema.model.layouts import NO_LAYOUTS, Layouts, layouts_from_wire, layouts_to_wire
from exdbsql.schema.model.lookups import Lookup, Term
from exdbsql.schema.model.oids import Oids, SeedKey
from exdbsql.schema.model.optional_parts import OPTIONAL_PARTS, described_entry
from exdbsql.schema.model.parts import Entry, changed_entries, changed_optional_entries, parts_of
from exdbsql.schema.model.policies import RowSecurity
from exdbsql.schema.model.routine_wire import definitions_to_wire, routines_from_wire, triggers_from_wire
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.schema_objects import Collation, ExtendedStatistics
from exdbsql.schema.model.table import (
    CommentKey,
    ForeignKey,
    IndexDef,
    Sequence,
    Table,
    View,
)
from exdbsql.schema.model.triggers import Trigger
from exdbsql.schema.model.wire import (
    index_for_released_clients,
    index_from_wire,
    index_to_wire,
    is_text_for_released_clients,
    sequence_from_wire,
    sequence_to_wire,
    table_for_released_clients,
    table_from_wire,
    table_to_wire,
    type_from_wire,
    type_to_wire,
    view_from_wire,
    view_to_wire,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import EMPTY_MAP, PersistentMap, persistent
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.versioning.overrides import active_overrides

_MAPS: Final = ("tables", "indexes", "types", "sequences", "views", "comments", "databases")
_CODE: Final = ("routines", "triggers")


@dataclass(frozen=True, slots=True)
class Dictionary:
    """Definitions by stored name (:mod:`exdbsql.schema.lexer.stored_names`). ``Dictionary()`` is empty.

    Attributes:
        tables: by name.
        indexes: made by CREATE INDEX, by name; tables, indexes and keys share one namespace.
        version: grows by one with every statement that changed something.
        next_table_id: the id that the next table or sequence gets, from 1.
        types: the enum types, composite types and domains, by name.
        sequences: by name, those of serial and identity columns included.
        views: by name.
        comments: comment texts by object.
        hidden: unused. It keeps the released signature of the constructor.
        access: roles, owners and privileges.
        schemas: the stored names of the schemas of all databases.
        databases: the default settings of each database. The default database is "".
        routines: by name, all overloads in the order of their creation.
        triggers: by table or view, in the order of their names.
        extensions: the installed ones of all databases, by name.
        oids: the seeds of the objects whose OIDs do not derive from their names.
        collations, statistics: the user-defined collations and the statistics objects, by name.
        policies: the row-level security of each table that has any (:mod:`exdbsql.schema.model.optional_parts`).
        layouts: the permanent IDs of columns and labels. Only a commit updates them; `with_ddl` does not.
        column_ids: see `column_ids_of`. Only a commit updates them. They are neither stored nor sent.
        shared_column_ids: like `column_ids`, but equal on all nodes. They cover the same DDL as `layouts`.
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
    hidden: frozenset[str] = frozenset()
    access: Access = INITIAL_ACCESS
    schemas: frozenset[str] = frozenset({PUBLIC_SCHEMA})
    databases: PersistentMap[str, Mapping[str, str]] = field(default_factory=lambda: PersistentMap({"": {}}))
    routines: PersistentMap[str, tuple[Routine, ...]] = field(default_factory=PersistentMap)
    triggers: PersistentMap[str, tuple[Trigger, ...]] = field(default_factory=PersistentMap)
    extensions: PersistentMap[str, Extension] = field(default_factory=PersistentMap)
    oids: PersistentMap[SeedKey, str] = field(default_factory=PersistentMap, kw_only=True)
    collations: PersistentMap[str, Collation] = field(default_factory=PersistentMap, kw_only=True)
    statistics: PersistentMap[str, ExtendedStatistics] = field(default_factory=PersistentMap, kw_only=True)
    policies: PersistentMap[str, RowSecurity] = field(default_factory=PersistentMap, kw_only=True)
    layouts: Layouts = field(default=NO_LAYOUTS, compare=False, repr=False)
    column_ids: PersistentMap[int, Mapping[str, object]] = field(
        default_factory=PersistentMap, compare=False, repr=False, kw_only=True
    )
    shared_column_ids: PersistentMap[int, Mapping[str, object]] = field(
        default_factory=PersistentMap, compare=False, repr=False, kw_only=True
    )
    shared_cache: dict[str, Any] = field(default_factory=dict, compare=False, repr=False, kw_only=True)
    cache: dict[Any, Any] = field(default_factory=dict, init=False, compare=False, repr=False)
    # A copy inherits the lookups of its original, and brings them up to date when it first uses them.
    _structure: Lookup = field(default=Lookup(structural_terms), compare=False, repr=False)
    _references: Lookup = field(default=Lookup(textual_terms), compare=False, repr=False)
    _current: set[str] = field(default_factory=set, init=False, compare=False, repr=False)
    _preview: "tuple[DdlStatement, Dictionary] | None" = field(default=None, init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        for part in (*_MAPS, *_CODE, "extensions", *OPTIONAL_PARTS):
            if type(entries := getattr(self, part)) is not PersistentMap:
                object.__setattr__(self, part, persistent(entries))

    @property
    def structure(self) -> Lookup:
        """The entries by the terms that their fields give (:mod:`exdbsql.schema.model.dependencies`)."""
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

    def indexed(self, references: Mapping[Entry, tuple[Term, ...]] = EMPTY_MAP) -> "Dictionary":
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

    def with_ddl(self, stmt: DdlStatement) -> "Dictionary":
        """The dictionary after `stmt`; `self` itself where IF [NOT] EXISTS makes the statement do nothing.

        Raises ProgrammingError: 42P07, 42P01, 42704, 42701, 42703, 42710, 42P16, 54011, 2BP01.
        """
        from exdbsql.schema.changes.apply import apply_ddl

        preview = self._preview
        if preview is not None and preview[0] is stmt and active_overrides() is None:
            object.__setattr__(self, "_preview", None)  # Otherwise each dictionary would keep all later ones in memory.
            return preview[1]
        return apply_ddl(self.indexed(), stmt).indexed()

    def preview(self, stmt: DdlStatement) -> "Dictionary":
        """Like `with_ddl`, for a statement that is about to run. Its `with_ddl` then reuses the result."""
        made = self.with_ddl(stmt)
        if made is not self and active_overrides() is None:
            object.__setattr__(self, "_preview", (stmt, made))
        return made

    def with_all(self, statements: Iterable[DdlStatement]) -> "Dictionary":
        """The dictionary after all `statements`. If one fails, none takes effect."""
        made = self
        for stmt in statements:
            made = made.with_ddl(stmt)
        return made

    @property
    def all_types(self) -> Mapping[str, SqlType]:
        """The types and the row types, for parsing text that has stored names."""
        from exdbsql.schema.model.search_path import STORED_PATH, Names

        return Names(self, STORED_PATH).types

    @property
    def oid_of(self) -> Oids:
        """The OIDs of the objects."""
        return Oids(self.oids)

    def table(self, name: str) -> Table:
        """The table called `name`. Raises ProgrammingError 42P01 if it does not exist."""
        found = self.tables.get(name)
        if found is None:
            message = f'relation "{name}" does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_TABLE, hint=did_you_mean(name, self.tables))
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

    def to_sql(self) -> str:
        """Canonical DDL that recreates the definitions, in dependency order."""
        from exdbsql.schema.model.script import dictionary_sql

        return "\n\n".join(dictionary_sql(self))

    def digest(self) -> str:
        """The hexadecimal SHA-256 of the canonical DDL. It does not depend on IDs or the version."""
        return hashlib.sha256(self.to_sql().encode("utf-8", "surrogatepass")).hexdigest()

    def difference(self, other: "Dictionary", sides: Sides = SIDES) -> list[str]:
        """One line for each difference from `other`. The list is empty if the digests are equal.

        `sides` names the two dictionaries in those lines.
        """
        schemas = [f"schema {name} exists on one side only" for name in sorted(self.schemas ^ other.schemas)]
        changed = {one.name for one in {*self.extensions.values()} ^ {*other.extensions.values()}}
        schemas += [f"extension {name} differs, or exists on one side only" for name in sorted(changed)]
        entries = [one for one in changed_optional_entries(self, other) if OPTIONAL_PARTS[one[0]].is_definition]
        schemas += [f"{described_entry(*entry)} differs, or exists on one side only" for entry in entries]
        return list(map(without_prefixes, schemas + differences(self._definitions(), other._definitions(), sides)))

    def _definitions(self) -> Definitions:
        without_ids = {name: replace(table, id=0) for name, table in self.tables.items()}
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

    def relation_names(self) -> "RelationNames":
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
            return key.name in (self.schemas if key.kind == "SCHEMA" else self.databases)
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

    def changed(self, **parts: Any) -> "Dictionary":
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


def dictionary_to_wire(dictionary: Dictionary, *, for_client: bool = False) -> dict[str, Any]:
    """The dictionary, ids and version included, as lists and dicts that the codec packs.

    `for_client` omits roles and privileges, which include password verifiers.
    """
    has_access = not for_client and dictionary.access != INITIAL_ACCESS
    databases = {name: {} if for_client else dict(values) for name, values in sorted(dictionary.databases.items())}
    terms = {} if for_client else dictionary.references.terms
    references = [[*entry, list(map(list, named))] for entry, named in sorted(terms.items())]
    code = {part: sorted(getattr(dictionary, part).items()) for part in _CODE}
    extensions = sorted(map(list, dictionary.extensions.values()))
    # Released clients cannot read this field in a table.
    unenforced = {
        name: replace(t, enforces_references=True) for name, t in dictionary.tables.items() if not t.enforces_references
    }
    indexes = [index for _, index in sorted(dictionary.indexes.items())]
    if for_client:
        indexes = [index.with_padding(is_ignored=False) for index in indexes]
    # Nor can they read the method of an index or an EXCLUDE constraint.
    simple = list(map(index_for_released_clients, indexes)) if for_client else indexes
    # Nor can they read the types that they get as text.
    types = [made for _, made in sorted(dictionary.types.items())]
    tables = [table for _, table in sorted(dictionary.tables.updated(unenforced).items())]
    known = [made for made in types if not (for_client and is_text_for_released_clients(made))]
    shown = list(map(table_for_released_clients, tables)) if for_client else tables
    column_ids = [] if for_client else [[one, dict(ids)] for one, ids in sorted(dictionary.shared_column_ids.items())]
    packed = {
        **({"declared_types": list(map(type_to_wire, types))} if known != types else {}),
        **({"declared_tables": list(map(table_to_wire, tables))} if shown != tables else {}),
        **({"declared_indexes": list(map(index_to_wire, indexes))} if simple != indexes else {}),
        **({"unenforced": sorted(unenforced)} if unenforced else {}),
        **{part: [definitions_to_wire(group) for _, group in groups] for part, groups in code.items() if groups},
        **({"extensions": extensions} if extensions else {}),
        **{part: part_to_wire(part, entries) for part in OPTIONAL_PARTS if (entries := getattr(dictionary, part))},
        **({"references": references} if references else {}),
        **({"schemas": sorted(dictionary.schemas)} if dictionary.schemas != {PUBLIC_SCHEMA} else {}),
        **({"databases": databases} if databases != {"": {}} else {}),
        **({"access": access_to_wire(dictionary.access)} if has_access else {}),
        **({} if for_client or dictionary.layouts.since is None else {"layouts": layouts_to_wire(dictionary.layouts)}),
        **({"column_ids": column_ids} if column_ids else {}),
        "version": dictionary.version,
        "next_table_id": dictionary.next_table_id,
        "types": list(map(type_to_wire, known)),
        "tables": list(map(table_to_wire, shown)),
        "indexes": list(map(index_to_wire, simple)),
        "sequences": [sequence_to_wire(made) for _, made in sorted(dictionary.sequences.items())],
        "views": [view_to_wire(view) for _, view in sorted(dictionary.views.items())],
        "comments": sorted([key.kind, key.name, key.part, text] for key, text in dictionary.comments.items()),
    }
    # A server that lacks an optional part must fail to read it. Otherwise it would serve tables without their policies.
    is_extended = any(part.is_definition and name in packed for name, part in OPTIONAL_PARTS.items())
    return {"extended": packed} if is_extended and not for_client else packed


def dictionary_from_wire(packed: Any) -> Dictionary:
    """The dictionary that `dictionary_to_wire` gave; ProtocolError where `packed` is none."""
    try:
        packed = packed.get("extended", packed)
        packed = {**packed, **packed.get("newer", {})}
        types = {one.name: one for one in map(type_from_wire, packed.get("declared_types", packed["types"]))}
        tables = [table_from_wire(table, types) for table in packed.get("declared_tables", packed["tables"])]
        unenforced = set(packed.get("unenforced", ()))
        tables = [replace(one, enforces_references=False) if one.name in unenforced else one for one in tables]
        indexes = [index_from_wire(index) for index in packed.get("declared_indexes", packed["indexes"])]
        sequences = [sequence_from_wire(one) for one in packed["sequences"]]
        views = [view_from_wire(view) for view in packed["views"]]
        routines = map(routines_from_wire, packed.get("routines", ()))
        triggers = map(triggers_from_wire, packed.get("triggers", ()))
        optional: dict[str, Any] = {part: part_from_wire(part, packed.get(part, ())) for part in OPTIONAL_PARTS}
        made = Dictionary(
            **optional,
            extensions=PersistentMap({one.name: one for one in map(Extension._make, packed.get("extensions", ()))}),
            routines=PersistentMap({group[0].name: group for group in routines}),
            triggers=PersistentMap({group[0].relation: group for group in triggers}),
            tables=PersistentMap({table.name: table for table in tables}),
            indexes=PersistentMap({index.name: index for index in indexes}),
            layouts=layouts_from_wire(packed["layouts"]) if "layouts" in packed else NO_LAYOUTS,
            shared_column_ids=PersistentMap({int(one): dict(ids) for one, ids in packed.get("column_ids", ())}),
            version=int(packed["version"]),
            next_table_id=int(packed["next_table_id"]),
            types=PersistentMap(types),
            sequences=PersistentMap({one.name: one for one in sequences}),
            views=PersistentMap({view.name: view for view in views}),
            comments=PersistentMap({CommentKey(*map(str, key)): str(text) for *key, text in packed["comments"]}),
            access=access_from_wire(packed["access"]) if "access" in packed else INITIAL_ACCESS,
            schemas=frozenset(map(str, packed.get("schemas", (PUBLIC_SCHEMA,)))),
            databases=PersistentMap((name, dict(of)) for name, of in dict(packed.get("databases", {"": {}})).items()),
        )
        return _with_references(made, packed["references"]) if "references" in packed else made
    except (AttributeError, LookupError, TypeError, ValueError, ProgrammingError) as problem:
        raise ProtocolError(f"malformed dictionary data: {problem}") from problem


def _with_references(dictionary: Dictionary, packed: Any) -> Dictionary:
    """The dictionary with its stored references, so that no node has to parse its definitions to apply a delta."""
    parts = ("types", "tables", "indexes", "views", *_CODE, *OPTIONAL_PARTS)
    references: dict[Entry, tuple[Term, ...]] = {(part, key): () for part in parts for key in getattr(dictionary, part)}
    return dictionary.indexed(references | {(part, key): tuple(map(tuple, terms)) for part, key, terms in packed})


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
