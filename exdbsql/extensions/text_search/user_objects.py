"""Makes the configurations and dictionaries of a database from their definitions."""

from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final

from exdbsql.extensions.text_search.characters import lower
from exdbsql.extensions.text_search.configurations import (
    CONFIGURATIONS,
    DICTIONARIES,
    Configuration,
    Dictionary,
    SearchObject,
    name_parts,
    stem,
    stop_words,
    user_objects,
)
from exdbsql.extensions.text_search.parser import Token
from exdbsql.extensions.text_search.stemmers import LANGUAGES
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option
from exdbsql.schema.model.dictionary import Dictionary as Definitions
from exdbsql.schema.model.entries.oids import FIRST_USER_OID
from exdbsql.schema.model.objects.text_search import (
    CONFIGURATION,
    DICTIONARY,
    SEARCH_TYPES,
    UNACCENT,
    Mapping,
    SearchConfiguration,
    SearchDictionary,
)
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.values import object_names

TOKENS: Final = {kind.name.lower(): kind for kind in Token}
BUILT_IN: Final[dict[str, dict[str, Any]]] = {
    DICTIONARY: {one.name: one for one in DICTIONARIES},
    CONFIGURATION: {
        one.name: SearchConfiguration(
            one.name,
            tuple(sorted(Mapping(kind.name.lower(), used.name, True) for kind, used in one.dictionaries.items())),
        )
        for one in CONFIGURATIONS
    },
}
_OPTIONS: Final = {"simple": ("stopwords", "accept"), "snowball": ("language", "stopwords"), UNACCENT: ("rules",)}


class _Defined:
    """An object with its definition. Each definition has one, so caches can tell the versions of an OID apart."""

    __eq__, __hash__ = object.__eq__, object.__hash__


class _DefinedDictionary(_Defined, Dictionary):
    pass


class _DefinedConfiguration(_Defined, Configuration):
    pass


def user_name(kind: str, text: str) -> tuple[str, ...] | None:
    """The parts of a name, unless it is a number or means a built-in object."""
    parts = name_parts(text)
    is_built_in = parts[-1:] == (UNACCENT,) and kind == DICTIONARY
    is_built_in |= parts[:-1] in ((), ("pg_catalog",)) and (not parts or parts[-1] in BUILT_IN[kind])
    return None if is_built_in else parts


def lexizer(one: SearchDictionary) -> Callable[[str], str | None]:
    """The function of a dictionary. Raises the errors in its template and its options."""
    template, options = one.template, dict(one.options)
    if template in ("ispell", "synonym", "thesaurus"):
        raise NotSupportedError(f'the text search template "{template}" is not supported, because it reads files')
    if template not in _OPTIONS:
        raise ProgrammingError(f'text search template "{template}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
    if len(options) < len(one.options) or not options.keys() <= set(_OPTIONS[template]):
        raise invalid_option(f"a {template} dictionary takes each of these once: {', '.join(_OPTIONS[template])}")
    if template != "simple" and _OPTIONS[template][0] not in options:
        raise invalid_option(f"a {template} dictionary needs the parameter {_OPTIONS[template][0]}")
    stopped = options.get("stopwords", "")
    if ("stopwords" in options and not stop_words(stopped)) or options.get("rules", UNACCENT) != UNACCENT:
        raise NotSupportedError(
            f'the file "{options.get("rules", stopped)}" of a text search dictionary is not supported'
        )
    if template == UNACCENT:
        return Dictionary.find(UNACCENT).lexize
    if template == "simple":
        return partial(_simple, stop_words(stopped), BOOLEAN.parse(options.get("accept", "true")))
    if (language := options["language"].lower()) not in LANGUAGES:
        raise ProgrammingError(f'no stemmer for the language "{language}"', sqlstate=sqlstate.UNDEFINED_OBJECT)
    return partial(stem, language, stopped)


def _simple(stopped: frozenset[str], accepts: bool, word: str) -> str | None:
    lowered = lower(word)
    return "" if lowered in stopped else lowered if accepts else None


@cache
def _dictionary(oid: int, one: SearchDictionary) -> Dictionary:
    return _DefinedDictionary(oid, "", lexizer(one), is_filter=one.template == UNACCENT)


def _first_lexeme(chain: tuple[Dictionary, ...], word: str) -> str | None:
    for one in chain:
        if (lexeme := one.lexize(word)) is not None:
            if not one.is_filter:
                return lexeme
            word = lexeme
    return None


@cache
def _configuration(oid: int, mappings: tuple[tuple[str, Dictionary], ...]) -> Configuration:
    by_type = {}
    for token in dict(mappings):
        chain = tuple(one for own, one in mappings if own == token)
        is_plain = len(chain) == 1 and not chain[0].is_filter
        by_type[TOKENS[token]] = chain[0] if is_plain else Dictionary(0, "", partial(_first_lexeme, chain), chain=chain)
    return _DefinedConfiguration(oid, "", by_type)


def mapped_dictionary(known: Definitions, one: Mapping) -> Dictionary:
    """The dictionary of a mapping."""
    if one.is_built_in:
        return Dictionary.find(one.dictionary)
    return _dictionary(known.oid_of.named(DICTIONARY, one.dictionary), known.search_dictionaries[one.dictionary])


def defined(value: Any, known: Definitions | None = None) -> Any:
    """The object that a value means in some definitions, or in those of the running session."""
    if value.oid < FIRST_USER_OID:
        return value
    source: Any = object_names.current.get()
    if (known := known or (source and source().names.dictionary)) is None:
        return value
    if (made := known.cache.get(key := ("text search", value.oid))) is None:
        if (one := user_objects(known).get(value.oid)) is None:
            raise ProgrammingError(f"text search object {value.oid} does not exist", sqlstate=sqlstate.UNDEFINED_OBJECT)
        if isinstance(one, SearchDictionary):
            made = _dictionary(value.oid, one)
        else:
            made = _configuration(value.oid, tuple((m.token, mapped_dictionary(known, m)) for m in one.mappings))
        known.cache[key] = made
    return made


def named(type_name: str, text: str, names: Any) -> SearchObject:
    """The value of a constant under the names of its statement."""
    return (Configuration if SEARCH_TYPES[type_name] == CONFIGURATION else Dictionary).find(text, names)
