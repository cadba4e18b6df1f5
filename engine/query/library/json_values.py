"""Builds JSON from SQL values: ``to_json``, ``json_agg`` and others (PostgreSQL's manual, section 9.16)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import date, datetime
from decimal import Decimal
from math import isfinite
from typing import Any, Final

from exdbsql.schema.errors import DataError, invalid_argument, subscript_error
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import SMALL, checked_join
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.datetime_types import format_time
from exdbsql.schema.types.text_types import value_to_text
from exdbsql.schema.types.value_size import checked_document
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.bytes_text import format_bytes
from exdbsql.schema.values.infinity import Infinite
from exdbsql.schema.values.json_text import ordered, write
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.numbers import format_double
from exdbsql.schema.values.record import Record
from exdbsql.schema.values.session_zone import (
    displayed,
    offset_text,
)
from exdbsql.schema.values.typed_value import TypedValue
from exdbsql.schema.versioning.overrides import overridable

_TEXT: Final = frozenset((str,))
_NODES: Final = frozenset((type(None), bool, int, str))
"""The classes whose values are nodes of a document as they are."""


class RawJson(str):
    """A json value whose text is embedded unchanged in another document."""

    __slots__ = ()


# making documents


def node_of(value: Any) -> Any:
    """The node of a document for a SQL value; None is JSON's null."""
    if value is None or isinstance(value, (bool, int)) or type(value) is str:
        return value
    if isinstance(value, Jsonb):
        return value.root
    if isinstance(value, RawJson):
        return Jsonb.parse(value).root
    if isinstance(value, (float, Decimal)):
        number = Decimal(repr(value)) if isinstance(value, float) else value
        return Jsonb(value).root if number.is_finite() else value_to_text(value)
    if isinstance(value, Array):
        return [node_of(element) for element in yielding(value)]
    if isinstance(value, Record):
        return _object_of(value)
    if isinstance(value, TypedValue):
        return Jsonb(value.to_json()).root
    return scalar_text(value)


def _object_of(record: Record) -> dict[str, Any]:
    values, types, made = record.values, record.shape.types, {}
    for name, at in _members_in_order(record.shape.names):
        value = values[at]
        if type(value) is str or type(value) is Array:
            value = embedded(value) if _is_json(types[at]) else value
        made[name] = value if type(value) in _NODES else node_of(value)
    return made


@text_cache(256)
def _members_in_order(names: tuple[str, ...]) -> tuple[tuple[str, int], ...]:
    return tuple(ordered((name, at) for at, name in enumerate(names)).items())


def _is_json(kind: Any) -> bool:
    return kind.name in ("json", "json[]") and not kind.is_enum


def _fields(record: Record) -> Iterator[tuple[str, Any]]:
    for value, (name, kind) in zip(record.values, record.attributes, strict=True):
        yield name, embedded(value) if _is_json(kind) else value


def embedded(value: Any) -> Any:
    """A json value, or an array of them, as a part of another document."""
    if isinstance(value, Array):
        return Array.of_elements(tuple(map(embedded, yielding(value))))
    return None if value is None else RawJson(value)


def scalar_text(value: Any) -> str:
    """The text of a value that is a string in JSON: dates and times by ISO 8601."""
    if isinstance(value, datetime) and not isinstance(value, Infinite):
        local = displayed(value)
        offset = offset_text(local.utcoffset(), with_minutes=True) if local.tzinfo else ""
        return f"{local.date()}T{format_time(local.time())}{offset}"
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, bytes):
        return format_bytes(value)
    return value_to_text(value)


def to_jsonb(value: Any) -> Jsonb:
    """``to_jsonb(value)``."""
    if type(value) is Record:
        return checked_document(_object_of(value))
    return value if isinstance(value, Jsonb) else checked_document(node_of(value))


@overridable
def float_as_json(value: float) -> str:
    """The JSON text of a finite float."""
    return format_double(value) if type(value) is float else value_to_text(value)


def json_text(value: Any, pretty: bool = False) -> str:
    """A value as text of type json, as PostgreSQL spaces it. `pretty` puts each element or field on a line."""
    if isinstance(value, (RawJson, Jsonb)):
        return str(value)
    separator = ",\n " if pretty else ","
    if isinstance(value, Array):
        return "[" + checked_join(separator, map(json_text, yielding(value))) + "]"
    if isinstance(value, Record):
        return "{" + checked_join(separator, (f"{write(name)}:{json_text(v)}" for name, v in _fields(value))) + "}"
    if isinstance(value, float) and isfinite(value):
        return float_as_json(value)
    return write(node_of(value))


def json_build_array(*values: Any) -> str:
    """``json_build_array(...)``."""
    return "[" + checked_join(", ", map(json_text, values)) + "]"


