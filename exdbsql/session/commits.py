"""Commits and rolls back a session's transactions."""

from collections.abc import Callable, Sequence
from functools import partial
from time import perf_counter

from exdbsql.cluster.replica.lock_epochs import locks_lost
from exdbsql.cluster.threads import callbacks
from exdbsql.commands.configuration.settings import Settings
from exdbsql.common.large_input import COPIES, LARGE_BYTES
from exdbsql.engine.bulk.publication import late_run_to_await
from exdbsql.engine.ddl.ddl_commits import is_repeatable
from exdbsql.engine.ddl.rebase import rebase
from exdbsql.engine.ddl.resolution import catch_up
from exdbsql.engine.ddl.table_locks import implied_locks, indexed_tables, is_concurrent, rewritten_tables
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.txn.certifying.certification import WINDOW
from exdbsql.engine.txn.integrity.constraints import unique_conflict, was_looked_for
from exdbsql.engine.txn.large.spilling import largest_piece
from exdbsql.engine.txn.system.transaction_ids import FIRST_SITE_ID, lost_id, write_outcome
from exdbsql.engine.txn.transaction import Transaction, goes_through_log
from exdbsql.engine.txn.triggers.deferred import fire_deferred
from exdbsql.replication import commit_ids
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ConflictError, Error, IntegrityError, OperationalError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, REPEATABLE_READ
from exdbsql.schema.model.objects.system_tables import COUNTED_TABLES, LARGE_OBJECTS
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.threads.cancellation import BUSY
from exdbsql.schema.threads.preemption import blocking, give_way
from exdbsql.session.limits.reservations import Reservation
from exdbsql.session.locking.coordination import SessionCoordination
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.transactions.attempts import retry
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.transaction_block import TransactionBlock


