"""Ends the wait of an embedded call for a lock that only the waiting thread could release.

A program that uses two connections from one thread would otherwise hang. A pool's thread runs the calls of many tasks,
so another thread can still end the holder's transaction, and the call goes on waiting. So does a greenlet that waits
for another one.
"""

import traceback
from functools import cache, partial
from typing import Final

from greenlet import getcurrent

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.session.session import Session
from exdbsql.session.system.lock_status import blocking_pids, contested_locks

_POOLS: Final = ("concurrent.futures", "multiprocessing.pool", "anyio", "trio", "gevent.threadpool", "twisted")
"""The packages whose worker threads run one task after another."""


def refuse_own_wait(session: Session) -> None:
    """Raise 40P01 if a session waits, also through others, for an idle one that the caller has used last."""
    if session.client is not None or _is_in_pool():
        return
    database, caller = session.database, getcurrent()
    contested = cache(partial(contested_locks, database, session.cancellation.check))
    reached = [session.pid]
    for pid in reached:
        reached += [one for one in blocking_pids(database, pid, contested) if one not in reached]
        holder = database.pids.sessions.get(pid)
        if holder is not None and holder.coordination.last_caller() is caller and not holder.is_running:
            raise OperationalError(
                "deadlock detected: the lock is held by an idle connection of the same thread",
                sqlstate=sqlstate.DEADLOCK_DETECTED,
                detail=f"Session {session.pid} waits for session {pid}.",
                hint="End that connection's transaction first, or give each connection a thread of its own.",
            )


def _is_in_pool() -> bool:
    """Whether the thread was started by a pool, which shows in its outermost frames."""
    modules = [str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_stack(None)]
    return next((one for one in reversed(modules) if one != "threading"), "").startswith(_POOLS)
