"""Converts the typed values of a result to the values that a Python program gets."""

from collections.abc import Callable
from typing import Any

from exdbsql.common.result import Answer, Row
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.object_names import NamedOid
from exdbsql.schema.values.typed_value import TypedValue

ValueLoader = Callable[[TypedValue], Any]


def to_python(value: TypedValue) -> Any:
    """The default `ValueLoader`."""
    return value.to_python()


def loaded(answer: Answer, load: ValueLoader) -> Answer:
    """The answer with the values of `Shape.typed_positions` converted. Arrays of such values become lists."""
    shape, rows, count, more = answer

    def convert(value: Any) -> Any:
        if isinstance(value, TypedValue):
            return load(value)
        if type(value) is NamedOid:
            return str(value)
        return list(map(convert, value)) if type(value) is Array else value

    def convert_row(row: Row) -> Row:
        values = list(row)
        for position in shape.typed_positions:
            values[position] = convert(values[position])
        return tuple(values)

    def convert_page(page: list[Row] | None) -> list[Row] | None:
        return page and list(map(convert_row, page))

    return shape, convert_page(rows), count, None if more is None else lambda: convert_page(more())
