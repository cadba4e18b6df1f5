"""The views of sessions and locks, and the functions that signal sessions, in a session's `activity_scope`.

With ``cluster``, a statement asks the other voters at most once for each view, and does not ask a failed node again.
The statements of a routine have no identity of their own, and may poll. There, each scan of ``pg_locks`` asks again, and
all other answers expire.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import itemgetter
from time import monotonic, sleep
from typing import Any, Final

from exdbsql.schema.errors import beyond_range
from exdbsql.schema.threads.preemption import blocking, give_way
from exdbsql.session.pids import node_of
from exdbsql.session.session import Session
from exdbsql.session.system.cluster_locks import ClusterLocks
from exdbsql.session.system.lock_status import blocking_pids, contested_locks, lock_status
from exdbsql.session.system.node_activity import BLOCKERS, LOCKS, NodeActivity
from exdbsql.session.system.session_views import VIEWS, SessionViews, visible_roles

ROUTINE_REUSE_S: Final = 0.1
ROUTINE_RETRY_S: Final = 5.0
"""How long a routine reuses an answer, and how long it does not ask a failed node."""

_Rows = list[dict[str, object]]


class ActivityScope:
    """One session's view of the others."""

    def __init__(self, session: Session, node: NodeActivity) -> None:
        self._session, self._node = session, node
        self._statement = self._failed_at = 0.0
        self._answers: dict[object, tuple[float, Any]] = {}
        self._omitted: dict[int, str] = {}

    @property
    def _is_cluster(self) -> bool:
        return self._node.peers is not None and self._session.settings.get("activity_scope") == "cluster"

    def _begin(self) -> None:
        """Forget what an earlier statement has learnt."""
        if (started := self._session.cancellation.started) != self._statement or not started:
            self._statement, self._answers, self._omitted = started, {}, {}

    def _once(self, key: object, fetch: Callable[[], Any], *, is_live: bool = False) -> Any:
        self._begin()
        known = self._answers.get(key)
        in_routine = self._session.coordination.in_routine
        if known is None or (in_routine and (is_live or monotonic() >= known[0] + ROUTINE_REUSE_S)):
            answer = self._session.cancellation.wait(fetch)
            known = self._answers[key] = monotonic(), answer
        return known[1]

    def _gather(self, name: str, *arguments: object, among: Sequence[int] | None = None) -> list[Any]:
        if self._session.coordination.in_routine and monotonic() >= self._failed_at + ROUTINE_RETRY_S:
            self._omitted = {}
        known = set(self._omitted)
        answers = self._node.gather(name, arguments, self._omitted, self._session.cancellation.check, among)
        for node_id in sorted(self._omitted.keys() - known):
            self._failed_at = monotonic()
            self._session.notice(f"WARNING: the sessions of node {node_id} are left out: {self._omitted[node_id]}")
        return answers

    def clear_snapshot(self) -> str:
        """``pg_stat_clear_snapshot``: forget the answers of the other nodes."""
        self._answers = {}
        return ""

    # Views

    def _roles(self) -> tuple[int, ...] | None:
        return visible_roles(self._session.dictionary.access, self._session.block.given_values.current_user)

    def own_node(self) -> SessionViews:
        """The views of this node's sessions."""
        session = self._session
        return SessionViews(session.database, session.dictionary, self._roles(), self._node.clock_offset(), session)

    def _of_other_nodes(self, view: str) -> _Rows:
        if not self._is_cluster:
            return []
        roles = self._roles()
        return [row for part in self._once((view, roles), partial(self._gather, view, roles)) for row in part]

    def _rows(self, view: str) -> _Rows:
        return sorted([*self._of_other_nodes(view), *VIEWS[view](self.own_node())], key=itemgetter("pid"))

    def describe(self, pid: int | None = None) -> _Rows:
        """``pg_stat_activity``, or its row of one session."""
        if pid is None:
            return self._rows("activity")
        if (other := self._session.database.pids.sessions.get(pid)) is not None:
            return [self.own_node().describe(other)]
        return [row for row in self._of_other_nodes("activity") if row["pid"] == pid]

    def tls(self) -> _Rows:
        """``pg_stat_ssl``."""
        return self._rows("tls")

    def gssapi(self) -> _Rows:
        """``pg_stat_gssapi``. The server does not offer GSSAPI."""
        return [{"pid": one["pid"], "gss_authenticated": False, "encrypted": False} for one in self.tls()]

    def copies(self) -> _Rows:
        """``pg_stat_progress_copy``."""
        return self._rows("copies")

    def index_builds(self) -> _Rows:
        """``pg_stat_progress_create_index``."""
        return self._rows("index builds")

    def _fetch_locks(self, name: str) -> ClusterLocks:
        reports, session = self._gather(name), self._session
        return ClusterLocks(session.database, [self._node.report(session.cancellation.check, name), *reports])

    def locks(self) -> _Rows:
        """``pg_locks``."""
        if not self._is_cluster:
            return lock_status(self._session.database, self._session)
        locks: ClusterLocks = self._once(LOCKS, partial(self._fetch_locks, LOCKS), is_live=True)
        return locks.rows(self._session)

    def blocking_pids(self, pid: int) -> list[int]:
        """``pg_blocking_pids``."""
        database, check = self._session.database, self._session.cancellation.check
        contested = partial(self._once, contested_locks, partial(contested_locks, database, check))
        if not self._is_cluster:
            return blocking_pids(database, pid, contested)
        locks: ClusterLocks = self._once(BLOCKERS, partial(self._fetch_locks, BLOCKERS))
        return locks.blocking_pids(pid, contested)

    def is_blocked_by(self, pid: int, pids: Sequence[int | None]) -> bool:
        """``pg_isolation_test_session_is_blocked``."""
        return any(blocker in pids for blocker in self.blocking_pids(pid))

    # Signals

    def cancel(self, pid: int) -> bool:
        """Cancel a session's statement. Return whether the session exists."""
        exists = self._may_signal(pid, "cancel a statement") and bool(self._act("cancel", pid))
        give_way()  # the caller may have cancelled itself
        return exists

    def terminate(self, pid: int, timeout_ms: int = 0) -> bool:
        """End a session. Return whether it exists and, with a timeout, whether it has ended in that time."""
        if timeout_ms < 0:
            raise beyond_range('"timeout" must not be negative')
        role = self._session.settings.current_user
        if not (self._may_signal(pid, "end a session") and self._act("terminate", pid, role)):
            return False
        if pid == self._session.pid and self._session.terminated_by is not None:
            raise self._session.terminated_by
        return not timeout_ms or self._await_end(pid, timeout_ms)

    def _act(self, name: str, pid: int, *arguments: object) -> Any:
        """Run one of `NodeActivity.actions` on the session's node. Return None if that node does not answer."""
        self._begin()
        if not self._is_cluster or node_of(pid) == self._session.database.node_id:
            return self._node.actions[name](pid, *arguments)
        answers = self._session.cancellation.wait(partial(self._gather, name, pid, *arguments, among=[node_of(pid)]))
        return answers[0] if answers else None

    def _is_omitted(self, pid: int) -> bool:
        return node_of(pid) in self._omitted

    def _may_signal(self, pid: int, action: str) -> bool:
        """Whether the session is known to exist. Raises 42501 if the current role may not signal it."""
        if (login := self._act("login", pid)) is not None:
            self._session.require_signal(login[0], action, is_superuser=login[1])
        elif not self._is_omitted(pid):
            place = "a voter" if self._is_cluster else "this node"
            self._session.notice(f"WARNING: PID {pid} is not a session of {place}")
        return login is not None

    def _await_end(self, pid: int, timeout_ms: int) -> bool:
        deadline = monotonic() + timeout_ms / 1000
        while self._act("login", pid) is not None:
            if monotonic() >= deadline:
                self._session.notice(f"WARNING: session {pid} did not end within {timeout_ms} ms")
                return False
            give_way()
            with blocking():
                sleep(0.005)
        return not self._is_omitted(pid)
