"""Selects the entries that a QUARANTINE statement names, and turns them into shipments.

DISCARD undoes a change with a new dot for this node's row, or for its absence. If that could destroy a row elsewhere,
it *dismisses* the entry instead: the change stays a gap, but is not listed again. An entry of a wrong clock stays listed,
because its site sends that change again under a new dot (sites/wrong_clock.py). All steps need the commit lock.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, Any

from exdbsql.engine.distributed.pieces import piece_rows
from exdbsql.engine.distributed.prepared_exchange import PreparedExchange
from exdbsql.engine.distributed.quarantine import layout_of
from exdbsql.engine.distributed.resolution import column_names
from exdbsql.engine.distributed.shipments import form_of
from exdbsql.engine.distributed.waiting_deletes import deletes_waiting_for
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.dots.conflict_log import ResolvedConflict
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.quarantine_blocks import BLOCK_BYTES, EntryBlock, QuarantinedChange, key_checksum
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import Dot, DotSet
from exdbsql.schema.distribution.hybrid_clock import latest_plausible
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import ACCEPT, DISCARD, EXCLUDED, Condition, TableShipment
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.access import denied
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import is_identical

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState


class SelectedEntries:
    """The entries of one table that a statement names.

    Attributes:
        count: their number.
        others: the number of those that go through no merge. They are from before DDL has changed the columns, or
            DISCARD cannot undo them.
    """

    def __init__(self, database: EngineState, store: StoredTable, dots: Dots, keep: str | None) -> None:
        self._database, self.store, self._dots, self._keep = database, store, dots, keep
        self._form, self._layout = form_of(store, database.dictionary), layout_of(database, store)
        self._merged = defaultdict[tuple[int, str | None, int], list[EntryBlock]](list)
        self._others: list[EntryBlock] = []
        self._repeats = Counter[int]()  # A shipment has each key once.
        self._ahead: set[Dot] = set()
        self.count = self.others = 0

    @property
    def future(self) -> int:
        """The number of entries that DISCARD leaves, because their time is too far ahead."""
        return len(self._ahead)

    @property
    def blocks(self) -> list[EntryBlock]:
        """The selected entries."""
        return [*chain(*self._merged.values()), *self._others]

    def select(self, condition: Condition | None, senders: Collection[int] | None) -> Steps[None]:
        """Find the entries. No condition selects one from before DDL."""
        blocks = [
            one for one in self._dots.conflicts.quarantine.listed() if senders is None or one.group.sender in senders
        ]
        return self._add(blocks, condition)

    def add_deletes(self, dots: set[Dot]) -> Steps[None]:
        """Also select the deletes with these dots."""
        new = dots - {(block.group.origin, at) for block in self.blocks for at in block.counters()}
        blocks = (one for one in self._dots.conflicts.quarantine.listed() if one.group.action == "delete")
        return self._add(
            (one.only([at for at in one.counters() if (one.group.origin, at) in new]) for one in blocks), None
        )

    def _add(self, blocks: Iterable[EntryBlock], condition: Condition | None) -> Steps[None]:
        repeats = self._repeats
        for block in blocks:
            sender, _, row_filter, _ = block.group
            chosen = defaultdict[int, list[int]](list)  # counters by repeat, which is 0 for the others
            is_whole = not (row_filter or (known := self._dots.knowledge).evicted or known.filtered)
            for one in block.entries():
                if condition is None or (one.layout == self._layout and one.row and condition(one.row)):
                    if self._keep == DISCARD and self._is_ahead(one):
                        self._ahead.add(one.dot[:2])
                        continue
                    is_merged = self._can_undo(one, is_whole) if self._keep == DISCARD else one.layout == self._layout
                    repeats[key := key_checksum(one.key)] += is_merged
                    repeat = repeats[key] if is_merged else 0
                    chosen[repeat].append(one.dot[1])
            for repeat, counters in chosen.items():
                (self._merged[sender, row_filter, repeat] if repeat else self._others).append(block.only(counters))
                self.count += len(counters)
            self.others += len(chosen[0])
            yield block.rows

    def _can_undo(self, entry: QuarantinedChange, is_whole: bool) -> bool:
        if entry.action == "exclude" or not (entry.layout == self._layout or self._has_present_key(entry)):
            return False
        if self._is_ahead(entry):
            return False  # Its time must not move this node's clock.
        return is_whole or bool(self._dots.get(entry.key))  # A partial replica may lack a row that exists elsewhere.

    def _is_ahead(self, entry: QuarantinedChange) -> bool:
        """Whether the clock of a confined site has given an entry a time that this node refuses."""
        is_confined = entry.sender in self._database.dictionary.access.admissions
        return is_confined and entry.dot[1] > latest_plausible(self._database.clock_us(), self._dots.highest)

    def _has_present_key(self, entry: QuarantinedChange) -> bool:
        """Whether DDL has left the meaning of an entry's key."""
        table = self.store.definition
        if tuple(entry.key_columns) != tuple(column_names(table)[1]):
            return False
        parts = entry.key if len(table.key_positions) > 1 else (entry.key,)
        with suppress(Error):
            return all(
                is_identical((table.columns[at].type.coerce(part),), (part,))
                for at, part in zip(table.key_positions, parts, strict=False)
            )
        return False

    def shipments(self) -> Iterator[tuple[int, Iterable[TableShipment]]]:
        """Yield the entries as shipments of their senders. Each can be read repeatedly, under the commit lock."""
        for (sender, row_filter, _), blocks in self._merged.items():
            yield sender, _Pieces(self, blocks, row_filter)

    def piece(self, blocks: Sequence[EntryBlock], row_filter: str | None) -> TableShipment:
        """Return the entries of some blocks. Their sender has seen only the versions that they replace."""
        entries = sorted((one for block in blocks for one in block.entries()), key=lambda one: one.dot[:2])
        replaced = [one.replaces for one in entries if one.replaces and one.replaces == self._dots.get(one.key)]
        if self._keep == ACCEPT:  # A site may claim to have seen a hidden row. The merge must log it as a loser.
            replaced = []
        seen = DotSet.of([*replaced, *(one.dot for one in entries)])
        knowledge = Knowledge(seen.bound, DotSet.up_to(seen.bound) - seen, due=self._dots.knowledge.due)
        changes: Any = [(one.key, EXCLUDED if one.action == "exclude" else self._row(one), *one.dot) for one in entries]
        return TableShipment(self.store.name, knowledge, changes, self._form, row_filter=row_filter)

    def _row(self, entry: QuarantinedChange) -> Row | None:
        """A discarded row from before DDL is only logged, with the columns that the table still has."""
        if entry.layout == self._layout or entry.written is None:
            return entry.written
        return tuple(map(dict(zip(entry.columns, entry.written, strict=True)).get, self.store.definition.column_names))

    def dismiss_others(self, pending: PreparedExchange) -> Steps[None]:
        """Move the other entries to the conflict log."""
        now, node = self._database.clock_us(), node_of(self._database.origin)
        for block in self._others:
            if self.store.is_obsolete:
                return
            conflicts, entries = pending.incoming_for(self.store).conflicts, block.entries()
            conflicts.quarantine.is_packed = True
            for one in entries:
                names, kept = (one.columns, one.key_columns, one.json_columns), None if one.written else one.row
                conflicts.add(ResolvedConflict(now, DISCARD, *names, one.written, one.sender, kept, node))
                conflicts.quarantine.remove(one.dot)
            conflicts.quarantine.add(one._replace(action="dismissed", row=None, dot=one.dot[:2]) for one in entries)
            yield len(entries)


