"""Character encodings of users' files: PostgreSQL's names for them, and byte order marks."""

import codecs
import re
from typing import Final

BYTE_ORDER_MARK: Final = "\ufeff"
LONGEST_MARK: Final = 4
"""Bytes that `marked_encoding` needs to see."""

_MARKS: Final = (  # the mark of UTF-32LE begins with that of UTF-16LE
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
    (codecs.BOM_UTF8, "utf-8"),
)
_ALIASES: Final = {"unicode": "utf-8", "sql_ascii": "utf-8", "koi8r": "koi8-r", "koi8u": "koi8-u", "koi8": "koi8-r"}


def python_encoding(name: str) -> str | None:
    """Python's name for a text encoding that is named as in PostgreSQL or Python; None if there is none."""
    try:
        found = codecs.lookup(_ALIASES.get(name.lower()) or re.sub(r"(?i)^win-?(?=\d)", "cp", name))
        "".encode(found.name)  # refuses codecs that do not encode text
    except LookupError, ValueError:
        return None
    return found.name


def marked_encoding(start: bytes) -> str | None:
    """The encoding that a byte order mark at the start of a file declares. Its decoder leaves the mark in the text."""
    return next((encoding for mark, encoding in _MARKS if start.startswith(mark)), None)


def decode_file(data: bytes) -> str:
    """The text of a file, without a byte order mark. A file that has no mark is UTF-8.

    Raises:
        UnicodeError: the file has another encoding; the message names the line.
    """
    encoding = marked_encoding(data) or "utf-8"
    try:
        return data.decode(encoding).removeprefix(BYTE_ORDER_MARK)
    except UnicodeDecodeError as error:
        line = data[: error.start].decode(encoding).count("\n") + 1
        raise UnicodeError(
            f"line {line} is not {encoding.upper()} text (byte 0x{data[error.start]:02x}); save the file as UTF-8"
        ) from None
