"""Implements ``pg_stat_activity``, ``pg_backend_pid`` and ``pg_cancel_backend`` for the sessions of one node."""

import itertools
import os
from collections.abc import Callable
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from exdbsql.common.interface import FAILED, OPEN
from exdbsql.schema.base.passwords import redact

if TYPE_CHECKING:
    from exdbsql.session.session import Session

_pids: Final = itertools.count(os.getpid() << 12)
"""The offset makes it unlikely that the sessions of two nodes share an ID."""

_QUERY_LENGTH: Final = 1023
_IDLE_STATES: Final = {OPEN: "idle in transaction", FAILED: "idle in transaction (aborted)"}


class Activity:
    """A session's identity, and its view of the other sessions."""

    def __init__(self, session: "Session", sessions: Callable[[], list["Session"]]) -> None:
        self.pid = next(_pids) % (2**31 - 1) + 1
        self.started = datetime.now(UTC)
        self._session = session
        self._sessions = sessions

    @property
    def state(self) -> str:
        """One of "active", "waiting", "idle" and "idle in transaction"."""
        session = self._session
        if session.is_running or session.copying is not None:
            return "active" if session.coordination.awaited is None else "waiting"
        return "idle in transaction" if session.block.is_open else "idle"

    def describe(self) -> list[dict[str, object]]:
        """The rows of ``pg_stat_activity``, by column name."""
        return [self._describe(other) for other in sorted(self._sessions(), key=lambda other: other.activity.pid)]

    def _describe(self, other: "Session") -> dict[str, object]:
        public: dict[str, object] = {
            "datname": other.database_name,
            "pid": other.activity.pid,
            "usename": other.login_name or None,
            "application_name": other.settings.get("application_name"),
        }
        if not self._has_role_of(other):
            return public | {"query": "<insufficient privilege>"}
        is_active = other is self._session or other.is_running
        return public | {
            "backend_start": other.activity.started,
            "wait_event_type": None if is_active else "Client",
            "wait_event": None if is_active else "ClientRead",
            "state": "active" if is_active else _IDLE_STATES.get(other.transaction_state, "idle"),
            "query": _valid_text(other.last_query),
            "backend_type": "client backend",
        }

    def cancel(self, pid: int) -> bool:
        """Cancel a session's statement. Return whether the session exists."""
        other = next((other for other in self._sessions() if other.activity.pid == pid), None)
        if other is None:
            self._session.notice(f"WARNING: PID {pid} is not a session of this node")
            return False
        self._session.require_signal(other, "cancel a statement")
        other.cancel()
        return True

    def _has_role_of(self, other: "Session") -> bool:
        user, target = self._session.block.given_values.current_user, other.login_name
        return self._session.dictionary.access.is_member(user, target, inherited=True)


def _valid_text(query: object) -> str:
    """The statement without passwords, and without the characters that a text value cannot contain."""
    return redact(str(query)[:_QUERY_LENGTH]).encode(errors="replace").decode().replace("\0", "?")
