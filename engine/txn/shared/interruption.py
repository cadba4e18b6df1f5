"""Completes the publication of a commit after an asynchronous exception.

Ctrl-C, a signal handler or another thread can raise an exception while a commit changes rows. Validation has passed by
then, so the commit must succeed. The steps are repeated idempotently, the indexes are rebuilt, and the exception
propagates.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.staged_batch import apply_spilled, is_ingested
from exdbsql.engine.mvcc.tables.commit_dots import StoreDots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.structures.persistent_map import PersistentMap


class Publisher(Protocol):
    """The database state that a publication updates."""

    head: tuple[int, int]
    unpruned: dict[StoredTable, None]
    memory_used: int
    tables_by_id: PersistentMap[int, StoredTable]

    def record_late_dots(self) -> int: ...


def finish_publication(
    database: Publisher,
    version: int,
    position: int,
    changes: Sequence[tuple[StoredTable, Mapping[Key, Row | None]]],
    dots: Sequence[StoreDots],
) -> None:
    """Complete the publication of `version`, retrying after further interrupts."""
    while database.head != (version, position):
        try:
            _finish(database, version, position, changes, dots)
        except (KeyboardInterrupt, SystemExit):
            continue


def _finish(
    database: Publisher,
    version: int,
    position: int,
    changes: Sequence[tuple[StoredTable, Mapping[Key, Row | None]]],
    dots: Sequence[StoreDots],
) -> None:
    for store, _ in changes:
        store.changed_at = version
    for store, writes in changes:
        database.unpruned[store] = None
        if not is_ingested(writes, store):
            store.storage.apply_again(version, dict(writes.items()))
    apply_spilled([change for change in changes if change[0].is_on_disk], version)
    while dots and database.record_late_dots():  # A deletion gets a dot only if its row has one.
        pass
    for store, made in dots:
        if store.distributed is not None:
            store.distributed.rebuild(made)
    database.memory_used = sum(store.size for store in database.tables_by_id.values())
    database.head = (version, position)
