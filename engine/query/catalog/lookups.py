"""Implements the system information functions that look up objects by name or OID."""

import re
from collections.abc import Callable, Mapping
from functools import cached_property, partial
from itertools import chain
from typing import Any, TypeVar

from exdbsql.engine.query.catalog import (
    definitions,
    index_properties,
    oids,
    roles,
    sizes,
    triggers,
    types,
)
from exdbsql.engine.query.catalog.exclusions import exclusion_definition, exclusions
from exdbsql.engine.query.catalog.object_descriptions import descriptions_in
from exdbsql.engine.query.catalog.procedures import Procedure, Procedures
from exdbsql.engine.query.catalog.relations import descriptions
from exdbsql.engine.query.catalog.source import CatalogSource, array
from exdbsql.schema import sqlstate
from exdbsql.schema.base.identifiers import array_type_name, quote_name
from exdbsql.schema.base.stored_names import bare_name, split_name
from exdbsql.schema.catalogs.declarations import (
    system_relations,
    system_row_types,
)
from exdbsql.schema.errors import DatabaseError, DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.model.oids import FIRST_USER_OID
from exdbsql.schema.model.references import is_oid_text
from exdbsql.schema.model.search_path import missing_schema, split_identifiers
from exdbsql.schema.model.table import IndexDef, Table
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.type_names import names_folder_type, parse_declared_type, unreserved_folder
from exdbsql.schema.values.array import Array

_T = TypeVar("_T")


