"""The SQLAlchemy types whose conversions depend on the driver."""

from collections.abc import Callable
from datetime import time
from decimal import Decimal
from typing import Any, Final

from sqlalchemy import types
from sqlalchemy.dialects import postgresql
from sqlalchemy.dialects.postgresql import ranges
from sqlalchemy.engine import processors

from exdbsql.schema.values.adaptation import adapt
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.typed_value import TypedValue

_Processor = Callable[[Any], Any] | None


class _Number:
    def result_processor(self: Any, dialect: Any, coltype: Any) -> _Processor:
        is_float = str(coltype).removesuffix("[]") in ("real", "double precision")
        if not self.asdecimal:
            return None if is_float else processors.to_float
        scale = self._effective_decimal_return_scale
        return processors.to_decimal_processor_factory(Decimal, scale) if is_float else None


class _Numeric(_Number, types.Numeric[Any]):
    pass


class _Float(_Number, types.Float[Any]):
    pass


class _Document:
    render_bind_cast = True

    def result_processor(self, dialect: Any, coltype: Any) -> _Processor:
        """The connection has already parsed the document."""
        return None


class _Json(_Document, postgresql.JSON):
    pass


class _Jsonb(_Document, postgresql.JSONB):
    pass


def _with_cast(base: type) -> type:
    """The parameters of this type get a cast, because None and strings have no SQL type of their own."""
    return type(f"_{base.__name__}", (base,), {"render_bind_cast": True})


class _Text(types.Text):
    def bind_processor(self, dialect: Any) -> _Processor:
        return _assignable_to_text


def _assignable_to_text(value: Any) -> Any:
    """pandas declares columns of bytes, lists and dicts as text. As in PostgreSQL, they receive the text form."""
    if type(value) is str:
        return value
    value = adapt(value)
    if isinstance(value, bytes):
        return f"\\x{value.hex()}"
    if isinstance(value, list):
        return Array(map(_assignable_to_text, value))
    return Jsonb(value) if isinstance(value, dict) else value


class _Hstore(postgresql.HSTORE):
    """The driver takes and returns dicts."""

    render_bind_cast = True

    def bind_processor(self, dialect: Any) -> _Processor:
        return lambda value: dict(value) if isinstance(value, dict) else value

    def result_processor(self, dialect: Any, coltype: Any) -> _Processor:
        return None


# SQLAlchemy before 2.0.26 has neither of these classes.
_RangeImpl: Any = getattr(ranges, "AbstractSingleRangeImpl", None) or vars(ranges)["AbstractRangeImpl"]
_MultiRangeValue: Any = getattr(ranges, "MultiRange", list)


class _Range(_RangeImpl):  # type: ignore[misc]  # the base depends on the version
    def bind_processor(self, dialect: Any) -> _Processor:
        return _range_text


class _MultiRange(ranges.AbstractMultiRangeImpl[Any]):
    def bind_processor(self, dialect: Any) -> _Processor:
        return lambda value: _range_text([value] if isinstance(value, ranges.Range) else value)


def _range_text(value: Any) -> Any:
    if isinstance(value, (list, tuple)):
        return "{" + ",".join(map(_range_text, value)) + "}"
    if not isinstance(value, ranges.Range):
        return value
    lower, upper = ("" if bound is None else f'"{bound}"' for bound in (value.lower, value.upper))
    return "empty" if value.empty else f"{value.bounds[0]}{lower},{upper}{value.bounds[1]}"


def load_value(value: TypedValue) -> Any:
    """A value as SQLAlchemy's drivers return it. Types of other packages, such as pgvector's, expect the text."""
    found = value.to_python()
    if value.type_name.endswith("multirange"):
        return _MultiRangeValue(map(load_value, found.parts))
    if value.type_name.endswith("range"):
        return ranges.Range(empty=True) if found.empty else ranges.Range(found.lower, found.upper, bounds=found.bounds)
    return found if isinstance(found, (str, time)) or type(found) is dict else str(value)


COLUMN_TYPES: Final[dict[Any, Any]] = {
    types.Numeric: _Numeric,
    types.Text: _Text,
    types.Float: _Float,
    types.JSON: _Json,
    postgresql.JSONB: _Jsonb,
    postgresql.HSTORE: _Hstore,
    ranges.AbstractRange: _Range,
    ranges.AbstractMultiRange: _MultiRange,
    types.ARRAY: _with_cast(postgresql.ARRAY),
    **{base: _with_cast(base) for base in (types.SmallInteger, types.Integer, types.BigInteger)},
    **{base: _with_cast(base) for base in (types.Date, types.Time, types.DateTime)},
}
