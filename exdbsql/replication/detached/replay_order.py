"""Orders row changes so that replaying them one statement at a time violates no constraint.

A change follows those that create a row it references, remove references to a row it deletes, or free a unique value it
takes. A dependency cycle has no valid order without deferred constraints, so one of its changes comes too early.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.schema.model.objects.table import Table

Change = tuple[Table, Row | None, Row | None]
"""A row of a table, before and after."""

Held = tuple[str, tuple[str, ...], tuple[object, ...]]
"""Table, columns, and the values that a row has there."""


def replay_order(changes: Sequence[Change]) -> list[int]:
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
