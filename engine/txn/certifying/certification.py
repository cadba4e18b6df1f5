"""Certification decides whether a write set commits at its position in the replicated log.

It implements R2 (deterministic certification) and R3 (bounded certification history) of docs/internals/consensus.md. A
transaction is aborted if:

1. The log changed a key that it wrote, or may have (:mod:`.history_summary`), after its snapshot position.
2. Its snapshot is more than `WINDOW` positions old, and so outside the history.
3. A table that it wrote was dropped, has a different shape, or was rewritten or got a trigger after its snapshot.
4. Another row has one of its unique values at this position, or excludes one of its rows. Functional indexes are
   checked with the keys that entries carry (:mod:`exdbsql.engine.txn.certifying.claims`).
5. It would violate a foreign key at this position, with a value that it has not waived
   (:mod:`exdbsql.engine.txn.integrity.foreign_key_checks`).
6. The log changed data in its read set (:mod:`exdbsql.engine.txn.certifying.serialized_read_set`). This rule precedes 4
   and 5, so a phantom row causes a retry instead of a constraint violation.

The only inputs are the entry, the replicated tables, the history and the feature level, which derive from the log. Open
transactions, LOCAL and DISTRIBUTED tables, clocks and node-specific iteration orders must not affect the outcome.

The method follows "The Database State Machine Approach" (Pedone, Guerraoui, Schiper, 2003). Below SERIALIZABLE,
first-committer-wins replaces read sets.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from operator import itemgetter
from sys import getsizeof
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying import history_summary
from exdbsql.engine.txn.certifying.claims import Claims, accepted_by_origin
from exdbsql.engine.txn.certifying.history_summary import ALL_KEYS, KEY_BYTES, TABLE_BYTES, HistorySummary, KeyRange
from exdbsql.engine.txn.certifying.serialized_read_set import certify_reads
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import reference_violation
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph
from exdbsql.engine.txn.integrity.table_code import SchemaCode
from exdbsql.schema.errors import ConflictError, Error, ProtocolError
from exdbsql.schema.memory.gc_untracking import BULK, untrack
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.sqlstate import SNAPSHOT_TOO_OLD
from exdbsql.schema.structures.persistent_map import PersistentMap

WINDOW: Final = 100_000
"""Log positions that certification remembers (W of R3); the same on all nodes, so part of the protocol."""

SPARE: Final = 1_000_000
"""Keys that may be remembered besides those that have to be, before the memory is gone through."""

REWRITTEN: Final[Key] = ()
"""No row has this key. The history records it as changed when DDL replaces a table's rows or adds a trigger (R14)."""

REDEFINED: Final[Key] = ((),)
"""From feature level 5, it takes the place of `REWRITTEN` if the DDL changes no row. Only locked rows tolerate it."""

_first: Final = itemgetter(0)

Touched = dict[Key, tuple[int, int]]

Remembered = tuple[int, int, int, Touched, Sequence[Key]]
"""(position, origin node, id of a table, its `touched`, keys of it that the entry changed)."""


class CertifiedTables(Protocol):
    """The database state that certification reads."""

    tables_by_id: PersistentMap[int, StoredTable]
    certification: CertificationHistory
    links: ForeignKeyGraph


class IndexRules(Protocol):
    """Other rules for partial and expression indexes, which all members apply up to a position of the log."""

    def violation(self, store: StoredTable, writes: Mapping[Key, Row | None], indexes: Iterable[Index]) -> Error | None:
        """Like `constraints.newest_violation`."""


