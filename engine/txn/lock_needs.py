"""Derives the row locks of a statement from what it wrote, selected or failed on.

A statement runs first and locks afterwards. Once it has its locks, `LockNeeds.conflict` tells whether a commit since
the snapshot has changed what they protect. The statement is then undone and runs again.

| Event | Lock |
|---|---|
| An update that keeps all unique columns | UPDATED on the row |
| An insert, a deletion or another update | REPLACED on the row |
| A new unique value | EXCLUSIVE on the value |
| A new value under an exclusion constraint | EXCLUSIVE on the value, and so on all that conflict with it |
| A new reference | KEY_SHARE on the referenced row |
| A unique value that a row has already, or a value that a row excludes | PROBE on that row |
| A row that still references a removed value | KEY_SHARE on that row |
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.index import OUTSIDE
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_key_checks import left_behind
from exdbsql.engine.txn.foreign_keys import Reference, Value
from exdbsql.engine.txn.waivers import is_enforced
from exdbsql.schema.base.lock_modes import EXCLUSION, EXCLUSIVE, KEY_SHARE, NO_KEY_UPDATE, PROBE, REPLACED, UPDATED
from exdbsql.schema.errors import ConflictError, Error, IntegrityError

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

Space = tuple[Any, ...]

Need = tuple[tuple[Space, Key], int]
"""One lock, as generated code requests it: a space and a key, and a mode."""

Needs = dict[tuple[Space, int], dict[Key, None]]
"""Keys in order, by space and mode."""

_GROUPS: Final = "exclusion groups"


class Rerun(BaseException):
    """Leaves the routines of a statement that must run again, past their exception handlers.

    Attributes:
        stale: what has changed since the snapshot.
        needs: those of the statement, or None for the outermost one.
    """

    def __init__(self, stale: Error, needs: "LockNeeds | None" = None) -> None:
        self.stale, self.needs = stale, needs


def rows_of(store: TableStore) -> Space:
    """The lock space of a table's rows."""
    return ("row", store.definition.id)


def unique_values_of(store: TableStore) -> Space:
    """The lock space of a table's unique values. A key is an index name and a value."""
    return ("unique", store.definition.id)


def excluded_values_of(index: ExclusionIndex) -> Space:
    """The lock space of an exclusion constraint. Its name changes with the types of its keys, which are compared."""
    store, parts = index.store, tuple(part.expression or part.name for part in index.definition)
    return (EXCLUSION, store.definition.id, index.exclusion.operators, index.name, store.shape, parts)


def exclusion_needs(index: ExclusionIndex) -> Callable[[Any], tuple[Need, ...]]:
    """A function that gives the locks of a new value, for a short form.

    Thin locks conflict only if their keys are equal. A thin lock on the value's group therefore comes first, and makes
    the lock table decide between two writers of one group.
    """
    space, place_of = excluded_values_of(index), index.comparison.place
    groups = (_GROUPS, *space[1:])

    def needs(value: Any) -> tuple[Need, ...]:
        place = None if value is OUTSIDE else place_of(value)
        return () if place is None else (((groups, place[0]), PROBE), ((space, value), EXCLUSIVE))

    return needs


def key_columns(store: TableStore) -> list[int]:
    """The positions of the columns that a foreign key could reference."""
    columns = set() if store.primary is None else set(store.primary.positions)
    for index in store.unique_indexes:
        if not index.is_computed:
            columns.update(index.positions)
    return sorted(columns)


