"""Collects the messages for one client, and follows the settings that affect or appear in them."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.common.result import Shape
from exdbsql.pgwire import backend
from exdbsql.pgwire.results import RowFormat
from exdbsql.pgwire.settings import reported
from exdbsql.schema.files.encodings import python_encoding
from exdbsql.schema.values.object_names import with_names
from exdbsql.session.session import Session

BUFFERED_BYTES: Final = 8192
"""More output is sent without waiting for a Sync or a Flush."""

_CACHED: Final = 256


class RowFormats(dict[tuple[Shape, bytes], RowFormat]):
    """The encodings of results under one client encoding and DateStyle, by shape and the packed formats of Bind."""

    def __init__(self, session: Session, encoding: str) -> None:
        self._session, self._encoding, self._style = session, encoding, session.date_style

    def __missing__(self, key: tuple[Shape, bytes]) -> RowFormat:
        arguments = key[0].columns or (), key[1], self._encoding, self._style, self._session.check_room
        made = with_names(self._session.plans.object_names, RowFormat, *arguments)
        remember(self, key, made)
        return made


class Output:
    """The unsent messages of one connection.

    Args:
        send: writes bytes, and waits while the client does not read. Only the connection's fiber may call it.

    Attributes:
        before_flush: confirms the answers in `buffer` or raises an error. It is None if they are final.
        must_flush: whether the client waits for what `buffer` has.
        encoding: Python's name of `client_encoding`.
        date_style: the setting DateStyle, with the time zone.
        followed: the settings from which these two come.
        row_formats: the encodings of results under these settings.
        reported: the settings that the client knows, or None if others have applied since.
        is_standby: the value of `in_hot_standby` that the client knows.
    """

    def __init__(self, session: Session, send: Callable[[bytes], None]) -> None:
        self.buffer = bytearray()
        self.before_flush: Callable[[], None] | None = None
        self.must_flush = self.is_standby = False
        self.encoding, self.date_style = "utf-8", session.date_style
        self.followed: object = None
        self.reported: object = None
        self._session, self._send = session, send
        self._statuses: dict[str, str] = {}
        self.row_formats = RowFormats(session, self.encoding)

    def greeting(self, cancel_key: bytes) -> bytes:
        """The messages that follow a successful login."""
        self.buffer += backend.authentication(backend.AUTHENTICATED)
        self.report_settings()
        self.buffer += backend.message(b"K", cancel_key) + backend.READY_IDLE
        return self.take()

    def take(self) -> bytes:
        """Empty the buffer, and return its content."""
        data, self.must_flush = bytes(self.buffer), False
        self.buffer.clear()
        return data

    def flush(self) -> None:
        """Send the buffer's content. Raises Error if the connection ends."""
        if self.before_flush is not None:
            self.before_flush()
        self._send(self.take())

    def add_notices(self, sqlstate: str = "") -> None:
        """Add the session's waiting notices, or only those with a SQLSTATE."""
        session = self._session
        notices, session.notices = session.notices, []
        for notice in notices:
            if sqlstate and notice.sqlstate != sqlstate:
                session.notices.append(notice)
            elif not notice.is_native_only:
                self.buffer += backend.notice_response(notice, self.encoding)

    def follow_settings(self) -> None:
        """A new `client_encoding` applies at once, although ParameterStatus reports it only before ReadyForQuery."""
        session = self._session
        self.followed, self.reported = session.settings.values, None
        encoding = python_encoding(session.settings.get("client_encoding")) or "utf-8"
        if encoding != self.encoding or session.date_style is not self.date_style:
            self.encoding, self.date_style = encoding, session.date_style
            self.row_formats = RowFormats(session, encoding)

    def report_settings(self) -> None:
        """Add a ParameterStatus for each setting that has changed."""
        self.follow_settings()
        self.reported = self.followed
        before, self._statuses = self._statuses, reported(self._session)
        self.is_standby = self._statuses["in_hot_standby"] == "on"
        for name, value in self._statuses.items():
            if before.get(name) != value:
                self.buffer += backend.parameter_status(name, value, self.encoding)


def remember(cache: dict[Any, Any], key: object, value: object) -> None:
    """Add an entry to a cache of one connection. A full cache loses its oldest entry."""
    if len(cache) >= _CACHED:
        del cache[next(iter(cache))]
    cache[key] = value
