"""The registry of casts, operators and functions, overload resolution and type conversion.

This package may import `schema` and the storage packages of `engine`. Within `engine/query`, it may import `ir`,
`runtime`, `library`.
"""

from exdbsql.engine.query.functions.built_in import register_all
from exdbsql.engine.query.functions.registry import REGISTRY

register_all(REGISTRY)
