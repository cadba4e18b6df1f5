"""The range and multirange types, with their text and binary input (PostgreSQL's manual, section 8.17)."""

import re
import struct
from functools import partial
from typing import Any, Final

from exdbsql.extensions.ranges.values import RANGES, Extent, Multirange, Range
from exdbsql.schema import sqlstate
from exdbsql.schema.base.preemption import give_way, preempted, yielding
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.binary_numbers import NUMBER_FORMS
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.values import date_style
from exdbsql.schema.values.conversion import Conversions, mismatch, shortened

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
    return found[1] or _ESCAPE.sub(r"\1\2", found[2])


def _matched(kind: type[Range], found: re.Match[str]) -> Range:
    if found[1] is None:
        return kind()
    lower, upper = (kind.subtype.parse(_QUOTING.sub(_unquoted, text)) if text else None for text in found.group(2, 3))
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


def _encode_range(value: Range) -> bytes:
    if value.empty:
        return b"\1"
    encode, start, end = NUMBER_FORMS[value.subtype.name].encode, value.start, value.end
    flags = _NO_LOWER if len(start) == 1 else 0 if start[2] else _INCLUDES_LOWER
    flags |= _NO_UPPER if len(end) == 1 else _INCLUDES_UPPER if end[2] else 0
    return b"".join([bytes((flags,)), *[_with_length(encode(cut[1])) for cut in (start, end) if len(cut) > 1]])


def _decode_range(kind: type[Range], data: bytes) -> Range:
    (flags,) = data[:1]
    if flags & _IS_EMPTY:
        _fields(data, 1, 0)
        return kind()
    decode, coerce = NUMBER_FORMS[kind.subtype.name].decode, kind.subtype.coerce
    has_lower, has_upper = not flags & _NO_LOWER, not flags & _NO_UPPER
    bounds = [coerce(decode(field)) for field in _fields(data, 1, has_lower + has_upper)]
    lower, upper = bounds[0] if has_lower else None, bounds[-1] if has_upper else None
    return kind.of(lower, upper, not flags & _INCLUDES_LOWER, bool(flags & _INCLUDES_UPPER))


def _encode_multirange(value: Multirange) -> bytes:
    return _LENGTH.pack(len(value.parts)) + b"".join(
        _with_length(_encode_range(part)) for part in yielding(value.parts)
    )


def _decode_multirange(kind: type[Multirange], data: bytes) -> Multirange:
    return kind(_decode_range(kind.range, field) for field in yielding(_fields(data, 4, _LENGTH.unpack_from(data)[0])))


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


def _definition(kind: type[Extent], subtype: str, family: str, parse: Any, encode: Any, decode: Any) -> TypeDefinition:
    name, alignment = kind.name, "d" if kind.name.startswith(("int8", "ts")) else "i"
    return TypeDefinition(
        name, name, *_OIDS[name], -1, f"R{alignment}x", partial(_conversions, kind, parse), (name,),
        binary=BinaryForm(encode, partial(decode, kind)), io_prefix=f"{family}_", subtype=subtype,
    )  # fmt: skip


TYPES: Final = tuple(
    definition
    for kind in RANGES
    for definition in (
        _definition(kind, kind.subtype.name, "range", _parse_range, _encode_range, _decode_range),
        _definition(
            kind.multirange, kind.name, "multirange", _parse_multirange, _encode_multirange, _decode_multirange
        ),
    )
)
