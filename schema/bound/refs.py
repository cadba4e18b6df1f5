"""Finds the objects that a definition names."""

from typing import Final

from exdbsql.schema.lexer.identifiers import split_identifiers
from exdbsql.schema.lexer.stored_names import is_temporary_name, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Ref, routine_ref
from exdbsql.schema.model.entries.search_constants import search_constants
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.access import ROUTINE_KINDS, SIGNATURE_SEPARATOR, ObjectKey
from exdbsql.schema.model.objects.policies import Policy
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.text.collate_clauses import collate_clauses
from exdbsql.schema.model.text.references import Reference, cast_strings, code_references, string_elements
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.syntax.nodes import Cast
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.nested_types import is_user_defined
from exdbsql.schema.types.sql_types import SqlType

_HOLDERS: Final = {
    **dict.fromkeys(("default", "generated"), "default"),
    **dict.fromkeys(("check", "domain check"), "constraint"),
    **dict.fromkeys(("key", "index"), "relation"),
    "query": "rule",
    "domain default": "type",
    "condition": "trigger",
    "policy": "policy",
    "filter": "published_tables",
}


def user_type_ref(declared: SqlType) -> Ref | None:
    """What a value of a type depends on, unless the type is built in."""
    element = declared.element or declared
    return (
        Ref("type", relation_of(element.name), "[]" * (element is not declared)) if is_user_defined(element) else None
    )


def type_ref(dictionary: Dictionary, name: str) -> Ref:
    """The reference to a user-defined type or a row type."""
    return Ref("type" if name in dictionary.types else "relation", name)


def whole_of(dictionary: Dictionary, ref: Ref) -> Ref:
    """The relation or type that has a column, a row type or an array type. Any other object is whole."""
    return type_ref(dictionary, ref.name) if ref.kind in ("column", "type") else ref


def owned_ref(key: ObjectKey) -> Ref:
    """The object whose owner and privileges have a key."""
    if key.kind in ROUTINE_KINDS:
        return Ref("routine", *key.name.split(SIGNATURE_SEPARATOR, 1))
    return Ref("relation" if key.kind in ("table", "view", "sequence") else key.kind, key.name)


def holder_of(text: StoredText) -> Ref:
    """The object that has a text."""
    _, place, owner, member = text
    if place in ("argument", "body"):
        return routine_ref(owner)
    if place in ("condition", "policy"):
        return Ref(_HOLDERS[place], owner.relation, owner.name)
    return Ref(_HOLDERS[place], owner.name, owner.publication if place == "filter" else member)


def database_of(text: StoredText) -> str:
    """The database whose names a text uses."""
    return split_name(text.owner.relation if isinstance(text.owner, Trigger | Policy) else text.owner.name)[0]


def spelled_objects(text: StoredText, dictionary: Dictionary) -> dict[Reference, Ref]:
    """The objects other than routines that a text has by their stored names. They need no binding."""
    names, found = Names(dictionary, STORED_PATH._replace(database=database_of(text))), {}
    # As in releases, nextval('s'::text) is a dependency unless a temporary table names a permanent sequence.
    late = set(cast_strings(text.text)) if isinstance(text.owner, Table) and text.owner.is_temporary else ()
    for one in code_references(text.text):
        name = names.loosely(".".join(one.parts), one.parts[-2:]) if one.kind == "string" else names.referenced(one)
        if one.start not in late or is_temporary_name(name):
            found[one] = type_ref(dictionary, name) if one.kind == "type" else Ref("relation", name)
    for parts, start, end in collate_clauses(text.text):
        found[Reference("collation", parts, start, end)] = Ref("collation", parts[-1])
    return found | {one: Ref(one.kind, one.parts[-1]) for one in search_constants(text.text)}


def named_schemas(text: StoredText) -> set[Ref]:
    """The schemas in the regnamespace constants of a text."""
    roots = trees(text.text) if "regnamespace" in text.text.lower() else ()
    casts = (one for _, root in roots for one in find_all(root, Cast) if one.type.parts[-1] == "regnamespace")
    names = (".".join(split_identifiers(one.value)) for cast in casts for one in string_elements(cast.operand))
    return {Ref("schema", stored_schema(database_of(text), name)) for name in names}
