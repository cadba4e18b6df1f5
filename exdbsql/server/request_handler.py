"""Executes the requests of one connection and builds the replies. This module does no I/O.

The handler owns a database session and its partly read results. The connection's fiber calls it, and it passes long
requests to the pool (:mod:`.executors`).
"""

import itertools
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from exdbsql.commands.copy.copy_in import CopyIn
from exdbsql.commands.copy.copy_out import CopyOut
from exdbsql.commands.result_rows import FilePages
from exdbsql.common.interface import IDLE, OPEN
from exdbsql.common.large_input import LargeMessage
from exdbsql.common.pages import MIN_ROWS, pack_columns, suits_columns
from exdbsql.common.result import Answer, Row
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.engine.txn.transaction import goes_through_log
from exdbsql.protocol import messages
from exdbsql.protocol.messages import FAILED, LENGTH, NAMED, NOT_LOGGED, OK, pack_shape
from exdbsql.protocol.remote_calls import serve_call
from exdbsql.replication import commit_ids
from exdbsql.replication.replicator import Replication
from exdbsql.scheduling.executors import Executor
from exdbsql.schema import sqlstate as states
from exdbsql.schema.dictionary_wire import dictionary_for_client
from exdbsql.schema.errors import Error, InternalError, OperationalError, ProtocolError
from exdbsql.schema.memory.size_limits import SMALL
from exdbsql.schema.threads.jobs import Slice
from exdbsql.schema.threads.time_slices import QUICK_S
from exdbsql.schema.types import codec
from exdbsql.schema.types.value_size import rows_fit
from exdbsql.session.forecast import FEW_BYTES

Request = tuple[int, str, list[Any], int]
"""Request ID, operation, arguments and length in bytes."""

ADMIT: Final = "admit"
"""The operation with which a connection has memory reserved for the `LargeMessage` that is arriving. It has no reply."""

MAX_OPEN_RESULTS: Final = 100
MAX_PAGE_ROWS: Final = 100_000
_ALWAYS_QUICK: Final = frozenset({"rollback", "autocommit", "close", "fail"})


