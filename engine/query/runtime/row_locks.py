"""Executes the locking clauses of queries.

With waiting locks, rows are locked in batches while the query runs, since a request may use the network. A result row
whose table rows have changed is computed again from their newest versions, or omitted if they no longer qualify.

An optimistic transaction afterwards writes each row selected FOR UPDATE unchanged, so that certification checks it.
It claims a DISTRIBUTED row instead, because an exchange would ship that write.

Below a lock, the last element of each row is its *trace*: the input rows of its projection, and then the function that
computes it again.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import compress, groupby, islice
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.tree import Leaf
from exdbsql.engine.query.ir.plan import RowLock
from exdbsql.engine.txn.certifying.moved_rows import moved_keys
from exdbsql.engine.txn.large.pending_rows import BATCH_BYTES
from exdbsql.engine.txn.row_locker import RowLocker
from exdbsql.engine.txn.row_locks import changed_rows, kept_keys, lock_and_follow, with_same_unique_values
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ConflictError, OperationalError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, SERIALIZABLE
from exdbsql.schema.isolation.lock_modes import KEY_SHARE, ROW_STRENGTHS, SHARED
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.value_size import memory_size

Run = Callable[[Any, tuple[Any, ...]], Any]

_SPARE_ROWS: Final = 16
_SPARE_BYTES: Final = 4 * BATCH_BYTES
_GROWTH: Final = 8
_FIRST_ROWS: Final = 64
_MOST_ROWS: Final = 512
_SAMPLE_STEP: Final = 31


class LockedTable(NamedTuple):
    """A table of a locking clause. `path` has a position in each trace on the way from a result row to the table.

    A partitioned table has `leaves`. Its rows are locked through a copy for each `leaf`.
    """

    clause: RowLock
    store: StoredTable
    path: tuple[int, ...]
    leaves: Sequence[Leaf] = ()
    leaf: Leaf | None = None

    def key(self, row: Row) -> Key:
        """The key of the table row behind a result row."""
        for at in self.path:
            row = row[-1][at]
        key_of = self.store.key_of
        return row[-1] if key_of is None or self.leaves else key_of(row)

    def leaf_number(self, row: Row) -> int:
        """The number of the leaf behind a result row."""
        for at in self.path:
            row = row[-1][at]
        number: int = row[-2]
        return number

    def by_leaf(self, rows: list[Row]) -> Iterator[tuple[LockedTable, list[Row]]]:
        """Divide result rows among the leaves. These are in a fixed order, which avoids deadlocks."""
        groups: dict[int, list[Row]] = {}
        for row in rows:
            groups.setdefault(self.leaf_number(row), []).append(row)
        for number in sorted(groups):
            yield self._replace(store=self.leaves[number].store, leaf=self.leaves[number]), groups[number]

    def as_scanned(self, key: Key, row: Row) -> Row:
        """A stored row in the form of the table's scan."""
        if (leaf := self.leaf) is not None:
            return (*(leaf.to_root(row) if leaf.to_root else row), leaf.number, key)
        return row if self.store.key_of else (*row, key)


def recomputed(row: Row, newer: Mapping[int, Row]) -> Row | None:
    """A traced row with newer versions of table rows, by relation number. None if it no longer qualifies."""
    *inputs, compute = row[-1]
    result: Row | None = compute(newer, *inputs)
    return result


