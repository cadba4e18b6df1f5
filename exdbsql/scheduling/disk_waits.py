"""Suspends a client's fiber while a thread makes its cold read (:mod:`exdbsql.engine.disk.cold_reads`).

1. A fiber that holds the commit lock reads in the loop, because another fiber could block the thread on that lock. So
   does the node's own work.
2. A change starts in the loop only while the commit lock is free. After a read, it waits for that again.
3. A cancellation takes effect after the read. The memory that other fibers take meanwhile is not charged.
4. Reads start at the end of the loop's turn. Their threads would otherwise take the GIL at each of its system calls.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, cast

from exdbsql.cluster.threads import fibers
from exdbsql.cluster.threads.event_loop import Selector
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.database.database import Database
from exdbsql.engine.disk.cold_reads import Read
from exdbsql.schema.threads.cancellation import executing
from exdbsql.schema.threads.locks import OwnedLock
from exdbsql.schema.threads.workers import Workers


class DiskWaits:
    """The cold reads of one event loop.

    It replaces the commit lock with a handle that records its owner. A database without a server saves that cost.
    Earlier references still exclude other holders, but a fiber must enter ``with engine.commit_lock`` itself.
    """

    def __init__(self, database: Database, threads: Workers, selector: Selector) -> None:
        self._database, self._threads, self._selector = database, threads, selector
        lock: Any = database.engine.commit_lock
        self._commit_lock = lock if isinstance(lock, OwnedLock) else OwnedLock(lock)
        database.engine.commit_lock = cast(Any, self._commit_lock)

    def run(self, read: Read) -> Any:
        """Return the result of a read. Call it in the loop's thread."""
        if not self._may_suspend():
            return read()
        if (running := executing.get()) is None:
            return self._in_thread(read)
        found = running.shielded(self._in_thread, read)
        if running.command != "SELECT" and self._commit_lock.locked():
            running.shielded(self._in_thread, self._await_commit)
        running.enforce_timeout()
        return found

    def _may_suspend(self) -> bool:
        if fibers.current() is None or self._commit_lock.may_be_owned:
            return False
        replication = self._database.replication
        return replication is None or not replication.node.is_caller

    def _await_commit(self) -> None:
        with self._commit_lock:
            pass

    def _in_thread(self, work: Callable[[], Any]) -> Any:
        call = Call()
        self._selector.at_end.append(partial(self._submit, partial(call.settle_by, work)))
        return call.outcome()

    def _submit(self, work: Callable[[], None]) -> None:
        try:
            self._threads.submit(work)
        except RuntimeError:  # The pool has ended or cannot grow.
            work()
