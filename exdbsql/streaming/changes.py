"""Orders the changes of a commit, so that a subscriber can apply them one by one under the same constraints.

1. Deletes come first and inserts last.
2. An update that takes a unique value follows the update that frees it.
3. In a cycle of such updates, one row is deleted first and inserted last.
4. So are the rows with new values in an EXCLUDE constraint, if there are several.
5. A transient row (:mod:`.events`) is inserted and at once deleted, in its place among the inserts.
6. If a row that the commit leaves may collide with a transient one, all transient rows precede the inserts instead.
   An updated row that may collide is deleted before them, and inserted after them.

The order depends only on the changes that the slot follows, so it is the same on every node.
A large commit is read once for each step, and the waiting updates are on disk.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

from exdbsql.engine.disk.key_space import Spaces
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.history.records import Commit, Part
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.index import OUTSIDE
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import IndexDef, Table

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
    def _indexes(self) -> list[tuple[IndexDef, Callable[[Row], Any]]]:
        table = self.table
        indexes = [one for one in self._dictionary.indexes_of(table.name) if one.unique or one.exclusion]
        for key in table.uniques:
            indexes.append(
                IndexDef(key.name, table.name, table.key_parts(key), nulls_not_distinct=key.nulls_not_distinct)
            )
        return [(one, compiler().index_function(table, one, self._dictionary).value_of) for one in indexes]

    def values(self, row: Row, *, excluding: bool = False) -> list[Any]:
        """Those in unique indexes other than the primary key, or else those in EXCLUDE constraints."""
        values = []
        for index, value_of in self._indexes:
            try:
                value = value_of(row) if bool(index.exclusion) == excluding else OUTSIDE
            except Error:  # The row is older than the index.
                continue
            parts: Any = value if len(index.columns) > 1 else (value,)
            if value is not OUTSIDE and (index.nulls_not_distinct or None not in parts):
                values.append((self.table.id, index.name, value))
        return values

    def claims(self, row: Row) -> list[Any]:
        """Two rows with different primary keys can only collide if they share one of these."""
        return [*self.values(row), *(value[:2] for value in self.values(row, excluding=True))]

    def differ(self, old: Row, new: Row, *, excluding: bool = False) -> bool:
        """Whether an update changes the `values`."""
        return bool(self._indexes) and self.values(old, excluding=excluding) != self.values(new, excluding=excluding)


Change = tuple[Any, str, Any, Any]
"""The `Constraints` of a table, an action, the old row and the new row. Each half of a divided update lacks one row."""
Transient = tuple[Constraints, Sequence[Key], Sequence[Row]]
"""Some transient rows of one table, with their keys."""


def ordered(
    commit: Commit, tables: Mapping[int, Constraints], disk: Spaces, transient: Callable[[], Iterable[Transient]] | None
) -> Iterator[Change | None]:
    """The changes of these tables. None marks a point where long work may pause."""
    counts = [one[2:] for one in commit.tables if one[0] in tables]
    if transient is None and all(inserts + updates <= 1 and not deletes for inserts, updates, deletes in counts):
        return (  # No two changes can collide, so the tables keep the order in which they were written.
            (tables[part.table_id], "insert" if old is None else "update", old, new)
            for part in commit.parts()
            if part.table_id in tables
            for old, new in zip(part.old, part.rows, strict=True)
            if new is not None
        )
    if commit.end - commit.start > SMALL_BYTES:
        return _Ordering(commit.parts, tables, lambda: SpilledMap(disk), transient, bool(commit.ddl)).changes()
    parts = list(commit.parts())
    return _Ordering(lambda: parts, tables, dict, transient, bool(commit.ddl)).changes()


def _inserted_and_deleted(table: Constraints, rows: Iterable[Row]) -> Iterator[Change]:
    for row in rows:
        yield table, "insert", None, row
        yield table, "delete", row, None


class _Ordering:
    """The steps for one commit."""

    def __init__(
        self,
        parts: Callable[[], Iterable[Part]],
        tables: Mapping[int, Constraints],
        new_map: Callable[[], SpilledMap | dict[Any, Any]],
        transient: Callable[[], Iterable[Transient]] | None,
        has_ddl: bool,
    ) -> None:
        self._parts, self._tables = parts, tables
        self._moved = new_map()
        """By table and former primary key, the old row, or () if that key is still in use."""
        self._updates, self._holders, self._states = new_map(), new_map(), new_map()
        """The waiting updates by number, their numbers by old value, and the state and the dependant of each."""
        self._count = 0
        self._read_transient, self._may_collide = transient, has_ddl  # DDL may have removed the keys from the parts.
        self._transient, self._repeats, self._transient_values = new_map(), new_map(), new_map()
        """The transient rows by table, key and number, their count by table and key, and their unique values."""

    def changes(self) -> Iterator[Change | None]:
        if self._read_transient is not None:
            yield from self._index_transient(self._read_transient())
        for step in self._find_moves, self._deletes, self._free_updates:
            yield from self._each_part(step)
        yield from self._waiting_updates()
        for table, _, rows in self._read_transient() if self._read_transient and self._may_collide else ():
            yield from _inserted_and_deleted(table, rows)
        yield from self._reinserts()
        yield from self._each_part(self._inserts)

    def _index_transient(self, batches: Iterable[Transient]) -> Iterator[None]:
        for table, keys, rows in batches:
            for key, row in zip(keys, rows, strict=True):
                number = self._repeats.get(place := (table.table.id, key), 0)
                self._repeats.update([(place, number + 1)])
                self._transient.update([((*place, number), row)])
            self._transient_values.update((value, ()) for row in rows for value in table.claims(row))
            yield None

    def _collides(self, table: Constraints, key: Key, old: Row | None, new: Row) -> bool:
        """Rule 6. An insert with the same key needs no such care, because it follows the transient rows of that key."""
        has_key = old is not None and (table.table.id, key) in self._repeats
        return has_key or any(value in self._transient_values for value in table.claims(new))

    def _each_part(self, step: Callable[[Constraints, Part], Iterable[Change]]) -> Iterator[Change | None]:
        for part in self._parts():
            if part.table_id in self._tables:
                yield from step(self._tables[part.table_id], part)
            yield None

    def _find_moves(self, table: Constraints, part: Part) -> tuple[()]:
        if part.origins:
            rows = zip(part.keys, part.old, part.rows, strict=True)
            keys = (key for key, old, new in rows if old is None and new is not None and key in part.origins)
            self._moved.update(((part.table_id, part.origins[key]), ()) for key in keys)
        return ()

    def _deletes(self, table: Constraints, part: Part) -> Iterator[Change]:
        for key, old, new in zip(part.keys, part.old, part.rows, strict=True):
            if new is None and old is not None:
                if (part.table_id, key) in self._moved:
                    self._moved.update([((part.table_id, key), old)])
                else:
                    yield table, "delete", old, None

    def _written(self, part: Part) -> Iterator[tuple[Key, Row | None, Row | None]]:
        for key, old, new in zip(part.keys, part.old, part.rows, strict=True):
            if old is None and new is not None and key in part.origins:
                yield key, self._moved.get((part.table_id, part.origins[key]), ()) or None, new
            else:
                yield key, old, new

    def _inserts(self, table: Constraints, part: Part) -> Iterator[Change]:
        has_transient = self._repeats and not self._may_collide
        for key, old, new in self._written(part):
            if has_transient:
                places = ((part.table_id, key, number) for number in range(self._repeats.get((part.table_id, key), 0)))
                yield from _inserted_and_deleted(table, (self._transient.get(one, _ABSENT) for one in places))
            if old is None and new is not None:
                yield table, "insert", None, new

    def _free_updates(self, table: Constraints, part: Part) -> Iterator[Change]:
        for key, old, new in self._written(part):
            if new is None:
                continue
            if collides := self._read_transient is not None and self._collides(table, key, old, new):
                self._may_collide = True
            if old is None:
                continue
            if (excludes := table.differ(old, new, excluding=True)) or collides or table.differ(old, new):
                self._updates.update([(self._count, (part.table_id, old, new, excludes))])
                self._holders.update((value, self._count) for value in table.values(old))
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
        for number, (table_id, _, new, _) in enumerate(self._updates.values()):
            is_deleted = self._states.get(number, _ABSENT)[0] == _DELETED
            yield (self._tables[table_id], "update", None, new) if is_deleted else None

    def _delete(self, number: int) -> Change:
        table_id, old, _, _ = self._updates.get(number, _ABSENT)
        self._states.update([(number, (_DELETED, None))])
        return self._tables[table_id], "update", old, None

    def _with_predecessors(self, number: int | None) -> Iterator[Change | None]:
        """A depth-first search whose stack is in `_states`."""
        self._states.update([(number, (_WAITING, None))])
        while number is not None:
            (table_id, old, new, _), following = (
                self._updates.get(number, _ABSENT),
                self._states.get(number, _ABSENT)[1],
            )
            for value in self._tables[table_id].values(new):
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
