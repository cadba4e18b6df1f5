"""Certifies writes against functional indexes without evaluating them (R2).

The keys of a functional index can depend on a node's outside data. Only the origin therefore compares a written row
with the table, under its commit lock. Its entry has the log position of that check, and *claims* the row's keys.
Certification compares these with the claims of the entries after that position, which the origin has not seen. Rows
with identical values in the indexed columns also conflict, even if their origins have computed different keys.

An entry aborts with 40001 if it needs claims beyond `KEPT_POSITIONS` or `KEPT_VALUES`.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import filterfalse, takewhile
from typing import Any, Final

from exdbsql.engine.disk.key_space import Spaces
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.encoding.conflicts import candidates
from exdbsql.engine.mvcc.encoding.search_keys import conflict_entries
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.index_keys import IndexKeys, value_from_wire
from exdbsql.engine.txn.integrity import constraints
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.types.codec import pack
from exdbsql.schema.values.spans import ConflictSet

KEPT_POSITIONS: Final = 20_000
KEPT_VALUES: Final = 1_000_000
VALUES_PER_CLAIM: Final = 100
"""These limits are the same on all nodes, so they are part of the protocol."""

_NO_KEY: Final = b"\0"

Claim = tuple[int, int, str | None, tuple[Key, ...], tuple[Any, ...]]
"""(position, table id, index name, row keys, their values). Without a name, the table has got unknown index keys."""

Parts = Callable[[], Iterable[tuple[Writes, IndexKeys]]]


class Claims:
    """The recent claims. They belong to the replicated state.

    Attributes:
        are_required: whether the feature level demands that entries carry their keys.
        floor: the position of the last claim that was dropped.
    """

    __slots__ = ("_count", "are_required", "entries", "floor")

    def __init__(self) -> None:
        self.are_required = False
        self.install(0, ())

    def install(self, floor: int, entries: Iterable[Claim]) -> None:
        """Replace the claims by those of a snapshot."""
        self.floor = floor
        self.entries = deque(entries)
        self._count = sum(len(claim[3]) for claim in self.entries)

    def remember(self, position: int, store: StoredTable, keys: IndexKeys) -> None:
        """Record the claims of a committed entry."""
        for name, values in keys.claimed.items():
            if (index := store.indexes.get(name)) is not None:
                pairs = [pair for pair in values.items() if not index.is_null(pair[1])]
                for at in range(0, len(pairs), VALUES_PER_CLAIM):
                    rows, claimed = zip(*pairs[at : at + VALUES_PER_CLAIM], strict=True)
                    self._add((position, store.definition.id, name, rows, claimed))

    def note_new_keys(self, position: int, table_id: int) -> None:
        """Record DDL that outdates the checks of all earlier positions."""
        self._add((position, table_id, None, (), ()))

    def summarize(self, horizon: int) -> None:
        """Replace the claims up to `horizon` by one without a name for each table."""
        newest: dict[int, int] = {}
        while self.entries and self.entries[0][0] <= horizon:
            position, table_id, _, keys, _ = self.entries.popleft()
            newest[table_id] = position
            self._count -= len(keys)
        self.entries.extendleft(sorted(((at, table, None, (), ()) for table, at in newest.items()), reverse=True))

    def _add(self, claim: Claim) -> None:
        entries = self.entries
        untrack(claim)
        entries.append(claim)
        self._count += len(claim[3])
        while self._count > KEPT_VALUES or entries[0][0] < claim[0] - KEPT_POSITIONS:
            self.floor, _, _, keys, _ = entries.popleft()
            self._count -= len(keys)

    def _since(self, position: int, store: StoredTable, name: str | None) -> Iterator[Claim]:
        recent = takewhile(lambda claim: claim[0] > position, reversed(self.entries))
        return (claim for claim in recent if claim[1] == store.definition.id and claim[2] == name)

    def violation(
        self, store: StoredTable, writes: Writes, keys: IndexKeys | None, parts: Parts | None = None
    ) -> Error | None:
        """Like `constraints.newest_violation`, for a table with functional indexes. Staged writes have `parts`."""
        if keys is None or keys.position < self.floor or any(self._since(keys.position, store, None)):
            return ConflictError(
                f"the indexes of table {store.name} changed while this transaction was committing",
                hint="Run the transaction again.",
                table=store.name,
            )
        for index in store.checked_indexes:
            if isinstance(index, ComputedIndex) and index.is_functional:
                error = self._clash(index, writes, keys, parts)
            else:
                error = constraints.newest_violation(store, writes, (index,))
            if error is not None:
                return error
        return None

    def _clash(self, index: ComputedIndex, writes: Writes, keys: IndexKeys, parts: Parts | None) -> Error | None:
        """Compare the changed keys of an entry with the claims that its origin has not seen."""
        store = index.store
        concurrent = {
            key: value
            for position, _, _, rows, values in self._since(keys.position, store, index.name)
            for key, value in zip(rows, values, strict=True)
            if store.touched.get(key, (0,))[0] == position  # A later change of the row has its own claim.
        }
        hashes = writes.claim_hashes.get(index.name) if type(writes) is SpilledWrites else None
        if not concurrent or (hashes and hashes.rule_out(index, concurrent)):
            return None
        batches = [(writes, keys)] if parts is None else parts()
        return next(filter(None, (_clash_with(index, *batch, concurrent) for batch in batches)), None)


class _Hashes:
    """Hashes of all that `_clash_with` would compare for one index, and the search entries of excluding values."""

    def __init__(self, index: ComputedIndex, spaces: Spaces) -> None:
        self._index, self._hashes, self._entries = index, SpilledMap(spaces), spaces.new_space()

    def add(self, batch: Writes, claimed: dict[Key, Any]) -> None:
        index = self._index
        compared = (*claimed.values(), *(_inputs(index.inputs, batch.get(key)) for key in claimed))
        self._hashes.update((hash(one), None) for one in compared)
        if isinstance(index, ExclusionIndex):
            values = filterfalse(index.is_null, claimed.values())
            self._entries.write([(entry, _NO_KEY) for one in values for entry in conflict_entries(index, one, _NO_KEY)])

    def rule_out(self, index: ComputedIndex, concurrent: dict[Key, Any]) -> bool:
        """Whether no batch can clash. A node without hashes reaches the same outcome."""
        if (type(index), index.recipe) != (type(self._index), self._index.recipe):
            return False
        compared = (*concurrent.values(), *(_inputs(index.inputs, index.store.newest(key)) for key in concurrent))
        return not any(hash(one) in self._hashes for one in compared) and not (
            isinstance(index, ExclusionIndex)
            and any(any(candidates(self._entries, index, value)) for value in concurrent.values())
        )


def begin_hashes(writes: SpilledWrites, store: StoredTable) -> None:
    """Let staged writes keep hashes of their claims, so that certification rarely reads their parts again."""
    writes.claim_hashes = {
        one.name: _Hashes(one, writes.spaces) for one in store.functional_indexes if one.is_constraint
    }


def add_hashes(writes: SpilledWrites, batch: Writes, keys: IndexKeys) -> None:
    """Add the claims of a batch. Each batch of the parts must be added."""
    for name, hashes in writes.claim_hashes.items():
        hashes.add(batch, keys.claimed.get(name, {}))


def _clash_with(index: ComputedIndex, writes: Writes, keys: IndexKeys, concurrent: dict[Key, Any]) -> Error | None:
    store = index.store
    own = {
        inputs: value
        for key, value in keys.claimed.get(index.name, {}).items()
        if not index.is_null(value)
        and (inputs := _inputs(index.inputs, writes.get(key))) != _inputs(index.inputs, store.newest(key))
    }
    # A row with the same inputs as a written row counts as having that row's key.
    others = (own.get(_inputs(index.inputs, store.newest(key)), value) for key, value in concurrent.items())
    distinct = dict.fromkeys(own.values())
    if not isinstance(index, ExclusionIndex):
        return next((constraints.unique_violation(store, index, one) for one in others if one in distinct), None)
    excluding = ConflictSet(index.comparison)
    for value in distinct:
        excluding.add(value)
    clashes = ((value, other) for other in others for value in excluding.conflicting(other))
    return next((constraints.exclusion_violation(index, *clash) for clash in clashes), None)


def _inputs(positions: Iterable[int], row: Row | None) -> bytes:
    """The encoded columns that an index reads. Equal values can give different keys, as 1.0 and 1.00 do."""
    return b"" if row is None else pack([row[at] for at in positions])


def claim_from_wire(packed: Any) -> Claim:
    """Decode a claim of a snapshot. Invalid input raises TypeError or ValueError."""
    position, table_id, name, keys, values = packed
    return int(position), int(table_id), name, tuple(keys), tuple(map(value_from_wire, values))


def accepted_by_origin(index: ComputedIndex, writes: Writes, snapshot_position: int) -> bool:
    """Whether the origin of an entry without keys has compared its rows with all rows that they now conflict with.

    A violation can then only come from other outside data than the origin's, and must not abort the entry.
    """
    store = index.store
    if index.created_at > snapshot_position:
        return False
    others = (key for row in filter(None, writes.values()) for key in index.rivals(index.value_of(row)))
    return all(key in writes or store.touched.get(key, (0,))[0] <= snapshot_position for key in others)
