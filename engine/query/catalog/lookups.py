"""Implements the system information functions that look up objects by name or OID."""

from collections.abc import Callable, Mapping
from functools import partial, partialmethod
from itertools import chain
from typing import Any, Final

from exdbsql.engine.query.catalog import definitions, oids, publications, roles, sizes, triggers, types
from exdbsql.engine.query.catalog.definitions import exclusion_definition, exclusions
from exdbsql.engine.query.catalog.object_descriptions import described_relation, descriptions_in
from exdbsql.engine.query.catalog.partition_functions import PartitionLookups
from exdbsql.engine.query.catalog.procedures import Procedure, Procedures
from exdbsql.engine.query.catalog.relations import descriptions, relation_columns
from exdbsql.engine.query.catalog.row_functions import named_rows
from exdbsql.engine.query.catalog.schema_objects import ObjectFunctions
from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.txn.system.large_objects import LargeObjects
from exdbsql.schema.catalogs.declarations import (
    relations_in,
    stored_system_relation,
    system_row_types,
)
from exdbsql.schema.errors import ProgrammingError, invalid_argument
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.entries.oids import FIRST_USER_OID, RESERVED_DATABASES
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.publications import publication_name
from exdbsql.schema.model.objects.row_types import system_columns
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.model.published import find_publication, is_publishable
from exdbsql.schema.model.row_security import is_restricted
from exdbsql.schema.types.standard_domains import STANDARD_DOMAIN_NAMES
from exdbsql.schema.values.array import Array

_METHODS_WITH: Final = {
    "can_order": ("btree",),
    "can_unique": ("btree",),
    "can_multi_col": ("btree", "gist", "gin", "brin"),
    "can_include": ("btree", "gist", "spgist"),
    "can_exclude": ("btree", "hash", "gist", "spgist"),
}


