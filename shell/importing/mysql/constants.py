"""Decodes the constants of a dump into the input syntax of the target's types."""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from exdbsql.shell.importing.translation.values import duration

ZERO_DATE: Final = b"'0000-00-00"
NUMBER_TYPES: Final = ("smallint", "integer", "bigint", "numeric", "real", "double")
TEXT_TYPES: Final = ("text", "varchar", "char")
MYSQL_LATIN1: Final = "mysql-latin1"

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
_BINARY_PREFIXES: Final = (b"0x", b"x'", b"b'")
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
    constant = constant.lower()
    if not constant.startswith(_BINARY_PREFIXES):
        return _TRUTH.get(constant, constant)
    digits = constant[2:].rstrip(b"'").decode()
    if constant.startswith(b"b"):
        return int(digits or "0", 2).to_bytes((len(digits) + 7) // 8)
    return bytes.fromhex("0" * (len(digits) % 2) + digits)


def converter(source_type: str | None, target_type: str, encoding: str, zone: str) -> Callable[[bytes], str | None]:
    """Returns a function from a constant other than NULL to its text in the target. A zero date becomes None."""

    def text(constant: bytes) -> str:
        return decode(content(constant), encoding)

    if target_type == "bytea":
        if source_type and source_type.endswith(("char", "text")):
            return lambda constant: "\\x" + text(constant).encode().hex()
        return lambda constant: "\\x" + content(constant).hex()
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
    if target_type.startswith(NUMBER_TYPES):
        return partial(_number, source_type, encoding)
    return text


def _whole_date(text: str) -> str:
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


def _bits(constant: bytes) -> int:
    constant = _TRUTH.get(constant.lower(), constant)
    return int(constant) if constant.isdigit() else int.from_bytes(content(constant))


def _unescape(match: re.Match[bytes]) -> bytes:
    return _ESCAPES.get(match[0]) or match[0][1:]
