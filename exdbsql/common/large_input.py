"""Collects a large message of a client, within the memory that its session can reserve.

Both client protocols announce a message's length first. A message that does not fit is still read to its end, but is
discarded. It then fails like a statement, and the connection stays usable.
"""

from contextlib import AbstractContextManager
from typing import Final, Protocol

from exdbsql.schema.errors import Error

LARGE_BYTES: Final = 256 * 1024
"""A smaller message, COPY record or commit reserves no memory."""

COPIES: Final = 8
"""From its arrival to the end of its commit, a value takes up to so many times its size."""

STREAM_COPIES: Final = 3
"""The same for a message with COPY data, whose records reserve their own memory."""


class Reserving(Protocol):
    """See :class:`exdbsql.session.limits.reservations.Reservation`."""

    def reserve(self, size: int, subject: str) -> None: ...

    def holding(self, size: int, subject: str) -> AbstractContextManager[None]: ...


class LargeMessage:
    """The body of a message of `length` bytes, which needs `copies` times that memory.

    Attributes:
        missing: the number of bytes that have not arrived.
        error: why it is discarded, or None.
    """

    def __init__(self, length: int, copies: int) -> None:
        self.length = self.missing = length
        self.needed_bytes = length * copies
        self.error: Error | None = None
        self._parts: list[bytes] = []

    def admit(self, reservation: Reserving) -> None:
        """Reserve the memory, or discard the message. Call this before each further part. It may wait."""
        if self.error is None:
            try:
                reservation.reserve(self.needed_bytes, f"a message of {self.length} bytes")
            except Error as error:
                self.error, self._parts = error, []

    def add(self, data: bytes) -> bytes:
        """Take the next bytes, and return those that follow the message."""
        part = data[: self.missing]
        self.missing -= len(part)
        if self.error is None:
            self._parts.append(part)
        return data[len(part) :]

    def take(self) -> bytes:
        """Hand over the complete body. Raises the error of a discarded one."""
        if self.error is not None:
            raise self.error
        parts, self._parts = self._parts, []
        return b"".join(parts)
