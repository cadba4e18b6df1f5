"""The database engine: local commits, two-phase commits through the replicated log, and DDL.

`Database` joins transactions, DDL execution and replication. Its base class in :mod:`exdbsql.engine.txn.shared.state`
holds the tables and publishes versions.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from exdbsql.engine.bulk.costs import spill_for_commit
from exdbsql.engine.bulk.publication import long_commit, prepared_locally
from exdbsql.engine.ddl.ddl_commits import apply_with_ddl, commit_with_ddl, note_index_keys, prepare_with_ddl
from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.ddl.index_problems import review_table
from exdbsql.engine.ddl.node_local_rows import node_local_writes
from exdbsql.engine.ddl.remote_ddl import follow_remote_ddl, must_follow
from exdbsql.engine.ddl.transactional import drop_temporary, execute_in_transaction
from exdbsql.engine.distributed.exchange import Exchange
from exdbsql.engine.mvcc.dots.origins import origin_of
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.replication import replicated_state
from exdbsql.engine.replication.snapshot_import import SnapshotImport
from exdbsql.engine.txn import commits
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.certifying.certification import certify, proven_changes, resolve
from exdbsql.engine.txn.certifying.index_keys import CostlyKeys
from exdbsql.engine.txn.certifying.moved_rows import with_guessed_origins
from exdbsql.engine.txn.certifying.write_set import WriteSet, write_set_of
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.reading.read_set import ReadSet
from exdbsql.engine.txn.serializable import (
    SerializableTransaction,
    check_pending,
    check_reads,
    local_part,
)
from exdbsql.engine.txn.shared.faults import require_room
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.system.stream_events import guarded_values, note_definitions, note_deletions
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.waivers import waivers_of
from exdbsql.schema.errors import ConflictError, Error, InternalError
from exdbsql.schema.memory.gc_untracking import BULK
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED, TableKind
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.model.system_databases import with_alias


class _AlteredTableError(Exception):
    """A commit must release the commit lock, convert its writes after another node's DDL, and start over."""