def best_first(
    first: Callable[[int | None], list[Row]], count: int | None, table: LockedTable, spare: int = 0
) -> Iterator[Row]:
    """All rows of a sort, for a reader that probably stops near `count`. `first` selects a number of first rows.

    A larger selection may order ties differently, so the traces identify the rows that were already returned.
    """
    size = None if count is None else count + max(spare, _SPARE_ROWS)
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

    _since: int | None = None
    """For SKIP LOCKED, the locker's position after the last batch that had all the wanted rows."""

    def __init__(self, txn: Transaction, reader: Transaction, tables: Sequence[LockedTable]) -> None:
        self._txn, self._reader, self._tables, self._snapshot = txn, reader, tables, reader.snapshot

    def rows(self, source: Iterable[Row], width: int, wanted: Callable[[int], int | None]) -> Iterator[Row]:
        """The rows that are locked and still qualify, cut to `width`.

        `wanted` takes the number of rows so far, and returns how many more are certain to be read, or None for all.
        """
        rest, count, most = iter(source), 0, _FIRST_ROWS
        while batch := self._next_rows(rest, size := most if (more := wanted(count)) is None or more > most else more):
            if len(batch) == most:
                sample = batch[::_SAMPLE_STEP]
                most = min(_MOST_ROWS, 1 + BATCH_BYTES * len(sample) // memory_size(sample))
            if self._txn.given_values.locker is not None:
                batch = self._locked(batch)
            count += len(batch)
            if len(batch) == size:
                self._since = None
            yield from [row[:width] for row in batch]

    def _next_rows(self, rest: Iterator[Row], count: int) -> list[Row]:
        return list(islice(rest, count))

    def _locked(self, rows: list[Row]) -> list[Row]:
        """Lock the rows of all tables before the recheck, because one commit may have changed both sides of a join."""
        newer = dict[int, dict[int, Row]]()
        for table in self._tables:
            if table.leaves:
                kept = {id(row) for leaf, some in table.by_leaf(rows) for row in self._locked_in(leaf, some, newer)}
                rows = [row for row in rows if id(row) in kept]
            else:
                rows = self._locked_in(table, rows, newer)
        if not newer:
            return rows
        return [
            new for row in rows if give_way() and (new := recomputed(row, newer[id(row)]) if id(row) in newer else row)
        ]

    def _locked_in(self, table: LockedTable, rows: list[Row], newer: dict[int, dict[int, Row]]) -> list[Row]:
        """The result rows whose row in one store is now locked. See `_surviving` for `newer`."""
        txn, store, mode = self._txn, table.store, ROW_STRENGTHS[table.clause.strength]
        rows = self._without_own_changes(table, rows)
        if table.clause.option and rows:
            rows = self._claimed(rows, table, mode)
        keys = list(map(table.key, rows))
        if not txn.takes_locks:
            txn.locker.selected.append((store, keys, mode))
            return rows
        if store.kind is TableKind.DISTRIBUTED and not table.clause.option:
            txn.locker.await_reservations(store, keys)
        if newest := lock_and_follow(txn, store, keys, mode, self._snapshot):
            rows = list(_surviving(rows, table, newest, newer))
        if mode != KEY_SHARE:
            keys = [key for key in keys if key not in newest] if newest else keys
            locked = dict(zip(keys, store.get_many(keys, self._snapshot), strict=True))
            txn.locker.share(txn, store, locked | {key: row for key, row in newest.values() if row is not None})
        return rows

    def _without_own_changes(self, table: LockedTable, rows: list[Row]) -> list[Row]:
        """Omit the rows of a cursor that its transaction has changed since the query began, as PostgreSQL does."""
        store, overlay = table.store, self._txn.by_table.get(table.store.identity.current)
        if not self._txn.takes_locks or self._reader is self._txn or overlay is None:
            return rows
        written = [key for key in map(table.key, rows) if self._is_own_change(store, overlay.writes, key)]
        own = set(kept_keys(store, written, self._snapshot))
        if ROW_STRENGTHS[table.clause.strength] == KEY_SHARE:  # PostgreSQL looks no further than such a change.
            own.difference_update(with_same_unique_values(store, own, self._snapshot))
        return [row for row in rows if table.key(row) not in own]

    def _is_own_change(self, store: StoredTable, writes: Mapping[Key, Row | None], key: Key) -> bool:
        if key in writes:
            earlier = self._reader.get(store, key)  # Each read of a spilled row makes a copy.
            return writes[key] is not earlier if isinstance(writes, dict) else writes[key] != earlier
        return store.get(key, self._snapshot) is None

    def _claimed(self, rows: list[Row], table: LockedTable, mode: int) -> list[Row]:
        """The rows that can be locked without a wait."""
        txn, store, keys = self._txn, table.store, list(map(table.key, rows))
        kept = kept_keys(store, keys, self._snapshot)
        if txn.locker.claim(txn, store, kept, mode) and self._claims_moved(store, keys, mode):
            return rows
        if not table.clause.skips:
            raise OperationalError(
                f'could not obtain lock on row in relation "{table.store.name}"',
                sqlstate=sqlstate.LOCK_NOT_AVAILABLE,
                hint="another transaction has changed it or selected it FOR UPDATE; SKIP LOCKED skips such rows",
            )
        verdicts = [False] if len(rows) == 1 else []
        while rest := keys[len(verdicts) :]:
            verdicts += txn.locker.claim_first(txn, store, rest, mode, len(rest))
        return [row for row in compress(rows, verdicts) if self._claims_moved(store, [table.key(row)], mode)]

    def _claims_moved(self, store: StoredTable, keys: list[Key], mode: int) -> bool:
        """Claim the new keys of the rows that have moved, which `lock_and_follow` would wait for."""
        moved = moved_keys(store, keys, self._snapshot)
        targets = [key for key in moved.values() if key is not None]
        return not targets or self._txn.locker.claim(self._txn, store, targets, mode)


class SkippingLocks(QueryLocks):
    """One run of a clause whose first table has SKIP LOCKED, over rows that can be computed early without an effect.

    It offers more rows than it needs, and the lock table chooses the first free ones. The number of spare rows grows
    after each request that has not sufficed.

    Attributes:
        spare: the spare rows of the first request. One row costs far less than a millisecond of the network.
    """

    _error: Exception | None = None

    def __init__(self, txn: Transaction, reader: Transaction, tables: Sequence[LockedTable]) -> None:
        super().__init__(txn, reader, tables)
        locker = txn.given_values.locker
        self._reads_ahead = locker is not None and txn.isolation != SERIALIZABLE  # More reads could cause 40001.
        self.spare = self._spare = int(txn.locker.round_trip_ms) if self._reads_ahead else 0
        self._ahead: list[Row] = []

    def _next_rows(self, rest: Iterator[Row], count: int) -> list[Row]:
        if not self._reads_ahead:
            return list(islice(rest, count))
        if self._since is None:
            self._since, self._spare = self._txn.locker.position, self.spare
            if not (self._spare or self._ahead or self._error):
                self._spare = _SPARE_ROWS
                return list(islice(rest, count))
        while offered := self._read_ahead(rest, count + self._spare):
            self._spare = min(self._spare * _GROWTH + _SPARE_ROWS, _SPARE_BYTES // memory_size(offered[0]))
            if rows := self._first_available(offered, count):
                return rows
        return []

    def _read_ahead(self, rest: Iterator[Row], count: int) -> list[Row]:
        """The next rows, which stay in `_ahead`. An error is raised only when the query reaches its row."""
        ahead = self._ahead
        try:
            for row in islice(rest, 0 if self._error else max(0, count - len(ahead))):
                ahead.append(row)
        except OperationalError:  # It concerns the statement, as a cancellation does.
            raise
        except Exception as error:  # noqa: BLE001  # It is raised when the query reaches the row.
            self._error = error
        if self._error is not None and not ahead:
            raise self._error
        return ahead[:count]

    def _first_available(self, offered: list[Row], count: int) -> list[Row]:
        """Lock at most `count` rows in the first table with one request, and remove the examined rows from `_ahead`."""
        txn, table = self._txn, self._tables[0]
        if table.leaves:
            offered = list(next(groupby(offered, table.leaf_number))[1])
            table = next(table.by_leaf(offered[:1]))[0]
        mode, after = ROW_STRENGTHS[table.clause.strength], txn.locker.applied_since(self._since or 0)
        rows = self._without_own_changes(table, offered)
        if after and txn.isolation == READ_COMMITTED:
            rows = self._without_obsolete(table, rows, mode)
        verdicts = txn.locker.claim_first(txn, table.store, list(map(table.key, rows)), mode, count, after)
        self._ahead[: len(offered)] = rows[len(verdicts) :]
        return list(compress(rows, verdicts))

    def _without_obsolete(self, table: LockedTable, rows: list[Row], mode: int) -> list[Row]:
        """Omit the rows that would fail their recheck, such as the jobs that others have finished since the snapshot."""
        changed = changed_rows(self._txn, table.store, list(map(table.key, rows)), mode, self._snapshot)
        if not changed or self._snapshot < self._txn._database.ddl_versions.state_replaced_at:
            return rows
        try:
            moved = moved_keys(table.store, changed, self._snapshot)
        except ConflictError:  # The lock step raises it again if the query reaches the row.
            return rows

        def may_qualify(row: Row) -> bool:
            if (key := table.key(row)) not in changed:
                return True
            if key in moved:
                return moved[key] is not None
            if (version := changed[key]) is None:
                return False
            try:  # The row of another locked table may have changed too.
                return len(self._tables) > 1 or bool(
                    recomputed(row, {table.clause.rel: table.as_scanned(key, version)})
                )
            except OperationalError:
                raise
            except Exception:  # noqa: BLE001  # The recheck raises it again if the query reaches the row.
                return True

        return list(filter(may_qualify, rows))


def _surviving(
    rows: list[Row], table: LockedTable, newest: Mapping[Key, tuple[Key, Row | None]], newer: dict[int, dict[int, Row]]
) -> Iterator[Row]:
    """The result rows whose table row still exists. Its newest version is added to `newer`, by their identity."""
    for row in rows:
        if (key := table.key(row)) in newest:
            if (version := newest[key][1]) is None:
                continue
            newer.setdefault(id(row), {})[table.clause.rel] = table.as_scanned(key, version)
        yield row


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
    """Make the commit of an optimistic transaction depend on the selected rows."""
    for store, selected, mode in locker.selected:
        overlay = transaction.by_table.get(store)
        keys = selected if overlay is None else [key for key in selected if key not in overlay.writes]
        if not keys or store.definition.is_temporary:
            continue
        rows = {key: transaction.get(store, key) for key in keys}
        if mode & (KEY_SHARE | SHARED):
            locker.share(transaction, store, rows)
        elif store.kind is TableKind.DISTRIBUTED:
            if not locker.claim(transaction, store, keys, mode):
                raise ConflictError(
                    f"another transaction has changed a row of table {store.name} or selected it FOR UPDATE",
                    hint="Run the transaction again, or use SET row_locks = wait.",
                    table=store.name,
                )
            locker.share(transaction, store, rows)
        else:
            transaction.write(store, {key: row for key, row in rows.items() if row})
    transaction.end_statement()