class CertificationHistory:
    """The keys changed in the last `WINDOW` log positions. Each table's `touched` indexes them by key.

    The entries are long-lived and acyclic, so they are untracked (:mod:`exdbsql.schema.memory.gc_untracking`).

    Only the newest change of a key matters, because a snapshot that precedes an older change also precedes the newest.
    Large entries are compacted incrementally, so the history grows with the number of rows instead of the number of
    changes. From feature level 3, `summary` replaces the oldest keys when they exceed a fixed size.
    """

    __slots__ = ("_held", "_kept", "_place", "claims", "entries", "rules", "summary")

    def __init__(self, *, rules: IndexRules | None = None) -> None:
        self.rules = rules
        """The rules for indexes at this log position, or None for the current ones."""
        self.claims = Claims()
        self.summary = HistorySummary()
        self.entries: deque[Remembered] = deque()
        self._held = 0
        """Keys of large entries."""
        self._kept = 0
        """What was left of them when they were last gone through; while that is under way, so far."""
        self._place = -1
        """How far that has come, by the place in `entries`; -1: it is not under way."""

    def remember(
        self, position: int, origin: int, changes: Sequence[tuple[StoredTable, Mapping[Key, Row | None]]]
    ) -> None:
        """Record the keys that an applied entry changed."""
        mark = (position, origin)
        for store, writes in changes:
            touched = store.touched
            for key in writes:
                touched[key] = mark
            self.note(position, origin, store, tuple(writes))
            if self.claims.are_required:
                self.summary.weight += TABLE_BYTES + KEY_BYTES * len(writes)
                if not all(writes.values()):
                    self.summary.deleted_at[store.definition.id] = position
            if len(writes) >= BULK:
                self._forget_repeated(len(writes))

    def remember_writes(
        self, position: int, origin: int, write_set: WriteSet, stores: Mapping[int, StoredTable]
    ) -> None:
        """Like `remember`. Of staged writes, it records only the range, unless they are few enough to list."""
        for table in write_set.tables:
            store = stores[table.table_id]
            if table.staged is None:
                self.remember(position, origin, [(store, table.rows)])
                continue
            if table.staged.is_listed:  # `remember` asks of the rows only whether any is None.
                keys = dict.fromkeys(table.rows, None if table.staged.has_deletions else (None,))
                self.remember(position, origin, [(store, keys)])
            else:
                self.summary.add_range(position, table.table_id, table.staged.key_range, table.staged.has_deletions)
            if any(index.is_constraint for index in store.functional_indexes):
                self.claims.note_new_keys(position, table.table_id)

    def note(self, position: int, origin: int, store: StoredTable, keys: Sequence[Key]) -> None:
        """Keep the keys of one table that an entry changed; that they were is in `touched` already."""
        remembered = (position, origin, store.definition.id, store.touched, keys)
        untrack(remembered)
        self.entries.append(remembered)
        if len(keys) >= BULK:
            self._held += len(keys)

    def may_have_changed(self, store: StoredTable, position: int, most: int) -> bool:
        """Whether entries above `position` may have changed something in a table; `most` entries are looked at to
        find that out.
        """
        for changed_at, _, _, touched, _ in islice(reversed(self.entries), most):
            if changed_at <= position:
                return False
            if touched is store.touched:
                return True
        return len(self.entries) > most

    def has_changed(self, table_id: int, position: int) -> bool:
        """Whether an entry above `position`, which is within the window, has changed or replaced rows of the table."""
        return self.summary.changed_at.get(table_id, 0) > position or any(self.changed_since(table_id, position))

    def unlisted_since(self, table_id: int, position: int) -> list[KeyRange]:
        """The ranges in which entries above `position` have changed keys that the history does not list."""
        if position < self.summary.horizon:
            return [ALL_KEYS] if self.has_changed(table_id, position) else []
        return [keys for at, table, keys in self.summary.ranges if at > position and table == table_id]

    def unlisted_conflict(
        self,
        store: StoredTable,
        keys: Iterable[Key] | None,
        position: int,
        new_keys: Iterable[Key] | None = None,
        *,
        has_ddl: bool = False,
    ) -> ConflictError | None:
        """The conflict if one of `keys`, or for None any key, may have changed in `unlisted_since`.

        `new_keys` are those of them that had no row at `position`, if that is known. In an entry that `has_ddl`, a
        missing row proves nothing, because a rebuilt table lacks the keys that the entry writes.
        """
        ranges = self.unlisted_since(store.definition.id, position)
        if not ranges:
            return None
        if new_keys is not None and all(one.are_new for one in ranges):
            keys = new_keys
        if keys is not None:
            suspects = (key for key in keys if any(one.covers(key) for one in ranges))
            may_be_missing = has_ddl or self.summary.may_have_deleted(store.definition.id, position)
            if not any(may_be_missing or store.newest(key) is not None for key in suspects):
                return None
        return ConflictError(
            f"many rows changed while this transaction was committing, possibly its rows of table {store.name}",
            hint="Run the transaction again.",
            table=store.name,
        )

    def may_have_rewritten(self, store: StoredTable, position: int, *, only_rows: bool = False) -> bool:
        """Whether an entry above `position` may have changed the key `REWRITTEN`, or `REDEFINED` unless `only_rows`."""
        if position < self.summary.horizon and self.summary.may_have_deleted(store.definition.id, position):
            return self.has_changed(store.definition.id, position)
        keys = (REWRITTEN,) if only_rows else (REWRITTEN, REDEFINED)
        return any(store.touched.get(key, (0, 0))[0] > position for key in keys)

    def has_replaced(self, store: StoredTable, position: int, *, only_rows: bool) -> bool:
        """Like `may_have_rewritten`, for reads. Below feature level 3, a TRUNCATE lists its keys."""
        return self.claims.are_required and self.may_have_rewritten(store, position, only_rows=only_rows)

    def changed_since(self, table_id: int, position: int) -> Iterator[tuple[int, Iterable[Key]]]:
        """(origin node, keys of the table) of entries above `position`, newest first."""
        for changed_at, origin, changed_table, _, keys in reversed(self.entries):
            if changed_at <= position:
                return
            if changed_table == table_id:
                yield origin, keys

    def advance(self, position: int) -> None:
        """Advance to `position` and drop the history outside the window and behind the horizon."""
        if self.summary.weight >= history_summary.PERIOD_BYTES:
            self._close_period(position - 1)
        if self.entries and self.entries[0][0] < position - WINDOW:
            self._forget_before(position - WINDOW)

    def _close_period(self, position: int) -> None:
        summary, shrunk = self.summary, {}
        summary.close_period(position, position - WINDOW)
        for changed_at, _, table_id, touched, _ in self.entries:
            if changed_at > summary.horizon:
                break
            summary.changed_at[table_id] = max(changed_at, summary.changed_at.get(table_id, 0))
            shrunk[table_id] = touched
        self._forget_before(summary.horizon + 1)
        self.claims.summarize(summary.horizon)
        for touched in shrunk.values():
            if getsizeof(touched) > 4 * KEY_BYTES * len(touched):  # A dict keeps its table after deletions.
                kept = list(touched.items())
                touched.clear()
                touched.update(kept)

    def _forget_before(self, position: int) -> None:
        entries = self.entries
        while entries and entries[0][0] < position:
            forgotten, _, _, touched, keys = entries.popleft()
            if len(keys) >= BULK:
                self._held -= len(keys)
            if self._place > 0:
                self._place -= 1
            for key in keys:
                mark = touched.get(key)
                if mark is not None and mark[0] == forgotten:
                    del touched[key]

    def forget_tables(self, dropped: Iterable[StoredTable], added: Iterable[StoredTable]) -> None:
        """Drop the keys of large dropped tables. A table that is only replaced keeps its history.

        No verdict depends on them, because a transaction that used a dropped table is aborted.
        """
        replaced = {store.definition.id for store in added}
        gone = {id(one.touched) for one in dropped if one.definition.id not in replaced and len(one.touched) >= BULK}
        if gone:
            entries: Any = self.entries  # as in `note`
            self.entries = deque([entry for entry in entries if id(entry[3]) not in gone])
            self._held = sum(len(entry[4]) for entry in self.entries if len(entry[4]) >= BULK)
            self._kept, self._place = min(self._kept, self._held), -1

    def _forget_repeated(self, added: int) -> None:
        """So many keys were added by a large entry: go on through the older ones for a few times as long, where it
        is time for that.
        """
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


