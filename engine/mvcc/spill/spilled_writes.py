"""The writes of a large transaction to one table, on disk or in :mod:`.memory_spaces`.

Rows and index entries have the stored form of a table (:mod:`..disk.contents`), so a commit need not encode them
again (:mod:`..staged_batch`). In a log, the writes are a series of *parts*::

    [codec, key positions, stored keys, stored rows, deleted keys]
"""

from bisect import bisect_right
from collections.abc import (
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from copy import copy
from itertools import accumulate, batched, compress, islice
from operator import add, itemgetter
from typing import Any, Final, Protocol, cast
from weakref import WeakKeyDictionary

from exdbsql.engine.disk.key_space import BATCH_KEYS, KeySpace, Spaces
from exdbsql.engine.mvcc.base.keys import value_reader
from exdbsql.engine.mvcc.base.reservations import Reservations, SpilledReservations
from exdbsql.engine.mvcc.base.row_sizes import ROW_BYTES
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.row_states import RowStates
from exdbsql.engine.mvcc.encoding import conflicts
from exdbsql.engine.mvcc.encoding.entry_keys import END, encode_bounds, encode_parts, encode_value, find_values
from exdbsql.engine.mvcc.encoding.key_sample import KeySample
from exdbsql.engine.mvcc.encoding.layouts import FIRST_TAG, Columns, Item, codec_of
from exdbsql.engine.mvcc.spill.memory_spaces import MEMORY
from exdbsql.engine.mvcc.spill.spilled_entries import SpilledEntries, identity_of
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import OUTSIDE, Index
from exdbsql.engine.mvcc.tables.overlay import LargeWrites
from exdbsql.engine.mvcc.tables.storage import LISTED_KEYS, Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.row_encoding import RowCodec

PART_BYTES: Final = 256 << 10
_LISTED_BYTES: Final = 32 << 20
"""A commit with more spilled bytes does not list its keys, because that reads all its rows."""
_PART_ROWS: Final = 2048
_COPIED_BYTES: Final = 8 << 20
_COUNTED: Final = 32
_payload: Final = itemgetter(slice(len(FIRST_TAG), None))


class Follower(Protocol):
    """Work for the commit that stays right beside others (:mod:`exdbsql.engine.bulk.prevalidation`)."""

    def keys_behind(self) -> int:
        """Return the most keys that others have changed in one table, and that `holds` has yet to examine."""

    def holds(self, writes: SpilledWrites, most: int | None = None) -> bool:
        """Whether the work is still right, as far as the next `most` changed keys of each table show."""

    def close(self) -> None:
        """Stop following other commits. This takes no lock."""


class SpilledWrites(LargeWrites):
    """Maps keys to rows, or to None for a deletion. It iterates over the rows and then the deletions, in key order.

    Without a `store`, the first change must be `add_part`. Index entries are built when they are first needed. They are
    kept from the start for unique indexes, and for all if the table will take them over because it `is_empty`.

    Attributes:
        rows, row_count, size, sample: the stored rows, their number, their bytes and some of their keys.
        deleted, deletions: the deleted keys and their number.
        widest: the bytes of the largest row that was ever stored.
        changes: counts the calls that have changed it.
        origins: see :mod:`exdbsql.engine.txn.certifying.moved_rows`.
        staged: the `StagedBatch` that a preparation has made for the commit, or None.
        prevalidations: the checks of the commit that it has made, by subject, and the batch for a table in memory.
        edits: `DotRun.edits`, valid while ``is_prevalidated(RowStates)``.
        reserved: the commit's reservations by `StoredTable.reserved`, valid while ``is_prevalidated(store.reserved)``.
        claim_hashes: by the name of an index; see :mod:`exdbsql.engine.txn.certifying.claims`.
        rejected: for each check that has failed on the origin, the rows that the origin examines first.
        open_generation: the first step of their application, once their commit has decided on it.
    """

    codec: RowCodec
    origins: dict[Key, Key | None] | None = None
    staged: object = None
    open_generation: Callable[[], object] | None = None
    _types: list[str] | None = None

    def __init__(self, spaces: Spaces, store: StoredTable | None = None, is_empty: bool = True) -> None:
        self.spaces, self.rows, self.deleted = spaces, spaces.new_space(), spaces.new_space()
        self.row_count = self.deletions = self.size = self.widest = self.changes = 0
        self.sample, self.skips = KeySample(), {}
        self._highest = b""  # No key above it was ever written, which saves a load in key order all lookups.
        self._form: tuple[bytes, tuple[int, ...]] | None = None
        self._entries: list[SpilledEntries] = []
        self.prevalidations: dict[object, Follower | None] = {}
        self.edits = bytearray()
        self.reserved: Mapping[Reservations, SpilledReservations] = {}
        self.claim_hashes: Mapping[str, Any] = {}
        self.rejected: dict[object, Writes] = {}
        self._read_by: WeakKeyDictionary[Index, None] = WeakKeyDictionary()  # shared with the copies
        self._last: Writes = {}  # The checks of a statement read the batch that it has just written.
        self._unchanged: dict[int, KeySpace] = {}  # Copies share the writable handles until the first change.
        self._unfinished: list[tuple[KeySpace, list[tuple[bytes, bytes | None]]]] = []
        if store is not None:
            self._types = _type_names(store)
            self._use_form(codec_of(store).to_wire(), store.definition.key_positions)
            for index in store.secondary_indexes():
                if index.unique or (is_empty and spaces is not MEMORY and not store.count()):
                    self.entries(index)

    def _use_form(self, codec: bytes, key_positions: Sequence[int]) -> None:
        self.codec, self._form = RowCodec.from_wire(codec), (codec, tuple(key_positions))
        self._key_of = value_reader(key_positions, True) if key_positions else None
        self._encode = encode_parts if len(key_positions) > 1 else encode_key

    def has_form_of(self, store: StoredTable) -> bool:
        """Whether the table would store these rows as the same bytes."""
        return self._form == (codec_of(store).to_wire(), tuple(store.definition.key_positions))

    def has_types_of(self, store: StoredTable) -> bool:
        """Whether the table's functions can read these rows. Types such as text and integer have the same form.

        Writes from a log record no type names, and are only compared with their own table.
        """
        return self.has_form_of(store) and self._types in (None, _type_names(store))

    def decode(self, datas: Iterable[bytes], columns: Columns = None) -> list[Row]:
        """Return stored rows. Values outside `columns` may be None."""
        rows = self.codec.decode_many(list(map(_payload, datas)), columns)
        return rows if self._key_of else [row[:-1] for row in rows]

    def by_key(self, datas: Iterable[bytes], columns: Columns = None) -> dict[Key, Any]:
        """Like `decode`, by key."""
        rows = self.codec.decode_many(list(map(_payload, datas)), columns)
        if self._key_of is None:
            return {row[-1]: row[:-1] for row in rows}
        return dict(zip(map(self._key_of, rows), rows, strict=True))

    # Reads by key

    def __len__(self) -> int:
        return self.row_count + self.deletions

    def __contains__(self, key: Key) -> bool:
        if not self or (stored := self._encode(key)) > self._highest:
            return False
        return bool(key in self._last or self.rows.get(stored) or (self.deletions and self.deleted.get(stored)))

    def __getitem__(self, key: Key) -> Row | None:
        if (row := self.get(key, OUTSIDE)) is OUTSIDE:
            raise KeyError(key)
        return cast("Row | None", row)

    def get(self, key: Key, default: Any = None) -> Any:
        if key in self._last:
            return self._last[key]
        if not self._highest or (stored := self._encode(key)) > self._highest:
            return default
        if data := self.rows.get(stored):
            return self.by_key((data,)).popitem()[1]
        return None if self.deletions and self.deleted.get(stored) else default

    def held(self, keys: Collection[Key]) -> dict[Key, Row | None]:
        last = self._last
        if all(map(last.__contains__, keys)):
            return {key: last[key] for key in keys}
        if not self or min(stored := list(map(self._encode, keys))) > self._highest:
            return {}
        found = self.by_key(filter(None, self.rows.get_many(stored)))
        if self.deletions:
            found.update(dict.fromkeys(compress(keys, self.deleted.get_many(stored))))
        return found

    def has_stored(self, stored_keys: Sequence[bytes]) -> list[bool]:
        """Tell for each key in its stored form whether it has a row or a deletion."""
        pairs = zip(self.rows.get_many(stored_keys), self.deleted.get_many(stored_keys), strict=True)
        return list(map(any, pairs))

    def deleted_keys(self) -> Callable[[Collection[Key]], Iterator[Key]]:
        """Return a function that selects the deleted keys among some. It keeps only their key space alive."""
        space, encode = self.deleted, self._encode

        def among(keys: Collection[Key]) -> Iterator[Key]:
            for some in batched(keys, BATCH_KEYS, strict=False):
                yield from compress(some, space.get_many(list(map(encode, some))))

        return among

    def prefetched(self, keys: Collection[Key]) -> Writes:
        size = len(keys) * (ROW_BYTES + self.size // (self.row_count or 1))
        return self.held(keys) if size <= _COPIED_BYTES else self

    def batches(self) -> Iterator[dict[Key, Row | None]]:
        """Yield all writes in batches of bounded rows and bytes."""
        if len(self) == len(self._last) == 1:  # A row that spills alone is large, and a commit makes several passes.
            yield dict(self._last)
            return
        for _, datas in self.rows.batches():
            yield self.by_key(datas)
        for _, datas in self.deleted.batches() if self.deletions else ():
            yield dict.fromkeys(map(unpack_tuples, datas))

    def __iter__(self) -> Iterator[Key]:
        columns = frozenset(self._form[1]) if self._form and self._form[1] else None
        for _, datas in self.rows.batches():
            yield from self.by_key(datas, columns)
        for _, datas in self.deleted.batches() if self.deletions else ():
            yield from map(unpack_tuples, datas)

    # Reads by index

    def entries(self, index: Index) -> SpilledEntries:
        """Return the entries of the rows in a secondary index, which are built if they are missing."""
        while (entries := self._kept_entries(index)) is None:
            self._read_by[index] = None
            for _ in self.build_entries(index):
                if preempted:
                    give_way()
        return entries

    def _kept_entries(self, index: Index) -> SpilledEntries | None:
        identity = identity_of(index)
        return next((one for one in self._entries if one.identity == identity), None)

    def build_entries(self, index: Index) -> Steps[None]:
        """Build the entries if they are missing, or if their `failed_row` may be outdated."""
        former = self._kept_entries(index)
        if former is None or (former.failed_row is not None and former.built_at != self.changes):
            entries = SpilledEntries(index, self.spaces.new_space())
            entries.built_at = self.changes
            for stored_keys, datas in self.rows.batches() if self.row_count else ():
                entries.space.write(entries.of(stored_keys, self.decode(datas, frozenset(entries.inputs))))
                yield len(stored_keys)
            self._entries = [*(one for one in self._entries if one is not former), entries]

    def keys_with(self, index: Index, value: Any, limit: int | None = None) -> list[Key]:
        if index.is_primary:
            return [] if self.get(value) is None else [value]
        if value is OUTSIDE:
            return []
        start = encode_value(index, value)
        return [key for _, key, _ in islice(self.between(index, start, start + END, False, limit or BATCH_KEYS), limit)]

    def rows_with(self, index: Index, values: Collection[Any]) -> dict[Key, Row]:
        return self.by_key(
            self.rows.get_many([key for _, key in find_values(self.entries(index).space, index, values)])
        )

    def index_range(self, index: Index, near: Bound, far: Bound, reverse: bool, size: int) -> Iterator[Item]:
        bounds = encode_bounds(
            index, *[bound and (bound[0], bound[1]) for bound in (near, far)[:: -1 if reverse else 1]]
        )
        previous: object = [OUTSIDE]
        for _, key, row in self.between(index, *bounds, reverse, size + 1):
            if (value := [index.value_of(row)]) != previous:
                previous, size = value, size - 1
            if size < 0:
                return
            yield key, row

    def between(self, index: Index, start: bytes, stop: bytes, reverse: bool, count: int) -> Iterator[Any]:
        space = self.rows if index.is_primary else self.entries(index).space
        most = min(BATCH_KEYS, PART_BYTES * self.row_count // (self.size + 1) + 1)
        while (batch := space.read(start, stop, reverse, min(count, most)))[0]:
            positions, values = batch
            rows = self.by_key(values if index.is_primary else self.rows.get_many(values))
            yield from zip(positions, rows, rows.values(), strict=True)
            start, stop = (start, positions[-1]) if reverse else (positions[-1] + b"\0", stop)
            count *= 2

    def conflicting(self, index: ExclusionIndex, value: Any) -> Iterator[tuple[Any, Key]]:
        for stored_key in conflicts.candidates(self.entries(index).space, index, value):
            yield from conflicts.among([self.item(stored_key)], index, value)

    def item(self, stored_key: bytes) -> Item:
        """Return the key and the row that an index entry refers to."""
        return self.by_key(self.rows.get_many([stored_key])).popitem()

    def estimate(self, index: Index, start: Bound, stop: Bound) -> int:
        space = self.rows if index.is_primary else self.entries(index).space
        count = len(space.read(*encode_bounds(index, start, stop), False, _COUNTED)[0])
        return count if count < _COUNTED else max(count, self.row_count // 10)

    # Changes

    def __setitem__(self, key: Key, row: Row | None) -> None:
        self.update({key: row})

    def __delitem__(self, key: Key) -> None:
        if key not in self:
            raise KeyError(key)
        self.discard([key])

    def update(self, writes: Writes) -> None:  # type: ignore[override]  # only a mapping
        """Store rows and deletions."""
        rest = iter(writes.items())
        while batch := dict(islice(rest, BATCH_KEYS)):
            rows = {key: row for key, row in batch.items() if row is not None}
            whole = rows.values() if self._key_of else [(*row, key) for key, row in rows.items()]
            datas = list(map(FIRST_TAG.__add__, self.codec.encode_many(whole)))
            deleted = [key for key in batch if key not in rows] if len(rows) < len(batch) else []
            self._change(list(map(self._encode, rows)), datas, rows.values(), deleted)
            self._last = batch

    def load(self, rows: Writes) -> None:
        """Like `update`, but it keeps no batch in memory for the next reads."""
        self.update(rows)
        self._last = {}

    def discard(self, keys: Sequence[Key]) -> None:
        self.skips = {}
        for at in range(0, len(keys), BATCH_KEYS):
            self._change([], [], (), (), keys[at : at + BATCH_KEYS])

    def _change(
        self,
        stored_keys: Sequence[bytes],
        datas: Sequence[bytes],
        rows: Collection[Row],
        deleted: Sequence[Key],
        discarded: Sequence[Key] = (),
    ) -> None:
        """Compute all effects, and then write them. After a failure in between, the next change writes them again."""
        self.changes, self.staged, self.prevalidations, self.rejected = self.changes + 1, None, {}, {}
        self.thaw()
        self._finish()
        marks = {self._encode(key): pack(key) for key in deleted}
        touched = [*stored_keys, *marks, *map(self._encode, discarded)]
        known = [key for key in touched if key <= self._highest]
        old = {key: data for key, data in zip(known, self.rows.get_many(known), strict=True) if data}
        old_rows = self.by_key(old.values()).values()
        unmarked = list(compress(known, self.deleted.get_many(known))) if self.deletions else []
        effects = [
            (self.rows, _replacing(old, zip(stored_keys, datas, strict=True))),
            (self.deleted, _replacing(unmarked, marks.items())),
        ]
        for one in self._entries:
            effects.append((one.space, _replacing(dict(one.of(old, old_rows)), one.of(stored_keys, rows))))
        self._last, self._highest = {}, max([self._highest, *touched])
        self.widest = max([self.widest, *map(len, datas)])
        self.sample.keys.difference_update(old)
        self.sample.add(stored_keys)
        self._unfinished, self.row_count, self.deletions, self.size = (
            effects,
            self.row_count + len(datas) - len(old),
            self.deletions + len(marks) - len(unmarked),
            self.size + sum(map(len, datas)) - sum(map(len, old.values())),
        )
        self._finish()

    def _finish(self) -> None:
        for space, pairs in self._unfinished:
            if pairs:
                space.write(pairs)
        self._unfinished = []

    # Copies

    def copy(self) -> SpilledWrites:
        if not self.rows.is_frozen:
            for index in list(self._read_by):  # Otherwise each copy would build these entries again.
                self.entries(index)
            spaces = self.rows, self.deleted, *(one.space for one in self._entries)
            self._unchanged.update({space.number: space for space in spaces})
        other = copy(self)
        other.staged, other.prevalidations, other.rejected, other.skips = None, {}, {}, {}
        other.sample = KeySample(self.sample.threshold, self.sample.keys)
        other._replace_spaces(lambda space: space.pinned())
        return other

    def frozen(self) -> SpilledWrites:
        """Return a read-only copy without index entries, which stays the same after the commit."""
        other = copy(self)
        other.prevalidations, other.open_generation = {}, None
        other.drop_derived()
        other._replace_spaces(lambda space: space.pinned())
        return other

    def thaw(self) -> None:
        """Make the key spaces writable, and hide their later changes from all copies."""
        shared, self._unchanged = self._unchanged, {}
        unchanged = shared.copy()
        shared.clear()
        if self.rows.is_frozen:
            self._replace_spaces(lambda one: unchanged[one.number].fork() if one.number in unchanged else _copied(one))

    def _replace_spaces(self, new: Callable[[KeySpace], KeySpace]) -> None:
        self.rows, self.deleted, self._entries = (
            new(self.rows),
            new(self.deleted),
            [SpilledEntries(one.index, new(one.space), one.failed_row) for one in self._entries],
        )

    # The commit

    def is_prevalidated(self, subject: object) -> bool:
        """Whether a check is known to pass. The caller holds the commit lock."""
        prevalidation = self.prevalidations.get(subject)
        return prevalidation is not None and prevalidation.holds(self)

    def prevalidated_edits(self) -> bytes | None:
        return bytes(self.edits) if self.is_prevalidated(RowStates) else None

    def forget_prevalidations(self) -> None:
        """Stop following other commits, and free the prevalidations. Their subjects tell which checks were made."""
        prevalidations, self.prevalidations, self.reserved = self.prevalidations, dict.fromkeys(self.prevalidations), {}
        for prevalidation in filter(None, list(prevalidations.values())):
            prevalidation.close()

    def drop_derived(self) -> None:
        """Free all but the writes."""
        self._entries, self._last, self.staged, self.claim_hashes, self.edits = [], {}, None, {}, bytearray()
        self.forget_prevalidations()

    def mark_applied(self) -> None:
        """Free all but the writes, and make a repeated application and further preparations do nothing."""
        self.open_generation = lambda: None
        self.drop_derived()

    # Logs

    def parts(self) -> Iterator[bytes]:
        """Yield the writes as parts of about `PART_BYTES` at most, or of one larger row."""
        for stored_keys, datas in _bounded(self.rows):
            yield pack([*(self._form or ()), stored_keys, datas, ()])
        for _, datas in _bounded(self.deleted):
            yield pack([*(self._form or ()), (), (), datas])

    def add_part(self, part: bytes) -> None:
        """Store the writes of a part. Invalid data raises ProtocolError."""
        try:
            codec, key_positions, stored_keys, datas, deleted = unpack_tuples(part)
            if not self:
                self._use_form(codec, key_positions)
            if self._form != (codec, key_positions) or len(stored_keys) != len(datas):
                raise ValueError("it does not fit the earlier parts")
            rows = self.by_key(datas).values() if self._entries else ()
            self._change(stored_keys, datas, rows, list(map(unpack_tuples, deleted)))
        except (TypeError, ValueError, IndexError) as problem:
            raise ProtocolError(f"invalid part of a large commit: {problem}") from problem


def are_few(spilled: Collection[SpilledWrites]) -> bool:
    """Whether certification may list the keys of a commit's spilled writes."""
    return sum(map(len, spilled)) <= LISTED_KEYS and sum(one.size for one in spilled) <= _LISTED_BYTES


def _type_names(store: StoredTable) -> list[str]:
    return [column.type.name for column in store.definition.columns]


def _replacing(old: Iterable[bytes], new: Iterable[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes | None]]:
    return [*dict.fromkeys(old).items(), *new]


def _copied(space: KeySpace) -> KeySpace:
    other = space.disk.new_space()
    for batch in space.batches():
        other.write(zip(*batch, strict=True))
    return other


def _bounded(space: KeySpace) -> Iterator[tuple[list[bytes], list[bytes]]]:
    for keys, values in space.batches(count=_PART_ROWS):
        ends, start = [0, *accumulate(map(add, map(len, keys), map(len, values)))], 0
        while start < len(keys):
            stop = max(bisect_right(ends, ends[start] + PART_BYTES) - 1, start + 1)
            yield keys[start:stop], values[start:stop]
            start = stop
