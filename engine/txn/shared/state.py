"""The state that the transactions of a database share, and the publication of new versions.

Local commits, write sets from the replicated log, exchanges and snapshot installation all change committed rows through
`publish`, under the commit lock. `head` holds the version and the log position as one value, so a snapshot knows which
position it saw. A standalone database never advances the position.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from time import monotonic, sleep
from typing import Final
from weakref import ref

from exdbsql.engine.builds.builder import Builds
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError, is_damage
from exdbsql.engine.history.recorder import History
from exdbsql.engine.log.redo import Merge, Redo
from exdbsql.engine.mvcc.base.row_sizes import refuse_for_lack_of_memory, refuse_growth
from exdbsql.engine.mvcc.base.snapshots import SnapshotRegistry
from exdbsql.engine.mvcc.old_snapshots import OldSnapshots
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import apply_spilled, batch_in_memory
from exdbsql.engine.mvcc.subjects import subject_of
from exdbsql.engine.mvcc.tables.catalog import Definitions, table_of
from exdbsql.engine.mvcc.tables.commit_dots import LoggedRuns, StoreDots, as_logged, new_dots
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.row_counts import RowCountsByDatabase
from exdbsql.engine.mvcc.tables.row_ids import RowIds
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable, footprint_of
from exdbsql.engine.placement.placement import Placement
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.engine.txn.certifying.certification import CertificationHistory
from exdbsql.engine.txn.certifying.moved_rows import record_moves
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS, ForeignKeyGraph
from exdbsql.engine.txn.integrity.table_code import SchemaCode
from exdbsql.engine.txn.large.late_dots import LateDots
from exdbsql.engine.txn.large.publication import must_move
from exdbsql.engine.txn.reading.read_set import ReadSet
from exdbsql.engine.txn.sequences import Detached, SequenceLog, SequenceValues
from exdbsql.engine.txn.serializable import RecentChanges, SerializableTransaction
from exdbsql.engine.txn.shared.disk_faults import halt, halting, publish_around_damage
from exdbsql.engine.txn.shared.idle_snapshots import IdleSnapshots
from exdbsql.engine.txn.shared.interruption import finish_publication
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.credentials.keyring import Keyring
from exdbsql.schema.distribution.hybrid_clock import wall_clock_us
from exdbsql.schema.errors import InterfaceError, NotSupportedError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE
from exdbsql.schema.memory.disposal import Footprint
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import EVENT_TABLES, SYSTEM_TABLES
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.threads.jobs import Scheduler
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.supervisor import Supervisor

_SNAPSHOT_LEVELS: Final = (REPEATABLE_READ, READ_COMMITTED)

_FEW_CHAINS: Final = 64
_PRUNE_EVERY: Final = 16
"""While snapshots are open and no table has old versions of more than `_FEW_CHAINS` rows, few versions prune."""


def _head_of(database: "ref[EngineState]") -> object:
    """The reference is weak, so that a background job does not keep the database alive."""
    return getattr(database(), "head", None)


class EngineState:
    """The tables, snapshots and commit lock of a database. `Database` implements the abstract methods.

    Attributes:
        dictionary: the current definitions.
        tables: the tables by name. DDL replaces the mapping and never modifies it.
        tables_by_id: those and the system tables.
        in_force: `dictionary` and `tables` as one value; None while DDL replaces them and the indexes.
        name: the result of current_database().
        created_at: the time of `monotonic` before its first table was made.
        links: the foreign keys, replaced together with `tables`.
        code: the generated constraint checks, replaced together with `tables`.
        sequences: the sequence positions.
        sequence_log: replicates sequence changes in a cluster.
        head: the (version, log position) that a new snapshot sees.
        snapshots: the open snapshots.
        unpruned: tables that retain old row versions, and the first of `converting`.
        converting: the tables with rows of an earlier layout. Each pruning takes a step for one of them.
        prune_wanted: a snapshot ended during a commit, which must prune after it releases the lock.
        is_debug: whether each commit verifies the tables it changed.
        commit_lock: held while a commit validates and publishes. Readers never wait for it.
        node_id: this node's id in its cluster, or 0.
        memory_limit: the limit on estimated row bytes, or None.
        memory_ceiling: `memory_limit` less the scan caches, or 0 if they may have grown since they were measured.
        allowed_growth: while the process is short of memory, the bytes that one transaction may add; otherwise None.
        memory_used: estimated row bytes, counted only if there is a limit.
        disk: the files of the tables that are on disk.
        failure: why the database has halted (:mod:`.disk_faults`), or None.
        may_repair: whether a snapshot from another node can replace damaged replicated tables.
        unreadable: why the replicated tables wait for such a snapshot, or None.
        supervisor: starts the background threads.
        jobs: schedules the long work.
        placement: moves tables between memory and disk.
        installing: the tables into which a large exchange is being installed.
        advance_installation: takes a step of that installation.
        state_replaced_at: the version of the last snapshot installation, or 0.
        retimed_at: by table id, the version of the last DDL that changed or dropped a deferrable foreign key.
        deferrable_until: the version of the last DDL while any constraint was deferrable, or 0.
        rebuilt_at: the version of the last table rebuild, or 0.
        altered_at, own_ddl_at: in a cluster, the versions of the last DDL on a node-local table, and of this node's.
        is_site: whether this is a hub_only node, which keeps no history for the cluster's slots.
        sends_keys: whether the cluster's feature level lets entries carry index keys and the origins of moved rows.
        rehearsals: the running and finished rehearsals of pending commits, by key.
        logged_runs: during a node's recovery, the dots that its large commits had, by the position of their entry.
        recent: the changes committed while a SERIALIZABLE transaction was open.
        pending_reads: prepared SERIALIZABLE commits that read LOCAL or DISTRIBUTED tables.
        redo: logs changes before they are published; None if the database is not durable.
        history: records the commits for the archive and the replication slots.
        has_other_writers: whether a long commit could delay another session or node.
        on_database_removed: called under the commit lock with the name of a dropped or renamed database.
        on_discarded: called with rows and indexes that no new snapshot can read. It must not block.
        on_doubtful_rows: called with definitions and node-local rows, before DDL or a snapshot may discard these.
        unsaved_drops: names the drops whose unshipped rows a thread is still saving. A checkpoint would lose these.
        has_level_4: tells whether that feature level is active. Lineages and the casts of foreign keys need it.
        has_level_5: likewise. A standalone database has every level.
        keyring: seals and opens password verifiers.
        records_layouts: whether DDL maintains the dictionary's row layouts, which need feature level 3.
        after_schema_change: called under the commit lock, with the definitions that were replaced.
        before_ddl: called before each DDL statement on permanent objects. It tells whether level 3 is active.
    """

    # Every commit reads these attributes, and slots are faster than the dictionary that holds the others.
    __slots__ = (
        *("__dict__", "__weakref__", "code", "commit_lock", "dictionary", "head", "in_force", "is_debug"),
        *("failure", "placement", "prune_wanted", "recent", "redo", "installing", "sequences", "snapshots", "unpruned"),
        *("_closed", "disk", "in_cluster", "links", "memory_ceiling", "memory_limit", "memory_used", "row_ids"),
        "history",
    )

    def __init__(
        self,
        dictionary: Dictionary,
        node_id: int,
        memory_limit: int | None,
        debug: bool,
        settings: StorageSettings | None,
    ) -> None:
        self.created_at = monotonic()
        self.dictionary = dictionary.new(next_table_id=dictionary.next_table_id)
        self.tables: PersistentMap[str, StoredTable] = PersistentMap()
        self.row_counts = RowCountsByDatabase()
        self.in_force: Definitions | None = Definitions(self.dictionary, self.tables)
        self.tables_by_id = PersistentMap(
            {one.id: new_table(one, 1, sized=memory_limit is not None) for one in SYSTEM_TABLES.values()}
        )
        self.name = ""
        self.links = ForeignKeyGraph(uses_casts=lambda: self.has_level_4())
        self.code = SchemaCode({}, NO_LINKS)
        self.sequences = SequenceValues()
        self.sequence_log: SequenceLog | None = None
        self.rebuilt_at = self.altered_at = self.own_ddl_at = self.deferrable_until = 0
        self.retimed_at: dict[int, int] = {}
        self.rehearsals: dict[bytes, Builds] = {}
        self.head: tuple[int, int] = (0, 0)
        self.snapshots = SnapshotRegistry()
        self._idle_snapshots = IdleSnapshots()
        self.unpruned: dict[StoredTable, None] = {}
        self.converting: dict[StoredTable, None] = {}
        self.recent = RecentChanges()
        self.pending_reads: dict[PreparedCommit, ReadSet] = {}
        self.commit_lock = new_lock()
        self.node_id = node_id
        self.memory_limit = memory_limit
        self.memory_used = self.memory_ceiling = 0
        self.allowed_growth: int | None = None
        self.supervisor = Supervisor()
        self.jobs = Scheduler(self.supervisor, partial(_head_of, ref(self)))
        self.placement = Placement(self, settings)
        self.disk: Disk = Disk(memory_bytes=self.placement.settings.cache_bytes(memory_limit), jobs=self.jobs)
        self.disk.is_committing = self.commit_lock.locked
        self.disk.damaged_files.subject_of = partial(subject_of, ref(self))
        self._old_snapshots = OldSnapshots(self.disk, self.snapshots)
        self.row_ids = RowIds()
        self.certification = CertificationHistory()
        self.in_cluster = self.is_site = self.sends_keys = False
        self.installing: frozenset[StoredTable] = frozenset()
        self.advance_installation: Callable[[], object] = lambda: None
        self.late_dots = LateDots()
        self.logged_runs: dict[int, LoggedRuns] = {}
        self.state_replaced_at = 0
        self.is_debug = debug
        self.prune_wanted = False
        self.redo: Redo | None = None
        self.on_database_removed: Callable[[str], None] = lambda name: None
        self.on_discarded: Callable[[Footprint], None] = lambda discarded: None
        self.on_doubtful_rows: Callable[[Dictionary, list[DoubtfulRows]], None] = lambda definitions, rows: None
        self.unsaved_drops: set[str] = set()
        self.records_layouts = True
        self.keyring = Keyring()
        self.has_level_4: Callable[[], bool] = lambda: True
        self.has_level_5: Callable[[], bool] = lambda: True
        self.after_schema_change: Callable[[Definitions], None] = lambda before: None
        self.has_other_writers: Callable[[], bool] = bool
        self.before_ddl: Callable[[], bool] | None = None
        self.failure: DiskError | None = None
        self.unreadable: DiskError | None = None
        self.may_repair = self.is_suspended = False
        self._closed = False
        self.origin = node_id
        self.clock_us: Callable[[], int] = wall_clock_us
        self.history = History(self)

    @abstractmethod
    def commit_locally(self, transaction: Transaction) -> None:
        """Implement `Transaction.commit`."""

    @abstractmethod
    def execute_ddl_in(self, transaction: Transaction, statement: DdlStatement) -> None:
        """Implement `Transaction.execute_ddl`."""

    @abstractmethod
    def drop_temporary_in(self, transaction: Transaction) -> None:
        """Implement `Transaction.drop_temporary`."""

    @abstractmethod
    def note_deletions(self, transaction: Transaction, overlay: Overlay, writes: Writes) -> None:
        """Collect the transient rows that some writes are about to delete, for the change stream."""

    def begin(self, read_only: bool = False, isolation: str = REPEATABLE_READ) -> Transaction:
        """Open a transaction on the newest version.

        Raises:
            InterfaceError: the database is closed.
            NotSupportedError: the isolation level is none of "read committed", "repeatable read", "serializable".
        """
        if self._closed:
            reason = self.unreadable if self.is_suspended else self.failure
            raise InterfaceError("the database is closed") if reason is None else reason.again()
        if isolation in _SNAPSHOT_LEVELS:
            transaction = Transaction(self, read_only, isolation, is_plain=True)
        elif isolation == SERIALIZABLE:
            transaction = (Transaction if read_only else SerializableTransaction)(self, read_only, isolation)
        else:
            raise NotSupportedError(f"isolation level {isolation} is not supported")
        transaction.open_snapshot()
        return transaction

    def table(self, name: str) -> StoredTable:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return table_of(self.tables, name)

    def stores(self) -> list[StoredTable]:
        """The tables that make up the stored state: `tables`, and the system tables that have been used."""
        system = map(self.tables_by_id.__getitem__, SYSTEM_TABLES)
        return [*self.tables.values(), *(one for one in system if one.count() or one.touched or one.is_on_disk)]

    def close(self) -> None:
        """Refuse new transactions; those that are open may end."""
        self._closed, self.is_suspended = True, False
        self.jobs.close()
        self.history.close()
        self.placement.close()

    def suspend(self) -> None:
        """Refuse new transactions with `unreadable`, until `repaired` is called."""
        self._closed = self.is_suspended = True

    def repaired(self) -> None:
        """Note that a snapshot has replaced the replicated tables."""
        if self.is_suspended:
            self._closed = self.is_suspended = False
        self.unreadable = None

    @property
    def applied_position(self) -> int:
        """Position of the last log entry that was applied here."""
        return self.head[1]

    def close_prepared(self, prepared: PreparedCommit) -> None:
        """Release the reservations of a finished commit. The caller holds the commit lock."""
        if prepared.is_open:
            prepared.is_open = False
            self.pending_reads.pop(prepared, None)
            commits.release(prepared.reserved_in, prepared)

    def publish(
        self,
        changes: Changes,
        position: int,
        dots: Sequence[StoreDots] | None = None,
        merges: Sequence[Merge] = (),
        is_written: bool = False,
        committer: Transaction | None = None,
        time_us: int | None = None,
    ) -> None:
        """Install changes as a new version, under the commit lock; order of steps: :mod:`.mvcc.memory.rows`.

        Args:
            changes: by table.
            position: that the version has in the replicated log.
            dots: of changes that come from other nodes; changes made here get new ones.
            merges: what follows for DISTRIBUTED tables, to be written with the changes; the caller does it.
            is_written: whoever calls has written them where a durable database writes.
            committer: the transaction whose snapshot ends with this version.
            time_us: the time for new dots, by default the present.

        Raises:
            OperationalError: 53100, 58030: a durable database cannot write them; nothing has changed.
        """
        if self.failure is not None:
            raise self.failure.again()
        placement, has_spilled, logged = self.placement, False, changes
        for store, writes in logged:
            if store.definition.id in EVENT_TABLES:
                changes = [one for one in changes if one[0] is not store]
                continue
            placement.rows_until_review -= len(writes)
            if type(writes) is SpilledWrites and must_move(self, store, writes):
                placement.move_now(store)
        if placement.rows_until_review < 0:
            placement.review(changes)
        version = self.head[0] + 1  # A move may have completed an installation.
        if self.recent.entries is not None:
            self.recent.note(version, changes)
        if dots is None:
            dots = ()
            for store, _ in changes:
                if store.distributed is not None:
                    dots = self.new_dots(changes, self.clock_us() if time_us is None else time_us)
                    is_entry = position > self.head[1]
                    if is_entry and position in self.logged_runs:
                        dots = as_logged(dots, self.logged_runs.pop(position))
                    break
        recorded = None
        if self.history.is_recording:
            role = "" if committer is None else committer.given_values.session_user
            recorded = self.history.announce(logged, position, dots, bool(merges), role)
        try:
            if self.redo is not None and not is_written:
                is_written = self.redo.rows(logged, position, dots, merges)
            if recorded is not None:
                self.history.add(recorded, dots, merges)
            for store, writes in changes:
                if type(writes) is not dict:
                    if origins := getattr(writes, "origins", None):
                        record_moves(store, version, origins)
                    if type(writes) is SpilledWrites:
                        has_spilled = True
                        continue
                apply = store.apply
                if growth := apply(store, version, writes):
                    self.memory_used += growth
            if has_spilled:
                self.memory_used += apply_spilled(changes, version)
            if dots:
                for store, made in dots:
                    if store.distributed is not None:
                        self.late_dots.record(store.distributed, made)
            self.head = (version, position)
        except BaseException as problem:
            if is_written or self.redo is None:
                self.history.missed = self.history.announced
                if self.may_repair and is_damage(problem) and position > self.head[1]:
                    publish_around_damage(self, position, changes, dots, problem)
                    return
                if isinstance(problem, DiskError):
                    raise halt(self, problem) from None
                with halting(self):
                    finish_publication(self, version, position, changes, dots)
            raise
        holders = self.snapshots.holders
        if committer is not None:
            holders.pop(committer, None)
            if self.snapshots.moving:
                self.snapshots.moving.pop(committer, None)
        for store, writes in changes:
            if holders:
                self.unpruned[store] = None
                self._idle_snapshots.written_rows += len(writes)
                store.storage.keep_versions(len(writes), self.snapshots.all_open)
            else:  # every later snapshot sees this version
                store.storage.prune(None)
            if self.is_debug:
                store.check()
        if self.unpruned:
            self._prune_if_worthwhile()

    def new_dots(
        self, changes: Changes, time_us: int, predecessors: Mapping[StoredTable, StoredTable] | None = None
    ) -> list[StoreDots]:
        """Call `commit_dots.new_dots` for this node, after recording the late dots that the changes build on."""
        late = self.late_dots
        while late.runs and any(late.has_totals_for(store.distributed, writes) for store, writes in changes):
            first = late.runs[0]
            while late.runs and late.runs[0] is first:
                self.record_late_dots()
        return new_dots(self.origin, changes, time_us, self.has_level_4, predecessors)

    def await_saved_drops(self, names: set[str], between: Callable[[], object] = lambda: None) -> None:
        """Wait until these `unsaved_drops` are saved. Raises DiskError if the node has stopped instead."""
        while names & self.unsaved_drops:
            if (failure := self.disk.failure) is not None:
                raise failure.again()
            sleep(0.01)
            between()

    def record_late_dots(self) -> int:
        """Take a step of `LateDots` under the commit lock, and return its cost."""
        with halting(self, DiskError):
            return self.late_dots.step()

    def check_memory(self, overlays: Iterable[Overlay], bound: int) -> None:
        """Raise OperationalError 53200 if these writes, at most `bound` bytes, would pass the limit."""
        self.check_growth([(overlay.store, overlay.writes) for overlay in overlays], bound)

    def check_rewrite(self, before: Iterable[StoredTable], after: Iterable[StoredTable], changes: Changes) -> None:
        """Raise OperationalError 53200 if replacing the tables `before` by `after`, with `changes`, would pass the
        limit.
        """
        if self.memory_limit is None:
            return
        old, new = set(before), set(after)
        growth = sum(store.size for store in new - old) - sum(store.size for store in old - new)
        self.check_growth(changes, self.memory_limit + 1 if changes else growth, growth)

    def check_growth(self, changes: Changes, bound: int, growth: int = 0) -> None:
        """Raise OperationalError 53200 if `changes` and `growth` more bytes, at most `bound` in all, would pass the
        limit.
        """
        limit = self.memory_limit
        if limit is None or self.memory_used + bound <= self.memory_ceiling:
            return
        allowed = self.allowed_growth
        if allowed is None:
            self.memory_ceiling = limit - self.scan_bytes
            if self.memory_used + bound > self.memory_ceiling:
                self.forget_scans()
        if self.memory_used + bound <= limit and (allowed is None or bound <= allowed):
            return
        for store, writes in changes:
            if store.is_on_disk or self.placement.allows_disk(store.definition):
                continue
            if type(writes) is SpilledWrites and (batch := batch_in_memory(writes)) and batch.has_rows_of(store):
                growth, allowed = growth + batch.growth, None  # The process has grown already.
                continue
            assert store.size_of is not None
            for key, row in writes.items():
                before = store.newest(key)
                growth += (store.size_of(row) if row is not None else 0) - (store.size_of(before) if before else 0)
        if growth > 0 and self.memory_used + growth > limit:
            raise refuse_growth(limit, self.memory_used, growth)
        if allowed is not None and growth > allowed:
            raise refuse_for_lack_of_memory(growth)

    @property
    def scan_bytes(self) -> int:
        """The estimated size of the scan caches."""
        return sum(store.storage.cache_size() for store in list(self.tables.values()))

    def room_for_scans(self) -> int:
        """Return the bytes still available to scan caches. Requires a memory limit."""
        assert self.memory_limit is not None
        self.memory_ceiling = 0
        return self.memory_limit - self.memory_used - self.scan_bytes if self.allowed_growth is None else 0

    def forget_scans(self) -> None:
        """Evict all scan caches."""
        for store in list(self.tables.values()):
            store.storage.drop_caches()

    def prune(self) -> None:
        """Remove row versions that no snapshot needs, or leave that to a commit in progress."""
        self.prune_wanted = True
        while self.prune_wanted and not self.commit_lock.locked():
            with self.commit_lock:
                self.prune_wanted = False
                self._prune_if_worthwhile()

    def _prune_if_worthwhile(self) -> None:
        is_due = not self.snapshots.holders or not self.head[0] % _PRUNE_EVERY or self.rebuilt_at == self.head[0]
        for store in self.unpruned:
            if is_due or store.version_count() > _FEW_CHAINS:
                self.prune_locked()
                return

    def _prune_if_wanted(self) -> None:
        """After giving back the commit lock: a reader that ended meanwhile left its pruning to us."""
        if self.prune_wanted:
            self.prune()

    def prune_locked(self) -> None:
        """Drop what no open snapshot needs; the caller holds the commit lock."""
        self.prune_tables()
        if self.unpruned:
            self._idle_snapshots.release_if_due(self)
            if self._old_snapshots.is_due:
                self._old_snapshots.review(self.unpruned.keys() - self.installing, self.head[0])
        if self.converting:
            self.convert_some(next(iter(self.converting)))

    def prune_tables(self) -> None:
        """Drop the row versions before the oldest floor. The caller holds the commit lock."""
        floor = self.snapshots.oldest_floor() if self.snapshots.holders else None
        kept: dict[StoredTable, None] = {}
        for store in self.unpruned:
            if store.former is not None:
                store.forget_formers(floor)
            if not store.storage.prune(floor) or store.former is not None:
                kept[store] = None
        self.unpruned = kept

    def convert_some(self, store: StoredTable, least: int = 0) -> None:
        """Rewrite some rows of a table in `converting`, and move it to the end. The caller holds the commit lock."""
        earlier = store.disposals()[0]
        self.memory_used += store.storage.convert_some(least)
        del self.converting[store]
        if store.storage.is_converting:
            self.converting[store] = None
        else:
            self.on_discarded({earlier: footprint_of([store]).get(store.disposals()[0], 0)})
        if self.converting:
            self.unpruned[next(iter(self.converting))] = None

    def set_sequence(self, sequence_id: int, upcoming: int, increment: int | None = None) -> None:
        """Set the next value of a sequence on all nodes."""
        log = self.sequences_through
        if log is None:
            with self.commit_lock:
                if self.redo is not None:
                    self.redo.sequence(sequence_id, upcoming)
                self.sequences.set(sequence_id, upcoming, increment)
        else:
            log.set(sequence_id, upcoming, increment)

    @property
    def sequences_through(self) -> SequenceLog | None:
        """The log that replicates sequence changes, or None in a standalone database."""
        return self.sequence_log if self.in_cluster or self.sequence_log is None else Detached()
