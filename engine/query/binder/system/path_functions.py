"""Binds the functions that look up names in the session's search path."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import Call, Const
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.ir.setting_dependence import IN_SESSION
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.identifiers import quote_name, split_identifiers
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.types.sql_types import TEXT, SqlType
from exdbsql.schema.values import object_names

_TAKE_RELATIONS: Final = frozenset({"nextval", "currval", "setval", "table_digest"})


def under_search_path(context: StatementContext, call: Call, given: Sequence[SqlType | None]) -> Call:
    """The call with the session's names. A stored definition finds its session when it runs.

    `given` has the types of the arguments as they were written.
    """
    if call.name not in _TAKE_RELATIONS:
        return call
    names, resolve = context.names, _table if call.name == "table_digest" else _sequence
    if names.path.is_stored:
        if isinstance(call.args[0], Const) and call.name != "table_digest":
            return call
        late = ("late", partial(_in_session, resolve))
        name = Call(TEXT, call.args[0].nullable, "regclass", "late(txn, {0})", call.args[:1], names=(late,))
        return replace(call, args=(name, *call.args[1:]))
    if call.args[0].type is None or not call.args[0].type.is_text:
        return call
    text, path = context.constant_text(call.args[0]) if call.name == "nextval" else None, names.path

    def resolver(dictionary: Dictionary) -> Callable[[str], str]:
        known = Names(dictionary, path)
        return text_cache(64)(lambda text: resolve(known, text))

    name = Call(TEXT, call.args[0].nullable, "regclass", "stored({0})", call.args[:1])
    if text is None:
        function = context.per_dictionary(resolve.__name__, resolver)
        name = replace(name, volatility="stable")
    else:
        function = context.made.setdefault("named sequence", resolver(names.dictionary))
        with suppress(Error):  # The call reports it.
            resolve(names, text)  # The plan depends on the names that this looks up.
    name = replace(name, names=(("stored", function),))
    if given[0] is not None:  # PostgreSQL resolves an untyped literal when it parses.
        name = following_session(context, name, partial(partial, resolve))
    return replace(call, args=(name, *call.args[1:]))


def following_session(context: StatementContext, call: Call, make: Callable[[Names], Any]) -> Call:
    """Add the `IN_SESSION` function to a call. `make` returns the function for other names."""
    planned, path = call.names[0][1], context.catalog_names.path

    def for_dictionary(dictionary: Dictionary) -> Callable[..., Any]:
        own = planned.at(dictionary) if isinstance(planned, PerDictionary) else planned
        for_path = lru_cache(1)(lambda current: make(Names(dictionary, current)))

        def in_session(*arguments: Any) -> Any:
            source: Any = object_names.current.get()
            current = path if source is None else source().names.path
            return (own if current == path else for_path(current))(*arguments)

        return in_session

    function = context.per_dictionary(f"{id(planned)} in session", for_dictionary)
    return replace(call, names=(*call.names, (IN_SESSION, function)))


def _in_session(resolve: Callable[[Names, str], str], transaction: Any, text: str) -> str:
    return resolve(Names(transaction.dictionary, transaction.given_values.path), text)


def _sequence(names: Names, text: str) -> str:
    parts = split_identifiers(text)
    return quote_name(names.loosely(".".join(parts), parts))


def _table(names: Names, text: str) -> str:
    return names.loosely(text, split_identifiers(text))
