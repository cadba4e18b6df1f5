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
from typing import Final

from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.version_vectors import Dots, covers, merged
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.replication import shipments
from exdbsql.engine.replication.exchange_conflicts import Conflicts
from exdbsql.engine.replication.pieces import cost_of, pieces
from exdbsql.engine.replication.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange
from exdbsql.engine.txn import constraints
from exdbsql.schema.base.shipment import Change, ChangeColumns, TableShipment, columns_of
from exdbsql.schema.base.steps import Steps
from exdbsql.schema.errors import ConflictError, ProtocolError
from exdbsql.schema.types.codec import is_identical

KEEP_SOURCE: Final = "source"
KEEP_TARGET: Final = "target"


class RowMerge:
    """Merges one source's shipment of one table into a pending exchange. Each step needs the commit lock."""

    def __init__(
        self,
        pending: PreparedExchange,
        incoming: Incoming,
        dots: Dots,
        source: int,
        keep: str | None,
        conflicts: Conflicts,
    ) -> None:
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

    def run(self, shipment: Iterable[TableShipment], form: str) -> Steps[int]:
        """Merge all pieces, which must have this `form`. Return the number of rows and tombstones taken."""
        incoming = self._incoming
        present: dict[Key, None] | None = None
        for piece in shipment:
            if piece.form != form:
                raise altered_table(self._store.name, self._source)
            self._vector, changes = piece.vector, piece.changes
            if changes and changes[0][2] == shipments.COMPLETE_ORIGIN:
                floor = {int(origin): int(counter) for origin, counter in changes[0][1] or ()}
                incoming.floor = merged(incoming.floor, floor)
                changes, present = changes[1:], {}
            if present is not None:
                present.update((change[0], None) for change in changes)
            self._pending.advance(len(changes))
            yield self._merge(columns_of(changes)) if changes else 0
        yield from self._add_dots()
        if present is not None:
            yield from self._remove_absent(present)
        incoming.vector = merged(incoming.vector, self._vector)
        return self._count

    def _merge(self, changes: ChangeColumns) -> int:
        incoming, store = self._incoming, self._store
        keys, rows, origins, counters = changes.keys, changes.rows, changes.origins, changes.counters
        present = rows if all(rows) else [row for row in rows if row is not None]
        if set(map(len, present)) - {len(store.definition.columns)}:
            raise ProtocolError(f"received a row with the wrong number of columns for table {store.name}")
        known = merged(self._dots.vector, incoming.vector)
        origin = origins[0]
        if origins.count(origin) == len(origins) and min(counters) > known.get(origin, 0) and self._replaces(keys):
            incoming.writes.update(zip(keys, rows, strict=True))
            untrack(incoming.writes)
            self._runs.append((keys, origin, counters))
            self._count += len(keys)
        else:
            keys = self._merge_each(changes, known)
        if incoming.vanished:
            incoming.vanished.difference_update(keys)
        self._reserve(keys)
        cost = cost_of(rows)
        self._pending.cost += cost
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
        if self._incoming.vector and not self._incoming.dots.keys().isdisjoint(keys):  # from an earlier source
            return False
        seen = self._vector.get
        return all(counter <= seen(origin, 0) for origin, counter in filter(None, map(self._dots.get, keys)))

    def _merge_each(self, changes: Sequence[Change], known: Mapping[int, int]) -> list[Key]:
        """Apply the rules row by row. Return the keys that get a new row or dot."""
        here, coming, writes = self._dots, self._incoming.dots, self._incoming.writes
        taken = []
        for key, row, origin, counter in changes:
            dot = (origin, counter)
            mine = coming.get(key) or here.get(key)
            if mine == dot or (mine is None and counter <= known.get(origin, 0)):
                continue
            if mine is None or covers(self._vector, mine):
                writes[key], coming[key] = row, dot
                self._count += 1
            elif covers(known, dot):
                continue
            elif not self._settle(key, row):
                self._conflicts.add(self._store, key, self._source, mine, dot)
                continue
            taken.append(key)
        return taken

    def _settle(self, key: Key, row: Row | None) -> bool:
        """Resolve a conflict, or return False if the user has to choose a side."""
        incoming = self._incoming
        kept = incoming.writes[key] if key in incoming.writes else self._store.newest(key)
        if self._keep is None and not (kept is None and row is None):
            return False
        if self._keep == KEEP_SOURCE and not is_identical(kept, row):
            kept = row
            self._count += 1
        incoming.settled += incoming.dots.get(key) != SETTLED_HERE
        incoming.writes[key], incoming.dots[key] = kept, SETTLED_HERE
        return True

    def _remove_absent(self, present: Mapping[Key, None]) -> Steps[None]:
        """Delete the rows that the source has seen and that its complete shipment lacks."""
        incoming, here = self._incoming, self._dots
        own = [block.values() for _, block in self._dots.blocks_unknown_to({})]
        for keys in pieces(chain(*own, list(incoming.dots) if incoming.vector else ())):
            absent = [
                key
                for key in keys
                if key not in present and (dot := incoming.dots.get(key) or here.get(key)) and covers(self._vector, dot)
            ]
            for key in absent:
                incoming.dots.pop(key, None)
                if here.get(key):
                    incoming.writes[key] = None
                    incoming.vanished.add(key)
                else:
                    incoming.writes.pop(key, None)
            self._reserve(absent)
            self._pending.cost += len(absent)
            yield len(keys)

    def _reserve(self, keys: Sequence[Key]) -> None:
        store, pending = self._store, self._pending
        if store.reserved.has_other_holder(pending) and not store.reserved.keys.keys().isdisjoint(keys):
            for key in keys:
                if store.reserved.key_taken(key, pending):
                    self._conflicts.reserved = constraints.pending_conflict(store, constraints.key_text(store, key))
                    return
        pending.reservations_in(store).take(pending, keys, ())


def altered_table(table: str, source: int) -> ConflictError:
    """The error for a table whose definition differs between the nodes, or changes during the checks."""
    return ConflictError(
        f"table {table} is being altered: node {source} and this node do not have the same definition yet",
        hint="Run it again.",
        table=table,
        winner=source,
    )
