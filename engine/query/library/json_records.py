"""Converts objects of the type json to rows. Unlike in `jsonb_reading`, each member keeps its text."""

from collections.abc import Sequence
from typing import Any

from exdbsql.engine.query.library.json_texts import json_array_elements, raw_elements, raw_members, raw_text
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import SqlType


def json_to_record(document: str, names: Sequence[str], types: Sequence[SqlType]) -> list[tuple[Any, ...]]:
    """The one row of an object."""
    return [_record(document, names, types)]


def json_to_recordset(document: str, names: Sequence[str], types: Sequence[SqlType]) -> list[tuple[Any, ...]]:
    """The rows of an array of objects."""
    return [_record(text, names, types) for (text,) in yielding(json_array_elements(document))]


def _record(text: str, names: Sequence[str], types: Sequence[SqlType]) -> tuple[Any, ...]:
    if not text.lstrip().startswith("{"):
        raise invalid_argument("argument must be an array of objects, or an object")
    members = dict(raw_members(text))
    return tuple(_typed(members.get(name, "null"), t) for name, t in zip(names, types, strict=True))


def _typed(text: str, t: SqlType) -> Any:
    if t.element is not None and text.startswith("["):
        nests = not t.element.is_json
        return t.coerce([_typed(e, t if nests and e.startswith("[") else t.element) for e in raw_elements(text)])
    if t.is_composite and text.startswith("{"):
        fields = dict(t.attributes or ())
        return t.coerce(_record(text, list(fields), list(fields.values())))
    plain = raw_text(text)
    return None if plain is None else t.parse(text if t.is_json else plain)
