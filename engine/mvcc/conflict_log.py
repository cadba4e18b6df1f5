"""The latest rows of one DISTRIBUTED table that have lost a conflict on this node. ``exdb_conflicts`` shows them."""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.dot_aliases import DotAliases
from exdbsql.engine.mvcc.versions import Row
from exdbsql.schema.types.codec import pack, unpack

MAX_ENTRIES: Final = 1000
MAX_BYTES: Final = 1 << 20
MAX_ENTRY_BYTES: Final = 1 << 18


class ResolvedConflict(NamedTuple):
    """An entry. It names its columns, because it outlasts DDL. A deletion has no row.

    Attributes:
        json_columns: the columns whose texts are JSON documents.
    """

    time_us: int
    rule: str
    columns: Sequence[str]
    key_columns: Sequence[str]
    json_columns: Sequence[str]
    losing_row: Row | None
    losing_node: int
    winning_row: Row | None
    winning_node: int


class ConflictLog:
    """A queue of packed entries that drops the oldest. `total` also counts the dropped ones.

    The `aliases` of the winning rows are stored with it.
    """

    __slots__ = ("_bytes", "_entries", "aliases", "total")

    def __init__(self, total: int = 0, entries: Sequence[bytes] = (), aliases: bytes = b"") -> None:
        self.aliases = DotAliases(aliases)
        self.total = total
        self._entries = deque(entries)
        self._bytes = sum(map(len, entries))

    def __iter__(self) -> Iterator[ResolvedConflict]:
        """Capture the entries, oldest first. They may be read after the commit lock is released."""
        return (ResolvedConflict(*unpack(entry, None, False)) for entry in list(self._entries))

    def add(self, conflict: ResolvedConflict) -> None:
        """Add an entry. One that is too large loses its long values."""
        entry = pack(tuple(conflict))
        if len(entry) > MAX_ENTRY_BYTES:
            losing, winning = _shortened(conflict.losing_row), _shortened(conflict.winning_row)
            entry = pack(tuple(conflict._replace(losing_row=losing, winning_row=winning, json_columns=())))
        self._append(entry)
        self.total += 1

    def extend(self, other: "ConflictLog") -> None:
        """Add the entries of another log, unless they are here already. Recovery can repeat the commit of an exchange."""
        if other._entries and other._entries[-1] not in self._entries:
            for entry in other._entries:
                self._append(entry)
            self.total += other.total

    def _append(self, entry: bytes) -> None:
        self._entries.append(entry)
        self._bytes += len(entry)
        while len(self._entries) > MAX_ENTRIES or self._bytes > MAX_BYTES:
            self._bytes -= len(self._entries.popleft())

    def to_wire(self) -> list[Any]:
        """Return the constructor's arguments, as the last fields of a record. An empty log has none."""
        aliases = self.aliases.to_wire()
        return [self.total, list(self._entries), *aliases] if self.total or aliases else []


def _shortened(row: Row | None) -> Row | None:
    if row is None:
        return None
    limit = MAX_ENTRY_BYTES // (2 * len(row))
    return tuple(value if (size := len(pack(value))) <= limit else f"({size} bytes omitted)" for value in row)