class Lookups:
    """The functions for one dictionary and search path. Most methods have the names of their SQL functions."""

    def __init__(self, source: CatalogSource) -> None:
        self._source = source
        self._names = source.names
        self._shown: dict[str, Mapping[int, str]] = {}

    def oid(self, kind: str, text: str) -> int:
        """Read a value of an object identifier type such as regclass."""
        if is_oid_text(text):
            return int(text.replace("-", "0"))
        parts = split_identifiers(text)
        if kind == "regtype":
            return self._type_oid(text)
        if kind in ("regproc", "regprocedure"):
            return self._routine_oid(text, kind == "regprocedure")
        if kind == "regrole":
            return self._source.access.role(parts[-1]).id
        if kind == "regnamespace":
            if parts[-1] not in self._source.namespaces:
                raise missing_schema(parts[-1])
            return self._source.namespaces[parts[-1]]
        if not self.relation(oid := self._source.oid_of.relation(self._names.relation(parts))):
            raise ProgrammingError(f'relation "{".".join(parts)}" does not exist', sqlstate=sqlstate.UNDEFINED_TABLE)
        return oid

    def _type_oid(self, text: str) -> int:
        element = re.sub(r"(\s*\[\d*\])+\s*$", "", text)
        found = self._named_type(element)
        if found is not None and found[element != text]:
            return found[element != text]
        return self._source.oid_of.type(parse_declared_type(text, self._names.types))

    def _named_type(self, text: str) -> tuple[int, int] | None:
        """The OIDs of the type with a ``pg_type.typname``, and of its array type."""
        *schema, name = split_identifiers(text)
        if text.strip().lower() == "char":  # Without quotes, this keyword means character(1).
            return None
        known = self._source.dictionary
        elements = (name[1:], *map(bare_name, self._source.owners(name))) if name.startswith("_") else ()
        for own, is_array in ((name, False), *((one, True) for one in elements if array_type_name(one) == name)):
            pair = None
            is_registered = schema in ([], ["pg_catalog"])
            if unreserved_folder(own):
                is_registered = names_folder_type((*schema, own), self._names.types)
            if is_registered and (built_in := TYPES.by_short_name.get(own)) is not None:
                pair = built_in.oid, built_in.array_oid
            elif schema != ["pg_catalog"] and "(" not in text.rpartition('"')[2]:
                if (stored := self._names.type((*schema, own))) in known.types:
                    pair = self._source.oid_of.user_types(stored)
                elif (stored := self._names.relation((*schema, own))) in known.tables or stored in known.views:
                    pair = self._source.oid_of.row_types(stored)
            if pair is not None:
                return (pair[1], 0) if is_array else pair
        return None

    def _routine_oid(self, text: str, has_arguments: bool) -> int:
        written = re.split(r'\((?=(?:[^"]*"[^"]*")*[^"]*$)', text, maxsplit=1)[0]  # A quoted name may contain "(".
        arguments = text[len(written) + 1 :].strip()
        if has_arguments and not arguments.endswith(")"):
            message = f'expected an argument list in "{text}"'
            raise DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION)
        parts = split_identifiers(written if has_arguments else text)
        if len(parts) > 1 and not self._names.has_schema(parts[-2]):
            raise missing_schema(parts[-2])
        written_types = re.findall(r'(?:"[^"]*"|\([^)]*\)|[^,(])+', arguments[:-1].strip()) if has_arguments else ()
        wanted, known = [self._type_oid(one.strip()) for one in written_types], self._procedures
        found = [one.oid for one in known.named(parts) if not has_arguments or wanted == known.input_oids(one)]
        if not found:
            raise ProgrammingError(f'function "{text}" does not exist', sqlstate=sqlstate.UNDEFINED_FUNCTION)
        if len(found) > 1:
            raise ProgrammingError(f'more than one function named "{text}"', sqlstate="42725")
        return found[0]

    def optional_oid(self, kind: str, text: str) -> int | None:
        """Like `oid`, but None for an unknown name."""
        try:
            return self.oid(kind, text)
        except DatabaseError as error:
            if kind == "regclass" and isinstance(error, NotSupportedError):
                raise
            return None

    def name(self, kind: str, oid: int) -> str:
        """Print a value of an object identifier type."""
        if kind in ("regproc", "regprocedure"):
            show = self._procedures.short_name if kind == "regproc" else self._procedures.signature
            return self._of_routine(oid, show) or str(oid or "-")
        if kind == "regtype":
            return types.type_name(self._source, oid) or str(oid or "-")
        if kind == "regclass" and (stored := self.relation(oid)):
            return self._names.shown(stored)
        if kind not in self._shown:
            self._shown[kind] = self._all_names(kind)
        return self._shown[kind].get(oid) or str(oid or "-")

    def _all_names(self, kind: str) -> Mapping[int, str]:
        if kind == "regrole":
            return {role.id: quote_name(name) for name, role in self._source.access.roles.items()}
        if kind == "regnamespace":
            return {oid: quote_name(name) for name, oid in self._source.namespaces.items()}
        return {}

    @cached_property
    def _procedures(self) -> Procedures:
        return Procedures(self._source)

    def _of_routine(self, oid: int, describe: Callable[[Procedure], _T]) -> _T | None:
        found = self._procedures.find(oid)
        return None if found is None else describe(found)

    def relation(self, relation: int | str) -> str:
        """The stored name of the relation with an OID or a name. It is empty for an unknown OID."""
        oid = self.oid("regclass", relation) if isinstance(relation, str) else relation
        if oid < FIRST_USER_OID and (system := system_relations().get(oid)) is not None:
            return self._names.stored(system)
        return self._source.about(oid).relations.get(oid, "")

    def _index(self, relation: int | str) -> IndexDef | None:
        name = self.relation(relation)
        return self._source.about(self._source.oid_of.relation(name)).indexes.get(name)

    def format_type(self, oid: int | None, modifier: int | None) -> str | None:
        """A type as DDL writes it."""
        return types.format_type(self._source, oid, modifier)

    def oidvectortypes(self, type_oids: Array) -> str:
        """The names of types, separated by commas."""
        return ", ".join(self.format_type(oid, None) or "-" for oid in type_oids.flat())

    def pg_get_expr(self, text: str, relation: int, pretty: bool = False) -> str:
        """An expression from a catalog column."""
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

    def routine(self, routine: int | str) -> Procedure | None:
        """The routine with an OID or a signature."""
        return self._procedures.find(self.oid("regprocedure", routine) if isinstance(routine, str) else routine)

    def pg_get_viewdef(self, view: int | str, pretty: int = False) -> str | None:
        """The query of a view, on one line."""
        name = self.relation(view)
        return self._source.query_sql(name) if name in self._source.only([name]).queries else None

    def pg_describe_object(self, catalog: int, oid: int, part: int) -> str | None:
        """The kind and name of an object. Only the kinds that an extension has are supported, and they have no parts."""
        name = self.name("regclass", catalog)
        if name == "pg_proc":
            return self._of_routine(oid, lambda one: f"function {self._procedures.signature(one)}")
        if name == "pg_type":
            return (shown := types.type_name(self._source, oid)) and f"type {shown}"
        if name not in self._shown:
            self._shown[name] = descriptions_in(self._source, name, partial(self.name, "regtype"))
        return self._shown[name].get(oid)

    def obj_description(self, oid: int, catalog: str | None = None) -> str | None:
        """The comment on an object."""
        catalogs = (
            [catalog] if catalog else ["pg_class", "pg_type", "pg_constraint", "pg_namespace", "pg_proc", "pg_trigger"]
        )
        found = self._source.about(oid).once(descriptions)
        return next(filter(None, (found.get((oid, one, 0)) for one in catalogs)), None)

    shobj_description = obj_description

    def col_description(self, relation: int, number: int) -> str | None:
        """The comment on a column."""
        return self._source.about(relation).once(descriptions).get((relation, "pg_class", number))

    def pg_get_serial_sequence(self, table: str, column: str) -> str | None:
        """The sequence that a column owns."""
        owner = self.relation(table), column
        return next(
            (
                self._names.qualified(s.name)
                for s in self._source.dictionary.sequences_of(owner[0])
                if s.owned_by == owner
            ),
            None,
        )

    def pg_table_is_visible(self, oid: int) -> bool | None:
        """Whether the search path finds a relation."""
        if name := self.relation(oid):
            return self._names.is_visible(name)
        return None

    def pg_type_is_visible(self, oid: int) -> bool | None:
        """Whether the search path finds a type."""
        if (system := system_row_types().get(oid)) is not None:
            return self._names.is_visible(self._names.stored(system))
        source = self._source.about(oid)
        own = (self._names.is_visible(name) for name in source.types if oid in self._source.oid_of.user_types(name))
        relations = (*source.tables, *source.views)
        of_rows = (self._names.is_visible(name) for name in relations if oid in self._source.oid_of.row_types(name))
        registered = (
            folder is None or not self._names.qualifier(folder, t.name)
            for t, folder in source.registered_types.items()
            if oid and oid in (t.oid, t.array_oid)
        )
        return next(chain(own, of_rows, registered), None)

    def pg_my_temp_schema(self) -> int:
        """The OID of the temporary schema, or 0."""
        return self._source.namespaces.get("pg_temp", 0)

    def pg_index_column_has_property(self, index: int | str, number: int, name: str) -> bool | None:
        """A property of an index column, such as ``desc``."""
        found = self._index(index)
        return None if found is None else index_properties.of_column(found, number, name.lower())

    def pg_index_has_property(self, index: int | str, name: str) -> bool | None:
        """A property of an index, such as ``backward_scan``."""
        return index_properties.OF_INDEX.get(name.lower()) if self._index(index) else None

    def pg_indexam_has_property(self, method: int, name: str) -> bool | None:
        """A property of an index method, such as ``can_order``."""
        return index_properties.OF_METHOD.get(name.lower()) if method == oids.BTREE else None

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
            raise DataError(f'invalid fork name "{fork}"', sqlstate=sqlstate.INVALID_PARAMETER_VALUE)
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
        for name in {"", *known.databases}:
            if database in (
                self._source.oid_of.database(name),
                name or self._names.path.default_database or transaction.database_name,
            ):
                tables = [table for table in known.tables if split_name(table)[0] == name]
                return sum(sizes.table_bytes(transaction, t) + sizes.index_bytes(transaction, t) for t in tables)
        raise ProgrammingError(f'database "{database}" does not exist', sqlstate="3D000")

    def acldefault(self, kind: str, owner: int) -> Array:
        """The built-in privileges on a kind of object."""
        return roles.default_acl(self._source.access, kind, owner)


def _constraints(source: CatalogSource) -> dict[int, tuple[Table, definitions.Constraint]]:
    found = *definitions.constraints(source), *definitions.domain_constraints(source)
    return {oid: (table, one) for oid, table, one in found}


def _triggers(source: CatalogSource) -> dict[int, triggers.ListedTrigger]:
    return {one.oid: one for one in triggers.all_triggers(source, Procedures(source))}


def elementwise(function: Callable[[Any], Any], value: Any) -> Any:
    """Apply a function to a scalar or to each element of an array. NULL stays NULL."""
    if isinstance(value, Array):
        return array(elementwise(function, element) for element in value)
    return None if value is None else function(value)
