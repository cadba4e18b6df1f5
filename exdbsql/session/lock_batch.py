"""Saves the round trips of a statement whose routines change many rows one by one, in a cluster.

The first `EAGER_STATEMENTS` statements lock their rows as usual. The locks of the later ones are requested together and
without waiting, when the outer statement ends or commits. If all are free and no row has changed, the outcome is the
same as with immediate locks. Otherwise the outer statement is undone, and runs again with immediate locks.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.txn.detached_reads import SnapshotPin
from exdbsql.engine.txn.lock_needs import LockNeeds, Rerun
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, Error, OperationalError

if TYPE_CHECKING:
    from exdbsql.session.locks import SessionLocks

EAGER_STATEMENTS: Final = 32


class LockBatch:
    """The postponed locks of one outer statement.

    Attributes:
        needs: the locks.
    """

    def __init__(self, locks: "SessionLocks", transaction: Transaction) -> None:
        self.needs = LockNeeds(transaction)
        self._locks, self._transaction = locks, transaction
        self._eager = EAGER_STATEMENTS
        self._pin: SnapshotPin | None = None

    def accepts(self) -> bool:
        """Whether the locks of the running statement may be added to `needs`."""
        transaction, pin = self._transaction, self._pin
        if pin is None:
            self._eager -= 1
            if self._eager >= 0:
                return False
        if pin is None or transaction.snapshot < pin.snapshot:  # a suspended statement has an older one
            self._pin = SnapshotPin(transaction._database, transaction.snapshot)
            self._pin.hold()
            if pin is not None:
                pin.release()
        return True

    def settle(self) -> None:
        """Take the postponed locks, and postpone no more. Raises `Rerun` if one is not free or its row has changed."""
        self._locks.batch = None
        if self._pin is not None and self.needs.keys:
            if not self._locks.take_if_free(self.needs) or self.needs.conflict(self._pin.snapshot) is not None:
                raise Rerun(ConflictError("a postponed lock is not available"), self.needs)
            self.needs.forget()

    def close(self) -> None:
        """Drop the postponed locks."""
        self._locks.batch = None
        self.needs.forget()
        if self._pin is not None:
            self._pin.release()


def run_batched(
    locks: "SessionLocks", call: Callable[[Transaction, Any], Any], transaction: Transaction, values: Any
) -> Any:
    """Run a client's statement that calls routines. `call` takes its own row locks."""
    has_savepoints, mark = transaction.has_savepoints, transaction.savepoint()
    held, effects, batch = locks.mark(), len(locks.effects), LockBatch(locks, transaction)
    try:
        locks.batch = batch
        try:
            outcome = call(transaction, values)
        except Error as error:
            if isinstance(error, ConflictError) or error.is_raised or not isinstance(error, OperationalError):
                batch.settle()  # a row without its lock may have caused the error
            raise
        batch.settle()
        return outcome
    except Rerun as rerun:
        if rerun.needs is not batch.needs:
            raise
    finally:
        batch.close()
        transaction.has_savepoints = has_savepoints
    transaction.rollback_to(mark)
    locks.rollback_to(held)
    locks.undo_effects(effects)
    transaction.given_values.run_again()
    return call(transaction, values)


def run_alone_batched(locks: "SessionLocks", work: Callable[[Transaction], None], transaction: Transaction) -> None:
    """`run_batched` for routines outside a statement. A second run reuses the sequence values of the first."""
    session = transaction.given_values
    outer, session.statement = session.statement, {}
    try:
        run_batched(locks, lambda transaction, _: work(transaction), transaction, None)
    finally:
        session.statement, session.former = outer, {}
