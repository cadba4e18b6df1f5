"""Takes the values of columns from index entries and stored keys, for index-only reads.

This works for the types whose equal values are identical. A key has lost the scale of a numeric or the case of a citext.
The results have the forms of :mod:`exdbsql.schema.types.row_encoding`.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any, Final

from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.types.column_decoding import EPOCH

_EPOCH_DAY: Final = EPOCH.toordinal()
_INTEGER: Final = b"|".join(rb"\x%x.{%d}" % (tag, size) for size in range(10) for tag in (0x80 + size, 0x7F - size))


def _integer(key: bytes) -> int:
    number = int.from_bytes(key[1:]) >> 1
    return number if key[0] >= 0x80 else number + 1 - (1 << 8 * len(key) - 9)


_KINDS: Final[dict[str, tuple[bytes, Callable[[bytes], Any]]]] = {
    **dict.fromkeys(("smallint", "integer", "bigint", "enum"), (_INTEGER, _integer)),
    **dict.fromkeys(
        ("text", "character varying"), (b" [^\0\1]*\0", lambda key: key[1:-1].decode(errors="surrogatepass"))
    ),
    "boolean": (b"\x80|\x81\2", b"\x80".__ne__),
    "uuid": (b"\x22.{16}", lambda key: key[1:]),
    "date": (b"\x31...", lambda key: int.from_bytes(key[1:]) - _EPOCH_DAY),
    "timestamp without time zone": (b"\x32.{8}", lambda key: int.from_bytes(key) - 0x32_8000_0000_0000_0000),
    "timestamp with time zone": (b"\x33.{8}", lambda key: int.from_bytes(key) - 0x33_8000_0000_0000_0000),
}
"""The pattern of the usual keys of each type, and their conversion."""


class EntryValues:
    """Reads the leading parts of an index, as far as they are columns of these types.

    Attributes:
        parts: by the position of a column: its group in the pattern, and the conversion.
    """

    def __init__(self, index: Index | None) -> None:
        self.parts: dict[int, tuple[int, Callable[[bytes], Any]]] = {}
        pattern = b""
        for group, part in enumerate(index.definition if index else (), 1):
            if index is None or part.expression or part.key_rule or part.ignores_padding:
                break
            table = expanded(index.store.definition)
            (at,) = table.column_positions((part.name,))
            kind = table.columns[at].type
            if (known := _KINDS.get(kind.name if kind.labels is None else "enum")) is None:
                break
            pattern += b"(?:(%b)|[\1\xfe])" % known[0]
            self.parts[at] = group, known[1]
        self._match = re.compile(pattern, re.DOTALL).match

    def columns(self, entries: Sequence[bytes], positions: frozenset[int]) -> dict[int, list[Any]]:
        """Return those of some columns that the entries have. An unusual value, such as infinity, gives none."""
        parts = {at: self.parts[at] for at in positions if at in self.parts}
        matches: list[Any] = list(map(self._match, entries)) if parts else []
        if not all(matches):
            return {}
        return {at: [(key := one[group]) and read(key) for one in matches] for at, (group, read) in parts.items()}
