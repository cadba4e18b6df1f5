"""Implements READ COMMITTED for optimistic transactions, by replaying statements.

Each statement sees the data committed before it began. PostgreSQL waits for a concurrent writer and then uses the
latest row. Here a concurrent commit can make a write stale. The transaction then replays its statements in order on a
new snapshot. WHERE and SET use the latest rows, and nextval repeats its values.

Each statement must reproduce its result (row count, RETURNING, and reads of tables after changing them), because the
application may have acted on it. ConflictError is raised only if another transaction committed a change to the same row
first, and one of these holds:

- A result since the first write differs, or was too large to record (`MAX_ROWS`).
- The conflict recurred in `ATTEMPTS` consecutive replays.

A replayed statement fails as it would have after waiting. For example, a concurrently inserted unique value raises
IntegrityError. An autocommit statement has returned no result yet, so it can always be retried. Reads before the first
write and reads of other tables are not replayed, because this level does not promise repeatable reads.
An UPDATE or DELETE that finds no row counts as a read.

A transaction with waiting locks is never replayed. Its application may have acted on any read that a lock guarded.

`Transaction.log` has the statements since the first write. None stands for what cannot be repeated: DDL, and a result
of more than `MAX_ROWS` rows.
"""

from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from itertools import chain
from typing import Any, Final
from uuid import UUID

from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.common.statement_arguments import sendable
from exdbsql.engine.ddl.remote_ddl import follow_remote_ddl, must_follow
from exdbsql.engine.mvcc.tables.catalog import definitions_in_force
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.engine.query.semantics.plan_dependencies import name_states
from exdbsql.engine.txn.deferral import Deferral
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.session.transactions.attempts import retry
from exdbsql.session.transactions.transaction_block import TransactionBlock

SHORT_REPLAY: Final = 50
MAX_ROWS: Final = 1000
"""Rows of an answer that are kept for comparison."""

Call = Callable[[Transaction, Any], Any]


_UNCHANGING: Final = frozenset(
    {type(None), bool, int, float, str, bytes, Decimal, UUID, date, datetime, time, timedelta}
)


def kept_rows(rows: Sequence[Any]) -> Sequence[Any]:
    """Copy rows of parameters for a replay, because the program may change its own lists."""
    if type(rows) is range:  # COPY numbers the rows, which it keeps itself.
        return rows
    if {*map(type, rows)} <= {tuple, list} and {*map(type, chain.from_iterable(rows))} <= _UNCHANGING:
        return [*map(tuple, rows)]
    return [_kept(sendable(row)) for row in rows]


def _kept(value: Any) -> Any:
    match value:
        case list() | tuple():
            return tuple(map(_kept, value)) if isinstance(value, tuple) else [*map(_kept, value)]
        case dict():
            return {key: _kept(one) for key, one in value.items()}
        case bytearray() | memoryview():
            return bytes(value)
    return value


@lazy_dataclass()
class _Entry:
    """A statement that has run. `before` has the session's values at its start, and `given` what it took from sequences."""

    planned: PlannedStatement
    call: Call
    values: Any
    outcome: Any
    deferral: Deferral
    before: SessionValues
    given: dict[int, list[Any]]


def replays_soon(log: list[Any]) -> bool:
    """Whether the replay of a transaction's log is brief enough for an event loop."""
    return len(log) <= SHORT_REPLAY and all(
        entry is not None and entry.planned.is_short and entry.call is entry.planned.run for entry in log
    )


def run_logged(block: TransactionBlock, planned: PlannedStatement, call: Call, values: Any) -> Any:
    """Run a statement and log it. After a conflict, replay the earlier ones and run it again."""
    try:
        return _attempt(block, planned, call, values)
    except ConflictError as conflict:
        return retry(block.locks, conflict, partial(_attempt_again, block, planned, call, values))


def _attempt(block: TransactionBlock, planned: PlannedStatement, call: Call, values: Any) -> Any:
    transaction, session = block.transaction or block.enter(), block.given_values
    before = session.copy()
    given = session.statement = {}
    try:
        outcome = call(transaction, values)
        if planned.writes and transaction.snapshot != transaction._database.head[0]:
            refresh(block, transaction)
    finally:
        session.statement = None
    only_reads = not outcome and planned.shape.kind in ("UPDATE", "DELETE") and not planned.statement.calls_routines
    if (planned.writes and not only_reads) or any(store.name in planned.tables for store in transaction.by_table):
        _note(transaction, _Entry(planned, call, values, outcome, transaction.deferral, before, given))
    return outcome


