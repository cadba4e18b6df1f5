"""The import path that rows pickled by release 0.1.0 name."""

from exdbsql.schema.values.special_numbers import ordered_float, special

__all__ = ["ordered_float", "special"]
