"""Executes the messages of one client in its session, without I/O.

A request is a queue of messages with at most one Query or Execute. A message that needs several steps puts internal
messages at the front of the queue. A Query thus becomes its statements and a Sync, so both sub-protocols share their
error handling. `reply` returns early when it has a chunk of output, and the connection submits the rest again.
A large result is computed at the same pace (:mod:`exdbsql.session.streams`).

The statements before a Sync form an implicit transaction. A single statement runs in autocommit mode, which is faster.
"""

from collections import deque
from collections.abc import Callable, Iterator
from functools import lru_cache
from time import perf_counter
from typing import Any, Final

from exdbsql.commands.control import parse_control
from exdbsql.commands.copy.copy_in import CopyIn
from exdbsql.commands.copy.copy_out import CopyOut
from exdbsql.commands.copy.statement import Copy
from exdbsql.commands.declared_cursors import ALL
from exdbsql.commands.definition_use import uses_definitions
from exdbsql.commands.resolution import resolved_statement
from exdbsql.commands.result_rows import ResultRows
from exdbsql.common.binary_values import decode_text
from exdbsql.common.interface import DISCONNECTED, IDLE
from exdbsql.common.result import Answer, Shape
from exdbsql.pgwire import backend, frontend
from exdbsql.pgwire.frontend import BIND, DESCRIBE, EXECUTE, PARSE, QUERY, SYNC, Message
from exdbsql.pgwire.implicit_blocks import (
    BEGINS_TRANSACTION,
    DIFFERS_IN_BLOCK,
    ENDS_TRANSACTION,
    NEEDS_EXPLICIT_BLOCK,
    WAITS_FOR_NODES,
    check_outside_block,
    opens_block,
)
from exdbsql.pgwire.portals import BoundCursor, Portal, fetches_binary, portal_of, waiting_queries
from exdbsql.pgwire.results import CHUNK_BYTES, RowFormat
from exdbsql.pgwire.settings import reported
from exdbsql.pgwire.statements import (
    DESCRIBED_LATE,
    NamedStatement,
    ParsedStatement,
    Statement,
    from_sql,
    statements_of,
)
from exdbsql.replication import commit_ids
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.encodings import python_encoding
from exdbsql.schema.errors import DataError, Error, NotSupportedError, OperationalError, ProgrammingError, ProtocolError
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.server.executors import Executor, ExecutorPolicy
from exdbsql.session.concurrency_guard import as_error
from exdbsql.session.forecast import FEW_BYTES
from exdbsql.session.plans import SHORT_TEXT
from exdbsql.session.session import Session

Request = deque[Message]

_RUN, _SEND_ROWS, _SEND_BATCH, _SEND_RECORDS, _CANCEL, _OPEN_BLOCK, _CATCH_UP = range(7)
_SYNC: Final = (SYNC,)
_RUNS_STATEMENT: Final = frozenset({EXECUTE, _RUN})
_CACHED: Final = 128
_BUFFERED_BYTES: Final = 8192
_ALL_BINARY: Final = b"\0\1"
_DURING_COPY: Final = (frontend.COPY_DATA, frontend.COPY_DONE, frontend.COPY_FAIL, frontend.TERMINATE)


