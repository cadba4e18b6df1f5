"""Carries the notes of deletes (mvcc/dots/delete_notes.py) in a shipment. They exist from feature level 6 on.

1. The first shipped tombstone of a commit has the encoded outline in place of None.
2. A confined site gets only the ranges of the shipped tables, because checksums would reveal hidden keys.
3. The overruled deletes that the receiver may not know precede a table's pieces, if it may see their rows. Each such
   piece has the single change ``(None, pairs of a key and a dot, -2, 0)``.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from operator import index
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.distributed.pieces import pieces, read_slices
from exdbsql.engine.distributed.prepared_exchange import Incoming
from exdbsql.engine.distributed.returned_parents import ShippedTable
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.dots.delete_notes import MAX_OVERRULED, Outline, Part
from exdbsql.engine.mvcc.dots.origins import is_resolution, node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import is_site_filter
from exdbsql.schema.distribution.shipment import TableShipment, columns_of
from exdbsql.schema.errors import Error, ProtocolError
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.types.key_encoding import encode_key

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_OVERRULED_ORIGIN: Final = -2


def as_committed(dot: Dot) -> Dot:
    """Return the dot that a delete had in its commit. A merge of row states may have replaced it."""
    if not is_resolution(dot):
        return dot
    counter, origin = ColumnTimes.of(dot).base
    return origin, counter


def with_notes(
    database: EngineState, tables: Sequence[ShippedTable], reads: Reads, shipment: Iterable[TableShipment]
) -> Iterator[TableShipment]:
    """Yield the pieces of some tables with their notes, without the commit lock. `reads` has their snapshot."""
    by_name, sent = {one.store.name: one for one in tables}, dict[str, set[bytes]]()
    table_ids = {one.store.definition.id for one in tables}
    is_confined = node_of(database.origin) in database.dictionary.access.admissions
    for piece in shipment:
        table = by_name.get(piece.table)
        if table is None or (dots := table.store.distributed) is None:
            yield piece
            continue
        if piece.table not in sent:
            sent[piece.table] = set()
            is_trusted = not (is_confined or is_site_filter(piece.row_filter))
            for pairs in _overruled(database, table, dots, reads, is_trusted=is_trusted):
                yield replace(piece, changes=[(None, pairs, _OVERRULED_ORIGIN, 0)], more=True)
        if not (dots.conflicts.deletes.outlines and None in (changes := columns_of(piece.changes)).rows):
            yield piece
            continue
        rows, deletes = list(changes.rows), [one for one in enumerate(changes.dots()) if changes.rows[one[0]] is None]
        with database.commit_lock:
            found = [(at, dots.conflicts.deletes.outlines.find(as_committed(dot))) for at, dot in deletes]
        for at, outline in found:
            if outline is not None and outline not in sent[piece.table]:
                sent[piece.table].add(outline)
                rows[at] = _ranges_of(outline, table_ids) if is_site_filter(piece.row_filter) else outline
        yield replace(piece, changes=replace(changes, rows=rows))


def _ranges_of(packed: bytes, table_ids: set[int]) -> bytes:
    origin, parts = Outline.of(packed)
    return Outline(origin, {one: Part(*part[:2]) for one, part in parts.items() if one in table_ids}).to_bytes()


def _overruled(
    database: EngineState, table: ShippedTable, dots: Dots, reads: Reads, *, is_trusted: bool
) -> Iterator[tuple[Any, ...]]:
    """Between trusted nodes, a note also travels with its row. A receiver that has had the delete can then pass it on."""
    if not dots.conflicts.deletes.overruled:
        return
    with database.commit_lock:
        overruled = dict(dots.conflicts.deletes.overruled)
    offered = table.target.offered
    for some in pieces(overruled):
        with database.commit_lock:
            present = [] if table.store.is_obsolete else dots.get_many(some)
        found = zip(some, present, strict=False)
        keys = [
            key for key, dot in found if dot and (overruled[key] not in offered or (is_trusted and dot not in offered))
        ]
        for part, rows in read_slices(table.store, keys, partial(reads.get_each, table.store)):
            shown = zip(keys[part], rows, table.visible(keys[part], rows), strict=True)
            if pairs := tuple((key, overruled[key]) for key, row, is_shown in shown if row and is_shown):
                yield pairs


def without_notes(
    shipment: Iterable[TableShipment], incoming: Incoming, dots: Dots, site: Admission | None
) -> Iterator[TableShipment]:
    """Move the notes of one table's pieces to `incoming`, under the commit lock. `site` is a confined sender.

    Raises:
        ProtocolError: a note is malformed.
    """
    for piece in shipment:
        changes = columns_of(piece.changes)
        if changes and changes.origins[0] == _OVERRULED_ORIGIN:
            _take_overruled(changes.rows[0] or (), incoming, dots, is_trusted=site is None)
        elif bytes in map(type, changes.rows):
            _take_outlines([row for row in changes.rows if type(row) is bytes], incoming, site)
            rows = [None if type(row) is bytes else row for row in changes.rows]
            yield replace(piece, changes=replace(changes, rows=rows))
        else:
            yield piece


def _take_outlines(encoded: Iterable[bytes], incoming: Incoming, site: Admission | None) -> None:
    outlines = incoming.conflicts.deletes.outlines
    for packed in encoded:
        origin, parts = Outline.of(packed)
        is_own = site is None or site.relays or node_of(origin) == site.node_id
        if is_own and (part := parts.get(incoming.store.definition.id)):
            outlines.add(origin, part.first, part.last, packed)
    outlines.limit()


def _take_overruled(pairs: Any, incoming: Incoming, dots: Dots, *, is_trusted: bool) -> None:
    """The keys of a confined site are not checked, so this node does not pass them on."""
    try:
        overruled: dict[Key, Dot] = {key: (index(one), index(at)) for key, (one, at) in pairs if encode_key(key)}
    except Error, TypeError, ValueError:
        raise ProtocolError("received a malformed note of overruled deletes") from None
    known, offered = dots.conflicts.deletes.overruled, dots.knowledge.offered
    if len(incoming.revived) < MAX_OVERRULED or is_trusted:
        incoming.revived |= {key: dot for key, dot in overruled.items() if dot not in offered and known.get(key) != dot}
    if is_trusted:
        incoming.conflicts.deletes.overruled |= overruled
