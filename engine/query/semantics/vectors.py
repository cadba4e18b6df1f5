"""Gives int2vector, oidvector and TG_ARGV the lower bound 0.

Their types imply that bound (`is_vector`), so the values do not store it.
"""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.schema.types.catalog_types import CatalogType, is_vector
from exdbsql.schema.types.sql_types import SqlType

_WITH_BOUNDS: Final = (
    "array_lower",
    "array_upper",
    "array_dims",
    "array_position",
    "array_positions",
    "generate_subscripts",
    "||",
    "array_append",
    "array_prepend",
    "array_cat",
    "array_remove",
    "array_replace",
)
"""The functions that read or keep the bounds of an array."""


def from_zero(array: Expr) -> Expr:
    """The operand of an operation that reads or keeps the bounds of an array."""
    return _zero_based(array) if is_vector(array.type) else array


def as_argument(function: str, vector: Expr) -> Expr:
    """A vector as the argument of a built-in function."""
    return from_zero(vector) if function in _WITH_BOUNDS else vector


def cast_value(source: SqlType, value: Expr) -> Expr:
    """The result of an explicit cast from `source`."""
    kind = value.known_type
    is_array = kind.is_array and not (isinstance(kind, CatalogType) and kind.alias.endswith("vector"))
    return _zero_based(value) if is_vector(source) and is_array else value


def _zero_based(array: Expr) -> Expr:
    return Call(array.type, array.nullable, "cast", "{0}.with_bounds(0)", (array,))
