"""The catalogs of configurations, dictionaries, templates and parser."""

from collections.abc import Iterator
from itertools import groupby
from typing import Any, Final

from exdbsql.engine.query.catalog.extensions import search_dictionaries
from exdbsql.engine.query.catalog.oids import OWNER
from exdbsql.engine.query.catalog.roles import owner_id
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.extensions.text_search.configurations import CONFIGURATIONS, DICTIONARIES, stop_words
from exdbsql.extensions.text_search.inspection import PARSER_OID
from exdbsql.extensions.text_search.user_objects import TOKENS, mapped_dictionary
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.entries.oids import NAMESPACES
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.text_search import CONFIGURATION, DICTIONARY, SEARCH_PARTS

_SCHEMA: Final = NAMESPACES["pg_catalog"]
_SIMPLE: Final = 3727
_SNOWBALL: Final = 13150


def _user_defined(source: CatalogSource, kind: str) -> Iterator[tuple[tuple[int, str, int, int], Any]]:
    """The OID, name, schema and owner of each object, with its definition."""
    for name, one in source.whole.listed(getattr(source.dictionary, SEARCH_PARTS[kind])).items():
        owner = owner_id(source.access, ObjectKey(kind, name))
        yield (source.oid_of.named(kind, name), bare_name(name), source.namespace(name), owner), one


def pg_ts_dict(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_dict``."""
    for one in DICTIONARIES:
        options = one.language and f"language = '{one.language}'"
        if one.language and stop_words(one.language):
            options = f"{options}, stopwords = '{one.language}'"
        yield one.oid, one.name, _SCHEMA, OWNER, _SNOWBALL if one.language else _SIMPLE, options
    for oid, name, folder in search_dictionaries(source):
        yield oid, name, source.namespace_oid(source.folders[folder]), OWNER, oid, f"rules = '{name}'"
    templates = {name: oid for oid, name, *_ in pg_ts_template(source)}
    for start, own in _user_defined(source, DICTIONARY):
        yield *start, templates[own.template], own.options_sql or None


def pg_ts_template(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_template``."""
    for oid, name in ((_SIMPLE, "simple"), (_SNOWBALL, "snowball")):
        yield oid, name, _SCHEMA, f"d{name}_init", f"d{name}_lexize"
    for oid, name, folder in search_dictionaries(source):
        yield oid, name, source.namespace_oid(source.folders[folder]), f"{name}_init", f"{name}_lexize"


def pg_ts_config_map(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_config_map``."""
    for one in CONFIGURATIONS:
        yield from ((one.oid, kind.value, 1, dictionary.oid) for kind, dictionary in one.dictionaries.items())
    for (oid, *_), own in _user_defined(source, CONFIGURATION):
        for token, group in groupby(own.mappings, lambda mapping: TOKENS[mapping.token].value):
            yield from (
                (oid, token, at, mapped_dictionary(source.dictionary, one).oid) for at, one in enumerate(group, 1)
            )


def pg_ts_config(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_config``."""
    yield from ((one.oid, one.name, _SCHEMA, OWNER, PARSER_OID) for one in CONFIGURATIONS)
    yield from ((*start, PARSER_OID) for start, _ in _user_defined(source, CONFIGURATION))


def pg_ts_parser(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_parser``."""
    steps = ("start", "nexttoken", "end", "headline", "lextype")
    return [(PARSER_OID, "default", _SCHEMA, *(f"prsd_{step}" for step in steps))]