class Database(EngineState):
    """A database engine. A write-ahead log can make it durable."""

    def __init__(
        self,
        dictionary: Dictionary,
        *,
        node_id: int = 0,
        memory_limit: int | None = None,
        debug: bool = False,
        settings: StorageSettings | None = None,
    ) -> None:
        super().__init__(dictionary, node_id, memory_limit, debug, settings)
        self.exchange = Exchange(self)
        self.expects_staged: Callable[[], bool] = bool
        """Whether the log has parts of a staged commit (R17), which may precede a commit that is prepared now."""
        adopt(self, dictionary)

    def add_alias(self, name: str) -> None:
        """Let a reserved name stand for the default database. The caller holds the commit lock."""
        if (made := with_alias(self.dictionary, name)) is not self.dictionary:
            self.dictionary, self.in_force = made, Definitions(made, self.tables)

    # Cluster membership

    def enter_cluster(self, node_id: int, incarnation: int) -> None:
        """Route replicated commits through the log, and put this node's identity in dots and row ids.

        A restarted diskless node has lost its DISTRIBUTED rows. `incarnation` separates its new dots from its old ones
        (R10).
        """
        with self.commit_lock:
            self.node_id = node_id
            self.origin = origin_of(node_id, incarnation)
            self.in_cluster = True
            self.row_ids.enter_cluster(node_id)

    def leave_cluster(self) -> None:
        """Commit replicated tables locally from now on."""
        self.in_cluster = False

    def return_to_cluster(self) -> None:
        """Resume committing through the log, with the same identity in dots and row ids."""
        with self.commit_lock:
            self.in_cluster = True

    # Commits

    def note_deletions(self, transaction: Transaction, overlay: Overlay, writes: Writes) -> None:
        """See `EngineState`."""
        note_deletions(transaction, overlay, writes)

    def commit_locally(self, transaction: Transaction, has_keys: bool = False) -> None:
        """Commit without the log. The caller ends a transaction that fails or has executed DDL.

        `has_keys` says that costly indexes know the values of its rows.

        Raises:
            ConflictError, IntegrityError: as ``Transaction.commit`` says.
            InternalError: it changed replicated tables and the database is in a cluster.
        """
        by_table, rows, has_files = transaction.by_table, 0, self.redo is not None or self.disk.is_open
        needs_keys = False
        for store in by_table:
            rows += len(by_table[store].writes)
            if store.costly_indexes:
                needs_keys = not has_keys
        if (has_files or rows >= BULK) and spill_for_commit(transaction) and transaction not in self.long_commits:
            with long_commit(transaction):
                self.commit_locally(transaction, has_keys)
            return
        if transaction.has_spilled:
            transaction.has_spilled = False
            with self._counting_log(transaction), prepared_locally(self, transaction):
                self.commit_locally(transaction)
            return
        if has_files:
            require_room(self, transaction)
        if transaction.catalog is not None:
            if self.in_cluster:
                raise InternalError("DDL in a cluster must use the replicated log")
            with self._counting_log(transaction):
                commit_with_ddl(self, transaction, transaction.catalog)
            self.pruner.prune_if_wanted()
            return
        if needs_keys:
            with CostlyKeys(commits.changes_of(transaction)):
                self.commit_locally(transaction, True)
            return
        changes: Changes = []
        try:
            with self.commit_lock:
                version, position = self.head
                log_end = 0 if (redo := self.redo) is None else redo.end  # The lock excludes other commits.
                # If nothing was committed since the snapshot, the checks of the statements still hold.
                is_valid = (
                    version == transaction.snapshot
                    and transaction.is_plain
                    and transaction.has_one_snapshot
                    and not (self.code.has_deferrable or self.in_cluster or transaction.origins)
                    and (self.memory.limit is None or self.memory.used + transaction.bytes_bound <= self.memory.ceiling)
                )
                for store in by_table:
                    writes = by_table[store].writes
                    if not writes or store.is_obsolete or store.kind is not REPLICATED:
                        is_valid = False
                    changes.append((store, writes))
                if is_valid:
                    self.publish(changes, position, (), (), False, transaction)
                elif changes := commits.changes_of(transaction):
                    self._validate(transaction, changes)
                    self.publish(changes, position, None, (), False, transaction)
                if redo is not None:
                    transaction.logged_bytes = redo.end - log_end
        except _AlteredTableError:
            follow_remote_ddl(transaction)
            self.commit_locally(transaction)
            return
        if not changes:
            transaction.end()
        transaction.is_open = False  # `publish` has released the snapshot
        if self.pruner.is_wanted:
            self.pruner.prune()

    @contextmanager
    def _counting_log(self, transaction: Transaction) -> Iterator[None]:
        """Set `logged_bytes`. The records of concurrent commits count too."""
        log_end = 0 if (redo := self.redo) is None else redo.end
        yield
        if redo is not None:
            transaction.logged_bytes = redo.end - log_end

    def _validate(self, transaction: Transaction, changes: Changes) -> None:
        if transaction.snapshot < self.ddl_versions.altered_at and must_follow(transaction):
            raise _AlteredTableError
        if self.in_cluster and any(store.kind is TableKind.REPLICATED for store, _ in changes):
            raise InternalError("a commit to replicated tables in a cluster must use the replicated log")
        if isinstance(transaction, SerializableTransaction):
            check_reads(self, transaction)
            check_pending(self.pending_reads.values(), changes, None, transaction)
        commits.check_commit(changes, transaction, transaction, self.links, self.code, self.head[0])
        if self.memory.limit is not None:
            self.memory.check_growth(changes, transaction.bytes_bound)

    def prepare_commit(
        self, transaction: Transaction, announce: Callable[[PreparedCommit], None] | None = None, ends: bool = True
    ) -> PreparedCommit:
        """Validate and end a transaction, and return its pending commit for the replicated log.

        The caller must pass the result to `apply_write_set` or `abort_prepared`.

        Args:
            transaction: what to commit.
            announce: called with the prepared commit before anything is reserved, so that an interrupt on the way back
                cannot lose it.
            ends: False leaves a transaction without DDL open, so that it can be prepared again after an abort.

        Raises:
            ConflictError, IntegrityError: as ``Transaction.commit``; nothing is pending then.
            OperationalError: 53200, the memory limit.
        """
        if transaction.catalog is not None:
            try:
                require_room(self, transaction)
                return prepare_with_ddl(self, transaction, transaction.catalog, announce)
            finally:
                transaction.end()
        changes = commits.changes_of(transaction)
        replicated, local = commits.split_by_kind(changes)
        reads: ReadSet | None
        if isinstance(transaction, SerializableTransaction):
            reads, local_reads = transaction.reads, local_part(transaction.reads)
        else:
            reads, local_reads = transaction.shared, None
        if transaction.emptied:
            reads = commits.with_replaced_tables(reads or {}, transaction)
        write_set = write_set_of(
            replicated, transaction.position, commits.read_set_of(transaction, reads) if reads else ()
        )
        if transaction.stream_events is not None:
            write_set.read_set += guarded_values(transaction)
        if transaction.waivers:
            write_set.waivers = waivers_of(transaction, REPLICATED)
        prepared = PreparedCommit(write_set, local, local_reads)
        if announce is not None:
            announce(prepared)
        try:
            if self.redo is not None or self.disk.is_open:
                require_room(self, transaction)
            for store, _ in changes:
                if store.functional_indexes:
                    self._prepare_with_keys(transaction, prepared, changes, replicated)
                    break
            else:
                with self.commit_lock:
                    self._prepare(transaction, prepared, changes)
        except _AlteredTableError:
            follow_remote_ddl(transaction)
            return self.prepare_commit(transaction, announce, ends)
        finally:
            if ends:
                transaction.end()
        return prepared

    def _prepare(self, transaction: Transaction, prepared: PreparedCommit, changes: Changes) -> None:
        if prepared.write_set.tables and transaction.snapshot < self.ddl_versions.state_replaced_at:
            raise constraints.replaced_state_conflict()
        if transaction.snapshot < self.ddl_versions.altered_at and must_follow(transaction):
            raise _AlteredTableError
        if isinstance(transaction, SerializableTransaction):
            check_reads(self, transaction)
            check_pending(self.pending_reads.values(), changes, prepared.local_reads, prepared)
        commits.check_commit(changes, transaction, prepared, self.links, self.code, self.head[0])
        self.memory.check_growth(changes, transaction.bytes_bound)
        # R3: these checks are exact, a summary is not. They also spare a large commit their repetition.
        is_old = transaction.position < self.certification.summary.closed_at
        if is_old or transaction.has_spilled or (transaction.takes_locks and self._lists_unchanged_key(transaction)):
            prepared.write_set.snapshot_position = self.head[1]
        if self.expects_staged():
            for table in prepared.write_set.tables:
                if len(table.rows) < BULK:
                    newest = self.tables_by_id[table.table_id].newest
                    table.new_keys = [key for key in table.rows if newest(key) is None]
        if prepared.local_changes:
            prepared.reserved_in = commits.reserve(prepared.local_changes, prepared, self.links)
        if prepared.local_reads:
            self.pending_reads[prepared] = prepared.local_reads

    def _lists_unchanged_key(self, transaction: Transaction) -> bool:
        """After `check_commit`, whether the history has a written key from a commit that inserted and deleted it."""
        position = transaction.position
        if position == self.head[1]:
            return False
        for store, overlay in transaction.by_table.items():
            if self.certification.may_have_changed(store, position, len(overlay.writes)):
                for key in overlay.writes:
                    if key in store.touched and store.touched[key][0] > position:
                        return True
        return False

    def _prepare_with_keys(
        self, transaction: Transaction, prepared: PreparedCommit, changes: Changes, replicated: Changes
    ) -> None:
        """Compute the keys of functional indexes outside the commit lock, and again if DDL changes the indexes."""
        while True:
            indexes = [store.functional_indexes for store, _ in changes]
            costly = prepared.costly = CostlyKeys(changes)
            for table, (store, writes) in zip(prepared.write_set.tables, replicated, strict=True):
                table.keys = costly.for_entry(store, writes) if store.functional_indexes else None
            with costly, self.commit_lock:
                if indexes == [store.functional_indexes for store, _ in changes]:
                    self._prepare(transaction, prepared, changes)
                    for table in prepared.write_set.tables:
                        if table.keys is not None:
                            table.keys.position = self.head[1]
                    return

    def abort_prepared(self, prepared: PreparedCommit) -> None:
        """Release the reservations of an aborted commit. Does nothing if its outcome was already applied."""
        with self.commit_lock:
            self.close_prepared(prepared)
        self.pruner.prune_if_wanted()

    def commit_prepared_locally(self, prepared: PreparedCommit) -> None:
        """Publish the node-local writes of a commit whose replicated writes arrived in a snapshot."""
        with self.commit_lock:
            if prepared.is_open:
                changes = node_local_writes(self, prepared)
                self.close_prepared(prepared)
                self.publish(changes, self.head[1])
                self.pruner.prune_locked()
        self.pruner.prune_if_wanted()

    def apply_write_set(
        self, position: int, origin_node: int, write_set: WriteSet, prepared: PreparedCommit | None
    ) -> Error | None:
        """Certify and apply one entry of the log; the outcome depends on the entry and the log before it alone (R2).

        Args:
            position: of the entry; above every position applied before.
            origin_node: where the transaction ran; named to those that lose against it.
            write_set: what it changed.
            prepared: on the node where it ran, what ``prepare_commit`` gave: its LOCAL and DISTRIBUTED part commits
                with it.

        Returns:
            None if it committed; else the error, a ConflictError or IntegrityError, which is the same on every node.
        """
        costly = None if prepared is None else prepared.costly
        for table in write_set.tables:
            store = self.tables_by_id.get(table.table_id)
            if store is not None and store.functional_indexes and store.shape == table.shape:
                costly = costly or CostlyKeys()
                costly.add(store, table.rows, table.keys)
        with self.commit_lock:
            outcome, changes = self._certify(position, origin_node, write_set, prepared)
            time_us = None if prepared is None else prepared.time_us
            if self.history.is_recording:
                self.history.entry_stamp = write_set.stamp
            if costly is None or outcome is not None:
                self.publish(changes, position, time_us=time_us)
            else:
                with costly:  # only now, because the old keys of an entry that aborts may be those of other rows
                    self.publish(changes, position, time_us=time_us)
                    note_index_keys(self, position, write_set)
            if prepared is not None:
                for store, _ in prepared.local_changes:  # An index may be newer than these rows.
                    review_table(self, store, ())
        if self.pruner.is_wanted:
            self.pruner.prune()
        return outcome

    def _certify(
        self, position: int, origin_node: int, write_set: WriteSet, prepared: PreparedCommit | None
    ) -> tuple[Error | None, Changes]:
        self._require_later(position)
        self.certification.advance(position)
        proven = proven_changes(self, position, write_set, self.code)
        outcome = certify(self, position, write_set) if proven is None else None
        changes: Changes = []
        if outcome is None:
            changes = proven or resolve(self, write_set)
            if not self.certification.claims.are_required and self.snapshots.holders:  # below feature level 3
                changes = [(store, with_guessed_origins(store, writes)) for store, writes in changes]
            if proven is None:
                self.certification.remember_writes(position, origin_node, write_set, self.tables_by_id)
            else:
                self.certification.remember(position, origin_node, changes)
            if prepared is not None and prepared.is_open and prepared.local_changes:
                changes = changes + [change for change in prepared.local_changes if not change[0].is_obsolete]
        if prepared is not None:
            self.close_prepared(prepared)
        return outcome, changes

    def _require_later(self, position: int) -> None:
        if position <= self.head[1]:
            raise InternalError(f"log position {position} was already applied; the database is at {self.head[1]}")

    # Definitions

    def execute_ddl_in(self, transaction: Transaction, statement: DdlStatement) -> None:
        """Implement `Transaction.execute_ddl`."""
        before = transaction.below
        execute_in_transaction(self, transaction, statement)
        if transaction.stream_events is not None:
            note_definitions(transaction, transaction.stream_events, before)

    def drop_temporary_in(self, transaction: Transaction) -> None:
        """Implement `Transaction.drop_temporary`."""
        drop_temporary(transaction)

    def execute_ddl(self, statement: DdlStatement) -> None:
        """Execute one DDL statement as a transaction, without replication. Errors are those of `Transaction`."""
        while True:
            transaction = self.begin()
            try:
                transaction.execute_ddl(statement)
                transaction.commit()
                return
            except ConflictError:
                if self.head[0] == transaction.snapshot:
                    raise
            finally:
                transaction.end()

    def apply_ddl(
        self,
        position: int,
        origin_node: int,
        resolved: ResolvedDdl,
        write_set: WriteSet,
        prepared: PreparedCommit | None,
    ) -> Error | None:
        """Certify and apply an entry with the DDL and rows of one transaction; else as `apply_write_set`."""
        return self.apply_entry(
            position, lambda: apply_with_ddl(self, position, origin_node, resolved, write_set, prepared)
        )

    def apply_entry(self, position: int, apply: Callable[[], Error | None]) -> Error | None:
        """Call `apply` under the commit lock for the entry at `position`. It must advance `head` to there."""
        with self.commit_lock:
            self._require_later(position)
            self.certification.advance(position)
            outcome = apply()
            self.pruner.prune_locked()
        self.pruner.prune_if_wanted()
        return outcome

    # Sequences

    def apply_to_sequences(self, position: int, change: Callable[[], object]) -> object:
        """Apply a log entry that changes only the position of a sequence. Return the result of `change`."""
        with self.commit_lock:
            self._require_later(position)
            self.certification.advance(position)
            self.advance(self.head[0], position)
            return change()

    def export_replicated(self, max_rows: int = 0, max_bytes: int = 0, by_column: bool = False) -> Iterator[bytes]:
        """The replicated state as chunks; :func:`exdbsql.engine.replication.replicated_state.export_replicated`."""
        return replicated_state.export_replicated(self, max_rows, max_bytes, by_column)

    def import_replicated(self, chunks: Iterable[bytes], committed: Iterable[PreparedCommit] = ()) -> None:
        """Replace the replicated state by a snapshot's, atomically (:class:`SnapshotImport`)."""
        snapshot = SnapshotImport(self)
        for chunk in chunks:
            snapshot.add(chunk)
        snapshot.install(committed)

    def stats(self) -> dict[str, Any]:
        """Figures for an operator: rows, versions kept, open transactions, positions, memory."""
        return {
            "open_transactions": len(self.snapshots),
            "rows": {name: store.count() for name, store in self.tables.items()},
            "version_chains": {name: store.version_count() for name, store in self.tables.items()},
            "certification_keys": sum(len(store.touched) for store in self.tables.values()),
            "memory_used": self.memory.used + self.memory.scan_bytes,
        }
