"""Keeps faults of the table files from damaging a database.

1. A commit to a table on disk is refused before it is logged, unless the disk has room for it.
2. If a logged commit cannot be applied for any reason, the database halts. Its version is never published, so open
   snapshots stay right. The log has the commit, and the next start applies it.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.log.unapplied import SALVAGE_HINT, describe
from exdbsql.engine.mvcc.disk.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.storage import Writes
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.placement.sizes import added_bytes
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED, INTERNAL_ERROR, IO_ERROR

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

log = logging.getLogger("exdbsql.engine")

_FEW_DELETIONS: Final = 1000
"""They may use the reserve. The TRUNCATE of a small table consists of deletions."""
_FEW_ROWS: Final = 8
"""So many rows are taken to fit the reserve of the disk."""


def require_room(database: "EngineState", transaction: Transaction) -> None:
    """Raise DiskError under rule 1."""
    changes = [(store, own.writes) for store, own in transaction.by_table.items() if store.is_on_disk and own.writes]
    if any(len(writes) > _FEW_DELETIONS or any(writes.values()) for _, writes in changes):
        database.disk.require_room(sum([_needed_bytes(store, writes) for store, writes in changes]))
    elif changes:
        database.disk.require_writable()


def _needed_bytes(store: TableStore, writes: Writes) -> int:
    if type(writes) is SpilledWrites:  # an empty table takes over their files
        return writes.size if store.count() else 0
    return 2 * added_bytes(store, writes) if len(writes) > _FEW_ROWS else 0  # for the log and the table


def halt(database: "EngineState", cause: Exception) -> DiskError:
    """Apply rule 2 under the commit lock, and return the error. It is never 53100, which means that nothing happened."""
    if database.failure is None:
        database.failure = _failure(cause)
        database.close()
        database.unpruned, database.converting = {}, {}  # the old versions hide the part that was applied
        database.disk.fail(database.failure)
        if database.redo is not None:
            database.redo.stop(database.failure)
        log.error("%s", database.failure.message, exc_info=None if isinstance(cause, OperationalError) else cause)
    return database.failure.again()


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
def halting(database: "EngineState", faults: type[Exception] = Exception) -> Iterator[None]:
    """Call `halt` if the block, which applies a logged commit, raises one of `faults`."""
    try:
        yield
    except faults as cause:
        raise halt(database, cause) from cause