class Lookups(PartitionLookups, ObjectFunctions):
    """The functions for one dictionary and search path. Most methods have the names of their SQL functions."""

    def __init__(self, source: CatalogSource) -> None:
        super().__init__(source)
        self._shown: dict[str, Mapping[int, str]] = {}
        self._visible_relations: dict[int, bool] = {}

    def _of_routine[T](self, oid: int, describe: Callable[[Procedure], T]) -> T | None:
        found = self._procedures.find(oid)
        return None if found is None else describe(found)

    def _index(self, relation: int | str) -> IndexDef | None:
        name = self.relation(relation)
        return self._source.about(self._source.oid_of.relation(name)).indexes.get(name)

    def column_names(self, name: str) -> list[str]:
        """The columns of the relation with a stored name."""
        system, source = stored_system_relation(name), self._source.about(self._source.oid_of.relation(name))
        return [one.name for one in (system_columns(system) if system else relation_columns(source, name))]

    def format_type(self, oid: int | None, modifier: int | None) -> str | None:
        """A type as DDL writes it."""
        return types.format_type(self._source, oid, modifier)

    def oidvectortypes(self, type_oids: Array) -> str:
        """The names of types, separated by commas."""
        return ", ".join(self.format_type(oid, None) or "-" for oid in type_oids.flat())

    def pg_get_expr(self, text: str, relation: int, pretty: bool = False) -> str:
        """An expression from a catalog column."""
        if text == "DEFAULT" or text.startswith("FOR VALUES "):
            return self.shown_bound(text, relation)
        return self._source.expression_sql(text, self._source.dictionary.tables.get(self.relation(relation)), pretty)

    def pg_get_indexdef(self, oid: int, column: int = 0, pretty: bool = False) -> str | None:
        """The definition of an index or of one of its columns."""
        index = self._index(oid)
        if index is None:
            return None
        if not column:
            return definitions.index_sql(self._source, index, pretty)
        parts = [definitions.index_part_sql(self._source, index, part, pretty) for part in index.columns]
        parts += map(quote_name, index.include)
        return parts[column - 1] if 0 < column <= len(parts) else ""

    def pg_get_constraintdef(self, oid: int, pretty: bool = False) -> str | None:
        """The definition of a constraint."""
        source = self._source.about(oid)
        found = source.once(_constraints).get(oid)
        if found is not None:
            return definitions.constraint_sql(self._source, *found, pretty)
        for own, index, _ in exclusions(source):
            if own == oid:
                return exclusion_definition(self._source, index, pretty)
        for one in source.triggers:
            if one.is_constraint and oid == self._source.oid_of.constraint(one.relation, one.name):
                return "TRIGGER" + " DEFERRABLE" * one.is_deferrable + " INITIALLY DEFERRED" * one.is_initially_deferred
        return None

    def pg_get_triggerdef(self, oid: int, pretty: bool = False) -> str | None:
        """The definition of a trigger."""
        found = self._source.about(oid).once(_triggers).get(oid)
        return None if found is None else triggers.trigger_sql(self._source, self._procedures, found, pretty)

    def pg_get_functiondef(self, oid: int) -> str | None:
        """The definition of a function or procedure."""
        return self._of_routine(oid, self._procedures.definition_sql)

    def pg_get_function_arguments(self, oid: int) -> str | None:
        """The arguments of a routine, with their defaults."""
        return self._of_routine(oid, self._procedures.arguments_sql)

    def pg_get_function_identity_arguments(self, oid: int) -> str | None:
        """The arguments of a routine, without their defaults."""
        return self._of_routine(oid, partial(self._procedures.arguments_sql, defaults=False))

    def pg_get_function_arg_default(self, oid: int, number: int) -> str | None:
        """The default of an argument. Output arguments count too."""
        arguments = self._of_routine(oid, lambda one: one.routine.arguments) or ()
        return self._procedures.default_sql(arguments[number - 1]) if 0 < number <= len(arguments) else None

    def pg_get_function_result(self, oid: int) -> str | None:
        """The result type of a function."""
        return self._of_routine(oid, self._procedures.result_sql)

    def pg_get_function_sqlbody(self, oid: int) -> str | None:
        """The RETURN or BEGIN ATOMIC of a routine."""
        return self._of_routine(oid, self._procedures.body_sql)

    def pg_function_is_visible(self, oid: int) -> bool | None:
        """Whether the search path finds a routine."""
        return self._of_routine(oid, lambda one: one in self._procedures.named((one.name,)))

    def routine_key(self, routine: int | str) -> ObjectKey | None:
        """The key of the privileges of the routine with an OID or a signature."""
        found = self._procedures.find(self.oid("regprocedure", routine) if isinstance(routine, str) else routine)
        return None if found is None else self._procedures.acl_key(found)

    def pg_relation_is_updatable(self, relation: int | str, with_triggers: bool) -> int:
        """The changes that a relation accepts, as a bit mask."""
        changes = self._source.accepted_changes(self.relation(relation), with_triggers=with_triggers)
        return sum({"UPDATE": 4, "INSERT": 8, "DELETE": 16}[one] for one in changes)

    def pg_column_is_updatable(self, relation: int | str, column: int, with_triggers: bool) -> bool:
        """Whether UPDATE can assign a column. As in the SQL standard, its relation must accept DELETE too."""
        changes = self._source.accepted_changes(self.relation(relation), column, with_triggers=with_triggers)
        return column > 0 and changes >= {"UPDATE", "DELETE"}

    def pg_get_viewdef(self, view: int | str, pretty: int = False) -> str | None:
        """The query of a view, on one line."""
        name = self.relation(view)
        return self._source.query_sql(name) if name in self._source.only([name]).queries else None

    def pg_get_ruledef(self, oid: int, pretty: bool = False) -> str | None:
        """The rule of a view."""
        for name in self._source.about(oid).queries:
            if self._source.oid_of.rule(name) == oid:
                view = self.names.shown(name) if pretty else self.names.qualified(name)
                return f'CREATE RULE "_RETURN" AS\n    ON SELECT TO {view} DO INSTEAD {self._source.query_sql(name)}'
        return None

    def pg_describe_object(self, catalog: int, oid: int, part: int) -> str | None:
        """The kind and name of an object. `part` is the number of a column, or 0."""
        name = self.name("regclass", catalog)
        if not (catalog or oid):
            return None
        if name == "pg_class":
            source = self._source if oid >= FIRST_USER_OID else self._source.system("")
            return described_relation(source, self.name, oid, part)
        if name == "pg_proc":
            return self._of_routine(oid, lambda one: f"function {self._procedures.signature(one)}")
        if name == "pg_type":
            return (shown := types.type_name(self._source, oid)) and f"type {shown}"
        if name not in self._shown:
            self._shown[name] = descriptions_in(self._source, name, self.name)
        return self._shown[name].get(oid)

    def obj_description(self, transaction: Any, oid: int, catalog: str | None = None) -> str | None:
        """The comment on an object."""
        if catalog == "pg_largeobject":
            one = LargeObjects(transaction).find(oid)
            return None if one is None else one.comment or None
        catalogs = [catalog] if catalog else [one for one in oids.CATALOGS if one != "pg_database"]
        found = self._source.about(oid).once(descriptions)
        return next(filter(None, (found.get((oids.CATALOGS.get(one, 0), oid, 0)) for one in catalogs)), None)

    shobj_description = obj_description

    def col_description(self, relation: int, number: int) -> str | None:
        """The comment on a column."""
        return self._source.about(relation).once(descriptions).get((oids.CATALOGS["pg_class"], relation, number))

    def pg_get_serial_sequence(self, table: str, column: str) -> str | None:
        """The sequence that a column owns."""
        owner = self.relation(table), column
        return next(
            (
                self.names.qualified(s.name)
                for s in self._source.dictionary.sequences_of(owner[0])
                if s.owned_by == owner
            ),
            None,
        )

    def pg_table_is_visible(self, oid: int) -> bool | None:
        """Whether the search path finds a relation."""
        if oid not in self._visible_relations and (name := self.relation(oid)):
            self._visible_relations[oid] = self.names.is_visible(name)
        return self._visible_relations.get(oid)

    def pg_type_is_visible(self, oid: int) -> bool | None:
        """Whether the search path finds a type."""
        if oid in STANDARD_DOMAIN_NAMES:
            return False
        if (system := system_row_types().get(oid)) is not None:
            return self.names.is_visible(self.names.stored(system))
        source = self._source.about(oid)
        own = (self.names.is_visible(name) for name in source.types if oid in self._source.oid_of.user_types(name))
        relations = (*source.tables, *source.views)
        of_rows = (self.names.is_visible_type(name) for name in relations if oid in self._source.oid_of.row_types(name))
        registered = (
            folder is None or not self.names.qualifier(folder, t.name)
            for t, folder in source.registered_types.items()
            if oid and oid in (t.oid, t.array_oid)
        )
        return next(chain(own, of_rows, registered), None)

    def _is_visible(self, catalog: str, column: str, oid: int) -> bool | None:
        """Only the system and extensions create these objects, so none hides another."""
        return self._source.once(_in_path, catalog, column).get(oid)

    pg_conversion_is_visible = partialmethod(_is_visible, "pg_conversion", "connamespace")
    pg_opclass_is_visible = partialmethod(_is_visible, "pg_opclass", "opcnamespace")
    pg_opfamily_is_visible = partialmethod(_is_visible, "pg_opfamily", "opfnamespace")
    pg_ts_config_is_visible = partialmethod(_is_visible, "pg_ts_config", "cfgnamespace")
    pg_ts_dict_is_visible = partialmethod(_is_visible, "pg_ts_dict", "dictnamespace")
    pg_ts_parser_is_visible = partialmethod(_is_visible, "pg_ts_parser", "prsnamespace")
    pg_ts_template_is_visible = partialmethod(_is_visible, "pg_ts_template", "tmplnamespace")

    def pg_my_temp_schema(self) -> int:
        """The OID of the temporary schema, or 0."""
        return self._source.namespaces.get("pg_temp", 0)

    def pg_index_column_has_property(self, index: int | str, number: int, name: str) -> bool | None:
        """A property of an index column, such as ``desc``."""
        found = self._index(index)
        return None if found is None else _index_column_property(found, number, name.lower())

    def pg_index_has_property(self, index: int | str, name: str) -> bool | None:
        """A property of an index, such as ``backward_scan``."""
        return _index_property(found, name.lower()) if (found := self._index(index)) else None

    def pg_indexam_has_property(self, method: int, name: str) -> bool | None:
        """A property of an index method, such as ``can_order``."""
        methods = {one["oid"]: one["amname"] for one in named_rows("pg_am", self._source) if one["amtype"] == "i"}
        return _method_property(methods[method], name.lower()) if method in methods else None

    def pg_relation_is_publishable(self, relation: int | str) -> bool | None:
        """Whether a publication can have a relation."""
        table = self._source.dictionary.tables.get(name := self.relation(relation))
        return table is not None and is_publishable(table) if name else None

    def pg_get_publication_tables(self, name: str) -> list[tuple[object, ...]]:
        """The OID, the column list and the row filter of each table that a publication sends."""
        source = self._source.whole
        found = find_publication(source.dictionary, publication_name(source.names.path.database, name))
        members = publications.tables_of(source, found)
        return [
            (source.oid_of.relation(one.name), publications.column_numbers(source, one), one.where) for one in members
        ]

    def row_security_active(self, relation: int | str) -> bool:
        """Whether the policies of a table apply to the current role."""
        return is_restricted(self._source.dictionary, self.relation(relation), self._source.role)

    def pg_table_size(self, transaction: Any, relation: int | str) -> int | None:
        """The estimated memory of a table's rows or of an index on this node, in bytes."""
        name = self.relation(relation)
        if (index := self._index(relation)) is not None:
            return sizes.index_bytes(transaction, index.table, name)
        if name in self._source.dictionary.tables:
            return sizes.table_bytes(transaction, name)
        return 0 if name else None

    def pg_relation_size(self, transaction: Any, relation: int | str, fork: str = "main") -> int | None:
        """Like `pg_table_size`. A relation has only its main fork."""
        if fork not in ("main", "fsm", "vm", "init"):
            raise invalid_argument(f'invalid fork name "{fork}"')
        size = self.pg_table_size(transaction, relation)
        return size if size is None or fork == "main" else 0

    def pg_indexes_size(self, transaction: Any, relation: int | str) -> int | None:
        """The estimated memory of a table's indexes."""
        name = self.relation(relation)
        return sizes.index_bytes(transaction, name) if name in self._source.dictionary.tables else 0 if name else None

    def pg_total_relation_size(self, transaction: Any, relation: int | str) -> int | None:
        """The estimated memory of a table with its indexes."""
        size = self.pg_table_size(transaction, relation)
        return None if size is None else size + (self.pg_indexes_size(transaction, relation) or 0)

    def pg_database_size(self, transaction: Any, database: int | str) -> int:
        """The sum of `pg_total_relation_size` over a database."""
        known = self._source.dictionary
        for name in known.database_names():
            if database in (
                self._source.oid_of.database(name),
                name or self.names.path.default_database or transaction.database_name,
            ):
                tables = [table for table in known.tables if split_name(table)[0] == name]
                return sum(size(transaction, t) or 0 for t in tables for size in (sizes.table_bytes, sizes.index_bytes))
        if any(database in (name, RESERVED_DATABASES[name]) for name in known.aliases):
            return 0
        raise ProgrammingError(f'database "{database}" does not exist', sqlstate="3D000")

    def acldefault(self, kind: str, owner: int) -> Array:
        """The built-in privileges on a kind of object."""
        return roles.default_acl(self._source.access, kind, owner)


