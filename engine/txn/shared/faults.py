"""Keeps a full disk, faults of the table files and interrupts from damaging a database.

1. A commit is refused before it is logged or proposed, unless it fits beside the reserve
   (:mod:`exdbsql.engine.disk.reserve`) or only removes data.
2. If a logged commit cannot be applied for any reason, the database halts. Its version is never published, so open
   snapshots stay right. The log has the commit, and the next start applies it.
3. If damage interrupts an entry of the replicated log, only the entry's replicated tables on disk become unreadable.
4. Ctrl-C, a signal handler or another thread can raise an exception while a commit changes rows. Validation has passed
   by then, so the commit must succeed. Its steps are repeated, the indexes are rebuilt, and the exception propagates.
"""

import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.log.unapplied import SALVAGE_HINT, describe
from exdbsql.engine.mvcc.damaged_stores import make_unreadable
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import apply_spilled, is_ingested
from exdbsql.engine.mvcc.tables.commit_dots import TableDots
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.sizes import added_bytes
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import Error, InterfaceError, OperationalError
from exdbsql.schema.model.objects.system_tables import EVENT_TABLES, LARGE_OBJECT_PAGES, LARGE_OBJECTS, SYSTEM_TABLES
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.sqlstate import DATA_CORRUPTED, INTERNAL_ERROR, IO_ERROR

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

log = logging.getLogger("exdbsql.engine")

_FEW_DELETIONS: Final = 1000
_DELETION_BYTES: Final = 200
"""More deletions may use the reserve only if so much is available for each. A TRUNCATE can consist of deletions."""
_REMOVALS: Final = (ddl.DropTable, ddl.DropIndex, ddl.DropView, ddl.DropSchema, ddl.DropDatabase, ddl.NoEffect)
_BOOKKEEPING: Final = SYSTEM_TABLES.keys() - {LARGE_OBJECTS.id, LARGE_OBJECT_PAGES.id, *EVENT_TABLES}
_FEW_ROWS: Final = 8
"""So many rows are taken to fit the reserve of the disk."""


class Health:
    """Whether a database accepts transactions, and why not.

    Attributes:
        is_closed: whether it refuses new transactions.
        is_suspended: whether it refuses them only until a repair.
        failure: why it has halted under rule 2, or None.
        may_repair: whether a snapshot from another node can replace damaged replicated tables.
        unreadable: why the replicated tables wait for such a snapshot, or None.
    """

    __slots__ = ("failure", "is_closed", "is_suspended", "may_repair", "unreadable")

    def __init__(self) -> None:
        self.is_closed = self.is_suspended = self.may_repair = False
        self.failure: DiskError | None = None
        self.unreadable: DiskError | None = None

    def refusal(self) -> Error:
        """Return the error for a new transaction in a closed database."""
        reason = self.unreadable if self.is_suspended else self.failure
        return InterfaceError("the database is closed") if reason is None else reason.again()

    def close(self) -> None:
        """Refuse new transactions for good."""
        self.is_closed, self.is_suspended = True, False

    def suspend(self) -> None:
        """Refuse new transactions with `unreadable`, until `repaired` is called."""
        self.is_closed = self.is_suspended = True

    def repaired(self) -> None:
        """Note that a snapshot has replaced the replicated tables."""
        if self.is_suspended:
            self.is_closed = self.is_suspended = False
        self.unreadable = None


def require_room(database: EngineState, transaction: Transaction) -> None:
    """Raise DiskError under rule 1."""
    disk, needed = database.disk, 0
    if disk.is_open:
        changes = [
            (store, own.writes) for store, own in transaction.by_table.items() if store.is_on_disk and own.writes
        ]
        if changes:
            disk.require_writable()
            needed = sum([_needed_bytes(store, writes) for store, writes in changes])
        elif database.redo is None:
            return
    if not disk.reserve.has_room(needed) and needs_room(database, transaction):
        disk.reserve.require(needed)


