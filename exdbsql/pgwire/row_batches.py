"""Generates the function that encodes a batch of rows as DataRow messages.

The function builds a string in which each character stands for one byte, so ASCII values need no encoding call.
Its source depends only on the category of each column.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from exdbsql.common.binary_values import INT16, INT32, NULL
from exdbsql.common.result import Row
from exdbsql.engine.mvcc.generated_code import define
from exdbsql.schema.base.caches import text_cache
from exdbsql.schema.types.sql_types import SqlType

_BYTES: Final = "latin-1"
_GENERAL: Final = "{v} = {encode}({v}).decode(BYTES)"
_INTEGER: Final = "{v} = str({v})"
_TEXT: Final = "if type({v}) is not str or not {v}.isascii(): " + _GENERAL
_NUMERIC: Final = "{v} = text if {v} and EXPONENT not in (text := str({v})) else {encode}({v}).decode(BYTES)"
_SHORT: Final = 1024
_PREFIX: Final = f"PREFIXES[{{0}}] if {{0}} < {_SHORT} else pack({{0}}).decode(BYTES)"
_NAMES: Final = {
    "BYTES": _BYTES,
    "EMPTY": "",
    "EXPONENT": "E",
    "TAG": "D",
    "NULL": NULL.decode(_BYTES),
    "PREFIXES": [INT32.pack(length).decode(_BYTES) for length in range(_SHORT)],
    "pack": INT32.pack,
}


def batch_encoder(
    text_types: Sequence[SqlType | None], encoders: Sequence[Callable[[Any], bytes]]
) -> Callable[[Sequence[Row]], bytes]:
    """The encoder for rows of one or more columns. A column in binary format has None in `text_types`."""
    return partial(_generate(tuple(map(_conversion, text_types))), encoders)


def _conversion(kind: SqlType | None) -> str:
    if kind is None:
        return _GENERAL
    if kind.is_integer:
        return _INTEGER
    if kind.is_text:
        return _TEXT
    return _NUMERIC if kind.name == "numeric" else _GENERAL


@text_cache(256)
def _generate(conversions: tuple[str, ...]) -> Callable[..., bytes]:
    count = len(conversions)
    values = "".join(f"v{n}, " for n in range(count))
    fields = "".join(f"p{n}, v{n}, " for n in range(count))
    lines = ["def encode(encoders, rows):", " parts = []", f" for {values} in rows:", f"  total = {4 * count + 6}"]
    for n, conversion in enumerate(conversions):
        lines += [
            f"  if v{n} is None: p{n} = NULL; v{n} = EMPTY",
            "  else:",
            "   " + conversion.format(v=f"v{n}", encode=f"encoders[{n}]"),
            f"   size = len(v{n}); total += size; p{n} = {_PREFIX.format('size')}",
        ]
    lines += [
        f"  parts += (TAG, {_PREFIX.format('total')}, COUNT, {fields})",
        " return EMPTY.join(parts).encode(BYTES)",
    ]
    return define("encode", lines, {**_NAMES, "COUNT": INT16.pack(count).decode(_BYTES)})