class Committer:
    """Ends the transactions of one session.

    Attributes:
        records_requests: whether its commits write to :mod:`exdbsql.engine.txn.system.last_commits`.
    """

    def __init__(
        self,
        settings: Settings,
        block: TransactionBlock,
        locks: SessionCoordination,
        guard: ConcurrencyGuard,
        timer: StatementTimer,
        consistency: Consistency,
        check_login: Callable[[Transaction, bool], None],
        reservation: Reservation,
    ) -> None:
        self._reservation = reservation
        self.settings, self._block, self._locks, self._guard, self._timer = settings, block, locks, guard, timer
        self._database, self._engine, self._consistency = locks.database, locks.database.engine, consistency
        self._check_login, self.records_requests = check_login, False
        self._counted_tables = self._engine.tables_by_id[COUNTED_TABLES.id]
        self._commits_wait = self._database.replication is not None or self._database.storage is not None

    def commit(self) -> None:
        """Commit the open transaction, if there is one; returns only if it is committed.

        Raises:
            OperationalError: a statement had failed (25P02); the transaction is rolled back.
            Error: what :meth:`Database.commit` raises; the transaction is over.
        """
        block, running, timer = self._block, self._guard.running, self._timer
        if running.thread or callbacks.inside or block.failed:
            self._check_may_commit()
        if block.cursors:
            self._complete_cursors()
        running.thread = BUSY
        try:
            timer.started = perf_counter() if timer.untimed_above or self._commits_wait else None
            self.commit_block()
        finally:
            running.thread = running.at_rest
            self._locks.effects.clear()
            if timer.started is not None:
                timer.end("COMMIT")

    def _check_may_commit(self) -> None:
        self._guard.check_not_running("commit()")
        if self._block.failed:
            self._block.rollback()
            raise OperationalError(
                "the transaction was rolled back, because a statement in it had failed",
                sqlstate=states.IN_FAILED_SQL_TRANSACTION,
            )
        if self._guard.running.thread:  # another thread has ended the session and rolled back its transaction
            raise self._guard.why_not()

    def _complete_cursors(self) -> None:
        try:
            cursors = self._block.cursors_to_complete()
            for cursor in cursors:
                self._guard.run_cancellable(cursor.rows.detach)
            for cursor in cursors if self._block.has_writes else ():  # Their errors must undo the writes.
                self._guard.run_cancellable(cursor.rows.load_all)
        except BaseException:
            self._block.rollback()
            raise

    def commit_block(self) -> None:
        """Commit the block's transaction and end the block."""
        self._guard.running.thread = BUSY
        block = self._block
        transaction = block.transaction
        try:
            if transaction is not None:
                has_only_ddl = transaction.catalog is not None and is_repeatable(transaction)
                try:
                    self._commit_any(transaction)
                except ConflictError as conflict:
                    if not has_only_ddl or self._locks.has_shared_rows:  # A retry would not check the locked rows.
                        raise
                    retry(self._locks, conflict, partial(self._commit_ddl_again, transaction))
        except BaseException as problem:
            try:
                if isinstance(problem, Error):
                    self._guard.redact(problem)
            finally:
                block.rollback()
            raise
        block.finish()

    def fire_deferred(self, transaction: Transaction, at_commit: bool = True) -> None:
        """Fire the deferred triggers, or those that are no longer deferred. They can be cancelled."""
        if transaction.deferred_events is not None:
            fire = partial(self._locks.run_routines, partial(fire_deferred, at_commit=at_commit), transaction)
            self._guard.in_callers_context(self._guard.running.run, fire)

    def _replace_snapshot(self, transaction: Transaction) -> None:
        """Deferred triggers and the locks of a commit read rows, for which the old snapshot may lack versions or tables."""
        if transaction.catalog is not None or transaction.emptied:
            transaction.await_release()
        else:
            self._block.refresh_snapshot(transaction)

    def _commit_any(self, transaction: Transaction) -> None:
        if transaction.released is not None:
            try:
                self._replace_snapshot(transaction)
            except ConflictError as conflict:
                self._locks.lost(transaction, conflict)
                raise
        if transaction.deferred_events is not None:
            self.fire_deferred(transaction)
        if transaction.catalog is None:
            self.commit_transaction(transaction)
        else:
            self._commit_ddl(transaction)

    def _commit_ddl_again(self, former: Transaction, conflict: ConflictError, _: int) -> None:
        """Execute a transaction with only DDL again, so that it commits if its statements are still valid."""
        if self._locks.has_lost_locks or former.catalog is None:
            raise conflict
        former.end()
        self._database.catch_up()
        transaction = self._in_place_of(former)
        try:
            transaction.open_snapshot()
            self._commit_ddl(transaction, former.catalog.steps)
        finally:
            transaction.end()

    def _commit_ddl(self, transaction: Transaction, steps: Sequence[DdlStatement] = ()) -> None:
        """Execute `steps`, prepare the commit (R15) and commit. Only the last cannot be cancelled."""

        def prepare() -> None:
            for step in steps:
                transaction.execute_ddl(step)
            if transaction.catalog is not None and transaction.catalog.merged_from is not None:
                rebase(self._engine, transaction, transaction.catalog)
            self._database.rehearse(transaction)

        try:
            self._locks.run_ddl(transaction, prepare)
            private = (
                [(one.name, one.counts) for one in transaction.catalog.own.values()] if transaction.catalog else []
            )
            unsaved = set(self._engine.unsaved_drops)
            self.commit_transaction(transaction)
            for name, counts in private:
                if (store := self._engine.tables.get(name)) is not None:
                    store.counts.keep_maintenance(counts)
        finally:
            if transaction.builds is not None:
                transaction.builds.close()
        if unsaved := self._engine.unsaved_drops - unsaved:
            self._await_saved_drops(transaction, unsaved)

    def _await_saved_drops(self, committed: Transaction, names: set[str]) -> None:
        """The wait needs no locks. A cancellation ends it without an error, because the DDL has committed."""

        def wait() -> None:
            with blocking():
                self._engine.await_saved_drops(names, give_way)

        self._locks.release()
        try:
            self._locks.run_ddl(committed, wait)
        except OperationalError as error:
            if isinstance(error, DiskError):
                raise

    def _in_place_of(self, former: Transaction) -> Transaction:
        transaction = Transaction(self._engine, False, REPEATABLE_READ, former.given_values)
        transaction.takes_locks, transaction.has_unlisted_reads = former.takes_locks, False
        transaction.locker = former.locker
        transaction.use_temporary(former.temporary)
        return transaction

    def _commit_notifying(self, transaction: Transaction) -> None:
        self._locks.notifications.commit(self._locks.database_name, partial(self._consistency.commit, transaction))

    def commit_transaction(self, transaction: Transaction) -> None:
        """Every transaction of a session commits through this method. If it raises, the caller must roll back."""
        if (transaction.bytes_bound > LARGE_BYTES or transaction.has_spilled) and self._reservation.is_limited:
            with self._reservation.holding(COPIES * largest_piece(transaction), "the commit"):
                self._commit_transaction(transaction)
        else:
            self._commit_transaction(transaction)

    def _commit_transaction(self, transaction: Transaction) -> None:
        locks = self._locks
        try:
            if self._engine.history.is_recording:
                self._await_history(transaction)
            if self._engine.late_dots.runs:
                self._await_row_states(transaction)
            if transaction.needed_tables and self._engine.code.has_deferrable:
                locks.lock_deferred_tables(transaction)
                is_outdated = transaction.snapshot < self._engine.ddl_versions.replaced_at
                if is_outdated and transaction.isolation == READ_COMMITTED:
                    self._replace_snapshot(transaction)
            if locks.guarded and (
                not locks.waits or locks.checks_commit or self._engine.code.has_deferrable or not transaction.is_plain
            ):
                self._lock(transaction)
            if locks.ids.own is not None or self._counted_tables.storage.count():
                self._write_system_rows(transaction)
            if self.records_requests and (transaction.has_writes or (locks.active and locks.notifications.pending)):
                self._write_request(transaction)
            if locks.epoch is not None:
                self._check_epoch(transaction)
            if not transaction.is_plain or self._commits_wait or (locks.active and locks.notifications.pending):
                self._commit_with_steps(transaction)
            elif transaction.by_table:
                self._engine.commit_locally(transaction)
            else:
                transaction.end()
        except IntegrityError as error:
            if not was_looked_for(error, transaction.arbiters):  # as in `Database.commit`
                raise
            locks.lost(transaction, taken := unique_conflict(error))
            raise taken from error
        except ConflictError as conflict:
            locks.lost(transaction, conflict)
            raise
        locks.counters.commits += 1

    def _await_history(self, transaction: Transaction) -> None:
        rows = sum(len(one.writes) for one in transaction.overlays)

        def wait() -> None:
            while self._engine.history.delays(rows):
                self._locks.pause()

        if self._engine.history.delays(rows):
            self._guard.running.run(wait)

    def _await_row_states(self, transaction: Transaction) -> None:
        """Wait for the late states of the written rows. The commit would otherwise record their whole run at once."""
        late, awaited = self._engine.late_dots, late_run_to_await(self._engine, transaction)

        def wait() -> None:
            while late.committers and any(run is awaited for _, run, _ in tuple(late.runs)):
                self._locks.pause()

        if awaited is not None:
            self._guard.running.run(wait)

    def _write_system_rows(self, transaction: Transaction) -> None:
        """These rows need no locks, so they are written after those of the commit are taken."""
        keeper, own = self._database.system_keeper, self._locks.ids.own
        transaction.is_read_only = False  # It may have an ID, or have become read-only after its changes.
        keeper.write_counts(transaction)
        if own is not None:
            if keeper.is_detached and own.id < FIRST_SITE_ID:
                raise lost_id()
            write_outcome(transaction, own)

    def _write_request(self, transaction: Transaction) -> None:
        if (name := commit_ids.current.get()) is not None:
            transaction.is_read_only = False  # It may have become read-only after its changes.
            self._database.system_keeper.last_commits.write(transaction, *commit_ids.parts_of(name))

    def _check_epoch(self, transaction: Transaction) -> None:
        """Fail if the locks are lost. The log cannot fence a commit of node-local rows, so its node catches up first."""
        if goes_through_log(transaction):
            self._locks.require_quorum()
        elif not self._locks.has_leader_locks:
            return
        elif transaction.has_writes:
            self._locks.require_quorum()
            self._database.catch_up()
        if self._locks.has_lost_locks:
            raise locks_lost()

    def _lock(self, transaction: Transaction) -> None:
        locks, catalog = self._locks, transaction.catalog
        locks.before_commit(transaction)
        if locks.verifies and (catalog is not None or REPLICATED in transaction.written_kinds):
            locks.verify()
        if catalog is not None:
            self._database.require_quorum()
            catch_up(self._engine, transaction, catalog)  # the table locks then stop writers only for the rest
            if locks.waits and any(is_concurrent(step) for step in catalog.steps):
                for table_id, rejects_rows in indexed_tables(catalog.base, catalog.dictionary).items():
                    if rejects_rows:
                        locks.exclude_writers(transaction, table_id)
            is_unlocked = locks.waits or all(is_concurrent(step) for step in catalog.steps)
            tables = () if is_unlocked else {*implied_locks(catalog.base, catalog.dictionary), *catalog.altered}
            if is_unlocked and not locks.waits and self._engine.in_cluster:  # A write would abort a functional index.
                tables = {one for one, altered in catalog.altered.items() if altered.store.functional_indexes}
            locks.lock_catalog(tables, rewritten_tables(catalog))
            if catalog.merged_from is not None or (locks.waits and catalog.base is not self._engine.dictionary):
                rebase(self._engine, transaction, catalog)

    def _commit_with_steps(self, transaction: Transaction) -> None:
        """Commit with the steps that notifications, temporary tables, disks and clusters add."""
        self._check_login(transaction, bool(self._locks.notifications.pending))
        temporary = self._block.temporary
        before = temporary.catalog
        if self._engine.tables_by_id[LARGE_OBJECTS.id] in transaction.by_table:  # The node may have detached since.
            self._locks.before_large_object_write()
        if transaction.position < self._engine.head[1] - WINDOW // 2 and transaction.isolation == READ_COMMITTED:
            self._block.refresh_snapshot(transaction)  # certification would find the snapshot too old
        try:
            if self._locks.notifications.pending:
                temporary.commit(transaction, self._commit_notifying)
            elif before is None and transaction.temporary is None and not self._consistency.everywhere:
                self._commit_and_flush(transaction)
            else:
                temporary.commit(transaction, self._consistency.commit)
        finally:
            if temporary.catalog is not before:
                try:
                    self._block.definitions_changed()
                except BaseException:  # After an interrupt, later plans must still see the new definitions.
                    self._block.definitions_changed()
                    raise

    def _commit_and_flush(self, transaction: Transaction) -> None:
        """Row locks end before a standalone flush, so that the writers of one row can share it.

        Their next holder commits later in the same log, and its flush covers this commit.
        """
        locks, group, sync = self._locks, self._database.group_commit, self._consistency.sync
        if group is None or not (sync and locks.active and transaction.is_plain) or locks.verifies:
            self._database.commit(transaction, sync)
            return
        self._database.commit(transaction, False)
        locks.release()
        group.flush()

    def rollback(self) -> None:
        """Undo the open transaction, if there is one."""
        self._guard.check_not_running("rollback()")
        self._block.rollback()

    def renew(self) -> None:
        """Let go of the open transaction's snapshot, as `TransactionBlock.renew`."""
        self._guard.check_not_running("rollback()")
        for rows in [] if self._block.failed else [cursor.rows for cursor in self._block.cursors.values()]:
            if not (rows.query and rows.query.has_effects):  # Their writes would be discarded.
                self._guard.run_cancellable(rows.detach)
        self._block.renew()
