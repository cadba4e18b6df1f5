"""The rows of the statistics views about the connections and the running work of sessions, by column name."""

from typing import Final

from exdbsql.session.session import Session, SessionRegistry
from exdbsql.session.system.statistics_views import Rows

_BUILDING: Final = "building index"


class ClientViews:
    """One session's view of the sessions of its node. As in ``pg_stat_activity``, details need their role."""

    def __init__(self, session: Session, database: SessionRegistry) -> None:
        self._session, self._sessions = session, database.sessions

    def _visible(self) -> list[Session]:
        access, user = self._session.dictionary.access, self._session.block.given_values.current_user
        return [other for other in self._sessions() if access.has_role(user, other.login_name, "pg_read_all_stats")]

    def _identity(self, other: Session) -> dict[str, object]:
        database = self._session.dictionary.oid_of.database(other.path.database)
        return {"pid": other.pid, "datid": database, "datname": other.database_name}

    def client_address(self) -> str | None:
        """``inet_client_addr``."""
        return _address_and_port(self._session.client and self._session.client.peer)[0]

    def client_port(self) -> int | None:
        """``inet_client_port``."""
        return _address_and_port(self._session.client and self._session.client.peer)[1]

    def server_address(self) -> str | None:
        """``inet_server_addr``."""
        return _address_and_port(self._session.client and self._session.client.server)[0]

    def server_port(self) -> int | None:
        """``inet_server_port``."""
        return _address_and_port(self._session.client and self._session.client.server)[1]

    def tls(self) -> Rows:
        """``pg_stat_ssl``."""
        for other in self._visible():
            if (client := other.client) is not None:
                details = zip(("cipher", "version", "bits"), client.cipher or (), strict=False)
                yield {"pid": other.pid, "ssl": client.cipher is not None, **dict(details)}

    def gssapi(self) -> Rows:
        """``pg_stat_gssapi``. The server does not offer GSSAPI."""
        return ({"pid": one["pid"], "gss_authenticated": False, "encrypted": False} for one in self.tls())

    def copies(self) -> Rows:
        """``pg_stat_progress_copy``: each COPY FROM that is reading its input."""
        for other in self._visible():
            if (copying := other.copying) is not None:
                relation = self._session.dictionary.oid_of.relation(copying.statement.table)
                kind = "PIPE" if copying.statement.file is None else "FILE"
                yield self._identity(other) | {"relid": relation, "command": "COPY FROM", "type": kind}

    def index_builds(self) -> Rows:
        """``pg_stat_progress_create_index``."""
        for other in self._visible():
            transaction = other.coordination.defining
            progress = transaction and transaction.builds and transaction.builds.progress
            if progress and progress[0].startswith(_BUILDING):
                figures = {"phase": _BUILDING, "tuples_done": progress[1], "tuples_total": progress[2]}
                yield {**self._identity(other), "command": "CREATE INDEX", **figures}


def _address_and_port(address: object) -> tuple[str | None, int | None]:
    """Embedded sessions and Unix sockets have neither."""
    return (address[0].partition("%")[0], address[1]) if isinstance(address, tuple) else (None, None)
