"""Executes the locking clauses of queries.

Selected rows are collected while the statement runs. With waiting locks, they join the statement's `LockNeeds`. An
optimistic transaction afterwards writes each row selected FOR UPDATE unchanged, so that certification checks it.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache, partial
from itertools import islice
from typing import Any

from exdbsql.engine.mvcc.keys import value_reader
from exdbsql.engine.mvcc.versions import Row
from exdbsql.engine.query.ir.plan import RowLock
from exdbsql.engine.txn import row_locks
from exdbsql.engine.txn.row_locker import RowLocker
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.base.lock_modes import KEY_SHARE, ROW_STRENGTHS, SHARED
from exdbsql.schema.errors import OperationalError

Run = Callable[[Any, tuple[Any, ...]], Any]

_key_reader = lru_cache(256)(partial(value_reader, may_be_nan=True))


def lock_rows(transaction: Transaction, rows: Iterable[Row], locks: Sequence[RowLock], stop: int | None) -> list[Row]:
    """The first `stop` rows that can be locked. Rows are requested in batches, since a request may use the network."""
    locker, rows = transaction.given_values.locker, iter(rows)
    found: list[Row] = []
    while batch := list(islice(rows, None if stop is None else stop - len(found))):
        if locker is not None:
            for lock in locks:
                batch = _locked(transaction, locker, batch, lock)
        found += batch
    return found


def lock_each(transaction: Transaction, rows: Iterable[Row], locks: Sequence[RowLock]) -> Iterator[Row]:
    """Like `lock_rows`, for a reader that may stop at any row."""
    for row in rows:
        yield from lock_rows(transaction, (row,), locks, None)


def _locked(transaction: Transaction, locker: RowLocker, rows: list[Row], lock: RowLock) -> list[Row]:
    store = transaction.table(lock.table)
    keys = list(map(_key_reader(tuple(lock.key)), rows))
    mode = ROW_STRENGTHS[lock.strength]
    if not lock.option or locker.claim(transaction, store, keys, mode, lock.skips):
        if transaction.takes_locks:
            row_locks.lock_rows(transaction, store, keys, mode, transaction.snapshot)
        locker.selected.append((store, keys, mode))
        return rows
    if not lock.skips:
        raise OperationalError(
            f'could not obtain lock on row in relation "{store.name}"',
            sqlstate=sqlstate.LOCK_NOT_AVAILABLE,
            hint="another transaction has changed it or selected it FOR UPDATE; SKIP LOCKED skips such rows",
        )
    half = len(rows) // 2
    if not half:
        return []
    return _locked(transaction, locker, rows[:half], lock) + _locked(transaction, locker, rows[half:], lock)


def with_row_locks(call: Run) -> Run:
    """Wrap the function of a statement that has a locking clause."""

    def run(transaction: Transaction, parameters: tuple[Any, ...]) -> Any:
        locker = transaction.given_values.locker
        if locker is None:
            return call(transaction, parameters)
        locker.begin_statement()
        outer, locker.selected = locker.selected, []
        try:
            outcome = call(transaction, parameters)
            transaction.end_statement()
            _mark_selected(transaction, locker)
        finally:
            locker.selected = outer
        return outcome

    return run


def _mark_selected(transaction: Transaction, locker: RowLocker) -> None:
    for store, selected, mode in locker.selected:
        overlay = transaction.by_table.get(store)
        keys = selected if overlay is None else [key for key in selected if key not in overlay.writes]
        if not keys or store.definition.is_temporary:
            continue
        if transaction.takes_locks:
            locker.share(transaction, store, () if mode == KEY_SHARE else keys)
        elif mode & (KEY_SHARE | SHARED):
            locker.share(transaction, store, keys)
        else:
            transaction.write(store, {key: row for key in keys if (row := transaction.get(store, key))})
    transaction.end_statement()
