"""A network session with the same interface as an in-process session.

One request runs at a time; only `cancel` may be called from another thread. Every reply carries the transaction state.
Results are fetched by page, and an abandoned result is closed with the next request. A plain BEGIN
outside a transaction fails only if all later requests fail too, so only the first one asks for a reply.

The server rolls back when the connection is lost. The outcome is unknown (08007) only if a request that may commit was
sent in full. In a cluster, the error carries a commit ID that another node can resolve
(:mod:`exdbsql.replication.commit_ids`). An autocommit change is first sent with a bound ID, unless its table is known
not to be replicated. `resume` starts a new session on another host of the target.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final

from exdbsql.client.hosts import Greeting, Hosts
from exdbsql.client.options import read_options
from exdbsql.client.remote_copy import RemoteCopyIn, RemoteCopyOut
from exdbsql.cluster.threads import callbacks
from exdbsql.common.address import Address, SharedName, parse_target
from exdbsql.common.forking import close_in_children, hint_after_fork
from exdbsql.common.interface import DISCONNECTED, IDLE, KEPT_NOTICES, OPEN
from exdbsql.common.notifications import Notification
from exdbsql.common.pages import unpack_page
from exdbsql.common.result import Answer, Parameters, Result, Row, Shape, result_of
from exdbsql.common.statement_arguments import check_text, sendable
from exdbsql.protocol import messages
from exdbsql.protocol.messages import PAGE_ROWS, Reply, unpack_shape
from exdbsql.protocol.parameter_encoding import changed_by, may_commit, no_sql_value, packed
from exdbsql.protocol.remote_calls import RemoteCalls
from exdbsql.protocol.wire_socket import WireSocket
from exdbsql.replication.commit_ids import SESSION_BYTES, name_of, text_of, text_of_bound
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import (
    CommitOutcomeUnknownError,
    DataError,
    Error,
    InterfaceError,
    InternalError,
    OperationalError,
    ProtocolError,
)
from exdbsql.schema.lexer.identifiers import quote_name, quote_setting
from exdbsql.schema.threads.locks import new_lock

if TYPE_CHECKING:
    from exdbsql.schema.model.dictionary import Dictionary

MANY_TABLES: Final = 1000
READ_AHEAD_PAGES: Final = 8
SMALL_PAGE_BYTES: Final = 512 * 1024
KEPT_SHAPES: Final = 256
_PLAIN_BEGIN: Final = ("BEGIN", "BEGIN;", "begin", "begin;")
_BEGUN: Final[Answer] = (Shape("BEGIN"), None, 0, None)
_SENDABLE: Final = frozenset({tuple, list, dict, type(None)})


def connect_remote(target: str) -> RemoteSession:
    """A session with the first node of a URL that answers.

    Raises:
        InterfaceError: the target cannot be read.
        NotSupportedError, OperationalError: the server refuses, or nobody answers (08001).
    """
    parsed = parse_target(target)
    return RemoteSession(Hosts(parsed, read_options(parsed)))


class RemoteSession:
    """The :class:`~exdbsql.common.interface.SessionInterface` of a node over the network.

    Attributes:
        copying: the COPY FROM that is under way.
        welcome: what the node said when it greeted.
    """

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts
        self._autocommit = self._has_postgresql_defaults = self._may_have_run = False
        self._notices: list[str] = []
        self._request_ids = itertools.count(1)
        self._shapes: dict[int, tuple[Any, Shape]] = {}
        """The last shape of each statement, as sent and as decoded, by the hash of its text."""
        self._busy = new_lock()
        self.cluster = RemoteCalls(lambda name, arguments: self._ask("call", name, arguments))
        self._begin(self._first_greeting())
        close_in_children(self)

    def _first_greeting(self) -> Greeting:
        return self._hosts.first()

    def _begin(self, greeting: Greeting) -> None:
        """Be a new session of the node that has greeted."""
        welcome = self.welcome = greeting.welcome
        node_id, names = welcome.get("node_id"), welcome.get("names")
        self._wire = greeting.wire
        self._address = greeting.address
        self._database = str(welcome.get("database"))
        self._node_id = node_id if isinstance(node_id, int) else None
        self._names = names if isinstance(names, bytes) and len(names) == SESSION_BYTES else None
        self._own: Mapping[str, str] | None = {}
        self._under_way = 0
        self._unwanted: list[int] = []
        self.copying: RemoteCopyIn | None = None
        self._state, self._bound = IDLE, ""
        self._state_text = IDLE
        self._has_begun = False
        self._alone = ""
        """What makes the names of statements that commit by themselves, where the node has told."""
        self._not_logged: set[str] = set()
        """Tables whose changes the log does not have, as statements name them."""

    def resume(self) -> bool:
        """Fail over to a new session with the same settings, on a node that has applied all earlier commits.

        After a loss, this uses the next host that answers. Otherwise it uses the first other host with a quorum. It
        returns False, changing nothing, if there is no such host or the session cannot be recreated.

        Raises:
            OperationalError: nobody answers, or the node that does has no quorum; still disconnected.
        """
        if self._own is None or not self._hosts.others:
            return False
        if self._state != DISCONNECTED:
            return self._move()
        self._go_on_after(self._address)
        return True

    def _move(self) -> bool:
        before = dict(vars(self))
        tried = self._address
        for _ in range(self._hosts.others):
            try:
                self._go_on_after(tried)
            except OperationalError:
                tried = self._address
                vars(self).update(before)
                if tried == self._address:  # nobody else answers, or all were asked
                    return False
            else:
                before["_wire"].close()
                return True
        return False

    def _go_on_after(self, address: Address | SharedName) -> None:
        self._continue_with(self._hosts.first_after(address), catches_up=True)

    def _continue_with(self, greeting: Greeting, *, catches_up: bool) -> None:
        """Be a new session with the settings of the present one."""
        autocommit, own = self._autocommit, self._own
        assert own is not None
        self._begin(greeting)
        try:
            self.autocommit = True
            if self._has_postgresql_defaults:
                self.use_postgresql_defaults()
            for name, value in own.items():
                # SET needs no privilege on set_config(). A node of 0.5.0 reads a name like session.x only if it is quoted.
                self.run(f"SET {quote_name(name)} = {quote_setting(name, value)}")
            if catches_up and self._node_id is not None:
                self.cluster.catch_up()
            self.autocommit = autocommit
        except BaseException:
            self._autocommit, self._own = autocommit, own
            self._disconnect()
            raise

    def after_fork(self) -> None:
        """In a forked process: leave the connection to the parent."""
        self._state = DISCONNECTED
        self._wire.leave()

    # --- what others ask ---------------------------------------------------------------------------------------------

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected", as of the last reply."""
        return self._state

    @property
    def may_have_uncommitted_settings(self) -> bool:
        """True after an uncommitted SET, but also with a temporary table, an advisory lock or LISTEN."""
        return self._own is None

    @property
    def target_description(self) -> tuple[str, int | None]:
        """The database's name, and the node's id where it is in a cluster."""
        return self._database, self._node_id

    @property
    def autocommit(self) -> bool:
        """Whether each statement outside BEGIN … COMMIT is a transaction of its own."""
        return self._autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        if not isinstance(value, bool):
            raise InterfaceError(f"autocommit must be True or False, not {value!r}")
        self._ask("autocommit", value)
        self._autocommit = value

    def dictionary(self) -> Dictionary:
        """The database's dictionary as it is now."""
        from exdbsql.engine.query import storage_compiler  # noqa: F401
        from exdbsql.engine.query.dictionary import new_dictionary  # loads the binder
        from exdbsql.schema.dictionary_wire import dictionary_from_wire

        return dictionary_from_wire(new_dictionary, self._ask("dictionary"))

    def use_postgresql_defaults(self) -> None:
        """Give a new session the defaults of PostgreSQL's clients, unless the server runs 0.5.0."""
        if self.welcome.get("has_postgresql_defaults"):
            self._ask("call", "postgresql_defaults", [])
            self._has_postgresql_defaults = True

    def receive_notifications(self, timeout_s: float) -> list[Notification]:
        """Wait for the next batch of notifications. Return none after the timeout."""
        return [Notification(*fields) for fields in self._ask("call", "notifications", [float(timeout_s)])]

    def take_notices(self) -> list[str]:
        """Return and clear the pending notices."""
        notices, self._notices = self._notices, []
        return notices

    # --- statements --------------------------------------------------------------------------------------------------

    def execute(self, sql: str, params: Parameters = None) -> Result:
        """Run one statement; the result is complete, with names."""
        answer = self.run(sql, params)
        return result_of(answer, tuple(self.take_notices()))

    def run(self, sql: str, parameters: Parameters = None) -> Answer:
        """Run one statement; the result comes in pages."""
        if type(sql) is not str or type(parameters) not in _SENDABLE:
            with self._before_sending():
                check_text(sql)
                parameters = sendable(parameters)
        if sql in _PLAIN_BEGIN and self._state == IDLE and not parameters and self.copying is None:
            payload = self._ask("begin") if self._has_begun else self._ask("execute", sql, None, -PAGE_ROWS)
            self._has_begun = type(payload) is tuple
        else:
            payload = self._ask("execute", sql, parameters, -PAGE_ROWS)
        return payload if type(payload) is tuple else self._answer(payload, sql)

    def run_many(self, sql: str, rows: Sequence[Any]) -> Answer:
        """Run one statement for each row of parameters, as one statement: all or nothing."""
        with self._before_sending():
            check_text(sql)
            rows = [sendable(row) for row in rows]
            together = packed(rows) if all(isinstance(row, (list, tuple)) for row in rows) else None
        if together is None:
            return self._answer(self._ask("executenamed", sql, rows))
        return self._answer(self._ask("executemany", sql, together))

    @contextmanager
    def _before_sending(self) -> Iterator[None]:
        """What is wrong with a statement fails the open transaction also where it is found here."""
        try:
            yield
        except Error:
            if self._state == OPEN:
                self._ask("fail")
            raise

    def _answer(self, payload: Any, sql: str = "") -> Answer:
        match payload:
            case [described, count, page, result_id] if type(count) is int and type(result_id) is int:
                known = self._shapes.get(hash(sql))
                if known is None or known[0] != described:
                    if len(self._shapes) >= KEPT_SHAPES:
                        self._shapes.clear()
                    known = self._shapes[hash(sql)] = described, messages.shape_from_wire(described)
                more = _Pages(self, self._wire, result_id).next_page if result_id else None
                return known[1], None if page is None else unpack_page(page), count, more
        raise ProtocolError("the answer cannot be read")

    def copy_in(self, sql: str) -> RemoteCopyIn:
        """Begin a COPY FROM STDIN."""
        self._ask("copyin", sql)
        self.copying = RemoteCopyIn(self.copy_request, self._answer)
        return self.copying

    def copy_out(self, sql: str) -> RemoteCopyOut:
        """Begin a COPY TO STDOUT."""
        return RemoteCopyOut(self.copy_request, self._answer, messages.columns_from_wire(self._ask("copyout", sql)))

    def copy_request(self, operation: str, *arguments: Any, meanwhile: Callable[[], None] | None = None) -> Any:
        """A request of a COPY that is under way."""
        if operation in ("copydone", "copyfail"):
            self.copying = None
        return self._ask(operation, *arguments, meanwhile=meanwhile)

    def next_page(self, wire: WireSocket, result_id: int) -> tuple[list[Row], bool]:
        """The next rows of a result, and whether they are the last.

        Small pages are read several at a time, so that the client decodes one while the node encodes the next.

        Raises:
            InterfaceError: the connection that it came by is lost.
        """
        if wire is not self._wire:
            raise InterfaceError(
                "the connection that returned this result was lost", sqlstate=states.CONNECTION_DOES_NOT_EXIST
            )
        rows: list[Row] = []
        received: list[Any] = []

        def decode() -> None:
            while received:
                rows.extend(unpack_page(received.pop()))

        for _ in range(READ_AHEAD_PAGES):
            match self._ask("next", result_id, -PAGE_ROWS, meanwhile=decode):
                case [bytes(data) | [bytes(data)] as page, bool(is_last)]:
                    received.append(page)
                case _:
                    raise ProtocolError("the page cannot be read")
            if is_last or len(data) > SMALL_PAGE_BYTES:
                break
        decode()
        return rows, is_last

    def not_wanted(self, wire: WireSocket, result_id: int) -> None:
        """Close a result at the server, along with the next request. May come from any thread, at any time."""
        if wire is self._wire:
            self._unwanted.append(result_id)

    def commit(self) -> None:
        """Commit the open transaction, if there is one; returns only if it is committed."""
        self._ask("commit")

    def rollback(self) -> None:
        """Undo the open transaction, if there is one."""
        self._ask("rollback")

    def cancel(self) -> None:
        """Cancel the statement from another thread. Repeated calls abandon a silent node after `connect_timeout`."""
        copying = self.copying
        if copying is not None:
            copying.cancel()
        under_way = self._under_way
        if under_way:
            message = [next(self._request_ids), "cancel", under_way]
            self._wire.urge(under_way, message, self._hosts.options.connect_timeout)

    def close(self) -> None:
        """Close the connection. The server rolls back an open transaction."""
        if self._state != DISCONNECTED:
            self._state = DISCONNECTED
            with closing(self._wire), suppress(OperationalError):
                self._wire.send([next(self._request_ids), "bye"])

    def abandon(self) -> None:
        """As `close`, which takes no lock that others use."""
        self.close()

    # --- requests ----------------------------------------------------------------------------------------------------

    def _ask(self, operation: str, *arguments: Any, meanwhile: Callable[[], None] | None = None) -> Any:
        """One request and its reply. `meanwhile` is called between the two.

        Raises:
            Error: the server's, or OperationalError where the connection is lost.
            InterfaceError: the session is closed, or another thread is using it.
            ClusterError: the caller is a callback of the cluster, which the node may wait for.
        """
        if callbacks.inside:
            self._check_callback(operation, arguments)
        if self._state == DISCONNECTED:
            raise InterfaceError(
                "the connection is closed", sqlstate=states.CONNECTION_DOES_NOT_EXIST, hint=hint_after_fork()
            )
        if self._busy.locked():
            raise InterfaceError(
                "another thread is using this connection", hint="give each thread a connection of its own"
            )
        with self._busy:  # not acquire(): Ctrl-C between that and `try` would keep it for ever
            try:
                while self._unwanted:
                    self._exchange("close", [self._unwanted.pop()])
                reply = self._exchange_named(operation, arguments) if self._alone and self._state == IDLE else None
                reply = reply or self._exchange(operation, arguments, meanwhile)
                return reply if isinstance(reply, tuple) else reply.value()
            finally:
                self._under_way = 0

    def _check_callback(self, operation: str, arguments: tuple[Any, ...]) -> None:
        if operation == "call":
            if arguments[0] not in ("info", "active_nodes"):
                callbacks.refuse(f"{arguments[0]}()")
        elif self._node_id is not None and not (operation in ("commit", "rollback") and self._state == IDLE):
            callbacks.refuse(f"{operation}()" if operation in ("commit", "rollback") else "a statement")

    def _exchange_named(self, operation: str, arguments: Sequence[Any]) -> Reply | Answer | None:
        """The same for a statement that commits by itself, if its commit is in the cluster's log: then its outcome can be known though the
        answer is lost. None where nothing was done, because it would not be."""
        if not (self._autocommit and operation in messages.COMMITTING):
            return None
        changed = operation if operation == "copydone" else changed_by(arguments[0])
        if changed is None or changed in self._not_logged:
            return None
        reply = self._exchange(operation + messages.NAMED, arguments)
        if isinstance(reply, tuple) or reply.status != messages.NOT_LOGGED:
            return reply
        if reply.payload is True and operation != "copydone":
            if len(self._not_logged) >= MANY_TABLES:
                self._not_logged.clear()
            self._not_logged.add(changed)
        return None

    def _exchange(
        self,
        operation: str,
        arguments: Sequence[Any],
        meanwhile: Callable[[], None] | None = None,
    ) -> Reply | Answer:
        request_id = next(self._request_ids)
        commits = may_commit(operation, arguments, self._autocommit and self._state == IDLE)
        was_sent = False
        try:
            if commits or operation == "begin":
                self._wire.check_open()
            self._under_way = 0 if operation == "begin" else request_id  # its cancellation would go unnoticed
            self._wire.send([request_id, operation, *arguments])
            was_sent = True
            if operation == "begin":
                self._take_state(OPEN)
                return _BEGUN
            if meanwhile is not None:
                meanwhile()
            reply = self._read_reply(request_id)
        except KeyboardInterrupt, SystemExit:
            self._end_interrupted(request_id, operation)
            raise
        except InternalError as error:  # from the codec, before anything was sent
            self._fail_unsent(operation)
            raise no_sql_value(error) from error
        except DataError:  # also from the codec
            self._fail_unsent(operation)
            raise
        except ProtocolError:
            self._disconnect()
            raise
        except OperationalError as error:
            if error.sqlstate != states.CONNECTION_FAILURE:  # it is too long
                self._fail_unsent(operation)
                raise
            self._disconnect()
            self._may_have_run = was_sent
            if commits and was_sent:  # what is not whole is never carried out
                raise self._unknown(operation, arguments, request_id, error) from error
            raise
        self._wire.forget()
        return reply

    def _fail_unsent(self, operation: str) -> None:
        if operation in messages.COMMITTING and self._state == OPEN:
            self._exchange("fail", [])

    def _take_state(self, text: str) -> None:
        self._state_text = ""
        self._state, _, bound = text.partition(" ")
        if self._state == IDLE:
            self._bound, self._alone = "", bound or self._alone
        else:
            self._bound = bound
        self._state_text = text

    def _end_interrupted(self, request_id: int, operation: str) -> None:
        """Ctrl-C stops the statement and still takes its reply, so that the stream stays in step; a second one gives up. It is not forgotten
        where the connection is lost meanwhile."""
        try:
            if not self._wire.finish(request_id):
                self._fail_unsent(operation)
            elif operation == "begin":
                self._take_state(OPEN)
            else:
                self.cancel()
                self._read_reply(request_id)
        except OperationalError:
            self._disconnect()
        except BaseException:
            self._disconnect()
            raise

    def _read_reply(self, request_id: int) -> Reply | Answer:
        """Wait for the reply and record the session's state. A compact reply is returned as its answer."""
        message = self._wire.receive(request_id)
        if type(message) is tuple:
            replied, shape, outcome, state = message
            if replied == request_id and type(shape) is bytes and type(state) is str:
                if state != self._state_text:
                    self._take_state(state)
                if type(outcome) is int:
                    return unpack_shape(shape), None, outcome, None
                if type(outcome) is tuple:
                    return unpack_shape(shape), [*outcome], len(outcome), None
            raise ProtocolError(f"invalid reply to request {request_id}")
        if message[0] == "refused":
            self._disconnect()
            messages.check_welcome(message)
        reply = messages.check_reply(message, request_id)
        self._take_state(reply.state)
        if reply.own:
            (self._own,) = reply.own
        if reply.status and reply.is_farewell:
            self._disconnect()
        if reply.notices:
            self._notices = [*self._notices, *reply.notices][-max(KEPT_NOTICES, len(reply.notices)) :]
        return reply

    def _unknown(self, operation: str, arguments: Sequence[Any], request_id: int, error: Error) -> Error:
        what = "transaction" if operation == "commit" else "statement"
        message = f"{error.message}; whether the {what} took effect is not known"
        if (commit_id := self._commit_id(operation, arguments, request_id)) is None:
            return OperationalError(
                message, sqlstate=states.TRANSACTION_RESOLUTION_UNKNOWN, hint="check the data before you retry"
            )
        return CommitOutcomeUnknownError(
            message, transaction_id=commit_id, hint="call transaction_status(transaction_id) before you retry"
        )

    def _commit_id(self, operation: str, arguments: Sequence[Any], request_id: int) -> str | None:
        del arguments
        if self._names is None:
            return None
        bound = self._alone if operation.endswith(messages.NAMED) else self._bound
        return text_of_bound(bound, request_id) if bound else text_of(name_of(self._names, request_id))

    def _disconnect(self) -> None:
        self._state = DISCONNECTED
        self._wire.close()


class _Pages:
    """The rest of one result. When it is dropped unread, the server is told to drop its side."""

    def __init__(self, session: RemoteSession, wire: WireSocket, result_id: int) -> None:
        self._session = session
        self._wire = wire
        self._result_id = result_id

    def next_page(self) -> list[Row] | None:
        if not self._result_id:
            return None
        rows, is_last = self._session.next_page(self._wire, self._result_id)
        if is_last:
            self._result_id = 0
        return rows

    def __del__(self) -> None:
        if self._result_id:
            self._session.not_wanted(self._wire, self._result_id)
