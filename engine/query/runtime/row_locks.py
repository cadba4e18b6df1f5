"""Executes the locking clauses of queries.

With waiting locks, rows are locked in batches while the query runs, since a request may use the network. A result row
whose table rows have changed is computed again from their newest versions, or omitted if they no longer qualify.

An optimistic transaction afterwards writes each row selected FOR UPDATE unchanged, so that certification checks it.

Below a lock, the last element of each row is its *trace*: the input rows of its projection, and then the function that
computes it again.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.query.ir.plan import RowLock
from exdbsql.engine.txn.moved_rows import MovedRows
from exdbsql.engine.txn.row_locker import RowLocker
from exdbsql.engine.txn.row_locks import lock_rows
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.base.lock_modes import KEY_SHARE, ROW_STRENGTHS, SHARED
from exdbsql.schema.base.preemption import give_way
from exdbsql.schema.errors import OperationalError

Run = Callable[[Any, tuple[Any, ...]], Any]

_SPARE_ROWS: Final = 16
_GROWTH: Final = 8


class LockedTable(NamedTuple):
    """A table of a locking clause. `path` has a position in each trace on the way from a result row to the table."""

    clause: RowLock
    store: TableStore
    path: tuple[int, ...]

    def key(self, row: Row) -> Key:
        """The key of the table row behind a result row."""
        for at in self.path:
            row = row[-1][at]
        key_of = self.store.key_of
        return row[-1] if key_of is None else key_of(row)


def recomputed(row: Row, newer: Mapping[int, Row]) -> Row | None:
    """A traced row with newer versions of table rows, by relation number. None if it no longer qualifies."""
    *inputs, compute = row[-1]
    result: Row | None = compute(newer, *inputs)
    return result


def best_first(first: Callable[[int | None], list[Row]], count: int | None, table: LockedTable) -> Iterator[Row]:
    """All rows of a sort, for a reader that probably stops near `count`. `first` selects a number of first rows.

    A larger selection may order ties differently, so the traces identify the rows that were already returned.
    """
    size = None if count is None else count + _SPARE_ROWS
    rows = returned = first(size)
    yield from rows
    while size is not None and len(rows) == size:
        size *= _GROWTH
        earlier: dict[Key, list[Row]] = {}
        for row in returned:
            earlier.setdefault(table.key(row), []).append(row[-1][:-1])
        for row in (rows := first(size)):
            if (inputs := row[-1][:-1]) in (same_key := earlier.get(table.key(row), [])):
                same_key.remove(inputs)
            else:
                returned.append(row)
                yield row


class QueryLocks:
    """One run of a locking clause. `reader` is the view of the tables that the query scans."""

    def __init__(self, txn: Transaction, reader: Transaction, tables: Sequence[LockedTable]) -> None:
        self._txn, self._reader, self._tables, self._snapshot = txn, reader, tables, reader.snapshot
        self._deleted: list[Row] = []
        self._moved: dict[int, MovedRows] = {}
        self._successors: dict[tuple[int, Key], Row | None] = {}

    def rows(self, source: Iterable[Row], width: int, wanted: Callable[[int], int | None]) -> Iterator[Row]:
        """The rows that are locked and still qualify, cut to `width`.

        `wanted` takes the number of rows so far, and returns how many more are certain to be read, or None for all.
        A row with a new primary key comes last unless all are read, because it may really be an unrelated new row.
        """
        rest, count, is_last_pass = iter(source), 0, False
        while True:
            size = wanted(count)
            if batch := list(islice(rest, size)):
                if self._txn.given_values.locker is not None:
                    batch = self._locked(batch, follows_moves=is_last_pass or size is None)
                count += len(batch)
                yield from [row[:width] for row in batch]
            elif self._deleted:
                rest, self._deleted, is_last_pass = iter(self._deleted), [], True
            else:
                return

    def _locked(self, rows: list[Row], *, follows_moves: bool) -> list[Row]:
        """Lock the rows of all tables before the recheck, because one commit may have changed both sides of a join."""
        txn, newer = self._txn, dict[int, dict[int, Row]]()
        for table in self._tables:
            store, mode = table.store, ROW_STRENGTHS[table.clause.strength]
            if txn.takes_locks and self._reader is not txn and store in txn.by_table:
                rows = [row for row in rows if not self._is_own_change(store, table.key(row))]
            if table.clause.option and rows:
                rows = self._claimed(rows, table, mode)
            keys = list(map(table.key, rows))
            if txn.takes_locks and (changed := lock_rows(txn, store, keys, mode, self._snapshot)):
                rows = list(self._surviving(rows, table, changed, newer, follows_moves))
                keys = [key for key in keys if changed.get(key, ()) is not None]
            txn.locker.selected.append((store, keys, mode))
        if not newer:
            return rows
        return [
            new for row in rows if give_way() and (new := recomputed(row, newer[id(row)]) if id(row) in newer else row)
        ]

    def _is_own_change(self, store: TableStore, key: Key) -> bool:
        """Whether this transaction has changed a row since the query began. PostgreSQL then omits the row."""
        writes = self._txn.by_table[store].writes
        if key in writes:
            return writes[key] is not self._reader.get(store, key)
        return store.get(key, self._snapshot) is None

    def _claimed(self, rows: list[Row], table: LockedTable, mode: int) -> list[Row]:
        """The rows that can be locked without a wait."""
        if self._txn.locker.claim(self._txn, table.store, list(map(table.key, rows)), mode):
            return rows
        if not table.clause.skips:
            raise OperationalError(
                f'could not obtain lock on row in relation "{table.store.name}"',
                sqlstate=sqlstate.LOCK_NOT_AVAILABLE,
                hint="another transaction has changed it or selected it FOR UPDATE; SKIP LOCKED skips such rows",
            )
        half = len(rows) // 2
        return self._claimed(rows[:half], table, mode) + self._claimed(rows[half:], table, mode) if half else []

    def _surviving(
        self,
        rows: list[Row],
        table: LockedTable,
        changed: Mapping[Key, Row | None],
        newer: dict[int, dict[int, Row]],
        follows_moves: bool,
    ) -> Iterator[Row]:
        """The result rows whose table row still exists. Its newest version is added to `newer`, by their identity."""
        store, may_move = table.store, follows_moves and not table.clause.option
        for row in rows:
            if (key := table.key(row)) in changed:
                versions = newer.setdefault(id(row), {})
                version = self._successor(row, table, versions) if changed[key] is None and may_move else changed[key]
                if version is None:
                    if not (follows_moves or table.clause.option):
                        self._deleted.append(row)
                    continue
                versions[table.clause.rel] = version if store.key_of else (*version, key)
            yield row

    def _successor(self, row: Row, table: LockedTable, versions: dict[int, Row]) -> Row | None:
        """Lock the row that takes the place of a deleted one. Several result rows may share it."""
        txn, store, rel, deleted = self._txn, table.store, table.clause.rel, table.key(row)
        if rel not in self._moved:
            self._moved[rel] = MovedRows(txn, store, self._snapshot, lambda key: bool(store.get(key, self._snapshot)))
        if (rel, deleted) not in self._successors and (
            found := self._moved[rel].take(deleted, lambda _, version: recomputed(row, versions | {rel: version}))
        ):
            (key, version), mode = found, ROW_STRENGTHS[table.clause.strength]
            txn.locker.selected.append((store, [key], mode))
            self._successors[rel, deleted] = lock_rows(txn, store, [key], mode, self._snapshot).get(key, version)
        return self._successors.get((rel, deleted))


def with_row_locks(call: Run) -> Run:
    """Wrap the function of a statement that has a locking clause."""

    def run(transaction: Transaction, parameters: tuple[Any, ...]) -> Any:
        locker = transaction.given_values.locker
        if locker is None:
            return call(transaction, parameters)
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
