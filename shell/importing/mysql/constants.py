"""Decodes the constants of a dump into the input syntax of the target's types."""

import re
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import partial
from typing import Final

from exdbsql.shell.importing.mysql.times import elapsed, full_year, moment
from exdbsql.shell.importing.translation.values import duration

ZERO_DATE: Final = b"'0000-00-00"
NUMBER_TYPES: Final = ("smallint", "integer", "bigint", "numeric", "real", "double")
TEXT_TYPES: Final = ("text", "varchar", "char")
MYSQL_LATIN1: Final = "mysql-latin1"
# Big5, GBK and Shift JIS are missing because the second byte of a character can be a backslash.
CODECS: Final = {
    **dict.fromkeys(["", "utf8", "utf8mb3", "utf8mb4", "binary", "ascii", "default"], "utf-8"),
    **{name: name for name in ("cp1250", "cp1251", "cp1256", "cp1257", "cp850", "cp852", "cp866", "latin2", "latin5")},
    **{name: name for name in ("greek", "hebrew", "tis620", "macroman", "ujis", "euckr", "gb2312")},
    "latin1": MYSQL_LATIN1,
    "latin7": "iso8859-13",
    "koi8r": "koi8-r",
    "koi8u": "koi8-u",
}
CONSTANT: Final = re.compile(
    r"""(?is)(?:n|_\w+)?['"].*|b'[01]*'|x'[\da-f]*'|0[xb][\da-f]+|[-+]?\.?\d[-+\d.e]*|true|false"""
)

# MySQL's latin1 is Windows-1252, whose five unassigned bytes stand for themselves.
_LATIN1: Final = "".join(bytes([byte]).decode("cp1252", "ignore") or chr(byte) for byte in range(256))
_ESCAPES: Final = {
    rb"\0": b"\0",
    rb"\b": b"\b",
    rb"\n": b"\n",
    rb"\r": b"\r",
    rb"\t": b"\t",
    rb"\Z": b"\x1a",
    rb"\%": rb"\%",
    rb"\_": rb"\_",
}
_ESCAPE_BY_QUOTE: Final = {ord("'"): re.compile(rb"(?s)\\.|''"), ord('"'): re.compile(rb'(?s)\\.|""')}
_TRUTH: Final = {b"true": b"1", b"false": b"0"}
_BINARY_PREFIXES: Final = (b"0x", b"x'", b"b'", b"0b")
_INTRODUCER: Final = re.compile(rb"[nN](?=')|_(\w+)\s*")
_NUMBER: Final = re.compile(rb"[-+.\d]+([eE].*)?")
_SHORT_DATE: Final = re.compile(r"\d\d?[-/.]\d\d?[-/.]\d")
_INTEGER: Final = re.compile(r"-?[0-9]{1,20}")
_QUOTED_DECIMAL: Final = re.compile(rb"'-?\d+\.\d+'")
_BACKSLASH: Final = ord("\\")


class ConstantError(Exception):
    """A constant has no certain value in the target's type. The message says what the user can do."""


def decode(data: bytes, encoding: str, errors: str = "strict") -> str:
    """Decodes with a Python codec or `MYSQL_LATIN1`."""
    if encoding == MYSQL_LATIN1:
        return data.decode("latin-1").translate(_LATIN1)
    return data.decode(encoding, errors)


