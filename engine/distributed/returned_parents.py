"""Adds to a shipment the evicted rows that its rows reference, so that the receiver's foreign keys hold.

The sender knows only the vector that covers the receiver's evictions. It therefore sends each referenced row under that
vector, and the rows that those reference. A further piece of each table has them, and names their dots as *returned*.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from exdbsql.engine.disk.key_space import Spaces
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed.pieces import piece_rows, pieces, read_slices
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import covers, covers_all
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.schema.distribution.dot_set import NO_DOTS, DotSet
from exdbsql.schema.distribution.knowledge import RETURNED, Knowledge
from exdbsql.schema.distribution.shipment import Change, TableShipment

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_PIECES_IN_MEMORY: Final = 10


class ShippedTable(NamedTuple):
    """One table of a shipment.

    Attributes:
        own, target: the knowledge of the sender at its snapshot, and that of the receiver.
        visible: tells for some keys and rows whether the receiver may get each.
    """

    store: StoredTable
    own: Knowledge
    target: Knowledge
    visible: Callable[[Sequence[Key], Sequence[Row | None]], Sequence[object]]


class _Keys:
    """Some keys of a table. If that table is on disk, they move there too when they become many."""

    def __init__(self, store: StoredTable, disk: Spaces) -> None:
        self._store, self._disk = store, disk
        self._keys: dict[Key, Key] | SpilledMap = {}

    def __contains__(self, key: Key) -> bool:
        return key in self._keys

    def __iter__(self) -> Iterator[Key]:
        return iter(self._keys.values())

    def update(self, keys: Iterable[Key]) -> None:
        self._keys.update((key, key) for key in keys)
        held = self._keys
        if isinstance(held, dict) and self._store.is_on_disk and len(held) > _PIECES_IN_MEMORY * piece_rows():
            self._keys = SpilledMap(self._disk)
            self._keys.update(held.items())


class ReturnedParents:
    """Follows the references of one shipment, unless a confined site sends it.

    It is made under the commit lock, with the snapshot `reads`.
    """

    def __init__(self, database: EngineState, tables: Iterable[ShippedTable], reads: Reads) -> None:
        self._lock, self._reads = database.commit_lock, reads
        tables = [] if node_of(database.origin) in database.dictionary.access.admissions else list(tables)
        # A sender that lacks an evicted change could send an earlier version of its row.
        self._parents = {
            one.store: one for one in tables if one.target.evicted and covers_all(one.own.bound, one.target.evicted)
        }
        self._references = {
            one.store.name: [
                reference
                for reference in database.links.outgoing.get(one.store, ())
                if reference.whole is None and any(store in self._parents for store in reference.parent_stores)
            ]
            for one in tables
        }
        self._disk = database.disk
        self._due: dict[StoredTable, _Keys] = {}
        self._seen = {store: _Keys(store, self._disk) for store in self._parents}

    def added_to(self, shipment: Iterator[TableShipment]) -> Iterator[TableShipment]:
        """Yield the pieces of all tables, and then those with the parents."""
        if not any(self._references.values()):
            yield from shipment
            return
        evicted = {store.name: one.target.evicted for store, one in self._parents.items()}
        last, sent = dict[str, TableShipment](), {store.name: _Keys(store, self._disk) for store in self._parents}
        for piece in shipment:
            self._follow(piece.table, piece.changes)
            if vector := evicted.get(piece.table):
                sent[piece.table].update(one[0] for one in piece.changes if covers(vector, one[2:]))
                last[piece.table] = replace(piece, changes=())
            yield piece
        returned = defaultdict[str, defaultdict[int, set[int]]](lambda: defaultdict(set))  # the edges of a `DotSet`
        while self._due:
            store, keys = self._due.popitem()
            for changes in self._evicted_among(self._parents[store], keys):
                for origin, edges in DotSet.of(one[2:] for one in changes).edges.items():
                    returned[store.name][origin].symmetric_difference_update(edges)  # No dot comes twice.
                if changes := [one for one in changes if one[0] not in sent[store.name]]:
                    self._follow(store.name, changes)
                    yield replace(last[store.name], changes=changes, more=True)
        for table, by_origin in returned.items():
            known = Knowledge.of(last[table].vector)
            dots = DotSet({origin: tuple(sorted(found)) for origin, found in by_origin.items()})
            due = {**known.due, RETURNED: known.due.get(RETURNED, NO_DOTS) | dots}
            yield replace(last[table], vector=replace(known, due=due))

    def _follow(self, table: str, changes: Sequence[Change]) -> None:
        found = defaultdict[StoredTable, dict[Key, None]](dict)
        for reference in self._references[table]:
            for value in dict.fromkeys(reference.child_value(one[1]) for one in changes if type(one[1]) is tuple):
                if reference.is_null(value) or (parent := reference.for_value(value).parent) not in self._parents:
                    continue
                if (key := reference.parent_key_seen(self._reads, value)) is not None and key not in self._seen[parent]:
                    found[parent][key] = None
        for store, keys in found.items():
            self._seen[store].update(keys)
            self._due.setdefault(store, _Keys(store, self._disk)).update(keys)

    def _evicted_among(self, table: ShippedTable, wanted: Iterable[Key]) -> Iterator[list[Change]]:
        """A dot that the receiver's evictions cover is older than the snapshot, if the snapshot has received it."""
        store, dots = table.store, table.store.distributed
        for some in pieces(wanted):
            with self._lock:
                found = dict(zip(some, dots.get_many(some), strict=True)) if dots and not store.is_obsolete else {}
            old = {key: dot for key, dot in found.items() if dot and covers(table.target.evicted, dot)}
            keys = [key for key, dot in old.items() if dot in table.own.received]
            for part, rows in read_slices(store, keys, partial(self._reads.get_each, store)):
                shown = zip(keys[part], rows, table.visible(keys[part], rows), strict=True)
                yield [cast(Change, (key, row, *old[key])) for key, row, is_shown in shown if row and is_shown]
