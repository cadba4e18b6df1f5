"""Certification: the outcome over a write set at its place in the log (R2, R3).

Rules of this module:

1. A transaction is void if a key that it wrote was changed, by the log, after the position that its snapshot read.
2. It is void if that position lies more than `WINDOW` before its own: beyond that nobody remembers.
3. It is void if one of its tables is gone or has another shape.
4. It is void if a unique value that it claims belongs to another row *at this position*. That is as deterministic as a table_reads
   in the write set, and has no false conflicts.
5. It is void if a foreign key would be broken among the rows *at this position* (:mod:`exdbsql.engine.txn.foreign_key_checks`).
6. A SERIALIZABLE transaction is void if what it read was changed, by the log, after that position (:mod:`exdbsql.engine.txn.serialized_read_set`). This comes
   before 4 and 5: a row that it looked for in vain, and that is there now, is a reason to run again and no broken constraint.

What is looked at is the entry, the replicated tables and the memory of rule 1, which all follow from the log. Open transactions,
LOCAL and DISTRIBUTED tables, clocks and orders of iteration that could differ between nodes are not.
The method is that of "The Database State Machine Approach" (Pedone, Guerraoui, Schiper, 2003), with first-committer-wins in place of read
sets below SERIALIZABLE.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice, repeat
from operator import itemgetter
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.gc_tuning import BULK, untrack
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_key_checks import reference_violation
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph
from exdbsql.engine.txn.serialized_read_set import certify_reads
from exdbsql.engine.txn.write_set import WriteSet
from exdbsql.schema.errors import ConflictError, Error, ProtocolError
from exdbsql.schema.model.table import TableKind
from exdbsql.schema.sqlstate import SNAPSHOT_TOO_OLD

WINDOW: Final = 100_000
"""Log positions that certification remembers (W of R3); the same on all nodes, so part of the protocol."""

SPARE: Final = 1_000_000
"""Keys that may be remembered besides those that have to be, before the memory is gone through."""

_first: Final = itemgetter(0)

Touched = dict[Key, tuple[int, int]]

Remembered = tuple[int, int, int, Touched, Sequence[Key]]
"""(position, origin node, id of a table, its `touched`, keys of it that the entry changed)."""


class CertifiedTables(Protocol):
    """What certification needs of a database."""

    tables_by_id: dict[int, TableStore]
    certification: "CertificationHistory"
    links: ForeignKeyGraph


class CertificationHistory:
    """Which keys the last `WINDOW` positions changed; the look-up by key is each table's `touched`.

    What is remembered is out of the collector's sight (:mod:`exdbsql.engine.mvcc.gc_tuning`): these many live for long, and are in no
    cycle, because a `touched` leads nowhere.

    A key that was changed again need not be remembered with the older entry: whoever read a position before that entry, also read one before
    the newer. So where large entries change the same rows over and over, the older ones are gone through now and then, a little
    with each new one, and the memory grows with the rows and not with their changes.
    """

    __slots__ = ("_held", "_kept", "_place", "entries")

    def __init__(self) -> None:
        self.entries: deque[Remembered] = deque()
        self._held = 0
        """Keys of large entries."""
        self._kept = 0
        """What was left of them when they were last gone through; while that is under way, so far."""
        self._place = -1
        """How far that has come, by the place in `entries`; -1: it is not under way."""

    def remember(
        self, position: int, origin: int, changes: Sequence[tuple[TableStore, Mapping[Key, Row | None]]]
    ) -> None:
        """An entry was applied and changed these keys."""
        mark = (position, origin)
        for store, writes in changes:
            store.touched.update(zip(writes, repeat(mark)))
            self.note(position, origin, store, tuple(writes))
            if len(writes) >= BULK:
                self._forget_repeated(len(writes))

    def note(self, position: int, origin: int, store: TableStore, keys: Sequence[Key]) -> None:
        """Keep the keys of one table that an entry changed; that they were is in `touched` already."""
        # Any: of a tuple whose type it knows, compiled code makes another object for each use, and one of them would be out of sight.
        remembered: Any = (position, origin, store.definition.id, store.touched, keys)
        untrack(remembered)
        self.entries.append(remembered)
        if len(keys) >= BULK:
            self._held += len(keys)

    def may_have_changed(self, store: TableStore, position: int, most: int) -> bool:
        """Whether entries above `position` may have changed something in a table; `most` entries are looked at to find that out."""
        for changed_at, _, _, touched, _ in islice(reversed(self.entries), most):
            if changed_at <= position:
                return False
            if touched is store.touched:
                return True
        return len(self.entries) > most

    def changed_since(self, table_id: int, position: int) -> Iterator[tuple[int, Iterable[Key]]]:
        """(origin node, keys of the table) of entries above `position`, newest first."""
        for changed_at, origin, changed_table, _, keys in reversed(self.entries):
            if changed_at <= position:
                return
            if changed_table == table_id:
                yield origin, keys

    def advance(self, position: int) -> None:
        """The log has come to `position`: forget what no snapshot that may still commit can ask for."""
        entries = self.entries
        while entries and entries[0][0] < position - WINDOW:
            forgotten, _, _, touched, keys = entries.popleft()
            if len(keys) >= BULK:
                self._held -= len(keys)
            if self._place > 0:
                self._place -= 1
            for key in keys:
                mark = touched.get(key)
                if mark is not None and mark[0] == forgotten:
                    del touched[key]

    def _forget_repeated(self, added: int) -> None:
        """So many keys were added by a large entry: go on through the older ones for a few times as long, where it is time for that."""
        if self._place < 0:
            if self._held <= 2 * self._kept + SPARE:
                return
            self._place = self._kept = 0
        entries, effort = self.entries, 4 * added
        while effort > 0 and self._place < len(entries):
            position, origin, table_id, touched, keys = entries[self._place]
            effort -= 1 + len(keys)  # of most there may be nothing left, but there are many
            if len(keys) >= BULK:
                mark = (position, origin)
                newest = tuple([key for key in keys if touched.get(key) == mark])
                if len(newest) < len(keys):
                    remembered: Any = (position, origin, table_id, touched, newest)  # as in `note`
                    untrack(remembered)
                    entries[self._place] = remembered
                if len(newest) >= BULK:
                    self._kept += len(newest)
            self._place += 1
        if self._place == len(entries):
            self._held, self._place = self._kept, -1


def certify(database: CertifiedTables, position: int, write_set: WriteSet) -> Error | None:
    """The outcome over `write_set` at `position`, the log before it having been applied: None, or why it is void."""
    if write_set.snapshot_position >= position:
        return ProtocolError(f"a transaction at log position {position} read position {write_set.snapshot_position}")
    if write_set.snapshot_position < position - WINDOW:
        return _too_old(position, write_set.snapshot_position)
    conflict: Error | None = None
    for table_reads in write_set.read_set:
        conflict = certify_reads(
            table_reads, database.tables_by_id, database.certification, write_set.snapshot_position
        )
        if conflict is not None:
            return conflict
    for table in write_set.tables:
        store = database.tables_by_id.get(table.table_id)
        if store is None:
            return constraints.missing_table_conflict(f"number {table.table_id}")
        if store.shape != table.shape or store.kind is not TableKind.REPLICATED:
            return constraints.missing_table_conflict(store.name)
        if database.certification.may_have_changed(store, write_set.snapshot_position, len(table.rows)):
            conflict = _lost_against(store, table.rows, write_set.snapshot_position)
        if conflict is not None:
            return conflict
        violation = constraints.newest_violation(store, table.rows, write_set.snapshot_position)
        if violation is not None:
            return violation
    if database.links:
        violated = reference_violation(database.links, resolve(database, write_set))
        if violated is not None:
            return violated
    return None


def _lost_against(store: TableStore, writes: Mapping[Key, Row | None], position: int) -> ConflictError | None:
    """Rule 1. Where nothing is wrong, it is found out without a look at each key in Python."""
    marks = list(filter(None, map(store.touched.get, writes)))
    if not marks or max(map(_first, marks)) <= position:
        return None
    for key in writes:
        mark = store.touched.get(key)
        if mark is not None and mark[0] > position:
            return constraints.write_conflict(store, key, mark[1])
    return None


def resolve(database: CertifiedTables, write_set: WriteSet) -> list[tuple[TableStore, Mapping[Key, Row | None]]]:
    """The changes of a certified write set, with their tables."""
    return [(database.tables_by_id[table.table_id], table.rows) for table in write_set.tables]


def _too_old(position: int, snapshot_position: int) -> ConflictError:
    return ConflictError(
        f"snapshot too old: it was taken at log position {snapshot_position} and committed at {position}, "
        f"more than {WINDOW} later",
        sqlstate=SNAPSHOT_TOO_OLD,
        hint="Run the transaction again, and keep it shorter.",
    )