def _attempt_again(
    block: TransactionBlock, planned: PlannedStatement, call: Call, values: Any, conflict: ConflictError, _: int
) -> Any:
    block.locks.lost(block.enter(), conflict)
    replay(block, conflict)
    if not is_current(block, planned):
        raise DefinitionsChanged
    return _attempt(block, planned, call, values)


def log_read(transaction: Transaction, planned: PlannedStatement, parameters: Any, rows: list[Any]) -> None:
    """Log a query that ran in its short form, if it reads a table that the transaction has changed."""
    for store in transaction.by_table:
        if store.name in planned.tables:
            try:
                values = planned.bind(parameters)
            except NeedsTypedPlan:
                planned = planned.typed_for(parameters)
                values = planned.bind(parameters)
            before = transaction.given_values.copy()
            _note(transaction, _Entry(planned, planned.run, values, rows, transaction.deferral, before, {}))
            return


def _note(transaction: Transaction, entry: _Entry) -> None:
    if transaction.log is None:  # The statement has set `row_locks`.
        return
    if type(entry.outcome) is not list:
        transaction.log.append(entry)
    elif len(entry.outcome) <= MAX_ROWS:
        entry.outcome = [*entry.outcome]  # The caller may change the list that it gets.
        transaction.log.append(entry)
    else:
        transaction.log.append(None)


def refresh(block: TransactionBlock, transaction: Transaction) -> None:
    """`Transaction.refresh` between statements. Unfinished cursors and deferred triggers need the former tables."""
    try:
        transaction.refresh()
    except ConflictError:
        is_reading = any(cursor.rows.is_pending and not cursor.held for cursor in block.cursors.values())
        if is_reading or transaction.deferred_events is not None or not must_follow(transaction):
            raise
        follow_remote_ddl(transaction)


def follow(block: TransactionBlock) -> None:
    """Take a new snapshot for the next statement. Errors are those of `replay`."""
    transaction = block.transaction or block.enter()
    try:
        refresh(block, transaction)
    except ConflictError as conflict:
        block.locks.lost(transaction, conflict)
        replay(block, conflict)


def is_current(block: TransactionBlock, planned: PlannedStatement) -> bool:
    """Whether a plan that has run can run again, because DDL has not changed its objects."""
    if planned.dictionary is block.dictionary():
        return True
    engine = block.enter()._database
    if block.dictionary() is not engine.dictionary:
        return False
    needed, now = planned.statement.dependencies, definitions_in_force(engine)
    return needed.hold(name_states(now.dictionary, needed.path), now.tables)


def replay(block: TransactionBlock, conflict: ConflictError) -> None:
    """Run all statements again, in a transaction that takes the place of the block's.

    Raises:
        ConflictError: `conflict`, if one of them has another outcome than before. The old transaction then stays.
        Error: what one of them raises on the newest rows, such as a unique violation.
    """
    former = block.enter()
    entries = former.log
    if entries is None or block.locks.has_lost_locks:
        raise conflict
    dictionary = block.dictionary()
    if any(entry is None or not is_current(block, entry.planned) for entry in entries):
        raise conflict
    transaction = block.start()
    transaction.former, transaction.began_at = former, former.began_at
    transaction.is_read_only = False  # it may have become so after its changes
    try:
        if block.dictionary() is not dictionary and not all(is_current(block, entry.planned) for entry in entries):
            raise conflict  # DDL has committed between the first check and the snapshot.
        marks, block.is_replaying = [transaction.savepoint()], True
        for entry in entries:
            transaction.deferral, transaction.given_values = entry.deferral, entry.before.again(entry.given)
            assert entry.before.settings is not None
            if entry.before.settings.date_style().run(entry.call, transaction, entry.values) != entry.outcome:
                raise conflict
            marks.append(transaction.savepoint())
    except BaseException as problem:
        transaction.rollback()
        if problem is conflict:
            block.locks.lost(former, conflict)
        raise
    finally:
        block.is_replaying = False
    transaction.given_values, transaction.log, transaction.former = block.given_values, entries, None
    transaction.deferral, transaction.is_read_only = former.deferral, former.is_read_only
    block.replace(transaction, marks)
