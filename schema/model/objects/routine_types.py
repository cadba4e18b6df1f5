"""The text by which a routine names a type: a built-in type, a pseudo-type or a stored name, and ``[]`` for an array."""

from typing import Final

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.type_names import SHARED_TYPE_NAME, is_built_in, unreserved_folder

SIMPLE_RANGES: Final = ("anyrange", "anymultirange")
COMPATIBLE_RANGES: Final = ("anycompatiblerange", "anycompatiblemultirange")
SIMPLE_POLYMORPHIC: Final = ("anyelement", "anyarray", "anynonarray", "anyenum", *SIMPLE_RANGES)
COMPATIBLE_POLYMORPHIC: Final = ("anycompatible", "anycompatiblearray", "anycompatiblenonarray", *COMPATIBLE_RANGES)
POLYMORPHIC: Final = SIMPLE_POLYMORPHIC + COMPATIBLE_POLYMORPHIC
PSEUDO_TYPES: Final = (*POLYMORPHIC, "void", "record", "trigger", "any", "cstring", "internal", "event_trigger")
UNRESERVED_TYPES: Final = (*PSEUDO_TYPES, "refcursor", *OID_ALIASES)
"""The built-in types whose names a user-defined type may have too."""


def user_type_text(stored: str) -> str:
    """The text for a user-defined type, or for the row type of a relation."""
    is_taken = is_built_in(stored) or stored in UNRESERVED_TYPES or unreserved_folder(stored)
    return ("public." if is_taken and stored != SHARED_TYPE_NAME else "") + quote_name(stored)


@text_cache(1024)
def user_type_name(text: str) -> str | None:
    """The stored name in the text of a user-defined type or of its array. None for other types."""
    names = [one.value for one in tokenize(text) if one.kind is not TokenKind.SYMBOL]
    if text.startswith("public."):
        return names[-1]
    return None if len(names) > 1 or is_built_in(names[0]) or names[0] in UNRESERVED_TYPES else names[0]


def shown_type(text: str) -> str:
    """A type as messages name it."""
    name = user_type_name(text)
    if name is None:
        return text.removeprefix("pg_catalog.").replace("bpchar", "character")
    return quote_name(without_prefixes(name)) + "[]" * text.endswith("[]")
