"""Generates the function that encodes rows as DataRow messages.

The function builds a string in which each character stands for one byte, so ASCII values need no encoding call.
Its source depends only on the category of each column.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final
from uuid import UUID

from exdbsql.common.binary_values import INT16, INT32, NULL
from exdbsql.common.result import Row
from exdbsql.engine.mvcc.base.generated_code import define
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.types.sql_types import SqlType

Writer = Callable[[bytearray, Sequence[Row], int, int, int], int]

MANY_ROWS: Final = 128
_BYTES: Final = "latin-1"
_GENERAL: Final = "{v} = {encode}({v}).decode(BYTES)"
_INTEGER: Final = "{v} = repr({v})"
_TEXT: Final = "if type({v}) is not str or not {v}.isascii(): " + _GENERAL
_NUMERIC: Final = "{v} = text if {v} and EXPONENT not in (text := str({v})) else {encode}({v}).decode(BYTES)"
_ASCII: Final = "{v} = {format}({v})"
_ASCII_TYPES: Final = frozenset(
    {"boolean", "double precision", "date", "timestamp without time zone", "timestamp with time zone"}
)
_UUID: Final = "{v} = uuid_text({v})"
_SHORT: Final = 1024


def _uuid_text(value: UUID) -> str:
    text = value.int.to_bytes(16).hex()
    return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


_NAMES: Final = {
    "uuid_text": _uuid_text,
    "BYTES": _BYTES,
    "EMPTY": "",
    "EXPONENT": "E",
    "TAG": "D",
    "NULL": NULL.decode(_BYTES),
    "PREFIXES": [INT32.pack(length).decode(_BYTES) for length in range(_SHORT)],
    "pack": INT32.pack,
}


def row_writer(
    text_types: Sequence[SqlType | None],
    encoders: Sequence[Callable[[Any], bytes]],
    check_size: Callable[[int], None],
    write_batches: Writer,
) -> Writer:
    """The `RowFormat.write` for rows of one or more columns.

    Args:
        text_types: the type of each column, or None for a column in binary format.
        check_size: is called with the bytes that a row has so far, after each long value.
        write_batches: writes what it can of `MANY_ROWS` or more.
    """
    formats = [kind and kind.format for kind in text_types]
    return _generate(tuple(map(_conversion, text_types)))(check_size, write_batches, *encoders, *formats)


def _conversion(kind: SqlType | None) -> str:
    if kind is None:
        return _GENERAL
    if kind.is_integer:
        return _INTEGER
    if kind.is_text:
        return _TEXT
    if kind.name in _ASCII_TYPES:
        return _ASCII
    return {"numeric": _NUMERIC, "uuid": _UUID}.get(kind.name, _GENERAL)


@text_cache(256)
def _generate(conversions: tuple[str, ...]) -> Callable[..., Writer]:
    numbers = range(len(conversions))

    def each(pattern: str) -> str:
        return "".join(pattern.format(n) + ", " for n in numbers)

    lines = [
        f"def make(check_size, write_batches, {each('encode{}')}{each('format{}')}):",
        " def write(out, rows, start, end, limit_bytes):",
        f"  if end - start >= {MANY_ROWS}: start = write_batches(out, rows, start, end, limit_bytes)",
        "  parts = []; room = limit_bytes - len(out)",
        "  for at in range(start, end):",
        f"   {each('v{}')} = rows[at]; total = {4 * len(numbers) + 6}",
    ]
    for n, conversion in enumerate(conversions):
        lines += [
            f"   if v{n} is None: p{n} = NULL; v{n} = EMPTY",
            "   else:",
            "    " + conversion.format(v=f"v{n}", encode=f"encode{n}", format=f"format{n}"),
            f"    size = len(v{n}); total += size",
            f"    if size < {_SHORT}: p{n} = PREFIXES[size]",
            f"    else: check_size(total); p{n} = pack(size).decode(BYTES)",
        ]
    lines += [
        f"   size = PREFIXES[total] if total < {_SHORT} else pack(total).decode(BYTES)",
        f"   parts += (TAG, size, COUNT, {each('p{0}, v{0}')})",
        "   room -= total",
        "   if room <= 0: end = at + 1; break",
        "  out += EMPTY.join(parts).encode(BYTES)",
        "  return end",
        " return write",
    ]
    return define("make", lines, {**_NAMES, "COUNT": INT16.pack(len(numbers)).decode(_BYTES)})
