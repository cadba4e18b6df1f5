"""Checks spilled writes ahead of their commit, so that the commit only examines what others have changed since.

A *prevalidation* says that one check of the commit passes. It makes the check in batches, and then follows the changes
of the tables that the check reads. Any change that could matter voids it, and the commit then makes the whole check.
Only the commit reports errors, so a prevalidation changes no outcome (R2). On the origin, the commit begins with the
batch that has failed here, so a failing commit is short too.
"""

from collections.abc import Callable, Container, Hashable, Iterable, Mapping
from contextlib import closing
from functools import partial
from itertools import islice, repeat
from typing import Final, NamedTuple

from exdbsql.engine.builds.builder import OnlineBuilder
from exdbsql.engine.bulk.validation import KEYS_PER_STEP, Batches, Validation, all_rows, in_steps, short_batches
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.reservations import Reservations, SpilledReservations
from exdbsql.engine.mvcc.dots.row_states import RowStates
from exdbsql.engine.mvcc.spill.spilled_writes import Follower, SpilledWrites
from exdbsql.engine.mvcc.staged_batch import batch_in_memory
from exdbsql.engine.mvcc.tables.commit_dots import edits_of
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import (
    Written,
    made_values,
    new_orphans,
    subject_of,
    violation_except,
)
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference, Waivers
from exdbsql.engine.txn.integrity.removals import Removal
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.threads.decimal_context import in_own_context
from exdbsql.schema.threads.steps import Steps

_LOOKUPS_PER_STEP: Final = 128
_SEARCHES_PER_STEP: Final = 16
"""A row under an exclusion constraint takes many range reads."""

Tolerates = Callable[[SpilledWrites, StoredTable, Writes], bool]
"""Given the writes, a table and the former rows of its changed keys: whether a check still passes."""


class Known(NamedTuple):
    """What a node knows of a commit besides its writes.

    Attributes:
        waivers: see `Waivers`.
        version: the tables that its DDL replaces have been copied up to this version.
        tables: by id, the committed tables of that version, each with its `rules_of`, or None if its copy is outdated.
        snapshot: that of the transaction, on its origin.
        passed_at: the version against which its statements have checked all constraints, or -1.
        reserves: whether its node-local writes will wait for an outcome.
        reindexed: the committed tables that get an index from its DDL. That has been built up to `version`.
    """

    waivers: Waivers
    version: int
    tables: Mapping[int, tuple[StoredTable, object]]
    snapshot: int | None = None
    passed_at: int = -1
    reserves: bool = False
    reindexed: Container[StoredTable] = ()


def rules_of(table: StoredTable) -> object:
    """Return a value that changes with any DDL that can affect a check of the table's rows, or the name of a check."""
    return table.is_obsolete, table.definition, [(index.name, index) for index in table.checked_indexes]


class Check(NamedTuple):
    """One check of some writes, which reads `tables`. It is known to pass for the version `passed_at`.

    `accepts` gets each of the `batches` under the commit lock. `evidence` runs without the lock, and selects the rows
    of a rejected batch that the commit examines.
    """

    subject: Hashable
    tables: Iterable[StoredTable]
    batches: Batches
    accepts: Callable[[Writes], bool]
    tolerates: Tolerates
    passed_at: int = -1
    evidence: Callable[[Writes], Writes] = dict


class Prevalidation:
    """Follows the tables of a check. The constructor and `holds` need the commit lock.

    A table that the commit's DDL replaces or indexes must not change at all after `Known.version`. The check may read
    the copy or the new index, which lack the later changes. Nor may other DDL change one of the tables after that
    version, because the check was chosen and named then.
    """

    def __init__(self, check: Check, known: Known) -> None:
        committed = {one: known.tables[one.definition.id] for one in check.tables if one.definition.id in known.tables}
        self._rules = dict(committed.values())
        self._originals = [old for table, (old, _) in committed.items() if old is not table or old in known.reindexed]
        self._journals = {
            table: table.new_journal() for table in committed if table in self._rules and not table.is_obsolete
        }
        self._version, self._tolerates, self._is_void = known.version, check.tolerates, False

    def keys_behind(self) -> int:
        """Return the most keys of one table that `holds` has yet to examine."""
        return max([len(journal.former) for journal in self._journals.values()], default=0)

    def close(self) -> None:
        """Stop following the tables."""
        self._is_void, self._journals, self._originals, self._tolerates = True, {}, [], lambda *_: False
        self._rules = {}

    def holds(self, writes: SpilledWrites, most: int | None = None) -> bool:
        """Whether the check still passes, as far as the next `most` changed keys of each table show."""
        journals, originals, rules = self._journals, self._originals, self._rules  # `close` takes no lock
        is_valid = not self._is_void and all(rules_of(table) == then for table, then in rules.items())
        is_valid = is_valid and all(old.changed_at <= self._version for old in originals)
        self._is_void = True  # also after an error
        for table, journal in journals.items():
            former = {key: journal.former.pop(key) for key in list(islice(journal.former, most))}
            is_valid = is_valid and journal.follows(table.followed())
            is_valid = is_valid and (not former or self._tolerates(writes, table, former))
        self._is_void = not is_valid
        if not is_valid:
            self.close()
        return is_valid


