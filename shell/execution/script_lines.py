"""The lines of a script, decoded and counted. Line ends stay as they are, because they may be inside a literal.

A script can change its encoding with ``SET client_encoding``. Streams are therefore read as UTF-8 with surrogate escapes,
which preserves every byte, and each line is decoded when it is used.
"""

import io
from collections.abc import Iterable, Iterator
from contextlib import suppress

from exdbsql.schema.files.encodings import BYTE_ORDER_MARK, file_encoding


class ScriptEncodingError(UnicodeError):
    """A script is not text in its encoding. The rest of it is not read."""


class Lines:
    """An iterator over the lines of a script or of COPY data.

    Attributes:
        number: of the line that was returned last.
        encoding: of the following lines. A byte order mark overrides it.
        name: the script's path, or "".
    """

    def __init__(self, lines: Iterable[str], name: str = "") -> None:
        self._lines = self._decoded(lines)
        self.number = 0
        self.encoding = "utf-8"
        self.name = name

    def __iter__(self) -> Iterator[str]:
        return self

    def __next__(self) -> str:
        return next(self._lines)

    def _decoded(self, lines: Iterable[str]) -> Iterator[str]:
        if isinstance(lines, io.TextIOWrapper) and not lines.isatty():
            _prepare(lines)
        is_marked = False
        try:
            for line in lines:
                text = line
                if not self.number and line.startswith(BYTE_ORDER_MARK):
                    is_marked, text = True, line[1:]
                if not self.number and line.startswith("PGDMP\x01"):
                    raise self._error("it is an archive of pg_dump; pg_restore -f FILE converts it to a script")
                if not self.number and "\0" in line[:2]:
                    raise self._error("it has zero bytes and may be UTF-16 without a byte order mark; save it as UTF-8")
                if not text.isascii():
                    text = text.encode("utf-8", "surrogateescape").decode("utf-8" if is_marked else self.encoding)
                self.number += 1
                yield text
        except UnicodeDecodeError as error:
            raise self._error(
                f"it is not {self.encoding.upper()} text (byte 0x{error.object[error.start]:02x} in line {self.number + 1}); "
                "name its encoding with COPY's option ENCODING or at its start, "
                "as with SET client_encoding = 'WIN1252' for Excel's files"
            ) from None

    def _error(self, reason: str) -> ScriptEncodingError:
        return ScriptEncodingError(f"cannot read {self.name or 'the input'}: {reason}")


def _prepare(stream: io.TextIOWrapper) -> None:
    buffer = stream.buffer
    with suppress(io.UnsupportedOperation):  # standard input that was read before is already prepared
        stream.reconfigure(errors="surrogateescape", newline="")
        if isinstance(buffer, io.BufferedReader):
            stream.reconfigure(encoding=file_encoding(buffer.peek()), errors="surrogateescape")
