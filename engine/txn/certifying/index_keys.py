"""The keys of functional indexes that a commit computes before it takes the commit lock, and sends in its entry.

An entry has the keys of unique and exclusion indexes for certification (:mod:`.claims`). It also has the old and new
keys of costly indexes. A node with the origin's outside data uses those instead of calling the function.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import field
from itertools import islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import canonical
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex, Known
from exdbsql.engine.mvcc.tables.index import OUTSIDE
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.versioning import outside_data

Values = dict[str, dict[Key, Any]]
"""Index values by index name and row key."""

OPTIONAL_BYTES: Final = 4 << 20
"""The limit on the keys of one table that certification does not need. Each node computes the rest."""
_BATCH_ROWS: Final = 512


@lazy_dataclass()
class IndexKeys:
    """The keys that an entry carries for one table.

    Attributes:
        position: the log position whose rows the origin has compared with the written ones.
        claimed: the values of the written rows in unique and exclusion indexes.
        new, old: further values of written rows, and those of the rows that they replace. Any may be missing.
        stamp: the origin's outside data, if the table has a costly index.
    """

    position: int
    claimed: Values = field(default_factory=dict)
    new: Values = field(default_factory=dict)
    old: Values = field(default_factory=dict)
    stamp: outside_data.Stamp | None = None

    def to_bytes(self) -> bytes:
        """Encode the keys for a log."""
        room, optional = OPTIONAL_BYTES, (list[bytes](), list[bytes]())
        for values, batches in zip((self.new, self.old), optional, strict=True):
            for batch in _batches(values):
                if (room := room - len(batch)) < 0:
                    break
                batches.append(batch)
        return pack([self.position, list(_batches(self.claimed)), *optional, self.stamp])

    @staticmethod
    def from_bytes(data: bytes) -> IndexKeys:
        """Decode the result of `to_bytes`. Invalid data raises TypeError, ValueError or ProtocolError."""
        position, claimed, new, old, stamp = unpack_tuples(data)
        if stamp is not None:
            names, digest = stamp
            stamp = tuple(map(str, names)), digest
        return IndexKeys(int(position), _values(claimed), _values(new), _values(old), stamp)


def _batches(values: Values) -> Iterator[bytes]:
    for name, by_key in values.items():
        rest = iter(by_key.items())
        while batch := list(islice(rest, _BATCH_ROWS)):
            inside = {key: value for key, value in batch if value is not OUTSIDE}
            yield pack([name, list(inside), list(inside.values()), [key for key, _ in batch if key not in inside]])


def _values(batches: Iterable[bytes]) -> Values:
    found: Values = {}
    for name, keys, values, outside in map(unpack_tuples, batches):
        by_key = found.setdefault(name, {})
        by_key.update(zip(keys, map(value_from_wire, values), strict=True))
        by_key.update(dict.fromkeys(outside, OUTSIDE))
    return found


def value_from_wire(value: Any) -> Any:
    """A decoded index value, with the canonical object for each NaN."""
    return tuple(map(canonical, value)) if type(value) is tuple else canonical(value)


class CostlyKeys:
    """The values of a commit's old and new rows in costly indexes. The indexes use them within a ``with`` block."""

    __slots__ = ("_known",)

    def __init__(self, changes: Iterable[tuple[StoredTable, Writes]] = ()) -> None:
        self._known: dict[ComputedIndex, Known] = {}
        self.extended(changes, {})

    def __enter__(self) -> None:
        for index, known in self._known.items():
            index.known[self] = known

    def __exit__(self, *_: object) -> None:
        for index in self._known:
            index.known.pop(self, None)

    def add(self, store: StoredTable, writes: Writes, sent: IndexKeys | None = None) -> None:
        """Take the values that it lacks from `sent`, or compute them."""
        if not store.costly_indexes or type(writes) is SpilledWrites:
            return
        if sent is None or sent.stamp is None or not outside_data.matches(sent.stamp):
            sent = IndexKeys(0)
        for index in store.costly_indexes:
            if index not in self._known:
                new = sent.claimed.get(index.name) or sent.new.get(index.name, {})
                self._known[index] = _computed(index, writes, new, sent.old.get(index.name, {}))

    def extended(self, changes: Iterable[tuple[StoredTable, Writes]], sent: Mapping[int, IndexKeys]) -> CostlyKeys:
        """Call `add` for each table, with the keys under its id, and return this object."""
        for store, writes in changes:
            self.add(store, writes, sent.get(store.definition.id))
        return self

    @in_own_context
    def for_entry(self, store: StoredTable, writes: Writes) -> IndexKeys:
        """Return what other nodes need. The caller sets its position."""
        self.add(store, writes)
        keys = IndexKeys(0)
        if type(writes) is SpilledWrites:
            return keys
        if store.costly_indexes:
            keys.stamp = outside_data.stamp(any(index.may_read_zones for index in store.costly_indexes))
        for index in store.functional_indexes:
            if (known := self._known.get(index)) is not None:
                (keys.claimed if index.is_constraint else keys.new)[index.name] = _by_key(known, writes)
                keys.old[index.name] = _by_key(known, {key: store.newest(key) for key in writes})
            elif index.is_constraint:
                keys.claimed[index.name] = {key: index.value_of(row) for key, row in writes.items() if row is not None}
        return keys


def _by_key(known: Known, rows: Writes) -> dict[Key, Any]:
    return {key: known[id(row)][1] for key, row in rows.items() if id(row) in known}


@in_own_context
def _computed(index: ComputedIndex, writes: Writes, new: Mapping[Key, Any], old: Mapping[Key, Any]) -> Known:
    known: Known = {}
    for key, row in writes.items():
        try:
            if row is not None:
                known[id(row)] = row, new[key] if key in new else index.verify(row)
            if (former := index.store.newest(key)) is None:
                continue
            if row is not None and not index.inputs_differ(former, row):
                known[id(former)] = former, known[id(row)][1]
            else:
                known[id(former)] = former, old[key] if key in old else index.verify(former)
        except Error:  # The check or the publication of the row meets it again.
            continue
    return known
