"""Checks spilled writes ahead of their commit, so that the commit only examines what others have changed since.

A *proof* says that one check of the commit passes. It makes the check in batches, and then follows the changes of the
tables that the check reads. Any change that could matter voids it. Without a proof, the commit makes the whole check, so
only the commit reports errors, and a proof changes no outcome (R2). On the origin, that check begins with the batch
that has failed here, so a failing commit is short too.
"""

from collections.abc import Callable, Container, Generator, Hashable, Iterable, Iterator, Mapping
from contextlib import closing
from functools import partial
from itertools import groupby, islice, repeat
from operator import itemgetter
from typing import TYPE_CHECKING, Final, NamedTuple, cast
from weakref import proxy

from exdbsql.engine.builds.builder import Rehearsal
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.mvcc.base.reservations import SpilledReservations
from exdbsql.engine.mvcc.spill import spilled_writes
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import batch_in_memory
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_key_checks import cascade_of, relied_on, removed_values, subject_of, violation_of
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, Reference, Waivers
from exdbsql.schema.model.table import REPLICATED
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

_KEYS_PER_STEP: Final = 500

Tolerates = Callable[[SpilledWrites, StoredTable, Writes], bool]
"""Given the writes, a table and the former rows of its changed keys: whether a check still passes."""


class Known(NamedTuple):
    """What a node knows of a commit besides its writes.

    Attributes:
        waivers: see `Waivers`.
        version: the tables that its DDL replaces have been copied up to this version.
        tables: by id, the committed tables of that version, each with its `rules_of`, or None if it allows no proof.
        snapshot: that of the transaction, on its origin.
        passed_at: the version against which its statements have checked all constraints, or -1.
        reserves: whether its node-local writes will wait for an outcome.
        reindexed: the committed tables that get an index from its DDL. That has been built up to `version`.
        further: the checks that only its DDL needs, each with the writes that get its proof.
    """

    waivers: Waivers
    version: int
    tables: Mapping[int, tuple[StoredTable, object]]
    snapshot: int | None = None
    passed_at: int = -1
    reserves: bool = False
    reindexed: Container[StoredTable] = ()
    further: Iterable[tuple[SpilledWrites, "Check"]] = ()


def rules_of(table: StoredTable) -> object:
    """Return a value that changes with any DDL that can affect a check of the table's rows, or the name of a check."""
    return table.dropped, table.definition, [(index.name, index) for index in table.checked_indexes]


class Check(NamedTuple):
    """One check of some writes, which reads `tables`. It is known to pass for the version `passed_at`.

    If it `scans` a table on disk for each batch, `accepts` runs without the commit lock. It may fill `reserved`.
    It gets the batches of the writes, unless the check has other `batches`.
    """

    subject: Hashable
    tables: Iterable[StoredTable]
    accepts: Callable[[Writes], bool]
    tolerates: Tolerates
    passed_at: int = -1
    scans: bool = False
    reserved: Mapping[StoredTable, SpilledReservations] = {}
    batches: Iterable[Writes] | None = None


class Proof:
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
            table: table.new_journal() for table in committed if table in self._rules and not table.dropped
        }
        self._version, self._tolerates, self._is_void = known.version, check.tolerates, False
        self.reserved = check.reserved

    def keys_behind(self) -> int:
        """Return the most keys of one table that `holds` has yet to examine."""
        return max([len(journal.former) for journal in self._journals.values()], default=0)

    def close(self) -> None:
        """Stop following the tables."""
        self._is_void, self._journals, self._originals, self._tolerates = True, {}, [], lambda *_: False
        self.reserved, self._rules = {}, {}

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


