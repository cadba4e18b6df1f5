"""Registers the aggregates. A jsonpath converts to text implicitly, because the path functions take text."""

from collections.abc import Sequence
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function, Poly
from exdbsql.engine.query.library import json_values
from exdbsql.engine.query.library.json_constructors import kept_members
from exdbsql.extensions.sql_json import MANIFEST
from exdbsql.extensions.sql_json.types import NAME
from exdbsql.schema.types.sql_types import JSON, JSONB, TEXT, SqlType


def _aggregate(name: str) -> Function:
    result, is_object = JSONB if name.startswith("jsonb") else JSON, "object" in name
    plain = getattr(json_values, name.removesuffix("_strict").removesuffix("_unique"))

    def aggregate(rows: Sequence[Any]) -> Any:
        if not rows:
            return None
        if is_object:
            kept = kept_members(rows, result == JSONB, "strict" in name, "unique" in name)
        else:
            kept = [value for value in rows if value is not None]
        return plain(kept) if kept else result.parse("{  }" if is_object else "[]")

    args = (Poly.ANY,) * (1 + is_object)
    return Function(name, args, result, f"{name}({{0}})", strict=False, nullable=True, names=((name, aggregate),))


MODULE: Final = Module(
    aggregates=[_aggregate(name) for name in MANIFEST.functions],
    casts=[Cast(SqlType(NAME), TEXT, CastContext.IMPLICIT, "str({0})")],
)
