"""Makes the deletes of a commit wait while another of its changes is quarantined (R10 q).

1. An entry belongs to a commit if the outline (mvcc/dots/delete_notes.py) has its dot. A later change of one of its rows
   belongs to it too, unless this node already has the commit's version of that row. For example, a site moves a booking
   and then edits it. Only the edit is shipped, and the delete of the old booking must wait for that.
2. Only an entry of the delete's sender counts, or one of its author if the sender is trusted. A reason must not tell a
   confined site the keys of others.
3. A delete that merely waits keeps no other delete of its commit waiting. Otherwise they would wait for each other.
   It does count as a later change for an earlier commit, as when a row has moved twice.
4. An order's delete can be quarantined merely because the deletes of its lines have not arrived. When those come in an
   exchange without the table of orders, they must not wait for it, unless they were already waiting.
5. To discard an entry also discards the deletes that wait for it, in any table.

All functions and steps need the commit lock.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.distributed.rejections import Cause, Deletes, Reason
from exdbsql.engine.distributed.shipment_notes import as_committed
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.delete_notes import Outline, Outlines, Part
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.quarantine_blocks import BLOCK_ENTRIES, EntryBlock, QuarantinedChange, key_checksum
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.shipment import Change, columns_of
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION, OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.threads.steps import BYTES_PER_ROW, Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_MESSAGE: Final = "another change of the same commit is quarantined"
"""Stored entries are recognised by this text, so it must not change."""
_FOLLOWED: Final = 16
"""One attempt applies rule 3 to so many deletes of a commit. The next one finds the others as entries."""
_MAX_OPEN: Final = 100
"""Each entry is compared with the open parts of its origin, so only so many of them count as open."""

type Commits = Mapping[tuple[bytes, int], Deletes]
"""By encoded outline and sender."""


def waiting_among(
    pending: PreparedExchange, incoming: Incoming, source: int, changes: Sequence[Change]
) -> dict[Key, Reason]:
    """Return the deletes of a piece that an earlier attempt has found to wait. Remember the commits of the others."""
    rejections, store, found = pending.rejections, incoming.store, dict[Key, Reason]()
    assert store.distributed is not None
    new, stored = incoming.conflicts.deletes.outlines, store.distributed.conflicts.deletes.outlines
    if not (rejections.quotas and (new or stored)) or rejections.is_discard or None not in columns_of(changes).rows:
        return found
    refused, earlier = rejections.refused.get((source, store), {}), rejections.earlier.get(store, {})
    for change in changes:
        if change[1] is not None or (key := change[0]) in refused or key in earlier:
            continue
        dot = as_committed(change[2:])
        if (outline := stored.find(dot) or new.find(dot)) is None:
            continue
        if (cause := rejections.waiting.get(outline)) is not None:
            found[key] = Reason(OBJECT_NOT_IN_PREREQUISITE_STATE, _MESSAGE, "", cause)
        elif len(deletes := rejections.deleting.setdefault((outline, source), [])) < _FOLLOWED:
            deletes.append((store, key, change[2:]))
    return found


def hold_deletes(database: EngineState, pending: PreparedExchange) -> Steps[None]:
    """Find the commits whose deletes the next attempt must omit. It runs after `leave_gaps`."""
    rejections, entries = pending.rejections, dict[StoredTable, list[EntryBlock]]()
    for store in database.stores() if rejections.deleting else ():
        if store.distributed is not None:
            stored, incoming = store.distributed.conflicts.quarantine, pending.incoming.get(store)
            if blocks := (stored if incoming is None else stored.after(incoming.conflicts.quarantine)).listed():
                entries[store] = blocks
    if not entries:
        return
    waited = set[bytes]()
    for _, deletes in _quarantined_deletes(pending.incoming if entries.keys() - pending.incoming.keys() else ()):
        waited.update(outline for outline, one in deletes if one.cause)
        yield BLOCK_ENTRIES

    def counts(store: StoredTable, entry: QuarantinedChange, outline: bytes) -> bool:
        may_await_children = (entry.action, entry.sqlstate) == ("delete", FOREIGN_KEY_VIOLATION)
        return not may_await_children or store in pending.incoming or outline in waited

    if found := (yield from _Matching(database, rejections.deleting, counts).causes(entries)):
        rejections.waiting |= found
        rejections.has_new_refusals = True


def deletes_waiting_for(
    database: EngineState, entries: Mapping[StoredTable, list[EntryBlock]]
) -> Steps[dict[StoredTable, set[Dot]]]:
    """Apply rule 5. Return the dots of the quarantined deletes that wait for some entries."""
    commits = defaultdict[tuple[bytes, int], Deletes](list)
    for store, deletes in _quarantined_deletes(database.stores()):
        for outline, one in deletes:
            commits[outline, one.sender].append((store, one.key, one.dot))
        yield BLOCK_ENTRIES
    if not commits:
        return {}
    waiting = yield from _Matching(database, commits, lambda store, entry, outline: True).causes(entries)
    found = defaultdict[StoredTable, set[Dot]](set)
    for store, _, dot in (one for (outline, _), some in commits.items() if outline in waiting for one in some):
        found[store].add(dot[:2])
    return found


def _quarantined_deletes(
    stores: Iterable[StoredTable],
) -> Iterator[tuple[StoredTable, list[tuple[bytes, QuarantinedChange]]]]:
    """Yield the stored entries of deletes with their outlines, block by block."""
    for store in list(stores):
        if store.distributed is not None and (log := store.distributed.conflicts).deletes.outlines:
            for block in (block for block in log.quarantine.blocks if block.group.action == "delete"):
                found = ((log.deletes.outlines.find(as_committed(one.dot)), one) for one in block.entries())
                yield store, [(outline, one) for outline, one in found if outline is not None]


class _Parts:
    """The parts that some commits have in one table. Only the `wanted` checksums are indexed, which bounds the memory."""

    def __init__(self) -> None:
        self.wanted: set[int] = set()
        self.firsts: dict[bytes, Dot] = {}
        self.by_dot = Outlines()
        self.by_checksum = defaultdict[int, list[bytes]](list)
        self.open = defaultdict[int, list[tuple[int, bytes]]](list)  # by origin, with their last counters

    def add(self, packed: bytes, origin: int, part: Part) -> None:
        """Add the part of one outline."""
        self.firsts[packed] = origin, part.first
        self.by_dot.add(origin, part.first, part.last, packed)
        for checksum in self.wanted.intersection(part.checksums):
            self.by_checksum[checksum].append(packed)
        if part.is_open and len(self.open[origin]) < _MAX_OPEN:
            self.open[origin].append((part.last, packed))

    def candidates(self, block: EntryBlock) -> list[QuarantinedChange]:
        """Decode only the entries that can belong to one of the commits."""
        if (origin := block.group.origin) in self.open:
            return block.entries()
        checksums = {one for one in block.checksums() if one in self.by_checksum}
        return block.matching(checksums, {at for at in block.counters() if self.by_dot.find((origin, at))})


class _Matching:
    """Applies rules 1 to 3 to the commits of some deletes. `counts` can exempt an entry for an outline."""

    def __init__(
        self, database: EngineState, commits: Commits, counts: Callable[[StoredTable, QuarantinedChange, bytes], bool]
    ) -> None:
        self._sites, self._commits, self._counts = database.dictionary.access.admissions, commits, counts
        self._senders = defaultdict[bytes, list[int]](list)
        self._parts = defaultdict[int, _Parts](_Parts)

    def causes(self, entries: Mapping[StoredTable, list[EntryBlock]]) -> Steps[dict[bytes, Cause]]:
        """Return the outlines whose deletes wait for one of the entries, with the row that is at fault."""
        yield from self._index(entries)
        found: dict[bytes, Cause] = {}
        for store, blocks in entries.items():
            for block in blocks if self._parts[store.definition.id].firsts else ():
                for one in self._parts[store.definition.id].candidates(block):
                    waits = (one.sqlstate, one.reason) == (OBJECT_NOT_IN_PREREQUISITE_STATE, _MESSAGE)
                    dot = as_committed(one.dot) if one.action == "delete" else one.dot
                    for packed in self._owners(store, one.key, dot, one.sender, waits=waits):
                        if packed not in found and self._counts(store, one, packed):
                            own = Cause.of(store, one.key, one.reason)
                            found[packed] = own._replace(row=one.cause or own.row)
                yield block.rows
        due = list(found)
        for later in due:  # It grows meanwhile.
            for sender in self._senders[later]:
                for store, key, dot in self._commits[later, sender]:
                    owners = self._owners(store, key, as_committed(dot), sender, waits=True)
                    earlier = dict.fromkeys((one for one in owners if one not in found), found[later])
                    found |= earlier
                    due += earlier
                    yield 1
        return found

    def _index(self, entries: Mapping[StoredTable, list[EntryBlock]]) -> Steps[None]:
        for store, blocks in entries.items():
            for block in blocks:
                self._parts[store.definition.id].wanted.update(block.checksums())
                yield 1
        for (packed, sender), deletes in self._commits.items():
            self._senders[packed].append(sender)
            for store, key, _ in deletes:
                self._parts[store.definition.id].wanted.add(key_checksum(key))
            yield len(deletes)
        for packed in self._senders:
            origin, parts = Outline.of(packed)
            for table_id in parts.keys() & self._parts.keys():
                self._parts[table_id].add(packed, origin, parts[table_id])
            yield 1 + len(packed) // BYTES_PER_ROW

    def _owners(self, store: StoredTable, key: Key, dot: Dot, sender: int, *, waits: bool) -> Iterator[bytes]:
        """Yield the outlines whose deletes a quarantined change keeps waiting."""
        parts, stored = self._parts[store.definition.id], store.distributed and store.distributed.get(key)
        exact = parts.by_dot.find(dot)
        later = [one for last, one in parts.open.get(dot[0], ()) if last < dot[1]]
        for packed in dict.fromkeys(filter(None, (exact, *parts.by_checksum.get(key_checksum(key), ()), *later))):
            origin, first = parts.firsts[packed][:2]
            if packed == exact:
                belongs = not waits
            else:
                is_earlier = dot[0] == origin and dot[1] < first
                belongs = not (is_earlier or (stored and stored[0] == origin and stored[1] >= first))
            senders, is_by_author = self._senders[packed], node_of(dot[0]) == node_of(origin)
            if belongs and (sender in senders or (is_by_author and any(one not in self._sites for one in senders))):
                yield packed
