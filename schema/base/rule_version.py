"""The switch of :mod:`exdbsql.schema.base.coercion_rules`. It is here because the types also depend on it."""

from contextvars import ContextVar
from typing import Final

version_1: Final = ContextVar("coercion rules of version 1", default=False)
