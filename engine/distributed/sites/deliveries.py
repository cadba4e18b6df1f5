"""Selects the changes that a confined site gets: a filtered shipment, whose filter only the hub can evaluate.

1. The site keeps a bookmark of each voter. With a valid one, the voter reads only later changes. It reads all rows
   otherwise, and if the policies or the rows that they can read have changed.
2. A row that is deleted or hidden must leave the site, but other sites' keys must not reach it. If the key decides, the
   voter sends the deletes of visible keys.
3. Otherwise the voter remembers the keys that the site may have (:mod:`.shown_keys`). It sends their deletes, and
   *withdraws* them when they are hidden. The site lists the keys that it has got from elsewhere since the last delivery.
4. Without that memory, the site lists all its keys and dots. The voter sends their deletes, and withdraws the other
   versions that it has received and does not show.
5. A row that has become visible is sent, and named as *returned* if the site has evicted later changes of its origin.
   Without its memory, the voter sends the rows that the site lacks and has certainly not evicted.
6. If a row that the site has changed has a new hidden version, the voter sends its dot. The site's change must still
   conflict with that version when the row becomes visible again.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from hashlib import blake2b
from itertools import chain, islice
from typing import TYPE_CHECKING, Final, cast

from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed import shipments
from exdbsql.engine.distributed.pieces import read_slices
from exdbsql.engine.distributed.resolution import row_of_key
from exdbsql.engine.distributed.sites import shown_keys
from exdbsql.engine.distributed.sites.rights import Right
from exdbsql.engine.distributed.sites.shown_keys import KeySet, Shown, ShownKeys, keyed_hash
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots, covers, covers_all
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.distribution.dot_set import NO_DOTS, Dot, DotSet
from exdbsql.schema.distribution.knowledge import (
    RETURNED,
    SPARED,
    WITHDRAWN,
    Bookmark,
    Knowledge,
    site_filter,
    unlisted_for,
)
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

_EXAMINED_RANGES: Final = 4
"""A gap in the voter's knowledge splits a range. The site lists the dots between the first and the last ones again."""


