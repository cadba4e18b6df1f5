"""The import path that rows pickled by release 0.1.0 name."""

from exdbsql.schema.values.array import Array

__all__ = ["Array"]
