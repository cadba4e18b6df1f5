"""The asyncio counterpart of :class:`
    exdbsql.dbapi.connection.Connection`.

As in psycopg 3 (https://www.psycopg.org/psycopg3/docs/advanced/async.html), methods keep their names and meaning.

- Short statements (:mod:`exdbsql.engine.query.short_statements`) and small commits run in the event loop's thread as
  fibers (:mod:`exdbsql.cluster.threads.fibers`). A commit that waits for the cluster neither blocks the loop nor needs
  a thread switch.
- Other embedded calls and all remote calls run in the connection's worker thread.

One task uses a connection at a time, and other tasks wait. Cancelling a task cancels its statement. A commit in
progress runs to completion.
"""

import asyncio
import contextlib
import inspect
import sys
from asyncio import _get_running_loop
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, NoReturn, Self, cast

from exdbsql.client.remote_session import RemoteSession
from exdbsql.cluster.threads import fibers
from exdbsql.cluster.threads.fibers import Fiber, Fibers
from exdbsql.common.interface import DISCONNECTED, SessionInterface
from exdbsql.common.notifications import Notification
from exdbsql.common.result import Parameters
from exdbsql.dbapi.async_cluster_calls import AsyncClusterCalls
from exdbsql.dbapi.async_cursor import AsyncCursor
from exdbsql.dbapi.connection import Connection
from exdbsql.dbapi.retry import check_arguments, pauses, run_transaction, within_another
from exdbsql.dbapi.row_factories import RowFactory
from exdbsql.schema.errors import InterfaceError, OperationalError

if TYPE_CHECKING:
    from exdbsql.session.session import Session


_THREAD_NAME: Final = "exdbsql-async"
_SHARE: Final = 128
"""Statements that end at once, one after another, before the loop comes round: else a task of nothing but these would hear of no timeout,
and let no other task run."""
_CANCEL_AGAIN_S: Final = 0.05
"""How long to wait for a statement that was told to stop before it is told again: it may not have begun then."""

_within: Final[ContextVar[tuple[object, ...]]] = ContextVar("exdbsql_within", default=())
"""The calls of `run_transaction` in which the caller is, or was begun: a task has this from whoever made it, and may outlive that."""


