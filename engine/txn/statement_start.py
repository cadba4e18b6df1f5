"""Lets STABLE and IMMUTABLE routines read what their calling statement saw at its start.

A statement that writes and may call such a routine sets `txn.statement_start`. A volatile routine clears it while it
runs. The write buffer of a table is copied only if a routine reads the table after the statement has changed it.
"""

from collections.abc import Callable, Collection, Iterator
from typing import Any

from exdbsql.engine.mvcc.overlay import Overlay
from exdbsql.engine.txn.detached_reads import reader_of
from exdbsql.engine.txn.transaction import Transaction

UndoLog = list[tuple[Overlay, Any, Any]]
Run = Callable[[Any, tuple[Any, ...]], Any]


class StatementStart:
    """A position in the undo log, with its snapshot."""

    _reader: Transaction | None = None
    _changed: frozenset[str] = frozenset()
    _seen: tuple[tuple[UndoLog, int], ...] = ()

    def __init__(self, txn: Transaction) -> None:
        self._undo, self._length, self._snapshot = txn._undo, len(txn._undo), (txn.snapshot, txn.position)

    def has_changed(self, txn: Transaction, tables: Collection[str]) -> bool:
        """Whether the statement or its routines have written to one of the tables."""
        if self._changed.isdisjoint(tables):
            logs, seen = self._logs(txn), {id(log): length for log, length in self._seen}
            for log, start in logs:
                self._changed |= {
                    overlay.store.name for overlay, _, _ in _latest_first(log[seen.get(id(log), start) :])
                }
            self._seen = tuple((log, len(log)) for log, _ in logs)
        return not self._changed.isdisjoint(tables)

    def reader(self, txn: Transaction, tables: Collection[str]) -> Transaction:
        """A read-only transaction that has the named tables as they were."""
        if (reader := self._reader) is None:
            reader = self._reader = reader_of(txn, ())
            reader.snapshot, reader.position = self._snapshot
        copies = {
            store: Overlay(store) for store in txn.by_table if store.name in tables and store not in reader.by_table
        }
        if copies:
            for store, copy in copies.items():
                copy.writes = txn.by_table[store].writes.copy()
            for log, start in self._logs(txn):
                for overlay, keys, previous in _latest_first(log[start:]):
                    if overlay.store in copies:
                        for key in keys:
                            copies[overlay.store].take_back(key, previous)
            reader.by_table.update(copies)
        return reader

    def _logs(self, txn: Transaction) -> list[tuple[UndoLog, int]]:
        """The undo logs of the running routines and then that of the statement, each with its first new entry."""
        logs, log, suspension = [], txn._undo, txn.suspension
        while log is not self._undo and suspension is not None:
            logs.append((log, 0))
            suspension, log = suspension[:2]
        return [*logs, (self._undo, self._length)]


def _latest_first(entries: UndoLog) -> Iterator[tuple[Overlay, Any, Any]]:
    """Consume a part of an undo log, with the logs of routines in it."""
    while entries:
        entry = entries.pop()
        if type(entry[2]) is list:
            entries += entry[2]
        else:
            yield entry


def with_statement_start(call: Run) -> Run:
    """Wrap the function of a statement. One that belongs to a STABLE routine keeps the start of the caller."""

    def run(txn: Transaction, parameters: tuple[Any, ...]) -> Any:
        outer = txn.statement_start
        try:
            txn.statement_start = outer or StatementStart(txn)
            return call(txn, parameters)
        finally:
            txn.statement_start = outer

    return run