def content(constant: bytes) -> bytes:
    """Returns the bytes of a string, or the digits of a number."""
    if escapes := _ESCAPE_BY_QUOTE.get(constant[0]):
        body = constant[1:-1]
        return escapes.sub(_unescape, body) if _BACKSLASH in body or constant[0] in body else body
    if introducer := _INTRODUCER.match(constant):
        return content(constant[introducer.end() :])
    constant = constant.lower()
    if not constant.startswith(_BINARY_PREFIXES):
        return _TRUTH.get(constant, constant)
    digits = constant[2:].rstrip(b"'").decode()
    if constant.startswith((b"b", b"0b")):
        return int(digits or "0", 2).to_bytes((len(digits) + 7) // 8)
    return bytes.fromhex("0" * (len(digits) % 2) + digits)


def converter(
    source_type: str | None, arguments: Sequence[str], target_type: str, encoding: str, zone: str
) -> Callable[[bytes], str | None]:
    """Returns a function from a constant other than NULL to its text in the target. A zero date becomes None."""
    text = _stored_text(source_type or target_type.partition(" ")[0].partition("(")[0], arguments, encoding)
    if target_type == "bytea":
        if source_type and source_type.endswith(("char", "text")):
            return lambda constant: "\\x" + text(constant).encode().hex()
        size = int("".join(filter(str.isdecimal, arguments))[:3] or 1) if source_type == "binary" else 0
        return lambda constant: "\\x" + content(_printed(constant)).ljust(size, b"\0").hex()
    if target_type == "point" and source_type in ("point", "geometry"):
        return _point
    if target_type.startswith("bit"):
        width = re.sub(r"\D", "", target_type) or "1"
        return lambda constant: format(_bits(constant), f"0{width}b")
    if source_type == "bit" or (source_type is None and target_type == "boolean"):
        return lambda constant: str(_bits(constant))
    if target_type.startswith(("date", "timestamp")):
        suffix = f" {zone}" if "tz" in target_type or "with time" in target_type else ""
        return lambda constant: None if constant.startswith(ZERO_DATE) else _whole_date(text(constant)) + suffix
    if target_type.startswith("interval"):
        return lambda constant: duration(int(value)) if _INTEGER.fullmatch(value := text(constant)) else value
    if target_type == "uuid" and source_type == "binary":
        return lambda constant: content(constant).hex()
    if target_type.startswith(NUMBER_TYPES) and source_type != "year":
        return partial(_number, source_type, encoding)
    return text


def _stored_text(kind: str, arguments: Sequence[str], encoding: str) -> Callable[[bytes], str]:
    """Returns a function from a constant to the value that MySQL stores for it in a column of this type."""

    def text(constant: bytes) -> str:
        if constant[0] in b"nN_" and (introducer := _INTRODUCER.match(constant)):
            if (name := (introducer[1] or b"").decode().lower()) not in CODECS:
                raise ConstantError(f'character set "{name}" is not supported')
            with suppress(UnicodeDecodeError):  # An editor may have saved the script in another encoding.
                return decode(content(constant), CODECS[name])
        return decode(content(constant), encoding)

    def time(constant: bytes) -> str:
        if value := (elapsed if kind == "time" else moment)(text(_printed(constant)).strip()):
            return value
        raise ConstantError(f'"{text(constant)}" has no certain meaning as a {kind} of MySQL; write it in ISO format')

    def year(constant: bytes) -> str:
        value = text(constant).strip()
        return str(full_year(int(value))) if value.isdecimal() and not value[2:] and constant.strip(b"0") else value

    if kind in {"enum", "set"}:
        return lambda constant: _labels(kind, arguments, text(constant), is_number=constant.isdigit())
    if kind.endswith(("char", "text", "character")):
        padding = " " * (kind == "char")
        return lambda constant: text(_printed(constant)).rstrip(padding)
    return time if kind in {"date", "datetime", "timestamp", "time"} else year if kind == "year" else text


def _printed(constant: bytes) -> bytes:
    """Returns a number as MySQL prints it, and any other constant unchanged."""
    if not (number := _NUMBER.fullmatch(constant)):
        return constant
    if number[1]:
        raise ConstantError(f"the number {constant.decode()} has no certain text; write it as a string")
    value = Decimal(constant.decode())
    return format(value or abs(value), "f").encode()


def _labels(kind: str, labels: Sequence[str], text: str, *, is_number: bool) -> str:
    """A number is a position in an enum, and a bit mask in a set. The column's check refuses unknown labels."""
    if not is_number and text in labels:
        return text
    if _INTEGER.fullmatch(text) and 0 <= (number := int(text)) < (
        len(labels) + 1 if kind == "enum" else 2 ** len(labels)
    ):
        return (
            ["", *labels][number] if kind == "enum" else ",".join(x for at, x in enumerate(labels) if number >> at & 1)
        )
    places = {label.lower(): at for at, label in enumerate(labels)} | {label: at for at, label in enumerate(labels)}
    parts = text.rstrip(" ").split(",", -1 if kind == "set" else 0)
    found = {places.get(part, places.get(part.lower(), -1)) for part in parts}
    return text if -1 in found else ",".join(labels[at] for at in sorted(found))


def _whole_date(text: str) -> str:
    if _SHORT_DATE.match(text):
        raise ConstantError(f'the order of day, month and year in "{text}" is unknown; --type COLUMN=text keeps it')
    if "-00" in text[:10] or text.startswith("0000-"):
        raise ConstantError(f'"{text}" has a zero year, month or day; --type COLUMN=text keeps such dates')
    return text


def _number(source_type: str | None, encoding: str, constant: bytes) -> str:
    if constant.lower().startswith(_BINARY_PREFIXES):
        return str(_bits(constant))
    # A dump writes the BIT value 49 as '1'. phpMyAdmin also quotes decimals.
    if source_type is None and constant.startswith(b"'") and not _QUOTED_DECIMAL.fullmatch(constant):
        raise ConstantError("a quoted value can be digits or a BIT value; dump the table with its CREATE TABLE")
    return decode(content(constant), encoding)


def _point(constant: bytes) -> str:
    if len(data := content(constant)) != 25 or data[4:9] != b"\1\1\0\0\0":
        raise ConstantError("the geometry is not a point")
    return str(struct.unpack("<2d", data[9:]))


def _bits(constant: bytes) -> int:
    constant = _TRUTH.get(constant.lower(), constant)
    return int(constant) if constant.isdigit() else int.from_bytes(content(constant))


def _unescape(match: re.Match[bytes]) -> bytes:
    return _ESCAPES.get(match[0]) or match[0][1:]
