"""Implements READ COMMITTED by replaying statements. With waiting row locks, a replay follows only a lost lock.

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
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain
from typing import TYPE_CHECKING, Any, Final
from uuid import UUID

from exdbsql.common.statement_arguments import sendable
from exdbsql.engine.txn.deferral import Deferral
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.session.locks import ATTEMPTS

if TYPE_CHECKING:
    from exdbsql.commands.statement_cache import PlannedStatement
    from exdbsql.session.transaction_block import TransactionBlock

SHORT_REPLAY: Final = 50
MAX_ROWS: Final = 1000
"""Rows of an answer that are kept for comparison."""

STALE: Final = object()
"""In the place of an outcome: nothing was run, because the definitions were replaced after the statement was planned."""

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


@dataclass(slots=True)  # not frozen: one is made for each statement, and would take three times as long
class _Entry:
    """A statement that has run, what nextval had given before it and what it gave to it, and which constraints waited then."""

    planned: "PlannedStatement"
    call: Call
    values: Any
    outcome: Any
    before: SessionValues
    given: dict[int, list[Any]]
    deferral: Deferral


def _is_short(entry: _Entry | None) -> bool:
    return entry is not None and entry.call is entry.planned.run and entry.planned.is_short


class StatementLog:
    """The statements of a READ COMMITTED transaction since its first write."""

    __slots__ = ("_block", "_dictionary", "_entries", "is_short")

    def __init__(self, block: "TransactionBlock", dictionary: Callable[[], Dictionary]) -> None:
        self._block = block
        self._dictionary = dictionary
        self._entries: list[_Entry | None] = []
        """None for what cannot be repeated: DDL, and what has given more rows than are kept."""
        self.is_short = True
        """Whether a replay is brief enough for an event loop."""

    def __len__(self) -> int:
        return len(self._entries)

    def give_up(self) -> None:
        """Something has run that cannot be repeated."""
        self._entries.append(None)
        self.is_short = False

    def forget_from(self, length: int) -> None:
        """The statements from there on were rolled back."""
        del self._entries[length:]
        self.is_short = len(self._entries) <= SHORT_REPLAY and all(map(_is_short, self._entries))

    def run(self, planned: "PlannedStatement", call: Call, values: Any) -> Any:
        """Run a statement on a new snapshot; once more where another commit came in its way. STALE where its plan is.

        Raises:
            ConflictError: what was run before cannot be repeated; see the module.
        """
        self.follow()
        locks, session = self._block.locks, self._block.given_values
        notified = len(locks.notifications.pending)
        for attempt in range(1, ATTEMPTS + 1):
            if planned.dictionary is not self._dictionary():
                return STALE
            transaction, before = self._transaction, session.copy()
            given = session.statement = {}
            waits = planned.writes and locks.waits
            try:
                outcome = locks.run(transaction, call, values, False) if waits else call(transaction, values)
                if planned.writes and not waits:
                    transaction.refresh()
                break
            except ConflictError as conflict:
                if attempt == ATTEMPTS:
                    raise
                locks.notifications.rollback_to(notified)
                if not waits:
                    locks.lost(transaction, conflict)
                elif planned.dictionary is not self._dictionary():
                    return STALE  # the statement has been undone
                self._repeat(conflict)
            finally:
                session.statement = None
        self._note(_Entry(planned, call, values, outcome, before, given, self._transaction.deferral))
        return outcome

    @property
    def _transaction(self) -> Transaction:
        transaction = self._block.transaction
        assert transaction is not None
        return transaction

    def _note(self, entry: _Entry) -> None:
        planned, outcome = entry.planned, entry.outcome
        if not planned.writes and not any(store.name in planned.tables for store in self._transaction.by_table):
            return
        if isinstance(outcome, list):
            if len(outcome) > MAX_ROWS:
                self.give_up()
                return
            entry.outcome = outcome.copy()  # the caller may change the list that it got
        self._entries.append(entry)
        self.is_short = self.is_short and len(self._entries) <= SHORT_REPLAY and _is_short(entry)

    def follow(self) -> None:
        """A new snapshot for the next statement; raises ConflictError as `run` does."""
        try:
            self._transaction.refresh()
        except ConflictError as conflict:
            self._block.locks.lost(self._transaction, conflict)
            self._repeat(conflict)

    def _repeat(self, conflict: ConflictError) -> None:
        """Run all statements again, in a transaction that takes the place of the block's.

        Raises:
            ConflictError: `conflict`, where one of them gives something else than before; the old transaction stays.
            Error: what one of them raises on the newest rows, a unique value that was taken meanwhile for example.
        """
        entries = [entry for entry in self._entries if entry is not None]
        if len(entries) < len(self) or any(entry.planned.dictionary is not self._dictionary() for entry in entries):
            raise conflict
        transaction = self._block.start()
        former = transaction.former = self._transaction
        transaction.began_at = former.began_at
        transaction.is_read_only = False  # it may have become so after its changes
        try:
            marks = [transaction.savepoint()]
            for entry in entries:
                transaction.given_values = entry.before.again(entry.given)
                transaction.deferral = entry.deferral
                if entry.call(transaction, entry.values) != entry.outcome:
                    raise conflict
                marks.append(transaction.savepoint())
        except BaseException as problem:
            transaction.rollback()
            if problem is conflict:
                self._block.locks.lost(former, conflict)
            raise
        transaction.given_values = self._block.given_values
        transaction.deferral, transaction.is_read_only = former.deferral, former.is_read_only
        transaction.former = None
        self._block.replace(transaction, marks)

    def commit(self, commit: Callable[[Transaction], None]) -> None:
        """Commit by calling `commit`; run all statements again, and try once more, where another commit came first.

        Raises:
            ConflictError: see the module.
            Error: what `commit` raises.
        """
        attempt = 0
        while True:
            try:
                commit(self._transaction)
            except ConflictError as conflict:
                attempt += 1
                if not self._block.locks.retries(conflict, attempt):
                    raise
                self._repeat(conflict)
            else:
                return
