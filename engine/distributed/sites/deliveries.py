"""Selects the changes that a confined site gets: a filtered shipment, whose filter only the hub can evaluate.

1. The site keeps a bookmark of each voter. Its epoch changes with the policies and the tables that they read. With a
   valid bookmark, the voter reads only later changes. Otherwise it reads all rows.
2. A row that is deleted or hidden must leave the site, but other sites' keys must not reach it. If the key decides, the
   voter sends the deletes of visible keys.
3. Otherwise, and without a valid bookmark, the site first lists its keys and dots. The voter sends their deletes, and
   *withdraws* the other versions that it has received and does not show.
4. Without a valid bookmark, the voter also sends old rows that the site lacks, unless it may have evicted them.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from hashlib import blake2b
from itertools import chain, compress
from typing import TYPE_CHECKING, cast

from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed import shipments
from exdbsql.engine.distributed.pieces import read_slices
from exdbsql.engine.distributed.sites.rights import Right, row_of_key
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.version_vectors import Dots, covers_all, node_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot, DotSet
from exdbsql.schema.distribution.knowledge import WITHDRAWN, Bookmark, Knowledge
from exdbsql.schema.distribution.shipment import (
    EXCLUDED,
    Change,
    ChangeColumns,
    RowFilter,
    ScratchMap,
    TableShipment,
    columns_of,
)

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState


class Delivery:
    """The changes of one table for one site. It is made under the commit lock.

    Attributes:
        needs_keys: whether rule 3 applies.
    """

    def __init__(
        self,
        database: "EngineState",
        store: StoredTable,
        dots: Dots,
        site_id: int,
        right: Right,
        target: Knowledge,
        text: str,
        row_filter: RowFilter,
    ) -> None:
        self._database, self._store, self._dots, self._site_id = database, store, dots, site_id
        self._right, self._filter = right, row_filter
        self._own = own = dots.knowledge
        self._is_by_key = right.is_by_key and row_filter.matches_key is not None
        node, due = node_of(database.origin), target.due.get(text, NO_DOTS)
        epoch = blake2b(dots.epoch + right.version() + text.encode(), digest_size=8).digest()
        last, bookmarks = target.bookmarks.get(node), {node: Bookmark(epoch, own.bound)}
        self._unwanted = skipped = target.under(text)
        self.needs_keys = bool(target)
        if last is not None and last.epoch == epoch and covers_all(last.vector, dots.floor):
            skipped = DotSet.up_to(last.vector) - due
            self.needs_keys = not self._is_by_key and last.vector != own.bound
        elif covers_all(own.bound, {one: at for one, at in target.evicted.items() if node_of(one) == site_id}):
            dropped = (target.received | DotSet.up_to(target.evicted)) - target.due.get(WITHDRAWN, NO_DOTS)
            self._unwanted, skipped = skipped & dropped, NO_DOTS
        else:  # Rule 4 could bring back a version that the site has replaced and evicted.
            bookmarks = {}
        knowledge = replace(own, filtered={}, bookmarks=bookmarks, due=target.due)
        form = shipments.form_of(store, database.dictionary)
        self._empty = TableShipment(store.name, knowledge, (), form, row_filter=text)
        gaps = DotSet.up_to(skipped.bound) - skipped
        self._blocks = shipments.blocks_outside(dots, skipped.bound, gaps) if right.is_granted else iter(())

    def read(self, view: Transaction, listed: Iterable[TableShipment]) -> Iterator[TableShipment]:
        """Yield at least one piece, without the lock. `view` has the snapshot, and `listed` the site's keys."""
        present: ScratchMap = SpilledMap(self._database.disk) if self.needs_keys and self._store.is_on_disk else {}
        withdrawn = (some for piece in listed for some in self._withdrawn(view, piece, present))
        changes = shipments.changes_in(self._store, self._blocks, view)
        return shipments.as_pieces(self._empty, chain(withdrawn, (self._shown(view, one, present) for one in changes)))

    def _visible(self, view: Transaction, keys: Sequence[Key], rows: Sequence[Row | None]) -> list[bool | None]:
        """The site's own filter never reads a hidden row."""
        table, matches = self._store.definition, self._filter.matches
        if self._is_by_key and not all(rows):
            rows = [row or row_of_key(table, key) for key, row in zip(keys, rows, strict=True)]
        allowed = iter(self._right.allows(view, [row for row in rows if row is not None]))
        return [row is not None and next(allowed) and matches(row) for row in rows]

    def _withdrawn(self, view: Transaction, piece: TableShipment, present: ScratchMap) -> Iterator[list[Change]]:
        """Apply rule 3, and enter the dots of the keys that this node has too in `present`."""
        if piece.form != self._empty.form:
            raise shipments.altered_table(self._store.name, self._site_id)
        listed, store = columns_of(piece.changes), self._store
        for part, rows in read_slices(store, list(listed.keys), partial(view.get_each, store)):
            keys, dots = listed.keys[part], listed[part].dots()
            with self._database.commit_lock:
                newest = self._dots.get_many(keys)  # Only those that `_own` has received are in the snapshot.
            gone: list[Change] = []
            for key, dot, row, mine, is_shown in zip(
                keys, dots, rows, newest, self._visible(view, keys, rows), strict=True
            ):
                if row is None and mine and mine in self._own.received:
                    gone.append(self._delete(key, mine))
                elif (row is None or is_shown is False) and self._withdraws(dot, mine):
                    gone.append((key, EXCLUDED, dot[0], dot[1]))
            removed = {change[0] for change in gone}
            found = zip(keys, dots, rows, newest, strict=True)
            present.update((key, () if key in removed else dot[:2]) for key, dot, row, mine in found if row or mine)
            yield gone

    def _withdraws(self, dot: Dot, mine: Dot | None) -> bool:
        """Whether the site is to remove its version `dot` of a hidden or absent row, whose version here is `mine`.

        A version that the site has written stays, unless it may have to follow a parent row.
        """
        if mine and mine[:2] == dot[:2] and node_of(dot[0]) == self._site_id and not self._right.inputs:
            return False
        return dot in (self._own.received if mine else self._own.held)

    def _shown(self, view: Transaction, changes: ChangeColumns, present: ScratchMap) -> Sequence[Change]:
        wanted = self._visible(view, changes.keys, changes.rows)
        for at in compress(range(len(wanted)), wanted) if self.needs_keys or self._unwanted else ():
            dot, theirs = (changes.origins[at], changes.counters[at]), present.get(changes.keys[at], None)
            if theirs is None:
                wanted[at] = changes.rows[at] is None or dot not in self._unwanted
            else:
                wanted[at] = theirs not in (dot, ())
        shown = changes.only(wanted)
        return shown if all(shown.rows) else [one if one[1] else self._delete(one[0], one[2:]) for one in shown]

    def _delete(self, key: Key, dot: Dot) -> Change:
        """The totals of a tombstone would reveal the counters of a hidden row."""
        return cast(Change, (key, EXCLUDED, *dot[:2]) if self._store.definition.counters else (key, None, *dot))
