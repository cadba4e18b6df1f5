"""The pending changes of a prepared exchange.

A durable database logs them in the `to_wire` format, because the outcome may arrive after a restart. The rows of a
large exchange precede that record in pieces (`staged_pieces`).
"""

import itertools
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.reservations import Reservations
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dot, KeyDots
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.replication.pieces import exceeds_one_step, pieces, slices
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.rebuilds import RowChange, loses_key, moved_writes, row_id_of_key
from exdbsql.engine.txn.write_set import key_from_wire, rows_by_key
from exdbsql.schema.base.shipment import Phase, Progress

SETTLED_HERE: Final[Dot] = (-2, 1)
"""Stands for the dot that a settled conflict gets when the outcome comes; no vector covers it."""


@dataclass(slots=True)
class Incoming:
    """The pending changes to one table.

    Attributes:
        vector: the maximum of the sources' vectors.
        writes: rows to be written, None if one is deleted.
        dots: by key, the dots of rows that change or change their dot.
        vanished: deleted keys that get no tombstone.
        settled: the number of dots that are SETTLED_HERE.
    """

    store: TableStore
    vector: dict[int, int] = field(default_factory=dict)
    writes: dict[Key, Row | None] = field(default_factory=dict)
    dots: dict[Key, Dot] = field(default_factory=dict)
    floor: dict[int, int] = field(default_factory=dict)
    vanished: set[Key] = field(default_factory=set)
    settled: int = 0

    def next_dot(self, origin: int) -> Dot:
        """The first unused dot of `origin`."""
        assert self.store.distributed is not None
        return origin, max(self.store.distributed.vector.get(origin, 0), self.vector.get(origin, 0)) + 1

    def dots_for(self, origin: int) -> KeyDots:
        """All dots, with new ones of this node where it settled a conflict."""
        counter = itertools.count(self.next_dot(origin)[1])
        made = [(key, (origin, next(counter)) if dot == SETTLED_HERE else dot) for key, dot in self.dots.items()]
        made.sort(key=itemgetter(1))
        return made

    def to_wire(self, *, with_rows: bool = True) -> list[Any]:
        """Encode the pending changes for the write-ahead log."""
        table_id = self.store.definition.id
        vectors = [list(vector.items()) for vector in (self.vector, self.floor)]
        if not with_rows:
            return [table_id, [], [], [], *vectors, []]
        dots = [(key, *dot) for key, dot in self.dots.items()]
        return [table_id, list(self.writes), list(self.writes.values()), dots, *vectors, [*self.vanished]]

    def staged_pieces(self) -> Iterator[list[Any]]:
        """Encode the rows as pieces: table id, keys, rows, and dots, with None for a vanished key."""
        for keys, rows in zip(pieces(self.writes), pieces(self.writes.values()), strict=True):
            for part in slices(rows):
                yield [self.store.definition.id, keys[part], rows[part], list(map(self.dots.get, keys[part]))]

    def add_staged(self, keys: Any, rows: Any, dots: Any) -> None:
        """Restore a piece from `staged_pieces`."""
        self.writes.update(rows_by_key(keys, rows))
        self.dots.update(itertools.compress(zip(keys, dots, strict=True), dots))
        self.vanished.update(key for key, dot in zip(keys, dots, strict=True) if dot is None)
        self.settled += dots.count(SETTLED_HERE)


def incoming_from_wire(
    store: TableStore, keys: Any, rows: Any, dots: Any, vector: Any, floor: Any, vanished: Any
) -> Incoming:
    """What `Incoming.to_wire` has written behind the table's id."""
    return Incoming(
        store,
        dict(vector),
        rows_by_key(keys, rows),
        {key_from_wire(key): (origin, counter) for key, origin, counter in dots},
        dict(floor),
        set(map(key_from_wire, vanished)),
        sum(dot[1] == SETTLED_HERE[0] for dot in dots),
    )


@dataclass(slots=True, eq=False)
class PreparedExchange:
    """A prepared operation: the holder of its reservations.

    Attributes:
        incoming: by table.
        reserved_in: the tables where it has reserved something.
        source: the first node that has shipped something.
        is_kept: the next incarnation of a durable database has it, too.
        cost: its size in narrow rows.
        watched: the tables that its checks depend on, with their checked indexes at that time.
    """

    incoming: dict[TableStore, Incoming] = field(default_factory=dict)
    reserved_in: list[TableStore] = field(default_factory=list)
    source: int = -1
    is_kept: bool = False
    cost: int = 0
    progress: Progress = field(default=Progress(Phase.MERGING))
    watched: dict[TableStore, object] = field(default_factory=dict)

    @property
    def is_large(self) -> bool:
        """Whether it is logged and installed in pieces."""
        return exceeds_one_step(self.cost)

    @property
    def rows(self) -> int:
        """The number of changed keys."""
        return sum(len(one.writes) for one in self.incoming.values())

    def advance(self, rows: int) -> int:
        """Add to the progress, and return `rows`."""
        self.progress = self.progress._replace(done=self.progress.done + rows)
        return rows

    def watch(self, stores: Iterable[TableStore]) -> None:
        """Add tables to `watched`."""
        for store in stores:
            self.watched.setdefault(store, store.checked_indexes)

    def reservations_in(self, store: TableStore) -> Reservations:
        """Return a table's reservations, and note the table for the release."""
        if store not in self.reserved_in:
            self.reserved_in.append(store)
        return store.reserved

    def live(self) -> list[Incoming]:
        """The changes to tables that still exist."""
        return [one for one in self.incoming.values() if not one.store.dropped]

    def move(self, old: TableStore, anew: TableStore, change: RowChange | None) -> None:
        """Move the pending writes from an altered table to its replacement, converting the rows."""
        incoming = self.incoming.pop(old, None)
        if incoming is not None:
            incoming.store = anew
            incoming.writes = moved_writes(old, anew, incoming.writes, change)
            if loses_key(old, anew):
                incoming.dots = {row_id_of_key(key): dot for key, dot in incoming.dots.items()}
                incoming.vanished = set(map(row_id_of_key, incoming.vanished))
            self.incoming[anew] = incoming

    def changes(self) -> Changes:
        """By table, the rows of its keys."""
        return [(one.store, one.writes) for one in self.live()]

    def to_wire(self, *, with_rows: bool = True) -> list[Any]:
        """Encode the pending changes for the write-ahead log."""
        return [one.to_wire(with_rows=with_rows) for one in self.live()]
