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
    """The answer with the values of `Shape.typed_positions` converted. Arrays of such values become lists.

    A ``box[]`` stays an `Array`, because a client cannot tell it from an array of the user's type of that name.
    """
    shape, rows, count, more = answer
    columns = shape.columns or ()
    containers = [(at, Array if columns[at].type_name == "box[]" else list) for at in shape.typed_positions]

    def convert(value: Any, container: Callable[[list[Any]], Any]) -> Any:
        if isinstance(value, TypedValue):
            return load(value)
        if type(value) is NamedOid:
            return str(value)
        return container([convert(one, container) for one in value]) if type(value) is Array else value

    def convert_row(row: Row) -> Row:
        values = list(row)
        for position, container in containers:
            values[position] = convert(values[position], container)
        return tuple(values)

    def convert_page(page: list[Row] | None) -> list[Row] | None:
        return page and list(map(convert_row, page))

    return shape, convert_page(rows), count, None if more is None else lambda: convert_page(more())