@in_own_context
def prevalidate(
    database: EngineState,
    links: ForeignKeyGraph,
    written: Mapping[StoredTable, Writes],
    known: Known,
    removals: Iterable[Removal],
    builder: OnlineBuilder,
) -> Callable[[], bool]:
    """Check the spilled writes among `written`, and the `removals` of their DDL. Return `CommitValidation.catch_up`."""
    validation = CommitValidation(database, links, written, known, removals)
    with closing(validation.steps()) as steps:
        for _ in steps:
            builder.end_step(*validation.progress)
    return validation.catch_up


class CommitValidation(Validation):
    """Gives spilled writes their prevalidations. No lock is held between the steps.

    The writes hold each `Check.tolerates`, so that must refer neither to them nor to this object. The cycle would keep
    the journals of an abandoned commit.
    """

    def __init__(
        self,
        database: EngineState,
        links: ForeignKeyGraph,
        written: Mapping[StoredTable, Writes],
        known: Known,
        removals: Iterable[Removal],
    ) -> None:
        super().__init__(links, written)
        self._database, self._known, self._removals = database, known, removals
        self._spilled = {store: writes for store, writes in written.items() if type(writes) is SpilledWrites}
        self._followers: dict[Follower, SpilledWrites] = {
            batch: writes for writes in self._spilled.values() if (batch := batch_in_memory(writes))
        }
        self.progress = "", 0, 0

    def steps(self) -> Steps[None]:
        known = self._known
        for store, writes in self._spilled.items():
            if known.snapshot is not None and store.definition.id in known.tables:
                committed, _ = known.tables[store.definition.id]  # A copy has no row versions.
                yield from self._run(store, writes, _conflict_check(committed, writes, known.snapshot))
            if store.definition.has_row_states:
                yield from self._run(store, writes, _edits_check(store, writes))
        yield from super().steps()
        for removal in self._removals:
            yield from self._check_removal(removal)

    def catch_up(self) -> bool:
        """Examine the latest changes, so that the journals stay short. Return whether all results still hold."""
        hold = True
        for follower, writes in self._followers.items():
            for _ in range(1 + follower.keys_behind() // KEYS_PER_STEP):
                with self._database.commit_lock:
                    hold &= follower.holds(writes, KEYS_PER_STEP)
        return hold

    def _run(self, store: StoredTable | None, writes: SpilledWrites, check: Check) -> Steps[None]:
        with closing(check.batches):  # They may hold a snapshot.
            yield from self._reported(store, writes, self._examine(writes, check))

    def _reported(self, store: StoredTable | None, writes: Writes, steps: Steps[None]) -> Steps[None]:
        phase, done = "checking foreign keys" if store is None else f"checking rows of table {store.name}", 0
        for rows in steps:
            self.progress = phase, (done := done + rows), len(writes)
            yield rows

    def _examine(self, writes: SpilledWrites, check: Check) -> Steps[None]:
        """Give the writes a prevalidation, unless the check fails."""
        lock = self._database.commit_lock
        with lock:
            earlier = writes.prevalidations[check.subject] if writes.is_prevalidated(check.subject) else None
            self._followers[result := earlier or Prevalidation(check, self._known)] = writes
            has_passed = all(table.changed_at <= check.passed_at for table in check.tables) and check.passed_at >= 0
        for batch in () if earlier or has_passed else check.batches:
            with lock:  # The journals must start from the rows that `accepts` reads.
                if not result.holds(writes):
                    return
                is_accepted = check.accepts(batch)
            if not is_accepted:
                del self._followers[result]
                result.close()
                if self._known.snapshot is not None:  # the origin
                    writes.rejected[check.subject] = check.evidence(batch)
                return
            self.catch_up()
            yield len(batch)
        writes.prevalidations[check.subject] = result

    def _check_index(self, store: StoredTable, index: Index) -> Steps[None]:
        if (writes := self._spilled.get(store)) is not None:
            if index.unique or isinstance(index, ExclusionIndex):
                yield from self._reported(store, writes, writes.build_entries(index))
            yield from self._run(store, writes, _index_check(store, index, writes, self._known.passed_at))

    def _check_reference(self, removal: Removal) -> Steps[None]:
        one, children, written, known = removal.reference, removal.children, self.written, self._known
        if type(children) is SpilledWrites and one in self.links.outgoing.get(one.child, ()):
            side, batches = _Children(one, SpilledMap(children.spaces)), short_batches(children)
            accepts = partial(side.accepts, written, known.waivers)
            orphans = partial(side.orphans, written, known.waivers)
            check = Check(subject_of(one), _ends(one), batches, accepts, side.tolerates, known.passed_at, orphans)
            yield from self._run(one.child, children, check)
        if removal.parents and one in self.links.incoming.get(one.parent, ()):
            is_made = made_values(one, written.get, known.waivers.get(one.name, ()))
            yield from self._check_removal(removal._replace(is_made=is_made))

    def _check_removal(self, removal: Removal) -> Steps[None]:
        one, subject, is_spilled = removal.reference, removal.subject, type(removal.parents) is SpilledWrites
        if type(holder := removal.parents if is_spilled else removal.children) is not SpilledWrites:
            return
        if removal.needs_scan:
            check = _scan_check(subject, one, {store.definition.id: rows for store, rows in self.written.items()})
        else:
            bare = Removal(subject, one, removal.former, {} if is_spilled else removal.parents, {})
            passed_at = -1 if one.padded else self._known.passed_at
            check = Check(subject, _ends(one), self._candidates(removal), removal.accepts, bare.tolerates, passed_at)
        yield from self._run(None, holder, check)

    def _candidates(self, removal: Removal) -> Batches:
        """Yield batches that include the children of all removed values. `tolerates` sees those that come later."""
        database, reference, child = self._database, removal.reference, removal.reference.child
        has_index = removal.has_index and child not in self._known.reindexed
        # A snapshot shows neither a table of uncommitted DDL, nor the rows that an exchange is installing.
        is_visible = database.tables_by_id.get(child.definition.id) is child and child.distributed is None
        for values in map(removal.lost, batches_of(removal.parents) if removal.former.parent.count() else ()):
            yield {}  # Parents without children take steps too.
            if not values:
                continue
            if has_index and is_visible:
                reader = database.begin(read_only=True)
                try:
                    yield from in_steps(item[1:] for item in reference.children_seen(reader, values))
                finally:
                    reader.end()
            elif has_index and type(removal.children) is not SpilledWrites:  # There are few, unless the commit fails.
                with database.commit_lock:
                    found = {key: child.newest(key) for _, key in reference.newest_children(values)}
                yield found
            else:
                yield from all_rows(child)
                return

    def reserve(self) -> Steps[None]:
        reserved: dict[Reservations, SpilledReservations] = {}
        for store, writes in self._spilled.items():
            if self._known.reserves and store.kind is not REPLICATED:
                writes.prevalidations.pop(store.reserved, None)  # All tables must share `reserved`.
                writes.reserved = reserved
                yield from self._collect(store, writes, reserved)

    def _collect(
        self, store: StoredTable, writes: SpilledWrites, reserved: dict[Reservations, SpilledReservations]
    ) -> Steps[None]:
        """Add the unique values and the parents of the writes to `reserved`, which takes effect with the commit."""
        references = self.links.outgoing.get(store, ())
        sides = [_Children(one, SpilledMap(writes.spaces)) for one in references]
        tables = [store, *(parent for one in references for parent in one.parent_stores)]

        def accepts(batch: Writes) -> bool:
            claims, parents = self._needs_of(store, batch)
            reserved[store.reserved].values.update(zip(claims, repeat(None)))
            for parent, keys in parents.items():
                reserved[parent.reserved].relied.update((key, key) for key in keys)
            return all(side.accepts(self.written, self._known.waivers, batch) for side in sides)

        def tolerates(holder: SpilledWrites, table: StoredTable, former: Writes) -> bool:
            return all(side.tolerates(holder, table, former) for side in sides)

        if not any(table.exclusions for table in tables):
            for new in {table.reserved for table in tables} - reserved.keys():
                reserved[new] = SpilledReservations(writes.spaces)
            check = Check(store.reserved, tables, short_batches(writes), accepts, tolerates)
            yield from self._run(store, writes, check)


def _ends(reference: Reference) -> tuple[StoredTable, ...]:
    return reference.child, *reference.parent_stores


def _conflict_check(store: StoredTable, own: SpilledWrites, snapshot: int) -> Check:
    """No commit after `snapshot` has changed a written key."""
    return Check(
        snapshot,
        (store,),
        short_batches(own),
        lambda batch: not store.changed_keys(snapshot, batch),
        lambda writes, _, former: not writes.held(former),
        snapshot,
    )


def _edits_check(store: StoredTable, writes: SpilledWrites) -> Check:
    """`writes.edits` tells which columns each write changes.

    The prevalidation needs no journal, because a concurrent change of a written row fails the commit.
    """

    def batches() -> Batches:
        writes.edits = bytearray()
        yield from in_steps(iter(writes.items()), _LOOKUPS_PER_STEP)

    def accepts(batch: Writes) -> bool:
        writes.edits += edits_of(store, batch)
        return True

    return Check(RowStates, (), batches(), accepts, lambda *_: True)


def _index_check(store: StoredTable, index: Index, writes: SpilledWrites, passed_at: int) -> Check:
    def accepts(batch: Writes) -> bool:
        return constraints.newest_violation(store, writes, (index,), batch) is None

    version = store.changed_at
    is_distinct = version > passed_at and index.unique and not writes.entries(index).has_repeats()
    if is_distinct and not (store.count() or index.is_computed):
        passed_at = version
    size = _SEARCHES_PER_STEP if isinstance(index, ExclusionIndex) else _LOOKUPS_PER_STEP
    return Check(index.name, (store,), short_batches(writes, size), accepts, partial(_keeps_apart, index), passed_at)


def _keeps_apart(index: Index, writes: SpilledWrites, table: StoredTable, former: Writes) -> bool:
    values = map(index.value_of, filter(None, map(table.newest, former)))
    if isinstance(index, ExclusionIndex):
        return not any(any(writes.conflicting(index, value)) for value in values)
    return not (index.unique and any(not index.is_null(one) and writes.keys_with(index, one, 1) for one in values))


def _scan_check(subject: Hashable, reference: Reference, written: Written) -> Check:
    """`validate_rows` finds nothing."""

    def tolerates(parents: SpilledWrites, table: StoredTable, former: Writes) -> bool:
        newest = {key: table.newest(key) for key in former}
        if table not in reference.parent_stores:
            return violation_except(reference, {reference.parent.definition.id: parents}, (), newest) is None
        read = reference.to_leaf(table).parent_value  # The altered partition has no journal, and must not change.
        keeps_values = (not old or ((new := newest[key]) and read(new) == read(old)) for key, old in former.items())
        return table is not reference.child and all(keeps_values)

    def accepts(batch: Writes) -> bool:
        return violation_except(reference, written, (), batch) is None

    return Check(subject, _ends(reference), all_rows(reference.child), accepts, tolerates)


class _Children:
    """The writes to the referencing table of a foreign key. `referenced` receives their values."""

    def __init__(self, reference: Reference, referenced: SpilledMap) -> None:
        self._reference, self._referenced, self._knows_values = reference, referenced, False

    def accepts(self, written: Mapping[StoredTable, Writes], waivers: Waivers, batch: Writes) -> bool:
        values, self._knows_values = map(self._reference.child_value, filter(None, batch.values())), True
        self._referenced.update(dict.fromkeys(values).items())
        return not self.orphans(written, waivers, batch, counts=False)

    def orphans(
        self, written: Mapping[StoredTable, Writes], waivers: Waivers, batch: Writes, counts: bool = True
    ) -> Writes:
        reference = self._reference
        is_made = made_values(reference, written.get, waivers.get(reference.name, ()))
        for value in new_orphans(reference, batch, written, is_made, counts):
            return {key: row for key, row in batch.items() if row and reference.child_value(row) == value}
        return {}

    def tolerates(self, _: SpilledWrites, table: StoredTable, former: Writes) -> bool:
        reference = self._reference
        if table not in reference.parent_stores:
            return True
        read = (reference if table is reference.parent else reference.to_leaf(table)).parent_value
        pairs = ((old, table.newest(key)) for key, old in former.items())
        lost = (read(old) for old, new in pairs if old is not None and (new is None or read(new) != read(old)))
        is_exact = self._knows_values and reference.cast is None
        return not any(not is_exact or value in self._referenced for value in lost)
