"""The rows of ``pg_stat_activity`` and of the other views with a row for each session of a node, by column name."""

from collections.abc import Callable, Collection
from datetime import UTC, datetime
from typing import Final

from exdbsql.common.interface import FAILED, OPEN
from exdbsql.monitoring.query_text import HIDDEN, normalize, without_secrets
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import Access
from exdbsql.session.session import Session, SessionRegistry
from exdbsql.session.system.lock_status import lock_type, transaction_id
from exdbsql.session.system.statistics_views import Rows

_QUERY_LENGTH: Final = 1023
_IDLE_STATES: Final = {OPEN: "idle in transaction", FAILED: "idle in transaction (aborted)"}
_BUILDING: Final = "building index"


def visible_roles(access: Access, user: str) -> tuple[int, ...] | None:
    """The IDs of the roles whose sessions a user may see in detail, or None for all."""
    if access.has_role(user, "pg_read_all_stats"):
        return None
    return tuple(access.roles[name].id for name in access.memberships(user, inherited=True))


class SessionViews:
    """The sessions of this node, as one reader may see them.

    Args:
        roles: the result of `visible_roles`.
        clock_offset: the Unix time at which `perf_counter` was 0.
        reader: the session that reads, if it is on this node.
    """

    def __init__(
        self,
        database: SessionRegistry,
        dictionary: Dictionary,
        roles: Collection[int] | None,
        clock_offset: float,
        reader: Session | None = None,
    ) -> None:
        self._database, self._dictionary, self._roles = database, dictionary, roles
        self._clock_offset, self._reader = clock_offset, reader

    def _role_id(self, login: str) -> int | None:
        role = self._dictionary.access.roles.get(login)
        return None if role is None else role.id

    def _visible(self) -> list[Session]:
        roles = self._roles
        return [one for one in self._database.sessions() if roles is None or self._role_id(one.login_name) in roles]

    def _identity(self, other: Session) -> dict[str, object]:
        database = self._dictionary.oid_of.database(other.path.database)
        return {"pid": other.pid, "datid": database, "datname": other.database_name}

    def activity(self) -> Rows:
        """``pg_stat_activity``."""
        return map(self.describe, self._database.sessions())

    def describe(self, other: Session) -> dict[str, object]:
        """One row of ``pg_stat_activity``."""
        login = other.login_name
        public = self._identity(other) | {
            "usesysid": self._role_id(login),
            "usename": login or None,
            "application_name": other.settings.get("application_name"),
            "backend_xid": transaction_id(other),
        }
        if self._roles is not None and public["usesysid"] not in self._roles:
            return public | {"query": HIDDEN}
        is_active = other is self._reader or other.state in ("active", "waiting")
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

    def tls(self) -> Rows:
        """``pg_stat_ssl``."""
        for other in self._visible():
            if (client := other.client) is not None:
                details = zip(("cipher", "version", "bits"), client.cipher or (), strict=False)
                yield {"pid": other.pid, "ssl": client.cipher is not None, **dict(details)}

    def copies(self) -> Rows:
        """``pg_stat_progress_copy``: each COPY FROM that is reading its input."""
        for other in self._visible():
            if (copying := other.copying) is not None:
                relation = self._dictionary.oid_of.relation(copying.statement.table)
                kind = "PIPE" if copying.statement.file is None else "FILE"
                yield self._identity(other) | {"relid": relation, "command": "COPY FROM", "type": kind}

    def index_builds(self) -> Rows:
        """``pg_stat_progress_create_index``."""
        for other in self._visible():
            transaction = other.coordination.defining
            progress = transaction and transaction.builds and transaction.builds.job.progress
            if progress and progress[0].startswith(_BUILDING):
                figures = {"phase": _BUILDING, "tuples_done": progress[1], "tuples_total": progress[2]}
                yield {**self._identity(other), "command": "CREATE INDEX", **figures}


VIEWS: Final[dict[str, Callable[[SessionViews], Rows]]] = {
    "activity": SessionViews.activity,
    "tls": SessionViews.tls,
    "copies": SessionViews.copies,
    "index builds": SessionViews.index_builds,
}
"""The views by their names in a request."""