def needs_room(database: EngineState, transaction: Transaction) -> bool:
    """Whether a transaction stores anything, or deletes too many rows for the reserve."""
    for step in () if transaction.catalog is None else transaction.catalog.steps:
        if not isinstance(step, (*_REMOVALS, ddl.AlterSequence)):  # TRUNCATE can restart sequences
            return True
    stored = [
        own.writes
        for store, own in transaction.by_table.items()
        if (store.is_on_disk or not store.definition.is_temporary) and store.definition.id not in _BOOKKEEPING
    ]
    limit = max(_FEW_DELETIONS, database.disk.reserve.available // _DELETION_BYTES)
    return sum(map(len, stored)) > limit or any(any(writes.values()) for writes in stored)


def _needed_bytes(store: StoredTable, writes: Writes) -> int:
    if type(writes) is SpilledWrites:  # an empty table takes over their files
        return writes.size if store.count() else 0
    return 2 * added_bytes(store, writes) if len(writes) > _FEW_ROWS else 0  # for the log and the table


def publish_around_damage(
    database: EngineState, position: int, changes: Changes, dots: Sequence[TableDots], damage: DiskError
) -> None:
    """Apply rule 3 under the commit lock. The entry's node-local rows are published, because no snapshot has them."""
    version, sound = database.head[0] + 1, []
    database.health.unreadable = damage.again()
    with halting(database):
        for store, writes in changes:
            if store.is_on_disk and store.kind is REPLICATED:
                make_unreadable(store, version, damage)
            else:
                sound.append((store, writes))
        finish_publication(database, version, position, sound, dots)


def halt(database: EngineState, cause: Exception) -> DiskError:
    """Apply rule 2 under the commit lock, and return the error. It is never 53100, which means that nothing happened."""
    if database.health.failure is None:
        database.health.failure = _failure(cause)
        database.close()
        database.pruner.unpruned, database.pruner.converting = {}, {}  # the old versions hide the part that was applied
        database.disk.fail(database.health.failure)
        if database.redo is not None:
            database.redo.stop(database.health.failure)
        log.error(
            "%s", database.health.failure.message, exc_info=None if isinstance(cause, OperationalError) else cause
        )
    return database.health.failure.again()


def _failure(cause: Exception) -> DiskError:
    message = f"the database has stopped because a commit could not be applied: {describe(cause)}"
    if not isinstance(cause, OperationalError):
        return DiskError(message, sqlstate=INTERNAL_ERROR, hint=f"Open the database again. {SALVAGE_HINT}")
    return DiskError(
        message,
        sqlstate=DATA_CORRUPTED if cause.sqlstate == DATA_CORRUPTED else IO_ERROR,
        hint="Correct the cause and open the database again. A durable database recovers the commit from its log.",
    )


@contextmanager
def halting(database: EngineState, faults: type[Exception] = Exception) -> Iterator[None]:
    """Call `halt` if the block, which applies a logged commit, raises one of `faults`."""
    try:
        yield
    except faults as cause:
        raise halt(database, cause) from cause


def finish_publication(
    database: EngineState, version: int, position: int, changes: Changes, dots: Sequence[TableDots]
) -> None:
    """Complete the publication of `version` under rule 4, retrying after further interrupts."""
    while database.head != (version, position):
        try:
            _finish(database, version, position, changes, dots)
        except KeyboardInterrupt, SystemExit:
            continue


def _finish(database: EngineState, version: int, position: int, changes: Changes, dots: Sequence[TableDots]) -> None:
    for store, _ in changes:
        store.changed_at = version
    for store, writes in changes:
        if not is_ingested(writes, store):
            store.storage.apply_again(version, dict(writes.items()))
    apply_spilled([change for change in changes if change[0].is_on_disk], version)
    while dots and database.record_late_dots():  # A deletion gets a dot only if its row has one.
        pass
    for store, made in dots:
        if store.distributed is not None:
            store.distributed.rebuild(made)
    database.memory.used = sum(store.size for store in database.tables_by_id.values())
    database.advance(version, position, [store for store, _ in changes])
