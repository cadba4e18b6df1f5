"""Applies the source's changes to the target's tables.

A replica checks no foreign keys and fires no triggers, so only the order within each table matters. Consecutive changes
of a table that need the same statement go to the target together. If the target refuses some changes, they are halved
until the refused row is found, and that row is set aside (`aside`).

The target refuses a row above its `max_row_size` in the statement that writes it (54000). A lack of memory (53200) is no
refusal, and the follower tries again. The exception is a row whose sent values alone exceed `max_row_size`, because the
target may never have the memory to receive it.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain, compress, groupby, zip_longest
from operator import itemgetter
from sys import maxsize
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, Error, OperationalError
from exdbsql.schema.memory.size_limits import byte_length
from exdbsql.shell.importing.following.aside import Aside, RefusedRow
from exdbsql.shell.importing.following.catalog import SourceTable, Tables, changed_definitions
from exdbsql.shell.importing.following.pgoutput import Change, Relation, Row, Truncate, Unchanged
from exdbsql.shell.importing.following.slot import BEGIN_AGAIN
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.translation.names import quote

_BUFFER_BYTES: Final = 256 << 10
_CHANGE_BYTES: Final = 100  # the estimated size of a change's statement
# Values of these types are equal only if their texts are, so an index can serve the search for a row without a key.
_EXACT_TYPES: Final = ("smallint", "integer", "bigint", "uuid", "date", "timestamp with time zone")
_INVALID_BYTE: Final = re.compile("[\udc80-\udcff]")

Statement = tuple[str, list[object]]


class _Statements:
    """Writes the statement for each change of a table. A row has the values of the columns that are not generated."""

    def __init__(self, table: SourceTable) -> None:
        self._table = table
        stored = [column for column in table.columns if not column.generated]
        self._columns = [(at, quote(column.name), column.type) for at, column in enumerate(stored)]
        self._identifying = {column.name: at for at, column in enumerate(stored) if column.name in table.identifying}
        self._key = [(at, quote(name)) for name, at in self._identifying.items() if table.has_sent_key]
        names = ", ".join(name for _, name, _ in self._columns)
        places = ", ".join(f"${number}" for number in range(1, len(stored) + 1))
        self._insert = f"INSERT INTO {table} " + (f"({names}) VALUES ({places})" if stored else "DEFAULT VALUES")

    def of(self, change: Change) -> Statement | None:
        """Returns None for an UPDATE that changes nothing."""
        _, is_insert, old, new = change
        values: list[object] = []
        if new is None:
            return f"DELETE FROM {self._table} WHERE {self._condition(old or [], values)}", values
        if is_insert:
            return self._insert, list(new)
        old, assignments = old or new, []
        kept = [at for at, _ in self._key if old[at] == new[at]]
        for at, name, _ in self._columns:
            if new[at] is not Unchanged.VALUE and at not in kept:
                values.append(new[at])
                assignments.append(f"{name} = ${len(values)}")
        if not assignments:
            return None
        return f"UPDATE {self._table} SET {', '.join(assignments)} WHERE {self._condition(old, values)}", values

    def removal(self, row: Row) -> Statement:
        """Returns a statement that deletes a row, and gives its values as text."""
        values: list[object] = []
        texts = ", ".join(
            f"CASE WHEN num_nulls({name}) = 0 THEN format('%s', {name}) END" for _, name, _ in self._columns
        )
        return f"DELETE FROM {self._table} WHERE {self._condition(row, values)} RETURNING {texts}", values

    def identity(self, row: Row) -> Row:
        """Returns the values by which a change finds the row."""
        return [row[at] for at in self._identifying.values()]

    def sizes(self, row: Row) -> list[int]:
        """Returns the bytes of each value that a change has sent. The text of a bytea has two digits for each byte."""
        return [
            0 if not isinstance(value, str) else len(value) // 2 - 1 if kind == "bytea" else byte_length(value)
            for value, (_, _, kind) in zip(row, self._columns, strict=True)
        ]

    def name(self, row: Row) -> str:
        """Names the table and the row for the user."""
        return self._table.row_name({name: row[at] for name, at in self._identifying.items()})

    def _condition(self, row: Row, values: list[object]) -> str:
        if not self._key:
            equal = " AND ".join(self._whole_row(row, values)) or "true"
            return f"ctid = (SELECT ctid FROM {self._table} WHERE {equal} LIMIT 1)"
        values += [row[at] for at, _ in self._key]
        return " AND ".join(f"{name} = ${n}" for n, (_, name) in enumerate(self._key, len(values) - len(self._key) + 1))

    def _whole_row(self, row: Row, values: list[object]) -> Iterator[str]:
        """Compares texts, because json has no equality, and that of numeric does not tell 1.0 from 1.00."""
        for at, name, kind in self._columns:
            if row[at] is None:
                yield f"{name}::text IS NULL"
                continue
            values.append(row[at])
            place = f"${len(values)}::{kind}"
            yield f"{name} = {place}" if kind in _EXACT_TYPES else f'{name}::text COLLATE "C" = {place}::text'


class Changes:
    """Buffers changes up to a fixed size. The caller begins a transaction, and calls `flush` before it commits."""

    def __init__(self, target: Target, tables: Tables, aside: Aside) -> None:
        self._target, self._tables, self._aside = target, tables, aside
        self._max_row_size = int(target.value("SELECT current_setting('max_row_size', true)") or 0) or maxsize
        self._statements = {oid: _Statements(table) for oid, table in tables.items()}
        self._is_stored: dict[int, list[bool]] = {}  # for the tables whose changes include generated columns
        self._pending: list[Change] = []
        self._bytes = 0

    def describe(self, relation: Relation) -> None:
        """Raises 55000 if the table's rows no longer have the form of the copy."""
        if (table := self._tables.get(relation.oid)) is None:
            raise changed_definitions([f"the publication has a new table, whose OID is {relation.oid}"], BEGIN_AGAIN)
        generated = {column.name for column in table.columns if column.generated}
        stored = [column.name for column in table.columns if not column.generated]
        if (
            relation.identity != table.identity
            or [name for name in relation.columns if name not in generated] != stored
        ):
            change = f"table {table} was written with other columns or another replica identity"
            raise changed_definitions([change], BEGIN_AGAIN)  # An undo would leave these rows in the slot.
        if len(relation.columns) > len(stored):
            self._is_stored[relation.oid] = [name not in generated for name in relation.columns]

    def add(self, change: Change, size: int) -> None:
        """Buffers a change whose message has `size` bytes. One that exceeds the buffer's size runs alone."""
        if is_stored := self._is_stored.get(change.oid):
            old, new = (row and list(compress(row, is_stored)) for row in (change.old, change.new))
            change = change._replace(old=old, new=new)
        if self._bytes + size > _BUFFER_BYTES:
            self.flush()
        # For a table without a key, the statement contains the whole old row. If that row is set aside for its size, the
        # target could not receive the statement. A large change therefore looks among the rows that are set aside first.
        if size > _BUFFER_BYTES and self._change_aside(change):
            return
        self._pending.append(change)
        self._bytes += size + _CHANGE_BYTES

    def truncate(self, truncate: Truncate) -> None:
        """Empties tables. The source omits partitioned parents, so TRUNCATE can refuse because of their foreign keys."""
        self.flush()
        self._target.query("SET CONSTRAINTS ALL IMMEDIATE")
        tables = [str(self._tables[oid]) for oid in truncate.oids]
        if refusal := self._target.attempt(f"TRUNCATE {', '.join(tables)}"):
            if refusal.sqlstate != states.FEATURE_NOT_SUPPORTED:
                raise refusal
            for table in tables:
                self._target.query(f"DELETE FROM {table}")
        self._target.query("SET CONSTRAINTS ALL DEFERRED")
        for oid in truncate.oids:
            self._aside.discard(oid)

    def flush(self) -> None:
        """Runs the buffered changes."""
        if self._pending:
            self._apply(self._pending)
        self._pending, self._bytes = [], 0

    def retry(self) -> None:
        """Offers the rows that are set aside to their tables again. The obstacle can have been another row."""
        self._aside.offer(lambda row: self._attempt([Change(row.oid, True, None, row.values)]) is None)

    def _apply(self, changes: Sequence[Change]) -> None:
        if (refusal := self._attempt(changes)) is None:
            return
        if half := len(changes) // 2:
            self._apply(changes[:half])
            self._apply(changes[half:])
        else:
            self._divert(changes[0], refusal)

    def _attempt(self, changes: Sequence[Change]) -> Error | None:
        """Runs all changes or none, and returns the target's refusal."""
        try:
            return self._target.attempt(partial(self._offer, changes))
        except Error as error:
            if len(changes) == 1:
                self._name_row(error, changes[0])
            raise

    def _offer(self, changes: Sequence[Change]) -> None:
        """Like `_run`, but it raises 54000 in place of 53200 for a single row above the target's limit."""
        try:
            self._run(changes)
        except Error as error:
            if error.sqlstate == states.OUT_OF_MEMORY and len(changes) == 1 and (new := changes[0].new):
                size = sum(self._statements[changes[0].oid].sizes(new))
                if size > self._max_row_size:
                    message = f"row is too big: size {size}, maximum size {self._max_row_size}"
                    raise OperationalError(message, sqlstate=states.PROGRAM_LIMIT_EXCEEDED) from error
            raise

    def _run(self, changes: Sequence[Change]) -> None:
        """Each change must find exactly one row. That fails for a row that is set aside."""
        by_table: defaultdict[int, list[Change]] = defaultdict(list)
        for change in changes:
            by_table[change.oid].append(change)
        for oid, own in by_table.items():
            for sql, group in groupby(filter(None, map(self._statements[oid].of, own)), itemgetter(0)):
                rows = [values for _, values in group]
                _check_characters(rows)
                if self._target.change(sql, rows) != len(rows):
                    message = "the target lacks a row that the source has changed"
                    raise DataError(message, hint=f"Only the import may write to the target. {BEGIN_AGAIN}")

    def _name_row(self, error: Error, change: Change) -> None:
        error.message = f"{self._statements[change.oid].name(_completed(change))}: {error.message}"

    def _divert(self, change: Change, refusal: Error) -> None:
        """Handles a change that has failed, because its old row is set aside or because its new row is refused."""
        oid, is_insert, old, new = change
        statements, found = self._statements[oid], old or new or []
        if is_insert:
            self._put_aside(RefusedRow(oid, found, refusal.message))
        elif self._change_aside(change):
            pass
        elif new is not None and (removed := self._target.query(*statements.removal(found))):
            self._insert(RefusedRow(oid, _completed(change, removed[0]), refusal.message))
        else:
            self._name_row(refusal, change)
            raise refusal

    def _change_aside(self, change: Change) -> bool:
        """Applies a change whose old row is set aside. Returns False for any other change."""
        oid, is_insert, old, new = change
        earlier = None if is_insert else self._aside.take(oid, self._statements[oid].identity(old or new or []))
        if earlier is not None and new is not None:
            self._insert(earlier._replace(values=_completed(change, earlier.values)))
        return earlier is not None

    def _insert(self, row: RefusedRow) -> None:
        if Unchanged.VALUE in row.values:
            self._put_aside(row)
        else:
            self._apply([Change(row.oid, True, None, row.values)])

    def _put_aside(self, row: RefusedRow) -> None:
        """Omits each value that no row of the target can hold. The source must replace that value in any case."""
        statements = self._statements[row.oid]
        sized = zip(row.values, statements.sizes(row.values), strict=True)
        kept: Row = [Unchanged.VALUE if size > self._max_row_size else value for value, size in sized]
        self._aside.put(statements.identity(row.values), statements.name(row.values), row._replace(values=kept))


def _check_characters(rows: Sequence[Sequence[object]]) -> None:
    """The target would store the surrogate that stands for an invalid byte."""
    for value in chain.from_iterable(rows):
        if isinstance(value, str) and not value.isascii() and (found := _INVALID_BYTE.search(value)):
            message = f"the byte {ord(found[0]) & 0xFF:#x} is no character in the source's encoding"
            raise DataError(message, sqlstate=states.CHARACTER_NOT_IN_REPERTOIRE)


def _completed(change: Change, stored: Sequence[str | Unchanged | None] = ()) -> Row:
    """Returns the change's last row. An unchanged value comes from the old row if that has it, or else from `stored`."""
    row = change.new or change.old or []
    return [
        (old or kept or value) if value is Unchanged.VALUE else value
        for value, old, kept in zip_longest(row, change.old or (), stored)
    ]
