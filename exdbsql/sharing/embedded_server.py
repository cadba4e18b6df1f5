"""Serves a database that has no ports. The SQL service is loaded and started for the first client."""

import socket
from typing import TYPE_CHECKING

from exdbsql.database.database import Database

if TYPE_CHECKING:
    from exdbsql.server.service import SqlService


class EmbeddedServer:
    """A :class:`~exdbsql.sharing.ownership.Server`. The listener of a cluster node is up to the application."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self._service: SqlService | None = None

    @property
    def is_active(self) -> bool:
        """See `Server.is_active`."""
        return self._service is not None or self.database.replication is not None

    def serve_locally(self, listener: socket.socket) -> None:
        """See `Server.serve_locally`."""
        from exdbsql.server.service import SqlService

        service = SqlService(self.database, None)
        service.start(stops_at_exit=self.database.storage is None)
        self._service = service
        service.serve_locally(listener)

    def close(self) -> None:
        """See `Server.close`. A database in memory ends at once, because its commits would end with it."""
        if (service := self._service) is not None:
            from exdbsql.server.drain import DEFAULT_TIMEOUT_S, drain

            if self.database.storage is not None:
                self.database.is_stopping = True
                drain(service, 0.0, DEFAULT_TIMEOUT_S)
            service.stop()
        self.database.close()
