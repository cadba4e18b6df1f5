"""Reads a text file in blocks of whole lines, in any encoding and with or without gzip."""

import codecs
import gzip
import io
import re
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError
from exdbsql.schema.files.encodings import BYTE_ORDER_MARK, file_encoding, python_encoding
from exdbsql.shell.importing.steps import ENCODING_HINT

BLOCK_SIZE: Final = 1 << 17
# The decoder turns each invalid byte into a lone surrogate, so that the parser can name its line and column.
_ERRORS: Final = "exdbsql.import"
_FIRST_SURROGATE: Final = 0xDC00
_INVALID: Final = re.compile("[\0\ud800-\udfff]")
_ZERO_HINT: Final = "If the file is UTF-16 without a byte order mark, set --encoding utf-16-le or utf-16-be."


def _mark_bytes(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeDecodeError)
    return chr(_FIRST_SURROGATE + error.object[error.start]), error.end


codecs.register_error(_ERRORS, _mark_bytes)


def bad_file(place: object, problem: str, hint: str | None = None) -> DataError:
    """The error for a file, or a place in it, that cannot be imported."""
    return DataError(f"{place}: {problem}", sqlstate=states.BAD_COPY_FILE_FORMAT, hint=hint)


@contextmanager
def open_bytes(path: Path) -> Iterator[io.BufferedReader | gzip.GzipFile]:
    """Opens a file, and decompresses it if needed. Raises DataError if it cannot be read."""
    try:
        with path.open("rb") as file:
            yield gzip.GzipFile(fileobj=file) if file.peek(2).startswith(b"\x1f\x8b") else file
    except (OSError, EOFError, zlib.error) as error:
        raise bad_file(path, f"cannot read the file: {getattr(error, 'strerror', None) or error}") from error


def count_lines(text: str) -> int:
    """The number of line ends, which are LF, CRLF or CR."""
    return text.count("\n") + (text.count("\r") - text.count("\r\n") if "\r" in text else 0)


def find_invalid(text: str) -> int | None:
    """The offset of the first NUL or undecodable byte."""
    try:
        text.encode()
        if "\0" not in text:
            return None
    except UnicodeEncodeError:
        pass
    return next(_INVALID.finditer(text)).start()


class TextFile:
    """A file that can be read several times. Its first `skipped_lines` read as blank, so lines keep their numbers."""

    def __init__(self, path: Path, encoding: str | None, skipped_lines: int) -> None:
        self.path, self.skipped_lines = path, skipped_lines
        with open_bytes(path) as file:
            start = file.read(256)
        self._version = _version(path)
        if (declared := python_encoding(encoding or "utf-8")) is None:
            raise bad_file(path, f'encoding "{encoding}" does not exist', "Examples are utf-8, cp1252 and shift_jis.")
        self.encoding = file_encoding(start, declared)

    def check_unchanged(self) -> None:
        """Raises DataError if the file was written since the first pass began."""
        if _version(self.path) != self._version:
            raise bad_file(self.path, "the file changed during the import")

    def blocks(self, *, whole_lines: bool = True) -> Iterator[str]:
        """Yields the text. With `whole_lines`, line ends are unchanged and each block ends with one."""
        newline = "" if whole_lines else None
        with open_bytes(self.path) as file, io.TextIOWrapper(file, self.encoding, _ERRORS, newline) as text:
            try:
                block = "".join("\n" for _ in zip(range(self.skipped_lines), text, strict=False))
                block += text.read(BLOCK_SIZE).removeprefix(BYTE_ORDER_MARK)
            except UnicodeError:  # The codecs utf-16 and utf-32 need a mark.
                hint = f"Set --encoding {self.encoding}-le or {self.encoding}-be."
                raise bad_file(self.path, "the file has no byte order mark", hint) from None
            if "\0" in block[:2]:  # A parser would report its own rules instead.
                raise self.invalid(f"{self.path}, line 1", "\0")
            while block:
                if whole_lines:
                    block += text.readline()
                    block += "" if block.endswith(("\n", "\r")) else "\n"
                yield block
                block = text.read(BLOCK_SIZE)

    def invalid(self, place: str, character: str) -> DataError:
        """The error for the character that `find_invalid` found."""
        problem = f'invalid byte 0x{ord(character) & 0xFF:02x} for encoding "{self.encoding}"'
        return bad_file(place, problem, _ZERO_HINT if character == "\0" else ENCODING_HINT)


def _version(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_size, status.st_mtime_ns
