"""Binary string functions: encodings, digests, substrings and bits (PostgreSQL's manual, section 9.5)."""

from __future__ import annotations

import base64
import binascii
import codecs
import hashlib
import re
import string
from typing import Final

from exdbsql.engine.query.runtime.text import concatenated
from exdbsql.schema.errors import DataError, invalid_argument, subscript_error
from exdbsql.schema.memory.size_limits import check_size
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.text_types import unescaped_bytes

_CODECS: Final = {"unicode": "utf-8", "sqlascii": "utf-8", "koi8": "koi8-r", "koi8r": "koi8-r", "koi8u": "koi8-u"}


def encode(data: bytes, form: str) -> str:
    """``encode(bytes, 'hex' | 'base64' | 'escape')``."""
    match form.lower():
        case "hex":
            check_size(2 * len(data))
            return data.hex()
        case "base64":
            check_size(4 * len(data) // 3)
            whole = base64.b64encode(data).decode()
            ends_line = len(data) % 57 == 0  # each full line ends in a line break
            return "\n".join(whole[i : i + 76] for i in yielding(range(0, len(whole) + ends_line, 76)))
        case "escape":
            return "".join("\\\\" if b == 92 else f"\\{b:03o}" if b == 0 or b > 127 else chr(b) for b in yielding(data))
    raise invalid_argument(f'unrecognized encoding: "{form}"', hint="one of base64, escape, hex")


def decode(text: str, form: str) -> bytes:
    """``decode(text, 'hex' | 'base64' | 'escape')``."""
    try:
        match form.lower():
            case "hex":
                return bytes.fromhex(text)
            case "base64":
                return base64.b64decode(text.encode().translate(None, string.whitespace.encode()), validate=True)
            case "escape":
                return unescaped_bytes(text.encode())
    except ValueError, binascii.Error:
        raise invalid_argument(f"invalid {form.lower()} data") from None
    raise invalid_argument(f'unrecognized encoding: "{form}"', hint="one of base64, escape, hex")


def digest(name: str, data: bytes) -> bytes:
    """A digest of SHA-2."""
    return hashlib.new(name, data, usedforsecurity=False).digest()


def md5_of_bytes(data: bytes) -> str:
    """``md5(bytea)``."""
    return hashlib.md5(data, usedforsecurity=False).hexdigest()


def convert_to(text: str, name: str) -> bytes:
    """``convert_to(text, encoding)``."""
    try:
        return text.encode(_codec(name))
    except LookupError, UnicodeError:
        raise DataError(f'cannot convert to encoding "{name}"', sqlstate="22P05") from None


def convert_from(data: bytes, name: str) -> str:
    """``convert_from(bytes, encoding)``."""
    try:
        text = data.decode(_codec(name))
        if b"\0" in text.encode():  # encoding also finds lone surrogates
            raise UnicodeError
    except LookupError, UnicodeError:
        raise DataError(f'invalid byte sequence for encoding "{name}"', sqlstate="22021") from None
    return text


def convert(data: bytes, source: str, target: str) -> bytes:
    """``convert(bytes, source encoding, target encoding)``."""
    return convert_to(convert_from(data, source), target)


def _codec(name: str) -> str:
    """Python's name for an encoding."""
    plain = re.sub("[^a-z0-9]", "", name.lower())
    try:
        return codecs.lookup(
            _CODECS.get(plain) or (f"cp{plain[3:]}" if plain[:3] == "win" and plain[3:].isdigit() else name)
        ).name
    except LookupError, ValueError:
        raise invalid_argument(f'invalid encoding name "{name}"') from None


def get_byte(data: bytes, n: int) -> int:
    """``get_byte``."""
    if not 0 <= n < len(data):
        raise subscript_error(f"index {n} out of valid range, 0..{len(data) - 1}")
    return data[n]


def set_byte(data: bytes, n: int, value: int) -> bytes:
    """``set_byte``."""
    get_byte(data, n)
    return data[:n] + bytes([value & 255]) + data[n + 1 :]


def get_bit(data: bytes, n: int) -> int:
    """``get_bit``: bits are counted from the right of each byte."""
    if not 0 <= n < 8 * len(data):
        raise subscript_error(f"index {n} out of valid range, 0..{8 * len(data) - 1}")
    return data[n // 8] >> n % 8 & 1


def set_bit(data: bytes, n: int, value: int) -> bytes:
    """``set_bit``."""
    if value not in (0, 1):
        raise invalid_argument("new bit must be 0 or 1")
    get_bit(data, n)
    return set_byte(data, n // 8, data[n // 8] & ~(1 << n % 8) | value << n % 8)


def bit_count(data: bytes) -> int:
    """``bit_count``: how many bits are set."""
    return int.from_bytes(data, "big").bit_count()


def overlay_bytes(data: bytes, new: bytes, start: int, length: int | None = None) -> bytes:
    """``overlay``."""
    if start <= 0:
        raise DataError("negative substring length not allowed", sqlstate="22011")
    end = start - 1 + (len(new) if length is None else length)
    return concatenated(concatenated(data[: start - 1], new), data[max(end, 0) :])
