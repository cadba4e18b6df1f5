"""The checks of a commit with spilled writes that its rehearsal proves (:mod:`.proofs`)."""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import closing
from functools import partial
from itertools import groupby, repeat
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from exdbsql.engine.builds.builder import Rehearsal
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.mvcc.base.reservations import Reservations, SpilledReservations
from exdbsql.engine.mvcc.dots.pn_counters import Counters
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.commit_dots import edits_of
from exdbsql.engine.mvcc.tables.exclusion_index import ExclusionIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import made_values, new_orphans, relied_on, removal_of, subject_of
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference, Waivers
from exdbsql.engine.txn.large.proofs import Check, Known, Proof, Proofs
from exdbsql.engine.txn.large.removals import Removal, in_steps
from exdbsql.schema.model.objects.table import REPLICATED

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

_LOOKUPS_PER_STEP: Final = 128
_SEARCHES_PER_STEP: Final = 16
"""A row under an exclusion constraint takes many range reads."""


def check_ahead(
    database: "EngineState",
    links: ForeignKeyGraph,
    written: Mapping[StoredTable, Writes],
    known: Known,
    further: Iterable[tuple[SpilledWrites, Check]],
    rehearsal: Rehearsal,
) -> Callable[[], bool]:
    """Prove what can be proven of the spilled writes among `written`, with the `further` checks of their DDL.

    Return `Proofs.catch_up`.
    """
    proofs = Proofs(database, known)
    reserved: dict[StoredTable, SpilledReservations] = {}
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
            if store.definition.counters:
                checks.append(_edits_check(store, writes))
            if known.reserves and store.kind is not REPLICATED:
                writes.proofs.pop(store.reserved, None)  # All tables must share `reserved`.
                checks += _reservation_checks(links, store, written, known.waivers, reserved)
            for check in *checks, *_reference_checks(links, store, written, known.waivers, known.passed_at):
                rehearsal.run(subject, len(writes), proofs.prove(writes, check))
    removals = [one for removal in _removals(links, written, known.waivers) for one in removal.checks(database, known)]
    for writes, check in *removals, *further:
        assert check.batches is not None
        with closing(check.batches):  # They may hold a snapshot.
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


def _edits_check(store: StoredTable, writes: SpilledWrites) -> Check:
    """`writes.edits` tells which writes change more than the counters of their rows.

    The proof needs no journal, because a concurrent change of a written row fails the commit.
    """

    def batches() -> Generator[Writes, None, None]:
        writes.edits = bytearray()
        yield from in_steps(iter(writes.items()), _LOOKUPS_PER_STEP)

    def accepts(batch: Writes) -> bool:
        writes.edits += edits_of(store, batch)
        return True

    return Check(Counters, (), accepts, lambda *_: True, batches=batches())


def _index_check(store: StoredTable, index: Index, writes: SpilledWrites, passed_at: int) -> Check:
    """The writes fit a unique index, an exclusion constraint or the expressions of an index."""

    def accepts(batch: Writes) -> bool:
        return constraints.newest_violation(store, writes, (index,), batch) is None

    version = store.changed_at
    is_distinct = version > passed_at and index.unique and not writes.entries(index).has_repeats()
    if is_distinct and not (store.count() or index.is_computed):
        passed_at = version
    size = _SEARCHES_PER_STEP if isinstance(index, ExclusionIndex) else _LOOKUPS_PER_STEP
    batches = (part for batch in writes.batches() for part in in_steps(iter(batch.items()), size))
    return Check(index.name, (store,), accepts, partial(_keeps_apart, index), passed_at, batches=batches)


def _keeps_apart(index: Index, writes: SpilledWrites, table: StoredTable, former: Writes) -> bool:
    values = map(index.value_of, filter(None, map(table.newest, former)))
    if isinstance(index, ExclusionIndex):
        return not any(any(writes.conflicting(index, value)) for value in values)
    return not (index.unique and any(not index.is_null(one) and writes.keys_with(index, one, 1) for one in values))


def _reference_checks(
    links: ForeignKeyGraph, store: StoredTable, written: Mapping[StoredTable, Writes], waivers: Waivers, passed_at: int
) -> Iterator[Check]:
    """The spilled writes to `store` reference only rows that exist."""
    writes = written[store]
    assert isinstance(writes, SpilledWrites)
    for one in links.outgoing.get(store, ()):
        side = _Children(one, SpilledMap(writes.spaces))
        accepts, orphans = partial(side.accepts, written, waivers), partial(side.orphans, written, waivers)
        yield Check(subject_of(one), (one.child, *one.parent_stores), accepts, side.tolerates, passed_at, orphans)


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
    sides = [_Children(one, SpilledMap(writes.spaces)) for one in references]
    tables = [store, *(parent for one in references for parent in one.parent_stores)]

    def accepts(batch: Writes) -> bool:
        claims = constraints.claimed_values(store, list(filter(None, batch.values())))
        reserved[store].values.update(zip(claims, repeat(None)))
        for parent, found in groupby(relied_on(links, [(store, batch)]), itemgetter(0)):
            reserved[parent].relied.update((key, key) for _, key in found)
        return all(side.accepts(written, waivers, batch) for side in sides)

    if not any(table.exclusions for table in tables):
        reserved.update({table: SpilledReservations(writes.spaces) for table in tables if table not in reserved})
        yield Check(
            store.reserved,
            tables,
            accepts,
            lambda *change: all(side.tolerates(*change) for side in sides),
            reserved=reserved,
        )


def reserved_ahead(store: StoredTable, writes: Writes) -> Mapping[Reservations, SpilledReservations]:
    """Return the reservations that were collected for some writes, if they are still right.

    Their keys are `StoredTable.reserved`, which all definitions of an altered table share.
    """
    if (
        type(writes) is SpilledWrites
        and isinstance(proof := writes.proofs.get(store.reserved), Proof)
        and proof.holds(writes)
    ):
        return {table.reserved: found for table, found in proof.reserved.items()}
    return {}


def _removals(links: ForeignKeyGraph, written: Mapping[StoredTable, Writes], waivers: Waivers) -> Iterator[Removal]:
    for parent, writes in written.items():
        for one in links.incoming.get(parent, ()):
            is_made = made_values(one, written.get, waivers.get(one.name, ()))
            yield Removal(removal_of(one), one, one, writes, written.get(one.child, {}), is_made)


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
