"""The import path that rows pickled by release 0.1.0 name."""

from exdbsql.schema.values.interval import Interval

__all__ = ["Interval"]
