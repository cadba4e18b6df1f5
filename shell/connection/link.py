"""Manages the shell's connection: execution, cancellation and reconnection.

1. All calls run on one worker thread. The caller waits and can be interrupted.
2. Ctrl-C cancels the statement, and the user is told if it keeps running. A third Ctrl-C abandons a connection to
   another process. An in-process database is never abandoned, because its data would be lost.
3. The error for a lost connection reports the transaction's outcome, if known.
4. The next statement reconnects. Nothing is retried automatically, because a statement may not be safe to run twice.
"""

import contextlib
import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from time import monotonic
from typing import Any

from exdbsql.client.login import PasswordRequiredError
from exdbsql.client.remote_session import RemoteSession
from exdbsql.common.result import Result
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ClusterStoppedError, CommitOutcomeUnknownError, Error, InternalError
from exdbsql.shell.connection.database import Connection
from exdbsql.shell.connection.guard import only_reads
from exdbsql.shell.connection.words import words

_LOST_STATES = frozenset(
    {states.CONNECTION_FAILURE, states.CONNECTION_DOES_NOT_EXIST, states.CANNOT_CONNECT, states.ADMIN_SHUTDOWN}
)

_WAKE_UP_SECONDS = 0.2
"""A signal may be handled by another thread, which does not wake a wait: so it is never longer than this."""


_CANCEL_TIMEOUT_S = 1.0
"""After so long a statement that was to be cancelled, and still runs, is worth a word."""


class CannotConnectError(Exception):
    """No connection to `target` could be made; `error` says why."""

    def __init__(self, target: str, error: Exception) -> None:
        reason = reason_of(error).removeprefix(f"no node answers at {target}: ")
        super().__init__(f"cannot connect to {target}: {reason}")
        self.target = target
        self.error = error


class ConnectionLostError(Exception):
    """The connection was lost during use. `fate` describes the transaction's outcome."""

    def __init__(self, target: str, error: Exception, fate: str) -> None:
        reason = reason_of(error).partition("; ")[0].removeprefix("the connection to the node is lost: ")
        super().__init__(f"the connection to {target} was lost: {reason}")
        self.target = target
        self.error = error
        self.fate = fate


def reason_of(error: Exception) -> str:
    """The message of `error` alone, without the lines that follow it."""
    if isinstance(error, Error):
        return error.message
    return str(error) or type(error).__name__


class ConnectionAbandoned(KeyboardInterrupt):
    """The user abandoned the connection, and the statement may still be running."""


