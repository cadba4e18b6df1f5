"""The catalogs of the built-in configurations, dictionaries, templates and parser."""

from typing import Final

from exdbsql.engine.query.catalog.extensions import search_dictionaries
from exdbsql.engine.query.catalog.oids import OWNER
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.extensions.text_search.configurations import CONFIGURATIONS, DICTIONARIES, stop_words
from exdbsql.extensions.text_search.inspection import PARSER_OID
from exdbsql.schema.model.entries.oids import NAMESPACES

_SCHEMA: Final = NAMESPACES["pg_catalog"]
_SIMPLE: Final = 3727
_SNOWBALL: Final = 13150


def pg_ts_dict(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_dict``."""
    for one in DICTIONARIES:
        options = one.language and f"language = '{one.language}'"
        if one.language and stop_words(one.language):
            options = f"{options}, stopwords = '{one.language}'"
        yield one.oid, one.name, _SCHEMA, OWNER, _SNOWBALL if one.language else _SIMPLE, options
    for oid, name, folder in search_dictionaries(source):
        yield oid, name, source.namespace_oid(source.folders[folder]), OWNER, oid, f"rules = '{name}'"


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


def pg_ts_config(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_config``."""
    return [(one.oid, one.name, _SCHEMA, OWNER, PARSER_OID) for one in CONFIGURATIONS]


def pg_ts_parser(source: CatalogSource) -> Rows:
    """The rows of ``pg_ts_parser``."""
    steps = ("start", "nexttoken", "end", "headline", "lextype")
    return [(PARSER_OID, "default", _SCHEMA, *(f"prsd_{step}" for step in steps))]
