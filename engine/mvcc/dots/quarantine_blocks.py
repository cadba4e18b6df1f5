"""The entries of a quarantine (:mod:`.quarantine`), in compressed blocks.

A block lists the counters and the hashes of its keys outside the compressed part, so a search decodes only what it
finds. A log record or a checkpoint copies the block as it is.
"""

import struct
import zlib
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Container, Iterable, Iterator, Sequence
from itertools import compress
from typing import Final, Literal, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.distribution.dot_set import Dot, DotSet
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.key_encoding import encode_key

BLOCK_ENTRIES: Final = 128
BLOCK_BYTES: Final = 1 << 16
_OVERHEAD_BYTES: Final = 400

type Action = Literal["write", "delete", "exclude", "dismissed"]


class QuarantinedChange(NamedTuple):
    """An entry. It names its columns, as a `ResolvedConflict` does.

    Attributes:
        action: "exclude" means that the row has left the filter. A "dismissed" entry is hidden, and has no row.
        row: the written row, or the row of this node that the change would remove, or else only the primary key.
        replaces: the dot of this node's version, if the sender had seen that.
        layout: equal while the table's rows keep their meaning.
        cause: names the rejected row on which the change depends, or is empty.
        unmerged: the dots of earlier changes that have reached this node only as columns of this row. They count as
            received, although no merge has seen their values.
    """

    time_us: int
    sender: int
    action: Action
    key: Key
    row: Row | None
    dot: Dot
    replaces: Dot | None
    row_filter: str | None
    layout: str
    sqlstate: str
    reason: str
    columns: Sequence[str]
    key_columns: Sequence[str]
    json_columns: Sequence[str]
    cause: str = ""
    unmerged: Sequence[Dot] = ()

    @property
    def written(self) -> Row | None:
        """The row that the change stores."""
        return self.row if self.action == "write" else None


class Group(NamedTuple):
    """What the entries of a block have in common."""

    sender: int
    origin: int
    row_filter: str | None
    action: Action


type _Packed = tuple[int, int, bytes]
"""The counter, the hash of the key, and the encoded entry."""


class EntryBlock(NamedTuple):
    """Entries in the order of their counters. A removed entry stays in the payload until `repacked` drops it.

    Attributes:
        present: a byte for each entry, which is 0 if it is removed.
        decoded_bytes: the size of the payload without compression.
    """

    group: Group
    first: int
    last: int
    present: bytes
    packed_counters: bytes
    packed_hashes: bytes
    payload: bytes
    decoded_bytes: int

    @property
    def rows(self) -> int:
        """The number of entries."""
        return self.present.count(1)

    @property
    def stored_bytes(self) -> int:
        """The size in memory, which exceeds that in a file."""
        return _OVERHEAD_BYTES + len(self.payload) + 13 * len(self.present)

    def _counters(self) -> tuple[int, ...]:
        return struct.unpack(f"<{len(self.present)}Q", self.packed_counters)

    def _hashes(self) -> tuple[int, ...]:
        return struct.unpack(f"<{len(self.present)}I", self.packed_hashes)

    def counters(self) -> list[int]:
        """Return the counters of the entries."""
        return list(compress(self._counters(), self.present))

    def checksums(self) -> list[int]:
        """Return the `key_checksum` of each entry."""
        return list(compress(self._hashes(), self.present))

    def counters_in(self, dots: DotSet) -> list[int]:
        """Return the counters of the entries whose dots are in a set."""
        origin = self.group.origin
        edges = dots.edges.get(origin, ())
        if (place := bisect_left(edges, self.first)) == bisect_left(edges, self.last):
            return self.counters() if place % 2 else []
        return [counter for counter in self.counters() if (origin, counter) in dots]

    def entries(self) -> list[QuarantinedChange]:
        """Decode the entries."""
        return [QuarantinedChange(*unpack_tuples(packed)) for _, _, packed in self._packed()]

    def _packed(self) -> Iterator[_Packed]:
        encoded = unpack_tuples(zlib.decompress(self.payload))
        return compress(zip(self._counters(), self._hashes(), encoded, strict=True), self.present)

    def matching(self, hashes: set[int], counters: Container[int]) -> list[QuarantinedChange]:
        """Return the entries that have one of the hashes, or one of the counters."""
        if hashes.isdisjoint(self._hashes()) and not (counters and any(map(counters.__contains__, self._counters()))):
            return []
        found = (packed for counter, key, packed in self._packed() if key in hashes or counter in counters)
        return [QuarantinedChange(*unpack_tuples(packed)) for packed in found]

    def without(self, counters: set[int]) -> EntryBlock:
        """Return the block after some entries are removed."""
        if not counters or counters.isdisjoint(own := self._counters()):
            return self
        flags = zip(own, self.present, strict=True)
        return self._replace(present=bytes([flag and counter not in counters for counter, flag in flags]))

    def only(self, counters: Collection[int]) -> EntryBlock:
        """Return the block with some of its entries."""
        return self.without(set(self._counters()).difference(counters))


def key_checksum(key: Key) -> int:
    """Return a hash that is the same in every process."""
    return zlib.crc32(encode_key(key))


def blocks_of(entries: Iterable[QuarantinedChange]) -> list[EntryBlock]:
    """Encode entries with distinct dots."""
    groups = defaultdict[Group, list[_Packed]](list)
    for one in entries:
        group = Group(one.sender, one.dot[0], one.row_filter, one.action)
        groups[group].append((one.dot[1], key_checksum(one.key), pack(tuple(one))))
    return [block for group, packed in groups.items() for block in _filled(group, packed)]


def repacked(blocks: Sequence[EntryBlock]) -> list[EntryBlock]:
    """Return full blocks with the entries of some blocks of one group."""
    return list(_filled(blocks[0].group, [one for block in blocks for one in block._packed()]))


def _filled(group: Group, entries: list[_Packed]) -> Iterator[EntryBlock]:
    entries.sort()
    start = size = 0
    for end, (_, _, packed) in enumerate(entries, 1):
        size += len(packed)
        if size >= BLOCK_BYTES or end - start == BLOCK_ENTRIES or end == len(entries):
            (counters, hashes, encoded), count = zip(*entries[start:end], strict=True), end - start
            numbers = struct.pack(f"<{count}Q", *counters), struct.pack(f"<{count}I", *hashes)
            payload = zlib.compress(pack(encoded), 1)
            yield EntryBlock(group, counters[0], counters[-1], b"\1" * count, *numbers, payload, size)
            start, size = end, 0
