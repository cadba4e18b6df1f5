"""Keeps the routines that an index uses unchanged.

Each node computes the keys of an index, again after every restart. A routine that changed meanwhile would give the nodes
different indexes. DDL that changes anything which such a routine can reach is therefore refused.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain
from typing import Final

from exdbsql.engine.query.binder.definitions import stored_expression
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.semantics.routine_bodies import own_path
from exdbsql.schema.base.persistent_map import persistent
from exdbsql.schema.base.stored_names import bare_name, schema_of, split_name, stored_name, stored_schema
from exdbsql.schema.base.tokens import TokenKind, scan
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.extensions import mentioned_extensions
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import SearchPath
from exdbsql.schema.model.table import IndexDef, Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType

_MAY_BE_TEMPORAL: Final = re.compile(r"time|date|tz|range|execute|path|@[?@]|u&", re.IGNORECASE)
"""Any text that can make a date or a time from other values has one of these parts."""


def may_read_zones(table: Table, index: IndexDef, dictionary: Dictionary) -> bool:
    """Return False only if no date or time can occur while a key is computed."""
    texts, roots = [], list[Routine]()
    for text, _ in index_expressions(index):
        context, _, value = stored_expression(text, dictionary, table, 1, "an index")
        roots += context.called.values()
        kinds = (part.type for part in walk(value) if isinstance(part, Expr) and part.type is not None)
        texts += [text, *(one.name for kind in kinds for one in kind.scalar_types)]
    found = reachable(dictionary, roots)
    texts += [text for one in chain(roots, *found.routines.values()) for text in _routine_texts(one)]
    return bool(found.types) or any(map(_MAY_BE_TEMPORAL.search, texts))


def reachable(dictionary: Dictionary, roots: Iterable[Routine]) -> Dictionary:
    """A dictionary with only the routines and types that the texts of some routines may name, at any depth."""
    routines: dict[str, tuple[Routine, ...]] = {}
    types: dict[str, SqlType] = {}
    todo = [(text, own_path(routine)) for routine in roots for text in _routine_texts(routine)]
    for text, path in todo:
        for name, is_called in _names_in(text, path):
            if is_called and name in dictionary.routines and name not in routines:
                routines[name] = tuple(map(_behaviour, dictionary.routines[name]))
                todo += [(text, own_path(one)) for one in routines[name] for text in _routine_texts(one)]
            if name in dictionary.types and name not in types:
                types[name] = dictionary.types[name]
                todo += [(text, path) for text in _type_texts(types[name])]
    schemas = frozenset(map(schema_of, (*routines, *types)))
    return Dictionary(
        routines=persistent(routines), types=persistent(types), schemas=schemas, extensions=dictionary.extensions
    )


def _behaviour(routine: Routine) -> Routine:
    """A routine without the options that cannot change its result."""
    return replace(routine, comment=None, cost=1, rows=0, parallel="safe", is_leakproof=False)


def _routine_texts(routine: Routine) -> Iterator[str]:
    yield from (routine.body, routine.result)
    yield from (text for one in routine.arguments for text in (one.type, one.default or ""))
    if (options := routine.aggregation) is not None:
        yield options.state_type
        yield from ('"' + name.replace('"', '""') + '"(' for name in (options.transition, options.final) if name)


def _type_texts(kind: SqlType) -> Iterator[str]:
    yield from (str(field) for _, field in kind.attributes or ())
    if isinstance(kind, Domain):
        yield from (str(kind.base), *(check.expression for check in kind.checks))


def _names_in(text: str, path: SearchPath) -> Iterator[tuple[str, bool]]:
    """The stored names that the identifiers of a text may mean, each with whether a parenthesis follows."""
    tokens = list(scan(text))
    for at, token in enumerate(tokens):
        if token.kind in (TokenKind.WORD, TokenKind.QUOTED_NAME):
            is_called = at + 1 < len(tokens) and tokens[at + 1].is_symbol("(")
            schemas = (tokens[at - 2].value,) if at > 1 and tokens[at - 1].is_symbol(".") else path.schemas
            yield token.value, is_called
            yield from ((stored_name(path.database, schema, token.value), is_called) for schema in schemas)


def check_routines_kept(before: Dictionary, made: Dictionary) -> None:
    """Raise 0A000 if an index that both dictionaries have could compute other keys under the second."""
    dropped = {name for name in before.extensions.changed_keys(made.extensions) if name not in made.extensions}
    is_same = before.routines is made.routines and before.types is made.types and not dropped
    if not (before.routines or made.routines) or is_same:
        return
    for name in sorted(before.references.keys(("indexed calls", ""), "indexes")):
        index = before.indexes[name]
        called = [term[1] for term in before.terms_of("indexes", name) if term[0] == "routine"]
        is_concerned = any(one in before.routines or one in made.routines for one in called)
        if (
            is_concerned
            and made.indexes.get(name) == index
            and _state(before, index, dropped) != _state(made, index, dropped)
        ):
            raise NotSupportedError(
                f'cannot change a function or type that index "{bare_name(name)}" uses',
                detail="Every node computes the keys of the index with the function.",
                hint="Drop the index first, and create it again afterwards.",
            )


def _state(dictionary: Dictionary, index: IndexDef, extensions: set[str]) -> tuple[object, ...]:
    """What the routines of an index can reach. That includes those of `extensions` that their texts mention."""
    table = dictionary.tables[index.table]
    roots: list[Routine] = []
    for text, _ in index_expressions(index):
        roots += stored_expression(text, dictionary, table, 1, "an index")[0].called.values()
    found = reachable(dictionary, roots)
    texts = (text for one in chain(roots, *found.routines.values()) for text in _routine_texts(one))
    mentioned = (name for text in (texts if extensions else ()) for name in mentioned_extensions(text))
    used = {stored_schema(split_name(index.name)[0], name) for name in mentioned}
    installed = {name for name in used & extensions if name in dictionary.extensions}
    return list(map(_behaviour, roots)), dict(found.routines), dict(found.types), installed
