"""Decodes users' text files, and knows PostgreSQL's names of encodings.

A file is UTF-8, unless its user or its format declares another encoding. A byte order mark of UTF-8 or UTF-16 overrides
both. Nothing is guessed from the content.
"""

import codecs
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

BYTE_ORDER_MARK: Final = "\ufeff"

_ALIASES: Final = {"unicode": "utf-8", "sql_ascii": "utf-8", "koi8r": "koi8-r", "koi8u": "koi8-u", "koi8": "koi8-r"}


def python_encoding(name: str) -> str | None:
    """Python's name for a text encoding that is named as in PostgreSQL or Python; None if there is none."""
    try:
        found = codecs.lookup(_ALIASES.get(name.lower()) or re.sub(r"(?i)^win-?(?=\d)", "cp", name))
        "".encode(found.name)  # refuses codecs that do not encode text
    except LookupError, ValueError:
        return None
    return found.name


class Decoder:
    """Turns a file's pieces, which are cut anywhere, into text without the byte order mark.

    Args:
        declared: Python's name of the encoding of a file without a mark.
        errors: as for `bytes.decode`.
    """

    def __init__(self, declared: str = "utf-8", errors: str = "strict") -> None:
        import webencodings  # Most programs read no file.

        # The library's own labels are those of browsers, for which latin1 means Windows-1252.
        self._declared = webencodings.Encoding(declared, codecs.lookup(declared))
        self._decoder = webencodings.IncrementalDecoder(self._declared, errors)
        self.decode = self._decoder.decode
        if declared.startswith("utf-32"):  # The library would take its mark for that of UTF-16.
            self.decode = codecs.getincrementaldecoder(declared)(errors).decode

    @property
    def encoding(self) -> str:
        """Python's name of the encoding in use."""
        return (self._decoder.encoding or self._declared).codec_info.name


def file_encoding(start: bytes, declared: str = "utf-8") -> str:
    """The encoding for a stream over the file that begins with `start`. That stream leaves the mark in the text."""
    decoder = Decoder(declared, "ignore")
    with suppress(UnicodeError):  # The codec utf-16 refuses a file without a mark, and so will the stream.
        decoder.decode(start[:3], True)
    return decoder.encoding


def decode_file(data: bytes, declared: str = "utf-8", errors: str = "strict") -> str:
    """The text of a whole file. The arguments are those of `Decoder`.

    Raises:
        UnicodeError: the file has another encoding; the message names the line.
    """
    decoder = Decoder(declared, errors)
    try:
        return decoder.decode(data, True)
    except UnicodeDecodeError as error:
        line = with_line_feeds(error.object[: error.start].decode(decoder.encoding)).count("\n") + 1
        problem = f"line {line} is not {decoder.encoding.upper()} text (byte 0x{error.object[error.start]:02x})"
        raise UnicodeError(f"{problem}; save the file as UTF-8") from None


def read_text(path: Path, errors: str = "strict") -> str:
    """The text of a file, with LF for each line end. Raises OSError, and UnicodeError like `decode_file`."""
    return with_line_feeds(decode_file(path.read_bytes(), errors=errors))


def with_line_feeds(text: str) -> str:
    """`text` with LF for each line end."""
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text