def certify(database: CertifiedTables, position: int, write_set: WriteSet, *, has_ddl: bool = False) -> Error | None:
    """Certify `write_set` after all earlier entries. Return None to commit, or the error that aborts it."""
    if write_set.is_certified:
        return None
    if write_set.snapshot_position >= position:
        return ProtocolError(f"a transaction at log position {position} read position {write_set.snapshot_position}")
    if write_set.snapshot_position < position - WINDOW:
        return too_old(position, write_set.snapshot_position)
    conflict: Error | None = None
    for table_reads in write_set.read_set:
        conflict = certify_reads(
            table_reads, database.tables_by_id, database.certification, write_set.snapshot_position
        )
        if conflict is not None:
            return conflict
    is_checked = (
        not has_ddl and any(table.staged for table in write_set.tables) and _is_undisturbed(database, write_set)
    )
    for table in write_set.tables:
        store = database.tables_by_id.get(table.table_id)
        if store is None:
            return constraints.missing_table_conflict(f"number {table.table_id}")
        if store.shape != table.shape or store.kind is not REPLICATED:
            return constraints.missing_table_conflict(store.name)
        conflict = _write_conflict(database.certification, store, table, write_set.snapshot_position, has_ddl)
        if conflict is not None:
            return conflict
        if is_checked:
            continue
        violation = _index_violation(database.certification, store, table, write_set.snapshot_position, has_ddl)
        if violation is not None:
            return violation
    if database.links and not is_checked:
        violated = reference_violation(database.links, resolve(database, write_set), None, write_set.waivers)
        if violated is not None:
            return violated
    return None


def _is_undisturbed(database: CertifiedTables, write_set: WriteSet) -> bool:
    """Whether rules 4 and 5 would read the same definitions and rows as the origin's checks have."""
    history, links, position = database.certification, database.links, write_set.snapshot_position
    stores = [store for table in write_set.tables if (store := database.tables_by_id.get(table.table_id)) is not None]
    parents = [end for store in stores for one in links.outgoing.get(store, ()) for end in one.parent_stores]
    children = [one.child for store in stores for one in links.incoming.get(store, ())]
    return history.summary.defined_at <= position and not any(
        history.has_changed(store.definition.id, position) for store in (*stores, *parents, *children)
    )


