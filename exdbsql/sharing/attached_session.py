"""The session of an attached process, which goes on with the next owner of a durable database.

1. An owner that leaves in order ends the session between two transactions, and reads no later request. The session then
   connects again with its settings, and repeats that request. So it does if it finds the owner gone before it sends.
2. Otherwise the request fails with a retryable error, or with the ID of a commit whose outcome is unknown. An open transaction
   counts as failed until it is rolled back.
3. A session with a temporary table, an advisory lock or LISTEN gets an error, and stays disconnected. So does one that
   its owner has terminated.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from time import monotonic, sleep
from typing import Any, Final

from exdbsql.client.hosts import Greeting, Hosts
from exdbsql.client.options import ClientOptions
from exdbsql.client.remote_session import RemoteSession
from exdbsql.common.address import Target
from exdbsql.common.interface import DISCONNECTED, FAILED, IDLE
from exdbsql.protocol.messages import PAGE_ROWS
from exdbsql.protocol.parameter_encoding import changed_by, may_commit
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.threads.supervisor import call_from_finalizer
from exdbsql.sharing.ownership import OPENING_TIMEOUT_S
from exdbsql.sharing.share import Share

_PAUSE_S: Final = 0.01
_OF_COPY: Final = frozenset({"copydata", "copyrows", "copydone", "copynext", "copyfail"})
"""These continue a COPY, which the next owner does not know."""


class AttachedSession(RemoteSession):
    """Raises the errors of `Share.reach_owner` whenever it connects.

    Attributes:
        on_close: called after `close`.
        open_sibling: as of a local session.
    """

    open_sibling: Callable[[str], Any]

    def __init__(self, share: Share, database: str | None) -> None:
        self.on_close: Callable[[], object] = bool
        self._share, self._may_use_files = share, True
        self._state_after_loss: str | None = None
        self._commit_ids: str | None = None
        self._is_connecting = self._is_closed = False
        self._lost_owner = ""
        options = replace(ClientOptions(), connect_timeout=OPENING_TIMEOUT_S)
        super().__init__(Hosts(Target((share.name,), database=database), options))
        try:
            self._introduce()
        except OperationalError:
            if not self.resume():
                raise
            self._connect_again()

    def _first_greeting(self) -> Greeting:
        deadline = monotonic() + OPENING_TIMEOUT_S
        while True:
            self._share.reach_owner()
            try:
                return self._hosts.first()
            except OperationalError as error:
                if error.sqlstate not in (sqlstate.CANNOT_CONNECT, sqlstate.ADMIN_SHUTDOWN) or monotonic() > deadline:
                    raise
                sleep(_PAUSE_S)

    def _introduce(self) -> None:
        self._commit_ids = self._ask("call", "attached", [self._may_use_files]) or self._commit_ids

    def _commit_id(self, operation: str, arguments: Sequence[Any], request_id: int) -> str | None:
        """Other statements than these may commit several times, or have effects without a commit."""
        if self._commit_ids is None:
            return super()._commit_id(operation, arguments, request_id)
        is_one_commit = operation == "copydone" or may_commit(operation, arguments, False) or changed_by(arguments[0])
        return f"{self._commit_ids}{request_id}" if is_one_commit else None

    @property
    def may_use_files(self) -> bool:
        """As of a local session. It cannot become true again."""
        return self._may_use_files

    @may_use_files.setter
    def may_use_files(self, value: bool) -> None:
        self._may_use_files &= value
        self._introduce()

    @property
    def transaction_state(self) -> str:
        """After a loss, this is the state in which the session will go on."""
        return self._state_after_loss or self._state

    def resume(self) -> bool:
        """Whether the next request connects again."""
        return self._state_after_loss is not None

    def _ask(self, operation: str, *arguments: Any, meanwhile: Callable[[], None] | None = None) -> Any:
        if operation == "begin":  # Without a reply, a refusal would only fail the next statement.
            operation, arguments = "execute", ("BEGIN", None, -PAGE_ROWS)
        while True:
            if self._state_after_loss is not None and not self._is_connecting:
                if operation == "rollback":
                    self._state_after_loss = IDLE
                    return None
                self._connect_again()
            was_idle = self._state == IDLE
            try:
                return super()._ask(operation, *arguments, meanwhile=meanwhile)
            except OperationalError as error:
                if self._is_connecting or not self._can_outlast(error):
                    raise
                has_ended = was_idle or operation == "rollback" or may_commit(operation, arguments, False)
                self._state_after_loss, self._lost_owner = IDLE if has_ended else FAILED, self.welcome["identity"]
                if operation == "rollback":
                    return None
                if operation in _OF_COPY or not (was_idle and self._is_unread(error)):
                    raise

    def _can_outlast(self, error: OperationalError) -> bool:
        is_loss = error.retryable or error.sqlstate == sqlstate.TRANSACTION_RESOLUTION_UNKNOWN
        is_loss &= not self._is_closed
        return is_loss and self._state == DISCONNECTED and self._own is not None and self._share.terms["is_durable"]

    def _is_unread(self, error: OperationalError) -> bool:
        is_unsent = error.sqlstate == sqlstate.CONNECTION_FAILURE and not self._may_have_run
        return is_unsent or error.sqlstate == sqlstate.CANNOT_CONNECT_NOW

    def _connect_again(self) -> None:
        """The new owner may itself leave before the session is restored."""
        self._is_connecting, deadline = True, monotonic() + OPENING_TIMEOUT_S
        try:
            while self._state == DISCONNECTED:
                greeting = self._first_greeting()
                if greeting.welcome["identity"] == self._lost_owner or self._is_closed:
                    greeting.wire.close()
                    self._state_after_loss = None
                    raise OperationalError("the session was terminated", sqlstate=sqlstate.CONNECTION_FAILURE)
                try:
                    self._continue_with(greeting, catches_up=False)
                    self._introduce()
                    if self._state_after_loss == FAILED:
                        self.run("BEGIN")
                        self._ask("fail")
                except OperationalError as error:
                    self._disconnect()
                    if not error.retryable or monotonic() > deadline:
                        raise
            self._state_after_loss = None
        except BaseException:
            self._disconnect()
            raise
        finally:
            self._is_connecting = False

    def close(self) -> None:
        """See `RemoteSession.close`."""
        self._state_after_loss, self._is_closed = None, True
        super().close()
        self.on_close()

    def abandon(self) -> None:
        """`close` for a destructor."""
        call_from_finalizer("end-session", self.close)

    def end(self, timeout_s: float) -> None:
        """Close the session from another thread. The owner cancels its statement."""
        self.close()

    def after_fork(self) -> None:
        """See `RemoteSession.after_fork`."""
        self._state_after_loss = None
        super().after_fork()
