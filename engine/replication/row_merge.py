"""Decides which incoming rows a DISTRIBUTED table takes, and reserves their keys.

Rows from a source S are merged at a target T by these rules (R10, version-vector merge):

1. If both rows or tombstones have the same dot, nothing changes.
2. If S's vector covers T's dot, or T has neither row nor tombstone, T takes the incoming row.
3. If T's vector covers the incoming dot, T keeps its row.
4. Otherwise the changes conflict. The operation aborts unless the caller chose a side or both sides deleted the row. At
   commit, the chosen row gets a new dot from T that dominates both, so later exchanges propagate it. Two nodes that
   resolve a conflict differently then conflict with each other. Reusing an old dot would let them diverge silently.
5. T's vector becomes the maximum of both vectors, so it has no gaps.

Other commits run between the pieces. A decision to take a row stays valid because its key is reserved in the same step.
A decision to skip one stays valid because T's vector only grows.
"""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, repeat
from typing import TYPE_CHECKING, Final

from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.version_vectors import Dot, Dots, covers, merged
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.replication import shipments
from exdbsql.engine.replication.exchange_conflicts import Conflicts
from exdbsql.engine.replication.pieces import cost_of, pieces
from exdbsql.engine.replication.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange
from exdbsql.engine.replication.spilled_changes import Piece
from exdbsql.engine.txn import constraints
from exdbsql.schema.base.shipment import ChangeColumns, ScratchMap, TableShipment, columns_of
from exdbsql.schema.base.steps import BYTES_PER_ROW, Steps
from exdbsql.schema.errors import ConflictError, ProtocolError
from exdbsql.schema.types.codec import is_identical

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

KEEP_SOURCE: Final = "source"
KEEP_TARGET: Final = "target"


