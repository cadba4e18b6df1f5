"""Orders the changes of a commit, so that a subscriber can apply them one by one under the same constraints.

1. Deletes come first and inserts last. A row that was deleted and inserted again has both.
2. An update that takes a primary key or a unique value follows the update that frees it.
3. In a cycle of such updates, one row is deleted first and inserted last.
4. So are the rows with new values in an EXCLUDE constraint, if there are several.
5. Events (`CommitEvents` in :mod:`.decoding`) keep their order, and each comes at its place among the other changes.
6. A transient row is inserted and at once deleted. It waits for the deletes and updates, which may free its values.
7. If a row that the commit leaves may collide with a transient one, all transient rows precede the inserts. An updated
   row that may collide is deleted before them, and inserted after them.

The order determines the LSNs, so it is part of the protocol: a consumer that resumes on a node with another order would
skip the wrong changes. It depends only on the tables that the slot follows.

A large commit is read once for each step, and the waiting updates are on disk.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain
from math import inf
from typing import Any, Final, NamedTuple
from zlib import crc32

from exdbsql.engine.disk.key_space import Spaces
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.history.records import Commit, Part
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.index import OUTSIDE
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.structures.copies import replace

SMALL_BYTES: Final = 256 * 1024
"""A larger commit is ordered on disk."""

_WAITING, _DELETED, _SENT = 1, 2, 3
_ABSENT: Final[Any] = None


class Constraints:
    """The values of a table's rows that no other row may have. The relation of a plugin `is_sent`."""

    is_sent = False

    def __init__(self, table: Table, dictionary: Dictionary) -> None:
        self.table, self._dictionary = table, dictionary

    @cached_property
    def _indexes(self) -> list[tuple[int, IndexDef, Callable[[Row], Any]]]:
        """The number of an index stays the same when DDL renames it, or adds or drops others."""
        table = self.table
        indexes = [one for one in self._dictionary.indexes_of(table.name) if one.unique or one.exclusion]
        for key in table.uniques:
            indexes.append(IndexDef("", table.name, table.key_parts(key), nulls_not_distinct=key.nulls_not_distinct))
        return [
            (
                crc32(repr(replace(one, name="", table="")).encode()),
                one,
                compiler().index_function(table, one, self._dictionary).value_of,
            )
            for one in indexes
        ]

    def values(self, row: Row, *, excluding: bool = False) -> list[Any]:
        """Those in unique indexes other than the primary key, or else those in EXCLUDE constraints."""
        values = []
        for number, index, value_of in self._indexes:
            try:
                value = value_of(row) if bool(index.exclusion) == excluding else OUTSIDE
            except Error:  # The row is older than the index.
                continue
            parts: Any = value if len(index.columns) > 1 else (value,)
            if value is not OUTSIDE and (index.nulls_not_distinct or None not in parts):
                values.append((self.table.id, number, value))
        return values

    def key_value(self, key: Key) -> Any:
        """A primary key in the form of `values`."""
        return self.table.id, -1, key

    def claims(self, key: Key, row: Row) -> list[Any]:
        """Two rows can collide only if they share one of these."""
        return [self.key_value(key), *self.values(row), *(value[:2] for value in self.values(row, excluding=True))]

    def differ(self, old: Row, new: Row, *, excluding: bool = False) -> bool:
        """Whether an update changes the `values`."""
        return bool(self._indexes) and self.values(old, excluding=excluding) != self.values(new, excluding=excluding)


Change = tuple[Any, str, Any, Any]
"""The `Constraints` of a table, an action, the old row and the new row. Each half of a divided update lacks one row."""


class TransientRows(NamedTuple):
    """Rows of one table. `place` is the number of net changes that should precede an event."""

    place: int
    table: Constraints
    keys: Sequence[Key]
    rows: Sequence[Row]


class LogicalMessage(NamedTuple):
    """The arguments of ``pg_logical_emit_message``."""

    place: int
    is_transactional: bool
    prefix: str
    data: bytes


Event = TransientRows | LogicalMessage
Item = Change | LogicalMessage | None
"""None marks a point where long work may pause."""


def ordered(commit: Commit, tables: Mapping[int, Constraints], disk: Spaces, events: Iterable[Event]) -> Iterator[Item]:
    """The changes of these tables and the events. `events` is read twice, and must be false if it is empty."""
    counts = [one[2:] for one in commit.tables if one[0] in tables]
    if not events and all(inserts + updates <= 1 and not deletes for inserts, updates, deletes in counts):
        return (  # No two changes can collide, so the tables keep the order in which they were written.
            (tables[part.table_id], "insert" if old is None else "update", old, new)
            for part in commit.parts()
            if part.table_id in tables
            for old, new in zip(part.old, part.rows, strict=True)
            if new is not None
        )
    if commit.end - commit.start > SMALL_BYTES:
        return _Ordering(commit.parts, tables, lambda: SpilledMap(disk)).changes(events)
    parts = list(commit.parts())
    return _Ordering(lambda: parts, tables, dict).changes(events)


class _Interleaving:
    """Puts the events of a commit between its net changes (rules 5 and 6)."""

    def __init__(self, events: Iterable[Event]) -> None:
        self._events, self._sent_changes, self._sent_events = iter(events), 0, 0
        self._next = next(self._events, None)

    def among(self, changes: Iterable[Change | None], *, with_rows: bool) -> Iterator[Item]:
        """Yield some changes, each after the events that are due."""
        for change in changes:
            while change and (event := self._next) and event.place <= self._sent_changes:
                if isinstance(event, TransientRows) and not with_rows:
                    break
                yield from self.through(self._sent_events + 1)
            self._sent_changes += change is not None
            yield change

    def through(self, count: float) -> Iterator[Item]:
        """Yield those of the first `count` events that have not been sent."""
        while self._sent_events < count and (event := self._next):
            self._next, self._sent_events = next(self._events, None), self._sent_events + 1
            if isinstance(event, LogicalMessage):
                yield event
            else:
                for row in event.rows:
                    yield event.table, "insert", None, row
                    yield event.table, "delete", row, None


