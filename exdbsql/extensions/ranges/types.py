"""The range and multirange types, with their text and binary input (PostgreSQL's manual, section 8.17)."""

import re
import struct
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from exdbsql.extensions.ranges.values import RANGES, Extent, Multirange, Range
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.memory.size_limits import OBJECT_BYTES
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.binary_numbers import NUMBER_FORMS
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import (
    memory_size,
)
from exdbsql.schema.values import date_style
from exdbsql.schema.values.conversion import Conversions, mismatch, shortened

BoundForm = Callable[[SqlType, str], BinaryForm]
"""Gives the binary format of a subtype in an encoding."""

_OIDS: Final = {
    "int4range": (3904, 3905), "numrange": (3906, 3907), "tsrange": (3908, 3909),
    "tstzrange": (3910, 3911), "daterange": (3912, 3913), "int8range": (3926, 3927),
    "int4multirange": (4451, 6150), "nummultirange": (4532, 6151), "tsmultirange": (4533, 6152),
    "tstzmultirange": (4534, 6153), "datemultirange": (4535, 6155), "int8multirange": (4536, 6157),
}  # fmt: skip
_FLAGS: Final = re.ASCII | re.DOTALL | re.IGNORECASE
_BOUND: Final = r'((?>[^"\\,)\]]++|\\.|"(?>[^"\\]++|\\.)*+")*+)'
_RANGE: Final = re.compile(rf"\s*+(?:empty|([\[(]){_BOUND},{_BOUND}([\])]))\s*+", _FLAGS)
_OPENING: Final = re.compile(r"\s*+\{(\s*+\}\s*+\Z)?", _FLAGS)
_SEPARATOR: Final = re.compile(r"(,)|\}\s*+\Z", _FLAGS)
_QUOTING: Final = re.compile(r'\\(.)|"((?>[^"\\]++|\\.|"")*+)"', _FLAGS)
_ESCAPE: Final = re.compile(r'\\(.)|"(")', _FLAGS)
_LENGTH: Final = struct.Struct("!I")
_IS_EMPTY, _INCLUDES_LOWER, _INCLUDES_UPPER, _NO_LOWER, _NO_UPPER = 1, 2, 4, 8, 16


def _malformed(kind: str, text: str, example: str) -> DataError:
    message = f'malformed {kind} literal: "{shortened(text)}"'
    return DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION, hint=f"Write a {kind} like {example}.")


def _unquoted(found: re.Match[str]) -> str:
    return found[1] or substituted(_ESCAPE, r"\1\2", found[2])


def _matched(kind: type[Range], found: re.Match[str]) -> Range:
    if found[1] is None:
        return kind()
    lower, upper = (
        kind.subtype.parse(substituted(_QUOTING, _unquoted, text)) if text else None for text in found.group(2, 3)
    )
    return kind.of(lower, upper, found[1] == "(", found[4] == "]")


def _parse_range(kind: type[Range], text: str) -> Range:
    if found := _RANGE.fullmatch(text):
        return _matched(kind, found)
    raise _malformed("range", text, "[1,5), (,5] or empty")


def _parse_multirange(kind: type[Multirange], text: str) -> Multirange:
    parts: list[Range] = []
    mark = _OPENING.match(text)
    if mark and mark[1]:
        return kind()
    while mark and (found := _RANGE.match(text, mark.end())):
        if preempted:
            give_way()
        parts.append(_matched(kind.range, found))
        if (mark := _SEPARATOR.match(text, found.end())) and not mark[1]:
            return kind(parts)
    raise _malformed("multirange", text, "{[1,3),[5,7)} or {}")


def _with_length(data: bytes) -> bytes:
    return _LENGTH.pack(len(data)) + data


def _fields(data: bytes, at: int, count: int) -> list[bytes]:
    """The fields with a length prefix that make up the rest of the data."""
    fields = []
    for _ in yielding(range(count)):
        start = at + 4
        at = start + _LENGTH.unpack_from(data, at)[0]
        fields.append(data[start:at])
    if at != len(data):
        raise ValueError("invalid range size")
    return fields


