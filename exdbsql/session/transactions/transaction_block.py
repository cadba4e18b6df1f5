"""The transaction state and savepoints of a session.

A block is *implicit* if its first statement opened it (PEP 249), and *explicit* after BEGIN, or after a leading SET
LOCAL or SET TRANSACTION. As in PostgreSQL, the first query takes the snapshot, so an explicit block may have no engine
transaction yet. After an error, the block is *failed* until ROLLBACK or ROLLBACK TO SAVEPOINT.
"""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from time import perf_counter

from exdbsql.commands.configuration.settings import Settings, Values
from exdbsql.commands.open_cursor import OpenCursor
from exdbsql.commands.syntax.control import Modes
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.discarded import report_discarded
from exdbsql.engine.ddl.remote_ddl import follow_remote_ddl, must_follow
from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.engine.txn.transaction import Savepoint, StartTimes, Transaction, initial_savepoint
from exdbsql.replication.large.early_rows import EarlyRows
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ConflictError, OperationalError, ProgrammingError
from exdbsql.schema.isolation.isolation_levels import SERIALIZABLE
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.session.locking.coordination import SessionCoordination
from exdbsql.session.locking.locks import NO_LOCKS, Mark
from exdbsql.session.transactions.temporary_tables import TemporaryTables
from exdbsql.session.transactions.transaction_modes import UNSPECIFIED, TransactionModes

_NO_CURSORS: frozenset[OpenCursor] = frozenset()


@lazy_dataclass()
class NamedSavepoint:
    """A named transaction position with its settings, cursors and access mode."""

    name: str
    mark: Savepoint
    values: Values
    cursors: frozenset[OpenCursor]
    read_only: bool
    locks: Mark


