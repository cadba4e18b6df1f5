"""Rules for the types that the constraints and the default of a domain name, apart from those in its base."""

from collections.abc import Collection

from exdbsql.schema.changes.routine_drops import require_unused, without_uses
from exdbsql.schema.changes.routine_uses import Use
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import referenced_types
from exdbsql.schema.model.search_path import find_type
from exdbsql.schema.model.stored_texts import StoredText, texts_of
from exdbsql.schema.types.nested_types import user_types
from exdbsql.schema.types.sql_types import SqlType


def other_types(dictionary: Dictionary, domain: SqlType) -> list[tuple[StoredText, SqlType]]:
    """Each such type, with the expression that names it. Only a domain has any."""
    own = {one.name for one in user_types(domain)} - {domain.name}
    named = ((text, name) for text in texts_of("types", domain) for name in sorted(referenced_types(text.text) - own))
    return [(text, found) for text, name in named if (found := find_type(dictionary, name)) and found.name not in own]


def require_only_enums(dictionary: Dictionary, domain: SqlType) -> None:
    """Other kinds of types could come to contain the domain itself (0A000)."""
    for _, one in other_types(dictionary, domain):
        if not one.is_enum:
            hint = "A domain can name enum types, and the types that its base contains."
            raise NotSupportedError(f"type {one} in the definition of domain {domain} is not supported", hint=hint)


def without_domain_uses(dictionary: Dictionary, dropped: Collection[str], *, cascade: bool) -> Dictionary:
    """Drop the constraints that name one of the types, and the domains whose default does. Raises 2BP01."""
    for name in dropped:
        uses = [
            Use(text.owner, text.place, text.member)
            for domain in sorted(dictionary.references.keys(("type", name), "types"))
            for text, one in other_types(dictionary, dictionary.types[domain])
            if one.name == name and domain not in dropped
        ]
        if not cascade:
            require_unused(dictionary, {f"type {name}": uses})
        dictionary = without_uses(dictionary, uses)
    return dictionary
