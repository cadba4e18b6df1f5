"""The pending changes of a prepared exchange (R11).

A durable database logs them in the `to_wire` format, because the outcome may arrive after a restart. The rows of a
large exchange precede that record in pieces (`staged_pieces`). Many rows for a table on disk are themselves on disk.
"""

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import field, replace
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed.pieces import exceeds_one_step, piece_rows, pieces, slices
from exdbsql.engine.distributed.rejections import Rejections
from exdbsql.engine.distributed.spilled_changes import Piece, SpilledChanges
from exdbsql.engine.mvcc.base.reservations import Reservations
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.dot_aliases import DotAliases
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import KeyDots
from exdbsql.engine.mvcc.staged_batch import Target, is_ingested, stage
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import RowChange, key_change, loses_key, moved_writes
from exdbsql.engine.txn.certifying.write_set import key_from_wire, rows_by_key
from exdbsql.engine.txn.commits import Changes
from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot, DotSet
from exdbsql.schema.distribution.hybrid_clock import FIRST_TIMESTAMP, next_counter
from exdbsql.schema.distribution.knowledge import Knowledge, merged
from exdbsql.schema.distribution.shipment import Phase, Progress, ScratchMap
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.steps import BYTES_PER_ROW, Steps

if TYPE_CHECKING:
    from exdbsql.engine.placement.placement import Placement

SETTLED_HERE: Final[Dot] = (-2, 1)
"""Stands for the dot that a settled conflict gets when the outcome comes; no vector covers it. A PN-counter may follow."""

_OVERHEAD_BYTES: Final = 400
"""The memory for the dot, the reservation and the dict entries of an incoming row."""


@lazy_dataclass()
class QuarantineEffects:
    """How an exchange affects the quarantine of one table.

    Attributes:
        withheld: by origin, the counters of the changes that it has rejected. Their entries may exist already.
        causes: counts these by the row on which they depend.
        filters: the filters of a confined site under which they came.
        parked: the dots that its sources have omitted (parking.py).
        retracted: the dots that their own author has replaced (sites/wrong_clock.py).
        cleared_senders: the senders that have an entry less, and no other in its place.
        cleared: names some of the rows of those entries, as `causes` does.
        has_news: whether an entry is new or has another reason. Another sender of the same change is no news.
    """

    withheld: dict[int, set[int]] = field(default_factory=dict)
    causes: Counter[str] = field(default_factory=Counter)
    filters: set[str] = field(default_factory=set)
    parked: DotSet = NO_DOTS
    retracted: DotSet = NO_DOTS
    cleared_senders: set[int] = field(default_factory=set)
    cleared: set[str] = field(default_factory=set)
    has_news: bool = False

    def note_source(self, source: int, theirs: Knowledge) -> None:
        """Take note of the knowledge of a shipment."""
        self.parked |= theirs.parked
        self.retracted |= DotSet({one: (at, 1 << 64) for one, at in theirs.limits.items() if node_of(one) == source})


