"""Finds all that routines may name when they run without a session. The result is an upper bound."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Final

from exdbsql.schema.lexer.identifiers import quote_name, split_identifiers
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, split_name, stored_name
from exdbsql.schema.lexer.tokens import TokenKind, is_operator_symbol, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import SearchPath
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType

REACHED_PARTS: Final = ("routines", "types", "extensions", "search_configurations", "search_dictionaries")
"""The parts of the dictionary that such a routine can reach."""
_MAY_BE_TEMPORAL: Final = re.compile(
    r"time|(?<!up)(?<!vali)(?<!candi)date|tz|range|execute|jsonb?_?path|@[?@]|u&", re.IGNORECASE
)
"""Any text that can make a date or a time from other values has one of these parts."""


def own_path(routine: Routine) -> SearchPath:
    """The search path of a routine that runs without a session: that of its SET clause, or else its schema and public."""
    database, schema, _ = split_name(routine.name)
    setting = dict(routine.settings).get("search_path")
    schemas = (schema, PUBLIC_SCHEMA) if setting is None else split_identifiers(setting, ",")
    return SearchPath(database, tuple(one for one in schemas if one != "$user"), is_stored=True)


def named_objects(
    dictionary: Dictionary, roots: Iterable[Routine]
) -> tuple[dict[str, tuple[Routine, ...]], dict[str, SqlType]]:
    """The routines and the types that the texts of some routines may name, at any depth."""
    routines: dict[str, tuple[Routine, ...]] = {}
    types: dict[str, SqlType] = {}
    todo = [(text, own_path(routine)) for routine in roots for text in routine_texts(routine)]
    for text, path in todo:
        for name, is_called in _names_in(text, path):
            if is_called and name in dictionary.routines and name not in routines:
                routines[name] = dictionary.routines[name]
                todo += [(text, own_path(one)) for one in routines[name] for text in routine_texts(one)]
            if name in dictionary.types and name not in types:
                types[name] = dictionary.types[name]
                todo += [(text, path) for text in _type_texts(types[name])]
    return routines, types


def reached_by_definitions(dictionary: Dictionary) -> tuple[set[str], set[str]]:
    """The routines that tables, indexes and types may call at any depth, and the types that these routines may name."""
    users, parts = dictionary.references.keys, ("tables", "indexes", "types")
    called = [name for name in dictionary.routines if any(users(("routine", name), part) for part in parts)]
    routines, types = named_objects(dictionary, (one for name in called for one in dictionary.routines[name]))
    return {*called, *routines}, set(types)


def mentions(routines: Iterable[Routine], name: str) -> bool:
    """Whether a string in one of some routines may name the object with a stored name."""
    own = (one for one in routines if split_name(one.name)[0] == split_name(name)[0] or one.is_temporary)
    texts = (text for one in own for text in routine_texts(one))
    strings = (token.value.lower() for text in texts for token in scan(text) if token.kind is TokenKind.STRING)
    word = re.compile(r"(?<![\w$]){}(?![\w$])".format(re.escape(bare_name(name).lower().replace('"', ""))))
    return any(word.search(one.replace('"', "")) for one in strings)


def may_use_dates(dictionary: Dictionary, roots: Sequence[Routine], texts: Iterable[str] = ()) -> bool:
    """Return False only if no date or time can occur in some routines, at any depth, or in further `texts`."""
    routines, types = named_objects(dictionary, roots)
    reached = (text for one in chain(roots, *routines.values()) for text in routine_texts(one))
    return bool(types) or any(map(_MAY_BE_TEMPORAL.search, chain(texts, reached)))


def routine_texts(routine: Routine) -> Iterator[str]:
    """The texts of a definition that can contain names."""
    yield from (routine.body, routine.result)
    yield from (text for one in routine.arguments for text in (one.type, one.default or ""))
    if routine.operation is not None:
        yield f"{quote_name(routine.operation.function)}("
    if (options := routine.aggregation) is not None:
        yield options.state_type
        yield from ('"' + name.replace('"', '""') + '"(' for name in (options.transition, options.final) if name)


def _type_texts(kind: SqlType) -> Iterator[str]:
    yield from (str(field) for _, field in kind.attributes or ())
    if isinstance(kind, Domain):
        yield from (str(kind.declared_base), *(check.expression for check in kind.checks))


def _names_in(text: str, path: SearchPath) -> Iterator[tuple[str, bool]]:
    """The stored names that the identifiers of a text may mean, each with whether a parenthesis follows."""
    tokens = list(scan(text))
    for at, token in enumerate(tokens):
        if token.kind is not TokenKind.STRING and is_operator_symbol(bare_name(token.value)):
            symbols = ("?", "?|", "?&", "@?") if token.value == "?" else ("<>" if token.value == "!=" else token.value,)
            schemas = (tokens[at - 2].value,) if at > 1 and tokens[at - 1].is_symbol(".") else path.schemas
            yield token.value, True
            yield from ((stored_name(path.database, schema, one), True) for schema in schemas for one in symbols)
        elif token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME):
            is_called = at + 1 < len(tokens) and tokens[at + 1].is_symbol("(")
            schemas = (tokens[at - 2].value,) if at > 1 and tokens[at - 1].is_symbol(".") else path.schemas
            yield token.value, is_called
            yield from ((stored_name(path.database, schema, token.value), is_called) for schema in schemas)