class Delivery:
    """The changes of one table for one site. It is made under the commit lock.

    Attributes:
        unlisted: the dots that the site's list of keys may omit, or None if no list is needed.
        _base: the state after the delivery that the site's bookmark confirms, if this voter still has it.
        _former: the keys of `_base`, if rule 3 applies.
        _changes: the changes of the remembered keys, for `KeySet.updated`. It is None if no keys will be remembered.
        _old: the dots that earlier deliveries have covered, if rule 3 applies. Such a row is sent only if it has become
            visible.
        _unwanted: the dots that were offered to the site before, and are not sent again although it may lack their rows.
            Rule 5 makes exceptions.
        _sends_unseen: whether rule 6 applies. Only a role that `may_replace` rows needs it.
        _has_news: whether the rows that the site's role sees may differ from those of `_base` (`Shown.content`).
        _has_room: False if `_changes` was dropped to make room for other deliveries. The next one then tries again.
    """

    def __init__(
        self,
        database: EngineState,
        memory: ShownKeys,
        store: StoredTable,
        dots: Dots,
        site_id: int,
        right: Right,
        target: Knowledge,
        text: str,
        row_filter: RowFilter,
        *,
        may_replace: bool,
    ) -> None:
        self._database, self._memory, self._dots, self._site_id = database, memory, dots, site_id
        self.store, self.right, self.target, self._filter = store, right, target, row_filter
        self._sends_unseen = may_replace and not store.definition.has_row_states
        self.own = own = dots.knowledge
        self._node, self._basis = node_of(database.origin), (dots.epoch, text)
        self._is_by_key = right.is_by_key and row_filter.matches_key is not None
        self._epoch = blake2b(dots.epoch + right.version() + text.encode(), digest_size=8).digest()
        self._inputs = {one.definition.id: one.changed_at for one in right.inputs}
        last = target.bookmarks.get(self._node)
        last = last if last is not None and covers_all(last.vector, dots.floor) else None
        found = memory.find(site_id, store.definition.id, last)
        self._base = base = found if found is not None and found.basis == self._basis else None
        needs_memory = not (self._is_by_key and right.is_constant)
        self._former = base.keys if base is not None and needs_memory else None
        self._changes: dict[int, bool | None] | None = {} if needs_memory else None
        self._has_news, self._has_bookmark, self._has_room = base is None, True, True
        self._spared, self._returned = NO_DOTS, list[Dot]()

        offered = target.under(text)
        dropped = (target.received | DotSet.up_to(target.evicted)) - target.due.get(WITHDRAWN, NO_DOTS)
        self._unwanted, self._old = offered & dropped, NO_DOTS
        self.unlisted = NO_DOTS if target else None
        if last is not None and base is not None and self._former is not None:
            skipped = self._continue_from_memory(last, base, text)
        elif last is not None and last.epoch.startswith(self._epoch) and (base is not None or not needs_memory):
            skipped = self._continue_from_bookmark(last, offered, text)
        elif covers_all(own.bound, {one: at for one, at in target.evicted.items() if node_of(one) == site_id}):
            skipped, self._has_news = NO_DOTS, True  # Rule 4: read all rows, and compare them with all the site's keys.
        else:
            # This voter lacks a change that the site has written and evicted, so rule 5 could bring back the version
            # before it. Send only what was never offered, and give no bookmark, so that a later delivery reads all rows.
            self._unwanted, skipped, self._has_bookmark = offered, offered, False
        self._blocks = shipments.blocks_not_in(dots, skipped) if right.is_granted else iter(())
        may_read_all = base is not None and self._former is not None and self._may_differ(base, {})
        self._all_blocks = shipments.blocks_not_in(dots, NO_DOTS) if may_read_all else None
        knowledge = replace(own, filtered={}, bookmarks={}, due=target.due)
        form = shipments.form_of(store, database.dictionary)
        self._empty = TableShipment(store.name, knowledge, (), form, row_filter=text)

    def _continue_from_memory(self, last: Bookmark, base: Shown, text: str) -> DotSet:
        """Prepare rule 3, and return the dots to skip. The site lists only keys that this voter has not examined."""
        due = self.target.due.get(text, NO_DOTS) | self.target.due.get(unlisted_for(self._node), NO_DOTS)
        self._old = DotSet.up_to(last.vector) - due
        examined = base.examined & self._old
        is_same = last.vector == self.own.bound and not self._may_differ(base, {}) and examined == base.examined
        self.unlisted = None if is_same else examined
        return self._old

    def _continue_from_bookmark(self, last: Bookmark, offered: DotSet, text: str) -> DotSet:
        """Prepare rule 1 without remembered keys, and return the dots to skip.

        The policies and their inputs are unchanged. After any change, the site lists all its keys unless the key decides.
        """
        self._unwanted, self._changes = offered, None
        self._has_news |= not self._is_by_key
        self.unlisted = None if self._is_by_key or last.vector == self.own.bound else NO_DOTS
        return DotSet.up_to(last.vector) - self.target.due.get(text, NO_DOTS)

    def _may_differ(self, base: Shown, contents: dict[int, bytes]) -> bool:
        """Whether an unchanged row may have become visible or hidden. `contents` has those of some inputs."""
        if base.right != self.right.id or self.right.reads_clock:
            return True
        return any(
            version != self._inputs[one] and (content is None or content != contents.get(one))
            for one, (version, content) in base.inputs.items()
        )

    def read(
        self, view: Transaction, listed: Iterable[TableShipment], contents: dict[int, bytes]
    ) -> Iterator[TableShipment]:
        """Yield at least one piece, without the lock.

        Args:
            view: has the snapshot.
            listed: the site's keys.
            contents: by table ID, `Shown.content` after the earlier deliveries from this snapshot. It gains this table's.
        """
        if self._base is not None and self._all_blocks is not None and self._may_differ(self._base, contents):
            self._blocks = self._all_blocks
        first = list(islice(rest := iter(listed), 1))
        is_long = self.store.is_on_disk and any(piece.more for piece in first)
        present: ScratchMap = SpilledMap(self._database.disk) if is_long else {}
        withdrawn = (some for piece in chain(first, rest) for some in self._withdrawn(view, piece, present))
        changes = shipments.changes_in(self.store, self._blocks, view)
        shown = (self._shown(view, one, present) for one in changes)
        try:
            for piece in shipments.as_pieces(self._empty, chain(withdrawn, shown)):
                yield piece if piece.more else replace(piece, vector=self._finished(contents))
        finally:
            self._drop_changes()

    def _finished(self, contents: dict[int, bytes]) -> Knowledge:
        """Remember the delivery, and return the knowledge of its last piece."""
        knowledge = Knowledge.of(self._empty.vector)
        if self._returned:
            knowledge = replace(knowledge, due={**knowledge.due, RETURNED: DotSet.of(self._returned)})
        if not self._has_bookmark:  # The site keeps its former bookmark, whose state would miss these changes.
            self._memory.forget(self._site_id, self.store.definition.id)
            return knowledge
        base, table = self._base, self.store.definition
        if base is not None and self._former is not None and self.unlisted is None:
            new = base
        else:
            keys = None if self._changes is None else (self._former or KeySet()).updated(self._changes)
            keys = keys if len(keys or ()) <= shown_keys.MAX_KEYS else None
            known = contents if self.right.reads_as_role else {}
            new = Shown(
                Bookmark(self._epoch if keys is None else self._epoch + os.urandom(8), self.own.bound),
                self._basis,
                self.right.id,
                {one: (version, known.get(one)) for one, version in self._inputs.items()},
                os.urandom(8) if base is None or self._has_news else base.content,
                keys,
                # An empty site has nothing to list, unless `due_changes.note_first_delivery` marks it.
                (DotSet.up_to((self.target or self.own).bound) & self.own.received).limited(_EXAMINED_RANGES),
            )
            if self._has_room:
                self._memory.keep(self._site_id, table.id, base, new)
            self._drop_changes()
        is_whole = self._basis[1] == site_filter(None) and not (self.own.evicted or self.own.filtered)
        if is_whole and self.right.is_granted and not table.is_in_partition_tree:
            contents[table.id] = new.content
        return replace(knowledge, bookmarks={self._node: new.bookmark})

    def visible(self, view: Transaction, keys: Sequence[Key], rows: Sequence[Row | None]) -> list[bool | None]:
        """Whether the site gets each row, or None if a policy fails. The site's own filter never reads a hidden row."""
        table, matches = self.store.definition, self._filter.matches
        if self._is_by_key and not all(rows):
            rows = [row or row_of_key(table, key) for key, row in zip(keys, rows, strict=True)]
        allowed = iter(self.right.allows(view, [row for row in rows if row is not None]))
        return [row is not None and next(allowed) and matches(row) for row in rows]

    def _note(self, key: Key, is_shown: bool | None) -> None:
        """Remember that the site may have a key whose row is shown or hidden. With None, it has lost that key."""
        if self._changes is not None:
            hashed = keyed_hash(key)
            self._has_news |= bool(self._former and self._former.get(hashed)) != bool(is_shown)
            self._changes[hashed] = is_shown
            count = len(self._changes)
            if count % shown_keys.COUNTED_CHANGES == 0:
                self._has_room = self._memory.reserve(self, count)
            if count > shown_keys.MAX_KEYS or not self._has_room:
                self._has_news = True
                self._drop_changes()

    def _drop_changes(self) -> None:
        self._changes = None
        self._memory.release(self)

    def _withdrawn(self, view: Transaction, piece: TableShipment, present: ScratchMap) -> Iterator[list[Change]]:
        """Apply rule 4 to the listed keys, and enter the dots of those that this node has too in `present`."""
        if piece.form != self._empty.form:
            raise shipments.altered_table(self.store.name, self._site_id)
        listed, store = columns_of(piece.changes), self.store
        self._spared = Knowledge.of(piece.vector).due.get(SPARED, NO_DOTS)
        for part, rows in read_slices(store, list(listed.keys), partial(view.get_each, store)):
            keys, dots = listed.keys[part], listed[part].dots()
            with self._database.commit_lock:
                newest = self._dots.get_many(keys)  # Only those that `own` has received are in the snapshot.
            gone, unseen = list[Change](), list[Change]()
            for key, dot, row, mine, is_shown in zip(
                keys, dots, rows, newest, self.visible(view, keys, rows), strict=True
            ):
                if row is None and mine and mine in self.own.received:
                    gone.append(self._delete(key, mine))
                elif (row is None or is_shown is False) and self._withdraws(dot, mine):
                    gone.append((key, EXCLUDED, dot[0], dot[1]))
                elif row and is_shown is False and mine and self._is_unseen(mine):
                    unseen.append((key, EXCLUDED, mine[0], mine[1]))
                self._note(key, None if gone and gone[-1][0] is key else bool(row and is_shown))
            removed = {change[0] for change in gone}
            found = zip(keys, dots, rows, newest, strict=True)
            present.update((key, () if key in removed else dot[:2]) for key, dot, row, mine in found if row or mine)
            yield gone + unseen

    def _is_unseen(self, hidden: Dot) -> bool:
        """Whether rule 6 applies to this node's version of a listed row."""
        return self._sends_unseen and hidden in self.own.received and hidden not in self.target.offered

    def _withdraws(self, dot: Dot, mine: Dot | None) -> bool:
        """Whether the site is to remove its version `dot` of a hidden or absent row, whose version here is `mine`."""
        if mine and mine[:2] == dot[:2] and self._stays(dot):
            return False
        return dot in (self.own.received if mine else self.own.held)

    def _stays(self, dot: Dot) -> bool:
        """A hidden version that the site has written stays, unless it may have to follow a parent row."""
        return node_of(dot[0]) == self._site_id and not self.right.inputs

    def _shown(self, view: Transaction, changes: ChangeColumns, present: ScratchMap) -> Sequence[Change]:
        """Return the changes to send of a piece, and the withdrawals of rule 3."""
        wanted, gone = self.visible(view, changes.keys, changes.rows), list[Change]()
        is_plain = self.unlisted is None and self._changes is None and not self._unwanted
        self._has_news |= is_plain and wanted.count(False) < len(wanted)
        for at in () if is_plain else range(len(wanted)):
            if wanted[at] is False and not self._former:
                continue
            key, row, dot = changes.keys[at], changes.rows[at], (changes.origins[at], changes.counters[at])
            was_shown = self._former.get(keyed_hash(key)) if self._former else None
            if wanted[at] is False:
                if was_shown is not None and key not in present:
                    stays = row is not None and self._stays(dot)
                    gone += [] if stays else [(key, EXCLUDED, *dot) if row else self._delete(key, changes[at][2:])]
                    self._note(key, False if stays else None)
            elif wanted[at] is None:
                self._has_news = True
            elif was_shown and dot in self._old:
                wanted[at] = False
            else:
                self._has_news |= row is not None or dot not in self._old
                self._note(key, row and True)
                wanted[at] = self._is_lacking(row, dot, present.get(key, None), was_known=was_shown is not None)
        shown = changes.only(wanted)
        if all(shown.rows) and not gone:
            return shown
        return [*gone, *(one if one[1] else self._delete(one[0], one[2:]) for one in shown)]

    def _is_lacking(self, row: Row | None, dot: Dot, theirs: object, *, was_known: bool) -> bool:
        """Apply rule 5 to a visible version. `theirs` is the site's dot, if it has listed the key."""
        if theirs is not None:
            return theirs not in (dot, ())
        if row is None:
            return was_known or dot not in self._old
        if dot not in self._old and not (dot in self._unwanted and dot in self._spared):
            return dot not in self._unwanted
        if covers(self.target.evicted, dot):
            if not covers_all(self.own.bound, self.target.evicted):  # The site may have evicted a later version.
                self._has_bookmark = False
                return False
            self._returned.append(dot)
        return True

    def _delete(self, key: Key, dot: Dot) -> Change:
        """The totals of a tombstone would reveal the counters of a hidden row."""
        return cast(Change, (key, EXCLUDED, *dot[:2]) if self.store.definition.counters else (key, None, *dot))
