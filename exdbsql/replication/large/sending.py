"""The interface through which a command enters the log while its sender continues."""

from typing import Protocol


class Sending(Protocol):
    """A pending proposal."""

    @property
    def done(self) -> bool:
        """Whether it has its outcome."""

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait for its outcome."""

    @property
    def result(self) -> object:
        """The result of applying the command, or an error."""


class Sender(Protocol):
    """Puts commands into the log without waiting."""

    def send_ahead(self, command: bytes) -> Sending: ...
