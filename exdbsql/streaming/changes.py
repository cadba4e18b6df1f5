"""Orders the net changes of a commit, so that a subscriber can apply them one by one under the same constraints.

1. Deletes come first and inserts last.
2. An update that takes a unique value follows the update that frees it.
3. In a cycle of such updates, one row is deleted first and inserted last.
4. So are the rows with new values in an EXCLUDE constraint, if there are several.

A large commit is read once for each step, and the waiting updates are on disk.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, Final, Generic, TypeVar

from exdbsql.engine.disk.key_space import Spaces
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.history.records import Commit, Part
from exdbsql.engine.mvcc.base.versions import Row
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
    """The values of a table's rows that no other row may have."""

    def __init__(self, table: Table, dictionary: Dictionary) -> None:
        self.table, self._dictionary = table, dictionary

    @cached_property
    def _indexes(self) -> list[tuple[IndexDef, Callable[[Row], Any]]]:
        table = self.table
        indexes = [one for one in self._dictionary.indexes_of(table.name) if one.unique or one.exclusion]
        for key in table.uniques:
            indexes.append(IndexDef("", table.name, table.key_parts(key), nulls_not_distinct=key.nulls_not_distinct))
        return [(one, compiler().index_function(table, one, self._dictionary).value_of) for one in indexes]

    def values(self, row: Row, *, excluding: bool = False) -> list[Any]:
        """Those in unique indexes other than the primary key, or else those in EXCLUDE constraints."""
        values = []
        for number, (index, value_of) in enumerate(self._indexes):
            try:
                value = value_of(row) if bool(index.exclusion) == excluding else OUTSIDE
            except Error:  # The row is older than the index.
                continue
            parts: Any = value if len(index.columns) > 1 else (value,)
            if value is not OUTSIDE and (index.nulls_not_distinct or None not in parts):
                values.append((self.table.id, number, value))
        return values

    def differ(self, old: Row, new: Row, *, excluding: bool = False) -> bool:
        """Whether an update changes the `values`."""
        return bool(self._indexes) and self.values(old, excluding=excluding) != self.values(new, excluding=excluding)


T = TypeVar("T", bound=Constraints)
Change = tuple[T, str, Any, Any]
"""A table, an action, the old row and the new row. Each half of a divided update lacks one row."""


def ordered(commit: Commit, tables: Mapping[int, T], disk: Spaces) -> Iterator[Change[T] | None]:
    """The changes of these tables. None marks a point where long work may pause."""
    if commit.end - commit.start > SMALL_BYTES:
        return _Ordering(commit.parts, tables, lambda: SpilledMap(disk)).changes()
    parts = list(commit.parts())
    if len(parts) == len(commit.tables) and all(len(one.keys) == 1 and one.rows[0] is not None for one in parts):
        return (
            (tables[one.table_id], "insert" if one.old[0] is None else "update", one.old[0], one.rows[0])
            for one in parts
            if one.table_id in tables
        )
    return _Ordering(lambda: parts, tables, dict).changes()


class _Ordering(Generic[T]):
    """The steps for one commit."""

    def __init__(
        self,
        parts: Callable[[], Iterable[Part]],
        tables: Mapping[int, T],
        new_map: Callable[[], SpilledMap | dict[Any, Any]],
    ) -> None:
        self._parts, self._tables = parts, tables
        self._moved = new_map()
        """By table and former primary key, the old row, or () if that key is still in use."""
        self._updates, self._holders, self._states = new_map(), new_map(), new_map()
        """The waiting updates by number, their numbers by old value, and the state and the dependant of each."""
        self._count = 0

    def changes(self) -> Iterator[Change[T] | None]:
        for step in self._find_moves, self._deletes, self._free_updates:
            yield from self._each_part(step)
        yield from self._waiting_updates()
        yield from self._each_part(self._inserts)

    def _each_part(self, step: Callable[[T, Part], Iterable[Change[T]]]) -> Iterator[Change[T] | None]:
        for part in self._parts():
            if part.table_id in self._tables:
                yield from step(self._tables[part.table_id], part)
            yield None

    def _find_moves(self, table: T, part: Part) -> tuple[()]:
        if part.origins:
            rows = zip(part.keys, part.old, part.rows, strict=True)
            keys = (key for key, old, new in rows if old is None and new is not None and key in part.origins)
            self._moved.update(((part.table_id, part.origins[key]), ()) for key in keys)
        return ()

    def _deletes(self, table: T, part: Part) -> Iterator[Change[T]]:
        for key, old, new in zip(part.keys, part.old, part.rows, strict=True):
            if new is None and old is not None:
                if (part.table_id, key) in self._moved:
                    self._moved.update([((part.table_id, key), old)])
                else:
                    yield table, "delete", old, None

    def _written(self, part: Part) -> Iterator[tuple[Row | None, Row]]:
        for key, old, new in zip(part.keys, part.old, part.rows, strict=True):
            if new is not None:
                is_moved = old is None and key in part.origins
                yield (self._moved.get((part.table_id, part.origins[key]), ()) or None) if is_moved else old, new

    def _inserts(self, table: T, part: Part) -> Iterator[Change[T]]:
        return ((table, "insert", None, new) for old, new in self._written(part) if old is None)

    def _free_updates(self, table: T, part: Part) -> Iterator[Change[T]]:
        for old, new in self._written(part):
            if old is None:
                continue
            if (excludes := table.differ(old, new, excluding=True)) or table.differ(old, new):
                self._updates.update([(self._count, (part.table_id, old, new, excludes))])
                self._holders.update((value, self._count) for value in table.values(old))
                self._count += 1
            else:
                yield table, "update", old, new

    def _waiting_updates(self) -> Iterator[Change[T] | None]:
        for number, (*_, excludes) in enumerate(self._updates.values() if self._count > 1 else ()):
            yield self._delete(number) if excludes else None
        for number in range(self._count):
            if number not in self._states:
                yield from self._with_predecessors(number)
        for number, (table_id, _, new, _) in enumerate(self._updates.values()):
            is_deleted = self._states.get(number, _ABSENT)[0] == _DELETED
            yield (self._tables[table_id], "update", None, new) if is_deleted else None

    def _delete(self, number: int) -> Change[T]:
        table_id, old, _, _ = self._updates.get(number, _ABSENT)
        self._states.update([(number, (_DELETED, None))])
        return self._tables[table_id], "update", old, None

    def _with_predecessors(self, number: int | None) -> Iterator[Change[T] | None]:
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