class AsyncConnection(AsyncClusterCalls):
    """A connection for the tasks of one event loop.

    :func:`exdbsql.connect_async` and :meth:`Database.connect_async` create it.

    Raises:
        InterfaceError: no event loop runs in this thread.
    """

    def __init__(self, connection: Connection) -> None:
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            raise InterfaceError(
                "an AsyncConnection requires a running event loop", hint="call it within asyncio.run()"
            ) from None
        self._connection = connection
        session = self._session = connection.session
        self._here = None if isinstance(session, RemoteSession) else cast("Session", session)
        self._call_lock = asyncio.Lock()
        self._transaction = asyncio.Lock()
        self._transaction_call: object = None
        self._share = _SHARE
        self._threads: ThreadPoolExecutor | None = None
        self._loop = loop
        self._fibers: Fibers | None = fibers.borrow(loop)

    # --- where things run --------------------------------------------------------------------------------------------

    def answers_at_once(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether the connection is free and the statement can run without waiting."""
        self._share -= 1
        session = self._here
        return (
            session is not None
            and self._share > 0
            and not self._call_lock.locked()
            and _get_running_loop() is self._loop
            and session.forecast.answers_at_once(sql, parameters)
        )

    async def run[T](self, work: Callable[[], T], *, statement: tuple[str, Parameters] | None = None) -> T:
        """Run `work` for a cursor under the connection's lock. `statement` is its SQL and parameters, if any."""
        self._check_loop()
        if self._share <= 0:
            self._share = _SHARE
            await asyncio.sleep(0)
        async with self._call_lock:
            session = self._here
            if session is not None and statement is not None and session.forecast.is_short(*statement):
                return await self._in_fiber(work)
            return await self._in_thread(work)

    def _check_loop(self) -> None:
        """Raise InterfaceError where this is not the connection's loop: nothing of it may be touched elsewhere."""
        if _get_running_loop() is not self._loop:
            raise InterfaceError(
                "this AsyncConnection belongs to another event loop",
                hint="connect within each loop: database.connect_async()",
            )

    async def _in_fiber[T](self, work: Callable[[], T]) -> T:
        self._connection._check_open()
        assert self._fibers is not None
        return await self._fibers.run(work)

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        """In the thread of this connection. A cancellation stops the statement there, and waits for its end."""
        self._connection._check_open()
        if self._threads is None:
            self._threads = ThreadPoolExecutor(1, _THREAD_NAME)
        future = self._loop.run_in_executor(self._threads, work)
        try:
            return await asyncio.shield(future)
        except asyncio.CancelledError:
            while not future.done():
                self._session.cancel()  # not the connection, which refuses while it closes
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([future], timeout=_CANCEL_AGAIN_S)
            future.exception()  # nobody else asks for it
            raise

    # --- statements --------------------------------------------------------------------------------------------------

    def cursor(self, row_factory: RowFactory | None = None) -> AsyncCursor:
        """As :meth:`Connection.cursor`; not awaited."""
        return AsyncCursor(self, self._connection.cursor(row_factory))

    async def execute(self, sql: str, parameters: Parameters = None) -> AsyncCursor:
        """Execute a statement on a new cursor and return the cursor."""
        return await self.cursor().execute(sql, parameters)

    async def executemany(self, sql: str, parameters: Sequence[Any]) -> AsyncCursor:
        """Call :meth:`AsyncCursor.executemany` on a new cursor and return the cursor."""
        return await self.cursor().executemany(sql, parameters)

    async def commit(self) -> None:
        """Commit the open transaction, if there is one; errors as :meth:`Connection.commit`."""
        self._check_loop()
        async with self._call_lock:
            if self._here is None:
                await self._in_thread(self._connection.commit)
                return
            if self._fibers is not None and self._here.forecast.commits_soon:
                await self._fibers.run(self._connection.commit)
                return
        await self._run_locked(self._in_thread(self._connection.commit))

    async def rollback(self) -> None:
        """Undo the open transaction, if there is one."""
        await self._run_brief(self._connection.rollback)

    async def notifies(
        self, *, timeout: float | None = None, stop_after: int | None = None
    ) -> AsyncIterator[Notification]:
        """As :meth:`Connection.notifies`, for ``async for``. Other tasks cannot use the connection while it waits."""
        source = self._connection.notifies(timeout=timeout, stop_after=stop_after)
        while True:
            if source.must_fetch:
                await self.run(source.fetch)
            if (notification := source.pop()) is None:
                return
            yield notification

    async def set_autocommit(self, value: bool) -> None:
        """Set `autocommit`."""
        await self._run_brief(lambda: setattr(self._connection, "autocommit", value))

    async def _run_brief(self, work: Callable[[], None]) -> None:
        """Run a call that waits only if the session is remote."""
        self._check_loop()
        async with self._call_lock:
            if self._here is not None:
                work()
            else:
                await self._in_thread(work)

    async def run_transaction[T](
        self,
        work: Callable[[Self], Awaitable[T]],
        *,
        retries: int = 10,
        isolation: str | None = None,
        first_pause_s: float = 0.002,
        longest_pause_s: float = 1.0,
    ) -> T:
        """Run an asynchronous function in a transaction and commit, retrying after retryable errors.

        Concurrent calls on one connection run one after another. See :meth:`Connection.run_transaction`.
        """
        self._check_loop()
        self._connection._check_open()
        check_arguments(work, retries, isolation, first_pause_s, longest_pause_s)
        waits = pauses(retries, first_pause_s, longest_pause_s)
        bridge = _Bridge(self)

        def once() -> T:
            begun = work(self)
            if not inspect.isawaitable(begun):
                raise InterfaceError(
                    "run_transaction: expected an asynchronous function", hint="async def work(con): ..."
                )
            return _fiber().ask(begun)

        within = _within.get()
        if self._transaction_call in within:  # it would wait for itself
            raise within_another()
        async with self._transaction:
            call = self._transaction_call = object()
            before = _within.set((*within, call))
            try:
                return await self._in_fiber(lambda: run_transaction(bridge, once, isolation, waits, bridge.resume))
            finally:
                _within.reset(before)
                self._transaction_call = None

    def cancel(self) -> None:
        """Cancel the running statement, which raises OperationalError (57014). This method is not a coroutine."""
        self._connection.cancel()

    async def close(self) -> None:
        """Roll back any open transaction and close the session.

        Raises:
            InterfaceError: the connection is already closed or belongs to another event loop.
        """
        self._check_loop()
        if self._is_held_up:  # its end is that of the connection; the node rolls back what is open
            self._connection.close()
            self._let_go()
            return
        async with self._call_lock:
            self._connection._check_open()
            try:
                await self._in_thread(self._connection.close)
            finally:
                self._let_go()

    def _let_go(self) -> None:
        threads, self._threads = self._threads, None
        if threads is not None:
            threads.shutdown(wait=False)
        borrowed, self._fibers = self._fibers, None
        if borrowed is not None:
            fibers.give_back(borrowed)

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        """A connection that was forgotten gives back what it has of the loop, in the loop's thread; at the end of the program nobody wants it."""
        borrowed: Fibers | None = getattr(self, "_fibers", None)
        if borrowed is not None and not is_finalizing():
            try:
                self._loop.call_soon_threadsafe(fibers.give_back, borrowed)
            except RuntimeError:  # it is closed
                fibers.give_back(borrowed)

    # --- what can be asked -------------------------------------------------------------------------------------------

    @property
    def closed(self) -> bool:
        """Whether `close` was called."""
        return self._connection.closed

    @property
    def autocommit(self) -> bool:
        """Whether each statement is a transaction of its own; :meth:`set_autocommit` changes it."""
        return self._connection.autocommit

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected"."""
        return self._connection.transaction_state

    @property
    def target_description(self) -> tuple[str, int | None]:
        """The database's name, and the node's id where it is in a cluster."""
        return self._connection.target_description

    def take_notices(self) -> list[str]:
        """Return and clear the notices received so far; see :meth:`Connection.take_notices`."""
        return self._connection.take_notices()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a connection cannot be copied or pickled; connect again")

    async def __aenter__(self) -> Self:
        self._connection._check_open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            ends_by_closing = kind is not None and self._is_held_up
            if not (self._connection.closed or ends_by_closing or self._connection.transaction_state == DISCONNECTED):
                if kind is None:
                    await self.commit()
                else:
                    with contextlib.suppress(OperationalError):  # it is lost; what the block has raised says more
                        await self.rollback()
        finally:
            if not self._connection.closed:
                await self.close()


class _Bridge:
    """A connection as :mod:`exdbsql.dbapi.retry` knows it, for code that runs in a fiber: what is awaited, the fiber's coroutine awaits."""

    def __init__(self, connection: AsyncConnection) -> None:
        self._connection = connection

    @property
    def autocommit(self) -> bool:
        return self._connection.autocommit

    @property
    def transaction_state(self) -> str:
        return self._connection.transaction_state

    @property
    def session(self) -> SessionInterface:
        return self._connection._connection.session

    def execute(self, sql: str) -> object:
        return _fiber().ask(self._connection.execute(sql))

    def commit(self) -> None:
        _fiber().ask(self._connection.commit())

    def rollback(self) -> None:
        _fiber().ask(self._connection.rollback())

    def transaction_status(self, transaction_id: str) -> str:
        return _fiber().ask(self._connection.transaction_status(transaction_id))

    def resume(self) -> bool:
        """Go on at another node."""
        resume: Callable[[], bool] | None = getattr(self.session, "resume", None)
        return resume is not None and _fiber().ask(self._connection.run(resume))


def _fiber() -> Fiber:
    fiber = fibers.current()
    assert fiber is not None
    return fiber
