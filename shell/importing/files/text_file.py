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
from exdbsql.schema.files.encodings import BYTE_ORDER_MARK, marked_encoding, python_encoding

BLOCK_SIZE: Final = 1 << 17
_SAMPLE_SIZE: Final = 1 << 16
# The decoder turns each invalid byte into a lone surrogate, so that the parser can name its line and column.
_ERRORS: Final = "exdbsql.import"
_FIRST_SURROGATE: Final = 0xDC00
_INVALID: Final = re.compile("[\0\ud800-\udfff]")
# The code pages that spreadsheets save in. With all known ones, short files get exotic guesses.
_CODE_PAGES: Final = ("cp1252", "cp1250", "cp1254", "cp1257", "mac_roman", "cp850", "latin2")
_EAST_ASIAN: Final = ("cp932", "gb18030", "cp949", "cp950", "euc_jp")
_OTHER_ALPHABETS: Final = ("cp1251", "cp1253", "cp1255", "cp1256", "cp874", "koi8_r")  # no letter of a word is ASCII
_OTHER_LATIN: Final = ("cp1250", "cp1254", "cp1257", "iso8859-2")
_TIE: Final = 0.01  # a single word such as "naïve" gives a wrong encoding a lead of up to this confidence
_CLEAR_LEAD: Final = 0.016  # a short list of Albanian names gives cp1257 nearly this lead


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


def with_line_feeds(text: str) -> str:
    """`text` with LF for each line end."""
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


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
        if encoding is not None and python_encoding(encoding) is None:
            raise bad_file(path, f'encoding "{encoding}" does not exist', "Examples are utf-8, cp1252 and shift_jis.")
        named = python_encoding(encoding) if encoding else None
        if named in ("utf-16", "utf-32"):
            named += "-be" if start.startswith(b"\0") else "-le"
        known = marked_encoding(start) or named or _unmarked_utf16(start)
        self.encoding = known or _guess_encoding(path)
        is_guess = known is None and self.encoding != "utf-8"
        self.notes = [f"the encoding {self.encoding} is a guess; if it is wrong, set --encoding"] if is_guess else []

    def check_unchanged(self) -> None:
        """Raises DataError if the file was written since the first pass began."""
        if _version(self.path) != self._version:
            raise bad_file(self.path, "the file changed during the import")

    def blocks(self, *, whole_lines: bool = True) -> Iterator[str]:
        """Yields the text. With `whole_lines`, line ends are unchanged and each block ends with one."""
        newline = "" if whole_lines else None
        with open_bytes(self.path) as file, io.TextIOWrapper(file, self.encoding, _ERRORS, newline) as text:
            block = "".join("\n" for _ in zip(range(self.skipped_lines), text, strict=False))
            block += text.read(BLOCK_SIZE).removeprefix(BYTE_ORDER_MARK)
            while block:
                if whole_lines:
                    block += text.readline()
                    block += "" if block.endswith(("\n", "\r")) else "\n"
                yield block
                block = text.read(BLOCK_SIZE)

    def invalid(self, place: str, character: str) -> DataError:
        """The error for the character that `find_invalid` found."""
        problem = f'invalid byte 0x{ord(character) & 0xFF:02x} for encoding "{self.encoding}"'
        return bad_file(place, problem, "If the file has another encoding, name it with --encoding.")


def _version(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_size, status.st_mtime_ns


def _unmarked_utf16(start: bytes) -> str | None:
    even, odd = start[::2].count(0), start[1::2].count(0)
    if abs(even - odd) * 4 <= len(start):
        return None
    return "utf-16-be" if even > odd else "utf-16-le"


def _guess_encoding(path: Path) -> str:
    """A file that is mostly UTF-8 counts as damaged UTF-8, because any other encoding would garble the rest."""
    sample = _non_ascii_lines(path)
    text = sample.decode("utf-8", "ignore")
    valid_characters = len(text) - len(text.encode("ascii", "ignore"))
    if len(sample) - len(text.encode()) <= valid_characters:
        return "utf-8"
    words = dict.fromkeys(word for word in re.findall(rb"[@-~\x80-\xff]{2,}", sample) if not word.isascii())
    if not words:  # Single signs such as ½ show no language.
        return "cp1252"
    best, lead = _detect(sample)
    rivals = [word for word in words if word.decode("cp1252", "replace") != word.decode(best, "replace")]
    if best in _OTHER_LATIN and rivals:
        accented = [word for word in rivals if max(word) >= ord("À")]  # not units such as m²
        # Letters that both code pages share can cause the lead, so the words that differ must confirm it.
        is_confirmed = lead > _CLEAR_LEAD and _detect(b" ".join(rivals))[1] > _TIE
        if not is_confirmed and (lead > _TIE or len(accented) > 1):
            western, other = (rivals[0].decode(name, "replace") for name in ("cp1252", best))
            raise bad_file(path, f'"{western}" in cp1252 can also be "{other}" in {best}', "Set --encoding.")
    return best if lead > _TIE else "cp1252"


def _detect(sample: bytes) -> tuple[str, float]:
    """The likeliest encoding, and the lead of its confidence over that of cp1252."""
    import chardet  # slow to import, and rarely needed

    candidates = _CODE_PAGES + _EAST_ASIAN + (_OTHER_ALPHABETS if re.search(rb"[\x80-\xff]{2}", sample) else ())
    found = chardet.detect_all(sample, ignore_threshold=True, include_encodings=candidates)
    scores = {codecs.lookup(guess["encoding"] or "utf-8").name: guess["confidence"] for guess in found}
    best = next(iter(scores))
    return best, scores[best] - scores.get("cp1252", -1)


def _non_ascii_lines(path: Path) -> bytes:
    sample = bytearray()
    with open_bytes(path) as file:
        while len(sample) < _SAMPLE_SIZE and (block := file.read(_SAMPLE_SIZE) + file.readline(_SAMPLE_SIZE)):
            if not block.isascii():
                sample += b"".join(line for line in block.splitlines(keepends=True) if not line.isascii())
    return bytes(sample)
