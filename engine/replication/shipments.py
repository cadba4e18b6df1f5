"""Reads the changes that another node lacks from a snapshot, piece by piece.

If the target may have missed tombstones that the source has removed, the first change is ``(None, floor, -1, 0)``.
Such a shipment is complete: a missing row that the source's vector covers was deleted.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, repeat
from typing import Final

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dots, covers_all
from exdbsql.engine.replication.pieces import pieces, slices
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
        columns = zip(
            pieces(chain.from_iterable(block.values() for _, block in blocks)),
            pieces(chain.from_iterable(repeat(origin, len(block)) for origin, block in blocks)),
            pieces(chain.from_iterable(block for _, block in blocks)),
            strict=True,
        )
        held: Sequence[Change] = ()
        for keys, origins, counters in columns:
            rows = reads.get_each(store, keys)
            changes = ChangeColumns(keys, rows, origins, counters)
            for part in slices(rows):
                if held:
                    yield TableShipment(table, vector, held, form, more=True)
                held = changes[part] if held or not marker else [*marker, *changes[part]]
        yield TableShipment(table, vector, held or marker, form)

    return read()
