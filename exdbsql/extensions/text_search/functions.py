"""The casts, operators and functions of text search (PostgreSQL's manual, section 9.13)."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module, Signature
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.text_search import (
    DEFAULT_CONFIGURATION,
    documents,
    editing,
    inspection,
    nested_queries,
    ranking,
)
from exdbsql.extensions.text_search.headline import headline
from exdbsql.extensions.text_search.json_documents import json_headline, json_to_tsvector
from exdbsql.extensions.text_search.matching import matches
from exdbsql.extensions.text_search.rewriting import rewrite
from exdbsql.extensions.text_search.tsquery import AND, OR, TsQuery, followed_by
from exdbsql.extensions.text_search.tsvector import TsVector
from exdbsql.extensions.text_search.user_objects import defined
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BOOLEAN,
    CHAR,
    INTEGER,
    JSON,
    JSONB,
    OID,
    REAL,
    SMALLINT,
    TEXT,
    SqlType,
    array_of,
)
from exdbsql.schema.values.array import Array

VECTOR: Final = SqlType("tsvector")
QUERY: Final = SqlType("tsquery")
CONFIGURATION: Final = SqlType("regconfig")
DICTIONARY: Final = SqlType("regdictionary")
_TEXTS: Final = array_of(TEXT)
_quick: Final = partial(Function.by, is_quick=True)
_querying: Final = partial(Function.by, with_txn=True, volatility="volatile")


def _configured(
    name: str, args: tuple[SqlType, ...], result: SqlType, function: Callable[..., Any], **more: Any
) -> Iterator[Function]:
    """The overloads with a configuration as the first argument, and with the session's configuration."""

    def with_default(*values: Any) -> Any:
        return function(defined(CONFIGURATION.parse(values[-1])), *values[:-1])

    yield Function.by(name, (CONFIGURATION, *args), result, function, **more)
    yield Function.by(name, args, result, with_default, DEFAULT_CONFIGURATION, **more)


def _ranks(name: str, rank: Callable[..., float]) -> Iterator[Function]:
    for args in ((VECTOR, QUERY), (VECTOR, QUERY, INTEGER)):
        yield _quick(name, args, REAL, lambda *values: rank(ranking.DEFAULT_WEIGHTS, *values))
        yield _quick(name, (array_of(REAL), *args), REAL, lambda w, *values: rank(ranking.checked_weights(w), *values))


def _text_matches(text: str, query: TsQuery | str, setting: str) -> bool:
    configuration = defined(CONFIGURATION.parse(setting))
    parsed = documents.plainto_tsquery(configuration, query) if isinstance(query, str) else query
    return matches(documents.to_tsvector(configuration, text), parsed)


def _phrase(left: TsQuery, right: TsQuery, distance: int = 1) -> TsQuery:
    return editing.join(left, right, followed_by(distance))


_BY_OPERATOR: Final[tuple[tuple[str, str, tuple[SqlType, ...], SqlType, Callable[..., Any]], ...]] = (
    ("@@", "ts_match_vq", (VECTOR, QUERY), BOOLEAN, matches),
    ("@@", "ts_match_qv", (QUERY, VECTOR), BOOLEAN, lambda query, vector: matches(vector, query)),
    ("||", "tsvector_concat", (VECTOR, VECTOR), VECTOR, editing.concatenate),
    ("||", "tsquery_or", (QUERY, QUERY), QUERY, lambda left, right: editing.join(left, right, OR)),
    ("&&", "tsquery_and", (QUERY, QUERY), QUERY, lambda left, right: editing.join(left, right, AND)),
    ("<->", "tsquery_phrase", (QUERY, QUERY), QUERY, _phrase),
    ("!!", "tsquery_not", (QUERY,), QUERY, editing.negate),
    ("@>", "tsq_mcontains", (QUERY, QUERY), BOOLEAN, editing.contains),
    ("<@", "tsq_mcontained", (QUERY, QUERY), BOOLEAN, lambda inner, outer: editing.contains(outer, inner)),
)
_STATISTICS_COLUMNS: Final = (("word", TEXT), ("ndoc", INTEGER), ("nentry", INTEGER))
_DEBUG_COLUMNS: Final = (
    *(("alias", TEXT), ("description", TEXT), ("token", TEXT)),
    *(("dictionaries", array_of(DICTIONARY)), ("dictionary", DICTIONARY), ("lexemes", _TEXTS)),
)


def _operators() -> Iterator[Function]:
    for right in (TEXT, QUERY):
        yield Function.by("@@", (TEXT, right), BOOLEAN, _text_matches, DEFAULT_CONFIGURATION)
    yield from (_quick(one[0], *one[2:]) for one in _BY_OPERATOR)
    yield from (_quick("@@@", *one[2:]) for one in _BY_OPERATOR[:2])