def _encode_range(form: BoundForm, value: Range, encoding: str = "utf-8") -> bytes:
    if value.empty:
        return b"\1"
    encode, start, end = form(value.subtype, encoding).encode, value.start, value.end
    flags = _NO_LOWER if len(start) == 1 else 0 if start[2] else _INCLUDES_LOWER
    flags |= _NO_UPPER if len(end) == 1 else _INCLUDES_UPPER if end[2] else 0
    return b"".join([bytes((flags,)), *[_with_length(encode(cut[1])) for cut in (start, end) if len(cut) > 1]])


def _decode_range(form: BoundForm, kind: type[Range], data: bytes, encoding: str = "utf-8") -> Range:
    (flags,) = data[:1]
    if flags & _IS_EMPTY:
        _fields(data, 1, 0)
        return kind()
    decode, coerce = form(kind.subtype, encoding).decode, kind.subtype.coerce
    has_lower, has_upper = not flags & _NO_LOWER, not flags & _NO_UPPER
    bounds = [coerce(decode(field)) for field in _fields(data, 1, has_lower + has_upper)]
    lower, upper = bounds[0] if has_lower else None, bounds[-1] if has_upper else None
    return kind.of(lower, upper, not flags & _INCLUDES_LOWER, bool(flags & _INCLUDES_UPPER))


def _encode_multirange(form: BoundForm, value: Multirange, encoding: str = "utf-8") -> bytes:
    return _LENGTH.pack(len(value.parts)) + b"".join(
        _with_length(_encode_range(form, part, encoding)) for part in yielding(value.parts)
    )


def _decode_multirange(form: BoundForm, kind: type[Multirange], data: bytes, encoding: str = "utf-8") -> Multirange:
    return kind(
        _decode_range(form, kind.range, field, encoding)
        for field in yielding(_fields(data, 4, _LENGTH.unpack_from(data)[0]))
    )


def _conversions(kind: type[Extent], parse: Any, t: Modifiers) -> Conversions:
    def read(text: str) -> Any:
        value = parse(kind, text)
        if (spellings := date_style.current.get().spellings) is not None:
            spellings[text] = date_style.DEFAULT.run(str, value)
        return value

    def coerce(value: Any) -> Any:
        if type(value) is kind or value is None:
            return value
        if isinstance(value, str):
            return read(value)
        raise mismatch(t.name, value)

    return Conversions(None, None, coerce, read, str)


def _size(value: Range | Multirange) -> int:
    if isinstance(value, Multirange):
        return 2 * OBJECT_BYTES + sum(map(_size, value.parts))
    return OBJECT_BYTES + sum(OBJECT_BYTES + memory_size(cut[1]) for cut in (value.start, value.end) if len(cut) > 1)


def _definition(kind: type[Extent], subtype: str, family: str, parse: Any, binary: BinaryForm) -> TypeDefinition:
    name, alignment = kind.name, "d" if kind.name.startswith(("int8", "ts", "time", "float8", "interval")) else "i"
    return TypeDefinition(
        name, name, *_OIDS.get(name, (0, 0)), -1, f"R{alignment}x", _size, partial(_conversions, kind, parse), (name,),
        binary=binary, io_prefix=f"{family}_", subtype=subtype,
    )  # fmt: skip


def definitions_of(kind: type[Range], form: BoundForm) -> tuple[TypeDefinition, TypeDefinition]:
    """The definitions for a class of ranges and for its multiranges."""
    many, has_text = kind.multirange, kind.subtype.is_text
    of_range = BinaryForm(partial(_encode_range, form), partial(_decode_range, form, kind), has_text)
    of_many = BinaryForm(partial(_encode_multirange, form), partial(_decode_multirange, form, many), has_text)
    return (
        _definition(kind, kind.subtype.name, "range", _parse_range, of_range),
        _definition(many, kind.name, "multirange", _parse_multirange, of_many),
    )


TYPES: Final = tuple(
    one for kind in RANGES for one in definitions_of(kind, lambda subtype, _: NUMBER_FORMS[subtype.name])
)
