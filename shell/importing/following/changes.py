"""Applies the source's changes to the target's tables.

A replica checks no foreign keys and fires no triggers, so only the order within each table matters. Consecutive changes
of a table that need the same statement go to the target together.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, Error
from exdbsql.shell.importing.following.catalog import SourceTable, Tables, changed_definitions
from exdbsql.shell.importing.following.pgoutput import Change, Relation, Row, Truncate, Unchanged
from exdbsql.shell.importing.following.slot import BEGIN_AGAIN
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.translation.names import quote

_BUFFER_BYTES: Final = 256 << 10
# Values of these types are equal only if their texts are, so an index can serve the search for a row without a key.
_EXACT_TYPES: Final = ("smallint", "integer", "bigint", "uuid", "date", "timestamp with time zone")

Statement = tuple[str, list[object]]


class _Statements:
    """Writes the statement for each change of a table."""

    def __init__(self, table: SourceTable, sent: Sequence[str]) -> None:
        self._table = str(table)
        stored = [(column.name, column.type) for column in table.columns if not column.generated]
        self._columns = [(sent.index(name), quote(name), kind) for name, kind in stored]
        key = [(sent.index(name), quote(name)) for name, _ in stored if name in table.key]
        self._key = key if len(key) == len(table.key) else []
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
            return self._insert, [new[at] for at, _, _ in self._columns]
        old, assignments = old or new, []
        kept = [at for at, _ in self._key if old[at] == new[at]]
        for at, name, _ in self._columns:
            if new[at] is not Unchanged.VALUE and at not in kept:
                values.append(new[at])
                assignments.append(f"{name} = ${len(values)}")
        if not assignments:
            return None
        return f"UPDATE {self._table} SET {', '.join(assignments)} WHERE {self._condition(old, values)}", values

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

    def __init__(self, target: Target, tables: Tables) -> None:
        self._target, self._tables = target, tables
        self._statements: dict[int, _Statements] = {}
        self._pending: defaultdict[int, list[Statement]] = defaultdict(list)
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
        self._statements[relation.oid] = _Statements(table, relation.columns)

    def add(self, change: Change, size: int) -> None:
        """Takes a change whose message has `size` bytes."""
        if statement := self._statements[change.oid].of(change):
            self._pending[change.oid].append(statement)
            self._bytes += size + len(statement[0])
            if self._bytes > _BUFFER_BYTES:
                self.flush()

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

    def flush(self) -> None:
        """Runs the buffered changes. Each must find exactly one row."""
        for oid, statements in self._pending.items():
            for sql, group in groupby(statements, itemgetter(0)):
                rows = [values for _, values in group]
                try:
                    if self._target.change(sql, rows) != len(rows):
                        message = "the target lacks a row that the source has changed"
                        raise DataError(message, hint=f"Only the import may write to the target. {BEGIN_AGAIN}")
                except Error as error:
                    error.message = f"table {self._tables[oid]}: {error.message}"
                    raise
        self._pending.clear()
        self._bytes = 0
