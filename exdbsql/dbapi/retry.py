"""The retry loop of `Connection.run_transaction`.

The application's function runs again after an error marked `Error.retryable`, such as a conflict or a missing quorum.
The delay doubles and has a random part, so that competing transactions separate ("Exponential Backoff And Jitter", AWS
Architecture Blog, 2015).

Repeating a commit with an unknown outcome could apply it twice. The loop polls its status instead, until the delays are
used up.

If the connection is lost, the loop fails over to the target's next host. It resolves an in-doubt commit before it
retries. It also fails over if the node has no quorum or has left the cluster and another node has a quorum, because a
partitioned node or one with a full disk may still accept clients.
"""

import random
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Protocol

from exdbsql.cluster.threads import fibers
from exdbsql.common.interface import DISCONNECTED, IDLE, SessionInterface
from exdbsql.schema.errors import (
    ClusterStoppedError,
    CommitOutcomeUnknownError,
    Error,
    InterfaceError,
    NoQuorumError,
    OperationalError,
    ProgrammingError,
)
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE
from exdbsql.schema.sqlstate import ACTIVE_SQL_TRANSACTION, SERIALIZATION_FAILURE


class Transactional(Protocol):
    """The connection methods that the retry loop uses."""

    @property
    def autocommit(self) -> bool:
        """Whether each statement is a transaction of its own."""

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected"."""

    @property
    def session(self) -> SessionInterface:
        """Its session."""

    def execute(self, sql: str) -> object:
        """Run a statement."""

    def commit(self) -> None:
        """Commit it."""

    def rollback(self) -> None:
        """Roll it back."""

    def transaction_status(self, transaction_id: str) -> str:
        """ "committed", "void" or "unknown"."""


def pauses(count: int, first_s: float, longest_s: float) -> Iterator[float]:
    """Seconds to wait before each of `count` further tries."""
    for number in range(count):
        yield random.SystemRandom().uniform(0.5, 1.0) * min(first_s * 2 ** min(number, 30), longest_s)


def check_arguments(
    work: object, retries: object, isolation: object, first_pause_s: object, longest_pause_s: object
) -> None:
    """Raise InterfaceError for an invalid argument."""
    levels = (READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE)
    if isolation is not None and not (isinstance(isolation, str) and isolation.lower() in levels):
        raise InterfaceError(f"run_transaction: isolation must be one of {', '.join(levels)}, got {isolation!r}")
    if not callable(work):
        raise InterfaceError(f"run_transaction: expected a function, got {type(work).__name__}")
    if not isinstance(retries, int) or isinstance(retries, bool) or retries < 0:
        raise InterfaceError(f"run_transaction: retries must be a non-negative integer, got {retries!r}")
    for name, value in (("first_pause_s", first_pause_s), ("longest_pause_s", longest_pause_s)):
        if not isinstance(value, int | float) or not 0 <= value < 86400:
            raise InterfaceError(f"run_transaction: {name} must be a number of seconds, got {value!r}")


def run_transaction[T](
    con: Transactional, work: Callable[[], T], isolation: str | None, waits: Iterator[float], resume: Callable[[], bool]
) -> T:
    """Run `work` in a transaction and commit it, again after each of `waits` where an error is retryable.

    An earlier SET is committed first.

    Args:
        con: the connection.
        work: the transaction.
        isolation: its level, or None.
        waits: seconds to wait before each further try.
        resume: goes on at another node, after a loss or where this one has no quorum; False where there is none to go to.

    Raises:
        ProgrammingError: a transaction is open already (25001).
        Error: the last one, where no try succeeded; or the first that is not retryable.
    """
    if con.transaction_state in ("open", "failed"):
        raise within_another()
    if con.transaction_state == IDLE and con.session.may_have_uncommitted_settings:
        con.commit()  # Otherwise the rollback before a retry would undo a SET ROLE.
    while True:
        try:
            return _once(con, work, isolation, waits, resume)
        except Error as error:
            is_over = isinstance(error, ClusterStoppedError) and not error.retryable
            moves = isinstance(error, NoQuorumError | ClusterStoppedError)
            if not (error.retryable or is_over) or not _go_on(con, waits, resume, moves=moves, stays=not is_over):
                raise


def within_another() -> ProgrammingError:
    """Return the error for a nested transaction."""
    return ProgrammingError(
        "run_transaction needs a connection without an open transaction",
        sqlstate=ACTIVE_SQL_TRANSACTION,
        hint="commit or roll back first",
    )


def _go_on(
    con: Transactional, waits: Iterator[float], resume: Callable[[], bool], *, moves: bool = False, stays: bool = True
) -> bool:
    """Wait for the next try, at another node where this one is lost, or `moves` and another one is better. False where there is none and
    another try here would not help (`stays`), or no time is left."""
    for wait in waits:
        fibers.sleep(wait)
        is_lost = con.transaction_state == DISCONNECTED
        if not is_lost and not moves:
            return True
        try:
            # Where it is lost for good, another try would only say that the connection is closed.
            return resume() or (stays and not is_lost)
        except OperationalError:  # nobody answers yet, or nobody with a quorum
            continue
    return False


def _once[T](
    con: Transactional,
    work: Callable[[], T],
    isolation: str | None,
    waits: Iterator[float],
    resume: Callable[[], bool],
) -> T:
    try:
        if isolation is not None:
            con.execute(f"BEGIN ISOLATION LEVEL {isolation}")
        elif con.autocommit:
            con.execute("BEGIN")
        result = work()
        try:
            con.commit()
        except CommitOutcomeUnknownError as error:  # this one's; `work` may have had others commit, and know what to do
            _require_committed(con, error, waits, resume)
    except BaseException:
        if con.transaction_state in ("open", "failed"):
            with suppress(OperationalError):  # it is lost; what `work` has raised says whether to try again
                con.rollback()
        raise
    return result


def _require_committed(
    con: Transactional, unknown: CommitOutcomeUnknownError, waits: Iterator[float], resume: Callable[[], bool]
) -> None:
    """Ask what became of a commit, for as long as the waits last.

    Raises:
        CommitOutcomeUnknownError: `unknown`, where it is so still.
        OperationalError: it is void (retryable).
    """
    if con.transaction_state == DISCONNECTED and not _go_on(con, waits, resume):
        raise unknown
    status = _status(con, unknown.transaction_id)
    while status == "unknown":
        if not _go_on(con, waits, resume):
            raise unknown
        status = _status(con, unknown.transaction_id)
    if status != "committed":
        raise OperationalError(
            f"transaction {unknown.transaction_id} was aborted", sqlstate=SERIALIZATION_FAILURE, retryable=True
        ) from unknown


def _status(con: Transactional, transaction_id: str) -> str:
    try:
        return con.transaction_status(transaction_id)
    except OperationalError:  # this node is lost too, or leaves: what is not known stays so, and the next one is asked
        return "unknown"
