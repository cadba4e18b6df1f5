"""Implements ``pg_stat_activity`` and the functions that identify, cancel and terminate the sessions of one node."""

import logging
from collections.abc import Sequence
from datetime import UTC, datetime
from time import monotonic, perf_counter, sleep, time
from typing import Any, Final

from exdbsql.common.interface import FAILED, OPEN
from exdbsql.monitoring.query_text import HIDDEN, normalize, without_secrets
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError, beyond_range
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.threads.preemption import blocking, give_way
from exdbsql.session.session import Session, SessionRegistry
from exdbsql.session.system.client_views import ClientViews
from exdbsql.session.system.file_listings import FileListings
from exdbsql.session.system.lock_status import blocking_pids, lock_status, lock_type, transaction_id
from exdbsql.session.system.node_views import NodeViews
from exdbsql.session.system.segment_functions import SegmentFunctions
from exdbsql.session.system.statement_views import StatementViews
from exdbsql.session.system.statistics_views import StatisticsViews

log = logging.getLogger("exdbsql.service")

_QUERY_LENGTH: Final = 1023
_IDLE_STATES: Final = {OPEN: "idle in transaction", FAILED: "idle in transaction (aborted)"}
_CLOCK_STEP_S: Final = 0.1


class Activity:
    """One session's view of itself and of the other sessions. SQL functions call its methods and those of its parts."""

    def __init__(self, session: Session, database: SessionRegistry) -> None:
        self._clock_offset = time() - perf_counter()
        self._session, self._database, self._sessions = session, database, database.sessions
        self.views = StatisticsViews(session, database)
        self.statement_views = StatementViews(session)
        self.snapshots = session.snapshots
        self.segments = SegmentFunctions(session, database)

    @property
    def node_views(self) -> NodeViews:
        """The views about the node and its replication."""
        return NodeViews(self._session, self._database)

    @property
    def files(self) -> FileListings:
        """The listings of the node's files."""
        return FileListings(self._session, self._database)

    @property
    def slots(self) -> Any:
        """The session's access to the replication slots."""
        return self._database.slots_of(self._session)

    def senders(self) -> list[dict[str, object]]:
        """``pg_stat_replication``: the followers of a leader, and this node's replication connections."""
        rows = list(self.node_views.followers())
        for other, slots in self._database.slot_users.copy().items():
            if slots.progress:
                row = self._describe(other)
                rows.append(
                    row | slots.progress | {"sync_priority": 0, "sync_state": "async"} if "state" in row else row
                )
        return rows

    @property
    def client_views(self) -> ClientViews:
        """The views about connections and running work."""
        return ClientViews(self._session, self._database)

    @property
    def names(self) -> Names:
        """The session's dictionary and search path."""
        return self._session.names

    def backend_pid(self) -> int:
        """``pg_backend_pid``."""
        return self._session.pid

    def current_query(self) -> str:
        """The client's statement, also within a routine."""
        return self._session.last_query

    def locks(self) -> list[dict[str, object]]:
        """The rows of ``pg_locks``, by column name."""
        return lock_status(self._database, self._session)

    def blocking_pids(self, pid: int) -> list[int]:
        """``pg_blocking_pids``."""
        return blocking_pids(self._database, pid)

    def is_blocked_by(self, pid: int, pids: Sequence[int | None]) -> bool:
        """``pg_isolation_test_session_is_blocked``."""
        return any(blocker in pids for blocker in self.blocking_pids(pid))

    def describe(self, pid: int | None = None) -> list[dict[str, object]]:
        """The rows of ``pg_stat_activity``, or that of one session, by column name."""
        offset = time() - perf_counter()
        if abs(offset - self._clock_offset) > _CLOCK_STEP_S:  # otherwise repeated queries show equal times
            self._clock_offset = offset
        sessions = sorted(self._sessions(), key=lambda other: other.pid)
        return [self._describe(other) for other in sessions if pid in (None, other.pid)]

    def _describe(self, other: Session) -> dict[str, object]:
        access, login = self._session.dictionary.access, other.login_name
        public: dict[str, object] = {
            "datid": self._session.dictionary.oid_of.database(other.path.database),
            "datname": other.database_name,
            "pid": other.pid,
            "usesysid": access.roles[login].id if login in access.roles else None,
            "usename": login or None,
            "application_name": other.settings.get("application_name"),
            "backend_xid": transaction_id(other),
        }
        if not access.has_role(self._session.block.given_values.current_user, login, "pg_read_all_stats"):
            return public | {"query": HIDDEN}
        is_active = other is self._session or other.state in ("active", "waiting")
        awaited, query, started = other.coordination.awaited, other.last_query, other.timer.started
        if not is_active:
            public |= {"wait_event_type": "Client", "wait_event": "ClientRead"}
        elif awaited is not None:
            public |= {"wait_event_type": "Lock", "wait_event": lock_type(awaited[0][0].space)}
        changed = started if is_active or not started else max(started, other.timer.ended)
        slots = self._database.slot_users.get(other)
        in_transaction = is_active or other.block.is_open
        if other.client is not None:
            peer = other.client.peer
            address, port = (peer[0].partition("%")[0], peer[1]) if isinstance(peer, tuple) else (None, -1)
            public |= {"client_addr": address, "client_port": port}
        return public | {
            "backend_start": other.started,
            "xact_start": self._wall_time(other.block.started or started) if in_transaction else None,
            "query_start": self._wall_time(started),
            "state_change": self._wall_time(changed) if query else other.started,
            "state": "active" if is_active else _IDLE_STATES.get(other.transaction_state, "idle"),
            "query_id": normalize(str(query))[0] if is_active else None,
            "query": without_secrets(query, _QUERY_LENGTH),
            "backend_type": "walsender" if slots and slots.progress else "client backend",
        }

    def _wall_time(self, counter: float | None) -> datetime | None:
        return datetime.fromtimestamp(counter + self._clock_offset, UTC) if counter else None

    def cancel(self, pid: int) -> bool:
        """Cancel a session's statement. Return whether the session exists."""
        other = self._target(pid, "cancel a statement")
        if other is not None:
            (other.client or other).cancel()
            give_way()  # the caller may have cancelled itself
        return other is not None

    def terminate(self, pid: int, timeout_ms: int = 0) -> bool:
        """End a session. Return whether it exists and, with a timeout, whether it has ended in that time."""
        if timeout_ms < 0:
            raise beyond_range('"timeout" must not be negative')
        other = self._target(pid, "end a session")
        if other is None:
            return False
        log.warning("role %r terminates session %d", self._session.settings.current_user, pid)
        other.terminate(error := _terminated())
        if other is self._session:
            raise error
        return not timeout_ms or self._await_end(other, timeout_ms)

    def _await_end(self, other: Session, timeout_ms: int) -> bool:
        deadline = monotonic() + timeout_ms / 1000
        with blocking():
            while other in self._sessions():
                if monotonic() >= deadline:
                    self._session.notice(f"WARNING: session {other.pid} did not end within {timeout_ms} ms")
                    return False
                give_way()
                sleep(0.005)
        return True

    def _target(self, pid: int, action: str) -> Session | None:
        other = next((other for other in self._sessions() if other.pid == pid), None)
        if other is None:
            self._session.notice(f"WARNING: PID {pid} is not a session of this node")
        else:
            self._session.require_signal(other, action)
        return other


def _terminated() -> Error:
    return OperationalError("terminating connection due to administrator command", sqlstate=states.ADMIN_SHUTDOWN)
