"""The cursor of a connection with `plain_values`, which returns standard classes in place of the database's own."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import timedelta
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, Self

from exdbsql.common.result import Parameters, Row
from exdbsql.dbapi.factory_cursor import FactoryCursor
from exdbsql.dbapi.typed_results import ValueLoader
from exdbsql.schema.types import sql_types
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.inet import Inet
from exdbsql.schema.values.interval import DAYS_PER_MONTH, MONTHS_PER_YEAR, Interval
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.record import Record
from exdbsql.schema.values.typed_value import TypedValue

JsonLoads = Callable[[str], Any]

_DAYS_PER_YEAR: Final = 365
_JSON_TEXT: Final = ("json", "json[]")
_DECIMAL_DIGITS: Final = 38
"""The precision of the decimal type of data frames."""
_BUILT_IN: Final = frozenset(kind.name for kind in vars(sql_types).values() if isinstance(kind, sql_types.SqlType))
_ALREADY_PLAIN: Final = _BUILT_IN - {"json", "jsonb", "interval", "inet", "cidr", "record"}


class PlainCursor(FactoryCursor):
    """Converts the values of each row before the row factory receives it."""

    __slots__ = ()

    def execute(self, sql: str, parameters: Parameters = None) -> Self:
        """As :meth:`Cursor.execute`."""
        super().execute(sql, parameters)
        shape = self._answer[0]
        converted = [
            (position, column.type_name in _JSON_TEXT)
            for position, column in enumerate((shape and shape.columns) or ())
            if column.type_name not in _ALREADY_PLAIN
        ]
        if converted:
            make, loads, load = self._make, self.connection.json_loads, self.connection.value_loader

            def make_plain(row: Row) -> Any:
                values = list(row)
                for position, is_json in converted:
                    values[position] = _plain(values[position], is_json, loads, load)
                return make(tuple(values))

            self._make = make_plain
        return self

    @property
    def description(self) -> list[Any] | None:
        """As :attr:`Cursor.description`. polars chooses its column types by these names."""
        shape = self._answer[0]
        return None if shape is None or shape.description is None else list(map(_described, shape.description))


@lru_cache(4096)
def _described(column: tuple[Any, ...]) -> tuple[Any, ...]:
    name, kind, _, _, precision, scale, _ = column
    element = kind.removesuffix("[]")
    if kind == "numeric" and precision and 0 <= (scale or 0) <= precision <= _DECIMAL_DIGITS:
        kind = "decimal"
    elif not (element in _BUILT_IN or element.startswith("interval ") or TYPES.in_folder(element)):  # an enum type
        kind = "text" if element == kind else "text[]"
    return (name, kind, *column[2:])


def _plain(value: Any, is_json: bool, loads: JsonLoads | None, load: ValueLoader) -> Any:
    kind = type(value)
    if kind is Array:
        return [_plain(element, is_json, loads, load) for element in value.elements]
    if kind is Record:
        return tuple(_plain(field, False, loads, load) for field in value.values)
    if kind is Jsonb:
        return _document(value.root) if loads is None else loads(str(value))
    if kind is EnumValue or kind is Inet:
        return str(value)
    if kind is Interval:
        return _timedelta(value)
    if isinstance(value, TypedValue):  # a field of a record
        return load(value)
    return (loads or json.loads)(value) if is_json and kind is str else value


def _document(node: Any) -> Any:
    """A copy with the classes that `json.loads` would return."""
    if isinstance(node, dict):
        return {key: _document(member) for key, member in node.items()}
    if isinstance(node, list):
        return [_document(element) for element in node]
    if isinstance(node, Decimal):
        return float(node) if int(node.as_tuple().exponent) < 0 else int(node)
    return node


def _timedelta(value: Interval) -> timedelta:
    years = int(value.months / MONTHS_PER_YEAR)
    days = years * _DAYS_PER_YEAR + (value.months - years * MONTHS_PER_YEAR) * DAYS_PER_MONTH + value.days
    return Interval(0, days, value.microseconds).as_timedelta()
