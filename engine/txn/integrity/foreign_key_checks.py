"""Foreign key checks at commit and certification (R1, R2).

After a transaction's snapshot, another one may remove a referenced row or add a referencing row. Two rules are
therefore checked under the commit lock, against the newest rows plus the commit's changes:

1. Every written row references an existing row. An unchanged reference is left to rule 2. This includes a row
   whose primary key changed.
2. No row references a value that the commit removes. If the referential action would have removed that row, the row is
   newer than the snapshot, and the error is a retryable ConflictError. Otherwise it is an IntegrityError, as in a
   serial execution.

Both rules ignore the values that the transaction has waived (:mod:`exdbsql.engine.txn.waivers`).

Certification reads only the entry and replicated rows, so all nodes agree. A prepared commit reserves the LOCAL and
DISTRIBUTED rows that it references (`rely`).
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache
from itertools import islice
from typing import Final

from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.foreign_keys import NO_WAIVERS, ForeignKeyGraph, Reference, Value, Waivers
from exdbsql.schema.changes.relabelling import former_keys
from exdbsql.schema.errors import ConflictError, IntegrityError
from exdbsql.schema.model.objects.table import ReferentialAction
from exdbsql.schema.versioning.overrides import overridable

Changes = Sequence[tuple[StoredTable, Mapping[Key, Row | None]]]
Written = Mapping[int, Mapping[Key, Row | None]]
"""The writes of a commit by table id."""

_BATCH_VALUES: Final = 16_384


def reference_violation(
    links: ForeignKeyGraph,
    changes: Changes,
    snapshot: int | None = None,
    waivers: Waivers = NO_WAIVERS,
    *,
    runs_again: bool = True,
) -> IntegrityError | ConflictError | None:
    """The first foreign key that `changes` would break among the newest rows, or None.

    Args:
        links: the foreign keys between the tables.
        changes: new rows by table.
        snapshot: the version that the transaction read, where it is known: what has not changed since was checked then,
            if the constraint cannot be deferred.
        waivers: the values to ignore.
        runs_again: the changes are those of a transaction, whose actions would see more at another try. Rows that
            another node has shipped are what they are. See also `Transaction.defers_key_change`.
    """
    if not links:
        return None
    written = dict(changes)
    for reference in references_of(links, written):
        newest = max(reference.child.changed_at, reference.parent.changed_at)
        if snapshot is not None and newest <= snapshot and not reference.key.deferrable and reference.tree is None:
            continue
        violation = _violation_of(reference, written, waivers.get(reference.name, ()), runs_again)
        if violation is not None:
            return violation
    return None


def references_of(links: ForeignKeyGraph, stores: Iterable[StoredTable]) -> Collection[Reference]:
    """The foreign keys from and to some tables, in the order of their checks."""
    return dict.fromkeys(
        one for store in stores for one in (*links.outgoing.get(store, ()), *links.incoming.get(store, ()))
    )


def links_to_recheck(
    links: ForeignKeyGraph,
    written: Sequence[StoredTable],
    before: Mapping[int, StoredTable],
    has_changed: Callable[[StoredTable], bool],
) -> ForeignKeyGraph:
    """The foreign keys that the commit of a transaction with DDL checks again.

    Such a transaction may write rows that are older than a NOT VALID key. Its statements have checked the other rows.
    The key is therefore left out if the transaction added it, or if no concurrent commit changed its tables.
    A deferrable key stays, because the commit may be its only check.

    Args:
        links: the foreign keys after the DDL.
        written: the tables that the transaction has written to.
        before: the tables before the DDL, by id.
        has_changed: whether one of those tables was changed after the transaction's snapshot.
    """

    def is_needed(reference: Reference) -> bool:
        if reference.key.is_valid or reference.key.deferrable:
            return True
        child, parent = (
            before.get(reference.child.definition.id),
            before.get((reference.whole or reference).parent.definition.id),
        )
        if child is None or parent is None:
            return False
        existed = any(key.parent == parent.name for key in child.definition.foreign_keys)  # under any name
        return existed and (has_changed(child) or has_changed(parent) or reference.tree is not None)

    return ForeignKeyGraph(
        {store: tuple(filter(is_needed, links.outgoing.get(store, ()))) for store in written},
        {store: tuple(filter(is_needed, links.incoming.get(store, ()))) for store in written},
    )


def subject_of(reference: Reference) -> tuple[object, ...]:
    """Identify the check of rule 1, for `SpilledWrites.is_prevalidated`."""
    return reference.name, reference.uses_casts(), *(store.name for store in reference.parent_stores)


def removal_of(reference: Reference) -> tuple[object, ...]:
    """Like `subject_of`, for rule 2."""
    return "removal", reference.parent.name, *subject_of(reference)


def written_parents(reference: Reference, parents: Writes, values: Iterable[Value]) -> Writes:
    """Return at least those of the writes `parents` that replace a row with one of the values."""
    keys = (key for value in values if not reference.is_null(value) for key in reference.parent_keys(value))
    return {key: parents[key] for key in keys if key in parents}


def _violation_of(
    reference: Reference, written: Mapping[StoredTable, Writes], waived: Collection[Value], runs_again: bool
) -> IntegrityError | ConflictError | None:
    """Each rule begins with the rows at which a preparation has failed."""
    children, parents = written.get(reference.child, {}), written.get(reference.parent, {})
    is_made, is_large = made_values(reference, written.get, waived), SpilledWrites in (type(children), type(parents))
    if reference.whole is None and not (is_large and is_prevalidated(subject_of(reference), children)):
        for rejected in _rejected(subject_of(reference), children) if is_large else ():
            for value in new_orphans(reference, rejected, written, is_made, counts=False):
                return reference.missing_parent(value)
        for batch in batches_of(children):
            for value in new_orphans(reference, batch, written, is_made):
                return reference.missing_parent(value)
    if parents and not (is_large and is_prevalidated(removal_of(reference), parents, children)):
        for value, deleted in _still_referenced(reference, parents, children, is_made):
            return left_behind(reference, value, deleted=deleted) if runs_again else reference.remaining_child(value)
    return None


def is_prevalidated(subject: object, *holders: Writes) -> bool:
    """Whether any of these writes is spilled and has a prevalidation."""
    return any(type(one) is SpilledWrites and one.is_prevalidated(subject) for one in holders)


def _rejected(subject: object, *holders: Writes) -> list[Writes]:
    return [one.rejected.pop(subject, {}) for one in holders if type(one) is SpilledWrites]


def _still_referenced(
    reference: Reference, parents: Writes, children: Writes, is_made: Callable[[Value], bool]
) -> Iterator[tuple[Value, bool]]:
    """Yield the items of `_gone` that break rule 2. They have the order of the entry, which is the same on all nodes."""
    for rejected in _rejected(removal_of(reference), parents, children):
        rows = filter(None, (reference.child.newest(key) for key in rejected if key not in children))
        kept = dict.fromkeys(map(reference.child_value, rows))
        gone = _gone(reference, written_parents(reference, parents, kept), is_made)
        yield from (item for item in gone.items() if item[0] in kept)
    for batch in batches_of(parents) if reference.parent.count() else ():
        if gone := _gone(reference, batch, is_made):
            left = {
                value
                for value, key in reference.newest_children(gone)
                if key not in children or (reference.padded and _keeps_padding(reference, children[key], value))
            }
            yield from (item for item in gone.items() if item[0] in left)


def _keeps_padding(reference: Reference, row: Row | None, value: Value) -> bool:
    """Whether a written row still depends on a padded text, which rule 1 does not see (`Reference.normalized`)."""
    return row is not None and value != reference.normalized(value) == reference.child_value(row)


def made_values(
    reference: Reference, writes_to: Callable[[StoredTable], Writes | None], waived: Collection[Value]
) -> Callable[[Value], bool]:
    """Return a test whether a value is waived, or a written row has it."""
    if reference.tree is None:
        return _made_in(reference, writes_to(reference.parent) or {}, waived)
    test_of = cache(lambda leaf: _made_in(leaf, writes_to(leaf.parent) or {}, ()))
    return lambda value: value in waived or test_of(reference.for_value(value))(value)


def has_twin(reference: Reference, parents: Writes, value: Value) -> bool:
    """Whether a row keeps a value although `parents` remove it from another. A reserved row may lose it too."""
    reserved = reference.parent.reserved
    return any(key not in parents and not reserved.key_taken(key, None) for key in reference.parent_keys(value))


def _made_in(reference: Reference, parents: Writes, waived: Collection[Value]) -> Callable[[Value], bool]:
    is_written = _written_in(reference, parents, waived)
    if parents and reference.parents.index.may_have_conflicts:
        return lambda value: is_written(value) or has_twin(reference, parents, value)
    return is_written


def _written_in(reference: Reference, parents: Writes, waived: Collection[Value]) -> Callable[[Value], bool]:
    if type(parents) is SpilledWrites:
        lookup = reference.parents
        return lambda value: value in waived or bool(parents.keys_with(lookup.index, lookup.value(value), 1))
    return {*waived, *(reference.parent_value(row) for row in parents.values() if row is not None)}.__contains__


def new_orphans(
    reference: Reference,
    batch: Writes,
    written: Mapping[StoredTable, Writes],
    is_made: Callable[[Value], bool],
    counts: bool = True,
) -> Iterator[Value]:
    """Yield the values of a batch of children that break rule 1. Orphans may exist, but their number must not grow.

    Unless it `counts`, which reads all writes, each new orphan is taken to add to that number.
    """
    read, children, is_gone = reference.child_value, written.get(reference.child, {}), {}
    for value in dict.fromkeys(map(read, filter(None, batch.values()))):
        if not (reference.is_null(value) or is_made(value)):
            keys, parents = reference.parent_keys(value), written.get(reference.for_value(value).parent, ())
            if all(key in parents for key in keys):
                is_gone[value] = bool(keys)
    added: Counter[Value] | None = None
    for key, row in batch.items() if is_gone else ():
        if row is None or (value := read(row)) not in is_gone:
            continue
        if is_gone[value]:
            yield value
        elif (before := reference.child.newest(key)) is None or read(before) != value:
            if added is None and not (counts and _may_be_referenced(reference, value)):
                yield value
                continue
            if added is None:
                added = Counter(filter(is_gone.__contains__, map(read, filter(None, children.values()))))
                former = filter(None, map(reference.child.newest, children))
                added.subtract(filter(is_gone.__contains__, map(read, former)))
            if added[value] > 0:
                yield value


def _may_be_referenced(reference: Reference, value: Value) -> bool:
    """Return False if it is quick to tell that no committed row references a value."""
    return bool(reference.child.count() if reference.children is None else reference.newest_children({value: None}))


def _gone(reference: Reference, parents: Writes, is_made: Callable[[Value], bool]) -> dict[Value, bool]:
    """Values that the commit takes away -> whether the row was deleted rather than changed."""
    gone: dict[Value, bool] = {}
    for key, row in parents.items():
        before = reference.parent.newest(key)
        if before is None:
            continue
        value = reference.parent_value(before)
        if not reference.is_null(value) and not is_made(value):
            gone[value] = row is None
    if reference.cast is not None:
        return {value: deleted for value, deleted in gone.items() if not is_made(reference.normalized(value))}
    return gone


def left_behind(reference: Reference, value: Value, *, deleted: bool) -> IntegrityError | ConflictError:
    """The error for a row that is newer than the snapshot and references a value that the transaction removes."""
    action = reference.key.on_delete if deleted else reference.key.on_update
    if action in (ReferentialAction.NO_ACTION, ReferentialAction.RESTRICT):
        return reference.remaining_child(value)
    return reference.new_child(value)


def relied_on(
    links: ForeignKeyGraph, changes: Iterable[tuple[StoredTable, Mapping[Key, Row | None]]]
) -> Iterator[tuple[StoredTable, Key]]:
    """Yield the unchanged rows that `changes` reference, which must be reserved until the outcome. They may repeat."""
    written = dict(changes)
    for store, writes in written.items():
        for reference in links.outgoing.get(store, ()):
            for batch in batches_of(writes):
                for value in dict.fromkeys(map(reference.child_value, filter(None, batch.values()))):
                    if not reference.is_null(value):
                        own = written.get(parent := reference.for_value(value).parent, ())
                        yield from ((parent, key) for key in reference.parent_keys(value) if key not in own)


def with_rewritten_orphans(
    waivers: Waivers,
    links: ForeignKeyGraph,
    rebuilt: Mapping[StoredTable, tuple[StoredTable, object]],
    written: Written,
) -> Waivers:
    """Also waive the orphans that a commit overwrites in tables that it rebuilds, because those lack the old rows."""
    found = dict(waivers)
    for store, (anew, _) in rebuilt.items():
        for reference in links.outgoing.get(store, ()):
            writes = written.get(store.definition.id, {})
            if is_prevalidated(subject_of(reference), writes):
                continue
            keys = former_keys(store.definition, anew.definition, writes)
            if reference.key.is_valid and (values := orphaned_values(reference, keys)):
                found[reference.name] = values.union(found.get(reference.name, ()))
    return found


def orphaned_values(reference: Reference, keys: Iterable[Key]) -> set[Value]:
    """The values that these newest rows reference and no row has."""
    values = _mostly_distinct(map(reference.child_value, filter(None, map(reference.child.newest, keys))))
    return {value for value in values if not (reference.is_null(value) or reference.parent_keys(value))}


@overridable
def validate_rows(reference: Reference, written: Written) -> IntegrityError | None:
    """Return the first violation of a foreign key by the rows that a commit with DDL leaves alone, or None."""
    return violation_except(reference, written, ())


def violation_except(
    reference: Reference, written: Written, tolerated: Collection[Value], among: Writes | None = None
) -> IntegrityError | None:
    """Like `validate_rows`, but ignores some values. It may look only `among` some committed children."""
    children = written.get(reference.child.definition.id, {})
    is_added = made_values(reference, lambda store: written.get(store.definition.id), ())
    rows = reference.child.rows_at() if among is None else among
    kept = (row for key, row in rows.items() if row and key not in children)
    for value in _mostly_distinct(map(reference.child_value, kept)):
        if value in tolerated:
            continue
        if reference.is_null(value):
            try:
                reference.check_match(value)
            except IntegrityError as error:
                return error
        elif not (reference.parent_keys(value) or is_added(value)):
            return reference.missing_parent(value)
    return None


def _mostly_distinct(values: Iterator[Value]) -> Iterator[Value]:
    """Omit the repetitions within each batch."""
    while batch := dict.fromkeys(islice(values, _BATCH_VALUES)):
        yield from batch
