"""Reads the changes that another node lacks from a snapshot, piece by piece.

If the target may have missed tombstones that the source has removed, the first change is ``(None, floor, -1, 0)``.
Such a shipment is complete: a missing row that the source holds the dot of was deleted, or has left the filter.
The `due` dots in a shipment's knowledge are the target's, at the time of its request.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, repeat
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.distributed.causality import without_unseen
from exdbsql.engine.distributed.pieces import piece_rows, read_slices
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.dot_blocks import Block, part_of, provenances_in
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots, covers_all
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.schema.distribution.dot_set import DotSet, Provenance
from exdbsql.schema.distribution.knowledge import SPARED, Bookmark, Knowledge, merged
from exdbsql.schema.distribution.shipment import EXCLUDED, Change, ChangeColumns, RowFilter, TableShipment, columns_of
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.conflict_policy import NO_POLICY
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

COMPLETE_ORIGIN: Final = -1
_HASH_FACTOR: Final = 0x9E3779B97F4A7C15
_HASH_MASK: Final = (1 << 64) - 1


def form_of(store: StoredTable, dictionary: Dictionary) -> str:
    """A text that is equal on two nodes if they have the same table after the same ALTER statements.

    The layout distinguishes a column from a dropped one with the same name and type. Both nodes must also resolve
    conflicts alike.
    """
    form, layout = f"{store.definition.id} {store.shape}", dictionary.layouts.tables.get(store.definition.id)
    if (policy := store.definition.on_conflict) != NO_POLICY:
        form += f" {policy.rule} {policy.column and store.definition.column_index(policy.column)}"
    if store.definition.strict_conflicts:
        form += " strict"
    for name in store.definition.counters:
        form += f" +{store.definition.column_index(name)}"
    return form if layout is None or len(layout.revisions) == 1 else f"{form} {layout.revisions[-1]}"


@lazy_dataclass(frozen=True)
class Selection:
    """The dots of one table that are to be shipped.

    Attributes:
        empty: a piece without changes.
        marker: the first change of a complete shipment, or nothing.
        omits_excluded: the target has no rows that could have left the filter.
    """

    store: StoredTable
    empty: TableShipment
    marker: Sequence[Change]
    blocks: Iterator[tuple[int, Block]]
    row_filter: RowFilter | None
    omits_excluded: bool

    def read(self, reads: Reads) -> Iterator[TableShipment]:
        """Yield at least one piece, without the lock. `reads` must have the snapshot of the selection."""
        batches: Iterator[Any] = changes_in(self.store, self.blocks, reads)
        if (row_filter := self.row_filter) is not None:
            batches = (self._filtered(changes, row_filter) for changes in batches)
        return as_pieces(self.empty, batches, self.marker)

    def visible(self, keys: Sequence[Key], rows: Sequence[Row | None]) -> list[bool]:
        """Whether the row filter passes each row."""
        return [row is not None and (self.row_filter is None or self.row_filter.matches(row)) for row in rows]

    def _filtered(self, changes: ChangeColumns, row_filter: RowFilter) -> Sequence[Change]:
        matches, matches_key = row_filter
        if matches_key is not None:  # no row can move into or out of such a filter
            return [change for change in changes if matches_key(change[0])]
        rows = [row if row is None or matches(row) else EXCLUDED for row in changes.rows]
        changes = replace(changes, rows=rows)
        if self.store.definition.has_row_states:  # The totals would reveal the values of an excluded row.
            changes = columns_of([change[:4] if change[1] is EXCLUDED else change for change in changes])
        return [change for change in changes if change[1] is not EXCLUDED] if self.omits_excluded else changes


def changes_in(store: StoredTable, blocks: Iterator[tuple[int, Block]], reads: Reads) -> Iterator[ChangeColumns]:
    """Yield the changes of some dots in batches. `reads` must have the snapshot of the blocks."""
    for keys, origins, counters, provenances in _columns(blocks):
        for part, rows in read_slices(store, keys, partial(reads.get_each, store)):
            yield ChangeColumns(
                keys[part], rows, origins[part], counters[part], provenances[part] if any(provenances) else ()
            )


def as_pieces(
    empty: TableShipment, batches: Iterator[Sequence[Change]], marker: Sequence[Change] = ()
) -> Iterator[TableShipment]:
    """Yield a piece for each batch, and at least one."""
    changes = next(batches, ())
    if marker:
        changes = [*marker, *changes]
    for following in batches:
        yield replace(empty, changes=changes, more=True)
        changes = following
    yield replace(empty, changes=changes)


def keys_of(database: EngineState, table: str, skipped: DotSet) -> Iterator[TableShipment]:
    """Capture the keys of a table whose dots are not `skipped`, as changes without rows. It needs the commit lock."""
    store = database.tables.get(table)
    if store is None or store.distributed is None:
        return iter([TableShipment(table, {}, ())])
    columns = _columns(blocks_not_in(store.distributed, skipped))
    batches = (ChangeColumns(keys, [None] * len(keys), origins, counters) for keys, origins, counters, _ in columns)
    spared = store.distributed.conflicts.spared_dots() - skipped
    vector = Knowledge(due={SPARED: spared} if spared else {})
    return as_pieces(TableShipment(table, vector, (), form_of(store, database.dictionary)), batches)


def select(
    database: EngineState,
    store: StoredTable,
    dots: Dots,
    target: Knowledge,
    text: str | None,
    row_filter: RowFilter | None,
) -> Selection:
    """Capture the changes that `target` lacks under the row filter `text`. The caller holds the commit lock."""
    own = dots.knowledge
    if own.bookmarks or own.due or target.due:
        own = replace(without_unseen(own, store.definition), bookmarks={}, due=target.due)
    target = target.with_relayed_due(text) if own.is_whole else target
    bound, gaps = target.with_bookmark(dots.epoch).bound_and_gaps(text)
    may_miss_deletes = bool(dots.floor) and (target.is_partial or not covers_all(target.bound, dots.floor))
    misses_deletes = may_miss_deletes and not (DotSet.up_to(dots.floor) & own.held) <= target.under(text)
    # A new target gets all rows anyway. Otherwise, the absence of a row proves nothing after an eviction.
    shares_origins = any(map(target.bound.get, own.bound))
    is_first_filtered = text is not None and bool(own) and not target
    is_complete = is_first_filtered or (misses_deletes and not (own.evicted and shares_origins))
    marker: list[Change] = []
    if is_complete:
        marker = [(None, [list(pair) for pair in sorted(dots.floor.items())], COMPLETE_ORIGIN, 0)]
        bound, gaps = {}, DotSet()
    elif misses_deletes:  # the target must get them from another node
        own = replace(own, evicted=merged(own.evicted, dots.floor))
    if own.is_partial and target.is_fragmented:
        own = replace(own, bookmarks={node_of(database.origin): Bookmark(dots.epoch, own.bound)})
    empty = TableShipment(store.name, own, (), form_of(store, database.dictionary), row_filter=text)
    blocks = blocks_outside(dots, bound, gaps)
    return Selection(store, empty, marker, blocks, row_filter, omits_excluded=is_first_filtered)


def count_lacking(dots: Dots, target: Knowledge, text: str | None) -> int:
    """Return the number of rows and tombstones that `target` lacks. The caller holds the commit lock."""
    bound, gaps = target.with_bookmark(dots.epoch).bound_and_gaps(text)
    return dots.count_unknown_to(bound) + sum(len(block) for _, block in _blocks_in_gaps(dots, gaps))


def stores_all(dots: Dots, wanted: DotSet) -> bool:
    """Whether each of some dots belongs to a row or a tombstone. The caller holds the commit lock."""
    count = sum(sum(edges[1::2]) - sum(edges[::2]) for edges in wanted.edges.values())
    return count == sum(len(block) for _, block in _blocks_in_gaps(dots, wanted))


def blocks_outside(dots: Dots, bound: Mapping[int, int], gaps: DotSet) -> Iterator[tuple[int, Block]]:
    """Capture the dots in the gaps of a vector and beyond it. The caller holds the commit lock."""
    return chain(_blocks_in_gaps(dots, gaps), dots.blocks_unknown_to(bound))


def blocks_not_in(dots: Dots, skipped: DotSet) -> Iterator[tuple[int, Block]]:
    """Capture the dots that a set lacks. The caller holds the commit lock."""
    return blocks_outside(dots, skipped.bound, DotSet.up_to(skipped.bound) - skipped)


def _blocks_in_gaps(dots: Dots, wanted: DotSet) -> Iterator[tuple[int, Block]]:
    if not wanted:
        return iter(())
    low = dots.vector | {origin: edges[0] for origin, edges in wanted.edges.items()}
    return (
        (origin, block)
        if block and wanted.includes_range(origin, min(block), max(block))
        else (origin, part_of(block, (counter for counter in block if (origin, counter) in wanted)))
        for origin, block in dots.storage.blocks_between(low, wanted.bound)
    )


def _columns(blocks: Iterator[tuple[int, Block]]) -> Iterator[tuple[list[Key], list[int], list[int], list[Provenance]]]:
    """Regroup blocks into pieces of keys, origins, counters and provenances. The counters of an origin ascend."""
    size = piece_rows()
    keys: list[Key] = []
    origins: list[int] = []
    counters: list[int] = []
    provenances: list[Provenance] = []
    for origin, block in blocks:
        order = sorted(block)
        keys += map(block.__getitem__, order)
        origins += [origin] * len(block)
        counters += order
        provenances += map(provenances_in(block).get, order, repeat(0))
        while len(keys) >= size:
            end = _piece_end(counters, size)
            yield keys[:end], origins[:end], counters[:end], provenances[:end]
            del keys[:end], origins[:end], counters[:end], provenances[:end]
    if keys:
        yield keys, origins, counters, provenances


def _piece_end(counters: list[int], size: int) -> int:
    """End a piece in its last quarter, at a counter that is a multiple of `size` or else has the least hash.

    A repeated shipment thus has the same pieces, even if earlier rows have left it. That lets its transfer resume.
    """
    first = size - size // 4
    hashes = [at % size and at * at * _HASH_FACTOR & _HASH_MASK for at in counters[first - 1 : size]]
    return first + hashes.index(min(hashes))


def lags_behind_eviction(table: str, source: int) -> ConflictError:
    """The error for a reload that could bring back versions which this node has replaced."""
    return ConflictError(
        f"node {source} lacks changes of table {table} that this node has evicted",
        hint="Reload from a node that has them, or run it again when they have reached that node. "
        "If they are in its quarantine, resolve them there first.",
        table=table,
        winner=source,
    )


def altered_table(table: str, source: int) -> ConflictError:
    """The error for a table whose definition differs between the nodes, or changes during the checks."""
    return ConflictError(
        f"table {table} is being altered: node {source} and this node do not have the same definition yet",
        hint="Run it again.",
        table=table,
        winner=source,
    )
