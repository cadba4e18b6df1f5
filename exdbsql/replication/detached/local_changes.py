"""Describes a detached node's changes to replicated tables, as a list or as SQL.

A change is a key with its original and current row; intermediate versions are not recorded. The SQL can run on any
node. It identifies a row without a primary key by all of its values, and changes only one of several equal rows.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.replication.detached.replay_guards import without_side_effects
from exdbsql.replication.detached.replay_order import Change, replay_order
from exdbsql.schema.lexer.identifiers import quote_name, quote_names, quote_stored, quote_text
from exdbsql.schema.lexer.stored_names import split_name, stored_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import room_behind

LISTED = 20
"""So many changes are listed in an error."""

ORDERED_BYTES = 16 << 20
"""Changes of tables on disk are put in order in groups of this size."""
_CHANGE_BYTES = 1000


@dataclass(frozen=True, slots=True)
class LocalChange:
    """A row at the time of detaching and now. None means that the row is absent."""

    store: StoredTable
    key: Key
    before: Row | None
    after: Row | None

    @property
    def verb(self) -> str:
        """The kind of the change."""
        return "inserted" if self.before is None else "deleted" if self.after is None else "changed"

    @property
    def line(self) -> str:
        """Describe the change in one line."""
        return f"{self.store.name}: {self.verb} row {key_text(self.store, self.key)}"

    @property
    def statement(self) -> str:
        """The SQL that makes the change again."""
        table = self.store.definition
        if self.before is None:
            assert self.after is not None
            return _insert_of(table, self.after)
        where = _where(table, self.before)
        if self.after is None:
            return f"DELETE FROM {quote_stored(table.name)} WHERE {where};"
        changed = ", ".join(
            f"{quote_name(column.name)} = {literal(new, column.type)}"
            for column, old, new in zip(table.columns, self.before, self.after, strict=True)
            if old != new and column.generated is None
        )
        return f"UPDATE {quote_stored(table.name)} SET {changed} WHERE {where};"


class StreamedChanges:
    """Changes that `read` produces again for each pass, so that they need not fit in memory."""

    def __init__(self, read: Callable[[], Iterator[LocalChange]]) -> None:
        self._read = read

    def __iter__(self) -> Iterator[LocalChange]:
        return self._read()


def _insert_of(table: Table, row: Row) -> str:
    given = [(column, value) for column, value in zip(table.columns, row, strict=True) if column.generated is None]
    columns = quote_names(column.name for column, _ in given)
    values = ", ".join(literal(value, column.type) for column, value in given)
    overriding = " OVERRIDING SYSTEM VALUE" if any(column.identity is not None for column, _ in given) else ""
    return f"INSERT INTO {quote_stored(table.name)} ({columns}){overriding} VALUES ({values});"


def list_of(changes: Iterable[LocalChange], count: int) -> str:
    """The first of `count` changes, a line each."""
    lines = [change.line for change in islice(changes, LISTED)]
    if count > LISTED:
        lines.append(f"… and {count - LISTED} more")
    return "\n".join(lines)


def script_of(changes: list[LocalChange] | StreamedChanges, dictionary: Dictionary) -> Iterator[str]:
    """The statements of all changes, in an order in which they can run. They cause no further changes.

    If the changes exceed one group, deletions precede updates and insertions, and foreign keys are checked at the end.
    """
    rest = iter(changes)
    first = next(_groups(rest), [])
    if next(rest, None) is None:
        return without_side_effects(_in_order(first), _as_rows(first), dictionary)
    examples = {(change.store, change.verb): change for change in changes}
    verbs = [verb for verb in ("deleted", "changed", "inserted") if any(one == verb for _, one in examples)]
    groups = _groups(change for verb in verbs for change in changes if change.verb == verb)
    statements = (statement for group in groups for statement in _in_order(group))
    return without_side_effects(statements, _as_rows(examples.values()), dictionary, is_ordered=False)


def script_of_insertions(changes: Iterator[LocalChange], tables: list[Table], dictionary: Dictionary) -> Iterator[str]:
    """Like `script_of`, in one pass over insertions into some of the `tables`."""
    first, following = next(_groups(changes), []), next(changes, None)
    if following is None:
        return without_side_effects(_in_order(first), _as_rows(first), dictionary)
    statements = (statement for group in _groups(chain(first, [following], changes)) for statement in _in_order(group))
    return without_side_effects(statements, [(table, None, ()) for table in tables], dictionary, is_ordered=False)


def _groups(changes: Iterable[LocalChange]) -> Iterator[list[LocalChange]]:
    """The rows of tables in memory do not count, because a group only refers to them."""
    group, room = [], ORDERED_BYTES
    for change in changes:
        group.append(change)
        if change.store.is_on_disk:
            room = room_behind((change.before, change.after), room - _CHANGE_BYTES)
        if room < 0:
            yield group
            group, room = [], ORDERED_BYTES
    if group:
        yield group


def _in_order(group: list[LocalChange]) -> Iterator[str]:
    return (group[place].statement for place in replay_order(_as_rows(group)))


def _as_rows(changes: Iterable[LocalChange]) -> list[Change]:
    return [(change.store.definition, change.before, change.after) for change in changes]


def literal(value: Any, kind: SqlType) -> str:
    """A value as SQL that gives the same value of the same type."""
    if value is None:
        return "NULL"
    name = (kind.element or kind).name
    qualified = quote_stored(stored_name("", *split_name(name)[1:]))  # The name of a type takes no database.
    return f"CAST({quote_text(kind.format(value))} AS {str(kind).replace(quote_name(name), qualified)})"


def _where(table: Table, row: Row) -> str:
    by_name = dict(zip(table.columns, row, strict=True))
    keys = table.primary_key.columns if table.primary_key is not None else table.column_names
    condition = " AND ".join(_is(column, by_name[column]) for column in map(table.column, keys))
    if table.primary_key is not None:
        return condition
    return f"ctid = (SELECT ctid FROM {quote_stored(table.name)} WHERE {condition} LIMIT 1)"


def _is(column: Column, value: Any) -> str:
    name = quote_name(column.name)
    if value is None:
        return f"{name} IS NULL"
    if not column.type.has_order:  # nor can it be compared
        return f"CAST({name} AS text) = {quote_text(column.type.format(value))}"
    return f"{name} = {literal(value, column.type)}"
