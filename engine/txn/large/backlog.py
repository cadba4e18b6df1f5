"""Containers on disk for what a large statement needs again later. Their items consist of stored values."""

from collections import deque
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from itertools import chain, islice, repeat
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.disk.record_file import RecordFile
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.txn.large import spilling
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.value_size import memory_size

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState
    from exdbsql.engine.txn.transaction import Transaction

_MOST_BYTES: Final = 32 << 20
_ENTRY_BYTES: Final = 64
_SAMPLE: Final = 4
_KEY_BYTES: Final = 256
_RECENT_KEYS: Final = 2048

Part = tuple[Any, Sequence[Any]]
"""A label, which stays in memory, and its items."""


def most_keys(database: EngineState) -> int:
    """For how many row locks, or other entries for single keys, a transaction has memory."""
    return max(spilling.MOST_KEYS, database.placement.spill_bytes // _KEY_BYTES)


def room_for(txn: Transaction, items: Iterable[Any]) -> int:
    """How many items like the first of these one container may keep in memory."""
    sample, most = [*islice(items, _SAMPLE)], min(txn._database.placement.spill_bytes // 2, _MOST_BYTES)
    return 1 + most // (_ENTRY_BYTES + memory_size(sample) // (len(sample) or 1))


class Backlog:
    """A queue of parts in a temporary file. Its length and its iterator cover all items that were ever added."""

    def __init__(self, txn: Transaction) -> None:
        self._file = RecordFile(txn._database.disk)
        self._labels: dict[Hashable, int] = {}
        self._unread: deque[Part] = deque()
        self._count = self._next = 0

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Any]:
        return chain.from_iterable(items for at in range(len(self._file)) for _, items in self.record(at))

    def add(self, parts: Iterable[tuple[Hashable, Collection[Any]]]) -> int:
        """Append parts, and return the number of the last record."""
        labels = self._labels
        if record := [(labels.setdefault(label, len(labels)), [*items]) for label, items in parts if items]:
            self._file.append(pack(record))
            self._count += sum(len(items) for _, items in record)
        return len(self._file) - 1

    def drain(self) -> Iterator[Part]:
        """Yield the parts that no call has yielded, including those that are added meanwhile."""
        while self._unread or self._next < len(self._file):
            if not self._unread:
                self._unread += self.record(self._next)
                self._next += 1
            yield self._unread.popleft()

    def record(self, number: int) -> list[Part]:
        """The parts of one call of `add`."""
        give_way()
        labels = [*self._labels]
        return [(labels[at], items) for at, items in unpack_tuples(self._file.read(number))]


def gathered(txn: Transaction, items: Iterable[Any]) -> list[Any] | Backlog:
    """Read all items now. They go to disk if they are too large."""
    rest, backlog = iter(items), None
    while len(held := [*islice(rest, _SAMPLE)]) == _SAMPLE:
        held += islice(rest, room := room_for(txn, held))
        if len(held) <= room:
            break
        backlog = backlog or Backlog(txn)
        backlog.add([(None, held)])
    if backlog:
        backlog.add([(None, held)])
    return backlog or held


class SpilledKeys:
    """A set of keys with the methods of a `set` that statements use."""

    def __init__(self, txn: Transaction, keys: set[Any]) -> None:
        self._stored, self._recent = SpilledMap(txn._database.disk), keys

    def __contains__(self, key: object) -> bool:
        return key in self._recent or key in self._stored

    def add(self, key: Any) -> None:
        self.update((key,))

    def update(self, keys: Iterable[Any]) -> None:
        self._recent.update(keys)
        if len(self._recent) > _RECENT_KEYS or not self._stored:
            self._stored.update(zip(self._recent, repeat(None)))
            self._recent.clear()


Keys = set[Any] | SpilledKeys
RowsByKey = dict[Any, Any] | SpilledMap


def bounded_rows(txn: Transaction, rows: RowsByKey) -> RowsByKey:
    """Return the rows, on disk if they are too large."""
    if isinstance(rows, dict) and len(items := rows.items()) > room_for(txn, items):
        rows = SpilledMap(txn._database.disk)
        rows.update(items)
    return rows


def bounded_keys(txn: Transaction, keys: Keys) -> Keys:
    """Return the keys, on disk if they are too many."""
    return SpilledKeys(txn, keys) if isinstance(keys, set) and len(keys) > room_for(txn, keys) else keys
