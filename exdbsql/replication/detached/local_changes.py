"""Describes a detached node's changes to replicated tables, as a list or as SQL.

A change is a key with its original and current row; intermediate versions are not recorded. The SQL can run on any
node. It identifies a row without a primary key by all of its values, and changes only one of several equal rows.

`_without_side_effects` keeps a saved script from repeating the work of triggers and foreign key actions, whose rows it
already contains. Such a script runs in one transaction with ``session_replication_role = replica``, which needs a
superuser. That setting also skips the checks of foreign keys, so the script checks them before it commits. Other
scripts stay plain.

`_replay_order` orders row changes so that replaying them one statement at a time violates no constraint. A change
follows those that create a row it references, remove references to a row it deletes, or free a unique value it takes.
A dependency cycle has no valid order without deferred constraints, so one of its changes comes too early.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.schema.lexer.identifiers import quote_name, quote_names, quote_stored, quote_text
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ONLY_CHECKS, Column, ForeignKey, Table
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import room_behind

LISTED = 20
"""So many changes are listed in an error."""

ORDERED_BYTES = 16 << 20
"""Changes of tables on disk are put in order in groups of this size."""
_CHANGE_BYTES = 1000

Change = tuple[Table, Row | None, Row | None]
"""A row of a table, before and after."""

Held = tuple[str, tuple[str, ...], tuple[object, ...]]
"""Table, columns, and the values that a row has there."""


def _replay_order(changes: Sequence[Change]) -> list[int]:
    """Return the indexes of the changes in replay order. Independent changes keep their order."""
    needs = _Needs(changes)
    order: list[int] = []
    met: set[int] = set()
    for first in range(len(changes)):
        way = [] if first in met else [(first, needs.of(first))]
        met.add(first)
        while way:
            place, needed = way[-1]
            other = next((one for one in needed if one not in met), None)
            if other is None:
                order.append(place)
                way.pop()
            else:
                met.add(other)
                way.append((other, needs.of(other)))
    return order


Slot = tuple[str, tuple[str, ...], tuple[int, ...]]
"""Table and columns as in `Held`, and the positions of the values in a row."""


class _Needs:
    def __init__(self, changes: Sequence[Change]) -> None:
        self._changes = changes
        self._made: dict[Held, int] = {}
        self._freed: dict[Held, int] = {}
        self._let_go: dict[Held, list[int]] = defaultdict(list)
        tables = {table.name: table for table, _, _ in changes}
        self._references = {name: _references(table) for name, table in tables.items()}
        self._keys = {name: _keys(table) for name, table in tables.items()}
        referred = {slot[:2] for slots in self._references.values() for slot in slots}
        for number, (table, before, after) in enumerate(changes):
            keys = self._keys[table.name]
            if before is None:  # as are all where a whole database is saved
                keys = [slot for slot in keys if slot[:2] in referred]
            was, now = _held(keys, before), _held(keys, after)
            self._made |= {key: number for key in now if key not in was}
            self._freed |= {key: number for key in was if key not in now}
            if before is not None:
                references = self._references[table.name]
                for reference in set(_held(references, before)).difference(_held(references, after)):
                    self._let_go[reference].append(number)

    def of(self, number: int) -> Iterator[int]:
        """The changes that this one needs."""
        table, before, after = self._changes[number]
        for reference in _held(self._references[table.name], after):
            if reference in self._made:
                yield self._made[reference]
        if not self._freed:
            return
        for key in _held(self._keys[table.name], after):
            if key in self._freed:
                yield self._freed[key]
        for key in _held(self._keys[table.name], before):
            if self._freed.get(key) == number:
                yield from self._let_go.get(key, ())


def _keys(table: Table) -> list[Slot]:
    """What nobody else may have, and others may refer to."""
    return [(table.name, key.columns, table.column_positions(key.columns)) for key in table.unique_keys]


def _references(table: Table) -> list[Slot]:
    return [(key.parent, key.parent_columns, table.column_positions(key.columns)) for key in table.foreign_keys]


def _held(slots: Iterable[Slot], row: Row | None) -> list[Held]:
    if row is None:
        return []
    held = ((name, columns, tuple([row[at] for at in positions])) for name, columns, positions in slots)
    return [one for one in held if None not in one[2]]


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
        return _without_side_effects(_in_order(first), _as_rows(first), dictionary)
    examples = {(change.store, change.verb): change for change in changes}
    verbs = [verb for verb in ("deleted", "changed", "inserted") if any(one == verb for _, one in examples)]
    groups = _groups(change for verb in verbs for change in changes if change.verb == verb)
    statements = (statement for group in groups for statement in _in_order(group))
    return _without_side_effects(statements, _as_rows(examples.values()), dictionary, is_ordered=False)


def script_of_insertions(changes: Iterator[LocalChange], tables: list[Table], dictionary: Dictionary) -> Iterator[str]:
    """Like `script_of`, in one pass over insertions into some of the `tables`."""
    first, following = next(_groups(changes), []), next(changes, None)
    if following is None:
        return _without_side_effects(_in_order(first), _as_rows(first), dictionary)
    statements = (statement for group in _groups(chain(first, [following], changes)) for statement in _in_order(group))
    return _without_side_effects(statements, [(table, None, ()) for table in tables], dictionary, is_ordered=False)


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
    return (group[place].statement for place in _replay_order(_as_rows(group)))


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


def _without_side_effects(
    statements: Iterable[str], changes: Sequence[Change], dictionary: Dictionary, *, is_ordered: bool = True
) -> Iterator[str]:
    """The `statements`, between those that suspend triggers and foreign key actions if any would run.

    Args:
        changes: at least one change of each table and kind.
        is_ordered: whether the order of the statements satisfies the foreign keys.
    """
    names = sorted({table.name for table, _, _ in changes if table.name in dictionary.tables})
    replaced = sorted({table.name for table, before, _ in changes if before is not None})
    incoming = [reference for name in replaced for reference in dictionary.referencing(name)]
    triggers = [one for name in names for one in dictionary.triggers.get(name, ()) if one.firing != "disabled"]
    outgoing = [(table, key) for table in map(dictionary.table, names) for key in table.foreign_keys]
    has_effects = triggers or any({key.on_delete, key.on_update} - ONLY_CHECKS for _, key in incoming)
    if not has_effects and (is_ordered or not (incoming or outgoing)):
        yield from statements
        return
    firing = [
        (quote_stored(t.relation), quote_name(t.name), t.firing.upper()) for t in triggers if t.firing != "origin"
    ]
    yield "BEGIN;"
    yield "SET LOCAL session_replication_role = replica;"
    yield from (f"ALTER TABLE {table} DISABLE TRIGGER {name};" for table, name, _ in firing)
    yield from statements
    yield from dict.fromkeys(_check(child, key) for child, key in (*outgoing, *incoming) if key.is_valid)
    yield from (f"ALTER TABLE {table} ENABLE {mode} TRIGGER {name};" for table, name, mode in firing)
    yield "COMMIT;"


def _check(child: Table, key: ForeignKey) -> str:
    """The statement that raises 23503 if a row lacks its parent."""
    pairs = list(zip(map(quote_name, key.columns), map(quote_name, key.parent_columns), strict=True))
    is_set = " AND ".join(f"c.{column} IS NOT NULL" for column, _ in pairs)
    is_parent = " AND ".join(f"p.{referenced} = c.{column}" for column, referenced in pairs)
    parents = f"SELECT 1 FROM {quote_stored(key.parent)} p WHERE {is_parent}"
    orphans = f"SELECT 1 FROM {quote_stored(child.name)} c WHERE {is_set} AND NOT EXISTS ({parents})"
    message = quote_text(f'table "{bare_name(child.name)}" violates foreign key constraint "{bare_name(key.name)}"')
    body = f"BEGIN IF EXISTS ({orphans}) THEN RAISE foreign_key_violation USING MESSAGE = {message}; END IF; END"
    return f"DO {quote_text(body)};"