class RequestHandler:
    """Executes the requests of one client.

    Args:
        executor: runs the work of the database session.
        frame_limit: the maximum frame size in bytes.
        names: the prefix of its commit IDs, or None without a cluster.
        replication: the node's replication, or None without a cluster.

    Attributes:
        is_attached: whether the client goes on with the next owner (:mod:`exdbsql.sharing.attached_session`).
    """

    def __init__(
        self, executor: Executor, frame_limit: int, names: bytes | None = None, replication: Replication | None = None
    ) -> None:
        self.session, self._executor = executor.session, executor
        self.has_ended, executor.checks_types = False, True
        self.is_attached = False
        self._names = names
        self._replication = replication
        self._number = commit_ids.new_session_number()
        self._bound: bytes | None = None
        """What the name of the open transaction's commit begins with, as the last reply has told; None where it may be committed
        without the log."""
        self._bound_at, self._bound_state = (0, 0), OPEN
        self._alone: tuple[bytes, int, int] | None = None
        """The same for statements that commit by themselves; with the node's incarnation, and how far the log was."""
        self._told: Mapping[str, str] | None = {}
        self._notices: list[str] = []
        self._frame_limit = frame_limit
        self._results: dict[int, tuple[Sequence[Row], int]] = {}
        self._quick_result = 0
        """The result whose last page was small and quickly encoded. The event loop encodes its next page."""
        self._result_ids = itertools.count(1)
        self._copy_in: CopyIn | None = None
        self._copy_out: CopyOut | None = None

    @property
    def has_unread_results(self) -> bool:
        """Whether the client may still ask for the rest of a result or of a COPY TO."""
        return bool(self._results) or self._copy_out is not None

    def outlives_client(self, request: Request) -> bool:
        """Whether the request is a commit, whose outcome a lost client may ask another node for."""
        return request[1].endswith(("commit", NAMED))

    def reply(self, request: Request) -> bytes:
        """Execute one request. An error becomes a reply."""
        request_id, operation, arguments, length = request
        executor, names = self._executor, self._bound or self._names
        try:
            if arguments and type(large := arguments[0]) is LargeMessage:
                large.admit(self.session.reservation)
                if operation == ADMIT:
                    return b""
                arguments[:] = executor.offload_statement(partial(self.session.run_cancellable, _arguments_in, large))
            if operation[-1] == NAMED:
                operation = operation[:-1]
                if not self._is_in_cluster or not self._is_logged(operation, arguments):
                    return self._frame(request_id, NOT_LOGGED, self._is_in_cluster)
                assert self._alone is not None
                names = self._alone[0]
            commit_ids.current.set(commit_ids.name_of(names, request_id) if names else None)
            if operation == "execute":
                return executor.run(arguments[0], arguments[1], length <= FEW_BYTES, self._statement_reply, request)
            if operation != "next":
                executor.share -= 1
                executor.admit()
            if operation == "begin":
                self.session.run("BEGIN")
                return b""
            if self._is_quick(operation, arguments):
                return self._operation_reply(request_id, operation, arguments)
            work = partial(self._operation_reply, request_id, operation, arguments)
            if operation == "next":  # cancelling it must not fail the transaction
                return executor.offload(work)
            return executor.offload_statement(work, may_wait=operation == "call")
        except Error as error:
            if executor.ending is not None and error.sqlstate == states.QUERY_CANCELED:
                error = executor.ending
            return self._failure(request, error)
        except Exception as error:  # noqa: BLE001 - a bug in one request must not take the client's connection down
            return self._failure(request, InternalError(f"internal error in exdbsql: {type(error).__name__}: {error}"))

    def _failure(self, request: Request, error: Error) -> bytes:
        if request[1] in ("copydata", "copyrows") and self._copy_in is not None:
            self._copy_in.fail(error)  # The message may have been refused before it reached the COPY.
        try:
            return self.refuse(request, error)
        except Error as too_long:
            return self.refuse(request, too_long)

    def _is_quick(self, operation: str, arguments: list[Any]) -> bool:
        if operation == "commit":
            return self.session.forecast.commits_soon
        if operation == "next":
            return bool(arguments[0] == self._quick_result and abs(arguments[1]) <= messages.PAGE_ROWS)
        return operation in _ALWAYS_QUICK

    def _operation_reply(self, request_id: int, operation: str, arguments: list[Any]) -> bytes:
        return self._frame(request_id, OK, self._carry_out(operation, arguments))

    def _statement_reply(self, answer: Answer, request: Request) -> bytes:
        """The reply is compact if it has few rows and there is nothing else to report."""
        request_id, page_rows, session = request[0], request[2][2], self.session
        shape, rows, count, _ = answer
        limit = self._frame_limit // 2
        if (
            abs(page_rows) >= MIN_ROWS
            and (rows is None or (len(rows) == count and (count < 2 or (count < MIN_ROWS and rows_fit(rows, limit)))))
            and (self._executor.keeps_settings or self._own_state() == self._told)
        ):
            if notices := session.take_notices():
                self._notices = notices
            else:
                alone = self._alone
                state = session.transaction_state if self._replication is None else self._state()
                body = codec.pack_for_client((request_id, pack_shape(shape), count if rows is None else rows, state))
                if len(body) <= limit:
                    return LENGTH.pack(len(body)) + body
                self._alone = alone  # the client has not received the new prefix
        return self._frame(request_id, OK, self._answer(answer, page_rows))

    @property
    def _is_in_cluster(self) -> bool:
        """Whether the node is in the cluster, and in the incarnation, whose names the client has been told."""
        place = None if self._replication is None else self._replication.place
        return place is not None and self._alone is not None and place[0] == self._alone[1]

    def _is_logged(self, operation: str, arguments: list[Any]) -> bool:
        if operation == "copydone":
            return self._incoming.is_logged
        sql, parameters = arguments[:2]
        if operation != "execute":
            rows = self._unpacked_rows(parameters) if operation == "executemany" else parameters
            parameters = rows[0] if rows else None
        session = self.session
        planned = session.known_plan(sql)
        if planned is not None and session.forecast.never_blocks(planned):
            return session.is_logged(sql, parameters)
        return self._executor.offload_statement(partial(session.is_logged, sql, parameters))

    def _unpacked_rows(self, packed: bytes) -> list[Row]:
        """Many rows are decoded in the pool, within the memory limits."""
        if len(packed) <= SMALL:
            return codec.unpack_rows(packed)
        unpack = partial(codec.unpack_rows, packed, in_steps=True)
        rows: list[Row] = self._executor.offload_statement(partial(self.session.run_cancellable, unpack))
        return rows

    def refuse(self, request: Request, error: Error) -> bytes:
        """The reply to a request that is not carried out."""
        return self._frame(request[0], FAILED, messages.error_to_wire(error))

    def _frame(self, request_id: int, status: int, payload: Any) -> bytes:
        notices = self._notices + self.session.take_notices()
        message = [request_id, status, payload, self._state(), notices and _newest(notices, self._frame_limit // 16)]
        self._notices.clear()
        own = self._own_state()
        if own != self._told:
            message.append(own)
        frame = messages.encode(message, self._frame_limit)
        self._told = own
        return frame

    def _state(self) -> str:
        """The transaction's state; with what makes its commit's name, where that is bound."""
        state, transaction = self.session.transaction_state, self.session.block.transaction
        if self._replication is None:
            return state
        if state == OPEN and transaction is not None and goes_through_log(transaction):
            place = self._replication.place
            if place is not None:
                if self._bound is None or not _is_recent(self._bound_at, place):
                    self._bound, told = self._replication.name_at(place, self._number)
                    self._bound_at, self._bound_state = place, f"{OPEN} {told}"
                return self._bound_state
        self._bound = None
        return self._idle_state() if state == IDLE and self.session.autocommit else state

    def _idle_state(self) -> str:
        """With what makes the names of statements that commit by themselves, where that is new, or so old that nodes may have forgotten others."""
        replication = self._replication
        place = None if replication is None else replication.place
        if replication is None or place is None:
            return IDLE
        alone = self._alone
        if alone is not None and _is_recent(alone[1:], place):
            return IDLE
        session, told = replication.name_at(place, self._number)
        self._alone = session, *place
        return f"{IDLE} {told}"

    def _own_state(self) -> Mapping[str, str] | None:
        """What another session would need to be like this one: settings; None where they would not do."""
        settings, block = self.session.settings, self.session.block
        temporary, transaction = block.temporary, block.transaction
        if settings.before is not None and settings.before.session != settings.values.session:
            return None
        if temporary.catalog is not None:
            return None
        if transaction is not None and temporary.changed_by(transaction):
            return None
        if self.session.coordination.advisory or self.session.notifications.is_listening:
            return None
        return settings.values.session

    def _carry_out(self, operation: str, arguments: list[Any]) -> Any:
        session = self.session
        match operation:
            case "executemany":
                sql, rows = arguments
                return self._answer(session.run_many(sql, self._unpacked_rows(rows)), 0)
            case "executenamed":
                return self._answer(session.run_many(*arguments), 0)
            case "next":
                return self._next_page(*arguments)
            case "copyin":
                self._copy_in = session.copy_in(*arguments)
            case "copydata":
                self._incoming.write(_text_or_bytes(*arguments))
            case "copyrows":
                self._incoming.write_rows(self._unpacked_rows(*arguments))
            case "copydone":
                incoming, self._copy_in = self._incoming, None
                return self._answer(incoming.finish(), 0)
            case "copyfail":
                if self._copy_in is not None:
                    self._copy_in.abort(*arguments)
                    self._copy_in = None
            case "copyout":
                self._copy_out = session.copy_out(*arguments)
                return messages.columns_to_wire(self._copy_out.columns)
            case "copynext":
                return self._next_of_copy()
            case "fail":
                session.block.fail()
            case "close":
                self._results.pop(arguments[0], None)
            case "autocommit":
                session.autocommit = arguments[0]
            case "commit":
                session.commit()
            case "rollback":
                session.rollback()
            case "dictionary":
                return dictionary_for_client(session.dictionary)
            case "call":
                match arguments:
                    case ["notifications", [float(timeout_s)]] if timeout_s >= 0:
                        return [list(one) for one in session.receive_notifications(timeout_s)]
                    case ["postgresql_defaults", []]:
                        return session.use_postgresql_defaults()
                    case ["attached", [bool(may_use_files)]]:
                        session.may_use_files &= may_use_files
                        return self._attach()
                return serve_call(session.cluster, *arguments)
            case _:
                raise ProtocolError(f"{operation} is not a session operation")
        return None

    def _attach(self) -> str | None:
        """Return the beginning of the commit IDs, if a durable standalone database has only now got them."""
        self.is_attached, database = True, self.session.database
        if self._names is not None or database.storage is None:
            return None
        self._names, self.session.committer.records_requests = commit_ids.new_session(), True
        return database.system_keeper.last_commits.begin(self._names)

    # --- COPY --------------------------------------------------------------------------------------------------------

    @property
    def _incoming(self) -> CopyIn:
        if self._copy_in is None:
            raise ProtocolError("no COPY FROM is in progress")
        return self._copy_in

    def _next_of_copy(self) -> list[Any]:
        """A part of the text, and behind the last the answer; parts of bounded size, the client asks for each."""
        outgoing = self._copy_out
        if outgoing is None:
            raise ProtocolError("no COPY TO is in progress")
        part = outgoing.read()
        if part:
            return [part, None]
        self._copy_out = None
        return [b"", self._answer(outgoing.finish(), 0)]

    # --- results -----------------------------------------------------------------------------------------------------

    def _answer(self, answer: Answer, page_rows: int) -> list[Any]:
        """Shape, count, the first page, and the id under which the rest can be had (0: there is no rest)."""
        shape, first, count, more = answer
        rows = more.rows if isinstance(more, FilePages) else first
        if rows is None:
            return [messages.shape_to_wire(shape), count, None, 0]
        page, end = self._page(rows, 0, page_rows)
        result_id = 0
        if end < len(rows):
            result_id = next(self._result_ids)
            self._keep(result_id, rows, end)
        return [messages.shape_to_wire(shape), count, page, result_id]

    def _keep(self, result_id: int, rows: Sequence[Row], position: int) -> None:
        if len(self._results) >= MAX_OPEN_RESULTS:
            del self._results[next(iter(self._results))]
        self._results[result_id] = rows, position

    def _next_page(self, result_id: int, page_rows: int) -> list[Any]:
        """The next page, and whether it was the last."""
        found = self._results.get(result_id)
        if found is None:
            raise OperationalError(
                "this result is no longer open",
                sqlstate="24000",
                hint=f"a connection keeps at most {MAX_OPEN_RESULTS} partly read results open",
            )
        rows, position = found
        encoding = Slice()
        page, end = self._page(rows, position, page_rows, is_in_loop=result_id == self._quick_result)
        size = len(page if isinstance(page, bytes) else page[0])
        self._quick_result = result_id if encoding.used_s < QUICK_S and size <= FEW_BYTES // 2 else 0
        if end < len(rows):
            self._results[result_id] = rows, end
        else:
            del self._results[result_id]
        return [page, end >= len(rows)]

    def _page(
        self, rows: Sequence[Row], start: int, page_rows: int, *, is_in_loop: bool = False
    ) -> tuple[bytes | list[bytes], int]:
        """Packed rows from `start`, as many as asked for and as fit into half a frame, and where they end."""
        wanted = min(abs(page_rows) or 1, MAX_PAGE_ROWS)
        limit = self._frame_limit // 2
        room = min(limit, FEW_BYTES) if is_in_loop else limit
        while True:
            part = rows.page(start)[:wanted] if isinstance(rows, RowFile) else rows[start : start + wanted]
            if len(part) > 1 and not rows_fit(part, room):  # rows that share a value take far more when packed
                wanted = len(part) // 2
                continue
            is_columnar = suits_columns(part)
            page = pack_columns(part) if is_columnar else codec.pack_for_client(part)
            if len(page) <= limit:
                return [page] if is_columnar else page, start + len(part)
            if wanted == 1:
                raise OperationalError(
                    f"a row of {len(page)} bytes does not fit into a message",
                    sqlstate=states.PROGRAM_LIMIT_EXCEEDED,
                    hint="raise max_frame_size in the node's configuration",
                )
            wanted = max(1, min(wanted, len(part)) * limit // len(page) // 2)

    def close(self) -> None:
        """Roll back and end."""
        self._results.clear()
        self._copy_in = self._copy_out = None
        self.session.close()
        if self._names is not None:
            self.session.database.system_keeper.last_commits.end(self._names)


def _arguments_in(large: LargeMessage) -> list[Any]:
    message = messages.decode(large.take(), in_steps=True)
    messages.check_request(message)
    return message[2:]


def _is_recent(issued: tuple[int, int], now: tuple[int, int]) -> bool:
    """Whether a commit ID prefix is still usable. Both arguments are an incarnation and a log position."""
    return issued[0] == now[0] and now[1] - issued[1] < commit_ids.KEPT // 4


def _text_or_bytes(data: Any) -> str | bytes:
    if isinstance(data, (str, bytes)):
        return data
    raise ProtocolError("COPY data must be text or bytes")


def _newest(notices: list[str], room: int) -> list[str]:
    """The last notices that have at most so many characters. The others must not make a reply too long."""
    for kept, notice in enumerate(reversed(notices)):
        room -= len(notice) + 2
        if room < 0:
            return [f"WARNING: {len(notices) - kept} notices were dropped", *notices[len(notices) - kept :]]
    return notices
