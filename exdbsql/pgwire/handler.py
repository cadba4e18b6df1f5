"""Executes the messages of one client in its session. The connection's fiber calls it with the bytes that arrive.

The protocol has three states, and each has a table of steps by message type: normal operation, skipping to the next
Sync after an error, and COPY FROM. A Query is its statements and a Sync, so both sub-protocols share their error
handling. A step passes its long parts to the pool (:mod:`exdbsql.scheduling.executors`).
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from exdbsql.common.binary_values import decode_text
from exdbsql.common.interface import DISCONNECTED
from exdbsql.pgwire import backend, frontend
from exdbsql.pgwire.copying import Copying
from exdbsql.pgwire.execution import Execution
from exdbsql.pgwire.extended import ExtendedProtocol
from exdbsql.pgwire.frontend import FLUSH, FUNCTION_CALL, QUERY, SYNC, TERMINATE, MalformedMessage, MessageReader
from exdbsql.pgwire.function_calls import FunctionCalls
from exdbsql.pgwire.implicit_blocks import DIFFERS_IN_BLOCK, ENDS_TRANSACTION
from exdbsql.pgwire.insert_series import InsertSeries, runs_ahead
from exdbsql.pgwire.output import BUFFERED_BYTES, Output
from exdbsql.pgwire.portals import Portal
from exdbsql.pgwire.statements import Statement, statements_of
from exdbsql.replication import commit_ids
from exdbsql.scheduling.executors import Executor
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError, Error, OperationalError, ProtocolError
from exdbsql.session.plans import SHORT_TEXT
from exdbsql.session.transactions.concurrency_guard import as_error

log = logging.getLogger("exdbsql.service")

Steps = dict[int, Callable[[bytes, int], None]]
"""By message type, the function that takes the body and the type of the next message."""

_COPY_BYTES: Final = 64 * 1024
_ONE_RUN: Final = 3
"""The most messages of a single statement: Parse, Bind and `RUN`."""
_ENDS_REQUEST: Final = frozenset({QUERY, FUNCTION_CALL, SYNC, frontend.RUN})


class MessageHandler:
    """The :class:`~exdbsql.scheduling.scheduler.Handler` of PostgreSQL's protocol."""

    def __init__(self, executor: Executor, output: Output, frame_limit: int) -> None:
        self.session = executor.session
        self.has_ended = False
        self._executor, self._output, self._reader = executor, output, MessageReader(frame_limit)
        self._execution, self._copying = Execution(executor, output), Copying(executor, output)
        extended = self._extended = ExtendedProtocol(executor, output)
        self._series, self._runs_ahead = InsertSeries(self.session, output), 0
        self._functions = FunctionCalls(executor, output)
        self._in_cluster = not self.session.coordination.manager.is_standalone
        self._rest_of_query: list[Statement] | None = None
        """Within a Query, the statements that have not begun, the last one first."""
        self._in_any_state: Steps = {
            TERMINATE: self._terminate,
            frontend.INVALID: self._reader.refuse,
            frontend.DISCARDED: self._discarded,
        }
        ignored: Steps = dict.fromkeys(frontend.KINDS, _ignore) | self._in_any_state
        self._skipping: Steps = ignored | dict.fromkeys((SYNC, frontend.RUN), self._sync)
        self._normal: Steps = self._skipping | {
            QUERY: self._query,
            frontend.PARSE: extended.parse,
            frontend.BIND: extended.bind,
            frontend.DESCRIBE: extended.describe,
            frontend.EXECUTE: self._execute,
            frontend.CLOSE: extended.close,
            frontend.RUN: self._run,
            FLUSH: self._flush,
            FUNCTION_CALL: self._function_call,
        }
        self._steps = self._normal

    def reply(self, data: bytes) -> bytes:
        """Execute the messages that `data` completes. Return the output that is due and has not been sent."""
        output = self._output
        commit_ids.current.set(None)
        self.session.consistency.note_arrival()
        if self._reader.large is not None:
            self._reader.large.admit(self.session.reservation)
        messages = self._reader.feed(data)
        ahead = runs_ahead(messages) if self._in_cluster and len(messages) > _ONE_RUN else {}
        for at, (kind, body, following) in enumerate(messages):
            self._runs_ahead = ahead.get(at, 0)
            try:
                if output.must_flush or (len(output.buffer) >= BUFFERED_BYTES and self._series.plan is None):
                    output.flush()
                self._steps[kind](body, following)
            except Exception as problem:  # noqa: BLE001 - an internal error must not end the connection
                self._fail(problem, kind)
            if self.has_ended:
                break
        return output.take() if output.must_flush or len(output.buffer) >= BUFFERED_BYTES else b""

    @property
    def is_within_message(self) -> bool:
        """Whether the client is still sending a message."""
        return self._reader.is_within_message

    def outlives_client(self, data: bytes) -> bool:
        """The protocol cannot ask for the outcome of a commit."""
        return False

    def notifications(self) -> bytes:
        """The next batch of NotificationResponse messages. Lost notifications end the connection."""
        encoding = self._output.encoding
        try:
            return b"".join(backend.notification(one, encoding) for one in self.session.notifications.take())
        except Error as error:
            self.has_ended = True
            return backend.error_response(error, "FATAL", encoding)

    def close(self) -> None:
        """Roll back and close the session."""
        self._extended.portal = self._extended.statement = self._copying.incoming = None
        self.session.close()

    def _fail(self, problem: Exception, kind: int) -> None:
        """Report the error of a message, and skip the messages before the next Sync."""
        session, output, error = self.session, self._output, _as_error(problem)
        ending = self._executor.ending or session.terminated_by
        if self._series.plan is not None:
            error = self._series.fail(error)
        self._copying.abort(error.message)
        session.streams.end_sending(session.last_query)
        output.follow_settings()  # the error has the encoding from before the rollback
        session.block.fail()
        if self._execution.is_implicit:
            self._execution.is_implicit = False
            session.block.rollback()
        if ending is not None and error.sqlstate == states.QUERY_CANCELED:
            error = ending
        if isinstance(error, MalformedMessage):
            log.info("closing a client connection: %s", error.message)
        self.has_ended = (
            error is ending or isinstance(error, MalformedMessage) or session.transaction_state == DISCONNECTED
        )
        output.add_notices()
        output.buffer += backend.error_response(error, "FATAL" if self.has_ended else "ERROR", output.encoding)
        self._steps, output.must_flush = self._skipping, True
        if not self.has_ended and (kind in _ENDS_REQUEST or self._rest_of_query is not None):
            self._sync()

    # --- statements --------------------------------------------------------------------------------------------------

    def _query(self, body: bytes, following: int) -> None:
        sql = decode_text(frontend.text(body), self._output.encoding)
        if len(sql) > SHORT_TEXT and ";" in sql:
            statements = self._executor.offload_statement(partial(statements_of, sql))
        else:
            statements = statements_of(sql)
        self._extended.statement = self._extended.portal = None
        statements.reverse()
        self._run_query(statements, False)

    def _run_query(self, rest: list[Statement], has_begun: bool) -> None:
        """Run the remaining statements of a Query, the last one first in `rest`. A COPY FROM interrupts that."""
        self._rest_of_query = rest
        while rest:
            statement = rest.pop()
            if has_begun:
                if len(self._output.buffer) >= BUFFERED_BYTES:
                    self._output.flush()
                if not rest and statement.word in DIFFERS_IN_BLOCK:
                    self._execution.open_block()  # the last of several statements is in a block, even after a COMMIT
            has_begun, portal = True, Portal(statement)
            if statement.word != "COPY":
                self._execution.start(portal, not rest)
            elif self._start_copy(portal, not rest):
                return
        self._sync()

    def _function_call(self, body: bytes, following: int) -> None:
        self._functions.call(body)
        self._sync()

    def _execute(self, body: bytes, following: int) -> None:
        name, limit = frontend.execute(body)
        self._run(b"", following, name, limit, syncs=False)

    def _run(self, describe: bytes, following: int, name: bytes = b"", limit: int = 0, syncs: bool = True) -> None:
        """Execute a portal, between an optional Describe and an optional Sync. The defaults are those of `RUN`."""
        portal = (not name and self._extended.portal) or self._extended.named_portal(name)
        if describe:
            self._extended.describe_portal(portal)
        portal.limit, is_last = limit, syncs or following == SYNC
        word = portal.statement.word
        if portal.answer is not None:
            self.session.block.check_not_failed()
            if portal.answer[1] is None:
                raise OperationalError(
                    f'portal "{decode_text(name, self._output.encoding)}" cannot be run',
                    sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
                )
            self._execution.resume(portal)
        elif word == "COPY":
            self._start_copy(portal, is_last)
        else:
            series = self._series
            if self._runs_ahead or series.plan is not None:
                series.begin_run(portal.statement.text, self._runs_ahead)
            self._execution.start(portal, is_last)
            if series.plan is not None:
                series.end_run(self._runs_ahead)
            if word in ENDS_TRANSACTION:
                self._extended.portal = None
        if syncs and self._steps is self._normal:  # COPY FROM ignores the Sync
            self._sync()

    def _sync(self, body: bytes = b"", following: int = 0) -> None:
        session, output = self.session, self._output
        if self._execution.is_implicit:
            self._execution.commit()
        settings, block = session.settings, session.block
        is_idle = block.autocommitting or not (block.is_explicit or block.is_open)
        # The test for a standby is costly, and a client can turn to another node only between transactions.
        if settings.values is not output.reported or (is_idle and settings.is_standby() is not output.is_standby):
            output.report_settings()
        if is_idle:
            self._extended.portal = None
            if block.cursors:  # Bind has opened a portal outside a block
                block.cursors = block.held_cursors
            if session.coordination.active:  # Parse or Bind has locked tables
                session.coordination.end()
            if session.notifications.has_news:
                output.buffer += self.notifications()
            output.buffer += backend.READY_IDLE
        else:
            output.buffer += backend.READY_FAILED if block.failed else backend.READY_OPEN
        self._steps, self._rest_of_query, output.must_flush = self._normal, None, True
        self._executor.request += 1

    def _discarded(self, body: bytes, following: int) -> None:
        if self._steps[body[0]] is not _ignore and self._reader.refusal is not None:
            self._fail(self._reader.refusal, body[0])

    def _flush(self, body: bytes, following: int) -> None:
        self._output.must_flush = True

    def _terminate(self, body: bytes, following: int) -> None:
        self.has_ended = True

    # --- COPY --------------------------------------------------------------------------------------------------------

    def _start_copy(self, portal: Portal, is_last: bool) -> bool:
        """Run a COPY. Return whether it waits for the client's data."""
        self._execution.prepare_for(portal, is_last)
        if not self._copying.start(portal.statement):
            self._execution.start(portal, is_last)
        if self._copying.incoming is None:
            return False
        self._steps = {kind: partial(_refuse_during_copy, kind) for kind in frontend.KINDS}
        self._steps |= self._in_any_state | {
            frontend.COPY_DATA: self._copy_data,
            frontend.COPY_DONE: self._copy_done,
            frontend.COPY_FAIL: self._copy_fail,
            frontend.RUN: partial(_refuse_during_copy, frontend.EXECUTE),
            SYNC: _ignore,
            FLUSH: _ignore,
        }
        return True

    def _copy_data(self, body: bytes, following: int) -> None:
        received = self._copying.received
        received += body
        if following != frontend.COPY_DATA or len(received) >= _COPY_BYTES:
            self._copying.load()

    def _copy_done(self, body: bytes, following: int) -> None:
        rest = self._rest_of_query
        if (following != SYNC if rest is None else rest) and self.session.block.autocommitting:
            self._execution.open_block()  # the Sync after Execute had no effect, so more statements may follow
        self._copying.finish()
        self._steps = self._normal
        if rest is not None:
            self._run_query(rest, True)

    def _copy_fail(self, body: bytes, following: int) -> None:
        reason = decode_text(frontend.text(body, frontend.COPY_FAIL), self._output.encoding)
        raise OperationalError(f"COPY from stdin failed: {reason}", sqlstate=states.QUERY_CANCELED)


def _ignore(body: bytes, following: int) -> None:
    """The step for a message that has no effect in the current state."""


def _refuse_during_copy(kind: int, body: bytes, following: int) -> None:
    raise ProtocolError(f"unexpected message type 0x{kind:02X} during COPY from stdin")


def _as_error(problem: Exception) -> Error:
    if isinstance(problem, UnicodeEncodeError):
        return DataError(
            f"character U+{ord(problem.object[problem.start]):04X} has no equivalent in the client's encoding",
            sqlstate=states.UNTRANSLATABLE_CHARACTER,
        )
    return problem if isinstance(problem, Error) else as_error(problem)
