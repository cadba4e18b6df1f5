"""Definitions of text search configurations and dictionaries. The folder ``text_search`` runs them."""

from collections.abc import Iterator
from functools import cache
from typing import Any, Final, NamedTuple

from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import schema_of, split_name, stored_schema

CONFIGURATION: Final = "text search configuration"
DICTIONARY: Final = "text search dictionary"
SEARCH_PARTS: Final = {CONFIGURATION: "search_configurations", DICTIONARY: "search_dictionaries"}
SEARCH_TYPES: Final = {"regconfig": CONFIGURATION, "regdictionary": DICTIONARY}
UNACCENT: Final = "unaccent"
"""The name of an extension, and of its template and its dictionary."""


class SearchDictionary(NamedTuple):
    """The result of CREATE TEXT SEARCH DICTIONARY. Its template and options never change."""

    name: str
    template: str
    options: tuple[tuple[str, str], ...] = ()
    comment: str | None = None

    @property
    def options_sql(self) -> str:
        """The options, as ``dictinitoption`` has them."""
        return ", ".join(f"{name} = {quote_text(value)}" for name, value in self.options)


class Mapping(NamedTuple):
    """One dictionary for the token type with an alias. `dictionary` is a stored name, unless it is built in."""

    token: str
    dictionary: str
    is_built_in: bool = False


class SearchConfiguration(NamedTuple):
    """The result of CREATE TEXT SEARCH CONFIGURATION. The dictionaries of a token type are in their order."""

    name: str
    mappings: tuple[Mapping, ...] = ()
    comment: str | None = None


@cache
def from_folder(name: str) -> Any:
    """An attribute of :mod:`exdbsql.extensions.text_search.user_objects`, which is loaded on first use."""
    return listing("types", "regconfig")[0].load("user_objects", name)


def search_terms(name: str, one: SearchConfiguration | SearchDictionary) -> Iterator[tuple[str, str]]:
    """What an object depends on."""
    yield "schema", schema_of(name)
    used = one.mappings if isinstance(one, SearchConfiguration) else [Mapping("", one.template, True)]
    for dictionary, is_built_in in sorted({mapping[1:] for mapping in used}):
        if not is_built_in:
            yield SEARCH_PARTS[DICTIONARY], dictionary
        elif dictionary == UNACCENT:
            yield "extension", stored_schema(split_name(name)[0], UNACCENT)


def search_sql(one: SearchConfiguration | SearchDictionary) -> str:
    """The statements that create an object, with stored names."""
    if isinstance(one, SearchDictionary):
        name = f"{DICTIONARY.upper()} {quote_name(one.name)}"
        found = [f"CREATE {name} (TEMPLATE = {', '.join(filter(None, [one.template, one.options_sql]))});"]
    else:
        name, by_token = f"{CONFIGURATION.upper()} {quote_name(one.name)}", dict[str, list[str]]()
        for token, dictionary, _ in one.mappings:
            by_token.setdefault(token, []).append(quote_name(dictionary))
        found = [f"CREATE {name} (PARSER = default);"]
        found += (f"ALTER {name} ADD MAPPING FOR {token} WITH {', '.join(own)};" for token, own in by_token.items())
    return "\n".join([*found, f"COMMENT ON {name} IS {quote_text(one.comment)};"] if one.comment else found)