class LockNeeds:
    """The locks that one attempt of a statement, or a commit, needs.

    Attributes:
        keys: the locks.
        deferred: the values of deferred unique constraints. A statement locks them only if they are free.
        selected: the rows of locking clauses.
        has_claims: whether NOWAIT or SKIP LOCKED has already taken some of the locks.
        skipped: set if SKIP LOCKED omitted a row only because it has changed since the snapshot.
        length: the length of the undo log up to which written rows have been added.
        earlier: the position of the locks of earlier attempts, until they are released.
        attempt: the number of the attempt.
        has_locked: whether the attempt has taken some of its locks.
        start: the length of the undo log before the statement.
        has_routines: whether the statement has called a routine.
    """

    start = length = attempt = 0
    earlier: int | None = None
    has_routines = has_locked = False

    def __init__(self, transaction: "Transaction") -> None:
        self.keys: Needs = {}
        self.deferred: Needs = {}
        self.selected: list[tuple[TableStore, Collection[Key], int]] = []
        self.has_claims = False
        self.skipped: Error | None = None
        self._transaction = transaction
        self._removed: list[tuple[Reference, dict[Value, bool]]] = []
        self._missing: tuple[Reference, Value] | None = None

    def add(self, store: TableStore, keys: Iterable[Key], mode: int) -> None:
        """Add row locks."""
        if self._transaction.is_shared(store):
            self.keys.setdefault((rows_of(store), mode), {}).update(dict.fromkeys(keys))

    def forget(self) -> None:
        """Drop the locks that have been taken and verified."""
        self.keys, self._removed, self.has_locked = {}, [], True

    def add_writes(self, store: TableStore, keys: Collection[Key]) -> None:
        """Add the locks of written rows, and of their unique values and immediate references."""
        changes = self._changes(store, keys)
        columns, updated, replaced = key_columns(store), [], []
        for key, old, row in changes:
            if old is None:
                if store.key_of is not None:  # nobody else knows a new row id
                    replaced.append(key)
            elif row is None or any(old[at] is not row[at] and old[at] != row[at] for at in columns):
                replaced.append(key)
            else:
                updated.append(key)
        for written, mode in ((updated, UPDATED), (replaced, REPLACED)):
            if written:
                self.add(store, written, mode)
        if store.unique_indexes and self._transaction.is_shared(store):
            self._add_unique_values(store, changes)
        for index in store.exclusions:
            is_deferred = self._transaction.deferral.is_deferred(index.key)
            self._add_excluded_values(index, changes, self.deferred if is_deferred else self.keys)
        self._add_references(store, changes, deferred=False)

    def add_deferred(self, store: TableStore, keys: Collection[Key]) -> None:
        """Add the locks of the checks that were deferred until now."""
        changes = self._changes(store, keys)
        if store.deferrable_keys and self._transaction.is_shared(store):
            self._add_unique_values(store, changes)
            values = self.deferred.get(group := (unique_values_of(store), EXCLUSIVE), {})
            self.keys.setdefault(group, {}).update(values)
            found = (store.lookup(store.indexes[name], (value,)) for name, value in values)
            others = [key for holders in found for key in holders if key not in keys]
            for index in store.exclusions:
                if self._transaction.deferral.is_deferred(index.key):
                    new = self._add_excluded_values(index, changes, self.keys)
                    others += [key for value in new for _, key in index.conflicting(value) if key not in keys]
            if others:
                self.add(store, others, PROBE)
        self._add_references(store, changes, deferred=True)

    def _changes(self, store: TableStore, keys: Collection[Key]) -> list[tuple[Key, Row | None, Row | None]]:
        """Each key with its committed row and its new row."""
        snapshot, writes = self._transaction.snapshot, self._transaction.by_table[store].writes
        rows = store.get_many(keys, snapshot)
        return [(key, old, writes[key]) for key, old in zip(keys, rows, strict=True) if key in writes]

    def _add_unique_values(self, store: TableStore, changes: list[tuple[Key, Row | None, Row | None]]) -> None:
        deferred = self._transaction.deferral.deferred_of(store)
        for index in store.unique_indexes:
            read, needs = index.value_of, self.deferred if index.name in deferred else self.keys
            values = (
                read(row) for _, old, row in changes if row is not None and (old is None or read(old) != read(row))
            )
            if new := {(index.name, value): None for value in values if not index.is_null(value)}:
                needs.setdefault((unique_values_of(store), EXCLUSIVE), {}).update(new)

    def _add_excluded_values(
        self, index: ExclusionIndex, changes: list[tuple[Key, Row | None, Row | None]], needs: Needs
    ) -> Collection[Any]:
        read = index.value_of
        values = (read(row) for _, old, row in changes if row is not None and (old is None or read(old) != read(row)))
        new = {value: None for value in values if not index.is_null(value)}
        if new and self._transaction.is_shared(index.store):
            needs.setdefault((excluded_values_of(index), EXCLUSIVE), {}).update(new)
        return new

    def _add_references(
        self, store: TableStore, changes: list[tuple[Key, Row | None, Row | None]], *, deferred: bool
    ) -> None:
        transaction = self._transaction
        if not is_enforced(transaction, store):
            return
        links, is_deferred = transaction.links, transaction.deferral.is_deferred
        for reference in links.outgoing.get(store, ()):
            if is_deferred(reference.key) is deferred:
                read = reference.child_value
                new = {read(row): None for _, old, row in changes if row and (old is None or read(old) != read(row))}
                keys = [reference.parent_key_seen(transaction, value) for value in new if not reference.is_null(value)]
                if keys:
                    self.add(reference.parent, (key for key in keys if key is not None), KEY_SHARE)
        for reference in links.incoming.get(store, ()):
            read = reference.parent_value
            gone = {read(old): not row for _, old, row in changes if old and (row is None or read(old) != read(row))}
            gone = {value: is_deleted for value, is_deleted in gone.items() if not reference.is_null(value)}
            if gone and not deferred:
                self._removed.append((reference, gone))
            elif gone and is_deferred(reference.key):
                self.add(reference.child, (key for _, key, _ in reference.children_seen(transaction, gone)), KEY_SHARE)

    def add_attempted(self, written: Mapping[TableStore, Collection[Key]]) -> None:
        """Add the existing rows that a failing statement had changed. Their new versions may not cause the error."""
        for store, keys in written.items():
            if existing := [key for key in keys if store.newest(key) is not None]:
                self.add(store, existing, NO_KEY_UPDATE)

    def add_violation(self, error: IntegrityError) -> None:
        """Add the rows that cause a violation. Call it after the statement has been undone."""
        transaction = self._transaction
        store = transaction.definitions.tables.get(error.table or "")
        if error._subject is None or store is None:
            return
        (state, value), error._subject = error._subject, None
        if state == "taken":
            index = store.indexes.get(error.constraint or "")
            self.add(
                store, [value] if index is None else [key for key, _ in transaction.seek_items(index, value)], PROBE
            )
            return
        for reference in transaction.links.outgoing.get(store, ()):
            if reference.key.name == error.constraint and state == "referenced":
                children = reference.children_seen(transaction, {value: None})
                self.add(store, (key for _, key, _ in children), KEY_SHARE)
            elif reference.key.name == error.constraint:
                self.add(reference.parent, (), PROBE)  # the grant brings this node up to date
                self._missing = reference, value

    def conflict(self) -> Error | None:
        """The error for a change since the snapshot that the locks would have prevented, or None."""
        transaction = self._transaction
        database, snapshot = transaction._database, transaction.snapshot
        for (space, mode), keys in self.keys.items():
            store = database.tables_by_id.get(space[1])
            if store is not None and store.changed_at > snapshot:
                if space[0] == "row":
                    found = changed_row(store, keys, mode, snapshot)
                elif space[0] == "unique":
                    found = _taken_value(store, keys, snapshot)
                else:
                    found = _excluded_value(store, space, keys, snapshot)
                if found is not None:
                    return found
        if self._missing is not None:
            reference, value = self._missing
            if reference.parent.changed_at > snapshot and reference.parent_keys(value):
                return reference.missing_parent(value)
        for reference, gone in self._removed:
            if reference.child.changed_at > snapshot:
                with database.commit_lock:
                    children = reference.newest_children(gone)
                for value, key in children:
                    if reference.child.changed_since(key, snapshot):
                        return left_behind(reference, value, deleted=gone[value])
        return None