@lazy_dataclass()
class Incoming:
    """The pending changes to one table.

    Attributes:
        gained: what the commit adds to the table's knowledge.
        rows: the rows by key, None for a deletion.
        dots: the dots of these keys, except for deletions that leave no tombstone.
        spilled: takes the place of `rows` and `dots`.
        settled: the number of dots that are SETTLED_HERE.
        needs_timestamps: whether those dots become timestamps (resolution.py). A restart may forget it.
        conflicts: the losing rows.
        replaced: the number of rows that inserts after an eviction replace without a conflict.
        quarantined: the number of changes that are set aside. A restart forgets it.
        aside: what else the exchange knows of the quarantine. A restart forgets it.
        evicted_unheard: see missed_changes.py. A restart forgets it.
        repeated: see due_changes.py. A restart forgets it, so these changes come once more.
        revived: by key, the deletes that have lost against a row (lost_children.py). A restart forgets them.
        senders: the sources so far. A restart forgets them.
        size: the estimated bytes that the shipped rows take in memory.
    """

    store: StoredTable
    gained: Knowledge = field(default_factory=Knowledge)
    floor: dict[int, int] = field(default_factory=dict)
    rows: dict[Key, Row | None] = field(default_factory=dict)
    dots: dict[Key, Dot] = field(default_factory=dict)
    spilled: SpilledChanges | None = None
    settled: int = 0
    size: int = 0
    needs_timestamps: bool = False
    conflicts: ConflictLog = field(default_factory=ConflictLog)
    replaced: int = 0
    quarantined: int = 0
    aside: QuarantineEffects = field(default_factory=QuarantineEffects)
    evicted_unheard: DotSet = NO_DOTS
    repeated: dict[str, DotSet] = field(default_factory=dict)
    revived: dict[Key, Dot] = field(default_factory=dict)
    senders: set[int] = field(default_factory=set)

    @property
    def overruled(self) -> int:
        """The number of losing rows, apart from the `replaced` ones."""
        return self.conflicts.total - self.replaced

    @property
    def writes(self) -> Mapping[Key, Row | None]:
        """The rows by key, wherever they are."""
        return self.rows if self.spilled is None else self.spilled.writes

    def dots_of(self, keys: Sequence[Key]) -> list[Dot | None]:
        """Return the incoming dot of each key, or None."""
        return list(map(self.dots.get, keys)) if self.spilled is None else self.spilled.dots_of(keys)

    def add(self, piece: Piece) -> None:
        """Add changes, or replace those of the same keys."""
        if self.spilled is not None:
            self.spilled.add(piece)
            return
        for key, row, dot in zip(*piece, strict=True):
            self.rows[key] = row
            if dot is None:
                self.dots.pop(key, None)
            else:
                self.dots[key] = dot
        untrack(self.rows)
        untrack(self.dots)

    def discard(self, key: Key) -> None:
        """Remove the change of a key."""
        self.rows.pop(key, None)
        self.dots.pop(key, None)
        if self.spilled is not None:
            self.spilled.discard(key)

    def pieces(self) -> Iterator[Piece]:
        """Yield the changes in pieces of bounded size."""
        if self.spilled is not None:
            yield from self.spilled.pieces(piece_rows())
            return
        for keys, rows in self.batches():
            for part in slices(rows):
                yield Piece(keys[part], rows[part], self.dots_of(keys[part]))

    def batches(self, scale: int = 1) -> Iterator[tuple[Sequence[Key], Sequence[Row | None]]]:
        """Yield the keys and rows. In memory, a batch has the rows of `scale` pieces of narrow rows."""
        if self.spilled is not None:
            return ((list(batch), list(batch.values())) for batch in self.spilled.writes.batches())
        return zip(pieces(self.rows, scale), pieces(self.rows.values(), scale), strict=True)

    def dot_batches(self) -> Iterator[dict[Key, Dot | None]]:
        """Yield the dots by key, in the order of `pieces`."""
        if self.spilled is not None:
            return self.spilled.dots(piece_rows())
        return (dict(zip(keys, self.dots_of(keys), strict=True)) for keys in pieces(self.rows))

    def frozen(self) -> Incoming:
        """Return a copy of the changes that stays the same during and after their installation."""
        if (spilled := copy(self.spilled)) is not None:
            spilled.writes = spilled.writes.frozen()
        return Incoming(self.store, rows=dict(self.rows), dots=dict(self.dots), spilled=spilled, settled=self.settled)

    def spill(self, disk: Disk) -> Steps[None]:
        """Move the changes to disk."""
        spilled = SpilledChanges(disk, self.store)
        for piece in self.pieces():
            spilled.add(piece)
            yield piece_rows()
        self.spilled = spilled
        yield from self.free()

    def free(self) -> Steps[None]:
        """Empty `rows` and `dots`. Doing so in one call would hold the GIL for long."""
        rows, dots, self.rows, self.dots = self.rows, self.dots, {}, {}
        for piece in pieces(range(len(rows))):
            for _ in piece:
                dots.pop(rows.popitem()[0], None)
            yield len(piece)

    def vanished(self) -> list[Key]:
        """The deleted keys that get no tombstone, of an exchange that is not large."""
        return [] if len(self.rows) == len(self.dots) else [key for key in self.rows if key not in self.dots]

    def final_knowledge(self) -> Knowledge:
        """The table's knowledge after the commit. Ask before `Dots.record`, which counts lower dots as received."""
        assert self.store.distributed is not None
        return self.store.distributed.knowledge.without_due(self.repeated) | self.gained

    def next_dot(self, origin: int) -> Dot:
        """The least new dot of `origin`. It does not read the clock, because a resolution is no newer change."""
        assert self.store.distributed is not None
        seen = merged(self.store.distributed.vector, self.gained.bound)
        earliest = FIRST_TIMESTAMP if self.needs_timestamps else None
        return origin, next_counter(seen.get(origin, 0), max(seen.values(), default=0), earliest)

    def dots_for(self, origin: int) -> KeyDots:
        """All dots, with new ones of this node where it settled a conflict."""
        if not self.settled:
            return sorted(self.dots.items(), key=itemgetter(1))
        new_dots = zip(itertools.repeat(origin), itertools.count(self.next_dot(origin)[1]))
        made = [(key, numbered(dot, new_dots)) for key, dot in self.dots.items()]
        made.sort(key=itemgetter(1))
        return made

    def to_wire(self, *, with_rows: bool = True) -> list[Any]:
        """Encode the pending changes for the write-ahead log."""
        changes = [change for piece in self.pieces() for change in zip(*piece, strict=True)] if with_rows else []
        keys, rows = [key for key, _, _ in changes], [row for _, row, _ in changes]
        dots = [(key, *dot) for key, _, dot in changes if dot is not None]
        vanished = [key for key, _, dot in changes if dot is None]
        vectors = [self.gained.to_wire(), list(self.floor.items())]
        return [
            self.store.definition.id,
            keys,
            rows,
            dots,
            *vectors,
            vanished,
            *self.conflicts.to_wire(is_staged=not with_rows),
        ]

    def staged_pieces(self) -> Iterator[list[Any]]:
        """Encode the rows as pieces: table id, keys, rows, and dots, with None for a vanished key.

        A part of the quarantine follows empty lists of these.
        """
        table_id, parts = self.store.definition.id, self.conflicts.quarantine.parts()
        rows = ([table_id, *piece] for piece in self.pieces())
        return itertools.chain(rows, ([table_id, (), (), (), part] for part in parts))


