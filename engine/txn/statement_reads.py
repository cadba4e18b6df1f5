"""Lets a statement read what it saw at its start, while the routines that it calls write.

Until the first write, the transaction itself answers. Later reads go to a copy, from which the undo log has removed the
writes. Every result is complete when it is returned, because a write may come between two of its rows.
"""

from collections.abc import Callable, Collection
from typing import Any

from exdbsql.engine.txn.detached_reads import reader_of
from exdbsql.engine.txn.transaction import Transaction


class StatementReads:
    """The read methods of a transaction (`Reads`), for the named tables."""

    def __init__(self, transaction: Transaction, tables: Collection[str]) -> None:
        self._transaction = transaction
        self._tables = tables
        self._start = len(transaction._undo)
        self._copy: Transaction | None = None

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def read(*arguments: Any, **options: Any) -> Any:
            found = getattr(self._source(), name)(*arguments, **options)
            return found if found is None or name in ("get", "count") else list(found)

        setattr(self, name, read)
        return read

    def _source(self) -> Transaction:
        undo = self._transaction._undo
        if self._copy is None and len(undo) > self._start:
            self._copy = reader_of(self._transaction, self._tables)
            entries = undo[self._start :]
            while entries:
                overlay, keys, previous = entries.pop()
                if type(previous) is list:  # the undo log of a routine
                    entries += previous
                elif (own := self._copy.by_table.get(overlay.store)) is not None:
                    for key in keys:
                        own.take_back(key, previous)
        return self._copy or self._transaction
