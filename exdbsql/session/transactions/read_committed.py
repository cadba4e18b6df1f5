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

A transaction with waiting locks is never replayed. Its application may have acted on any read that a lock guarded.

`Transaction.log` has the statements since the first write. An entry is the plan, its values, its outcome, the deferred
constraints, and a `_General` or the (sequence id, value) that a short form took. None stands for what cannot be
repeated: DDL, and a result of more than `MAX_ROWS` rows.
"""

from collections.abc import Callable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain
from typing import Any, Final, NamedTuple
from uuid import UUID

from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.common.statement_arguments import sendable
from exdbsql.engine.mvcc.catalog import definitions_in_force
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.engine.txn.lock_needs import Rerun
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.isolation_levels import READ_COMMITTED
from exdbsql.schema.errors import ConflictError
from exdbsql.session.locking.locks import ATTEMPTS
from exdbsql.session.transactions.transaction_block import TransactionBlock

SHORT_REPLAY: Final = 50
MAX_ROWS: Final = 1000
"""Rows of an answer that are kept for comparison."""

Call = Callable[[Transaction, Any], Any]


_UNCHANGING: Final = frozenset(
    {type(None), bool, int, float, str, bytes, Decimal, UUID, date, datetime, time, timedelta}
)


def kept_rows(rows: Sequence[Any]) -> Sequence[Any]:
    """Rows of parameters for a statement that may run again, whatever the program does with its own lists meanwhile."""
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


class _General(NamedTuple):
    """How a general form ran: its function, the session's values before it, and what it took from sequences."""

    call: Call
    before: SessionValues
    given: dict[int, list[Any]]


def replays_soon(transaction: Transaction | None) -> bool:
    """Whether a replay is improbable, or brief enough for an event loop."""
    if transaction is None or not transaction.log or transaction.takes_locks:
        return True
    return len(transaction.log) <= SHORT_REPLAY and all(
        entry is not None and entry[0].is_short and (type(entry[4]) is tuple or entry[4].call is entry[0].run)
        for entry in transaction.log
    )


def run_logged(block: TransactionBlock, planned: PlannedStatement, call: Call, values: Any) -> Any:
    """Run a general form and log it. Run it again if another commit came in its way.

    Raises:
        ConflictError: the earlier statements cannot be repeated; see the module.
    """
    locks, session = block.locks, block.given_values
    notified, effects = len(locks.notifications.pending), len(locks.effects)
    for attempt in range(1, ATTEMPTS + 1):
        transaction, before = block.enter(), session.copy()
        given = session.statement = {}
        waits = planned.writes and locks.waits
        try:
            outcome = (
                locks.run_planned(planned, transaction, call, values, False) if waits else call(transaction, values)
            )
            if planned.writes and not waits:
                transaction.refresh()
            break
        except ConflictError as conflict:
            if attempt == ATTEMPTS:
                raise
            locks.notifications.rollback_to(notified)
            locks.undo_effects(effects)
            locks.lost(transaction, conflict)
            _repeat(block, conflict)
        finally:
            session.statement = None
        if not _is_current(block, planned):
            raise DefinitionsChanged
    if planned.writes or any(store.name in planned.tables for store in transaction.by_table):
        _note(transaction, planned, values, outcome, _General(call, before, given))
    return outcome


def log_read(transaction: Transaction, planned: PlannedStatement, parameters: Any, rows: list[Any]) -> None:
    """Log a query that ran in its short form, if it reads a table that the transaction has changed."""
    for store in transaction.by_table:
        if store.name in planned.tables:
            try:
                values = planned.bind(parameters)
            except NeedsTypedPlan:
                planned = planned.typed_for(parameters)
                values = planned.bind(parameters)
            _note(transaction, planned, values, rows, ())
            return


def _note(transaction: Transaction, planned: PlannedStatement, values: Any, outcome: Any, how: tuple[Any, ...]) -> None:
    assert transaction.log is not None
    if type(outcome) is not list:
        transaction.log.append((planned, values, outcome, transaction.deferral, how))
    else:  # the caller may change the list that it got
        is_kept = len(outcome) <= MAX_ROWS
        transaction.log.append((planned, values, outcome.copy(), transaction.deferral, how) if is_kept else None)


def follow(block: TransactionBlock) -> None:
    """Take a new snapshot for the next statement. Raises ConflictError as `run_logged` does."""
    transaction = block.transaction or block.enter()
    try:
        transaction.refresh()
    except ConflictError as conflict:
        block.locks.lost(transaction, conflict)
        _repeat(block, conflict)


def follow_in_routine(transaction: Transaction) -> None:
    """Under READ COMMITTED, take a new snapshot for a statement of a routine. A conflict ends the outermost statement."""
    if transaction.isolation == READ_COMMITTED and transaction.former is None:
        try:
            transaction.refresh()
        except ConflictError as conflict:
            raise Rerun(conflict) from None


def _is_current(block: TransactionBlock, planned: PlannedStatement) -> bool:
    """Whether a plan that has run can run again, because DDL has not changed its objects."""
    if planned.dictionary is block.dictionary():
        return True
    engine = block.enter()._database
    return block.dictionary() is engine.dictionary and planned.statement.dependencies.hold(definitions_in_force(engine))


def _repeat(block: TransactionBlock, conflict: ConflictError) -> None:
    """Run all statements again, in a transaction that takes the place of the block's.

    Raises:
        ConflictError: `conflict`, if one of them has another outcome than before. The old transaction then stays.
        Error: what one of them raises on the newest rows, such as a unique violation.
    """
    former = block.enter()
    entries = former.log or []
    if block.locks.has_lost_locks or (entries and (former.takes_locks or block.locks.waits)):
        raise conflict
    if any(entry is None or not _is_current(block, entry[0]) for entry in entries):
        raise conflict
    transaction = block.start()
    transaction.former, transaction.began_at = former, former.began_at
    transaction.is_read_only = False  # it may have become so after its changes
    try:
        marks, block.is_replaying = [transaction.savepoint()], True
        for planned, values, outcome, transaction.deferral, how in entries:
            if type(how) is tuple:
                call, transaction.given_values = planned.run, block.given_values.again({})
                transaction.given_values.repeat(*how)
            else:
                call, transaction.given_values = how.call, how.before.again(how.given)
            if call(transaction, values) != outcome:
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


def commit_again(block: TransactionBlock, commit: Callable[[Transaction], None], conflict: ConflictError) -> None:
    """After a commit has failed, run all statements again and call `commit`, until it succeeds."""
    attempt = 1
    while block.locks.retries(conflict, attempt):
        _repeat(block, conflict)
        try:
            return commit(block.enter())
        except ConflictError as later:
            conflict, attempt = later, attempt + 1
    raise conflict
