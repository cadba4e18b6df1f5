"""The forms that reals and OIDs have in results, text and JSON.

A real is stored as the Python float that equals its four bytes: 4.7 is 4.699999809265137. Computations use that value.
Output uses the shortest decimal number that reads back as the same real, as in PostgreSQL.

A value of a type such as regclass is an OID, and its output is a name. In JSON, other identifiers are strings too.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from math import isfinite
from typing import Any, Final

from exdbsql.engine.query.functions.conversions import NAME_CONVERSION
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.schema.model.objects.text_search import SEARCH_TYPES
from exdbsql.schema.types.sql_types import REAL, RECORD, SqlType
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.float_digits import real_digits
from exdbsql.schema.values.numbers import PrintedReal
from exdbsql.schema.values.object_names import NamedOid, named_oid, read_oid
from exdbsql.schema.values.record import Record
from exdbsql.schema.values.typed_value import TypedValue
from exdbsql.schema.versioning.overrides import overridable

_QUOTED: Final = ("oid", "xid", "xid8", "tid")


def _output_form(t: SqlType, is_printed: bool, value: Any) -> Any:
    if type(value) is float:
        if t.name != "real" or not value or not isfinite(value):
            return value
        return PrintedReal(_shortest(value)) if is_printed else _shortest(value)
    if type(value) is int:
        return (
            named_oid(t.name, value)
            if t.is_oid_alias
            else t.format(value)
            if is_printed and t.name in _QUOTED
            else value
        )
    if t.name in SEARCH_TYPES and isinstance(value, TypedValue):  # Only the session knows its name.
        named = NamedOid(value)
        named.oid = vars(value)["oid"]
        return named
    if isinstance(value, Record):
        fields = zip(value.shape.types, value.values, strict=True)
        return Record(tuple(_output_form(kind, is_printed, v) if kind else v for kind, v in fields), value.shape)
    if isinstance(value, Array) and has_output_form(t, is_printed):
        return map_array(value, partial(_output_form, t.element or t, is_printed))
    return value


@lru_cache(maxsize=4096)
def _shortest(value: float) -> float:
    return float(real_digits(value))


def has_output_form(t: SqlType | None, is_printed: bool = False) -> bool:
    """Whether the output form of a type's values may differ from the stored one."""
    scalars = () if t is None else t.scalar_types
    return any(
        one in (REAL, RECORD) or one.is_oid_alias or one.name in (_QUOTED if is_printed else SEARCH_TYPES)
        for one in scalars
    )


@overridable
def for_output(expr: Expr, is_printed: bool = True) -> Expr:
    """`expr` as the argument of a function that prints values of any type."""
    if not has_output_form(expr.type, is_printed):
        return expr
    t = expr.known_type
    call = Call(
        t, expr.nullable, "cast", "output_form({0})", (expr,), names=(("output_form", _printer(t, is_printed)),)
    )
    return replace(call, name=NAME_CONVERSION, volatility="stable") if t.names_objects else call


@lru_cache(maxsize=256)
def _printer(t: SqlType, is_printed: bool) -> Callable[[Any], Any]:
    """Calls are equal only if they have the same function."""
    return lambda value: _output_form(t, is_printed, value)


def with_output_forms(
    run: Callable[..., Any], types: Sequence[SqlType | None], *, is_lazy: bool = False
) -> Callable[..., Any]:
    """Wrap `run`, which returns rows of `types` or None, so that their values have the output form."""
    positions = [(i, t) for i, t in enumerate(types) if t and has_output_form(t)]
    if not positions:
        return run

    def converted(row: tuple[Any, ...]) -> tuple[Any, ...]:
        values = list(row)
        for i, t in positions:
            values[i] = _output_form(t, False, values[i])
        return tuple(values)

    def run_and_convert(*arguments: Any) -> Any:
        rows = run(*arguments)
        if type(rows) is RowFile:
            return rows.mapped(converted)
        return map(converted, rows) if is_lazy else rows and list(map(converted, rows))

    return run_and_convert


def with_names_of_oids(rows: list[Any], types: Sequence[SqlType | None]) -> list[Any]:
    """Rows that a routine has computed, with the output forms of the types such as regclass."""
    named: list[Any] = with_output_forms(lambda: rows, [t if t and t.names_objects else None for t in types])()
    return named


def with_oids_of_names(rows: list[Any], types: Sequence[SqlType | None]) -> list[Any]:
    """The inverse of `with_names_of_oids`, for a routine that reads the result of a utility statement."""
    if not any(t and t.names_objects for t in types):
        return rows
    return [tuple(map(_stored_form, types, row)) for row in rows]


def _stored_form(t: SqlType | None, value: Any) -> Any:
    if value is None or t is None or not t.names_objects:
        return value
    if isinstance(value, Record):
        return Record(tuple(map(_stored_form, value.shape.types, value.values)), value.shape)
    return map_array(value, partial(_stored_form, t.element)) if t.is_array else read_oid(t.name, value)
