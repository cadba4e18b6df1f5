"""The functions and operators of ltree."""

from collections.abc import Callable, Iterator
from itertools import takewhile
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.ltree import lquery, ltxtquery
from exdbsql.extensions.ltree.value import Ltree
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_argument, subscript_error
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, TEXT, SqlType, array_of
from exdbsql.schema.values.array import Array

LTREE: Final = SqlType("ltree")
LQUERY: Final = SqlType("lquery")
_PATHS: Final = array_of(LTREE)
_MOST_LCA_ARGUMENTS: Final = 8


def _elements(array: Array) -> Iterator[Any]:
    if len(array.dimensions) > 1:
        raise subscript_error("array must be one-dimensional")
    if None in array:
        raise DataError("array must not contain nulls", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
    yield from yielding(array)


def _subltree(path: Ltree, start: int, end: int) -> Ltree:
    if not 0 <= start < len(path.labels) or end < start:
        raise invalid_argument("invalid positions")
    return Ltree(path.labels[start:end])


def _subpath(path: Ltree, start: int, length: int | None = None) -> Ltree:
    levels = len(path.labels)
    if -2 * levels <= start < 0:  # PostgreSQL counts from the end up to twice.
        start %= levels
    return _subltree(path, start, levels if length is None else length + (levels if length < 0 else start))


def _index(path: Ltree, part: Ltree, start: int = 0) -> int:
    rest = Ltree(path.labels[start:]).key
    at = f" {rest}".find(f" {part.key}")
    return path.key.count(" ") - rest.count(" ", at) if at >= 0 and part.key else -1


def _common_ancestor(*paths: Ltree) -> Ltree | None:
    if not paths or not all(one.key for one in paths):
        return None
    levels = zip(*(one.labels[:-1] for one in paths), strict=False)
    return Ltree([labels[0] for labels in takewhile(lambda labels: len(set(labels)) == 1, levels)])


def _joined(*parts: Ltree | str) -> Ltree:
    return Ltree([label for part in parts for label in LTREE.coerce(part).labels])


def _matches_any(path: Ltree, patterns: Array) -> bool:
    return any(lquery.matches(path, one) for one in _elements(patterns))


def _searches(symbol: str, commutator: str, operand: SqlType, test: Callable[[Ltree, Any], bool]) -> Iterator[Function]:
    """An operator for a path and for an array of paths, on either side. No index serves its twin with ``^``."""

    def first(paths: Array, value: Any) -> Any:
        return next((one for one in _elements(paths) if test(one, value)), None)

    for twin in "", "^":
        yield Function.by(twin + symbol, (LTREE, operand), BOOLEAN, test, is_quick=operand == LTREE)
        yield Function.by(twin + symbol, (_PATHS, operand), BOOLEAN, lambda a, b: first(a, b) is not None)
        yield Function.by(twin + commutator, (operand, _PATHS), BOOLEAN, lambda a, b: first(b, a) is not None)
        if operand != LTREE:
            yield Function.by(twin + commutator, (operand, LTREE), BOOLEAN, lambda a, b: test(b, a))
    if not operand.is_array:
        yield Function.by(f"?{symbol}", (_PATHS, operand), LTREE, first, nullable=True)


MODULE: Final = Module(
    functions=[
        Function("nlevel", (LTREE,), INTEGER, "{0}.key.count(' ')", is_quick=True),
        Function.by("subltree", (LTREE, INTEGER, INTEGER), LTREE, _subltree),
        *(Function.by("subpath", (LTREE, INTEGER, *more), LTREE, _subpath) for more in ((), (INTEGER,))),
        *(Function.by("index", (LTREE, LTREE, *more), INTEGER, _index) for more in ((), (INTEGER,))),
        Function.by("text2ltree", (TEXT,), LTREE, Ltree.parse),
        Function.by("ltree2text", (LTREE,), TEXT, Ltree.__str__),
        Function.by("lca", (_PATHS,), LTREE, lambda paths: _common_ancestor(*_elements(paths)), nullable=True),
        *(
            Function.by("lca", (LTREE,) * n, LTREE, _common_ancestor, nullable=True)
            for n in range(2, _MOST_LCA_ARGUMENTS + 1)
        ),
    ],
    operators=[
        *(Function.by("||", args, LTREE, _joined) for args in ((LTREE, LTREE), (LTREE, TEXT), (TEXT, LTREE))),
        *_searches("@>", "<@", LTREE, lambda path, other: other.key.startswith(path.key)),
        *_searches("<@", "@>", LTREE, lambda path, other: path.key.startswith(other.key)),
        *_searches("~", "~", LQUERY, lquery.matches),
        *_searches("?", "?", array_of(LQUERY), _matches_any),
        *_searches("@", "@", SqlType("ltxtquery"), ltxtquery.matches),
    ],
)
