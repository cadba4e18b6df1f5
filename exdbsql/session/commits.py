"""Commits and rolls back a session's transactions."""

from functools import partial
from time import perf_counter

from exdbsql.cluster.threads import callbacks
from exdbsql.commands.settings import Settings
from exdbsql.common.cancellation import BUSY
from exdbsql.common.notifications import Notification
from exdbsql.engine.txn.constraints import unique_conflict, was_looked_for
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ConflictError, Error, IntegrityError, OperationalError
from exdbsql.schema.model.table import REPLICATED
from exdbsql.session.concurrency_guard import ConcurrencyGuard
from exdbsql.session.consistency import Consistency
from exdbsql.session.coordination import SessionCoordination
from exdbsql.session.owner import SessionOwner
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.transaction_block import TransactionBlock
from exdbsql.session.transaction_modes import UNSPECIFIED


class SessionCommits(ConcurrencyGuard):
    """The part of a session that commits and rolls back.

    Attributes:
        settings: the session's settings.
        consistency: the session's read and commit guarantees.
        coordination: the session's table and advisory locks.
        notifications: the session's channels and notifications.
    """

    timer: StatementTimer

    def __init__(self, database: SessionOwner) -> None:
        super().__init__(in_cluster=database.replication is not None)
        self._database = database
        self._engine = database.engine
        self._replication = database.replication
        self._commits_wait = database.replication is not None or database.storage is not None
        self.consistency = Consistency(database)
        self.settings = Settings()
        locks = self.coordination = SessionCoordination(database, self.settings, self._running, self.notice)
        self.notifications = locks.notifications
        self.block = TransactionBlock(database.engine, self.settings, locks)
        self.block.early = None if database.replication is None else database.replication.log.early
        self.notifications.in_transaction = lambda: self.block.is_open

    def notice(self, text: str, level: str = "") -> None:
        """Queue a notice for the client."""

    def receive_notifications(self, timeout_s: float) -> list[Notification]:
        """Wait for the next batch of notifications. Return none after the timeout."""
        self._check_may_start()
        return self.coordination.receive(timeout_s)

    def commit(self) -> None:
        """Commit the open transaction, if there is one; returns only if it is committed.

        Raises:
            OperationalError: a statement had failed (25P02); the transaction is rolled back.
            Error: what :meth:`Database.commit` raises; the transaction is over.
        """
        block, running, timer = self.block, self._running, self.timer
        if running.thread or callbacks.inside or block.failed:
            self._check_may_commit()
        running.thread = BUSY
        try:
            timer.started = perf_counter() if timer.untimed_above or self._commits_wait else None
            transaction = block.transaction
            if (
                transaction is None
                or not transaction.is_plain
                or transaction.has_savepoints
                or block.cursors
                or self.settings.before is not None
                or block.modes.chosen is not UNSPECIFIED
            ):
                self._commit_block()
                return
            # The block has no state besides its transaction, so this is all that `take` would do.
            block.transaction = None
            block.is_explicit = False
            block.started = 0.0
            block.autocommitting = block.default_autocommit
            try:
                self._commit_transaction(transaction)
            except BaseException:
                block.locks.counters.rollbacks += 1
                transaction.rollback()
                raise
            finally:
                if block.locks.active:
                    block.locks.end()
        except Error as error:
            self.redact(error)
            raise
        finally:
            running.thread = running.at_rest
            if timer.started is not None:
                timer.end("COMMIT")

    def _check_may_commit(self) -> None:
        self._check_not_running("commit()")
        if self.block.failed:
            self.block.rollback()
            raise OperationalError(
                "the transaction was rolled back, because a statement in it had failed",
                sqlstate=states.IN_FAILED_SQL_TRANSACTION,
            )
        if self._running.thread:  # another thread has ended the session and rolled back its transaction
            raise self._why_not()

    def _commit_block(self) -> None:
        self._running.thread = BUSY
        block = self.block
        if block.log is not None:
            try:
                block.log.commit(self._commit_transaction)
            except BaseException:
                block.rollback()
                raise
            block.finish()
            return
        before, cursors = self.settings.before, block.cursors and block.held_cursors
        transaction = block.take()
        if transaction is not None:
            try:
                self._commit_transaction(transaction)
            except BaseException:
                block.locks.counters.rollbacks += 1
                block.cursors = cursors
                if before is not None:
                    self.settings.go_back(before)
                raise
            finally:
                if transaction.is_open:  # interrupted, or refused by a lock
                    transaction.rollback()
                    if block.early is not None:
                        block.early.drop(block.early.take(transaction))
                if block.locks.active:
                    block.locks.end()
        elif block.locks.active:
            block.locks.end()

    def _commit_notifying(self, transaction: Transaction) -> None:
        self.notifications.commit(self.coordination.database_name, partial(self.consistency.commit, transaction))

    def _commit_transaction(self, transaction: Transaction) -> None:
        """Every transaction of a session commits through this method. If it raises, the caller must roll back."""
        locks = self.coordination
        try:
            if not transaction.is_plain or locks.guarded or locks.active or self._commits_wait:
                self._commit_with_hooks(transaction)
            elif transaction.by_table:
                try:
                    self._engine.commit_locally(transaction)
                except IntegrityError as error:
                    if was_looked_for(error, transaction.arbiters):  # as in `Database.commit`
                        raise unique_conflict(error) from error
                    raise
            else:
                transaction.end()
        except ConflictError as conflict:
            locks.lost(transaction, conflict)
            raise
        locks.counters.commits += 1

    def _commit_with_hooks(self, transaction: Transaction) -> None:
        """Commit with the steps that locks, notifications, temporary tables, disks and clusters add."""
        temporary, locks = self.block.temporary, self.block.locks
        before = temporary.catalog
        try:
            if locks.guarded:
                locks.before_commit(transaction)
                if locks.verifies and (transaction.catalog is not None or REPLICATED in transaction.written_kinds):
                    self.coordination.verify()
            if self.notifications.pending:
                temporary.commit(transaction, self._commit_notifying)
            elif before is None and transaction.temporary is None and not self.consistency.everywhere:
                self._database.commit(transaction, self.consistency.sync)
            else:
                temporary.commit(transaction, self.consistency.commit)
        finally:
            if temporary.catalog is not before:
                try:
                    self.block.definitions_changed()
                except BaseException:  # interrupted: what is planned next must not see what was
                    self.block.definitions_changed()
                    raise

    def rollback(self) -> None:
        """Undo the open transaction, if there is one."""
        self._check_not_running("rollback()")
        self.block.rollback()

    def renew(self) -> None:
        """Let go of the open transaction's snapshot, as `TransactionBlock.renew`."""
        self._check_not_running("rollback()")
        self.block.renew()
