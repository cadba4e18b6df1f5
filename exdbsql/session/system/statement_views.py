"""The rows of ``pg_cursors`` and ``pg_prepared_statements``, by column name."""

from collections.abc import Iterator
from datetime import UTC, datetime

from exdbsql.commands.open_cursor import OpenCursor
from exdbsql.common.result import Shape
from exdbsql.session.session import Session


class StatementViews:
    """One session's list of its open cursors and prepared statements."""

    def __init__(self, session: Session) -> None:
        self._session = session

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

    def prepared(self) -> Iterator[dict[str, object]]:
        """``pg_prepared_statements``. Plans are shared between statements, so they are not counted."""
        for name, prepared in self._session.prepared.items():
            yield {
                "name": name,
                "statement": prepared.source,
                "prepare_time": datetime.fromtimestamp(prepared.prepared_at, UTC),
                "parameter_types": list(map(self._session.names.shown_sql, prepared.parameter_types)),
                "from_sql": prepared.is_from_sql,
            }
