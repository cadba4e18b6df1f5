"""Checks the dependencies between user-defined types and the objects that use them."""

from collections.abc import Container, Mapping

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ConflictError, NotSupportedError, ProgrammingError, invalid_table
from exdbsql.schema.lexer.identifiers import check_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import texts_of
from exdbsql.schema.model.names.search_path import find_type
from exdbsql.schema.model.objects.object_errors import undefined_type, wrong_kind
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.table_rules import MAX_COLUMNS, TakenNames
from exdbsql.schema.model.text.references import referenced_relations, referenced_types
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS
from exdbsql.schema.types.composite_types import MAX_NESTING, Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.nested_types import parts_of, user_types
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import is_built_in


def require_new_type(name: str, taken: Container[str] = ()) -> None:
    """A type that is to be made is not called like another one, a built-in one included, nor like a table (42710)."""
    check_name(name)
    if is_built_in(name):
        raise _taken(name)
    require_no_such_type(name, taken)


def type_names(dictionary: Dictionary) -> Container[str]:
    """The names that a new type cannot have."""
    return TakenNames(dictionary.types, dictionary.tables, dictionary.views, dictionary.sequences)


def require_no_such_type(name: str, types: Container[str]) -> None:
    """A relation is not called like a type that CREATE TYPE made (42710); built-in types are in a schema of their own."""
    if name in types:
        require_no_composite(name, types)
        raise _taken(name)


def require_no_composite(name: str, types: Container[str]) -> None:
    """A composite type is also a relation, so no other relation has its name (42P07)."""
    if isinstance(types, Mapping) and isinstance(types.get(name), Composite):
        raise ProgrammingError(f'relation "{name}" already exists', sqlstate=sqlstate.DUPLICATE_TABLE)


def _taken(name: str) -> ProgrammingError:
    return ProgrammingError(f'type "{name}" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)


def require_types(table: Table, dictionary: Dictionary) -> None:
    """The types of a table's columns exist with the same definitions (42704), and can be stored."""
    for column in table.columns:
        _require_storable(column.domain or column.type, table.name, dictionary)
        check_composite(column.type.element or column.type)


def check_composite(made: SqlType, dictionary: Dictionary | None = None) -> None:
    """A type is within the limits (54001, 54011). The types of its parts exist in `dictionary`, if one is given."""
    if isinstance(made, Composite) and made.depth > MAX_NESTING:
        message = f"composite types can be nested at most {MAX_NESTING} levels deep"
        raise ProgrammingError(message, sqlstate=sqlstate.STATEMENT_TOO_COMPLEX)
    if isinstance(made, Composite) and len(made.members) > MAX_COLUMNS:
        raise ProgrammingError(f"types can have at most {MAX_COLUMNS} columns", sqlstate=sqlstate.TOO_MANY_COLUMNS)
    if dictionary is not None:
        for part in parts_of(made):
            _require_storable(part, made.name, dictionary)


def _require_storable(declared: SqlType, owner: str, dictionary: Dictionary) -> None:
    """`owner` is the table or type that is to contain the values."""
    for one in user_types(declared):
        name = relation_of(one.name)
        if isinstance(one, Composite):
            if name == owner:
                raise invalid_table(f"composite type {owner} cannot be made a member of itself")
            if any(member.collation not in (None, *CODE_POINT_COLLATIONS) for member in one.members):
                raise NotSupportedError(f'a column of type "{name}" is not supported, because a field has a collation')
            table = dictionary.tables.get(name)
            if one.source == "view" or (one.source == "table" and (table is None or table.query is not None)):
                hint = "A column can have the row type of a table, if both tables are permanent or both are temporary."
                raise NotSupportedError(f'a column of the row type of "{name}" is not supported', hint=hint)
        found = find_type(dictionary, one.name)
        if found is not None and found != one and one.is_composite:
            raise ConflictError(f'type "{name}" was changed after the statement was read', hint="Run it again.")
        if found != one:
            raise undefined_type(one.name, dictionary.types)


def require_domain(name: str, types: Mapping[str, SqlType]) -> Domain:
    """The domain of this name (42704, 42809)."""
    found = types.get(name)
    if found is None:
        raise undefined_type(name, types)
    if not isinstance(found, Domain):
        raise wrong_kind(name, "a domain")
    return found


def other_types(dictionary: Dictionary, domain: SqlType) -> list[SqlType]:
    """The types that the constraints and the default of a domain name, apart from those in its base."""
    own = {one.name for one in user_types(domain)} - {domain.name}
    named = (name for text in texts_of("types", domain) for name in sorted(referenced_types(text.text) - own))
    return [found for name in named if (found := find_type(dictionary, name)) and found.name not in own]


def require_independent_domain(dictionary: Dictionary, domain: SqlType) -> None:
    """Relations and other kinds of types could come to contain the domain itself (0A000)."""
    if any(referenced_relations(one.text) for one in texts_of("types", domain)):
        raise NotSupportedError("a sequence or another relation in the definition of a domain is not supported")
    for one in other_types(dictionary, domain):
        if not one.is_enum:
            hint = "A domain can name enum types, and the types that its base contains."
            raise NotSupportedError(f"type {one} in the definition of domain {domain} is not supported", hint=hint)
