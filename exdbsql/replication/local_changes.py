"""Describes a detached node's changes to replicated tables, as a list or as SQL.

A change is a key with its original and current row; intermediate versions are not recorded. The SQL can run on any
node. It identifies a row without a primary key by all of its values, and changes only one of several equal rows.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.constraints import key_text
from exdbsql.replication.replay_guards import without_side_effects
from exdbsql.replication.replay_order import replay_order
from exdbsql.schema.base.identifiers import quote_name, quote_names, quote_text
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Column, Table
from exdbsql.schema.types.sql_types import SqlType

LISTED = 20
"""So many changes are listed in an error."""


@dataclass(frozen=True, slots=True)
class LocalChange:
    """A row at the time of detaching and now. None means that the row is absent."""

    store: TableStore
    key: Key
    before: Row | None
    after: Row | None

    @property
    def line(self) -> str:
        """Describe the change in one line."""
        verb = "inserted" if self.before is None else "deleted" if self.after is None else "changed"
        return f"{self.store.name}: {verb} row {key_text(self.store, self.key)}"

    @property
    def statement(self) -> str:
        """The SQL that makes the change again."""
        table = self.store.definition
        if self.before is None:
            assert self.after is not None
            return _insert_of(table, self.after)
        where = _where(table, self.before)
        if self.after is None:
            return f"DELETE FROM {quote_name(table.name)} WHERE {where};"
        changed = ", ".join(
            f"{quote_name(column.name)} = {literal(new, column.type)}"
            for column, old, new in zip(table.columns, self.before, self.after, strict=True)
            if old != new and column.generated is None
        )
        return f"UPDATE {quote_name(table.name)} SET {changed} WHERE {where};"


def _insert_of(table: Table, row: Row) -> str:
    given = [(column, value) for column, value in zip(table.columns, row, strict=True) if column.generated is None]
    columns = quote_names(column.name for column, _ in given)
    values = ", ".join(literal(value, column.type) for column, value in given)
    overriding = " OVERRIDING SYSTEM VALUE" if any(column.identity is not None for column, _ in given) else ""
    return f"INSERT INTO {quote_name(table.name)} ({columns}){overriding} VALUES ({values});"


def list_of(changes: Sequence[LocalChange]) -> str:
    """The first changes, a line each."""
    lines = [change.line for change in changes[:LISTED]]
    if len(changes) > LISTED:
        lines.append(f"… and {len(changes) - LISTED} more")
    return "\n".join(lines)


def script_of(changes: Iterable[LocalChange], dictionary: Dictionary) -> Iterator[str]:
    """The statements of all changes, in an order in which they can run. They cause no further changes."""
    listed = list(changes)
    rows = [(change.store.definition, change.before, change.after) for change in listed]
    return without_side_effects((listed[place].statement for place in replay_order(rows)), rows, dictionary)


def literal(value: Any, kind: SqlType) -> str:
    """A value as SQL that gives the same value of the same type."""
    return "NULL" if value is None else f"CAST({quote_text(kind.format(value))} AS {kind})"


def _where(table: Table, row: Row) -> str:
    by_name = dict(zip(table.columns, row, strict=True))
    keys = table.primary_key.columns if table.primary_key is not None else table.column_names
    condition = " AND ".join(_is(column, by_name[column]) for column in map(table.column, keys))
    if table.primary_key is not None:
        return condition
    return f"ctid = (SELECT ctid FROM {quote_name(table.name)} WHERE {condition} LIMIT 1)"


def _is(column: Column, value: Any) -> str:
    name = quote_name(column.name)
    if value is None:
        return f"{name} IS NULL"
    if not column.type.has_order:  # nor can it be compared
        return f"CAST({name} AS text) = {quote_text(column.type.format(value))}"
    return f"{name} = {literal(value, column.type)}"
