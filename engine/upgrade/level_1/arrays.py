"""The bounds that arrays had at level 1."""

from collections.abc import Iterable
from typing import Any

from exdbsql.engine.query.library.array_values import array_fill, open_bounds
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.array_text import split_bounds


@LEVEL_1.replaces(open_bounds)
def _open_bounds(_: AnyFunction, low: int | None, high: int | None) -> tuple[int | None, int | None]:
    return low, high


@LEVEL_1.replaces(split_bounds)
def _split_bounds(current: AnyFunction, text: str) -> tuple[str, list[range]]:
    body, spans = current(text)
    _require_first_bound(span.start for span in spans)
    return body, spans


@LEVEL_1.replaces(array_fill)
def _array_fill(current: AnyFunction, value: Any, lengths: Array | None, *bounds: Array | None) -> Any:
    made = current(value, lengths, *bounds)
    _require_first_bound(lower for given in bounds for lower in given or ())
    return made


def _require_first_bound(lower_bounds: Iterable[int]) -> None:
    if any(lower != 1 for lower in lower_bounds):
        LEVEL_1.refuse("an array with a lower bound other than 1")
