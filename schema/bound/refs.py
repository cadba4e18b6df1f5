"""Finds the objects that a definition names."""

from exdbsql.schema.lexer.stored_names import is_temporary_name, split_name
from exdbsql.schema.model.collate_clauses import collate_clauses
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.policies import Policy
from exdbsql.schema.model.references import Reference, cast_strings, code_references
from exdbsql.schema.model.refs import Ref
from exdbsql.schema.model.search_path import STORED_PATH, Names
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.model.table import Table
from exdbsql.schema.model.triggers import Trigger


def type_ref(dictionary: Dictionary, name: str) -> Ref:
    """The reference to a user-defined type or a row type."""
    return Ref("type" if name in dictionary.types else "relation", name)


def database_of(text: StoredText) -> str:
    """The database whose names a text uses."""
    return split_name(text.owner.relation if isinstance(text.owner, Trigger | Policy) else text.owner.name)[0]


def spelled_objects(text: StoredText, dictionary: Dictionary) -> dict[Reference, Ref]:
    """The relations, types and collations that a text has by their stored names. They need no binding."""
    names, found = Names(dictionary, STORED_PATH._replace(database=database_of(text))), {}
    # As in releases, nextval('s'::text) is a dependency unless a temporary table names a permanent sequence.
    late = set(cast_strings(text.text)) if isinstance(text.owner, Table) and text.owner.is_temporary else ()
    for one in code_references(text.text):
        name = names.loosely(".".join(one.parts), one.parts[-2:]) if one.kind == "string" else names.referenced(one)
        if one.start not in late or is_temporary_name(name):
            found[one] = type_ref(dictionary, name) if one.kind == "type" else Ref("relation", name)
    for parts, start, end in collate_clauses(text.text):
        found[Reference("collation", parts, start, end)] = Ref("collation", parts[-1])
    return found