class TransactionBlock:
    """State of one session's transaction.

    Attributes:
        transaction: the engine's, or None where no statement has begun it.
        autocommitting: whether each statement is a transaction of its own.
        default_autocommit: the value of `autocommitting` outside a block.
        early: sends rows before the commit, or is None if the node does not.
        failed: a statement failed.
        has_old_tables: whether the session plans against a `SnapshotCatalog`.
        has_outer_statement: tells whether a statement is waiting for a routine. Its tables must then stay as they are.
        procedure_commits: how often a procedure has ended a transaction. Its statement can then not run again.
        started: the `perf_counter` value at its first timed statement, or 0.
        modes: isolation level and read-only mode.
        is_explicit: whether BEGIN or `open_for_setting` opened it.
        given_values: what nextval gave in the session.
        definitions_changed: called after the transaction's DDL has been committed or undone.
        dictionary: gives the definitions that the session sees.
        temporary: the session's temporary tables.
        cursors: the open cursors and named portals.
        locks: the session's locks.
    """

    __slots__ = (
        *(
            "default_autocommit",
            "_engine",
            "_savepoints",
            "_settings",
            "autocommitting",
            "cursors",
            "definitions_changed",
            "has_old_tables",
            "dictionary",
            "early",
            "has_outer_statement",
            "procedure_commits",
        ),
        *(
            "failed",
            "given_values",
            "is_explicit",
            "locks",
            "modes",
            "start_times",
            "started",
            "temporary",
            "transaction",
        ),
    )

    def __init__(self, engine: Engine, settings: Settings, locks: SessionCoordination, *, in_cluster: bool) -> None:
        self._engine = engine
        self.has_old_tables = False
        self.definitions_changed: Callable[[], None] = lambda: None
        self.dictionary: Callable[[], Dictionary] = lambda: engine.dictionary
        self.default_autocommit = False
        self.is_explicit = False
        self._savepoints: list[NamedSavepoint] = []
        self.transaction: Transaction | None = None
        self.autocommitting = False
        self.early: EarlyRows | None = None
        self.failed = False
        self.has_outer_statement: Callable[[], bool] = bool
        self.procedure_commits = 0
        self.started = 0.0
        self.modes = TransactionModes(settings, locks.choose_mode, in_cluster=in_cluster)
        self.given_values = SessionValues()
        self.start_times: StartTimes | None = None
        self.locks = locks
        self.given_values.locker = locks
        self.temporary = TemporaryTables(engine)
        self.cursors: dict[str, OpenCursor] = {}
        self._settings = settings

    @property
    def is_open(self) -> bool:
        """Whether there is a block, with or without a statement in it."""
        return self.is_explicit or self.transaction is not None or self.has_savepoints

    @property
    def is_implicit(self) -> bool:
        """Whether the transaction ends with the running statement of the client."""
        return self.autocommitting or (self.default_autocommit and not (self.is_explicit or self.locks.in_routine))

    @property
    def has_writes(self) -> bool:
        """Whether it has changed something."""
        transaction = self.transaction
        return transaction is not None and (
            transaction.has_writes or bool(self.locks.notifications.pending or self.locks.ids.own)
        )

    @property
    def temporary_catalog(self) -> PrivateCatalog | None:
        """The temporary tables that the session sees."""
        return self.temporary.catalog if self.transaction is None else self.transaction.temporary

    @property
    def has_savepoints(self) -> bool:
        """Whether a savepoint is set."""
        return bool(self._savepoints)

    @property
    def saved_locks(self) -> Mark:
        """The position of the locks at the last savepoint."""
        return self._savepoints[-1].locks if self._savepoints else NO_LOCKS

    @property
    def autocommit(self) -> bool:
        """Whether statements outside an explicit block are transactions of their own."""
        return self.default_autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        if value == self.default_autocommit:
            return
        if self.is_open:
            raise ProgrammingError(
                "autocommit cannot change inside a transaction",
                sqlstate=states.ACTIVE_SQL_TRANSACTION,
                hint="commit or roll back first",
            )
        self.default_autocommit = value
        self.finish(keeps_locks=True)  # It makes earlier settings permanent.

    def start(self) -> Transaction:
        """An engine's transaction with the block's modes."""
        modes = self.modes
        if self.locks.losses is not None:
            self.locks.before_snapshot(modes.isolation)
        if modes.isolation == SERIALIZABLE:
            transaction = self._engine.begin(modes.read_only, SERIALIZABLE)
            transaction.given_values = self.given_values
        else:
            given = self.given_values
            transaction = Transaction(self._engine, modes.read_only, modes.isolation, given, not given.is_replica)
        transaction.start_times = self.start_times
        if not (self.autocommitting or self.is_explicit) and self.transaction is None:
            self.started = perf_counter()
        transaction.locker, transaction.takes_locks = self.locks, modes.waits
        if self._savepoints:
            transaction.open_journal()
        if self.temporary.catalog is not None:
            transaction.use_temporary(self.temporary.catalog)
        if modes.isolation != SERIALIZABLE:  # last, so that an interrupt cannot leak it
            transaction.open_snapshot()
        return transaction

    def now(self) -> datetime | None:
        """The value of now(). Parameters are read before their transaction begins."""
        if self.transaction is not None:
            return self.transaction.now()
        return None if self.start_times is None else self.start_times.transaction()

    def enter(self) -> Transaction:
        """The block's transaction for its next statement, begun now if it was not."""
        if self.transaction is None:
            self.transaction = self.start()
            if self.autocommitting and self.locks.in_routine:  # A procedure has ended the transaction of its statement.
                self.transaction.began_at = datetime.now(UTC)
        return self.transaction

    def refresh_snapshot(self, transaction: Transaction) -> None:
        """Call `Transaction.refresh` between statements, and follow another node's DDL on the written tables.

        Unfinished cursors and deferred triggers need the former versions of those tables, so they get the conflict.
        """
        try:
            transaction.refresh()
        except ConflictError:
            is_reading = any(cursor.rows.is_pending and not cursor.held for cursor in self.cursors.values())
            if is_reading or transaction.deferred_events is not None or not must_follow(transaction):
                raise
            follow_remote_ddl(transaction)

    def begin(self, modes: Modes) -> None:
        """BEGIN: make the block explicit.

        Raises:
            NotSupportedError: an isolation level that this version does not keep.
        """
        if modes != UNSPECIFIED:
            self.modes.choose(modes)
        if not self.is_open:
            self.started = perf_counter()
        self.is_explicit = True
        self.autocommitting = False

    def begin_if_idle(self) -> bool:
        """BEGIN without modes. Return False, with no effect, if a block is open."""
        if self.is_explicit or self.transaction is not None or self._savepoints:
            return False
        self.is_explicit, self.autocommitting, self.started = True, False, perf_counter()
        return True

    def open_for_setting(self) -> None:
        """Without autocommit, SET LOCAL and SET TRANSACTION begin the transaction with which their effect ends."""
        if not self.default_autocommit:
            self.begin_if_idle()

    def finish(self, undo: bool = False, keeps_locks: bool = False) -> None:
        """End the block, and roll back its transaction unless it has committed. `undo` restores the settings."""
        self.is_explicit = self.failed = False
        self.started = 0.0
        self.autocommitting = self.default_autocommit
        if self._savepoints:
            self._savepoints.clear()
        if self._settings.before is not None:
            self._settings.end_transaction(undo=undo)
            self.modes.forget()
        elif self.modes.chosen is not UNSPECIFIED:
            self.modes.forget()
        if self.cursors:
            self._close_cursors()
        transaction = self.transaction
        self.transaction = None  # last, so that an interrupt does not lose it
        if transaction is not None and (
            transaction.catalog is not None
            or self.has_old_tables
            or transaction.temporary is not self.temporary.catalog
        ):
            try:
                self.definitions_changed()
            except BaseException:  # interrupted: the transaction must not be lost, nor its definitions stay
                transaction.rollback()
                self.definitions_changed()
                raise
        if transaction is not None and (transaction.is_open or not transaction.is_plain or self.early is not None):
            self._undo(transaction)
        if self.locks.active and not keeps_locks:
            self.locks.end()

    @property
    def held_cursors(self) -> dict[str, OpenCursor]:
        """The cursors WITH HOLD of committed transactions."""
        return {name: cursor for name, cursor in self.cursors.items() if cursor.held} if self.cursors else self.cursors

    def cursors_to_complete(self) -> list[OpenCursor]:
        """The cursors WITH HOLD of which COMMIT must compute rows, for their effects, errors or settings."""
        pending = [one for one in self.cursors.values() if one.hold and not one.held and one.rows.is_pending]
        if any(one.rows.query or one.rows.is_unstarted_stream for one in pending):
            return pending
        return pending if pending and self.has_writes else []

    def _close_cursors(self) -> None:
        """Close all cursors except those WITH HOLD."""
        self.cursors = {name: cursor for name, cursor in self.cursors.items() if cursor.hold}
        for cursor in self.cursors.values():
            cursor.held = True

    def rollback(self, *, keeps_locks: bool = False) -> None:
        """End the block and undo what it changed, settings and cursors included."""
        if self.transaction is not None:
            self.locks.counters.rollbacks += 1
        self.cursors = self.held_cursors
        self.finish(undo=True, keeps_locks=keeps_locks)

    def renew(self) -> None:
        """Release the snapshot of a transaction without changes or savepoints. The next statement takes a new one."""
        transaction, self.transaction = self.transaction, None
        self.failed = self.failed and self.is_open
        if self.has_old_tables:
            self.definitions_changed()
        if transaction is not None:
            self._undo(transaction)
        if self.locks.active:
            self.locks.end()

    def _undo(self, transaction: Transaction) -> None:
        """Roll back a transaction unless it has committed, and discard the rows that it has sent early."""
        transaction.rollback()
        if self.early is not None:
            self.early.end(transaction)
        if transaction.catalog is not None or self.temporary.changed_by(transaction):
            report_discarded(self._engine, (transaction.catalog, transaction.temporary), (self.temporary.catalog,))

    def fail(self) -> None:
        """After an error, mark an open block as failed, or roll back an autocommit statement."""
        self.modes.checks_statements = True
        if self.autocommitting and self.transaction is not None:
            self.rollback()
        self.failed = self.is_open
        if self.transaction is not None and not (self._savepoints or self.locks.in_routine):
            self.transaction.is_aborted = True
        if self.locks.active:
            self.locks.rollback_to(self.saved_locks)
            if not self._savepoints:
                self.locks.ids.end()

    def check_not_failed(self) -> None:
        """Refuse a statement in a failed block.

        Raises:
            OperationalError: 25P02.
        """
        if self.failed:
            raise OperationalError(
                "current transaction is aborted, commands ignored until end of transaction block",
                sqlstate=states.IN_FAILED_SQL_TRANSACTION,
                hint="ROLLBACK, or ROLLBACK TO a savepoint",
            )

    def check_writable(self, what: str) -> None:
        """Refuse a change in a read-only transaction.

        Raises:
            OperationalError: 25006.
        """
        if self.modes.read_only:
            raise OperationalError(
                f"cannot execute {what} in a read-only transaction", sqlstate=states.READ_ONLY_SQL_TRANSACTION
            )

    def set_modes(self, modes: Modes) -> None:
        """SET TRANSACTION, and BEGIN within a transaction.

        Raises:
            OperationalError: another level, or READ WRITE in a read-only transaction, after a statement or savepoint (25001).
            NotSupportedError: an isolation level that this version does not keep.
        """
        has_begun = self.transaction is not None or self.has_savepoints
        is_another = modes.isolation not in (None, self.modes.isolation, self.modes.isolation_name)
        if has_begun and (is_another or (modes.read_only is False and self.modes.read_only)):
            raise OperationalError(
                "the isolation level, and READ WRITE, must be set before any statement of the transaction",
                sqlstate=states.ACTIVE_SQL_TRANSACTION,
                hint="commit or roll back first",
            )
        read_only = self.modes.read_only if modes.read_only is None else modes.read_only
        self.modes.choose(Modes(modes.isolation or self.modes.isolation_name, deferrable=modes.deferrable))
        self._set_read_only(read_only)

    def _set_read_only(self, value: bool) -> None:
        self.modes.choose(Modes(read_only=value))
        if self.transaction is not None:
            self.transaction.is_read_only = value

    # --- savepoints --------------------------------------------------------------------------------------------------

    def set_savepoint(self, name: str) -> None:
        """SAVEPOINT; a name may be set again, and hides the earlier one.

        Raises:
            OperationalError: there is no transaction to set it in (25P01).
        """
        if self.autocommitting:
            raise _no_block("SAVEPOINT")
        transaction = self.transaction  # where there is none yet, the snapshot is left to the first statement
        self._savepoints.append(self.savepoint(transaction, name))

    def savepoint(self, transaction: Transaction | None, name: str = "") -> NamedSavepoint:
        """The argument for `go_back`."""
        return NamedSavepoint(name, *self.position(transaction))

    def position(
        self, transaction: Transaction | None, locks: Mark | None = None
    ) -> tuple[Savepoint, Values, frozenset[OpenCursor], bool, Mark]:
        """The fields of a `NamedSavepoint` after its name, for a caller that rarely goes back."""
        return (
            initial_savepoint(self.temporary.catalog) if transaction is None else transaction.savepoint(),
            self._settings.values,
            frozenset(self.cursors.values()) if self.cursors else _NO_CURSORS,
            self.modes.read_only,
            locks or self.locks.mark(),
        )

    def held_sizes(self) -> Iterator[int]:
        """Estimates of the bytes in each savepoint and each setting."""
        for savepoint in self._savepoints:
            yield len(savepoint.name)
        yield from self._settings.held_sizes(savepoint.values for savepoint in self._savepoints)

    def release(self, name: str) -> None:
        """RELEASE: forget the savepoint and all later ones.

        Raises:
            ProgrammingError: there is none of that name (3B001).
        """
        position = self._find(name)
        if self.modes.read_only is not self._savepoints[position].read_only:  # the mode ends with the subtransaction
            self._set_read_only(self._savepoints[position].read_only)
        del self._savepoints[position:]

    def rollback_to(self, name: str) -> None:
        """ROLLBACK TO: undo what came after the savepoint, which stays; a failed block goes on.

        Raises:
            ProgrammingError: there is none of that name (3B001).
        """
        position = self._find(name)
        self.go_back(self.transaction, self._savepoints[position])
        del self._savepoints[position + 1 :]
        self.failed = False

    def go_back(self, transaction: Transaction | None, savepoint: NamedSavepoint) -> None:
        """Undo the changes, locks, settings and cursors since a savepoint."""
        if transaction is not None:
            catalog, temporary = transaction.catalog, transaction.temporary
            transaction.rollback_to(savepoint.mark)
            if transaction.catalog is not catalog or transaction.temporary is not temporary:
                self.definitions_changed()
                report_discarded(self._engine, (catalog, temporary), (transaction.catalog, transaction.temporary))
        if self.modes.read_only is not savepoint.read_only:
            self._set_read_only(savepoint.read_only)
        self.locks.rollback_to(savepoint.locks)
        self._settings.go_back(savepoint.values)
        self.cursors = {name: cursor for name, cursor in self.cursors.items() if cursor in savepoint.cursors}

    def _find(self, name: str) -> int:
        if self.autocommitting:
            raise _no_block("a savepoint")
        for position in range(len(self._savepoints) - 1, -1, -1):
            if self._savepoints[position].name == name:
                return position
        raise ProgrammingError(f'savepoint "{name}" does not exist', sqlstate=states.INVALID_SAVEPOINT)


def _no_block(what: str) -> OperationalError:
    return OperationalError(
        f"{what} can only be used in transaction blocks", sqlstate=states.NO_ACTIVE_SQL_TRANSACTION, hint="BEGIN first"
    )
