"""The storage side of SCATTER and GATHER on DISTRIBUTED tables.

`prepare` merges and validates incoming rows, and reserves keys and unique values. Several sources are merged in
sequence. In a durable database, `keep` logs the prepared state so that it survives a restart. `finish` applies the
outcome (R11, atomic exchange). All three run in steps, and release the commit lock after each.

`Exchange` implements the cluster's ``DistributedTables`` structurally, without importing it.
"""

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, nullcontext, suppress
from dataclasses import replace
from functools import partial
from itertools import groupby, starmap
from operator import attrgetter
from shutil import disk_usage
from tempfile import gettempdir
from typing import TYPE_CHECKING, Final, cast

from exdbsql.engine.ddl.index_problems import review_table
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed import dependents, quarantine, shipments, tombstones
from exdbsql.engine.distributed.acceptance import OwnerRights, make_own
from exdbsql.engine.distributed.eviction import Counts, Eviction, LockFreeRows, Receipts
from exdbsql.engine.distributed.exchange_checks import ExchangeValidation
from exdbsql.engine.distributed.exchange_log import ExchangeLog
from exdbsql.engine.distributed.filter_cache import FilterCache
from exdbsql.engine.distributed.installation import Installation, overflowing_tables
from exdbsql.engine.distributed.lost_children import list_lost_children
from exdbsql.engine.distributed.merge_target import Conflicts
from exdbsql.engine.distributed.missed_changes import report_missed, report_overruled, report_replaced
from exdbsql.engine.distributed.parking import Parking, with_parked, without_parked
from exdbsql.engine.distributed.pieces import piece_rows
from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.distributed.quarantine_selection import SelectedEntries, add_waiting_deletes
from exdbsql.engine.distributed.quotas import Quotas
from exdbsql.engine.distributed.rejections import Rejections, report_quarantined
from exdbsql.engine.distributed.returned_parents import ReturnedParents, ShippedTable
from exdbsql.engine.distributed.row_merge import RowMerge
from exdbsql.engine.distributed.shipment_notes import with_notes
from exdbsql.engine.distributed.sites.deliveries import Delivery
from exdbsql.engine.distributed.sites.rights import SiteRights
from exdbsql.engine.distributed.sites.shown_keys import ShownKeys
from exdbsql.engine.distributed.sites.submissions import Submission
from exdbsql.engine.distributed.sites.wrong_clock import retract_some
from exdbsql.engine.distributed.tombstones import Clearances
from exdbsql.engine.distributed.waiting_deletes import hold_deletes
from exdbsql.engine.log.redo import take_in
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.conflict_log import ResolvedConflict
from exdbsql.engine.mvcc.dots.origins import node_of, resolution_origin
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import release
from exdbsql.engine.txn.row_locker import Space
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge, site_filter
from exdbsql.schema.distribution.shipment import (
    ACCEPT,
    DISCARD,
    KEEP_SOURCE,
    Condition,
    Inventory,
    Phase,
    Progress,
    RowFilter,
    TableShipment,
)
from exdbsql.schema.errors import IntegrityError, OperationalError, ProgrammingError
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION, UNIQUE_VIOLATION, WRONG_OBJECT_TYPE
from exdbsql.schema.threads.steps import BLOCKED, BYTES_PER_ROW, Steps, run_steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

Shipped = Sequence[tuple[int, Iterable[TableShipment]]]
Pieces = Generator[TableShipment | None]
KeysOf = Callable[[str, DotSet], Iterable[TableShipment] | None]

_WHAT_HELPS: Final = {
    FOREIGN_KEY_VIOLATION: "Name all tables that refer to each other in one operation. If you did, one node deleted a row that another node references:"
    " restore that row or delete the referencing rows, and retry. Row filters and policies must include the referenced rows."
    " An evicted one returns only from a sender that has received all changes that the receiver has evicted.",
    UNIQUE_VIOLATION: "Two nodes have the same unique value in different rows. Change one of the rows and retry.",
}
"""By SQLSTATE, in an exchange."""


