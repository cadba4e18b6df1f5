"""Runs a query on demand, for a cursor or a loop.

Its scans read the tables as they were when it was opened. Its locks and volatile calls belong to the statement that
fetches the row, and a rollback undoes them with that statement. It cannot outlive its transaction.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.codegen.function import in_numeric_context
from exdbsql.engine.query.prepared import PreparedStatement
from exdbsql.engine.query.runtime.pipelines import in_turn
from exdbsql.engine.query.runtime.row_locks import Run, with_row_locks
from exdbsql.engine.query.runtime.spilling.row_file import buffered
from exdbsql.engine.query.runtime.spilling.work_area import work_area
from exdbsql.engine.txn.detached_reads import SnapshotPin
from exdbsql.engine.txn.statement_start import StatementStart
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError

_BATCH_ROWS: Final = 200
AHEAD_ROWS: Final = 50


class OpenQuery:
    """A run of `PreparedStatement.on_demand`.

    Attributes:
        tables: the names of the tables that it reads.
        has_more: whether further rows may follow.
        has_effects, is_timed: see `PreparedStatement`.
    """

    def __init__(
        self, txn: Transaction, run: Run, values: tuple[Any, ...], tables: Collection[str], statement: PreparedStatement
    ) -> None:
        self.tables, self.has_more, self.has_effects = tables, True, bool(statement.has_effects.get())
        self._pin = SnapshotPin(txn, has_effects=self.has_effects)
        self.is_timed = bool(statement.is_timed.get())
        self._txn, self._start = txn, StatementStart(txn)
        self._rows: Iterator[Row] | None = in_turn(partial(run, txn, values))
        self._start.opened_by = txn.given_values.current_user
        self._pin.hold()

    def batch_size(self, wanted: int) -> int:
        """How many rows to fetch for the wanted ones. The effects of one request belong to one statement."""
        return wanted if self.has_effects else min(wanted if self.is_timed else max(wanted, AHEAD_ROWS), _BATCH_ROWS)

    def fetch(self, count: int) -> list[Row]:
        """Compute the next `count` rows, or the rest. Raises 55000 if the query is running, or has failed or ended."""
        txn, rows, self._rows = self._txn, self._rows, None
        if rows is None or not txn.is_open:
            raise OperationalError("the cursor cannot be run", sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE)
        outer, txn.statement_start = txn.statement_start, self._start
        try:
            self._start.resume(count)
            batch: list[Row] = in_numeric_context(_take, txn, (rows, count))
        finally:
            txn.statement_start = outer
        self._rows = rows
        if len(batch) < count:
            self.close()
        return batch

    def rest(self, fetch: Callable[[int], list[Row]]) -> Sequence[Row]:
        """Return all remaining rows. Many rows go to a temporary file."""
        batches = iter(lambda: fetch(_BATCH_ROWS) if self.has_more else None, None)
        return buffered(work_area(self._txn), chain.from_iterable(batches))

    def release_tables(self) -> None:
        """Let DDL change the tables of a query without effects, by computing its remaining rows now."""
        if self.tables and self._rows is not None and not self.has_effects:
            self._rows, self.has_more, self.tables = iter(self.rest(self.fetch)), True, ()

    def close(self) -> None:
        """Release the snapshot and the query's memory."""
        self.has_more, self._rows = False, None
        self._pin.release()

    def __del__(self) -> None:
        self._pin.release()


_take = with_row_locks(lambda txn, arguments: list(islice(*arguments)))
