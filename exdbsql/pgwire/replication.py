"""Serves a replication connection: SQL, the replication commands, and the stream of a slot.

During a stream, the connection's fiber sends the batches that the pool decodes. It returns only to take input.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.threads import fibers
from exdbsql.commands.configuration.setting_definitions import milliseconds
from exdbsql.common.result import ColumnInfo, Shape
from exdbsql.pgwire import backend, frontend
from exdbsql.pgwire.connection import PostgresConnection
from exdbsql.pgwire.handler import MessageHandler
from exdbsql.pgwire.output import Output
from exdbsql.pgwire.statements import Statement
from exdbsql.scheduling.executors import Executor
from exdbsql.scheduling.scheduler import BaseService
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, OperationalError, ProtocolError
from exdbsql.schema.threads.cancellation import StatementCancelled
from exdbsql.session.session import Session
from exdbsql.streaming.commands import WORDS, Commands
from exdbsql.streaming.sender import Sender

POLL_S: Final = 0.05
_PING_S: Final = 10.0


class ReplicationHandler(MessageHandler):
    """Adds the replication commands, and a fourth state of the protocol.

    Attributes:
        heard_at: when the client last sent something.
        timeout_s: during a stream, `wal_sender_timeout`.
        unread: the input that was waiting when the connection was lost.
    """

    def __init__(
        self, executor: Executor, output: Output, frame_limit: int, commands: Commands, has_input: Callable[[], bool]
    ) -> None:
        super().__init__(executor, output, frame_limit)
        self._commands, self._has_input = commands, has_input
        self._sender: Sender | None = None
        self.heard_at = self._pinged_at = 0.0
        self.timeout_s, self.unread = inf, b""
        self._streaming = dict.fromkeys((*frontend.KINDS, frontend.RUN), self._in_stream) | self._in_any_state
        self._streaming |= {frontend.COPY_DATA: self._feedback, frontend.COPY_DONE: self._end_stream}

    @property
    def is_streaming(self) -> bool:
        """Whether the client receives the changes of a slot."""
        return self._sender is not None

    def _in_pool(self, work: Callable[..., Any], *arguments: object) -> Any:
        session = self.session
        return self._executor.offload_statement(
            partial(session.run_cancellable, session.cancellation.shielded, work, *arguments)
        )

    def _end_export(self) -> None:
        if self._commands.is_exporting:
            self._commands.is_exporting = False
            self.session.block.rollback()

    def _run_query(self, rest: list[Statement], has_begun: bool) -> None:
        self._end_export()
        if has_begun or len(rest) != 1 or rest[0].word not in WORDS:
            super()._run_query(rest, has_begun)
            return
        word, text, output = rest[0].word, rest[0].text, self._output
        self._rest_of_query, self.session.pipeline.last_query = [], text
        answer = self._in_pool(self._commands.run, word, text, output.encoding)
        if isinstance(answer, Sender):
            self._sender, self._steps, self.heard_at = answer, self._streaming, monotonic()
            self.timeout_s = milliseconds(self.session.settings.get("wal_sender_timeout")) / 1000 or inf
            output.buffer += backend.message(b"W", bytes(3))
            output.must_flush = True
            return
        if answer:
            columns = tuple(ColumnInfo(name, "integer" if type(one) is int else "text") for name, one in answer.items())
            row_format = output.row_formats[Shape(word, columns), b""]
            output.buffer += row_format.description
            row_format.write(output.buffer, [tuple(answer.values())], 0, 1, 0)
        output.buffer += backend.command_complete(word)
        self._sync()

    def reply(self, data: bytes) -> bytes:
        """Also send the stream, until more input arrives."""
        answer, output = super().reply(data), self._output
        if self._sender is None or self.has_ended:
            return answer
        output.buffer[:0] = answer
        try:
            while not self._has_input():
                self._send_batch(self._sender)
        except Exception as problem:  # noqa: BLE001 - `_fail` reports every error to the client
            self._fail(problem, frontend.QUERY)
        return output.take()

    def _send_batch(self, sender: Sender) -> None:
        if pings := monotonic() - max(self.heard_at, self._pinged_at) >= min(_PING_S, self.timeout_s / 2):
            self._pinged_at = monotonic()
        if pings or sender.is_due:
            self._output.buffer += backend.messages(b"d", self._in_pool(sender.batch, pings))
        self._output.flush()
        if not sender.has_more:
            fibers.sleep(POLL_S)
        if self._executor.cancelled == self._executor.request:
            raise StatementCancelled.error()

    def _feedback(self, body: bytes, following: int) -> None:
        assert self._sender is not None
        self._sender.receive(body)

    def _in_stream(self, body: bytes, following: int) -> None:
        raise ProtocolError("unexpected message in a replication stream")

    def _end_stream(self, body: bytes, following: int) -> None:
        self._release_slot()
        self._output.buffer += backend.COPY_DONE + b"".join(
            map(backend.command_complete, ("COPY 0", "START_REPLICATION"))
        )
        self._sync()

    def _release_slot(self) -> None:
        if self._sender is not None:
            self._executor.offload(self._close_sender, may_wait=True)

    def _close_sender(self) -> None:
        sender, self._sender, self.timeout_s = self._sender, None, inf
        if sender is not None:
            with suppress(Error):
                for kind, body, _ in self._reader.feed(self.unread) if self.unread else ():
                    if kind == frontend.COPY_DATA:
                        sender.receive(body)
            sender.close()

    def _fail(self, problem: Exception, kind: int) -> None:
        self._end_export()
        self._release_slot()
        super()._fail(problem, kind)

    def close(self) -> None:
        """Also store the last confirmed position."""
        try:
            self._close_sender()
        finally:
            super().close()


class ReplicationConnection(PostgresConnection):
    """A connection with ``replication=database``. Raises 42501 unless the role may have one."""

    _handler: ReplicationHandler

    def __init__(self, service: BaseService, session: Session, frame_limit: int) -> None:
        super().__init__(service, session, frame_limit)
        slots = service.database.slots_of(session)
        slots.require_attribute()
        slots.progress["state"] = "startup"
        self._handler = ReplicationHandler(self._executor, self._output, frame_limit, Commands(slots), self._has_input)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Also begin to watch for silence."""
        super().connection_made(transport)
        self._check_silence()

    def _check_silence(self) -> None:
        if monotonic() - self._handler.heard_at > self._handler.timeout_s:
            message = "terminating walsender process due to replication timeout"
            self._terminate(OperationalError(message, sqlstate=sqlstate.CONNECTION_FAILURE))
        elif not self._is_lost:
            asyncio.get_running_loop().call_later(1, self._check_silence)

    def data_received(self, data: bytes) -> None:
        """Note that the client is alive."""
        self._handler.heard_at = monotonic()
        self._submit(data)

    def _awaits_events(self) -> bool:
        return self._handler.is_streaming

    def _has_input(self) -> bool:
        self._read_if_room()
        return bool(self._queue)

    def connection_lost(self, error: Exception | None) -> None:
        """Keep the last status updates."""
        self._handler.unread = b"".join(self._queue)
        super().connection_lost(error)
