"""Evaluates the constructors of SQL/JSON: JSON_OBJECT, JSON_ARRAY and JSON."""

from collections.abc import Sequence
from typing import Any, Final

from exdbsql.engine.query.library import json_values
from exdbsql.engine.query.library.json_texts import is_json
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.json_text import write

_DUPLICATE_KEY: Final = "22030"


def kept_members(pairs: Sequence[Any], is_jsonb: bool, omits_nulls: bool, is_unique: bool) -> list[Any]:
    """Apply ABSENT ON NULL and WITH UNIQUE KEYS. The key of an omitted member must be unique too."""
    seen = set()
    for key, value in yielding(pairs):
        if key is None and not is_jsonb and (is_unique or value is not None or not omits_nulls):
            raise DataError("null value not allowed for object key", sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
        if is_unique or is_jsonb:
            name = json_values.object_key(key)
            if is_unique and name in seen:
                message = f"duplicate JSON object key value: {write(name)}"
                raise DataError(message, sqlstate=_DUPLICATE_KEY)
            seen.add(name)
    return [pair for pair in pairs if pair[1] is not None or not omits_nulls]


def construct_object(is_jsonb: bool, omits_nulls: bool, is_unique: bool, *values: Any) -> Any:
    """JSON_OBJECT of alternating keys and values."""
    pairs = kept_members(list(zip(values[::2], values[1::2], strict=True)), is_jsonb, omits_nulls, is_unique)
    build = json_values.jsonb_build_object if is_jsonb else json_values.json_build_object
    return build(*(part for pair in pairs for part in pair))


def construct_array(is_jsonb: bool, omits_nulls: bool, *values: Any) -> Any:
    """JSON_ARRAY."""
    build = json_values.jsonb_build_array if is_jsonb else json_values.json_build_array
    return build(*(value for value in values if value is not None or not omits_nulls))


def with_unique_keys(document: str) -> str:
    """``JSON(document WITH UNIQUE KEYS)``."""
    if not is_json(document, unique=True):
        raise DataError("duplicate JSON object key value", sqlstate=_DUPLICATE_KEY)
    return document
