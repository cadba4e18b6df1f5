"""`CatalogSource`, from which the system relations are computed."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Mapping
from functools import cached_property
from typing import Any, Final

from exdbsql.engine.query.catalog.directory import Trait, directory_of
from exdbsql.engine.query.functions.registry import REGISTRY, Entries
from exdbsql.schema.bound.edges import referenced_key
from exdbsql.schema.extensions.manifests import Manifest, manifests
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA, bare_name, is_temporary_name, split_name
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.extensions import Extension
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Column, ForeignKey, IndexDef, Sequence, Table, View
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.pseudo_types import parse_routine_type
from exdbsql.schema.types.registry import TYPES, TypeDefinition
from exdbsql.schema.types.sql_types import (
    SqlType,
)
from exdbsql.schema.values.array import Array

Row = tuple[Any, ...] | dict[str, Any]
"""All values in order, or some by name. A callable value is applied to the transaction at run time."""
Rows = Iterable[Row]
_FEW_PARTS: Final = 100


class CatalogSource(ABC):
    """The objects of one database, or some of them, by stored name. The binder implements the abstract methods.

    Attributes:
        whole: the source of all objects.
        role: the role that reads the rows.
        scope: the stored names of the objects that it lists, or None for all.
        key: with a scope, the OID or name of the built-in types and routines that it lists.
    """

    def __init__(self, names: Names) -> None:
        self.names = names
        self.dictionary = names.dictionary
        self.access = names.dictionary.access
        self.oid_of = names.dictionary.oid_of
        self.whole = self
        self.role = names.path.user
        self.scope: frozenset[str] | None = None
        self.key: object = None
        self._routine_types: dict[str, SqlType] = {}
        self._namespace_oids: dict[str, int] = {}
        self._parts: dict[tuple[frozenset[str], object], CatalogSource] = {}
        self._results: dict[object, Any] = {}

    @cached_property
    def _directory(self) -> Mapping[object, Iterable[str]]:
        return directory_of(self.dictionary)

    def owners(self, key: object) -> list[str]:
        """The stored names of at least the objects that an OID, a name or a `Trait` belongs to."""
        return list(self.whole._directory.get(key, ()))

    def about(self, key: object) -> CatalogSource:
        """A source that lists at least the objects that an OID, a name or a `Trait` belongs to."""
        owners = self.owners(key)
        return self.only(owners, None if owners and isinstance(key, int) else key)

    def only(self, names: Iterable[str], key: object = None) -> CatalogSource:
        """A source that lists at least these objects. After many of them, the whole source is cheaper."""
        whole, scope = self.whole, frozenset(names)
        if (scope, key) not in whole._parts and len(whole._parts) > _FEW_PARTS + len(self.dictionary.tables) // 4:
            return whole
        return self.exactly(scope, key)

    def exactly(self, scope: frozenset[str], key: object = None) -> CatalogSource:
        """The source with this `scope` and `key`."""
        whole = self.whole
        part = whole._parts.get((scope, key))
        if part is None:
            part = type(self)(self.names)
            part.whole, part.scope, part.key, part.role = whole, scope, key, whole.role
            whole._parts[scope, key] = part
        return part

    def read_by(self, role: str) -> CatalogSource:
        """The whole source for the current role, which can differ from the one that planned the statement."""
        return self if role == self.role else self.once(CatalogSource._with_role, role)

    def _with_role(self, role: str) -> CatalogSource:
        made = type(self)(self.names)
        made.role = role
        return made

    def once[T](self, compute: Callable[..., T], *arguments: Hashable) -> T:
        """The result of a function of this source and of further arguments, which is computed only once."""
        if (call := (compute, arguments)) not in self._results:
            self._results[call] = compute(self, *arguments)
        result: T = self._results[call]
        return result

    def listed[T](self, objects: Mapping[str, T]) -> dict[str, T]:
        """The entries of a part of the dictionary that this source lists, in the order of their names."""
        names = objects if self.scope is None else filter(objects.__contains__, self.scope)
        return {name: objects[name] for name in sorted(names) if self.names.in_database(name)}

    @cached_property
    def tables(self) -> dict[str, Table]:
        """The tables and materialized views."""
        return self.listed(self.dictionary.tables)

    @cached_property
    def views(self) -> dict[str, View]:
        """The views."""
        return self.listed(self.dictionary.views)

    @cached_property
    def sequences(self) -> dict[str, Sequence]:
        """The sequences."""
        return self.listed(self.dictionary.sequences)

    @cached_property
    def types(self) -> dict[str, SqlType]:
        """The user-defined types."""
        return self.listed(self.dictionary.types)

    @cached_property
    def domains(self) -> dict[str, Domain]:
        """The domains."""
        return {name: t for name, t in self.types.items() if isinstance(t, Domain)}

    @cached_property
    def composites(self) -> dict[str, Composite]:
        """The composite types."""
        return {name: t for name, t in self.types.items() if isinstance(t, Composite)}

    @abstractmethod
    def system(self, database: str = "") -> CatalogSource:
        """The source of the system relations themselves. Only ``information_schema`` needs the database's name."""

    @abstractmethod
    def accepted_changes(self, name: str, column: int | None = None, *, with_triggers: bool = False) -> frozenset[str]:
        """Which of INSERT, UPDATE and DELETE a relation accepts, for the column with a number or for any."""

    @abstractmethod
    def view_columns(self, name: str) -> tuple[Column, ...]:
        """The columns of a view."""

    @abstractmethod
    def column_origins(self, name: str) -> list[tuple[str, tuple[int, int]]]:
        """The columns of any kind of view, each with the OID and number of the column that it repeats, or zeros."""

    @abstractmethod
    def expression_sql(self, text: str, table: Table | None, pretty: bool = False) -> str:
        """A stored expression as PostgreSQL prints it."""

    @abstractmethod
    def expression_type(self, text: str, table: Table) -> SqlType:
        """The type of a stored expression."""

    @abstractmethod
    def query_sql(self, name: str) -> str:
        """The query of a view or materialized view, with a semicolon."""

    @abstractmethod
    def value_sql(self, text: str, target: SqlType) -> str:
        """Like `expression_sql`, for a value that is assigned to a type."""

    @abstractmethod
    def condition_sql(self, text: str, relation: str, pretty: bool = False) -> str:
        """Like `expression_sql`, for the WHEN of a trigger."""

    @abstractmethod
    def body_sql(self, routine: Routine) -> str:
        """The RETURN or BEGIN ATOMIC of a routine."""

    def routine_type(self, text: str) -> SqlType:
        """A type in the definition of a routine."""
        if text not in self._routine_types:
            self._routine_types[text] = parse_routine_type(text, Names(self.dictionary, STORED_PATH).types)
        return self._routine_types[text]

    @cached_property
    def routines(self) -> list[Routine]:
        """The user-defined routines."""
        return [one for group in self.listed(self.dictionary.routines).values() for one in group if not one.operation]

    @cached_property
    def operators(self) -> list[Routine]:
        """The user-defined operators."""
        return [one for group in self.listed(self.dictionary.routines).values() for one in group if one.operation]

    @cached_property
    def extensions(self) -> list[Extension]:
        """The installed extensions."""
        return list(self.whole.listed(self.dictionary.extensions).values())

    @cached_property
    def folders(self) -> dict[Manifest | None, str]:
        """The schema of each folder that the database has. None stands for the core."""
        built_in = dict.fromkeys((None, *(one for one in manifests() if one.version is None)), "pg_catalog")
        return built_in | {one.manifest: bare_name(one.schema) for one in self.extensions}

    @cached_property
    def registered_types(self) -> dict[TypeDefinition, Manifest | None]:
        """The types of `folders`, each with its folder."""
        if self.scope is None:
            return {t: folder for folder in self.folders for t in TYPES.of(folder)}
        known = () if self.key is None else self.whole.registered_types.items()
        return {t: folder for t, folder in known if self.key in (t.oid, t.array_oid, t.short_name, f"_{t.short_name}")}

    @cached_property
    def entries(self) -> list[tuple[str, Entries]]:
        """The functions, operators and casts of `folders`, with their schemas."""
        return [(schema, REGISTRY.of(folder) if folder else REGISTRY) for folder, schema in self.folders.items()]

    @cached_property
    def triggers(self) -> list[Trigger]:
        """The triggers, ordered by relation and name."""
        return [one for triggers in self.listed(self.dictionary.triggers).values() for one in triggers]

    def columns(self, name: str) -> tuple[Column, ...]:
        """The columns of a table, view or composite type."""
        if (table := self.dictionary.tables.get(name)) is not None:
            return table.columns
        if isinstance(made := self.dictionary.types.get(name), Composite):
            return tuple(Column(m.name, m.type, domain=m.domain, collation=m.collation) for m in made.members)
        return self.whole.view_columns(name)

    @cached_property
    def queries(self) -> dict[str, str]:
        """The stored queries of views and materialized views."""
        found = {name: table.query for name, table in self.tables.items() if table.query is not None}
        return found | {name: view.query for name, view in self.views.items()}

    @cached_property
    def table_indexes(self) -> dict[str, list[IndexDef]]:
        """The indexes of each table, those of its keys first."""
        return {name: self._indexes_of(table) for name, table in self.tables.items()}

    def _indexes_of(self, table: Table) -> list[IndexDef]:
        return [key.as_index(table.name) for key in table.unique_keys] + self.dictionary.indexes_of(table.name)

    @cached_property
    def indexes(self) -> dict[str, IndexDef]:
        """All indexes, including those of keys."""
        return {index.name: index for indexes in self.table_indexes.values() for index in indexes}

    @cached_property
    def relations(self) -> dict[int, str]:
        """The stored names of all relations, by OID."""
        names = (*self.tables, *self.views, *self.sequences, *self.indexes, *self.composites)
        return {self.oid_of.relation(name): name for name in names}

    @cached_property
    def namespaces(self) -> dict[str, int]:
        """The OIDs of all schemas, by name."""
        some = self.about(Trait.TEMPORARY)
        temporary = any(map(is_temporary_name, (*some.tables, *some.views, *some.sequences)))
        temporary |= any(one.is_temporary for one in some.routines)
        names = ["pg_catalog", *self.names.schemas, "information_schema", *[TEMPORARY_SCHEMA] * temporary]
        return {name: self.namespace_oid(name) for name in names}

    @cached_property
    def triggered_relations(self) -> set[str]:
        """The relations that have a trigger or are at either end of a foreign key."""
        terms = self.dictionary.structure.entries
        linked = {name for name, table in self.tables.items() if table.foreign_keys or ("parent", name) in terms}
        return linked | {one.relation for one in self.triggers}

    def referenced_index(self, table: str, key: ForeignKey) -> IndexDef | None:
        """The unique index that a foreign key refers to."""
        name = referenced_key(self.dictionary, table, key)
        return next((one for one in self._indexes_of(self.dictionary.tables[key.parent]) if one.name == name), None)

    def schema(self, stored: str) -> str:
        """The name of an object's schema."""
        return split_name(stored)[1]

    def namespace(self, stored: str) -> int:
        """The OID of an object's schema."""
        return self.namespace_oid(self.schema(stored))

    def namespace_oid(self, name: str) -> int:
        """The OID of a schema, given its own name."""
        if name not in self._namespace_oids:
            self._namespace_oids[name] = self.oid_of.schema(self.names.path.database, name)
        return self._namespace_oids[name]

    def database_name(self, stored: str) -> object:
        """A database's name as the value of a row."""
        return stored or self.names.path.default_database or (lambda transaction: transaction.database_name)

    @cached_property
    def database(self) -> object:
        """The `database_name` of the current database."""
        return self.database_name(self.names.path.database)

    def full_name(self, stored: str, member: str | None = None) -> tuple[object, str, str]:
        """The database, schema and name of an object, or of its constraint `member`."""
        return self.database, self.schema(stored), bare_name(member or stored)


def row(**values: Any) -> dict[str, Any]:
    """A row with the given columns."""
    return values


def array(values: Iterable[Any]) -> Array:
    """A one-dimensional array."""
    return Array.of_scalars(tuple(values))
