"""Checks the dependencies between user-defined types and the objects that use them."""

from collections.abc import Container, Iterable, Mapping
from typing import TYPE_CHECKING

from exdbsql.schema import sqlstate
from exdbsql.schema.base.identifiers import check_name, did_you_mean
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.dependencies import user_type
from exdbsql.schema.model.expressions import referenced_types
from exdbsql.schema.model.queries import types_in_query
from exdbsql.schema.model.relation_names import TakenNames
from exdbsql.schema.model.table import Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import is_built_in

if TYPE_CHECKING:
    from exdbsql.schema.model.dictionary import Dictionary


def require_new_type(name: str, taken: Container[str] = ()) -> None:
    """A type that is to be made is not called like another one, a built-in one included, nor like a table (42710)."""
    check_name(name)
    if is_built_in(name):
        raise _taken(name)
    require_no_such_type(name, taken)


def type_names(dictionary: "Dictionary") -> Container[str]:
    """The names that a new type cannot have."""
    return TakenNames(dictionary.types, dictionary.tables, dictionary.views, dictionary.sequences)


def require_no_such_type(name: str, types: Container[str]) -> None:
    """A relation is not called like a type that CREATE TYPE made (42710); built-in types are in a schema of their own."""
    if name in types:
        raise _taken(name)


def _taken(name: str) -> ProgrammingError:
    return ProgrammingError(f'type "{name}" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)


def require_types(table: Table, types: Mapping[str, SqlType]) -> None:
    """The enum types of a table's columns exist, with the same labels (42704)."""
    for column in table.columns:
        if (column.type.element or column.type).is_composite:
            raise NotSupportedError("a column of a row type is not supported")
        enum = user_type(column)
        if enum is not None and types.get(enum.name) != enum:
            raise type_missing(enum.name, types)


def require_domain(name: str, types: Mapping[str, SqlType]) -> Domain:
    """The domain of this name (42704, 42809)."""
    found = types.get(name)
    if found is None:
        raise type_missing(name, types)
    if not isinstance(found, Domain):
        raise ProgrammingError(f'"{name}" is not a domain', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    return found


def type_missing(name: str, types: Iterable[str]) -> ProgrammingError:
    """The error for a type that does not exist (42704)."""
    message = f'type "{name}" does not exist'
    return ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=did_you_mean(name, types))


def dependents_of(name: str, dictionary: "Dictionary") -> list[str]:
    """A line for each column, default, check, index or view that needs the type."""
    lines = [line for table in tables_with_type(dictionary, name) for line in _uses(name, dictionary.tables[table])]
    lines += [f"index {index} depends on type {name}" for index in sorted(indexes_with_type(dictionary, name))]
    lines += [f"view {view} depends on type {name}" for view in sorted(views_with_type(dictionary, name))]
    return lines


def require_unused(name: str, dictionary: "Dictionary") -> None:
    """Nothing needs the type (2BP01)."""
    if lines := dependents_of(name, dictionary):
        message = f"cannot drop type {name} because other objects depend on it"
        hint = "Use DROP ... CASCADE to drop the dependent objects too."
        raise ProgrammingError(
            message, sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST, detail="\n".join(lines), hint=hint
        )


def _uses(name: str, table: Table) -> list[str]:
    lines = []
    for column in table.columns:
        enum = user_type(column)
        if (
            enum is not None
            and enum.name == name
            or column.generated is not None
            and name in referenced_types(column.generated)
        ):
            lines.append(f"column {column.name} of table {table.name} depends on type {name}")
        elif column.default is not None and name in referenced_types(column.default):
            lines.append(f"default value for column {column.name} of table {table.name} depends on type {name}")
    for check in table.checks:
        if name in referenced_types(check.expression):
            lines.append(f"constraint {check.name} on table {table.name} depends on type {name}")
    return lines


def enum_of(sql_type: SqlType) -> SqlType | None:
    """The enum type that values of `sql_type` are made of: itself, or that of an array's elements."""
    innermost = sql_type.element or sql_type
    return innermost if innermost.is_enum else None


def tables_with_type(dictionary: "Dictionary", name: str) -> list[str]:
    """The tables whose columns or expressions may use the type, by name."""
    return sorted(key for part, key in dictionary.dependents(("type", name)) if part == "tables")


def indexes_with_type(dictionary: "Dictionary", name: str) -> set[str]:
    """The indexes whose expressions mention the type."""
    return {
        index
        for index in dictionary.references.keys(("type", name), "indexes")
        if any(name in referenced_types(text) for text, _ in index_expressions(dictionary.indexes[index]))
    }


def views_with_type(dictionary: "Dictionary", name: str) -> set[str]:
    """The views whose queries mention the type."""
    views = dictionary.references.keys(("type", name), "views")
    return {view for view in views if name in types_in_query(dictionary.views[view].query)}
