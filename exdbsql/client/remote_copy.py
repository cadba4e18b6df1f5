"""The client side of COPY.

Each small chunk is a request with a reply, so neither side buffers more than two chunks of the stream and errors are
reported early. The last request inserts the rows, so a client that disconnects loads nothing.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from exdbsql.common.result import Answer, ColumnInfo
from exdbsql.protocol.parameter_encoding import packed
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.threads.cancellation import StatementCancelled

PART: Final = 128 * 1024
"""Characters or bytes of a request."""
_ROWS: Final = 500

Ask = Callable[..., Any]
MakeAnswer = Callable[[Any], Answer]


class RemoteCopyIn:
    """A COPY FROM STDIN at the other end of a socket."""

    def __init__(self, ask: Ask, make_answer: MakeAnswer) -> None:
        self._ask = ask
        self._make_answer = make_answer
        self._is_cancelled = False

    def cancel(self) -> None:
        """From another thread: send nothing more."""
        self._is_cancelled = True

    def _send(self, operation: str, *arguments: Any, meanwhile: Callable[[], None] | None = None) -> Any:
        if self._is_cancelled:
            self.abort("cancelled")
            raise StatementCancelled.error()
        return self._ask(operation, *arguments, meanwhile=meanwhile)

    def write(self, data: bytes | str) -> None:
        """More of the text, in parts."""
        self.write_all([data])

    def write_all(self, chunks: Iterable[bytes | str]) -> None:
        """Produce each chunk while the server handles the previous one."""
        remaining = filter(None, chunks)
        upcoming: bytes | str | Exception | None = None

        def read_ahead() -> None:
            nonlocal upcoming
            try:
                upcoming = next(remaining, None)
            except Exception as error:  # noqa: BLE001 - raised after the reply, so that the connection stays usable
                upcoming = error

        read_ahead()
        while (data := upcoming) is not None:
            if isinstance(data, Exception):
                raise data
            for start in range(0, len(data), PART):
                self._send("copydata", data[start : start + PART], meanwhile=None if start else read_ahead)

    def write_rows(self, rows: Sequence[Sequence[Any]]) -> None:
        """Rows of Python values."""
        for start in range(0, len(rows), _ROWS):
            self._send("copyrows", packed(rows[start : start + _ROWS], "COPY value"))

    def finish(self) -> Answer:
        """Insert what was sent."""
        return self._make_answer(self._send("copydone"))

    def abort(self, reason: str) -> None:
        """Abort the COPY."""
        self._ask("copyfail", reason)


class RemoteCopyOut:
    """A COPY TO STDOUT at the other end of a socket.

    Attributes:
        columns: of what is copied.
    """

    def __init__(self, ask: Ask, make_answer: MakeAnswer, columns: tuple[ColumnInfo, ...]) -> None:
        self._ask = ask
        self._make_answer = make_answer
        self._answer: Answer | None = None
        self.columns = columns

    def read(self) -> bytes:
        """The next part; empty at the end."""
        if self._answer is not None:
            return b""
        match self._ask("copynext"):
            case [bytes(part), None]:
                return part
            case [b"", [*answer]]:
                self._answer = self._make_answer(answer)
                return b""
        raise ProtocolError("invalid COPY data in the reply")

    def finish(self) -> Answer:
        """How many rows there were; what was not read is passed over."""
        while self._answer is None:
            self.read()
        return self._answer
