"""Checks the merged rows of an exchange, and decides what a violated constraint means for it.

:mod:`exdbsql.engine.bulk.reservation` finds the violations that involve several rows. NOT NULL and CHECK are tested only
where the writer's own test does not cover the merged row.
"""

from collections.abc import Iterator
from functools import partial
from typing import Final

from exdbsql.engine.bulk.reservation import ReservingValidation
from exdbsql.engine.bulk.validation import in_steps
from exdbsql.engine.distributed.pieces import piece_rows, pieces, read_slices
from exdbsql.engine.distributed.prepared_exchange import PreparedExchange
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference, Value
from exdbsql.engine.txn.reading.reads import NEWEST_READS
from exdbsql.schema.distribution.shipment import Phase, Progress
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import is_identical

_DISK_COST: Final = 8
"""A step has so many times fewer rows if its lookups go to disk."""


class ExchangeValidation(ReservingValidation):
    """Passes each violation to `pending.rejections`."""

    def __init__(self, pending: PreparedExchange, links: ForeignKeyGraph) -> None:
        super().__init__(links, dict(pending.changes()), pending)
        self._pending = pending

    def steps(self) -> Steps[None]:
        pending, related = self._pending, [store for one in self.references for store in (one.child, one.parent)]
        pending.watch(related)
        total = sum(len(rows) * (len(one.checked_indexes) + related.count(one)) for one, rows in self.written.items())
        doubtful = [store for store in self.written if _may_get_invalid_rows(store.definition)]
        pending.progress = Progress(Phase.CHECKING, 0, total + sum(len(self.written[store]) for store in doubtful))
        weight = _DISK_COST if any(store.is_on_disk for store in pending.incoming) else 1
        for store in doubtful:
            yield from self._check_rows(store)
        for rows in super().steps():
            yield rows * weight

    def _check_rows(self, store: StoredTable) -> Steps[None]:
        """A row that the merge leaves as it is on this node adds no violation."""
        for batch in self._batches(store):
            violation = store.row_check()
            for key, row in batch.items():
                if row and (error := violation(row)) and not is_identical(row, store.newest(key)):
                    self._reject_row(store, [key], error)
            yield self._pending.advance(len(batch))

    def reserve(self) -> Steps[None]:
        if self._pending.is_large:  # Any other is installed in one step.
            yield from super().reserve()

    def _step_rows(self, store: StoredTable) -> int:
        return piece_rows() // _DISK_COST + 1 if store.is_on_disk else piece_rows()

    def _replaced(self, store: StoredTable) -> Iterator[Writes]:
        for keys in pieces(self.written.get(store, ()) if store.count() else ()):
            for part, rows in read_slices(store, keys, partial(NEWEST_READS.get_each, store)):
                yield from in_steps(zip(keys[part], rows, strict=True), self._step_rows(store))

    def _names_rivals(self, store: StoredTable) -> bool:
        incoming = self._pending.incoming.get(store)
        return bool(self._pending.rejections.sites and incoming and len(incoming.senders) > 1)

    def _reject_row(self, store: StoredTable, keys: list[Key], error: Error, *, is_rival: bool = False) -> None:
        depends = any(_is_excused(self._pending, store, key) for key in keys)
        self._pending.rejections.add(store, keys[0], error, depends=depends, is_rival=is_rival)

    def _reject_reference(self, reference: Reference, child: Key, value: Value, parent: Key | None = None) -> None:
        rejections, depends = self._pending.rejections, _is_reference_excused(self._pending, reference, child, value)
        if parent is None:
            rejections.add(reference.child, child, reference.missing_parent(value), depends=depends)
        else:
            rejections.add(reference.parent, parent, reference.remaining_child(value), depends=depends)


def _may_get_invalid_rows(table: Table) -> bool:
    """Whether a row may be older than a constraint, or may combine the columns or counters of two versions."""
    return table.has_late_constraints or table.merges_columns or bool(table.counters and table.checks)


def _is_excused(pending: PreparedExchange, store: StoredTable, key: Key) -> bool:
    """Whether a violation with this row needs no ``on_error``: its change is set aside, or a site has written it."""
    rejections, incoming = pending.rejections, pending.incoming.get(store)
    if any(key in keys for keys in rejections.omitted(store)):
        return True
    if not rejections.sites or store.distributed is None:
        return False
    return rejections.is_by_site(
        store, (incoming.dots_of([key])[0] if incoming else None) or store.distributed.get(key)
    )


def _is_reference_excused(pending: PreparedExchange, reference: Reference, child: Key, value: Value) -> bool:
    """Like `_is_excused`. Only a primary key finds a tombstone, so otherwise any site's change of the parents counts."""
    parent, rejections = reference.parent, pending.rejections
    if rejections.has_entries(reference.child, parent) or _is_excused(pending, reference.child, child):
        return True
    if keys := reference.parent_keys(value):
        return any(_is_excused(pending, parent, key) for key in keys)
    if reference.parents.index.is_primary:
        return _is_excused(pending, parent, reference.parents.value(value))
    return parent.distributed is not None and rejections.has_site(parent.distributed.vector)