class Exchange:
    """The DISTRIBUTED tables of one node. One thread at a time runs steps; any thread may call the other methods.

    Attributes:
        log: writes and replays the records of prepared exchanges.
        compile_filter: compiles the text of a row filter for a table, under the commit lock.
        lock_free_rows: locks those of some rows that no session has locked. The session layer sets it.
        first_locked_row: finds a row that a session has locked. The session layer sets it too.
        check_peer: raises an error unless this node may exchange a table with a node, or for None resolve its quarantine.
        has_other_judges: whether other voters accept the changes that confined sites make to a table.
        save_losers: gets the name of a table and some of its losing rows, before their exchange commits.
    """

    def __init__(self, database: EngineState) -> None:
        self.compile_filter: Callable[[StoredTable, str], RowFilter] = FilterCache(database).compile
        self.lock_free_rows: LockFreeRows = lambda space, keys: nullcontext(keys)
        self.first_locked_row: Callable[[Space, Sequence[Key]], Key | None] = lambda space, keys: None
        self.check_peer: Callable[[str, int | None], None] = lambda table, peer: None
        self.has_other_judges: Callable[[str], bool] = lambda table: False
        self.save_losers: Callable[[str, Sequence[ResolvedConflict]], None] | None = None
        self.site_rights = SiteRights(database)
        self._database = database
        self._pending: dict[str, PreparedExchange] = {}
        self.log = ExchangeLog(database, self._pending, self._drop)
        self._installation: Installation | None = None
        self._clearances: dict[int, Clearances] = {}
        self._parking = Parking(database)
        self._shown_keys: ShownKeys | None = None

    def distributed_tables(self) -> dict[str, int]:
        """The ids of all DISTRIBUTED tables by name, in order of creation."""
        stores = sorted(self._database.tables_by_id.items())
        return {store.name: table_id for table_id, store in stores if store.distributed is not None}

    def count_unknown_to(self, table: str, vector: Mapping[int, int], row_filter: str | None = None) -> int:
        """The number of rows and tombstones that a shipment has to read; 0 if the table is gone."""
        with self._database.commit_lock:
            store = self._database.tables.get(table)
            if store is None or store.distributed is None:
                return 0
            late = self._database.late_dots.count(store.distributed)
            return late + shipments.count_lacking(store.distributed, Knowledge.of(vector), row_filter)

    def vectors(self, tables: Sequence[str]) -> dict[str, Knowledge]:
        """The knowledge of each table, as a request for its changes has it.

        Raises:
            ProgrammingError: 42P01 a table is unknown; 42809 it is not DISTRIBUTED.
        """
        with self._database.commit_lock:
            return {name: self._request(*self._dots(name)) for name in tables}

    def _request(self, store: StoredTable, dots: Dots) -> Knowledge:
        parked = self._parking.parked(store, dots)
        limits = self.site_rights.clocks.limits(store, dots, self._database.clock_us)
        if parked or limits:
            return replace(with_parked(dots.knowledge, parked), limits=limits)
        return dots.knowledge

    def read_changes(self, wanted: Mapping[str, Mapping[int, int]], filters: Mapping[str, str] | None = None) -> Pieces:
        """Yield the changes that each table's vector does not cover, from one snapshot. None means: ask again later.

        Raises:
            ProgrammingError: as `vectors`.
        """
        while True:
            with self._database.commit_lock:
                if not (self._cost_of_waiting() or any(starmap(self._retract_some, wanted.items()))):
                    selections = [
                        self._select(name, known, (filters or {}).get(name)) for name, known in wanted.items()
                    ]
                    reader = self._database.begin(read_only=True)
                    tables = [
                        ShippedTable(one.store, Knowledge.of(one.empty.vector), Knowledge.of(known), one.visible)
                        for one, known in zip(selections, wanted.values(), strict=True)
                    ]
                    parents = ReturnedParents(self._database, tables, reader)
                    break
            yield None
        try:
            read = (piece for selection in selections for piece in selection.read(reader))
            yield from with_notes(self._database, tables, reader, parents.added_to(read))
        finally:
            reader.end()

    def _select(self, table: str, vector: Mapping[int, int], text: str | None) -> shipments.Selection:
        store, dots = self._dots(table)
        row_filter = None if text is None else self.compile_filter(store, text)
        target = Knowledge.of(vector)
        selection = shipments.select(self._database, store, dots, without_parked(target), text, row_filter)
        if not target.parked:
            return selection
        own = replace(Knowledge.of(selection.empty.vector), parked=target.parked)
        return replace(selection, empty=replace(selection.empty, vector=own))

    def _retract_some(self, table: str, vector: Mapping[int, int]) -> bool:
        """Take one step of a retraction (sites/wrong_clock.py), and return whether there was one.

        There is none while an exchange of the table is pending, because its rows may have the wrong times.
        """
        (store, dots), hub = self._dots(table), Knowledge.of(vector)
        return bool(hub.limits) and not self.incoming_to(store) and retract_some(self._database, store, dots, hub)

    def is_confined(self, node_id: int) -> bool:
        """Whether a node is or was a confined site."""
        return self.site_rights.admission(node_id) is not None

    def deliver(
        self, site_id: int, wanted: Mapping[str, Mapping[int, int]], filters: Mapping[str, str], keys_of: KeysOf
    ) -> Pieces:
        """Like `read_changes`, for a confined site. See ``DistributedTables.deliver``."""
        asked: dict[str, DotSet] = {}  # by table, what its list of keys omits
        listed: dict[str, Iterable[TableShipment] | None] = {}
        with ExitStack() as stack:
            while True:
                with self._database.commit_lock:
                    if None not in listed.values() and not self._cost_of_waiting():
                        site = self._database.dictionary.access.admissions[site_id]
                        made = [self._delivery(site, name, known, filters.get(name)) for name, known in wanted.items()]
                        for one in made:
                            name = one.store.name
                            if one.unlisted is not None and not (name in asked and asked[name] <= one.unlisted):
                                asked[name], listed[name] = one.unlisted, None
                        if None not in listed.values():
                            view = stack.enter_context(self.site_rights.view(site))
                            tables = [
                                ShippedTable(one.store, one.own, one.target, partial(one.visible, view)) for one in made
                            ]
                            parents = ReturnedParents(self._database, tables, view)
                            break
                listed = {name: keys or keys_of(name, asked[name]) for name, keys in listed.items()}
                if not listed or None in listed.values() or self.is_installing:
                    yield None
            made.sort(key=lambda one: len(one.right.inputs))  # The inputs of an input are also inputs.
            contents: dict[int, bytes] = {}
            read = (piece for one in made for piece in one.read(view, listed.get(one.store.name) or (), contents))
            yield from with_notes(self._database, tables, view, parents.added_to(read))

    def _delivery(self, site: Admission, table: str, vector: Mapping[int, int], text: str | None) -> Delivery:
        self.check_peer(table, site.node_id)
        (store, dots), text = self._dots(table), site_filter(text)
        right, row_filter = self.site_rights.of(site, store, "SELECT"), self.compile_filter(store, text)
        memory = self._shown_keys = self._shown_keys or ShownKeys(self._database.memory.limit)
        target, may_replace = Knowledge.of(vector), self.site_rights.may_replace(site, store)
        return Delivery(
            self._database, memory, store, dots, site.node_id, right, target, text, row_filter, may_replace=may_replace
        )

    def read_keys(self, table: str, skipped: DotSet) -> Pieces:
        """Yield the keys and dots of a table. For one that is gone, the piece has a form that fails the exchange."""
        while True:
            with self._database.commit_lock:
                if not self._cost_of_waiting():
                    pieces = shipments.keys_of(self._database, table, skipped)
                    break
            yield None
        yield from pieces

    def map_on_disk(self, table: str, cost: int) -> SpilledMap | None:
        """Return an empty map on disk, or None if a shipment of `cost` narrow rows for this table stays in memory."""
        placement, store = self._database.placement, self._database.tables.get(table)
        if store is None or cost * BYTES_PER_ROW <= placement.spill_bytes:
            return None
        return SpilledMap(self._database.disk) if store.is_on_disk or placement.allows_disk(store.definition) else None

    def free_disk_bytes(self) -> int:
        """The free space for the maps of `map_on_disk`."""
        return disk_usage(self._database.disk.temporary_folder() or gettempdir()).free

    def _locked[T](
        self, steps: Steps[T], check: Callable[[], None] = lambda: None, between: Callable[[], None] = lambda: None
    ) -> Steps[T]:
        """Run `check` and each step under the commit lock, while no installation is in progress, and `between` without."""
        while True:
            with self._database.commit_lock:
                if not (cost := self._cost_of_waiting()):
                    check()
                    try:
                        cost = next(steps)
                    except StopIteration as end:
                        return cast(T, end.value)
            between()
            yield cost

    def _cost_of_waiting(self) -> int:
        """Under the commit lock, return 0 if all dots match the visible rows. Otherwise help to get there.

        A step of that help costs as much as a piece, so that it ends the task's turn.
        """
        if not self.is_installing:
            return 0
        return piece_rows() if self._database.record_late_dots() else BLOCKED

    def prepare(self, operation: str, shipped: Shipped, keep: str | None = None) -> Steps[list[dict[str, int]]]:
        """Validate incoming rows by R10 and the constraints, and reserve their keys until `finish`.

        A caller that abandons the steps must call `finish` too.

        Args:
            operation: its name.
            shipped: each source with its pieces, grouped by table.
            keep: "source" or "target", the side that wins a conflict. With None, each table's policy decides.

        Returns:
            By source, how many rows and tombstones each table will take.

        Raises:
            ConflictError: a row was changed on both sides (not retryable) or is being changed, or a table is altered.
            IntegrityError: a row would break a constraint here, and its table has no quarantine.
            OperationalError: 54000, a quarantine is full.
            ProgrammingError: as `vectors`.
        """
        has_quarantine = any(one.on_error == "quarantine" for one in self._database.dictionary.tables.values())
        sites = self._absent_sites(*(source for source, _ in shipped))
        rejections = Rejections(Quotas.of(self._database) if has_quarantine or sites else None, sites=sites)
        return (yield from self._prepare(operation, shipped, keep, rejections))

    def _absent_sites(self, *sources: int) -> Collection[int]:
        """The sites for rule 12 of row_merge.py: all, unless this node or a source is one."""
        sites = self._database.dictionary.access.admissions
        return () if any(node in sites for node in (node_of(self._database.origin), *sources)) else sites

    def prepare_quarantined(
        self,
        operation: str,
        conditions: Mapping[str, Condition | None],
        senders: Collection[int] | None,
        keep: str | None,
        forbidden: Collection[str] = (),
    ) -> Steps[Counts]:
        """Like `prepare`, for quarantined changes. See ``DistributedTables.prepare_quarantined``."""
        database = self._database
        with database.commit_lock:
            for name in conditions:
                self.check_peer(name, None)
            chosen = {name: SelectedEntries(database, *self._dots(name), keep) for name in conditions}

        def steps() -> Steps[Counts]:
            for name, one in chosen.items():
                yield from self._locked(one.select(conditions[name], senders))
            if keep == DISCARD:
                yield from self._locked(add_waiting_deletes(database, chosen, forbidden))
            shipped = [shipment for one in chosen.values() for shipment in one.shipments()]
            rejections = Rejections(Quotas.of(database), in_any_table=True, is_retry=True, sites=self._absent_sites())
            yield from self._prepare(operation, shipped, keep, replace(rejections, is_discard=keep == DISCARD))
            left = dict.fromkeys(chosen, 0) | self.quarantined(operation)
            for name, one in chosen.items():
                if keep == DISCARD:
                    yield from self._locked(one.dismiss_others(self._pending[operation]))
                else:
                    left[name] += one.others
            resolved = {name: one.count - left[name] for name, one in chosen.items()}
            return resolved, {name: left[name] + one.future for name, one in chosen.items()}

        return steps()

    def _begin(self, operation: str, shipped: Shipped, rejections: Rejections) -> PreparedExchange:
        with self._database.commit_lock:
            self._drop(operation)
            self._pending[operation] = PreparedExchange(source=shipped[0][0] if shipped else -1, rejections=rejections)
            return self._pending[operation]

    def _prepare(
        self, operation: str, shipped: Shipped, keep: str | None, rejections: Rejections
    ) -> Steps[list[dict[str, int]]]:
        pending = self._begin(operation, shipped, rejections)
        if rejections.quotas:
            shipped = [
                (source, quarantine.Recording(pieces, pending) if isinstance(pieces, Iterator) else pieces)
                for source, pieces in shipped
            ]
        try:
            while True:
                taken = yield from self._validate(pending, shipped, keep)
                if not pending.rejections:
                    break
                yield from self._abort(operation, pending)
                pending = self._begin(operation, shipped, pending.rejections.for_next_attempt())
            for store in overflowing_tables(self._database, pending):
                yield from self._database.placement.move_steps(store)
            yield from pending.stage()
        except Exception as error:
            if isinstance(error, IntegrityError):
                error.hint = error.hint or _WHAT_HELPS.get(error.sqlstate)
            yield from self._abort(operation, pending)
            raise
        return taken

    def _validate(self, pending: PreparedExchange, shipped: Shipped, keep: str | None) -> Steps[list[dict[str, int]]]:
        conflicts = Conflicts(node_of(self._database.origin), self.first_locked_row)
        check, submissions = partial(_check_tables, pending), list[Submission]()
        steps = self._merge(pending, shipped, keep, conflicts, submissions)
        taken = yield from self._locked(steps, check, lambda: submissions[-1].test_ahead() if submissions else None)
        for submission in submissions:
            if not pending.rejections.has_new_refusals:  # Otherwise the next attempt knows what depends on them.
                yield from submission.check_postponed()
        if not pending.rejections.has_new_refusals:
            yield from self._locked(self._check(pending, conflicts), check)
        return taken

    def _merge(
        self,
        pending: PreparedExchange,
        shipped: Shipped,
        keep: str | None,
        conflicts: Conflicts,
        submissions: list[Submission],
    ) -> Steps[list[dict[str, int]]]:
        taken: list[dict[str, int]] = []
        rights = OwnerRights(self._database) if keep == ACCEPT else self.site_rights
        for source, tables in shipped:
            counts: dict[str, int] = {}
            for table, shipment in groupby(tables, attrgetter("table")):
                self.check_peer(table, source)
                store, dots = self._dots(table)
                pending.watch([store])
                submission = None
                if keep != DISCARD and (site := self.site_rights.admission(source)):
                    submissions.append(submission := Submission(self._database, rights, site, pending, store, dots))
                merge = RowMerge(
                    self._database,
                    self,
                    pending,
                    pending.incoming_for(store),
                    dots,
                    source,
                    KEEP_SOURCE if keep == ACCEPT else keep,
                    conflicts,
                    submission,
                    rights,
                )
                counts[table] = yield from merge.run(shipment, shipments.form_of(store, self._database.dictionary))
            taken.append(counts)
        for incoming in pending.live() if keep == ACCEPT else ():
            yield from make_own(incoming)
        return taken

    def _check(self, pending: PreparedExchange, conflicts: Conflicts) -> Steps[None]:
        if conflicts.count:
            raise conflicts.to_error()
        if conflicts.reserved is not None:
            raise conflicts.reserved
        for incoming in pending.live():
            yield from quarantine.leave_gaps(incoming)
        yield from dependents.reject_cascades(pending, self._database.links)
        yield from ExchangeValidation(pending, self._database.links).steps()
        yield from dependents.reject_dependents(pending, self._database.links)
        if not pending.rejections:
            yield from hold_deletes(self._database, pending)
        if not pending.rejections:
            yield from list_lost_children(self._database, pending)
            quarantine.check_quotas(self._database, pending, self._pending.values())
        self._review_indexes(pending)

    def incoming_to(self, store: StoredTable) -> list[Incoming]:
        """The pending changes of all operations to a table. The caller holds the commit lock."""
        return [pending.incoming[store] for pending in self._pending.values() if store in pending.incoming]

    def _review_indexes(self, pending: PreparedExchange) -> None:
        """Keep queries from using an index whose expression has failed for an incoming row."""
        for one in pending.live():
            review_table(self._database, one.store, ())

    def progress(self, operation: str) -> Progress | None:
        """The progress of an operation between `prepare` and the end of `finish`."""
        pending = self._pending.get(operation)
        return None if pending is None else pending.progress

    def replaced(self, operation: str) -> dict[str, int]:
        """By table, the rows that a prepared operation replaces with writes to evicted keys, without the zeros."""
        pending = self._pending.get(operation)
        return {one.store.name: one.replaced for one in pending.live() if one.replaced} if pending else {}

    def overruled(self, operation: str) -> dict[str, int]:
        """By table, the other rows that lose values in a prepared operation, without the zeros."""
        pending = self._pending.get(operation)
        return {one.store.name: one.overruled for one in pending.live() if one.overruled} if pending else {}

    def quarantined(self, operation: str) -> dict[str, int]:
        """By table, the changes that a prepared operation sets aside, without the zeros."""
        pending = self._pending.get(operation)
        return {one.store.name: one.quarantined for one in pending.live() if one.quarantined} if pending else {}

    def finish(self, operation: str, commit: bool) -> Steps[None]:
        """Apply the rows of a prepared operation, visible all at once, or drop them. An unknown operation is ignored.

        The caller must run all steps.

        Raises:
            OperationalError: 53100, 58030: the disk write fails. A kept operation then stays prepared for the next
                incarnation.
        """
        pending = self._pending.get(operation)
        if pending is None:
            return
        if not commit:
            yield from self._abort(operation, pending)
            return
        for one in pending.live():
            if one.replaced:
                report_replaced(one.store.name, node_of(self._database.origin), one.replaced)
            if one.overruled:
                report_overruled(one.store.name, node_of(self._database.origin), one.overruled)
            if self.save_losers is not None:
                for losers in one.conflicts.losers():
                    self.save_losers(one.store.name, losers)
                    yield len(losers)
            if one.aside.has_news:
                report_quarantined(one.store.name, node_of(self._database.origin), one.quarantined, one.aside.causes)
            if one.evicted_unheard:
                report_missed(one.store.name, one.evicted_unheard - one.gained.received)
        was_kept = pending.is_kept
        try:
            installation = yield from self._locked(self._commit(operation, pending))
        except Exception:
            if not was_kept:
                yield from self._abort(operation, pending)
            raise
        if installation is not None:
            yield from self._install(installation)
            with self._database.commit_lock:
                self._review_indexes(pending)
            yield from self._release(pending)
            with self._database.commit_lock:
                self._drop(operation)
        self._database.pruner.prune()

    def record_abandoned_dots(self) -> None:
        """Record and release the dots that an interrupted large commit has left."""
        if self._database.late_dots.runs and not self._database.late_dots.committers:  # after an interrupt
            with self._database.commit_lock:
                self._database.record_late_dots()

    def _commit(self, operation: str, pending: PreparedExchange) -> Steps[Installation | None]:
        """Publish a small exchange, or log the commit of a large one and begin its installation."""
        database = self._database
        self._parking.note(pending)
        if not pending.is_large:
            self._publish(pending)
            self._review_indexes(pending)
            self.log.write_end(operation, pending)
            self._drop(operation)
            return None
        if not pending.is_kept:
            yield from self.log.write_prepared(operation, pending)
        for store in overflowing_tables(
            self._database, pending
        ):  # after a restart, or after DDL has interrupted the move
            database.placement.move_now(store)
        first_dots = {
            one.store.definition.id: one.next_dot(resolution_origin(database.origin)) for one in pending.live()
        }
        self.log.write_commit(operation, first_dots)
        pending.is_kept = False
        self._installation = Installation(database, pending, first_dots)
        return self._installation

    def _install(self, installation: Installation) -> Steps[None]:
        while True:
            with self._database.commit_lock:
                cost = installation.step()
                if cost is None:
                    if self._installation is installation:
                        self._installation = None
                    return
            yield cost

    @property
    def is_installing(self) -> bool:
        """Whether tables hold rows and dots of an exchange that is not visible yet, or lack the dots of a commit."""
        installation = self._installation
        return bool(self._database.late_dots.runs) or (installation is not None and not installation.is_done)

    def installs_into(self, store: StoredTable) -> bool:
        """Whether a table awaits the end of an exchange, or the dots of a large commit."""
        is_late = any(dots is store.distributed for dots, _, _ in self._database.late_dots.runs)
        return is_late or (self._installation is not None and self._installation.includes(store))

    def long_work_on(self, stores: Collection[StoredTable]) -> dict[str, Progress]:
        """Return the progress of the large operations that change one of the tables. The caller holds the commit lock.

        The unrecorded dots of large commits count as an operation with an empty name.
        """
        found = {
            name: pending.progress
            for name, pending in self._pending.items()
            if pending.is_large and any(store in stores for store in pending.incoming)
        }
        late = self._database.late_dots
        if left := sum(late.count(store.distributed) for store in stores if store.distributed is not None):
            found[""] = Progress(Phase.APPLYING, late.recorded, left)
        return found

    def complete_installation(self) -> None:
        """Run the rest of an installation now. The caller holds the commit lock."""
        while self._database.record_late_dots():
            pass
        if self._installation is not None:
            self._installation.complete()

    def _abort(self, operation: str, pending: PreparedExchange) -> Steps[None]:
        with self._database.commit_lock:
            with suppress(OperationalError):  # the next incarnation asks for the outcome once more, and drops it
                self.log.write_end(operation, pending)
            pending.is_kept = False
        yield from self._release(pending)
        for one in list(pending.incoming.values()):
            yield from one.free()
        with self._database.commit_lock:
            self._drop(operation)

    def _release(self, pending: PreparedExchange) -> Steps[None]:
        while pending.reserved_in:
            with self._database.commit_lock:
                cost = pending.reserved_in[-1].reserved.release_some(pending)
                if not cost:
                    pending.reserved_in.pop()
            yield cost

    def _publish(self, pending: PreparedExchange) -> None:
        database = self._database
        live = pending.live()
        made = [(one.store, one.dots_for(resolution_origin(database.origin))) for one in live]
        merges = [(one.store, one.final_knowledge(), one.floor, one.vanished(), one.conflicts) for one in live]
        database.publish(pending.changes(), database.head[1], made, merges)
        for store, knowledge, floor, vanished, conflicts in merges:
            take_in(store.distributed, knowledge, floor, vanished, conflicts)

    # Prepared operations of a durable database

    def keep(self, operation: str) -> Steps[bool]:
        """Log a prepared exchange, or return False if logging is off. The caller syncs.

        Raises:
            OperationalError: 53100, 58030: the disk write fails.
        """
        pending = self._pending.get(operation)
        return pending is not None and (yield from self._locked(self.log.write_prepared(operation, pending)))

    @property
    def delays_checkpoint(self) -> bool:
        """Whether a checkpoint would have to encode or install a large exchange in one step."""
        return bool(self._pending) and any(
            pending.is_large and (pending.is_kept or pending.progress.phase >= Phase.LOGGING)
            for pending in list(self._pending.values())
        )

    @property
    def only_awaits_outcomes(self) -> bool:
        """Whether every prepared exchange is logged, and none is being installed."""
        return not self.is_installing and all(pending.is_kept for pending in list(self._pending.values()))

    def kept(self) -> dict[str, int]:
        """Return the source node of each logged prepared exchange."""
        with self._database.commit_lock:
            return {name: pending.source for name, pending in self._pending.items() if pending.is_kept}

    def drop_kept(self) -> None:
        """Drop logged exchanges that will get no outcome or no longer match the database."""
        for operation in self.kept():
            run_steps(self.finish(operation, False))

    # Eviction and tombstones

    @property
    def is_logging(self) -> bool:
        """Whether a sync of the log makes the present rows durable."""
        return self._database.redo is not None

    def inventories(self, tables: Sequence[str]) -> Steps[dict[str, Inventory]]:
        """What this node has of each table. Raises as `vectors`."""
        while True:
            with self._database.commit_lock:
                if not (cost := self._cost_of_waiting()):
                    return {name: tombstones.inventory_of(self._database, *self._dots(name)) for name in tables}
            yield cost

    def plan_eviction(self, conditions: Mapping[str, Condition | None]) -> Callable[[Receipts], Steps[Counts]]:
        """Bind conditions to the present tables, and return the function that evicts. Raises as `vectors`."""
        with self._database.commit_lock:
            eviction = Eviction(self._database, self, [(*self._dots(name), one) for name, one in conditions.items()])

        def evict(receipts: Receipts) -> Steps[Counts]:
            with closing(eviction.run(receipts)) as steps:
                counts = yield from self._locked(steps, eviction.check_tables)
            self._database.pruner.prune()
            return counts

        return evict

    def sweep(
        self,
        table: str,
        asked_at: Mapping[int, int],
        members: Mapping[int, Inventory | None],
        neighbours: Collection[int],
    ) -> Steps[None]:
        """Forget the tombstones that no member needs. See ``DistributedTables.sweep``."""
        database, (store, dots) = self._database, self._dots(table)
        self._clearances = {one: kept for one, kept in self._clearances.items() if one in database.tables_by_id}
        clearances = self._clearances.setdefault(store.definition.id, Clearances())
        steps = tombstones.sweep(database, store, clearances, Knowledge.of(asked_at).bound, members, neighbours)
        return self._locked(steps, partial(tombstones.check_unaltered, store, dots))

    def tombstones(self, table: str) -> int:
        """How many deleted rows of a table are remembered. Cheap."""
        store, dots = self._dots(table)
        if not self._database.commit_lock.locked():
            with self._database.commit_lock:
                if len(dots.items()) == store.count() and not (self.is_installing or store.is_obsolete):
                    dots.swept = dict(dots.vector)  # the next sweep need not read the present rows
        return max(len(dots.items()) - store.count(), 0)

    def forget_tombstones(self, table: str, members: Iterable[Mapping[int, int]]) -> Steps[int]:
        """Drop the tombstones that the vectors of *all* members, this node's among them, cover; how many.

        Raises:
            ProgrammingError: as `vectors`.
        """
        store, dots = self._dots(table)
        steps = tombstones.forget(self._database, store, members)
        return self._locked(steps, partial(tombstones.check_unaltered, store, dots))

    def _dots(self, name: str) -> tuple[StoredTable, Dots]:
        store = self._database.table(name)
        if store.distributed is None:
            raise ProgrammingError(
                f"table {name} is {store.kind.value}, not DISTRIBUTED",
                sqlstate=WRONG_OBJECT_TYPE,
                hint="SCATTER and GATHER work on DISTRIBUTED tables.",
            )
        return store, store.distributed

    def _drop(self, operation: str) -> None:
        pending = self._pending.pop(operation, None)
        if pending is not None:
            release(pending.reserved_in, pending)


def _check_tables(pending: PreparedExchange) -> None:
    """Raise ConflictError if DDL has invalidated the earlier steps of a validation."""
    for store, indexes in pending.watched.items():
        if store.is_obsolete or store.checked_indexes != indexes:
            raise shipments.altered_table(store.name, pending.source)
