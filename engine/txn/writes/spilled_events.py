"""Keeps the AFTER events of a large INSERT out of memory."""

from collections.abc import Iterator, Sequence
from itertools import groupby

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Row
from exdbsql.engine.txn.large.pending_rows import PendingRows
from exdbsql.engine.txn.large.spilling import measure_of, sampled_size
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.triggers.events import Events, RowEvent


class SpilledEvents:
    """The events of one table, or of the leaves of one table, in their order."""

    def __init__(self, txn: Transaction, store: TableStore) -> None:
        self._txn = txn
        self._rows = PendingRows(txn._database, store.definition)
        self._tables: dict[int, tuple[Events, TableStore]] = {}

    def add(self, queue: Sequence[Events]) -> None:
        """Take over the events that have a trigger to fire or a foreign key to check."""
        rows: list[Row] = []
        labels, size = [], 0
        for events in queue:
            store, every = events.store, events.triggers.after_row
            if store is not None and (every or self._txn.links.outgoing.get(store)):
                table, new = store.definition.id, [event[2] or () for event in events.rows]
                self._tables[table] = events._replace(rows=[]), store
                labels += [
                    (table, key, None if some is None else tuple(map(every.index, some)))
                    for key, _, _, some in events.rows
                ]
                rows += new
                size += sampled_size(new, measure_of(store))
        if rows:
            self._rows.add(rows, size, labels)

    def read(self) -> Iterator[tuple[Events, TableStore]]:
        """Yield the events in batches."""
        for rows, labels in self._rows.batches():
            for table, pairs in groupby(zip(labels, rows, strict=True), lambda pair: pair[0][0]):
                events, store = self._tables[table]
                every = events.triggers.after_row
                batch: list[RowEvent] = [
                    (key, None, row, some and [every[at] for at in some]) for (_, key, some), row in pairs
                ]
                yield events._replace(rows=batch), store