class RowMerge:
    """Merges one source's shipment of one table into a pending exchange. Each step needs the commit lock."""

    def __init__(
        self,
        database: "EngineState",
        pending: PreparedExchange,
        incoming: Incoming,
        dots: Dots,
        source: int,
        keep: str | None,
        conflicts: Conflicts,
    ) -> None:
        self._database = database
        self._pending = pending
        self._incoming = incoming
        self._store = incoming.store
        self._dots = dots
        self._source = source
        self._keep = keep
        self._conflicts = conflicts
        self._vector: Mapping[int, int] = {}
        self._runs: deque[tuple[Sequence[Key], int, Sequence[int]]] = deque()
        self._count = 0
        self._present: ScratchMap | None = None  # the keys of a complete shipment

    def run(self, shipment: Iterable[TableShipment], form: str) -> Steps[int]:
        """Merge all pieces, which must have this `form`. Return the number of rows and tombstones taken."""
        incoming = self._incoming
        for piece in shipment:
            if piece.form != form:
                raise altered_table(self._store.name, self._source)
            self._vector, changes = piece.vector, piece.changes
            if changes and changes[0][2] == shipments.COMPLETE_ORIGIN:
                floor = {int(origin): int(counter) for origin, counter in changes[0][1] or ()}
                incoming.floor = merged(incoming.floor, floor)
                changes, self._present = changes[1:], self._pending.new_map()
            if self._present is not None:
                self._present.update((change[0], None) for change in changes)
            self._pending.advance(len(changes))
            yield self._merge(columns_of(changes)) if changes else 0
            yield from self._spill_if_large()
        yield from self._add_dots()
        if self._present is not None:
            yield from self._remove_absent(self._present)
        incoming.vector = merged(incoming.vector, self._vector)
        return self._count

    def _spill_if_large(self) -> Steps[None]:
        pending = self._pending
        if pending.should_spill(self._incoming, self._database.placement):
            yield from self._add_dots()
            yield from pending.spill(self._incoming, self._database.disk)
            if isinstance(present := self._present, dict):
                self._present = pending.new_map()
                for items in pieces(present.items()):
                    self._present.update(items)
                    yield len(items)

    def _merge(self, changes: ChangeColumns) -> int:
        incoming, store = self._incoming, self._store
        keys, rows, origins, counters = changes.keys, changes.rows, changes.origins, changes.counters
        present = rows if all(rows) else [row for row in rows if row is not None]
        if set(map(len, present)) - {len(store.definition.columns)}:
            raise ProtocolError(f"received a row with the wrong number of columns for table {store.name}")
        known = merged(self._dots.vector, incoming.vector)
        origin = origins[0]
        if origins.count(origin) == len(origins) and min(counters) > known.get(origin, 0) and self._replaces(keys):
            _check_dots(origin)
            if incoming.spilled is None:
                incoming.rows.update(zip(keys, rows, strict=True))
                untrack(incoming.rows)
                self._runs.append((keys, origin, counters))
            else:
                incoming.add(Piece(keys, rows, list(zip(repeat(origin), counters))))
            self._count += len(keys)
        else:
            _check_dots(min(*origins, *counters))
            keys = self._merge_each(changes, known)
        self._reserve(keys)
        cost = cost_of(rows)
        self._pending.note_size(incoming, len(rows), cost)
        return cost

    def _add_dots(self) -> Steps[None]:
        """Add the dots of the pieces that were taken whole. In a single pass, all dicts would grow in the same step."""
        while self._runs:
            keys, origin, counters = self._runs.popleft()
            dots = list(zip(repeat(origin), counters))  # no collection may run while the large dict is tracked
            self._incoming.dots.update(zip(keys, dots, strict=True))
            untrack(self._incoming.dots)
            yield len(keys)

    def _replaces(self, keys: Sequence[Key]) -> bool:
        """Whether the source has seen every version that this node has of these rows."""
        if self._incoming.vector and any(self._incoming.dots_of(keys)):  # from an earlier source
            return False
        seen = self._vector.get
        return all(counter <= seen(origin, 0) for origin, counter in filter(None, self._dots.get_many(keys)))

    def _merge_each(self, changes: ChangeColumns, known: Mapping[int, int]) -> Sequence[Key]:
        """Apply the rules row by row. Return the keys that get a new row or dot."""
        incoming = self._incoming
        taken: list[tuple[Key, Row | None, Dot]] = []
        found = zip(changes, incoming.dots_of(changes.keys), self._dots.get_many(changes.keys), strict=True)
        for (key, row, origin, counter), coming, here in found:
            dot, mine = (origin, counter), coming or here
            if mine == dot or (mine is None and counter <= known.get(origin, 0)):
                continue
            if mine is None or covers(self._vector, mine):
                taken.append((key, row, dot))
                self._count += 1
            elif not covers(known, dot) and not self._settle(key, row, mine, taken):
                self._conflicts.add(self._store, key, self._source, mine, dot)
        if not taken:
            return ()
        piece = Piece(*zip(*taken, strict=True))
        incoming.add(piece)
        return piece.keys

    def _settle(self, key: Key, row: Row | None, mine: Dot, taken: list[tuple[Key, Row | None, Dot]]) -> bool:
        """Add the resolution of a conflict to `taken`, or return False if the user has to choose a side."""
        incoming = self._incoming
        kept = incoming.writes[key] if key in incoming.writes else self._store.newest(key)
        if self._keep is None and not (kept is None and row is None):
            return False
        if self._keep == KEEP_SOURCE and not is_identical(kept, row):
            kept = row
            self._count += 1
        elif row is None and kept is not None:  # the size of the shipment does not tell of this row
            incoming.size += cost_of([kept]) * BYTES_PER_ROW
        incoming.settled += mine != SETTLED_HERE
        taken.append((key, kept, SETTLED_HERE))
        return True

    def _remove_absent(self, present: ScratchMap) -> Steps[None]:
        """Delete the rows that the source has seen and that its complete shipment lacks."""
        incoming = self._incoming
        own = chain.from_iterable(block.values() for _, block in self._dots.blocks_unknown_to({}))
        earlier = (incoming.spilled or list(incoming.dots)) if incoming.vector else ()
        for keys in pieces(chain(own, earlier)):
            absent = [key for key in keys if key not in present]
            gone = []
            for key, coming, here in zip(absent, incoming.dots_of(absent), self._dots.get_many(absent), strict=True):
                if (dot := coming or here) and covers(self._vector, dot):
                    if here:
                        gone.append(key)
                    else:
                        incoming.discard(key)
            incoming.add(Piece(gone, [None] * len(gone), [None] * len(gone)))
            self._reserve(gone)
            self._pending.note_size(incoming, len(gone), len(gone))
            yield len(keys)
            yield from self._spill_if_large()

    def _reserve(self, keys: Sequence[Key]) -> None:
        store, pending = self._store, self._pending
        if store.reserved.has_other_holder(pending):
            for key in keys:
                if store.reserved.key_taken(key, pending):
                    self._conflicts.reserved = constraints.pending_conflict(store, constraints.key_text(store, key))
                    return
        pending.reservations_in(store).take(pending, keys, ())


def _check_dots(least: int) -> None:
    if least < 0:
        raise ProtocolError("received a change with a negative origin or counter")


def altered_table(table: str, source: int) -> ConflictError:
    """The error for a table whose definition differs between the nodes, or changes during the checks."""
    return ConflictError(
        f"table {table} is being altered: node {source} and this node do not have the same definition yet",
        hint="Run it again.",
        table=table,
        winner=source,
    )