def _write_conflict(
    history: CertificationHistory, store: StoredTable, table: TableWrites, position: int, has_ddl: bool
) -> ConflictError | None:
    """Rule 1. Staged rows are read only if the history cannot decide otherwise."""
    rows, staged = table.rows, table.staged
    if staged is None:
        is_changed = history.may_have_changed(store, position, len(rows))
        conflict = _lost_against(store, rows, position) if is_changed else None
        return conflict or history.unlisted_conflict(store, rows, position, table.new_keys, has_ddl=has_ddl)
    marks = store.touched.items() if history.has_changed(table.table_id, position) else ()
    changed = (key for key, mark in marks if mark[0] > position and key not in (REWRITTEN, REDEFINED))
    conflict = _lost_against(store, {key: None for key in changed if key in rows}, position)
    if conflict is None and any(map(staged.key_range.overlaps, history.unlisted_since(table.table_id, position))):
        return history.unlisted_conflict(store, rows, position, has_ddl=has_ddl)
    return conflict


def _index_violation(
    history: CertificationHistory, store: StoredTable, table: TableWrites, snapshot_position: int, has_ddl: bool
) -> Error | None:
    """Rule 4. An entry below feature level 3 has no keys, so this node evaluates its functional indexes."""
    writes = table.rows
    if store.functional_indexes and (history.claims.are_required or table.keys is not None):
        return history.claims.violation(
            store, writes, table.keys, None if table.staged is None else table.staged.claims
        )
    check = constraints.newest_violation if history.rules is None else history.rules.violation
    violation = check(store, writes, store.checked_indexes)
    # The origin of DDL has checked neither the newest rows nor the deferred constraints.
    if violation is None or not store.functional_indexes or (has_ddl and (store.count() or store.deferrable_keys)):
        return violation
    accepted = [
        index
        for index in store.functional_indexes
        if constraints.newest_violation(store, writes, (index,))
        and accepted_by_origin(index, writes, snapshot_position)
    ]
    return check(store, writes, [index for index in store.checked_indexes if index not in accepted])


def proven_changes(
    database: CertifiedTables, position: int, write_set: WriteSet, code: SchemaCode
) -> list[tuple[StoredTable, Mapping[Key, Row | None]]] | None:
    """Return the changes if the tables' fast checks show that `certify` accepts them. Otherwise it must decide."""
    if write_set.read_set or not position - WINDOW <= write_set.snapshot_position < position:
        return None
    if write_set.snapshot_position < database.certification.summary.closed_at:
        return None
    changes = []
    for table in write_set.tables:
        store = database.tables_by_id.get(table.table_id)
        if store is None or store.shape != table.shape or store.kind is not REPLICATED or len(table.rows) >= BULK:
            return None
        if table.staged is not None or _lost_against(store, table.rows, write_set.snapshot_position) is not None:
            return None
        for index in store.checked_indexes:
            if index.is_computed and (index.is_functional or database.certification.rules is not None):
                return None
        changes.append((store, table.rows))
    return changes if code.passes_fast_checks(changes) else None


def _lost_against(store: StoredTable, writes: Mapping[Key, Row | None], position: int) -> ConflictError | None:
    """Rule 1, and rule 3 for a table that has kept its shape."""
    touched = store.touched
    if (REWRITTEN in touched and touched[REWRITTEN][0] > position) or (
        REDEFINED in touched and touched[REDEFINED][0] > position
    ):
        return constraints.missing_table_conflict(store.name)
    if len(writes) >= BULK and max(map(_first, filter(None, map(touched.get, writes))), default=0) <= position:
        return None
    for key in writes:
        mark = touched.get(key)
        if mark is not None and mark[0] > position:
            return constraints.write_conflict(store, key, mark[1])
    return None


def resolve(database: CertifiedTables, write_set: WriteSet) -> list[tuple[StoredTable, Mapping[Key, Row | None]]]:
    """The changes of a certified write set, with their tables."""
    return [(database.tables_by_id[table.table_id], table.rows) for table in write_set.tables]


def too_old(position: int, snapshot_position: int) -> ConflictError:
    """The error for a snapshot outside the history."""
    return ConflictError(
        f"snapshot too old: it was taken at log position {snapshot_position} and committed at {position}, "
        f"more than {WINDOW} later",
        sqlstate=SNAPSHOT_TOO_OLD,
        hint="Run the transaction again, and keep it shorter.",
    )
