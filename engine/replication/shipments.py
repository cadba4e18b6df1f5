"""Reads the changes that another node lacks from a snapshot, piece by piece.

If the target may have missed tombstones that the source has removed, the first change is ``(None, floor, -1, 0)``.
Such a shipment is complete: a missing row that the source's vector covers was deleted.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Block, Dots, covers_all
from exdbsql.engine.mvcc.versions import Key
from exdbsql.engine.replication.pieces import piece_rows, read_slices
from exdbsql.engine.txn.reads import Reads
from exdbsql.schema.base.shipment import Change, ChangeColumns, TableShipment
from exdbsql.schema.model.dictionary import Dictionary

COMPLETE_ORIGIN: Final = -1


def form_of(store: TableStore, dictionary: Dictionary) -> str:
    """A text that is equal on two nodes if they have the same table after the same ALTER statements.

    The layout distinguishes a column from a dropped one with the same name and type.
    """
    form, layout = f"{store.definition.id} {store.shape}", dictionary.layouts.tables.get(store.definition.id)
    return form if layout is None or len(layout.revisions) == 1 else f"{form} {layout.revisions[-1]}"


def shipment_of(
    store: TableStore, dots: Dots, known: Mapping[int, int], reads: Reads, dictionary: Dictionary
) -> Iterator[TableShipment]:
    """Capture the changes that `known` does not cover, under the commit lock. Reading the pieces needs no lock.

    `reads` must have the newest snapshot. There is at least one piece, because the vector is sent even without rows.
    """
    table, vector, form = store.name, dict(dots.vector), form_of(store, dictionary)
    marker: list[Change] = []
    if not covers_all(known, dots.floor):
        marker, known = [(None, [list(pair) for pair in sorted(dots.floor.items())], COMPLETE_ORIGIN, 0)], {}
    blocks = dots.blocks_unknown_to(known)

    def read() -> Iterator[TableShipment]:
        held: Sequence[Change] = ()
        for keys, origins, counters in _columns(blocks):
            for part, rows in read_slices(keys, partial(reads.get_each, store), is_on_disk=store.is_on_disk):
                if held:
                    yield TableShipment(table, vector, held, form, more=True)
                changes = ChangeColumns(keys[part], rows, origins[part], counters[part])
                held = changes if held or not marker else [*marker, *changes]
        yield TableShipment(table, vector, held or marker, form)

    return read()


def _columns(blocks: Iterator[tuple[int, Block]]) -> Iterator[tuple[list[Key], list[int], list[int]]]:
    """Regroup blocks into pieces of keys, origins and counters."""
    size = piece_rows()
    keys: list[Key] = []
    origins: list[int] = []
    counters: list[int] = []
    for origin, block in blocks:
        keys += block.values()
        origins += [origin] * len(block)
        counters += block
        while len(keys) >= size:
            yield keys[:size], origins[:size], counters[:size]
            del keys[:size], origins[:size], counters[:size]
    if keys:
        yield keys, origins, counters
