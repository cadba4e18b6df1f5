"""Computes the large results of one session in batches, so that a result need not fit into memory.

1. The statement computes the first batch. If that is the whole result, it is an ordinary answer.
2. Otherwise the answer has a function that computes the next batch. Between two calls, the query occupies no thread.
3. The rest is read from the statement's snapshot, with the writes that its transaction had made by then. Later
   statements, commits and DDL do not affect it. It holds no table locks of its own.
4. Each batch is cancellable, and has the memory limit of a statement.
5. The snapshot is released after the last row, after an error, when the answer is dropped and when the session ends.

Any other query runs whole, or as an `OpenQuery` if a cursor or a portal limits its rows.
If the query of a cursor reads settings, the first fetch computes the first batch, and its settings apply to all rows.
"""

from collections.abc import Iterator, Sequence
from contextvars import Context, copy_context
from decimal import getcontext
from itertools import islice
from time import perf_counter
from typing import Any, Final
from weakref import WeakSet

from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.commands.result_rows import QueryPages
from exdbsql.common.result import Row
from exdbsql.engine.query.functions.output_forms import with_output_forms
from exdbsql.engine.query.open_query import OpenQuery
from exdbsql.engine.query.runtime.pipelines import in_turn
from exdbsql.engine.query.variants import Run
from exdbsql.engine.txn.detached_reads import SnapshotPin, reader_of
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_TABLES
from exdbsql.schema.threads.decimal_context import NumericContext
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.types.value_size import room_behind
from exdbsql.session.locking.coordination import SessionCoordination
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard

BATCH_ROWS: Final = 2000
"""A batch ends after so many rows."""

_BATCH_BYTES: Final = 2 * 2**20
"""A batch also ends when the query has built values of this size for it, or has read them from disk."""


def _take_batch(rows: Iterator[Row], measured: Sequence[int]) -> tuple[list[Row], bool]:
    """The next rows, and whether more may follow. Each row is measured, because it may be far wider than the last."""
    if not measured:
        batch = list(islice(rows, BATCH_ROWS))
        return batch, len(batch) == BATCH_ROWS
    batch, room = [], _BATCH_BYTES
    for row in islice(rows, BATCH_ROWS):
        batch.append(row)
        for at in measured:
            value = row[at]
            if type(value) is str:
                room -= len(value)
            elif value is not None:
                room = room_behind((value,), room)
        if room < 0:
            return batch, True
    return batch, len(batch) == BATCH_ROWS


def is_small(planned: PlannedStatement, transaction: Transaction) -> bool:
    """Whether the result surely fits into a batch. The streaming form then need not be compiled."""
    stores, rows = planned.statement.bounding_stores.get(), 1
    if stores is None:
        return False
    for store in stores:
        overlay = transaction.by_table.get(store)
        rows *= 1 + store.count() + (0 if overlay is None else len(overlay.writes))
    return rows <= BATCH_ROWS and not planned.statement.unbounded_columns.get()


def _measured_columns(planned: PlannedStatement, transaction: Transaction) -> Sequence[int]:
    statement = planned.statement
    return (statement.wide_columns if statement.reads_disk(transaction) else statement.unbounded_columns).get() or ()


class RowStream:
    """A suspended query.

    Attributes:
        first: the first batch, until the answer takes it.
    """

    def __init__(
        self,
        guard: ConcurrencyGuard,
        planned: PlannedStatement,
        pin: SnapshotPin,
        rows: Iterator[Row],
        measured: Sequence[int],
        first: list[Row],
    ) -> None:
        self.first = first
        self._guard, self._pin, self._measured = guard, pin, measured
        self._query: tuple[Iterator[Row], PlannedStatement] | None = rows, planned
        self._has_more = True
        self._context: Context | None = copy_context() if first else None

    def next_batch(self) -> list[Row] | None:
        """The next rows, or None after the last. An error fails the session's transaction and ends the stream."""
        if not self._has_more:
            return None
        if self._query is None:
            raise OperationalError("the query has been closed", sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE)
        started, guard, (rows, planned), measured = perf_counter(), self._guard, self._query, self._measured
        try:
            if guard.running.thread > 0:  # FETCH takes several batches as one statement
                taken = self._take(rows, measured)
            else:
                taken = guard.run_cancellable(self._take, rows, measured)
        except BaseException:
            self.close()
            raise
        batch, self._has_more = taken
        if not self._has_more:
            self.close()
        planned.usage.add_rest(len(batch), perf_counter() - started)
        return batch

    def _take(self, rows: Iterator[Row], measured: Sequence[int]) -> tuple[list[Row], bool]:
        """The DateStyle stays that of the first batch."""
        if self._context is None:
            is_own = type(getcontext()) is NumericContext
            self._context = copy_context() if is_own else self._guard.in_own_context(copy_context)
        return self._context.run(_take_batch, rows, measured)

    def close(self) -> None:
        """Release the snapshot, the query's memory and its plan, which keeps the rows of a dropped table."""
        self._query = None
        self._pin.release()

    def __del__(self) -> None:
        self._pin.release()


