"""The casts, operators and functions of citext. All other functions take it as text."""

import operator
import re
from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.library import regex_values as regex
from exdbsql.engine.query.runtime.letter_case import upper_case
from exdbsql.engine.query.runtime.regular_expressions import regexp_ilike
from exdbsql.engine.query.runtime.text import ilike, translate
from exdbsql.extensions.citext.types import Citext
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, TEXT, VARCHAR, SqlType, array_of

CITEXT: Final = SqlType("citext")

_PAIR: Final = (CITEXT, CITEXT)
_TEXTS: Final = array_of(TEXT)
_COMPARISONS: Final = {name: getattr(operator, name) for name in ("eq", "ne", "lt", "le", "gt", "ge")}


def _with_pattern(name: str, more: tuple[SqlType, ...], result: SqlType, function: Any, **rest: Any) -> list[Function]:
    """A function of a regular expression, without and with flags. It ignores case unless the flags contain ``c``."""

    def flagged(text: Citext, pattern: Citext, *others: str) -> Any:
        flags = others[-1] if len(others) > len(more) else ""
        return function(text.text, pattern.text, *others[: len(more)], flags if "c" in flags else f"{flags}i")

    return [Function.by(name, (*_PAIR, *more, *flags), result, flagged, **rest) for flags in ((), (TEXT,))]


def _literally(text: Citext) -> str:
    check_parsing(text.text)
    return re.sub(r"(?a)(?=[\0-\x7f])\W", r"\\\g<0>", text.text)


def _replace(text: Citext, old: Citext, new: Citext) -> str:
    return regex.regexp_replace(text.text, _literally(old), new.text, "gi")


def _split_part(text: Citext, separator: Citext, number: int) -> str | None:
    parts = regex.regexp_split(text.text, _literally(separator), "i")
    return parts[number - 1] if 1 <= number <= len(parts) else None


def _translate(text: Citext, old: Citext, new: str) -> str:
    return translate(translate(text.text, old.key, new), upper_case(old.text), new)


def _match(symbol: str, pattern: SqlType, matches: Callable[[str, str], Any]) -> Function:
    template = "matches({0}.text, {1}.text)" if pattern == CITEXT else "matches({0}.text, {1})"
    return Function(symbol, (CITEXT, pattern), BOOLEAN, template, names=(("matches", matches),))


def _comparison(name: str, test: str) -> Function:
    return Function.by(name, _PAIR, BOOLEAN, lambda a, b: _COMPARISONS[test](a.key, b.key))


_FUNCTIONS: Final = [
    *_with_pattern("regexp_match", (), _TEXTS, regex.regexp_match, nullable=True),
    *_with_pattern("regexp_matches", (), _TEXTS, regex.regexp_matches, rows=(("regexp_matches", _TEXTS),)),
    *_with_pattern("regexp_replace", (TEXT,), TEXT, regex.regexp_replace),
    *_with_pattern("regexp_split_to_array", (), _TEXTS, regex.regexp_split_to_array),
    *_with_pattern(
        "regexp_split_to_table", (), TEXT, regex.regexp_split_to_table, rows=(("regexp_split_to_table", TEXT),)
    ),
    Function("strpos", _PAIR, INTEGER, "({0}.key.find({1}.key) + 1)"),
    Function.by("replace", (*_PAIR, CITEXT), TEXT, _replace),
    Function.by("split_part", (*_PAIR, INTEGER), TEXT, _split_part, nullable=True),
    Function.by("translate", (*_PAIR, TEXT), TEXT, _translate),
    Function.by("citext_cmp", _PAIR, INTEGER, lambda a, b: (a.key > b.key) - (a.key < b.key)),
    *(_comparison(f"citext_{test}", test) for test in _COMPARISONS),
]
_OPERATORS: Final = [
    *(_match(symbol, pattern, ilike) for symbol in ("~~", "~~*") for pattern in (CITEXT, TEXT)),
    *(_match(symbol, pattern, regexp_ilike) for symbol in ("~", "~*") for pattern in (CITEXT, TEXT)),
]
_CASTS: Final = [
    *(Cast(CITEXT, t, CastContext.IMPLICIT, "{0}.text") for t in (TEXT, VARCHAR)),
    *(Cast.by(t, CITEXT, CastContext.ASSIGNMENT, "as_citext", Citext) for t in (TEXT, VARCHAR)),
]
_AGGREGATES: Final = [  # Of equal values, PostgreSQL keeps the last.
    Function.by("min", (CITEXT,), CITEXT, lambda values: min(reversed(values), default=None)),
    Function.by("max", (CITEXT,), CITEXT, lambda values: max(reversed(values), default=None)),
]
MODULE: Final = Module(_FUNCTIONS, _OPERATORS, _CASTS, aggregates=_AGGREGATES)
