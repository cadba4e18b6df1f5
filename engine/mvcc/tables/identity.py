"""A table from its creation to its drop, with the versions that DDL has given it.

A *version* (`StoredTable`) has one definition, with its indexes and its store. Plans, write buffers and cursors refer to
versions. DDL changes a version in place if that concerns no reader or writer, as for a new default or index. Otherwise
it adds a version, which takes over the rows, usually without copying them. The previous one is then *obsolete*: it takes
no more commits, and goes on answering reads.

| Who still has an obsolete version | What happens |
|---|---|
| A reader | It continues with the rows of its snapshot. |
| A holder of row locks, or a waiter | It continues with `current` if the DDL has kept all keys and values. Other DDL waits for its locks. |
| A writer | It fails (`StoredTable.writable_from`), unless it can follow another node's DDL (:mod:`exdbsql.engine.ddl.remote_ddl`). |

A new statement of an old snapshot finds its rows in `past` (:mod:`exdbsql.engine.ddl.snapshot_catalog`).
"""

from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.model.dictionary import Dictionary

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.tables.table import StoredTable

type KeyMoves = dict[Key, Key | None] | Callable[[Collection[Key]], Iterable[Key]]
"""The new key for each old one, or None if the row was deleted. A spilled commit has `SpilledWrites.deleted_keys`."""


class Replacement(NamedTuple):
    """The step from one version of a table to the next.

    Attributes:
        until: the first snapshot that does not read `old`.
        dictionary: the last one that had the definition of `old`.
        change: converts a row that `old` had at its end. It is None if the rows stay as they are.
        mapping: the `RowMapping` that converts earlier rows too, or None if these may not fit.
    """

    old: StoredTable
    new: StoredTable
    until: int
    dictionary: Dictionary
    change: Callable[[Row], Row] | None
    mapping: Any


class TableIdentity:
    """One table. Commits change it under the commit lock, and any thread may read it.

    Attributes:
        current: the newest version. It is obsolete too once the table has been dropped.
        past: the replacements that an open snapshot may precede, the oldest first.
        moves: the recent commits that have changed or deleted primary keys, each with its version.
    """

    __slots__ = ("current", "moves", "past")

    def __init__(self, first: StoredTable) -> None:
        self.current = first
        self.past: tuple[Replacement, ...] = ()
        self.moves: list[tuple[int, KeyMoves]] = []

    def add(self, step: Replacement) -> None:
        """Make `step.new` the current version. The call may be repeated after an interrupt."""
        self.past = (*(one for one in self.past if one.new is not step.new), step)
        step.new.identity, self.current = self, step.new

    def steps_from(self, version: StoredTable) -> tuple[Replacement, ...]:
        """The replacements that lead from a version to `current`. There are none if it is current, or forgotten."""
        past = self.past
        return next((past[at:] for at, step in enumerate(past) if step.old is version), ())

    def step_to(self, version: StoredTable) -> Replacement | None:
        """The replacement that has made a version, unless it is forgotten."""
        return next((step for step in self.past if step.new is version), None)

    def prune(self, floor: int | None) -> bool:
        """Forget the replacements that no snapshot from `floor` on precedes. Return whether none are left."""
        self.past = tuple(step for step in self.past if floor is not None and step.until > floor)
        return not self.past

    def prune_moves(self, floor: int | None) -> None:
        """Forget the moves that no snapshot from `floor` on precedes."""
        if self.moves and (floor is None or self.moves[0][0] <= floor):
            self.moves = [one for one in self.moves if floor is not None and one[0] > floor]