def grouped(needs: Iterable[Need]) -> Needs:
    """The locks of a short form, as a lock table takes them."""
    keys: Needs = {}
    for (space, key), mode in needs:
        if space[0] != _GROUPS:
            keys.setdefault((space, mode), {})[key] = None
    return keys


def are_unchanged(transaction: "Transaction", needs: list[Need], children: Iterable[TableStore]) -> bool:
    """Whether no commit since the snapshot has changed what the locks of a short form protect, or one of the tables."""
    snapshot, tables, has_others = transaction.snapshot, transaction._database.tables_by_id, False
    for child in children:
        if child.changed_at > snapshot:
            return False
    for (space, key), mode in needs:
        store = tables.get(space[1])
        if store is not None and store.changed_at > snapshot:
            if not mode & (UPDATED | REPLACED):
                has_others = True
            elif store.changed_since(key, snapshot):
                return False
    if not has_others:
        return True
    locks = LockNeeds(transaction)
    locks.keys = grouped(needs)
    return locks.conflict() is None


def changed_row(
    store: TableStore, keys: Iterable[Key], mode: int, snapshot: int
) -> ConflictError | IntegrityError | None:
    """The error for the first row that has changed since the snapshot. KEY_SHARE and PROBE protect only its keys."""
    for key in keys:
        if store.changed_since(key, snapshot):
            row = store.newest(key)
            old = store.get(key, snapshot)
            if old is None and row is not None and store.primary is not None:
                return constraints.unique_violation(store, store.primary, key)
            if old is None or row is None or not mode & (KEY_SHARE | PROBE):
                return constraints.write_conflict(store, key, None)
            indexes = (*store.unique_indexes, *store.exclusions) if mode == PROBE else store.unique_indexes
            if any(index.value_of(old) != index.value_of(row) for index in indexes):
                return constraints.write_conflict(store, key, None)
    return None


def _excluded_value(store: TableStore, space: Space, values: Iterable[Any], snapshot: int) -> IntegrityError | None:
    for index in store.exclusions:
        for value in values if excluded_values_of(index) == space else ():
            for other, key in index.conflicting(value):
                if store.changed_since(key, snapshot):
                    return constraints.exclusion_violation(index, value, other)
    return None


def _taken_value(store: TableStore, values: Iterable[tuple[str, Any]], snapshot: int) -> IntegrityError | None:
    for name, value in values:
        index = store.indexes.get(name)
        if index is not None and store.changed_keys(snapshot, store.lookup(index, (value,))):
            return constraints.unique_violation(store, index, value)
    return None
