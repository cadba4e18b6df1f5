"""The SQLAlchemy types whose conversions depend on the driver.

A parameter takes its type from its Python value, so only JSON text and lists need a cast.
"""

from collections.abc import Callable
from decimal import Decimal
from typing import Any, Final

from sqlalchemy import types
from sqlalchemy.dialects import postgresql
from sqlalchemy.engine import processors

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


class _Array(postgresql.ARRAY[Any]):
    render_bind_cast = True


COLUMN_TYPES: Final[dict[Any, Any]] = {
    types.Numeric: _Numeric,
    types.Float: _Float,
    types.JSON: _Json,
    postgresql.JSONB: _Jsonb,
    types.ARRAY: _Array,
}
