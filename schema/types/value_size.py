"""Estimates of the size of values, in memory and in serialized form."""

from collections.abc import Callable, Iterable, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from operator import itemgetter, length_hint
from sys import getsizeof
from types import NoneType
from typing import Any, Final
from uuid import UUID

from exdbsql.schema.memory.size_limits import (
    MAX_JSONB_BYTES,
    MAX_VALUE_BYTES,
    OBJECT_BYTES,
    POINTER_BYTES,
    SMALL,
    byte_length,
    check_size,
)
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.document_sharing import MOST_MEMBERS
from exdbsql.schema.values.inet import Inet
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.json_text import MAX_DEPTH, too_deep
from exdbsql.schema.values.jsonb import Jsonb, member_columns
from exdbsql.schema.values.record import Record
from exdbsql.schema.values.typed_value import TypedValue

_SMALL: Final = frozenset((type(None), bool, int, float, Decimal, date, datetime))
"""What most values are, so that those are soon passed over."""

INTEGER_BYTES: Final = 28
TEXT_BYTES: Final = 52
"""A string without its characters."""
SHORT_NUMERIC_BYTES: Final = 104
SHORT_NUMERIC_DIGITS: Final = 76
FIXED_BYTES: Final[dict[type, int]] = {
    NoneType: 0, bool: 0, float: 24, date: 32, time: 32, datetime: 48, UUID: 100, Interval: 96, Inet: 104,
}  # fmt: skip
"""The classes whose values all take about the same memory."""

_DOCUMENT_BYTES: Final = 116
_STORED_MEMBER_BYTES: Final = POINTER_BYTES + INTEGER_BYTES
_STORED_TEXT_BYTES: Final = TEXT_BYTES - INTEGER_BYTES
_FEW_DOCUMENTS: Final = 16
_SCALAR_BYTES: Final = 32
_DICT_BYTES: Final = 160
_MEMBER_BYTES: Final = 24
_MEMOIZED_BYTES: Final = 1024
_FIXED_WIDTH: Final = frozenset((type(None), bool, int, float, date, datetime))


def room_behind(values: Iterable[Any], room: int) -> int:
    """What `values` leave of a room of so many bytes; below zero, where they do not fit in, it is not counted to the end.

    Counted are characters, bytes, and eight for each element of arrays and documents; single numbers and dates take nothing.
    """
    for value in values:
        if type(value) in _SMALL:
            continue
        if isinstance(value, (str, bytes)):
            room -= len(value)
        elif isinstance(value, Jsonb):
            if (members := value.members()) is None:
                room = room_behind((value.root,), room)
            else:  # `root` would build a dictionary for a stored object
                keys, nodes = members
                room = room_behind(nodes, room - 8 * len(keys) - sum(map(len, keys)))
        elif isinstance(value, (tuple, list)):
            room = room_behind(value, room - 8 * len(value))
        elif isinstance(value, dict):
            room = room_behind(value.values(), room_behind(value, room - 8 * len(value)))
        elif isinstance(value, (Array, Record)):
            room = room_behind(value, room - 8 * len(value))
        elif isinstance(value, TypedValue):
            room -= value.byte_size()
        if room < 0:
            break
    return room


def rows_fit(rows: Sequence[Sequence[Any]], room: int) -> bool:
    """Whether the values of one or more rows of a result fit into `room` bytes, as `room_behind` counts them."""
    for at, first in enumerate(rows[0]):
        if first is not None and type(first) in _SMALL:
            continue
        try:
            if type(first) is str:
                room -= sum([len(row[at]) for row in rows])
                continue
        except TypeError:  # NULL
            pass
        if first is None or isinstance(first, (str, bytes, Array, Jsonb, Record, TypedValue)):
            values = [value for value in map(itemgetter(at), rows) if value is not None]
            if values and isinstance(values[0], (str, bytes)):
                room -= sum(map(length_hint, values))
            else:
                room = _room_behind_column(values, room)
    return room >= 0


def _room_behind_column(values: Sequence[Any], room: int) -> int:
    """Like `room_behind`, but faster for many values of one class."""
    kinds = set(map(type, values))
    if kinds <= _SMALL:
        return room
    if kinds == {str}:
        return room - sum(map(len, values))
    if kinds != {Jsonb} or (alike := member_columns(values)) is None:
        return room_behind(values, room)
    keys, columns = alike
    room -= (8 * len(keys) + sum(map(len, keys))) * len(values)
    for column in columns:
        room = _room_behind_column(column, room)
    return room


def text_size(value: str | bytes) -> int:
    """The size of a string. One wide character widens all others, so it can exceed the length in UTF-8."""
    if isinstance(value, bytes) or value.isascii():
        return TEXT_BYTES + len(value)
    # Copies are measured, because a string grows when it caches its UTF-8 form.
    if len(value) <= SMALL:
        stored = getsizeof(value + " ")
    else:
        stored = max(getsizeof(value[at : at + SMALL]) for at in range(0, len(value), SMALL)) * len(value) // SMALL
    return max(stored, TEXT_BYTES + byte_length(value))


def slots_size(*names: str) -> Callable[[Any], int]:
    """The `Size` of a type whose values keep their contents in these attributes."""
    return lambda value: OBJECT_BYTES + sum([memory_size(getattr(value, name)) for name in names])


