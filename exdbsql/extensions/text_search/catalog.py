"""The catalogs of the built-in configurations, dictionaries, templates and parser."""

from typing import Final

from exdbsql.engine.query.catalog.extensions import search_dictionaries
from exdbsql.engine.query.catalog.oids import OWNER
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView
from exdbsql.extensions.text_search.configurations import CONFIGURATIONS, DICTIONARIES, stop_words
from exdbsql.extensions.text_search.inspection import PARSER_OID
from exdbsql.schema.model.oids import NAMESPACES

_SCHEMA: Final = NAMESPACES["pg_catalog"]
_SIMPLE: Final = 3727
_SNOWBALL: Final = 13150


def _dictionaries(source: CatalogSource) -> Rows:
    for one in DICTIONARIES:
        options = one.language and f"language = '{one.language}'"
        if one.language and stop_words(one.language):
            options = f"{options}, stopwords = '{one.language}'"
        yield one.oid, one.name, _SCHEMA, OWNER, _SNOWBALL if one.language else _SIMPLE, options
    for oid, name, folder in search_dictionaries(source):
        yield oid, name, source.namespace_oid(source.folders[folder]), OWNER, oid, f"rules = '{name}'"


def _templates(source: CatalogSource) -> Rows:
    for oid, name in ((_SIMPLE, "simple"), (_SNOWBALL, "snowball")):
        yield oid, name, _SCHEMA, f"d{name}_init", f"d{name}_lexize"
    for oid, name, folder in search_dictionaries(source):
        yield oid, name, source.namespace_oid(source.folders[folder]), f"{name}_init", f"{name}_lexize"


def _mappings(source: CatalogSource) -> Rows:
    for one in CONFIGURATIONS:
        yield from ((one.oid, kind.value, 1, dictionary.oid) for kind, dictionary in one.dictionaries.items())


RELATIONS: Final = {
    "pg_ts_config": SystemView(
        "oid:o cfgname:n cfgnamespace:o cfgowner:o cfgparser:o",
        lambda source: [(one.oid, one.name, _SCHEMA, OWNER, PARSER_OID) for one in CONFIGURATIONS],
    ),
    "pg_ts_config_map": SystemView("mapcfg:o maptokentype:i mapseqno:i mapdict:o", _mappings),
    "pg_ts_dict": SystemView(
        "oid:o dictname:n dictnamespace:o dictowner:o dicttemplate:o dictinitoption", _dictionaries
    ),
    "pg_ts_parser": SystemView(
        "oid:o prsname:n prsnamespace:o prsstart:p prstoken:p prsend:p prsheadline:p prslextype:p",
        lambda source: [
            (
                PARSER_OID,
                "default",
                _SCHEMA,
                "prsd_start",
                "prsd_nexttoken",
                "prsd_end",
                "prsd_headline",
                "prsd_lextype",
            )
        ],
    ),
    "pg_ts_template": SystemView("oid:o tmplname:n tmplnamespace:o tmplinit:p tmpllexize:p", _templates),
}
