"""Enforces `idle_in_transaction_session_timeout` for one connection, in the event loop."""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from exdbsql.commands.configuration.setting_definitions import milliseconds
from exdbsql.commands.configuration.settings import Values
from exdbsql.common.interface import IDLE
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.session.session import Session

log = logging.getLogger("exdbsql.service")

SETTING: Final = "idle_in_transaction_session_timeout"


class IdleTimeout:
    """Calls `terminate` if a transaction stays open for too long between `start` and `stop`.

    Attributes:
        unlimited_for: settings that have no timeout. `start` has no effect while they apply.
    """

    def __init__(self, session: Session, terminate: Callable[[Error], None]) -> None:
        self._session, self._terminate = session, terminate
        self._settings: Values | None = None
        self._limit_s = 0.0
        self.unlimited_for: Values | None = None
        self.timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Call when a request has ended. A session in the middle of a COPY is not idle."""
        session = self._session
        if session.settings.values is not self._settings:
            self._settings = session.settings.values
            self._limit_s = milliseconds(session.settings.get(SETTING)) / 1000
            self.unlimited_for = None if self._limit_s else self._settings
        if self._limit_s and session.transaction_state != IDLE and session.copying is None:
            self.timer = asyncio.get_running_loop().call_later(self._limit_s, self._expire)

    def stop(self) -> None:
        """Call when a request begins, or the connection ends."""
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None

    def _expire(self) -> None:
        message = "terminating connection due to idle-in-transaction timeout"
        log.warning(message)
        hint = f"The transaction was rolled back. End transactions sooner, or raise {SETTING}."
        self._terminate(OperationalError(message, sqlstate="25P03", hint=hint))