def _constraints(source: CatalogSource) -> dict[int, tuple[Table, definitions.Constraint]]:
    found = *definitions.constraints(source), *definitions.domain_constraints(source)
    return {oid: (table, one) for oid, table, one in found}


def _in_path(source: CatalogSource, catalog: str, column: str) -> dict[int, bool]:
    searched = set(map(source.namespace_oid, ("pg_catalog", *source.names.searched)))
    rows = () if relations_in("pg_catalog")[catalog].empty else named_rows(catalog, source)
    return {one["oid"]: one[column] in searched for one in rows}


def _triggers(source: CatalogSource) -> dict[int, triggers.ListedTrigger]:
    return {one.oid: one for one in triggers.all_triggers(source, Procedures(source))}


def _method_property(method: str, name: str) -> bool | None:
    """A property of an access method (PostgreSQL's manual, 9.26). None if there is no such property."""
    return method in _METHODS_WITH[name] if name in _METHODS_WITH else None


def _index_property(index: IndexDef, name: str) -> bool | None:
    """A property of an index. None if there is no such property."""
    backward = index.method in ("btree", "hash")
    return {"clusterable": False, "index_scan": True, "bitmap_scan": False, "backward_scan": backward}.get(name)


def _index_column_property(index: IndexDef, number: int, name: str) -> bool | None:
    """A property of the column with that number. None if either does not exist, or if the property does not apply."""
    if not 0 < number <= len(index.columns) + len(index.include):
        return None
    common = {"distance_orderable": False, "returnable": True}
    if number > len(index.columns):
        return (common | {"orderable": False}).get(name)
    part = index.columns[number - 1]
    nulls_first = part.descending != part.nulls_swapped
    order = {
        "asc": not part.descending,
        "desc": part.descending,
        "nulls_first": nulls_first,
        "nulls_last": not nulls_first,
    }
    found = (common | order | dict.fromkeys(("orderable", "search_array", "search_nulls"), True)).get(name)
    return index.method in ("hnsw", "ivfflat") if name == "distance_orderable" else found and index.method == "btree"
