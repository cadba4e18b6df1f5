"""COPY through the connection. All its work runs in the pool."""

from collections.abc import Iterator
from functools import partial

from exdbsql.commands.copy.copy_in import CopyIn
from exdbsql.commands.copy.copy_out import CopyOut
from exdbsql.commands.syntax.control import parse_control
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.commands.syntax.resolution import resolved_statement
from exdbsql.common.result import Answer
from exdbsql.pgwire import backend
from exdbsql.pgwire.output import Output
from exdbsql.pgwire.results import CHUNK_BYTES
from exdbsql.pgwire.statements import Statement
from exdbsql.scheduling.executors import Executor
from exdbsql.schema.errors import Error


class Copying:
    """The COPY statements of one connection.

    Attributes:
        incoming: the COPY FROM that waits for data.
        received: the data that has not been passed to it yet.
    """

    def __init__(self, executor: Executor, output: Output) -> None:
        self.incoming: CopyIn | None = None
        self.received = bytearray()
        self._executor, self._session, self._output = executor, executor.session, output

    def start(self, statement: Statement) -> bool:
        """Begin a COPY FROM STDIN, or run a COPY TO STDOUT. Return False, with no effect, for a COPY with a file."""
        self._executor.admit()
        try:
            copy = self._executor.offload_statement(partial(self._open, statement.text))
        except Error as error:
            statement.locate(error)
            raise
        if isinstance(copy, CopyOut):
            add = partial(self._add_records, copy, copy.records())
            while not self._executor.offload(add):
                self._output.flush()
        elif copy is not None:
            self.incoming, self._output.must_flush = copy, True
        return copy is not None

    def _open(self, text: str) -> CopyIn | CopyOut | None:
        copy, session = parse_control(text), self._session
        if not isinstance(copy, Copy) or copy.file is not None:
            return None
        session.block.check_not_failed()
        if session.consistency.catches_up:
            session.consistency.before_utility(text)
        copy = resolved_statement(copy, session.names)
        assert isinstance(copy, Copy)
        copy = copy.with_default_encoding(self._output.encoding)
        run = session.date_style.run
        opened = run(CopyIn, session, copy) if copy.is_from else run(CopyOut, session, copy)
        if isinstance(opened, CopyOut) and opened.is_streamed:
            session.streams.begin_sending()
        width = opened.width if isinstance(opened, CopyIn) else len(opened.columns)
        self._output.buffer += backend.copy_response(width, is_from=copy.is_from, is_binary=copy.options.is_binary)
        return opened

    def _add_records(self, outgoing: CopyOut, records: Iterator[list[bytes]]) -> bool:
        """Add a chunk to the output. Return whether the COPY is complete."""
        buffer, streams = self._output.buffer, self._session.streams
        streams.check_sending()
        for batch in records:
            buffer += backend.messages(b"d", batch)
            if len(buffer) >= CHUNK_BYTES:
                return False
        streams.end_sending(self._session.last_query)
        buffer += backend.COPY_DONE
        self._complete(outgoing.finish())
        return True

    def load(self) -> None:
        """Pass on the data that has been received."""
        assert self.incoming is not None
        if self.received:
            data = bytes(self.received)
            self.received.clear()
            self._executor.offload_statement(partial(self.incoming.write, data))

    def finish(self) -> None:
        """End a COPY FROM whose data has been loaded."""
        assert self.incoming is not None
        self._complete(self._executor.offload_statement(self.incoming.finish))
        self.incoming = None

    def abort(self, reason: str) -> None:
        """End a COPY FROM after an error, if there is one."""
        incoming, self.incoming = self.incoming, None
        self.received.clear()
        if incoming is not None:
            self._executor.offload(partial(incoming.abort, reason))

    def _complete(self, answer: Answer) -> None:
        self._output.add_notices()
        self._output.buffer += backend.command_complete(answer[0].tag(answer[2]))