class Link:
    """A connection that reconnects after a loss.

    Attributes:
        tell: says something to the user while a statement runs.

    Args:
        target: what the user named, for messages.
        connect: makes a connection; runs on the worker thread.
        embedded: whether the target is a folder or the memory. Another process may own that folder.
        ask_password: obtains a password for `connect`, and returns whether it did; runs on the caller's thread.
        url: gives the URL of a remote link, with its password.
    """

    def __init__(
        self,
        target: str,
        connect: Callable[[], Connection],
        *,
        embedded: bool,
        ask_password: Callable[[], bool] = lambda: False,
        url: Callable[[], str] = str,
    ) -> None:
        self.url = url
        self.target = target
        self.embedded = embedded
        self._connect = connect
        self._ask_password = ask_password
        self._was_open = False
        self._worker = _Worker("exdbsql-shell")
        self._connection: Connection | None = None
        self.tell: Callable[[str], None] = lambda text: None

    def duplicate(self) -> Link:
        """An unopened link with the same password and options, which `target` omits."""
        other = Link(self.target, self._connect, embedded=self.embedded, ask_password=self._ask_password, url=self.url)
        other.tell, other._was_open = self.tell, self._was_open
        return other

    def open(self) -> None:
        """Connect, if not connected.

        Raises:
            CannotConnectError: with the reason.
        """
        if self._connection is not None:
            return
        try:
            try:
                self._connection = self._wait(self._connected)
            except Error as error:
                is_outdated = self._was_open and error.sqlstate == states.INVALID_PASSWORD
                if not ((is_outdated or isinstance(error, PasswordRequiredError)) and self._ask_password()):
                    raise
                self._connection = self._wait(self._connected)
            self._was_open = True
        except (Error, OSError) as error:
            raise CannotConnectError(self.target, error) from error

    @property
    def session(self) -> object:
        """The session of the open connection, or None."""
        return None if self._connection is None else self._connection.session

    @property
    def is_in_process(self) -> bool:
        """Whether this process runs the statements of the open connection."""
        return self.embedded and self.is_open and not isinstance(self.session, RemoteSession)

    @property
    def is_open(self) -> bool:
        """Whether there is a connection, as far as anybody noticed."""
        return self._connection is not None

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected"."""
        return "disconnected" if self._connection is None else self._connection.transaction_state

    @property
    def description(self) -> tuple[str, int | None]:
        """Name of the database and id of the node, None where there is no cluster."""
        if self._connection is None:
            return self.target, None
        return self._connection.target_description

    def execute(self, sql: str, params: dict[str, Any] | None = None) -> Result:
        """Run one statement and wait for it.

        Raises:
            Error: what the database says of the statement; InternalError for anything that is no error of ours.
            CannotConnectError: the connection had been lost, and no new one could be made.
            ConnectionLostError: the connection broke under this statement.
        """
        return self.call(lambda connection: connection.session.execute(sql, params), sql)

    def take_notices(self) -> list[str]:
        """Return and clear the notices that came with no result, because their statement failed."""
        return [] if self._connection is None else self._connection.session.take_notices()

    def call[T](self, job: Callable[[Connection], T], sql: str) -> T:
        """Have the connection do something and wait for it; `sql` is the statement that it belongs to. Errors as `execute`."""
        self.open()
        connection = self._connection
        assert connection is not None
        before = connection.transaction_state
        try:
            return self._wait(lambda: job(connection), connection.cancel)
        except KeyboardInterrupt as interrupt:
            if self._connection is connection:
                raise
            raise ConnectionAbandoned(
                f"The connection was abandoned. {fate_of_transaction(before, sql, interrupt)}"
            ) from None
        except (Error, OSError, EOFError) as error:
            if not self._is_lost(error):
                raise
            fate = fate_of_transaction(before, sql, error)
            self._forget()
            raise ConnectionLostError(self.target, error, fate) from error
        except Exception as error:
            raise InternalError(f"{type(error).__name__}: {error}", statement=sql) from error

    def in_background[T](self, job: Callable[[Connection], T]) -> Future[T] | None:
        """Queue `job` behind the statements; None when there is no connection."""
        connection = self._connection
        return None if connection is None else self._worker.submit(lambda: job(connection))

    def close(self) -> None:
        """Close the connection; an open transaction is rolled back."""
        connection, self._connection = self._connection, None
        if connection is not None:
            with contextlib.suppress(Exception):
                self._worker.submit(connection.close).result(timeout=5)
        self._worker.stop()

    def _connected(self) -> Connection:
        connection = self._connect()
        connection.session.use_postgresql_defaults()
        connection.autocommit = True
        return connection

    def _is_lost(self, error: Exception) -> bool:
        if not isinstance(error, Error):
            return not self.is_in_process
        gone = self._connection is not None and self._connection.transaction_state == "disconnected"
        has_answered = error.is_raised or isinstance(error, ClusterStoppedError)  # the connection goes on
        return gone or (error.sqlstate in _LOST_STATES and not has_answered)

    def _wait[T](self, job: Callable[[], T], cancel: Callable[[], None] | None = None) -> T:
        """The job's result; rule 2 for KeyboardInterrupt, from the moment on at which the job may run."""
        future: Future[T] = Future()
        interrupts = asked = 0
        is_queued, told_at = False, float("inf")
        while True:
            try:
                if not is_queued:  # or it is, and the interrupt came right behind that: it runs once all the same
                    self._worker.submit(job, future)
                    is_queued = True
                if cancel is not None and interrupts > asked:
                    # In a thread: a node that is stuck keeps that waiting, not the user.
                    threading.Thread(target=_quietly, args=(cancel,), daemon=True).start()
                    told_at = monotonic() + _CANCEL_TIMEOUT_S if interrupts == 1 else told_at
                    asked = interrupts
                while not future.done():
                    wait([future], timeout=_WAKE_UP_SECONDS)
                    if monotonic() > told_at:
                        told_at = float("inf")
                        more = "" if self.is_in_process else " Press Ctrl-C twice more to abandon the connection."
                        self.tell(f"Cancellation was requested, but the statement is still running.{more}")
                return future.result()
            except KeyboardInterrupt:
                if future.cancel():  # it has not begun, and never will
                    raise
                interrupts += 1
                if cancel is None or (interrupts > 2 and not self.is_in_process):
                    self._give_up()
                    raise

    def _give_up(self) -> None:
        """Leave a call that does not end to its (daemon) thread, and start afresh."""
        self._forget()
        self._worker.stop()
        self._worker = _Worker("exdbsql-shell")

    def _forget(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            self._worker.submit(connection.close)  # the outcome interests nobody: the line is gone


def _quietly(cancel: Callable[[], None]) -> None:
    with contextlib.suppress(Error, OSError):
        cancel()


def fate_of_transaction(state: str, sql: str, error: BaseException) -> str:
    """Describe the outcome of `sql` and its transaction after a lost connection."""
    first = next((word.upper for word in words(sql)), "")
    if state not in ("open", "failed") and only_reads(sql):
        return "No transaction was open: nothing is lost."
    if isinstance(error, CommitOutcomeUnknownError):
        asked = f"SHOW TRANSACTION STATUS '{error.transaction_id}'"
        return f"Whether transaction {error.transaction_id} was committed is not known; run {asked} on any node before you retry."
    # Where the node may have got it, that is a CommitOutcomeUnknownError.
    never_arrived = isinstance(error, Error) and error.sqlstate == states.CONNECTION_FAILURE
    if state in ("open", "failed"):
        if first in ("COMMIT", "END") and not never_arrived:
            return "Whether the transaction was committed is not known; check the data before you retry."
        return "The open transaction was rolled back."
    if never_arrived:
        return "This statement never reached the node, so it has changed nothing."
    return "Whether this statement took effect is not known; check the data before you retry."


class _Worker:
    """Runs a connection's calls on one thread, so that the main thread can handle Ctrl-C.

    Calls run in order, so a catalog refresh never races with a statement. The thread is a daemon, so an endless
    statement cannot keep the process alive.
    """

    def __init__(self, name: str) -> None:
        self._jobs: queue.SimpleQueue[tuple[Callable[[], Any], Future[Any]] | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def submit[T](self, job: Callable[[], T], future: Future[T] | None = None) -> Future[T]:
        """Queue `job`; its result or exception comes with the future, with which it runs once, however often it is queued."""
        if future is None:
            future = Future()
        self._jobs.put((job, future))
        return future

    def stop(self) -> None:
        """Let the thread end after the jobs that are queued; does not wait."""
        self._jobs.put(None)

    def _run(self) -> None:
        while (item := self._jobs.get()) is not None:
            job, future = item
            if future.done() or not future.set_running_or_notify_cancel():
                continue
            try:
                result = job()
            except BaseException as error:  # noqa: BLE001 - the waiting thread decides what it means
                future.set_exception(error)
            else:
                future.set_result(result)
            del item, job, future
