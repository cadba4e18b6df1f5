"""Finds the rows that an eviction must keep because something depends on them. All calls need the commit lock."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import count
from typing import TYPE_CHECKING

from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed.pieces import piece_rows
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import Reference, Value
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.distribution.shipment import ScratchMap
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState


def without_pending_use(database: EngineState, store: StoredTable, rows: dict[Key, Row]) -> dict[Key, Row]:
    """Return the rows that no open transaction, prepared commit or exchange has changed or referenced.

    Only its own thread may read a transaction's spilled writes, so those count as using every row.
    """
    for writes in _open_writes(database, store):
        rows = {key: row for key, row in rows.items() if isinstance(writes, dict) and key not in writes}
    for reference in database.links.incoming.get(store, ()) if rows else ():
        for writes in _open_writes(database, reference.child):
            if not isinstance(writes, dict):
                return {}
            values = set(map(reference.child_value, filter(None, list(writes.values()))))
            rows = {key: row for key, row in rows.items() if _referenced(reference, row) not in values}
    taken, relied_on = store.reserved.key_taken, store.reserved.is_relied_on
    return {key: row for key, row in rows.items() if not (taken(key, None) or relied_on(key, None))}


def _referenced(reference: Reference, row: Row) -> Value:
    return reference.normalized(reference.parent_value(row))


def _open_writes(database: EngineState, store: StoredTable) -> list[Writes]:
    overlays = (one.by_table.get(store) for one in list(database.snapshots.holders) if isinstance(one, Transaction))
    return [overlay.writes for overlay in overlays if overlay is not None]


class Children:
    """Finds the committed rows that reference rows of one table."""

    def __init__(self, database: EngineState, references: Sequence[Reference]) -> None:
        self._database, self._references = database, references
        self._listed = {
            one: KeyLists(one, partial(_new_map, database, one)) for one in references if not _has_index(one)
        }
        self._reader = database.begin(read_only=True)

    def prepare(self) -> Steps[None]:
        """Read the referencing tables that have no index. A search for each piece would read them again and again."""
        for reference, lists in self._listed.items():
            for keys, rows in reference.child.export(self._reader.snapshot, piece_rows()):
                lists.add(zip(keys, rows, strict=True))
                yield len(rows)

    def catch_up(self) -> None:
        """Include the rows that have been committed since the last call."""
        for reference, lists in self._listed.items():
            changed = reference.child.changed_keys(self._reader.snapshot)
            lists.add((key, row) for key in changed if (row := reference.child.newest(key)) is not None)
        self._reader.end()
        self._reader = self._database.begin(read_only=True)

    def of(self, reference: Reference, row: Row, reader: Reads) -> Iterator[Key]:
        """Yield the keys in a snapshot that reference a row, perhaps twice. `catch_up` must have followed the snapshot."""
        if reference.is_null(value := _referenced(reference, row)):
            return iter(())
        if reference not in self._listed:
            return (key for _, key, _ in reference.children_seen(reader, {value: None}))
        found = ((key, reader.get(reference.child, key)) for key in self._listed[reference].keys_of(value))
        return (key for key, child in found if child and reference.child_value(child) in (value,))  # NaN too

    def unreferenced(self, rows: dict[Key, Row]) -> dict[Key, Row]:
        """Return the rows that can go together. The call follows `catch_up`."""
        if not (self._references and rows):
            return rows
        gone: dict[Key, Row] = {}
        has_chains = any(one.child is one.parent for one in self._references)
        for key, row in (
            [*reversed(rows.items()), *rows.items()] if has_chains else rows.items()
        ):  # Parents may precede or follow.
            found = ((one, child) for one in self._references for child in self.of(one, row, self._reader))
            if key not in gone and all(
                one.child is one.parent and (child == key or child in gone) for one, child in found
            ):
                gone[key] = row
        return gone

    def close(self) -> None:
        """Release the snapshot."""
        self._reader.end()


def _has_index(reference: Reference) -> bool:
    return reference.cast is None and (reference.children or reference.by_prefix) is not None


def _new_map(database: EngineState, reference: Reference) -> ScratchMap:
    return SpilledMap(database.disk) if reference.parent.is_on_disk or reference.child.is_on_disk else {}


class KeyLists:
    """For each value of a foreign key, a linked list of the keys whose rows have had it."""

    def __init__(self, reference: Reference, new_map: Callable[[], ScratchMap]) -> None:
        self._heads, self._links = new_map(), new_map()
        self._reference, self._numbers = reference, count(1)

    def add(self, items: Iterable[tuple[Key, Row]]) -> None:
        """Add rows of the referencing table."""
        by_value = defaultdict(list)
        for key, row in items:
            if not self._reference.is_null(value := self._reference.child_value(row)):
                by_value[value].append(key)
        heads = list(zip(by_value, self._numbers, strict=False))
        self._links.update([(number, (self._heads.get(value, 0), *by_value[value])) for value, number in heads])
        self._heads.update(heads)

    def keys_of(self, value: Value) -> Iterator[Key]:
        """Yield the keys that were added with a value."""
        number = self._heads.get(value, 0)
        while number:
            number, *keys = self._links.get(number, ())
            yield from keys