def numbered(dot: Dot, new_dots: Iterator[Dot]) -> Dot:
    """Replace SETTLED_HERE by the next new dot."""
    if dot[:2] != SETTLED_HERE:
        return dot
    return next(new_dots) if len(dot) == 2 else (*next(new_dots)[:2], dot[2])


def piece_from_wire(keys: Any, rows: Any, dots: Any) -> Piece:
    """Return the changes that `Incoming.to_wire` has written."""
    writes = rows_by_key(keys, rows)
    by_key = {key_from_wire(key): tuple(dot) for key, *dot in dots}
    return Piece(list(writes), list(writes.values()), list(map(by_key.get, writes)))


@lazy_dataclass(eq=False)
class PreparedExchange:
    """A prepared operation: the holder of its reservations.

    Attributes:
        incoming: by table.
        reserved_in: the tables where it has reserved something.
        source: the first node that has shipped something.
        is_kept: the next incarnation of a durable database has it, too.
        cost: its size in narrow rows.
        watched: the tables that its checks depend on, with their checked indexes at that time.
        disk: set once the changes of a table have spilled.
        rejections: takes the errors of single rows.
    """

    incoming: dict[StoredTable, Incoming] = field(default_factory=dict)
    reserved_in: list[StoredTable] = field(default_factory=list)
    source: int = -1
    is_kept: bool = False
    cost: int = 0
    progress: Progress = field(default=Progress(Phase.MERGING))
    watched: dict[StoredTable, object] = field(default_factory=dict)
    disk: Disk | None = None
    rejections: Rejections = field(default_factory=Rejections)

    @property
    def is_large(self) -> bool:
        """Whether it is logged and installed in pieces."""
        return exceeds_one_step(self.cost)

    @property
    def rows(self) -> int:
        """The number of changed keys."""
        return sum(len(one.writes) for one in self.incoming.values())

    def incoming_for(self, store: StoredTable) -> Incoming:
        """Return the changes of a table, which may be new."""
        return self.incoming.setdefault(store, Incoming(store))

    def note_size(self, incoming: Incoming, rows: int, cost: int) -> None:
        """Count shipped rows, which cost as much as `cost` narrow ones."""
        self.cost += cost
        incoming.size += cost * BYTES_PER_ROW + rows * _OVERHEAD_BYTES

    def should_spill(self, incoming: Incoming, placement: Placement) -> bool:
        """Whether a table's changes are many, and the table is on disk or will have to move there."""
        if incoming.spilled is not None or incoming.size <= placement.spill_bytes or not self.is_large:
            return False
        held = sum(one.size for one in self.incoming.values() if one.spilled is None)
        return incoming.store.is_on_disk or placement.wants_disk(incoming.store.definition, held)

    def spill(self, incoming: Incoming, disk: Disk) -> Steps[None]:
        """Move a table's changes to disk. Further reservations and the maps of checks go there too."""
        self.disk = disk
        return incoming.spill(disk)

    def stage(self) -> Steps[None]:
        """Prepare the spilled rows for their tables as they are now. There is no step if that has been done."""
        targets = [
            Target(one.store, writes, one.store.secondary_indexes())
            for one in self.live()
            if (writes := one.writes) and is_ingested(writes, one.store)
        ]
        before, count = self.progress, sum(len(one.writes) for one in targets)
        for done in itertools.accumulate(stage(targets, {})):
            self.progress = Progress(before.phase, before.done + min(done, count), before.done + count)
            yield piece_rows()

    def new_map(self) -> ScratchMap:
        """Return a map that can take an entry for each incoming row."""
        return {} if self.disk is None else SpilledMap(self.disk)

    def advance(self, rows: int) -> int:
        """Add to the progress, and return `rows`."""
        self.progress = self.progress._replace(done=self.progress.done + rows)
        return rows

    def watch(self, stores: Iterable[StoredTable]) -> None:
        """Add tables to `watched`."""
        for store in stores:
            self.watched.setdefault(store, store.checked_indexes)

    def reservations_in(self, store: StoredTable) -> Reservations:
        """Return a table's reservations, and note the table for the release."""
        if store not in self.reserved_in:
            self.reserved_in.append(store)
        if self.disk is not None:
            spilled = self.incoming[store].spilled if store in self.incoming else None
            store.reserved.spill(self, None if spilled is None else spilled.writes, self.disk)
        return store.reserved

    def live(self) -> list[Incoming]:
        """The changes to tables that still exist."""
        return [one for one in self.incoming.values() if not one.store.is_obsolete]

    def move(self, old: StoredTable, anew: StoredTable, change: RowChange | None) -> None:
        """Move the pending writes from an altered table to its replacement, converting the rows."""
        incoming = self.incoming.pop(old, None)
        if incoming is None:
            return
        former, incoming.store, self.incoming[anew] = replace(incoming), anew, incoming
        if key_change(old, anew) is not None:
            incoming.conflicts.aliases = DotAliases()
        if change is not None or loses_key(old, anew):
            incoming.rows, incoming.dots = {}, {}
            if former.spilled is not None:
                incoming.spilled = SpilledChanges(former.spilled.writes.rows.disk, anew)
                old.reserved.follow(self, incoming.writes)
            for piece in former.pieces():
                moved = moved_writes(old, anew, piece.writes(), change)
                incoming.add(Piece(list(moved), list(moved.values()), piece.dots))

    def changes(self) -> Changes:
        """By table, the rows of its keys. A table without any must not count as changed (sites/deliveries.py, rule 1)."""
        return [(one.store, one.writes) for one in self.live() if one.writes]

    def to_wire(self, *, with_rows: bool = True) -> list[Any]:
        """Encode the pending changes for the write-ahead log."""
        return [one.to_wire(with_rows=with_rows) for one in self.live()]
