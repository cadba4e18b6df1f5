"""Re-exports :mod:`exdbsql.schema.values.enum_value`. Pickled rows refer to this path."""

from exdbsql.schema.values.enum_value import EnumValue

__all__ = ["EnumValue"]