class MessageHandler:
    """The :class:`~exdbsql.server.scheduler.Handler` of PostgreSQL's protocol.

    Attributes:
        encoding: Python's name of `client_encoding`.
        has_ended: whether the connection must close after the last reply.
    """

    def __init__(self, session: Session) -> None:
        self.session = session
        self.ending: Error | None = None
        self.encoding = "utf-8"
        self.has_ended = False
        self._policy = ExecutorPolicy(session)
        self._request: Request = deque()
        self._out = bytearray()
        self._must_flush = self._is_skipping = self._is_implicit = False
        self._unnamed: ParsedStatement | None = None
        self._portal: Portal | None = None
        self._parsed: dict[tuple[bytes, tuple[int, ...]], ParsedStatement] = {}
        self._row_formats: dict[tuple[Shape, bytes], RowFormat] = {}
        self._settings: object = None
        self._encoding_settings: object = None
        self._reported: dict[str, str] = {}
        self._is_standby = False
        self._copy_in: CopyIn | None = None
        self._after_copy: list[Message] = []
        session.activity.statement_views.unnamed_portal = self._unnamed_portal_text
        session.streams.is_enabled = True

    def greeting(self, cancel_key: bytes) -> bytes:
        """The messages that follow a successful login."""
        self._out += backend.authentication(backend.AUTHENTICATED)
        self._report_settings()
        self._out += backend.message(b"K", cancel_key) + backend.READY[IDLE]
        return self._take_output()

    def notifications(self) -> bytes:
        """The next batch of NotificationResponse messages. Lost notifications end the connection."""
        try:
            return b"".join(backend.notification(one, self.encoding) for one in self.session.notifications.take())
        except Error as error:
            self.has_ended = True
            return backend.error_response(error, "FATAL", self.encoding)

    # --- scheduling --------------------------------------------------------------------------------------------------

    def executor_for(self, request: Request) -> Executor:
        """Choose where the request runs.

        The choice depends on the statement and its values, so leading messages that need no planning are handled here.
        They have no effect if they fail, and `reply` then repeats them to report the error.
        """
        if self._is_skipping or self._copy_in is not None:
            return "pool"
        is_new, self._request = request is not self._request, request
        if is_new and self.session.consistency.catches_up and self._must_catch_up(request):
            request.appendleft((_CATCH_UP,))
            return "loop"
        while request:
            message = request[0]
            kind = message[0]
            if kind in _RUNS_STATEMENT:
                portal = message[1] if kind == _RUN else self._find_portal(message[1]) if message[1] else self._portal
                if portal is None or portal.answer is not None or len(request) > 2:
                    return "pool"
                if portal.statement.word in WAITS_FOR_NODES:
                    return "thread"
                if (cursors := self.session.block.cursors) and waiting_queries(cursors, portal):
                    return "pool"
                if self._is_implicit and len(request) > 1:
                    return "pool"
                return self._policy.for_statement(portal.statement.text, portal.values, portal.is_small)
            if kind == SYNC:
                return self._policy.for_commit() if self._is_implicit else "loop"
            if not self._is_quick(message):
                return "pool"
            try:
                _STEPS[kind](self, request.popleft())
            except Exception:  # noqa: BLE001
                request.appendleft(message)
                return "pool"
        return "loop"

    def _must_catch_up(self, request: Request) -> bool:
        """Whether Parse, Bind or Describe would use definitions before the node is known to be current."""
        consistency = self.session.consistency
        consistency.is_ahead = consistency.is_current_by_lease()
        if consistency.is_ahead:
            return False
        has_parsed = False
        for kind, *fields in request:
            if kind == PARSE:
                has_parsed = True
                if uses_definitions(fields[1].decode(self.encoding, "replace")):
                    return True
            elif kind == BIND or (kind == DESCRIBE and not fields[0]):
                named = self.session.prepared.get(fields[1].decode(self.encoding, "replace"))
                statement = named if fields[1] else None if has_parsed else self._unnamed
                if statement is not None and uses_definitions(statement.text):
                    return True
        return False

    def _catch_up(self, message: Message) -> None:
        self.session.consistency.catch_up()
        self.session.consistency.is_ahead = True

    def _is_quick(self, message: Message) -> bool:
        kind = message[0]
        if kind in (PARSE, BIND) and self.session.coordination.contested:
            return False  # it may wait for a table lock
        if kind == QUERY:
            return len(message[1]) <= SHORT_TEXT
        if kind == BIND:
            name = message[2]
            named = self.session.prepared.get(name.decode("latin-1")) if name else None
            statement = named.statement if type(named) is NamedStatement else None if name else self._unnamed
            if statement is None or statement.needs_planning(self.session):
                return False
            if message[1] and statement.word in DESCRIBED_LATE:
                return False
            return sum(map(len, filter(None, message[4]))) <= SHORT_TEXT
        if kind == DESCRIBE:
            portal = (self._find_portal(message[2]) if message[2] else self._portal) if message[1] else None
            return portal is not None and portal.statement.word not in DESCRIBED_LATE
        if kind == PARSE:
            known = self._parsed.get(message[2:])
            return known is not None and known.is_current(self.session)
        return kind in (frontend.CLOSE, frontend.FLUSH, frontend.TERMINATE)

    def is_statement(self, request: Request) -> bool:
        """Every error fails the open transaction."""
        return True

    def outlives_client(self, request: Request) -> bool:
        """The protocol cannot ask for the outcome of a commit."""
        return False

    def reply(self, request: Request) -> bytes:
        """Remove messages from the request and execute them, until it is empty or the output fills a chunk."""
        self._request, out = request, self._out
        commit_ids.current.set(None)
        while request and len(out) < CHUNK_BYTES:
            message = request.popleft()
            kind = message[0]
            try:
                if self._copy_in is not None and kind not in _DURING_COPY:
                    if kind not in (SYNC, frontend.FLUSH):
                        raise ProtocolError(f"unexpected message type 0x{kind:02X} during COPY from stdin")
                elif not self._is_skipping or kind in (SYNC, frontend.TERMINATE):
                    _STEPS[kind](self, message)
                    if kind == _CATCH_UP:
                        break  # the connection submits the rest again, and its executor is chosen then
            except Exception as problem:  # noqa: BLE001 - an internal error must not end the connection
                self._fail(problem)
                if kind in (QUERY, frontend.FUNCTION_CALL) or (kind == SYNC and isinstance(problem, Error)):
                    request.appendleft(_SYNC)
        return self._take_output() if self._must_flush or len(out) >= _BUFFERED_BYTES else b""

    def refuse(self, request: Request, error: Error) -> bytes:
        """Fail a request that was cancelled before it began."""
        self._request = request
        if not self._is_skipping:
            if request and request[-1][0] in (QUERY, frontend.FUNCTION_CALL):
                request.append(_SYNC)
            self._fail(error)
        return self.reply(request)

    def cancel_rest(self, request: Request) -> None:
        """Stop the output of a request that `reply` has not finished, unless that would hide a commit."""
        kind, *fields = request[0]
        if (
            kind == _RUN
            or self.session.streams.is_sending
            or (kind == _SEND_ROWS and fields[0].statement.word == "SELECT")
        ):
            request.appendleft((_CANCEL,))

    def close(self) -> None:
        """Roll back and close the session."""
        self._portal = self._copy_in = self._unnamed = None
        self.session.close()

    def _take_output(self) -> bytes:
        data, self._must_flush = bytes(self._out), False
        self._out.clear()
        return data

    def _fail(self, problem: Exception) -> None:
        """Report an error, and skip the messages before the next Sync."""
        session, error = self.session, _as_error(problem)
        if self._copy_in is not None:
            self._end_copy(self._copy_in).abort(error.message)
        session.streams.end_sending(session.last_query)
        self._follow_encoding()  # the error has the encoding from before the rollback
        session.block.fail()
        if self._is_implicit:
            self._is_implicit = False
            session.block.rollback()
        if self.ending is not None and error.sqlstate == states.QUERY_CANCELED:
            error = self.ending
        if error is self.ending or session.transaction_state == DISCONNECTED:
            self.has_ended = True
            self._request.clear()
        self._send_notices()
        self._out += backend.error_response(error, "FATAL" if self.has_ended else "ERROR", self.encoding)
        self._is_skipping = self._must_flush = True

    # --- messages ----------------------------------------------------------------------------------------------------

    def _query(self, message: Message) -> None:
        statements = statements_of(decode_text(message[1], self.encoding))
        self._unnamed = self._portal = None
        for statement in statements:
            self._request.append((_RUN, Portal(statement)))
        if len(statements) > 1 and statements[-1].word in DIFFERS_IN_BLOCK:
            self._request.insert(-1, (_OPEN_BLOCK,))
        self._request.append(_SYNC)

    def _parse(self, message: Message) -> None:
        _, name, sql, oids = message
        session = self.session
        if not name:
            self._unnamed = None
        statement = self._parsed.get((sql, oids))
        if statement is not None and statement.plan is not None:
            session.pipeline.lock_weakly(statement.plan.table_locks)  # the description must hold until it has run
        if statement is None or not statement.is_current(session):
            statement = ParsedStatement(session, decode_text(sql, self.encoding), oids)
            if len(sql) <= SHORT_TEXT:
                _remember(self._parsed, (sql, oids), statement)
        if session.block.failed:
            self._check_runs_after_error(statement)
        if not name:
            self._unnamed = statement
        elif (key := decode_text(name, self.encoding)) in session.prepared:
            raise ProgrammingError(
                f'prepared statement "{key}" already exists', sqlstate=states.DUPLICATE_PREPARED_STATEMENT
            )
        else:
            if statement.word not in ENDS_TRANSACTION:
                session.check_held(len(name) + len(sql))
            session.prepared[key] = NamedStatement(
                key, (), statement.text, statement, source=statement.source, parameter_types=statement.type_names
            )
        if session.notices:
            self._send_notices()
        self._out += backend.PARSE_COMPLETE

    def _bind(self, message: Message) -> None:
        _, name, source, formats, fields, result_formats = message
        session = self.session
        statement, style = self._statement(source), session.date_style
        if session.block.failed:
            self._check_runs_after_error(statement)
        if statement.plan is not None:
            session.pipeline.lock_weakly(statement.plan.table_locks)
        if name and (key := decode_text(name, self.encoding)) in session.block.cursors:
            raise ProgrammingError(f'cursor "{key}" already exists', sqlstate=states.DUPLICATE_CURSOR)
        if style is DEFAULT:
            values = statement.decode(formats, fields, self.encoding)
        else:
            values = style.run(statement.decode, formats, fields, self.encoding)
        if statement.needs_planning(session):
            statement.plan_again(session)
        if len(result_formats) > 2 and statement.plan is not None and statement.plan.gives_rows:
            self._row_format(statement.plan.shape, result_formats)  # checks the number of formats
        size = sum(map(len, filter(None, fields)))
        portal = Portal(statement, values, result_formats, size <= FEW_BYTES)
        if name:
            if statement.word not in ENDS_TRANSACTION:
                session.check_held(len(name) + size)
            session.block.cursors[key] = BoundCursor(
                statement.source, statement.shape(session), parameter_bytes=size, portal=portal
            )
        else:
            self._portal = portal
        self._out += backend.BIND_COMPLETE

    def _describe(self, message: Message) -> None:
        _, is_portal, name = message
        if is_portal:
            portal = (not name and self._portal) or self._named_portal(name)
            shape = portal.statement.shape(self.session) if portal.answer is None else portal.answer[0]
            if shape.columns is not None and self.session.block.failed:
                self.session.block.check_not_failed()
            self._describe_rows(shape, portal.formats)
            return
        statement = self._statement(name)
        if statement.plan is not None and statement.plan.gives_rows:
            self.session.block.check_not_failed()
        self._out += backend.parameter_description(statement.oids)
        if statement.needs_planning(self.session) and not self.session.block.failed:
            statement.plan_again(self.session)
        self._describe_rows(statement.shape(self.session), b"")

    def _describe_rows(self, shape: Shape, formats: bytes) -> None:
        self._out += backend.NO_DATA if shape.columns is None else self._row_format(shape, formats).description

    def _execute(self, message: Message) -> None:
        _, name, limit = message
        portal = (not name and self._portal) or self._named_portal(name)
        if portal.answer is None:
            self._start(portal, limit, is_simple=False)
            return
        self.session.block.check_not_failed()
        if portal.answer[1] is None:
            raise OperationalError(
                f'portal "{decode_text(name, self.encoding)}" cannot be run',
                sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
            )
        if portal.rows is None:
            self._send_rows((_SEND_ROWS, portal, portal.position, limit))
        else:
            self.session.timer.started, self.session.pipeline.last_query = perf_counter(), portal.statement.text
            self._begin_batches(portal, limit)

    def _close(self, message: Message) -> None:
        _, is_portal, name = message
        if name:
            named = self.session.block.cursors if is_portal else self.session.prepared
            named.pop(decode_text(name, self.encoding), None)
        elif is_portal:
            self._portal = None
        else:
            self._unnamed = None
        self._out += backend.CLOSE_COMPLETE

    def _flush(self, message: Message) -> None:
        self._must_flush = True

    def _sync(self, message: Message) -> None:
        session = self.session
        if self._is_implicit:
            self._is_implicit = False
            session.commit()
            self._send_notices()
        settings = session.settings
        is_changed = settings.values is not self._settings or self._settings is not self._encoding_settings
        if is_changed or settings.is_standby() is not self._is_standby:
            self._report_settings()
        state = session.transaction_state
        if state == IDLE:
            self._portal = None
            if session.block.cursors:  # Bind has opened a portal outside a block
                session.block.cursors = session.block.held_cursors
            if session.coordination.active:  # Parse or Bind has locked tables
                session.coordination.end()
            if session.notifications.has_news:
                self._out += self.notifications()
        self._out += backend.READY[state]
        self._is_skipping, self._must_flush = False, True

    def _function_call(self, message: Message) -> None:
        raise NotSupportedError("the FunctionCall message is not supported", hint="Call the function with SELECT.")

    def _cancel(self, message: Message) -> None:
        raise OperationalError("canceling statement due to user request", sqlstate=states.QUERY_CANCELED)

    def _terminate(self, message: Message) -> None:
        self.has_ended = True

    # --- statements and portals --------------------------------------------------------------------------------------

    def _statement(self, name: bytes) -> ParsedStatement:
        if not name and self._unnamed is not None:
            return self._unnamed
        key = decode_text(name, self.encoding)
        prepared = self.session.prepared.get(key)
        if prepared is None:
            what = f'prepared statement "{key}"' if name else "unnamed prepared statement"
            raise ProgrammingError(f"{what} does not exist", sqlstate=states.UNDEFINED_PREPARED_STATEMENT)
        return from_sql(self.session, prepared)

    def _named_portal(self, name: bytes) -> Portal:
        key = decode_text(name, self.encoding)
        if key not in self.session.block.cursors:
            raise ProgrammingError(f'portal "{key}" does not exist', sqlstate=states.INVALID_CURSOR_NAME)
        return portal_of(self.session.block.cursors[key])

    def _find_portal(self, name: bytes) -> Portal | None:
        """A named portal for scheduling, which reports no errors."""
        cursor = self.session.block.cursors.get(name.decode(self.encoding, "replace"))
        return cursor.portal if isinstance(cursor, BoundCursor) else None

    def _unnamed_portal_text(self) -> str | None:
        statement = self._portal and self._portal.statement
        return statement.source if isinstance(statement, ParsedStatement) else None

    def _check_runs_after_error(self, statement: Statement) -> None:
        if statement.text and statement.word not in ENDS_TRANSACTION:
            self.session.block.check_not_failed()

    def _open_block(self, message: Message) -> None:
        """The last of several statements is in an implicit block, even after a COMMIT."""
        self._is_implicit |= self.session.block.begin_if_idle()

    def _run(self, message: Message) -> None:
        self._start(message[1], 0, is_simple=True)

    def _start(self, portal: Portal, limit: int, *, is_simple: bool) -> None:
        """Run the statement of a portal, and begin to send its answer."""
        statement, session, request = portal.statement, self.session, self._request
        if not statement.text:
            self._out += backend.EMPTY_QUERY
            return
        if not (request and request[0] == _SYNC) and session.block.autocommitting and opens_block(statement):
            self._is_implicit = session.block.begin_if_idle()
        if session.block.cursors:
            for waiting in waiting_queries(session.block.cursors, portal):
                waiting.result(session)
        try:
            if statement.word == "COPY" and self._start_copy(statement.text, is_simple=is_simple):
                return
            plan = statement.plan
            if plan is not None and plan.dictionary is not session.dictionary:  # DDL has run since Bind
                assert isinstance(statement, ParsedStatement)
                statement.plan_again(session)
                plan = statement.plan
            if self._is_implicit:
                answer = self._run_in_implicit_block(portal, is_simple=is_simple)
            else:
                answer = self._policy.run(statement.text, portal.values)
        except Error as error:
            statement.locate(error)
            raise
        shape, rows, count, more = portal.answer = answer
        if session.settings.values is not self._encoding_settings:
            self._follow_encoding()
        if rows is None:
            if session.notices:
                self._send_notices()
            self._out += _completion(shape.kind, count)
            if statement.word in ENDS_TRANSACTION:
                self._portal = None
            return
        if is_simple:
            if statement.word == "FETCH" and fetches_binary(session, statement.text):
                portal.formats = _ALL_BINARY
            if session.notices:
                self._send_notices(states.NAME_TOO_LONG)  # those of the parser precede the description
            self._out += self._row_format(shape, portal.formats).description
        elif plan is not None and shape is not plan.shape:
            _check_same_types(plan.shape, shape)
        if session.notices:
            self._send_notices()
        if more is None:
            self._send_rows((_SEND_ROWS, portal, 0, limit))
        else:
            portal.rows = ResultRows(rows, more)
            self._begin_batches(portal, limit)

    def _run_in_implicit_block(self, portal: Portal, *, is_simple: bool) -> Answer:
        """BEGIN makes the block explicit, and COMMIT and ROLLBACK end it."""
        session, word = self.session, portal.statement.word
        if word in NEEDS_EXPLICIT_BLOCK:
            check_outside_block(session, portal.statement.text)
        try:
            answer = self._policy.run(portal.statement.text, portal.values)
        finally:
            if word in BEGINS_TRANSACTION:
                session.notices = [one for one in session.notices if one.sqlstate != states.ACTIVE_SQL_TRANSACTION]
        self._is_implicit = session.block.is_open and word not in BEGINS_TRANSACTION
        if is_simple and answer[1] is None and self._is_implicit and self._request[0] == _SYNC:
            self._is_implicit = False
            session.commit()  # a Query answers its last statement with a completion or an error, but not with both
        return answer

    # --- output ------------------------------------------------------------------------------------------------------

    def _row_format(self, shape: Shape, formats: bytes) -> RowFormat:
        found = self._row_formats.get((shape, formats))
        if found is None:
            found = RowFormat(shape.columns or (), formats, self.encoding, self.session.check_room)
            _remember(self._row_formats, (shape, formats), found)
        return found

    def _send_rows(self, message: Message) -> None:
        _, portal, first, limit = message
        shape, rows, count, _ = portal.answer
        is_suspended = 0 < limit <= len(rows) - first
        end = first + limit if is_suspended else len(rows)
        write, style = self._row_format(shape, portal.formats).write, self.session.date_style
        if style is DEFAULT:
            portal.position = write(self._out, rows, portal.position, end)
        else:
            portal.position = style.run(write, self._out, rows, portal.position, end)
        if portal.position < end:
            self._request.appendleft(message)
            return
        if portal.cursor is not None:
            portal.cursor.position = end if is_suspended else end + 1
        self._out += backend.PORTAL_SUSPENDED if is_suspended else _completion(shape.kind, count - first)

    def _begin_batches(self, portal: Portal, limit: int) -> None:
        if portal.rows is not None and portal.rows.more is not None:
            self.session.streams.begin_sending()
        self._send_batch((_SEND_BATCH, portal, portal.position, portal.position + limit if limit > 0 else ALL))

    def _send_batch(self, message: Message) -> None:
        """Like `_send_rows`, but it computes the next rows when all earlier ones have been sent."""
        _, portal, first, end = message
        session, shape, rows, at = self.session, portal.answer[0], portal.rows, portal.position
        session.streams.check_sending()
        rows.load(min(at + 1, end), 1)
        if at < (stop := min(end, len(rows))):
            write = self._row_format(shape, portal.formats).write
            portal.position = rows.start + session.date_style.run(
                write, self._out, rows.kept, rows.offset(at), rows.offset(stop)
            )
            self._request.appendleft(message)
            return
        session.streams.end_sending(portal.statement.text)
        if portal.cursor is not None:
            portal.cursor.position = at if at == end else at + 1
        self._out += backend.PORTAL_SUSPENDED if at == end else _completion(shape.kind, at - first)

    def _send_notices(self, sqlstate: str = "") -> None:
        """Send the waiting notices, or only those with a SQLSTATE."""
        notices, self.session.notices = self.session.notices, []
        for notice in notices:
            if sqlstate and notice.sqlstate != sqlstate:
                self.session.notices.append(notice)
            elif not notice.is_native_only:
                self._out += backend.notice_response(notice, self.encoding)

    def _follow_encoding(self) -> None:
        """A new `client_encoding` applies at once, although ParameterStatus reports it only before ReadyForQuery."""
        self._encoding_settings = self.session.settings.values
        encoding = python_encoding(self.session.settings.get("client_encoding")) or "utf-8"
        if encoding != self.encoding:
            self.encoding = encoding
            self._parsed.clear()
            self._row_formats.clear()

    def _report_settings(self) -> None:
        self._settings = self.session.settings.values
        self._follow_encoding()
        before, self._reported = self._reported, reported(self.session)
        self._is_standby = self._reported["in_hot_standby"] == "on"
        for name, value in self._reported.items():
            if before.get(name) != value:
                self._out += backend.parameter_status(name, value, self.encoding)

    # --- COPY --------------------------------------------------------------------------------------------------------

    def _start_copy(self, text: str, *, is_simple: bool) -> bool:
        """Begin a COPY through the connection. Return False for a COPY with a file."""
        copy, session = parse_control(text), self.session
        if not isinstance(copy, Copy) or copy.file is not None:
            return False
        session.block.check_not_failed()
        if session.consistency.catches_up:
            session.consistency.before_planning(text)
        copy = resolved_statement(copy, text, session.names)
        assert isinstance(copy, Copy)
        copy = copy.with_default_encoding(self.encoding)
        if copy.is_from:
            self._copy_in = session.date_style.run(CopyIn, session, copy)
            width, self._must_flush = self._copy_in.width, True
            if is_simple:
                self._after_copy = list(self._request)
                self._request.clear()
        else:
            outgoing = session.date_style.run(CopyOut, session, copy)
            width = len(outgoing.columns)
            if outgoing.is_streamed:
                session.streams.begin_sending()
            self._request.appendleft((_SEND_RECORDS, outgoing.records(), outgoing))
        self._out += backend.copy_response(width, is_from=copy.is_from, is_binary=copy.options.is_binary)
        return True

    def _send_records(self, message: Message) -> None:
        records: Iterator[bytes] = message[1]
        self.session.streams.check_sending()
        for record in records:
            self._out += backend.message(b"d", record)
            if len(self._out) >= CHUNK_BYTES:
                self._request.appendleft(message)
                return
        self.session.streams.end_sending(self.session.last_query)
        self._out += backend.COPY_DONE
        self._complete_copy(message[2].finish())

    def _copy_message(self, message: Message) -> None:
        """After an error, the client's remaining COPY messages are dropped."""
        incoming = self._copy_in
        if incoming is None:
            return
        if message[0] == frontend.COPY_DATA:
            parts, request = [message[1]], self._request
            while request and request[0][0] == frontend.COPY_DATA:
                parts.append(request.popleft()[1])
            incoming.write(b"".join(parts))
        elif message[0] == frontend.COPY_DONE:
            following = self._after_copy or self._request
            if not (following and following[0] == _SYNC) and self.session.block.autocommitting:
                # The Sync after Execute had no effect, so more statements may join the transaction.
                self._is_implicit = self.session.block.begin_if_idle()
            self._complete_copy(incoming.finish())
            self._end_copy(incoming)
        else:
            reason = decode_text(message[1], self.encoding)
            raise OperationalError(f"COPY from stdin failed: {reason}", sqlstate=states.QUERY_CANCELED)

    def _end_copy(self, incoming: CopyIn) -> CopyIn:
        """Leave copy-in mode, and continue the Query that began it."""
        self._request.extendleft(reversed(self._after_copy))
        self._copy_in, self._after_copy = None, []
        return incoming

    def _complete_copy(self, answer: Answer) -> None:
        self._send_notices()
        self._out += backend.command_complete(answer[0].tag(answer[2]))


