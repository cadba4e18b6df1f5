"""Conversions for array types. The type fixes the element type, but not the number of dimensions.

Values are :class:`exdbsql.schema.values.array.Array`. Lists and tuples are converted element by element.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.array_text import format_array, parse_array
from exdbsql.schema.values.conversion import Conversions, mismatch


def array_conversions(
    name: str, element: Conversions, *, lists_are_elements: bool, delimiter: str = ","
) -> Conversions:
    """Behaviour of the array type `name`. With `lists_are_elements` (json, rows) a list within a list is a value."""
    nested = (Array,) if lists_are_elements else (Array, list, tuple)
    coerce_element: Callable[[Any], Any] = element.coerce

    def convert(value: Any) -> Any:
        return of_sequence(value) if isinstance(value, nested) else coerce_element(value)

    def of_sequence(value: Any) -> Array:
        return Array.of_elements(tuple(map(convert, yielding(value))), value.lower if type(value) is Array else 1)

    def coerce(value: Any) -> Array | None:
        if value is None:
            return None
        if isinstance(value, (Array, list, tuple)):
            return of_sequence(value)
        if isinstance(value, str):
            return parse(value)
        raise mismatch(name, value)

    def parse(text: str) -> Array:
        return parse_array(text, element.parse, delimiter)

    guard = None
    if element.guard is not None and element.exact in (str, int):
        elements = f"all([{element.guard.format(v='element')} for element in {{v}}.elements])"
        guard = f"type({{v}}) is Array and {{v}}.lower == 1 and {elements}"
    return Conversions(None, guard, coerce, parse, lambda value: format_array(value, element.format, delimiter))
