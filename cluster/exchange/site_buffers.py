"""Holds the rows and keys of a confined site, undecoded and within limits, until a voter judges them."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final
from weakref import WeakSet

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.state_machine import DistributedTables
from exdbsql.schema.distribution.shipment import ScratchMap, TableShipment
from exdbsql.schema.errors import OperationalError, ProtocolError
from exdbsql.schema.sqlstate import PROGRAM_LIMIT_EXCEEDED
from exdbsql.schema.threads.steps import BYTES_PER_ROW, Steps

MAX_MEMORY_BYTES: Final = 64 << 20
DISK_SHARE: Final = 4
"""All buffers of one site can take that much memory, and this fraction of the free disk space."""

_SHARE: Final = 16
"""A site's frames go to disk at this fraction of the size at which those of a trusted node do."""

_FRAME_BYTES: Final = 256
"""The memory that a frame takes even if it is on disk."""

_EMPTY_STATE_BYTES: Final = 32
"""The size of a row state without totals or changed columns. Many rows may share such a state."""


class SiteBuffer(frames.ShipmentReader):
    """The frames of one operation. They can be read repeatedly. `buffers` has all those of the site."""

    def __init__(self, store: DistributedTables, buffers: WeakSet[SiteBuffer]) -> None:
        super().__init__(store.map_on_disk)
        self._store = store
        self.counts = Counter[str]()
        self.size = self.memory = 0
        self._frames: dict[str, list[tuple[ScratchMap, int, bool]]] = {}  # a map, a key in it, and `by_column`
        self._map: ScratchMap = {}
        self._buffers = buffers
        buffers.add(self)

    def _add(self, table: str, packed: bytes, by_column: bool) -> int:
        size = len(packed) + _FRAME_BYTES
        memory = size + sum(one.memory for one in self._buffers)
        if isinstance(self._map, dict):
            on_disk = self._map_on_disk(table, _SHARE * memory // BYTES_PER_ROW)
            self._map = self._map if on_disk is None else on_disk
        self.size += size
        if isinstance(self._map, dict):
            self.memory += size
        else:
            self.memory, memory = self.memory + _FRAME_BYTES, memory - len(packed)
            spilled = sum(one.size - one.memory for one in self._buffers)
            _check(spilled, (spilled + self._store.free_disk_bytes()) // DISK_SHARE, "Free disk space on the voter")
        _check(memory, MAX_MEMORY_BYTES, f"Run ALTER TABLE {table} SET (storage = auto) on the hub")
        self._map.update([(self.size, packed)])
        self._frames.setdefault(table, []).append((self._map, self.size, by_column))
        count = frames.count_changes(packed) if by_column else 0
        self.counts[table] += count
        return count

    def __iter__(self) -> Iterator[TableShipment]:
        for table, stored in self._frames.items():
            form, row_filter = self._forms[table]
            for number, (kept, key, by_column) in enumerate(stored, 1):
                changes = frames.changes_from_wire(packed := kept.get(key, b""), by_column, may_exclude=True)
                if sum(len(one) - _EMPTY_STATE_BYTES for one in changes.provenances if type(one) is bytes) > len(
                    packed
                ):
                    raise ProtocolError("many rows share their counter totals")
                yield TableShipment(table, self.vectors[table], changes, form, number < len(stored), row_filter)

    def shipments(self) -> Iterable[TableShipment]:
        return self

    def clear(self) -> None:
        """Free all frames."""
        self._frames, self._map = {}, {}
        self._buffers.discard(self)

    def discard(self) -> Steps[None]:
        self.clear()
        yield 0


def _check(size: int, limit: int, remedy: str) -> None:
    if size > limit:
        raise OperationalError(
            f"a confined site cannot send more than {limit >> 20} MB of rows and keys at once",
            sqlstate=PROGRAM_LIMIT_EXCEEDED,
            hint=f"{remedy}, or exchange fewer tables or partitions at a time.",
        )