def jsonb_build_array(*values: Any) -> Jsonb:
    """``jsonb_build_array(...)``."""
    return checked_document([node_of(v) for v in values])


def _members(values: Sequence[Any]) -> Iterator[tuple[str, Any]]:
    if len(values) % 2:
        raise invalid_argument(
            "argument list must have even number of elements", hint="the arguments must be alternating keys and values"
        )
    for i in range(0, len(values), 2):
        yield object_key(values[i]), values[i + 1]


def object_key(value: Any) -> str:
    """The text of a value as the key of an object."""
    if value is None:
        raise invalid_argument("the key of a JSON object must not be null")
    if isinstance(value, (Array, Jsonb, RawJson, Record)):
        raise invalid_argument("key value must be scalar, not array, composite, or json")
    return scalar_text(value)


def json_build_object(*values: Any) -> str:
    """``json_build_object(...)``."""
    return "{" + checked_join(", ", (f"{write(k)} : {json_text(v)}" for k, v in _members(values))) + "}"


def jsonb_build_object(*values: Any) -> Jsonb:
    """``jsonb_build_object(...)``."""
    keys = values[::2]
    if len(values) % 2 or not _TEXT.issuperset(map(type, keys)):
        return checked_document(ordered((k, node_of(v)) for k, v in _members(values)))
    made, length = {}, 0
    for name, at in _members_in_order(keys):
        value = made[name] = values[2 * at + 1]
        length += len(name)
        if type(value) is str:
            length += len(value)
        elif type(value) not in _NODES:
            made[name], length = node_of(value), SMALL
    return Jsonb.of_root(made) if length < SMALL else checked_document(made)


@overridable
def json_object_of(*arrays: Array) -> list[tuple[str, Any]]:
    """The members of ``json_object(text[])`` and ``json_object(keys, values)``."""
    if max(len(array.dimensions) for array in arrays) > 3 - len(arrays):
        raise subscript_error("wrong number of array subscripts")
    if len(arrays) == 2:
        if len(arrays[0]) != len(arrays[1]):
            raise subscript_error("mismatched array dimensions")
        pairs = list(zip(arrays[0], arrays[1], strict=True))
    elif len(arrays[0].dimensions) == 2:
        if arrays[0].dimensions[1] != 2:
            raise subscript_error("array must have two columns")
        pairs = [tuple(pair) for pair in arrays[0]]
    else:
        if len(arrays[0]) % 2:
            raise subscript_error("array must have even number of elements")
        pairs = list(zip(arrays[0][::2], arrays[0][1::2], strict=True))
    if any(key is None for key, _ in yielding(pairs)):
        raise DataError("null value not allowed for object key", sqlstate="22004")
    return pairs


def json_object(*arrays: Array) -> str:
    """``json_object(...)``."""
    return "{" + checked_join(", ", (f"{write(k)} : {json_text(v)}" for k, v in json_object_of(*arrays))) + "}"


def jsonb_object(*arrays: Array) -> Jsonb:
    """``jsonb_object(...)``."""
    return checked_document(ordered(json_object_of(*arrays)))


def json_agg(values: Sequence[Any]) -> str | None:
    """``json_agg``."""
    if not values:
        return None
    return "[" + checked_join(", ", map(json_element, yielding(values))).removeprefix("\n ") + "]"


def json_element(value: Any) -> str:
    """The text of a value in what ``json_agg`` gives, where it is not the first one; arrays and rows begin a line."""
    return f"\n {json_text(value)}" if isinstance(value, (Array, Record)) else json_text(value)


def jsonb_agg(values: Sequence[Any]) -> Jsonb | None:
    """``jsonb_agg``."""
    return jsonb_build_array(*values) if values else None


def json_object_agg(pairs: Sequence[tuple[Any, Any]]) -> str | None:
    """``json_object_agg``."""
    if not pairs:
        return None
    return "{ " + checked_join(", ", map(json_member, yielding(pairs))) + " }"


def json_member(pair: tuple[Any, Any]) -> str:
    """The text of a key and its value in what ``json_object_agg`` gives."""
    key, value = pair
    return f"{write(_field(key))} : {json_text(value)}"


def jsonb_object_agg(pairs: Sequence[tuple[Any, Any]]) -> Jsonb | None:
    """``jsonb_object_agg``."""
    return checked_document(ordered(map(member_node, yielding(pairs)))) if pairs else None


def member_node(pair: tuple[Any, Any]) -> tuple[str, Any]:
    """A key and its value in what ``jsonb_object_agg`` gives."""
    key, value = pair
    return _field(key), node_of(value)


def _field(key: Any) -> str:
    if key is None:
        raise invalid_argument("field name must not be null")
    return object_key(key)
