"""Gives int2vector, oidvector and TG_ARGV the lower bound 0.

Their types imply that bound (`is_vector`), because a session may be unable to make an array that has it.
"""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Expr, python_call
from exdbsql.schema.types.catalog_types import CatalogType, is_vector
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.array_bounds import zero_based

_READING: Final = (
    "array_lower",
    "array_upper",
    "array_dims",
    "array_position",
    "array_positions",
    "generate_subscripts",
)
_KEEPING: Final = ("||", "array_append", "array_prepend", "array_cat", "array_remove", "array_replace")


def from_zero(array: Expr) -> Expr:
    """The operand of an operation that reads the bounds of an array, and whose result does not keep them."""
    return Call(array.type, array.nullable, "cast", "{0}.with_bounds(0)", (array,)) if is_vector(array.type) else array


def as_argument(function: str, vector: Expr) -> Expr:
    """A vector as the argument of a built-in function."""
    return from_zero(vector) if function in _READING else _as_array(vector) if function in _KEEPING else vector


def cast_value(source: SqlType, value: Expr) -> Expr:
    """The result of an explicit cast from `source`."""
    kind = value.known_type
    is_array = kind.is_array and not (isinstance(kind, CatalogType) and kind.alias.endswith("vector"))
    return _as_array(value) if is_vector(source) and is_array else value


def _as_array(vector: Expr) -> Expr:
    return python_call(zero_based, vector.type, vector.nullable, "cast", vector)