def _parsing() -> Iterator[Function]:
    yield from _configured("to_tsvector", (TEXT,), VECTOR, documents.to_tsvector, is_quick=True)
    for name in ("to_tsquery", "plainto_tsquery", "phraseto_tsquery", "websearch_to_tsquery"):
        yield from _configured(name, (TEXT,), QUERY, getattr(documents, name), is_quick=True)
    for t in (TEXT, JSONB, JSON):
        for args in ((t, QUERY), (t, QUERY, TEXT)):
            yield from _configured("ts_headline", args, t, headline if t == TEXT else json_headline)
    for t in (JSONB, JSON):
        yield from _configured("to_tsvector", (t,), VECTOR, json_to_tsvector)
        yield from _configured(f"{t.name}_to_tsvector", (t, JSONB), VECTOR, json_to_tsvector)
    for name, right in (("ts_match_tt", TEXT), ("ts_match_tq", QUERY)):
        yield Function.by(name, (TEXT, right), BOOLEAN, _text_matches, DEFAULT_CONFIGURATION)
    yield Function.by("get_current_ts_config", (), CONFIGURATION, CONFIGURATION.parse, DEFAULT_CONFIGURATION)
    yield Function.by("ts_lexize", (DICTIONARY, TEXT), _TEXTS, inspection.lexize, nullable=True)
    yield from _configured("ts_debug", (TEXT,), TEXT, inspection.debug, rows=_DEBUG_COLUMNS)
    for t in (TEXT, OID):
        yield Function.by("ts_parse", (t, TEXT), TEXT, inspection.parse, rows=(("tokid", INTEGER), ("token", TEXT)))
        columns = (("tokid", INTEGER), ("alias", TEXT), ("description", TEXT))
        yield Function.by("ts_token_type", (t,), TEXT, inspection.token_types, rows=columns)


def _functions() -> Iterator[Function]:
    yield from _parsing()
    yield from (_quick(*one[1:]) for one in _BY_OPERATOR)
    yield from _ranks("ts_rank", ranking.rank)
    yield from _ranks("ts_rank_cd", ranking.cover_density)
    yield _quick("tsquery_phrase", (QUERY, QUERY, INTEGER), QUERY, _phrase)
    yield _quick("numnode", (QUERY,), INTEGER, lambda query: len(query.nodes))
    yield _quick("querytree", (QUERY,), TEXT, editing.querytree)
    yield _quick("ts_rewrite", (QUERY, QUERY, QUERY), QUERY, lambda query, *rule: rewrite(query, [rule]))
    yield _querying("ts_rewrite", (QUERY, TEXT), QUERY, nested_queries.rewrite_by_query)
    for args in ((TEXT,), (TEXT, TEXT)):
        yield _querying("ts_stat", args, TEXT, nested_queries.statistics, rows=_STATISTICS_COLUMNS)
    yield _quick("length", (VECTOR,), INTEGER, TsVector.count)
    yield _quick("strip", (VECTOR,), VECTOR, editing.strip)
    yield _quick("setweight", (VECTOR, CHAR), VECTOR, editing.setweight)
    yield _quick("setweight", (VECTOR, CHAR, _TEXTS), VECTOR, editing.setweight)
    yield from (_quick("ts_delete", (VECTOR, t), VECTOR, editing.delete) for t in (TEXT, _TEXTS))
    yield _quick(
        "ts_filter", (VECTOR, array_of(CHAR)), VECTOR, lambda v, labels: editing.with_weights(v, labels.flat())
    )
    yield _quick("tsvector_to_array", (VECTOR,), _TEXTS, lambda vector: Array(vector.lexemes()))
    yield _quick("array_to_tsvector", (_TEXTS,), VECTOR, editing.array_to_tsvector)
    columns = (("lexeme", TEXT), ("positions", array_of(SMALLINT)), ("weights", _TEXTS))
    yield Function.by("unnest", (VECTOR,), TEXT, editing.unnest, rows=columns)


def _casts() -> Iterator[Cast]:
    for t in (CONFIGURATION, DICTIONARY):
        for number in (OID, SMALLINT, INTEGER, BIGINT):
            yield Cast.by(number, t, CastContext.IMPLICIT, f"as_{t.name}", t.coerce)
        yield Cast(t, OID, CastContext.IMPLICIT, "{0}.oid")
        yield from (Cast(t, number, CastContext.ASSIGNMENT, "{0}.oid") for number in (INTEGER, BIGINT))


def _named_by_catalogs() -> Iterator[Signature]:
    """The functions of ``pg_ts_parser`` and ``pg_ts_template``. SQL cannot call them."""
    names = [f"prsd_{step}" for step in ("start", "nexttoken", "end", "headline", "lextype")]
    names += [f"d{template}_{step}" for template in ("simple", "snowball") for step in ("init", "lexize")]
    return (Signature(name, ("internal",), "internal") for name in names)


MODULE: Final = Module(list(_functions()), list(_operators()), list(_casts()), _named_by_catalogs)
