"""Cluster operations of an :class:`
    exdbsql.dbapi.async_connection.AsyncConnection`.

Most operations can wait indefinitely for other nodes, so each runs in a separate thread. Cancelling the task does not
stop the operation. A remote connection handles one request at a time, so it stays locked until the operation ends.
"""

import asyncio
import contextlib
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from exdbsql.backup.information import BackupInfo, Place, Progress, canceled
from exdbsql.cluster.information import ClusterInfo, ExchangeNodes, ExchangeReport, NodeInfo
from exdbsql.cluster.parameters import ClusterParams, ClusterWindow
from exdbsql.common.interface import Where
from exdbsql.dbapi.connection import Connection
from exdbsql.schema.threads.supervisor import PROCESS

if TYPE_CHECKING:
    from exdbsql.session.session import Session


class AsyncClusterCalls(ABC):
    """Asynchronous versions of the cluster methods of :class:`Connection`."""

    _connection: Connection
    _loop: asyncio.AbstractEventLoop
    _here: Session | None
    _call_lock: asyncio.Lock
    _left: asyncio.Task[Any] | None = None
    """What was last left to itself, because the task that waited for it was cancelled."""

    async def listen(self) -> None:
        """As :meth:`Connection.listen`, in a thread of its own; ends when the cluster runtime has stopped."""
        await self._call(self._connection.listen)

    async def stop(self) -> None:
        """As :meth:`Connection.stop`."""
        await self._call(self._connection.stop)

    async def barrier(self) -> None:
        """As :meth:`Connection.barrier`."""
        await self._call(self._connection.barrier)

    async def attach(self, params: ClusterParams | None = None, *, on_local_changes: str = "error") -> list[str]:
        """As :meth:`Connection.attach`."""
        return await self._call(lambda: self._connection.attach(params, on_local_changes=on_local_changes))

    async def detach(self) -> None:
        """As :meth:`Connection.detach`."""
        await self._call(self._connection.detach)

    async def force_recovery(self) -> str:
        """As :meth:`Connection.force_recovery`."""
        return await self._call(self._connection.force_recovery)

    async def remove_node(self, node_id: int) -> None:
        """As :meth:`Connection.remove_node`."""
        await self._call(lambda: self._connection.remove_node(node_id))

    async def set_rank(self, node_id: int, rank: int) -> None:
        """As :meth:`Connection.set_rank`."""
        await self._call(lambda: self._connection.set_rank(node_id, rank))

    async def info(self) -> ClusterInfo:
        """As :meth:`Connection.info`."""
        return await self._call(self._connection.info)

    async def active_nodes(self) -> list[NodeInfo]:
        """As :meth:`Connection.active_nodes`."""
        return await self._call(self._connection.active_nodes)

    async def get_window(self) -> ClusterWindow:
        """As reading :attr:`Connection.window`."""
        return await self._call(lambda: self._connection.window)

    async def set_window(self, window: ClusterWindow) -> None:
        """As setting :attr:`Connection.window`."""
        await self._call(lambda: setattr(self._connection, "window", window))

    async def scatter(
        self,
        tables: Sequence[str] | None = None,
        nodes: ExchangeNodes = None,
        *,
        on_conflict: str = "error",
        where: Where = None,
    ) -> ExchangeReport:
        """As :meth:`Connection.scatter`."""
        return await self._call(lambda: self._connection.scatter(tables, nodes, on_conflict=on_conflict, where=where))

    async def gather(
        self,
        tables: Sequence[str] | None = None,
        nodes: ExchangeNodes = None,
        *,
        on_conflict: str = "error",
        where: Where = None,
    ) -> ExchangeReport:
        """As :meth:`Connection.gather`."""
        return await self._call(lambda: self._connection.gather(tables, nodes, on_conflict=on_conflict, where=where))

    async def evict(
        self, tables: Sequence[str], nodes: Sequence[int], *, where: Where = None, cascade: bool = False
    ) -> ExchangeReport:
        """As :meth:`Connection.evict`."""
        return await self._call(lambda: self._connection.evict(tables, nodes, where=where, cascade=cascade))

    async def transaction_status(self, transaction_id: str) -> str:
        """As :meth:`Connection.transaction_status`."""
        return await self._call(lambda: self._connection.transaction_status(transaction_id))

    async def backup(
        self,
        path: Place,
        *,
        all_nodes: bool = True,
        allow_stale: bool = False,
        replace: bool = False,
        progress: Progress | None = None,
        recipients: str | Sequence[str] = (),
    ) -> BackupInfo:
        """As :meth:`Connection.backup`. `progress` runs in another thread. Cancelling the task stops the backup."""
        abandoned = threading.Event()

        def report(done: int, total: int) -> None:
            if progress is not None:
                progress(done, total)
            if abandoned.is_set():
                raise canceled()

        try:
            return await self._call(
                lambda: self._connection.backup(
                    path,
                    all_nodes=all_nodes,
                    allow_stale=allow_stale,
                    replace=replace,
                    progress=report,
                    recipients=recipients,
                )
            )
        finally:
            abandoned.set()

    @abstractmethod
    def _check_loop(self) -> None:
        """Raise InterfaceError where this is not the connection's loop."""

    async def _call[T](self, work: Callable[[], T]) -> T:
        self._check_loop()
        if self._here is not None:
            return await self._run_beside(work)
        return await self._run_locked(self._run_beside(work))

    async def _run_locked[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Have `work` done under the connection's lock, which lasts until it ends, also where the task that asked for it is cancelled before."""
        try:
            await self._call_lock.acquire()
        except BaseException:
            work.close()
            raise
        call = self._loop.create_task(work)
        call.add_done_callback(self._call_ended)
        try:
            return await asyncio.shield(call)
        except asyncio.CancelledError:
            self._left = call
            raise

    def _call_ended(self, call: asyncio.Task[Any]) -> None:
        self._call_lock.release()
        if not call.cancelled():
            call.exception()  # perhaps nobody else asks for it

    @property
    def _is_held_up(self) -> bool:
        """Whether something over the network holds the lock that nobody waits for any more, and that may never end."""
        return self._here is None and self._left is not None and not self._left.done()

    async def _run_beside[T](self, work: Callable[[], T]) -> T:
        """In a thread of its own."""
        self._connection._check_open()
        loop = self._loop
        future: asyncio.Future[T] = loop.create_future()

        def settle(outcome: Callable[[], None]) -> None:
            if not future.done():
                outcome()

        def run() -> None:
            try:
                outcome = partial(future.set_result, work())
            except BaseException as problem:  # noqa: BLE001  it is raised where it was awaited
                outcome = partial(future.set_exception, problem)
            with contextlib.suppress(RuntimeError):  # the loop has ended meanwhile
                loop.call_soon_threadsafe(settle, outcome)

        PROCESS.start("async-call", run)
        return await future
