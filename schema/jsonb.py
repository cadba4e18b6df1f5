"""Re-exports :mod:`exdbsql.schema.values.jsonb`. Pickled rows refer to this path."""

from exdbsql.schema.values.jsonb import Jsonb, kind

__all__ = ["Jsonb", "kind"]
