"""What each entry of a dictionary may depend on, as the terms of its two lookups.

The terms find candidates. :mod:`exdbsql.schema.bound.edges` has the exact dependencies.

| Term | The entry depends on |
|---|---|
| ``("name", n)`` | the relation or type that has this name |
| ``("columns", n)`` | the columns and primary key of a table, or the query of a view |
| ``("key", table, *columns)`` | a unique key |
| ``("column", table, c)``, ``("constraint", table, c)`` | the existence of one column or constraint |
| ``("owner", table)`` | the owner of a table |
| ``("type", n)``, ``("schema", n)``, ``("database", n)``, ``("role", n)`` | that object |
| ``("extension", n)`` | the existence of an extension, which its text may merely seem to use |
| ``("routine", n)`` | the overloads of a name, apart from their bodies, or that there are none |
| ``(part, *key)`` | an entry of an optional part (:mod:`exdbsql.schema.model.entries.optional_parts`) |

The terms "id", "oid",
"key name", "constraint name", "parent", "materialized", "operator",
"indexed calls", "partitioned",
"partition of" and "default of" only serve to find entries.

`structural_terms` reads the fields of a definition. `textual_terms` parses its SQL text, so a delta carries its result.

A lookup follows a new dictionary from the difference of the maps, so DDL does not maintain it. Snapshots store the
lookup of the textual terms.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from exdbsql.schema.extensions.manifests import extensions, listing
from exdbsql.schema.lexer.stored_names import (
    PUBLIC_SCHEMA,
    SEPARATOR,
    bare_name,
    schema_of,
    sibling_name,
    split_name,
    stored_name,
    stored_schema,
)
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.entries.lookups import Term
from exdbsql.schema.model.entries.oids import derived_oid, relations_of
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.entries.search_constants import search_constants
from exdbsql.schema.model.entries.stored_texts import CODE_PARTS, texts_of
from exdbsql.schema.model.objects.access import BUILT_IN, PUBLIC, ROUTINE_KINDS, SUPERUSER, Grant
from exdbsql.schema.model.objects.extensions import mentioned_extensions, providers, required_by
from exdbsql.schema.model.objects.routines import Routine, user_type_name
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.schema_objects import PARTS
from exdbsql.schema.model.objects.table import Column, CommentKey, Table
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS
from exdbsql.schema.model.text.collate_clauses import collate_clauses, declared_collations
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.model.text.references import (
    Reference,
    code_references,
    referenced_relations,
    referenced_types,
    references_in,
)
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.nested_types import is_user_defined, parts_of, user_types
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType

SCHEMA_CONSTANTS: Final = "type", "regnamespace"
"""The term of the entries that may name a schema in a constant."""

_SIGNS_OF_REFERENCES: Final = ("'", "$", "::", "cast", "CAST")
"""An expression without any of these has no string constant and no cast."""


def user_type(column: Column) -> SqlType | None:
    """The user-defined type of a column or of its elements."""
    declared = column.domain or column.type
    innermost = declared.element or declared
    return innermost if is_user_defined(innermost) else None


def key_term(table: str, columns: Iterable[str]) -> Term:
    """The term for a unique key. The order of its columns does not matter."""
    return ("key", table, *sorted(columns))


def structural_terms(part: str, key: Any, value: Any) -> Iterator[Term]:
    """The terms of an entry that its fields give."""
    if part in ("tables", "sequences", "views", "types", "routines"):
        yield "schema", schema_of(key)
    yield from (("oid", derived_oid("class", name)) for name in relations_of(part, key, value))
    yield from (_extension_term(key, one.extension) for one in declared_members(part, value))
    yield from (("collations", name) for name in declared_collations(part, value))
    match part:
        case "extensions":
            yield from (("schema", value.schema), ("database", split_name(key)[0]))
            yield from (("extension", name) for name in required_by(key))
        case "tables":
            yield from _table_terms(value)
        case "types":
            yield from _type_terms(parts_of(value))
            if isinstance(value, RangeType):
                yield "type", value.partner_name
                yield from [("routine", value.difference)] if value.difference else ()
        case "indexes":
            yield "columns", value.table
        case "sequences":
            yield "id", value.id
            if value.owned_by is not None:
                yield from (("columns", value.owned_by[0]), ("owner", value.owned_by[0]))
        case "comments":
            yield from _comment_terms(key)
        case "schemas":
            yield "database", split_name(key)[0]
        case "roles":
            yield from (("role", of) for of in sorted(value.member_of))
            yield from (("database", name) for name in sorted(value.database_settings))
        case "routines":
            yield from (term for routine in value for term in _routine_terms(routine))
        case "triggers":
            yield "columns", key
            yield from (("routine", trigger.function) for trigger in value)
        case "objects" if key.kind in ROUTINE_KINDS:
            yield "routine", key.stored_name
            yield from _role_terms(value.owner, value.grants)
        case "objects" if key.kind in PARTS:
            yield PARTS[key.kind], key.name
            yield from _role_terms(value.owner, value.grants)
        case "objects" if key.kind in ("language", BUILT_IN):
            database, place, _ = split_name(key.name)
            yield "database", database
            if place != "pg_catalog":
                yield "extension", stored_schema(database, place)
            yield from _role_terms(value.owner, value.grants)
        case "objects":
            yield key.kind if key.kind in ("schema", "database", "extension") else "name", key.name
            yield from sorted({("column", key.name, one.column) for one in value.grants if one.column})
            yield from _role_terms(value.owner, value.grants)
        case "defaults":
            yield ("schema", key.schema) if bare_name(key.schema) else ("database", split_name(key.schema)[0])
            yield from _role_terms(key.role, value)
        case "admissions":
            yield from (("role", name) for name in value.roles)
        case "view_options":
            yield "name", key[0]
        case _ if part in OPTIONAL_PARTS:
            yield from OPTIONAL_PARTS[part].terms(key, value)


def _extension_term(user: str, extension: str) -> Term:
    return "extension", stored_schema(split_name(user)[0], extension)


class Member(NamedTuple):
    """A type or an operator class of an extension, in a field of a definition.

    Attributes:
        name: empty for the default operator class, which the column's type may or may not need.
        place: column, field, domain or index; empty for a routine.
        part: the name of the column or field.
    """

    extension: str
    name: str
    owner: Any
    place: str = ""
    part: str = ""


def declared_members(part: str, value: Any) -> Iterator[Member]:
    """The members of extensions that the fields of an entry name."""
    typed: list[tuple[SqlType, str, str]] = []
    if part == "tables":
        typed = [(one.type, "column", one.name) for one in value.columns if one.domain is None]
    elif part == "types" and isinstance(value, Composite):
        typed = [(one.type, "field", one.name) for one in value.members if one.domain is None]
    elif part == "types" and isinstance(value, Domain):
        typed = [(value.declared_base, "domain", "")]
    for declared, place, name in typed:
        if not is_user_defined(kind := declared.element or declared):
            yield from _types(kind.name, value, place, name)
    for routine in value if part == "routines" else ():
        for text in (one for one in routine.types if one.startswith("pg_catalog.")):
            yield from _types(text.removeprefix("pg_catalog.").removesuffix("[]"), routine)
    for column in value.columns if part == "indexes" else ():
        name = column.operator_class
        for one in listing("operator_classes", name) if name else extensions().values():
            if one.version and one.scalar_method in ((None, value.method) if name else (value.method,)):
                yield Member(one.name, name or "", value, "index", column.name)


def _types(name: str, owner: Any, *place: str) -> Iterator[Member]:
    return (Member(one.name, name, owner, *place) for one in listing("types", name) if one.version)


def _table_terms(table: Table) -> Iterator[Term]:
    yield "id", table.id
    yield from (("key name", key.name) for key in table.unique_keys)
    yield from (("constraint name", name) for name in table.constraint_names)
    for key in table.foreign_keys:
        yield from (("parent", key.parent), key_term(key.parent, key.parent_columns))
    yield from _type_terms(filter(None, map(user_type, table.columns)))
    if table.query is not None:
        yield ("materialized",)
    if table.partition_key is not None:
        yield ("partitioned",)
    if (place := table.partition_of) is not None:
        yield "partition of", place.parent
        yield from [("default of", place.parent)] * place.bound.is_default
        yield from (("name", sibling_name(table.name, one.name)) for one in place.copies if one.kind == "index")


def _type_terms(declared: Iterable[SqlType]) -> Iterator[Term]:
    """The user-defined types at any depth. A row type also depends on its table."""
    for made in (nested for one in declared for nested in user_types(one)):
        is_row_type = isinstance(made, Composite) and made.source != "type"
        yield from ((word, relation_of(made.name)) for word in ("type", "columns")[: 1 + is_row_type])
        if isinstance(made, RangeType):
            yield "type", made.partner_name


def _routine_terms(routine: Routine) -> Iterator[Term]:
    yield from ((word, name) for name in filter(None, map(user_type_name, routine.types)) for word in ("type", "name"))
    yield from [("operator",)] * (routine.operation is not None)
    for name in routine.support_names:
        yield "routine", name
        yield from (_extension_term(routine.name, one.name) for one in providers(name))


def _comment_terms(key: CommentKey) -> Iterator[Term]:
    yield key.kind.lower() if key.kind in ("SCHEMA", "DATABASE") else "name", key.name
    if key.part:
        yield key.kind.lower(), key.name, key.part


def _role_terms(owner: str, grants: Iterable[Grant]) -> list[Term]:
    roles = {owner, *(role for grant in grants for role in (grant.grantee, grant.grantor))}
    return [("role", role) for role in sorted(roles - {PUBLIC, SUPERUSER})]


def textual_terms(part: str, key: Any, value: Any) -> Iterator[Term]:
    """The relations, types and routines that the expressions or the query of an entry may name."""
    for stored in texts_of(part, value):
        database = split_name(key)[0]
        yield from (("routine", call.stored(database)) for call in calls_in(stored.text))
        yield from (("collations", parts[-1]) for parts, _, _ in collate_clauses(stored.text))
        yield from ((SEARCH_PARTS[one.kind], one.parts[-1]) for one in search_constants(stored.text))
        yield from (_extension_term(key, name) for name in mentioned_extensions(stored.text))
        constants = references_in(stored.text) if "regproc" in stored.text.lower() else ()
        yield from (routine_constant_term(one.parts[-1]) for one in constants if one.kind == "routine")
        yield from [SCHEMA_CONSTANTS] * ("regnamespace" in stored.text.lower())
        yield from [("indexed calls", "")] * (part == "indexes" and bool(calls_in(stored.text)))
        if part in CODE_PARTS:
            yield from (term for one in code_references(stored.text) for term in _reference_terms(one, database))
        elif stored.place == "query":
            yield from (("columns", name) for name in sorted(read_relations(stored.text)))
            yield from _name_terms(stored.text, database)
        else:
            yield from expression_terms(stored.text, database)


def routine_constant_term(name: str) -> Term:
    """The term of a regproc constant. Terms are stored, so it has a kind that nodes of every level can check."""
    return "name", f"{name}()"


@text_cache(4096)
def expression_terms(text: str, database: str) -> tuple[Term, ...]:
    """The relations and types that an expression of a database may name."""
    if not any(sign in text for sign in _SIGNS_OF_REFERENCES):
        return ()
    sequences = [("name", name) for name in sorted(referenced_relations(text))]
    return (*sequences, *_name_terms(text, database))


def _name_terms(text: str, database: str) -> Iterator[Term]:
    """The names that a rename or a move would rewrite."""
    yield from (("type", name) for name in sorted(referenced_types(text)))
    for reference in code_references(text):
        if reference.kind != "relation":
            yield from _reference_terms(reference, database)


def _reference_terms(reference: Reference, database: str) -> Iterator[Term]:
    *_, schema, name = PUBLIC_SCHEMA, *reference.parts
    word = {"type": "type", "relation": "columns"}.get(reference.kind, "name")
    yield word, name
    if SEPARATOR not in name:
        yield word, stored_name(database, schema, name)