class _Ordering:
    """The steps for one commit."""

    def __init__(
        self,
        parts: Callable[[], Iterable[Part]],
        tables: Mapping[int, Constraints],
        new_map: Callable[[], SpilledMap | dict[Any, Any]],
    ) -> None:
        self._parts, self._tables = parts, tables
        self._moved = new_map()
        """By table and former primary key, the old row, or () if that key is still in use."""
        self._updates, self._holders, self._states = new_map(), new_map(), new_map()
        """The waiting updates by number, their numbers by old value, and the state and the dependant of each."""
        self._count = 0
        self._claims, self._may_collide = new_map(), False
        """The claims of the transient rows, and whether rule 7 applies."""

    def changes(self, events: Iterable[Event]) -> Iterator[Item]:
        last_transient = 0
        for number, event in enumerate(events, 1):
            if isinstance(event, TransientRows):
                claims = chain.from_iterable(map(event.table.claims, event.keys, event.rows))
                self._claims.update((claim, ()) for claim in claims)
                last_transient = number
            yield None
        steps, merged = (self._find_moves, self._deletes, self._free_updates), _Interleaving(events)
        yield from merged.among(chain(*map(self._each_part, steps), self._waiting_updates()), with_rows=False)
        if self._may_collide:
            yield from merged.through(last_transient)
        yield from merged.among(chain(self._reinserts(), self._each_part(self._inserts)), with_rows=True)
        yield from merged.through(inf)

    def _each_part(self, step: Callable[[Constraints, Part], Iterable[Change]]) -> Iterator[Change | None]:
        for part in self._parts():
            if part.table_id in self._tables:
                yield from step(self._tables[part.table_id], part)
            yield None

    def _find_moves(self, table: Constraints, part: Part) -> tuple[()]:
        if part.origins:
            keys = (key for key, old, new in part.changes() if old is None and new is not None and key in part.origins)
            self._moved.update(((part.table_id, part.origins[key]), ()) for key in keys)
        return ()

    def _deletes(self, table: Constraints, part: Part) -> Iterator[Change]:
        for key, old, new in part.changes():
            if new is None and old is not None:
                if (part.table_id, key) in self._moved:
                    self._moved.update([((part.table_id, key), old)])
                else:
                    yield table, "delete", old, None

    def _written(self, part: Part) -> Iterator[tuple[Key, Row | None, Row]]:
        for key, old, new in part.changes():
            if new is not None:
                is_moved = old is None and key in part.origins
                yield key, (self._moved.get((part.table_id, part.origins[key]), ()) or None) if is_moved else old, new

    def _inserts(self, table: Constraints, part: Part) -> Iterator[Change]:
        return ((table, "insert", None, new) for _, old, new in self._written(part) if old is None)

    def _free_updates(self, table: Constraints, part: Part) -> Iterator[Change]:
        for key, old, new in self._written(part):
            if collides := self._claims and any(claim in self._claims for claim in table.claims(key, new)):
                self._may_collide = True
            if old is None:
                continue
            taken = [table.key_value(key)] if key in part.replaced else []
            if (excludes := table.differ(old, new, excluding=True)) or collides or taken or table.differ(old, new):
                freed = [table.key_value(part.origins[key])] if key in part.origins else []
                self._updates.update([(self._count, (part.table_id, old, new, taken, excludes))])
                self._holders.update((value, self._count) for value in (*freed, *table.values(old)))
                if collides:
                    yield self._delete(self._count)
                self._count += 1
            else:
                yield table, "update", old, new

    def _waiting_updates(self) -> Iterator[Change | None]:
        for number, (*_, excludes) in enumerate(self._updates.values() if self._count > 1 else ()):
            yield self._delete(number) if excludes and number not in self._states else None
        for number in range(self._count):
            if number not in self._states:
                yield from self._with_predecessors(number)

    def _reinserts(self) -> Iterator[Change | None]:
        for number, (table_id, _, new, *_) in enumerate(self._updates.values()):
            is_deleted = self._states.get(number, _ABSENT)[0] == _DELETED
            yield (self._tables[table_id], "update", None, new) if is_deleted else None

    def _delete(self, number: int) -> Change:
        table_id, old, *_ = self._updates.get(number, _ABSENT)
        self._states.update([(number, (_DELETED, None))])
        return self._tables[table_id], "update", old, None

    def _with_predecessors(self, number: int | None) -> Iterator[Change | None]:
        """A depth-first search whose stack is in `_states`."""
        self._states.update([(number, (_WAITING, None))])
        while number is not None:
            (table_id, old, new, taken, _), following = (
                self._updates.get(number, _ABSENT),
                self._states.get(number, _ABSENT)[1],
            )
            for value in (*taken, *self._tables[table_id].values(new)):
                if (holder := self._holders.get(value, number)) == number:
                    continue
                if holder not in self._states:
                    self._states.update([(holder, (_WAITING, number))])
                    following = holder
                    yield None
                    break
                if self._states.get(holder, _ABSENT)[0] == _WAITING:
                    yield self._delete(number)
                    break
            else:
                self._states.update([(number, (_SENT, None))])
                yield self._tables[table_id], "update", old, new
            number = following
