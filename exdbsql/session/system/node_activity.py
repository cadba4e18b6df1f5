"""What a node reports about its sessions and does to them, for its own statements and for those of other nodes.

The node of the statement decides on the privileges. It names the roles whose details it may see, so that no other
details leave a node. It asks for a session's role before it signals the session.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable
from functools import cache, partial
from time import perf_counter, time
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.commands.definitions.empty_tables import HAS_ROWS, has_rows
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.session.pids import node_of
from exdbsql.session.session import SessionRegistry
from exdbsql.session.system.cluster_locks import ClusterLocks, lock_report
from exdbsql.session.system.lock_status import blocking_pids, contested_locks
from exdbsql.session.system.session_views import VIEWS, SessionViews, visible_roles

if TYPE_CHECKING:
    from exdbsql.replication.peers.peer_sessions import PeerSessions

log = logging.getLogger("exdbsql.service")

LOCKS: Final = "locks"
BLOCKERS: Final = "blockers"
_CLOCK_STEP_S: Final = 0.1
_CANCEL_KEY_BYTES: Final = 8


class Overview(NamedTuple):
    """The sessions for the status page.

    Attributes:
        sessions: the rows of ``pg_stat_activity`` by column name, with the further keys "node", "blocked_by" and
            "awaits". The last has the session's part of `ClusterLocks.awaited`.
        omitted: the voters that did not answer, with the reason.
    """

    sessions: list[dict[str, Any]]
    omitted: dict[int, str]


class NodeActivity:
    """The sessions of one database. Any thread may call the methods.

    Attributes:
        scope: the default of `activity_scope`.
        peers: the way to the other nodes, or None outside a cluster.
        actions: by name, what a node can be asked to do to one of its sessions. None of these functions waits.
    """

    def __init__(self, database: SessionRegistry) -> None:
        self.scope = "node"
        self.peers: PeerSessions | None = None if database.replication is None else database.replication.peer_sessions
        self.actions: dict[str, Callable[..., Any]] = {
            "login": self._login,
            "cancel": self._cancel,
            "terminate": self._terminate,
            "cancel request": self._apply_cancel_request,
            HAS_ROWS: lambda *table_ids: has_rows(database.engine, table_ids),
        }
        self._database, self._sessions = database, database.pids.sessions
        self._clock_offset = time() - perf_counter()
        if self.peers is not None:
            self.peers.actions, self.peers.report = self.actions, self.report

    def clock_offset(self) -> float:
        """The Unix time at which `perf_counter` was 0. It ignores jitter, so that repeated queries show equal times."""
        offset = time() - perf_counter()
        if abs(offset - self._clock_offset) > _CLOCK_STEP_S:
            self._clock_offset = offset
        return self._clock_offset

    def report(self, check: Callable[[], None], name: str, roles: Collection[int] | None = ()) -> Any:
        """This node's part of `LOCKS`, `BLOCKERS` or one of `VIEWS`. It calls `check` while it awaits the listener."""
        if name in (LOCKS, BLOCKERS):
            return lock_report(self._database, check, name == BLOCKERS)
        database = self._database
        return list(VIEWS[name](SessionViews(database, database.engine.dictionary, roles, self.clock_offset())))

    def overview(self, role: str | None) -> Overview:
        """The sessions in the default scope, as a role may see them. The event loop must not call this."""
        database, omitted = self._database, dict[int, str]()
        roles = visible_roles(database.engine.dictionary.access, role or "")
        rows = self.report(_never_cancelled, "activity", roles)
        contested = cache(lambda: contested_locks(database, self._time_limit()))
        blockers_of: Callable[..., list[int]] = partial(blocking_pids, database)
        awaited = {}
        if self.peers is not None and self.scope == "cluster":
            for part in self.gather("activity", (roles,), omitted, _never_cancelled):
                rows += part
            reports = self.gather(BLOCKERS, (), omitted, _never_cancelled)
            reports.append(self.report(self._time_limit(), BLOCKERS))
            locks = ClusterLocks(database, reports)
            blockers_of, awaited = locks.blocking_pids, locks.awaited()
        elif any(row.get("wait_event_type") == "Lock" for row in rows):
            awaited = ClusterLocks(database, [self.report(self._time_limit(), LOCKS)]).awaited()
        for row in rows:
            node = None if self.peers is None else node_of(row["pid"])
            row |= {
                "node": node,
                "blocked_by": blockers_of(row["pid"], contested),
                "awaits": awaited.get(row["pid"], []),
            }
        return Overview(sorted(rows, key=lambda row: row["pid"]), omitted)

    def _time_limit(self) -> Callable[[], None]:
        return _never_cancelled if self.peers is None else self.peers.time_limit()

    def gather(
        self,
        name: str,
        arguments: tuple[object, ...],
        omitted: dict[int, str],
        check: Callable[[], None],
        among: Iterable[int] | None = None,
    ) -> list[Any]:
        """The answers of the other voters, or of those `among` them. `omitted` has and gets the voters that fail."""
        assert self.peers is not None
        voters = set(self.peers.other_voters()) - omitted.keys()
        results = self.peers.ask(
            sorted(voters if among is None else voters.intersection(among)), name, arguments, check
        )
        omitted |= {node_id: one.message for node_id, one in results.items() if isinstance(one, Error)}
        return [one for one in results.values() if not isinstance(one, Error)]

    def cancel_request(self, key: bytes) -> Call | None:
        """Pass a client's pid and secret key to the session. Return the call to another node, if there is one.

        Only the thread of the SQL port may call this.
        """
        if len(key) != _CANCEL_KEY_BYTES:
            return None
        if self.peers is not None and (node_id := node_of(int.from_bytes(key[:4]))) != self._database.node_id:
            return self.peers.forward_cancel_request(node_id, key)
        self._apply_cancel_request(key)
        return None

    def _apply_cancel_request(self, key: bytes) -> None:
        session = self._sessions.get(int.from_bytes(key[:4]))
        if session is not None and session.on_cancel_request is not None:
            session.on_cancel_request(key)

    def _login(self, pid: int) -> tuple[str, bool] | None:
        """The role of a session and whether it is a superuser, or None if there is no such session."""
        if (session := self._sessions.get(pid)) is None:
            return None
        return session.login_name, self._database.engine.dictionary.access.is_superuser(session.login_name)

    def _cancel(self, pid: int) -> bool:
        if (session := self._sessions.get(pid)) is not None:
            (session.client or session).cancel()
        return session is not None

    def _terminate(self, pid: int, role: str) -> bool:
        if (session := self._sessions.get(pid)) is not None:
            log.warning("role %r terminates session %d", role, pid)
            session.terminate(_terminated())
        return session is not None


def _terminated() -> Error:
    return OperationalError("terminating connection due to administrator command", sqlstate=states.ADMIN_SHUTDOWN)


def _never_cancelled() -> None:
    """The `check` of a caller that is no statement."""
