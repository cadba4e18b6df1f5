"""The object through which SQL functions and system views reach their session and its node."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from exdbsql.commands.open_cursor import OpenCursor
from exdbsql.common.result import Shape
from exdbsql.schema.model.names.search_path import Names
from exdbsql.session.session import Session, SessionRegistry
from exdbsql.session.system.activity_scope import ActivityScope
from exdbsql.session.system.file_listings import FileListings
from exdbsql.session.system.job_views import JobViews
from exdbsql.session.system.node_activity import NodeActivity
from exdbsql.session.system.node_views import NodeViews
from exdbsql.session.system.segment_functions import SegmentFunctions
from exdbsql.session.system.statistics_views import StatisticsViews


class Activity:
    """One session's view of itself and of the other sessions. SQL functions call its methods and those of its parts."""

    def __init__(self, session: Session, database: SessionRegistry, node: NodeActivity) -> None:
        self._session, self._database = session, database
        self.scope = ActivityScope(session, node)
        self.views = StatisticsViews(session, database)
        self.snapshots = session.snapshots
        self.segments = SegmentFunctions(session, database)

    @property
    def node_views(self) -> NodeViews:
        """The views about the node and its replication."""
        return NodeViews(self._session, self._database)

    @property
    def jobs(self) -> JobViews:
        """The node's long work."""
        return JobViews(self._session, self._database, self.scope.cancel)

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
                row = self.scope.own_node().describe(other)
                rows.append(
                    row | slots.progress | {"sync_priority": 0, "sync_state": "async"} if "state" in row else row
                )
        return rows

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

    def cursors(self) -> Iterator[dict[str, object]]:
        """``pg_cursors``."""
        cursors = dict(self._session.block.cursors)
        if (text := self._session.unnamed_portal()) is not None:
            cursors[""] = OpenCursor(text, Shape(""))
        for name, cursor in cursors.items():
            yield {
                "name": name,
                "statement": cursor.text,
                "is_holdable": cursor.hold,
                "is_binary": cursor.is_binary,
                "is_scrollable": cursor.backward,
                "creation_time": datetime.fromtimestamp(cursor.opened_at, UTC),
            }

    def prepared_statements(self) -> Iterator[dict[str, object]]:
        """``pg_prepared_statements``. Plans are shared between statements, so they are not counted."""
        for name, prepared in self._session.prepared.items():
            yield {
                "name": name,
                "statement": prepared.source,
                "prepare_time": datetime.fromtimestamp(prepared.prepared_at, UTC),
                "parameter_types": list(map(self._session.names.shown_sql, prepared.parameter_types)),
                "from_sql": prepared.is_from_sql,
            }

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


def _address_and_port(address: object) -> tuple[str | None, int | None]:
    """Embedded sessions and Unix sockets have neither."""
    return (address[0].partition("%")[0], address[1]) if isinstance(address, tuple) else (None, None)
