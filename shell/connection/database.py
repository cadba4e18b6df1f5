"""Protocols for the parts of a connection that the shell uses.

Local, remote and scripted test connections all implement them. There are no cursors, because the shell shows whole
results.
"""

from typing import Any, Protocol

from exdbsql.common.interface import CopyInput, CopyOutput
from exdbsql.common.notifications import Notification
from exdbsql.common.result import Result


class Session(Protocol):
    """Runs statements, transaction control included."""

    def execute(self, sql: str, params: dict[str, Any] | None = None, /) -> Result: ...
    def copy_in(self, sql: str, /) -> CopyInput: ...
    def copy_out(self, sql: str, /) -> CopyOutput: ...
    def receive_notifications(self, timeout_s: float, /) -> list[Notification]: ...
    def take_notices(self) -> list[str]: ...
    def use_postgresql_defaults(self) -> None: ...


class Connection(Protocol):
    """One connection; used from one thread at a time, except for ``cancel``."""

    autocommit: bool

    @property
    def session(self) -> Session: ...
    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected"."""

    @property
    def target_description(self) -> tuple[str, int | None]: ...
    def cancel(self) -> None: ...
    def close(self) -> None: ...
