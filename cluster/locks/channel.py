"""Delivers lock messages once and in order. The transport can lose frames in a reconnection, and reorder large ones."""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from exdbsql.schema.types import codec

Message = tuple[Any, ...]
Epoch = tuple[int, int]
"""The leader's term and a serial number. A channel replaces those of lower epochs."""

RESEND_TICKS: Final = 3


class Channel:
    """One end of a channel. A packet holds the epoch, an acknowledgement, a sequence number and a message."""

    def __init__(self, epoch: Epoch, transmit: Callable[[list[Any]], object]) -> None:
        self.epoch = epoch
        self._transmit = transmit
        self._sent = self._received = self._stalled_ticks = 0
        self._owes_acknowledgement = False
        self._unacknowledged: deque[tuple[int, bytes]] = deque()
        self._early: dict[int, bytes] = {}

    def send(self, message: Message) -> None:
        """Send a message, and keep it until it is acknowledged."""
        data = codec.pack(message)
        self._sent += 1
        self._unacknowledged.append((self._sent, data))
        self._emit(self._sent, data)

    def receive(self, acknowledged: int, number: int, data: bytes) -> list[Message]:
        """Return the messages that a packet makes deliverable."""
        while self._unacknowledged and self._unacknowledged[0][0] <= acknowledged:
            self._unacknowledged.popleft()
            self._stalled_ticks = 0
        self._owes_acknowledgement |= number > 0
        if number > self._received:
            self._early[number] = data
        messages = []
        while self._received + 1 in self._early:
            self._received += 1
            messages.append(codec.unpack_tuples(self._early.pop(self._received)))
        return messages

    def tick(self) -> None:
        """Send overdue messages and acknowledgements."""
        if self._unacknowledged:
            self._stalled_ticks += 1
            if self._stalled_ticks % RESEND_TICKS == 0:
                for number, data in self._unacknowledged:
                    self._emit(number, data)
        if self._owes_acknowledgement:
            self._emit(0, b"")

    def _emit(self, number: int, data: bytes) -> None:
        self._owes_acknowledgement = False
        self._transmit([*self.epoch, self._received, number, data])
