"""Gives a local commit its outline (:mod:`exdbsql.engine.mvcc.dots.delete_notes`). A replay makes it again."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.delete_notes import Outline, Part
from exdbsql.engine.mvcc.dots.quarantine_blocks import key_checksum
from exdbsql.engine.mvcc.dots.version_vectors import DotRun, Dots
from exdbsql.engine.mvcc.tables.commit_dots import TableDots
from exdbsql.engine.mvcc.tables.overlay import LargeWrites
from exdbsql.engine.mvcc.tables.table import StoredTable

MAX_CHECKSUMS: Final = 10_000
"""An outline names so many keys. The smallest parts come first."""


def record_outline(changes: Iterable[tuple[StoredTable, Mapping[Key, Row | None]]], dots: Sequence[TableDots]) -> None:
    """Store the outline of a commit that needs one. The caller holds the commit lock."""
    if len(dots) == 1 and _size(dots[0]) == 1:
        return
    written = {store: writes for store, writes in changes if store.distributed is not None}
    deletions = {store: count for store, writes in written.items() if (count := _deletions(writes))}
    if not deletions:
        return
    parts, origin, room = dict[int, Part](), 0, MAX_CHECKSUMS
    for store, made in sorted(filter(_size, dots), key=_size):
        has_rows = deletions.get(store, 0) < len(written.get(store, ()))
        if isinstance(made, DotRun):
            origin, part = made.origin, Part(made.first, made.first + len(made.writes) - 1, is_open=has_rows)
        else:
            room -= len(made)
            checksums = [key_checksum(key) for key, _ in made] if room >= 0 else []
            origin, part = made[0][1][0], Part(made[0][1][1], made[-1][1][1], checksums, has_rows and not checksums)
        parts[store.definition.id] = part
    outline = Outline(origin, parts).to_bytes()
    for store in deletions:
        if store.distributed is not None and (own := parts.get(store.definition.id)):
            forget_swept_notes(store.distributed)
            outlines = store.distributed.conflicts.deletes.outlines
            outlines.add(origin, own.first, own.last, outline)
            outlines.limit()


def forget_swept_notes(dots: Dots) -> None:
    """Remove the notes of the deletes whose tombstones are gone. A quarantined delete has none yet, and needs them."""
    if not any(block.group.action == "delete" for block in dots.conflicts.quarantine.blocks):
        dots.conflicts.deletes.forget(dots.swept)


def _size(dots: TableDots) -> int:
    return len(dots[1].writes if isinstance(dots[1], DotRun) else dots[1])


def _deletions(writes: Mapping[Key, Row | None]) -> int:
    return writes.deletions if isinstance(writes, LargeWrites) else list(writes.values()).count(None)