def add_waiting_deletes(
    database: EngineState, chosen: dict[str, SelectedEntries], forbidden: Collection[str]
) -> Steps[None]:
    """Extend a DISCARD to the deletes that wait for its entries. They would otherwise apply in the next exchange."""
    discarded = {one.store: one.blocks for one in chosen.values()}
    for store, dots in (yield from deletes_waiting_for(database, discarded)).items():
        if store.name in forbidden:
            error = denied(f"permission denied for table {bare_name(store.name)}")
            error.detail = "Deletes of its rows wait for these entries, and would be discarded with them."
            raise error
        if store.distributed is not None and not store.is_obsolete:
            own = chosen.setdefault(store.name, SelectedEntries(database, store, store.distributed, DISCARD))
            yield from own.add_deletes(dots)


class _Pieces:
    def __init__(self, selection: SelectedEntries, blocks: Sequence[EntryBlock], row_filter: str | None) -> None:
        self._selection, self._blocks, self._filter = selection, blocks, row_filter

    def __iter__(self) -> Iterator[TableShipment]:
        start = rows = size = 0
        for end, block in enumerate(self._blocks, 1):
            rows, size = rows + block.rows, size + block.decoded_bytes
            if 2 * rows >= piece_rows() or size >= 8 * BLOCK_BYTES or end == len(self._blocks):
                yield self._selection.piece(self._blocks[start:end], self._filter)
                start, rows, size = end, 0, 0
