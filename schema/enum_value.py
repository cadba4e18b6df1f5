"""The import path that rows pickled by release 0.1.0 name."""

from exdbsql.schema.values.enum_value import EnumValue

__all__ = ["EnumValue"]