def memory_size(value: Any) -> int:
    """The approximate bytes that a value occupies with all its contents. Shared parts count each time they occur."""
    size = 0
    pending: list[Iterable[Any]] = [(value,)]
    while pending:
        for part in pending.pop():
            if isinstance(part, (str, bytes)):
                size += text_size(part)
            elif type(part) in FIXED_BYTES:
                size += FIXED_BYTES[type(part)]
            elif isinstance(part, (int, Decimal)):
                size += getsizeof(part)
            elif isinstance(part, dict):
                size += _DICT_BYTES + _MEMBER_BYTES * len(part)
                pending += (part, part.values())
            elif isinstance(part, Jsonb):
                pending.append((part.root,))
            elif isinstance(part, TypedValue):
                declared = TYPES.by_name[part.type_name].size
                size += declared if isinstance(declared, int) else declared(part)
            elif isinstance(part, (list, tuple, set, frozenset)):
                size += OBJECT_BYTES + POINTER_BYTES * len(part)
                pending.append(part)
            elif isinstance(part, (Array, Record)):
                size += _SCALAR_BYTES + OBJECT_BYTES + POINTER_BYTES * len(part)
                pending.append(part)
            else:
                size += _SCALAR_BYTES
    return size


def documents_size(documents: Sequence[Jsonb]) -> int:
    """The sum of `document_size`. Documents with the same keys are measured key by key."""
    has_many = len(documents) >= _FEW_DOCUMENTS and set(map(type, documents)) == {Jsonb}
    if not has_many or (alike := member_columns(documents)) is None:
        return sum(map(document_size, documents))
    keys, columns = alike
    size = (_DOCUMENT_BYTES + _STORED_MEMBER_BYTES * len(keys) + len("".join(keys))) * len(documents)
    for nodes in columns:
        kinds = set(map(type, nodes))
        if kinds == {str} and all(map(str.isascii, nodes)):
            size += _STORED_TEXT_BYTES * len(nodes) + sum(map(len, nodes))
        elif not (kinds <= {NoneType, bool} or (kinds == {int} and max(map(int.bit_length, nodes)) < 64)):
            size += _nodes_size(nodes)
    return size


def document_size(document: Jsonb) -> int:
    """The size of a document in its stored form (:mod:`exdbsql.schema.values.document_sharing`)."""
    members = document.members() if type(document) is Jsonb else None
    if members is None or len(members[0]) > MOST_MEMBERS:
        return OBJECT_BYTES + memory_size(document)
    keys, nodes = members
    return _DOCUMENT_BYTES + _STORED_MEMBER_BYTES * len(keys) + len("".join(keys)) + _nodes_size(nodes)


def _nodes_size(nodes: Iterable[Any]) -> int:
    size = 0
    for node in nodes:
        if type(node) is str and node.isascii():
            size += _STORED_TEXT_BYTES + len(node)
        elif not (node is None or type(node) is bool or (type(node) is int and node.bit_length() < 64)):
            size += memory_size(node)
    return size


def serialized_size(value: Any) -> int:
    """The approximate bytes of a value when it is stored or sent. Shared parts make it exceed the size in memory."""
    return _serialized_size((value,), None, {})


def checked_array(elements: tuple[Any, ...], lower: int = 1) -> Array:
    """An array of `elements`. Raises DataError 54000 if its serialized form is too large."""
    if _FIXED_WIDTH.issuperset(map(type, elements)):
        check_size(POINTER_BYTES * len(elements))
        return Array.of_scalars(elements) if lower == 1 else Array.of_elements(elements, lower)
    check_size(_serialized_size(elements, None, {}))
    return Array.of_elements(elements, lower)


def checked_document(root: Any, level: int = 0) -> Jsonb:
    """A document of `root`, which must fit `level` levels deep into another. Raises DataError 54000 or 54001."""
    size = _serialized_size((root,), level, {})
    if size > SMALL:
        check_size(size, MAX_JSONB_BYTES)
    return Jsonb.of_root(root)


def _serialized_size(values: Iterable[Any], level: int | None, known: dict[tuple[int, int | None], int]) -> int:
    """`level` is the depth in a document, or None for no check of the depth. `known` memoizes large containers."""
    size = 0
    for value in values:
        size += POINTER_BYTES
        kind = type(value)
        if kind in _FIXED_WIDTH:
            continue
        if isinstance(value, (str, bytes)):
            size += len(value)
        elif kind is Decimal:
            size += len(str(value))
        elif kind is Jsonb:
            size += _serialized_size((value.root,), level, known)
        elif kind in (dict, list, Array, Record):
            if level is not None and level >= MAX_DEPTH:
                raise too_deep()
            inner = known.get((id(value), level)) if known else None
            if inner is None:
                parts = (*value, *value.values()) if kind is dict else value
                inner = _serialized_size(parts, None if level is None else level + 1, known)
                if inner > _MEMOIZED_BYTES:
                    known[id(value), level] = inner
            size += inner
        elif isinstance(value, TypedValue):
            size += value.byte_size()
        if size > MAX_VALUE_BYTES:
            break
    return size
