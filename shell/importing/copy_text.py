"""Encodes rows in COPY's text format."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import compress

from exdbsql.shell.importing.steps import Chunk

NULL = "\\N"
CHUNK_BYTES = 100_000  # fits one request, during which the client reads the next chunk


def escape(text: str) -> str:
    """Returns `text` as a field. U+FEFF is escaped because COPY removes a leading byte order mark."""
    text = text.replace("\\", "\\\\").replace("\t", "\\t").replace("\n", "\\n").replace("\r", "\\r")
    return text.replace("\ufeff", "\\357\\273\\277")


def field(value: object) -> str:
    """Returns a value as a field: None as NULL, bytes as bytea, and other values as `str` prints them."""
    if value is None:
        return NULL
    if isinstance(value, bytes):
        return "\\\\x" + value.hex()
    return str(value) if isinstance(value, int | float) else escape(str(value))


def encode_lines(lines: Iterable[str]) -> Iterator[Chunk]:
    """Streams rows as chunks. Each line has a row's escaped fields, joined by tabs, and no line ending."""
    batch, size = [], 0
    for line in lines:
        batch.append(line)
        size += len(line) + 1
        if size >= CHUNK_BYTES:
            yield _chunk(batch)
            batch, size = [], 0
    if batch:
        yield _chunk(batch)


def _chunk(lines: list[str]) -> Chunk:
    # A lone surrogate passes, so that the target refuses it with the number of its row.
    return Chunk(("\n".join(lines) + "\n").encode(errors="surrogatepass"), len(lines))


def select_fields(data: bytes, is_kept: Sequence[bool]) -> bytes:
    """Returns the rows with only some of their fields."""
    return b"".join(b"\t".join(compress(line.split(b"\t"), is_kept)) + b"\n" for line in data.splitlines())
