"""Delivers lock messages once and in order. The transport can lose frames in a reconnection, and reorder large ones."""

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from exdbsql.cluster.replica.lock_epochs import Epoch
from exdbsql.schema.types import codec

Message = tuple[Any, ...]

TICK_S: Final = 0.1

RESEND_TICKS: Final = 3

SLOWEST_BYTES_PER_TICK: Final = 2048
"""Large packets are resent later, because duplicates would fill a slow link."""

_ARRAY: Final = b"\xdd"
"""Begins msgpack's longest form of an array, which no single message has."""


class Channel:
    """One end of a channel. A packet holds the epoch, an acknowledgement, a sequence number and data.

    The data is a message or an array of messages. A channel replaces those of lower epochs.

    Attributes:
        is_due: whether a queued message should leave in this turn. The others leave with it, or at the next tick.
    """

    def __init__(self, epoch: Epoch, transmit: Callable[[list[Any]], object]) -> None:
        self.epoch = epoch
        self.is_due = False
        self._transmit = transmit
        self._queued: list[bytes] = []
        self._sent = self._received = self._stalled_ticks = 0
        self._owes_acknowledgement = False
        self._unacknowledged: deque[tuple[int, bytes]] = deque()
        self._early: dict[int, bytes] = {}

    def send(self, message: Message, is_urgent: bool = True) -> None:
        """Queue a message for `flush`."""
        self._queued.append(codec.pack(message))
        self.is_due |= is_urgent

    def flush(self) -> None:
        """Send the queued messages, and keep them until they are acknowledged."""
        queued, self._queued, self.is_due = self._queued, [], False
        if queued:
            data = queued[0] if len(queued) == 1 else _ARRAY + len(queued).to_bytes(4, "big") + b"".join(queued)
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
        messages: list[Message] = []
        while self._received + 1 in self._early:
            self._received += 1
            data = self._early.pop(self._received)
            content = codec.unpack(data, None, False)
            messages += content if data[:1] == _ARRAY else (content,)
        return messages

    def tick(self, allowance_s: float = 0.0) -> None:
        """Send overdue messages and acknowledgements. `allowance_s` extends the timeout for a far peer."""
        if self._unacknowledged:
            self._stalled_ticks += 1
            size = sum(len(data) for _, data in self._unacknowledged)
            if self._stalled_ticks >= RESEND_TICKS + size // SLOWEST_BYTES_PER_TICK + allowance_s // TICK_S:
                self._stalled_ticks = 0
                for number, data in self._unacknowledged:
                    self._emit(number, data)
        self.flush()
        if self._owes_acknowledgement:
            self._emit(0, b"")

    def _emit(self, number: int, data: bytes) -> None:
        self._owes_acknowledgement = False
        self._transmit([*self.epoch, self._received, number, data])
