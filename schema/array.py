"""Re-exports :mod:`exdbsql.schema.values.array`. Pickled rows refer to this path."""

from exdbsql.schema.values.array import MAX_DIMENSIONS, Array, too_many_dimensions

__all__ = ["MAX_DIMENSIONS", "Array", "too_many_dimensions"]
