"""The state that the transactions of a database share, and the publication of new versions.

`head` holds the newest visible version and its log position as one value, so a snapshot knows which position it saw.
A standalone database never advances the position. Only this module changes `head`, under the commit lock:

- `publish` logs rows, applies them, and makes them visible. Commits, small exchanges and snapshots use it.
- `advance` is that last step alone. DDL, a large exchange and an interrupted commit have applied their changes already.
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
from exdbsql.engine.log.features import Features
from exdbsql.engine.log.redo import Merge, Redo
from exdbsql.engine.mvcc.base.snapshots import SnapshotRegistry
from exdbsql.engine.mvcc.memory_account import MemoryAccount
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import apply_spilled
from exdbsql.engine.mvcc.subjects import subject_of
from exdbsql.engine.mvcc.tables.catalog import Definitions, table_of
from exdbsql.engine.mvcc.tables.commit_dots import LoggedRuns, TableDots, as_logged, new_dots
from exdbsql.engine.mvcc.tables.commit_outlines import record_outline
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.row_counts import RowCountsByDatabase
from exdbsql.engine.mvcc.tables.row_ids import RowIds
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.placement import Placement
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.placement.sizes import Demand
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.engine.txn.certifying.certification import CertificationHistory
from exdbsql.engine.txn.certifying.moved_rows import record_deletions, record_moves
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS, ForeignKeyGraph
from exdbsql.engine.txn.integrity.table_code import SchemaCode
from exdbsql.engine.txn.large.late_dots import LateDots
from exdbsql.engine.txn.large.spilling import must_move
from exdbsql.engine.txn.reading.read_set import ReadSet
from exdbsql.engine.txn.sequences import Detached, SequenceLog, SequenceValues
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.shared.ddl_versions import DdlVersions
from exdbsql.engine.txn.shared.faults import Health, finish_publication, halt, halting, publish_around_damage
from exdbsql.engine.txn.shared.pruning import Pruner
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.credentials.keyring import Keyring
from exdbsql.schema.distribution.hybrid_clock import wall_clock_us
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE
from exdbsql.schema.memory.lazy_free import Footprint
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import EVENT_TABLES, SYSTEM_TABLES
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.threads.jobs import Scheduler
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.supervisor import Supervisor

_SNAPSHOT_LEVELS: Final = (REPEATABLE_READ, READ_COMMITTED)


def _head_of(database: ref[EngineState]) -> object:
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
        memory: counts the bytes of rows against the limit.
        pruner: removes old row versions.
        ddl_versions: when definitions last changed.
        features: what the feature level allows.
        health: whether the database is closed, halted or damaged.
        hooks: the calls to higher layers.
        is_debug: whether each commit verifies the tables it changed.
        commit_lock: held while a commit validates and publishes. Readers never wait for it.
        node_id: this node's id in its cluster, or 0.
        disk: the files of the tables that are on disk.
        supervisor: starts the background threads.
        jobs: schedules the long work.
        placement: moves tables between memory and disk.
        installing: the tables into which a large exchange is being installed.
        advance_installation: takes a step of that installation.
        is_site: whether this is a hub_only node, which keeps no history for the cluster's slots.
        online_builds: the running and finished builds of pending commits, by key.
        long_commits: the committing transactions that may keep the commit lock for seconds.
        logged_runs: during a node's recovery, the dots that its large commits had, by the position of their entry.
        pending_reads: prepared SERIALIZABLE commits that read LOCAL or DISTRIBUTED tables.
        redo: logs changes before they are published; None if the database is not durable.
        history: records the commits for the archive and the replication slots.
        unsaved_drops: names the drops whose unshipped rows a thread is still saving. A checkpoint would lose these.
        keyring: seals and opens password verifiers.
    """

    # Every commit reads these attributes, and slots are faster than the dictionary that holds the others.
    __slots__ = (
        *("__dict__", "__weakref__", "code", "commit_lock", "dictionary", "head", "in_force", "is_debug"),
        *("health", "placement", "pruner", "redo", "installing", "sequences", "snapshots"),
        *("ddl_versions", "disk", "features", "history", "in_cluster", "links", "memory", "row_ids"),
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
        self.links = ForeignKeyGraph(uses_casts=lambda: self.features.rules.casts_references)
        self.code = SchemaCode({}, NO_LINKS)
        self.sequences = SequenceValues()
        self.sequence_log: SequenceLog | None = None
        self.online_builds: dict[bytes, Builds] = {}
        self.head: tuple[int, int] = (0, 0)
        self.snapshots = SnapshotRegistry()
        self.pending_reads: dict[PreparedCommit, ReadSet] = {}
        self.commit_lock = new_lock()
        self.node_id = node_id
        self.memory: MemoryAccount = MemoryAccount(
            memory_limit, lambda: self.tables, lambda table: self.placement.allows_disk(table)
        )
        self.ddl_versions = DdlVersions()
        self.features = Features()
        self.health = Health()
        self.hooks = Hooks()
        self.supervisor = Supervisor()
        self.jobs = Scheduler(self.supervisor, partial(_head_of, ref(self)))
        self.placement = Placement(self, settings)
        self.disk: Disk = Disk(memory_bytes=self.placement.settings.cache_bytes(memory_limit), jobs=self.jobs)
        self.disk.is_committing = self.commit_lock.locked
        self.disk.damaged_files.subject_of = partial(subject_of, ref(self))
        self.pruner: Pruner = Pruner(self)
        self.row_ids = RowIds()
        self.certification = CertificationHistory()
        self.in_cluster = self.is_site = False
        self.installing: frozenset[StoredTable] = frozenset()
        self.advance_installation: Callable[[], object] = lambda: None
        self.late_dots = LateDots()
        self.long_commits: set[Transaction] = set()
        self.logged_runs: dict[int, LoggedRuns] = {}
        self.is_debug = debug
        self.redo: Redo | None = None
        self.unsaved_drops: set[str] = set()
        self.keyring = Keyring()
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
        if self.health.is_closed:
            raise self.health.refusal()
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
        self.health.close()
        self.jobs.close()
        self.history.close()
        self.placement.close()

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
        dots: Sequence[TableDots] | None = None,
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
        if self.health.failure is not None:
            raise self.health.failure.again()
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
        if dots is None:
            dots = ()
            for store, _ in changes:
                if store.distributed is not None:
                    dots = self.new_dots(changes, self.clock_us() if time_us is None else time_us)
                    is_entry = position > self.head[1]
                    if is_entry and position in self.logged_runs:
                        dots = as_logged(dots, self.logged_runs.pop(position))
                    break
        if dots and not merges and self.features.has_level_6():
            record_outline(changes, dots)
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
                    self.memory.used += growth
            if has_spilled:
                self.memory.used += apply_spilled(changes, version)
            if dots:
                for store, made in dots:
                    if store.distributed is not None:
                        self.late_dots.record(store.distributed, made)
            self.head = (version, position)  # This inlines `advance`, because every commit passes here.
        except BaseException as problem:
            if is_written or self.redo is None:
                self.history.missed = self.history.announced
                if self.health.may_repair and is_damage(problem) and position > self.head[1]:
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
                record_deletions(store, version, writes, holders)
                self.pruner.unpruned[store] = None
                self.pruner.idle_snapshots.written_rows += len(writes)
                if store.storage.keep_versions(len(writes)):
                    self.pruner.thin([store])
            else:  # every later snapshot sees this version
                store.storage.prune(None)
            if self.is_debug:
                store.check()
        if self.pruner.unpruned:
            self.pruner.prune_if_worthwhile()

    def advance(self, version: int, position: int, changed: Iterable[StoredTable] = ()) -> None:
        """Show new snapshots all that was applied up to `version`. The caller holds the commit lock.

        `changed` are the tables in which it has left old row versions. A repeated call has no further effect.
        """
        assert version >= self.head[0], "a published version is never withdrawn"
        self.pruner.unpruned.update(dict.fromkeys(changed))
        self.head = (version, position)

    def new_dots(
        self,
        changes: Changes,
        time_us: int,
        made: Dictionary | None = None,
        predecessors: Mapping[StoredTable, StoredTable] | None = None,
    ) -> list[TableDots]:
        """Call `commit_dots.new_dots` for this node, after recording the late dots that the changes build on.

        `made` is the dictionary of a commit with DDL that is not installed yet.
        """
        late = self.late_dots
        while late.runs and any(late.has_states_for(store.distributed, writes) for store, writes in changes):
            first = late.runs[0]
            while late.runs and late.runs[0] is first:
                self.record_late_dots()
        dictionary = self.dictionary if made is None else made
        return new_dots(self.origin, changes, dictionary, time_us, predecessors)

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


class Hooks:
    """The calls from the engine to the layers above it, which set these attributes.

    Attributes:
        has_other_writers: whether a long commit could delay another session or node.
        members_have_room: whether the other nodes can apply writes to these table ids in one step. It waits for them.
        on_database_removed: called under the commit lock with the name of a dropped or renamed database.
        on_discarded: called with storage and dropped tables that no new snapshot can read. It must not block.
        on_doubtful_rows: called with definitions and node-local rows, before DDL or a snapshot may discard these.
        on_late_constraint: called with the id of a table whose rows may break a new constraint. It must not block.
        on_access_changed: called after roles, privileges, stored settings or homes have changed, or the node has joined.
            The commit lock may be held, so it must neither block nor raise.
        after_schema_change: called under the commit lock, with the definitions that were replaced.
    """

    __slots__ = (
        "after_schema_change",
        "has_other_writers",
        "members_have_room",
        "on_access_changed",
        "on_database_removed",
        "on_discarded",
        "on_doubtful_rows",
        "on_late_constraint",
    )

    def __init__(self) -> None:
        self.on_access_changed: Callable[[], None] = lambda: None
        self.on_database_removed: Callable[[str], None] = lambda name: None
        self.on_discarded: Callable[[Footprint, Iterable[StoredTable]], None] = lambda storage, tables: None
        self.on_doubtful_rows: Callable[[Dictionary, list[DoubtfulRows]], None] = lambda definitions, rows: None
        self.on_late_constraint: Callable[[int], None] = lambda table_id: None
        self.after_schema_change: Callable[[Definitions], None] = lambda before: None
        self.has_other_writers: Callable[[], bool] = bool
        self.members_have_room: Callable[[list[int], Demand], bool] = lambda table_ids, demand: True