class _Proofs:
    """The proofs of one commit."""

    def __init__(self, database: "EngineState", known: Known) -> None:
        self._database, self._known, self._is_origin = database, known, known.snapshot is not None
        self._proofs: dict[spilled_writes.Proof, SpilledWrites] = {}

    def follow(self, writes: SpilledWrites) -> None:
        """Let the batch of a table in memory catch up with the proofs."""
        if (batch := batch_in_memory(writes)) is not None:
            self._proofs[batch] = writes

    def prove(self, writes: SpilledWrites, check: Check) -> Steps[None]:
        """Give the writes a proof, unless the check fails. No lock is held between the steps."""
        lock = self._database.commit_lock
        with lock:
            is_proven = writes.is_proven(check.subject)
            proof = cast(Proof, writes.proofs[check.subject]) if is_proven else Proof(check, self._known)
            self._proofs[proof] = writes
            has_passed = all(table.changed_at <= check.passed_at for table in check.tables) and check.passed_at >= 0
        for batch in () if is_proven or has_passed else check.batches or writes.batches():
            with lock:  # The journals must start from the rows that `accepts` reads.
                if not proof.holds(writes):
                    return
                is_accepted = check.scans or check.accepts(batch)
            if not is_accepted or (check.scans and not check.accepts(batch)):
                del self._proofs[proof]
                proof.close()
                if self._is_origin:
                    writes.rejected[check.subject] = batch
                return
            self.catch_up()
            yield len(batch)
        writes.proofs[check.subject] = proof

    def catch_up(self) -> bool:
        """Examine the latest changes, so that the journals stay short. Return whether all proofs still hold."""
        hold = True
        for proof, writes in self._proofs.items():
            for _ in range(1 + proof.keys_behind() // _KEYS_PER_STEP):
                with self._database.commit_lock:
                    hold &= proof.holds(writes, _KEYS_PER_STEP)
        return hold


def check_ahead(
    database: "EngineState",
    links: ForeignKeyGraph,
    written: Mapping[StoredTable, Writes],
    known: Known,
    rehearsal: Rehearsal,
) -> Callable[[], bool]:
    """Prove what can be proven of the spilled writes among `written`. Return `_Proofs.catch_up`."""
    proofs = _Proofs(database, known)
    reserved: dict[StoredTable, SpilledReservations] = {}
    for reference, children in _cascades(database, links, written):
        if reference.child in known.reindexed:  # A snapshot cannot be read through an unpublished index.
            continue
        cascade = _Cascade(reference, children)
        with closing(cascade.children(database, written)) as batches:
            check = Check(cascade_of(reference), [reference.child], cascade.accepts, cascade.tolerates, batches=batches)
            rehearsal.run(
                f"checking rows of table {reference.child.name}", len(children), proofs.prove(children, check)
            )
    for store, writes in written.items():
        if type(writes) is SpilledWrites:
            proofs.follow(writes)
            subject, checks = f"checking rows of table {store.name}", []
            if known.snapshot is not None and store.definition.id in known.tables:
                committed, _ = known.tables[store.definition.id]  # A copy has no row versions.
                checks.append(_conflict_check(committed, known.snapshot))
            for index in store.checked_indexes:
                if index.unique or isinstance(index, ExclusionIndex):
                    rehearsal.run(subject, len(writes), writes.build_entries(index))
                checks.append(_index_check(store, index, writes, known.passed_at))
            if known.reserves and store.kind is not REPLICATED:
                writes.proofs.pop(store, None)  # All tables must share `reserved`.
                checks += _reservation_checks(links, store, written, known.waivers, reserved)
            for check in *checks, *_reference_checks(links, store, written, known.waivers, known.passed_at):
                rehearsal.run(subject, len(writes), proofs.prove(writes, check))
    for writes, check in known.further:
        rehearsal.run("checking foreign keys", len(writes), proofs.prove(writes, check))
    return proofs.catch_up


def _conflict_check(store: StoredTable, snapshot: int) -> Check:
    """No commit after `snapshot` has changed a written key."""
    return Check(
        snapshot,
        (store,),
        lambda batch: not store.changed_keys(snapshot, batch),
        lambda writes, _, former: not writes.held(former),
        snapshot,
    )


def _index_check(store: StoredTable, index: Index, writes: SpilledWrites, passed_at: int) -> Check:
    """The writes fit a unique index, an exclusion constraint or the expressions of an index."""

    def accepts(batch: Writes) -> bool:
        return constraints.newest_violation(store, writes, (index,), batch) is None

    version = store.changed_at
    is_distinct = version > passed_at and index.unique and not writes.entries(index).has_repeats()
    if is_distinct and not (store.count() or index.is_computed):
        passed_at = version
    return Check(index.name, (store,), accepts, partial(_keeps_apart, index), passed_at)


def _keeps_apart(index: Index, writes: SpilledWrites, table: StoredTable, former: Writes) -> bool:
    values = map(index.value_of, filter(None, map(table.newest, former)))
    if isinstance(index, ExclusionIndex):
        return not any(any(writes.conflicting(index, value)) for value in values)
    return not (index.unique and any(not index.is_null(one) and writes.keys_with(index, one, 1) for one in values))


def _reference_checks(
    links: ForeignKeyGraph, store: StoredTable, written: Mapping[StoredTable, Writes], waivers: Waivers, passed_at: int
) -> Iterator[Check]:
    """The spilled writes to `store` keep the foreign keys from it and to it."""
    writes = written[store]
    assert isinstance(writes, SpilledWrites)
    for one in dict.fromkeys((*links.outgoing.get(store, ()), *links.incoming.get(store, ()))):
        side = _Side(one, store, SpilledMap(writes.spaces))
        accepts = partial(side.accepts, written, waivers)
        yield Check(subject_of(one), (one.child, *one.parent_stores), accepts, side.tolerates, passed_at, side.scans)


def _reservation_checks(
    links: ForeignKeyGraph,
    store: StoredTable,
    written: Mapping[StoredTable, Writes],
    waivers: Waivers,
    reserved: dict[StoredTable, SpilledReservations],
) -> Iterator[Check]:
    """`reserved` has the unique values of the spilled writes to `store`, and the rows that they reference."""
    writes, references = written[store], links.outgoing.get(store, ())
    assert isinstance(writes, SpilledWrites)
    sides = [_Side(one, store, SpilledMap(writes.spaces)) for one in references]
    tables = [store, *(parent for one in references for parent in one.parent_stores)]

    def accepts(batch: Writes) -> bool:
        claims = constraints.claimed_values(store, list(filter(None, batch.values())))
        reserved[store].values.update(zip(claims, repeat(None)))
        for parent, found in groupby(relied_on(links, [(store, batch)]), itemgetter(0)):
            reserved[parent].relied.update((key, key) for _, key in found)
        return all(side.accepts(written, waivers, batch) for side in sides)

    if not (any(table.exclusions for table in tables) or any(side.scans for side in sides)):
        reserved.update({table: SpilledReservations(writes.spaces) for table in tables if table not in reserved})
        yield Check(
            store, tables, accepts, lambda *change: all(side.tolerates(*change) for side in sides), reserved=reserved
        )


def reserved_ahead(store: StoredTable, writes: Writes) -> Mapping[StoredTable, SpilledReservations]:
    """Return by table the reservations that were collected for some writes, if they are still right."""
    if type(writes) is SpilledWrites and isinstance(proof := writes.proofs.get(store), Proof) and proof.holds(writes):
        return proof.reserved
    return {}


def _scans_children(reference: Reference) -> bool:
    return reference.child.is_on_disk and not (reference.children or reference.by_prefix or reference.by_part)


def _cascades(
    database: "EngineState", links: ForeignKeyGraph, written: Mapping[StoredTable, Writes]
) -> Iterator[tuple[Reference, SpilledWrites]]:
    """Yield the foreign keys with written parents and spilled children, each with the writes to the children.

    One removed parent can have any number of children, so neither the commit nor a batch of `_Side` should list them.
    """
    for parent, writes in written.items():
        for one in links.incoming.get(parent, ()):
            # A load of parents is not worth another pass. A `_Side` that scans has no lock, so it cannot ask a proof.
            if type(writes) is SpilledWrites and (not writes.deletions or _scans_children(one)):
                continue
            # A snapshot shows neither a table of uncommitted DDL, nor the rows that an exchange is installing.
            is_visible = (
                database.tables_by_id.get(one.child.definition.id) is one.child and one.child.distributed is None
            )
            if is_visible and one.cast is None and type(children := written.get(one.child)) is SpilledWrites:
                yield one, children


class _Cascade:
    """Checks that spilled writes replace all children of the values that their commit removes."""

    def __init__(self, reference: Reference, writes: SpilledWrites) -> None:
        # The writes hold their proofs. A cycle would keep the journal of an abandoned commit.
        self._reference, self._writes, self._removed = reference, proxy(writes), SpilledMap(writes.spaces)

    def children(self, database: "EngineState", written: Mapping[StoredTable, Writes]) -> Generator[Writes, None, None]:
        """Yield the keys of the children in a new snapshot. `tolerates` sees those that come later."""
        for values in removed_values(self._reference, written):
            self._removed.update(values.items())
            reader = database.begin(read_only=True)
            try:
                keys = map(itemgetter(1), self._reference.children_seen(reader, values) if values else ())
                while batch := dict.fromkeys(islice(keys, _KEYS_PER_STEP)):
                    yield batch
            finally:
                reader.end()
            yield {}  # Parents without children take steps too.
        self._writes.cascaded = {**self._writes.cascaded, cascade_of(self._reference): self._removed}

    def accepts(self, batch: Writes) -> bool:
        return all(map(self._writes.__contains__, batch))

    def tolerates(self, writes: SpilledWrites, table: StoredTable, former: Writes) -> bool:
        rows = filter(None, map(table.newest, former))
        return not any(self._reference.child_value(row) in self._removed for row in rows)


class _Side:
    """A foreign key, seen from the writes to one of its tables. `referenced` receives the values that they reference."""

    def __init__(self, reference: Reference, store: StoredTable, referenced: SpilledMap) -> None:
        self._reference, self._referenced, self._store = reference, referenced, store
        self._has_children = reference.child is store and reference.whole is None
        self._knows_values = False
        self.scans = reference.parent is store and _scans_children(reference)

    def accepts(self, written: Mapping[StoredTable, Writes], waivers: Waivers, batch: Writes) -> bool:
        reference, self._knows_values = self._reference, True
        if self._has_children:
            self._referenced.update(dict.fromkeys(map(reference.child_value, filter(None, batch.values()))).items())
        return violation_of(reference, written, waivers.get(reference.name, ()), (self._store, batch)) is None

    def tolerates(self, writes: SpilledWrites, table: StoredTable, former: Writes) -> bool:
        reference = self._reference
        if self._has_children and self.scans:  # `accepts` may have seen a parent that no journal shows.
            return False
        if self._has_children and table in reference.parent_stores and self._has_lost_parent(table, former):
            return False
        return not (reference.parent is self._store and table is reference.child and self._has_orphan(writes, former))

    def _has_lost_parent(self, table: StoredTable, former: Writes) -> bool:
        reference = self._reference
        read = (reference if table is reference.parent else reference.to_leaf(table)).parent_value
        pairs = ((old, table.newest(key)) for key, old in former.items())
        lost = (read(old) for old, new in pairs if old is not None and (new is None or read(new) != read(old)))
        is_exact = self._knows_values and reference.cast is None
        return any(not is_exact or value in self._referenced for value in lost)

    def _has_orphan(self, writes: SpilledWrites, former: Writes) -> bool:
        reference = self._reference
        values = set(map(reference.child_value, filter(None, map(reference.child.newest, former))))
        return bool(reference.padded) or any(
            row is None or reference.parent_value(row) != value
            for value in values
            if not reference.is_null(value)
            for row in writes.held(reference.parent_keys(value)).values()
        )