_STEPS: Final[dict[int, Callable[[MessageHandler, Message], None]]] = {
    QUERY: MessageHandler._query,
    PARSE: MessageHandler._parse,
    BIND: MessageHandler._bind,
    DESCRIBE: MessageHandler._describe,
    EXECUTE: MessageHandler._execute,
    SYNC: MessageHandler._sync,
    frontend.CLOSE: MessageHandler._close,
    frontend.FLUSH: MessageHandler._flush,
    frontend.FUNCTION_CALL: MessageHandler._function_call,
    frontend.TERMINATE: MessageHandler._terminate,
    frontend.COPY_DATA: MessageHandler._copy_message,
    frontend.COPY_DONE: MessageHandler._copy_message,
    frontend.COPY_FAIL: MessageHandler._copy_message,
    _CANCEL: MessageHandler._cancel,
    _CATCH_UP: MessageHandler._catch_up,
    _OPEN_BLOCK: MessageHandler._open_block,
    _RUN: MessageHandler._run,
    _SEND_ROWS: MessageHandler._send_rows,
    _SEND_BATCH: MessageHandler._send_batch,
    _SEND_RECORDS: MessageHandler._send_records,
}


@lru_cache(maxsize=1024)
def _completion(kind: str, count: int) -> bytes:
    return backend.command_complete(Shape(kind).tag(count))


def _check_same_types(described: Shape, actual: Shape) -> None:
    if [column.type_name for column in described.columns or ()] != [
        column.type_name for column in actual.columns or ()
    ]:
        raise backend.ResultTypeChanged


def _as_error(problem: Exception) -> Error:
    if isinstance(problem, UnicodeEncodeError):
        return DataError(
            f"character U+{ord(problem.object[problem.start]):04X} has no equivalent in the client's encoding",
            sqlstate=states.UNTRANSLATABLE_CHARACTER,
        )
    return problem if isinstance(problem, Error) else as_error(problem)


def _remember(cache: dict[Any, Any], key: object, value: object) -> None:
    if len(cache) >= _CACHED:
        del cache[next(iter(cache))]
    cache[key] = value