class Streams:
    """The streams of one session.

    Attributes:
        is_enabled: whether an answer may lack rows. Only a caller that fetches the rest may set this.
        demand: how many rows a cursor or portal wants at first from the next query, or None for all.
        follows_settings: whether the next query belongs to a cursor or portal that gets the settings of its fetches.
        is_sending: whether the current statement is still delivering a stream to the client.
    """

    def __init__(self, guard: ConcurrencyGuard, timer: StatementTimer, locks: SessionCoordination) -> None:
        self.demand: int | None = None
        self._locks = locks
        self.is_enabled = self.is_sending = self.follows_settings = False
        self._guard, self._timer = guard, timer
        self._open: WeakSet[RowStream] | None = None

    def open(self, planned: PlannedStatement, whole: Run, transaction: Transaction, values: Any) -> Any:
        """Return the first `demand` rows and a `QueryPages`, a stream that waits, or else the result of `whole`."""
        has_effects = bool(planned.statement.has_effects.get())
        is_lazy = has_effects or self.follows_settings
        if is_lazy and not planned.statement.is_timed.get():
            is_lazy = not (is_small(planned, transaction) or self._stream(planned, transaction))
        if not is_lazy or (run := planned.on_demand(transaction, fetches_now=bool(self.demand))) is None:
            return whole(transaction, values)
        if not has_effects and planned.tables and (stream := self._stream(planned, transaction)):
            return whole(transaction, values) if self.demand else self._deferred(planned, stream, transaction, values)
        run = with_output_forms(run, [column.type for column in planned.statement.columns or ()], is_lazy=True)
        query = OpenQuery(transaction, run, values, planned.tables, planned.statement)
        return query.fetch(query.batch_size(self.demand)) if self.demand else [], QueryPages(query, self.fetch)

    def _stream(self, planned: PlannedStatement, transaction: Transaction) -> Run | None:
        """Unlike an `OpenQuery`, a stream need not store a large result before DDL."""
        is_large = self.is_enabled and not is_small(planned, transaction)
        return planned.statement.stream.get() if is_large and transaction.catalog is None else None

    def _deferred(self, planned: PlannedStatement, run: Run, transaction: Transaction, values: Any) -> RowStream:
        reader = reader_of(transaction, planned.tables | LARGE_OBJECT_TABLES)
        reader.began_at = transaction.now()
        rows = in_turn(lambda: planned.spool(reader, values) if (found := run(reader, values)) is None else found)
        return self._suspended(planned, transaction, rows, [])

    def fetch(self, query: OpenQuery, count: int) -> list[Row]:
        """Compute rows of an open query, as a statement or as a part of the running one."""
        ordered = self._locks.ordered
        if self._guard.running.thread <= 0:
            rows: list[Row] = self._guard.run_cancellable(self.fetch, query, count)
            self._locks.effects.clear()
        else:
            self._locks.settle()
            rows = query.fetch(count) if ordered is None else ordered.run(None, None, query.fetch, count)
        return rows

    def start(self, planned: PlannedStatement, transaction: Transaction, values: Any) -> Sequence[Row] | RowStream:
        """Run a query. Return all rows if they fit into one batch, or if the query has no streaming form."""
        # A transaction changes the tables of its own DDL in place.
        is_whole = transaction.catalog is not None or is_small(planned, transaction)
        outcome: list[Row] | RowStream | None
        if is_whole or (run := planned.statement.stream.get()) is None:
            outcome = None
        elif type(getcontext()) is NumericContext:
            outcome = self._start(planned, run, transaction, values)
        else:
            outcome = self._guard.in_own_context(self._start, planned, run, transaction, values)
        return planned.spool(transaction, values) if outcome is None else outcome

    def _start(
        self, planned: PlannedStatement, run: Run, transaction: Transaction, values: Any
    ) -> list[Row] | RowStream | None:
        measured = _measured_columns(planned, transaction)
        if transaction.by_table and any(store.name in planned.tables for store in transaction.by_table):
            # A reader copies the writes. That would make a long transaction with many small queries quadratic.
            if (rows := run(transaction, values)) is None:
                return None
            batch, has_more = _take_batch(iter(rows), measured)
            if not has_more:
                return batch
        reader = reader_of(transaction, planned.tables | LARGE_OBJECT_TABLES)  # Catalogs show the latter.
        rows = run(reader, values)
        transaction.began_at = reader.began_at
        if rows is None:
            return None
        rows = iter(rows)
        batch, has_more = _take_batch(rows, measured)
        return self._suspended(planned, transaction, rows, batch) if has_more else batch

    def _suspended(
        self, planned: PlannedStatement, transaction: Transaction, rows: Iterator[Row], first: list[Row]
    ) -> RowStream:
        pin = SnapshotPin(transaction)
        stream = RowStream(self._guard, planned, pin, rows, _measured_columns(planned, transaction), first)
        pin.hold()
        if self._open is None:
            self._open = WeakSet()
        self._open.add(stream)
        return stream

    def begin_sending(self) -> None:
        """Keep the statement active and cancellable between its batches."""
        self.is_sending, self._guard.running.started = True, self._timer.started or perf_counter()

    def may_pause(self) -> bool:
        """Whether a statement is sending. Its thread then holds no lock at a yield point."""
        return self.is_sending

    def check_sending(self) -> None:
        """Raise 57014 if the sending statement is cancelled or has timed out. As in PostgreSQL, the client's delays count."""
        if not self.is_sending:
            return
        if preempted:
            give_way()
        self._guard.running.check()

    def end_sending(self, sql: str) -> None:
        """End the sending statement, if there is one."""
        if self.is_sending:
            self.is_sending, self._guard.running.started = False, 0.0
            self._timer.end_stream(sql)

    def close(self) -> None:
        """End all streams."""
        for stream in list(self._open or ()):
            stream.close()
