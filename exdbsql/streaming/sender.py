"""The stream after START_REPLICATION, without I/O: XLogData and keepalives go out, and status updates come in."""

from collections.abc import Iterator
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from math import inf
from struct import Struct
from time import monotonic, time_ns
from typing import Final

from exdbsql.engine.history.weights import LSN_SHIFT
from exdbsql.engine.txn.system.slots import find_slot
from exdbsql.extensions.pg_lsn.types import Lsn
from exdbsql.schema.errors import Error, ProtocolError, invalid_argument
from exdbsql.schema.threads.preemption import give_way
from exdbsql.streaming.decoding import Decoder, Message
from exdbsql.streaming.pgoutput import EPOCH_US
from exdbsql.streaming.plugin import Options
from exdbsql.streaming.slots import SessionSlots, lsn_of

SAVE_S: Final = 1.0
"""The least time between two writes of a slot's position."""

_BATCH_BYTES: Final = 256 * 1024
_BATCH_STEPS: Final = 4000
_DATA, _KEEPALIVE, _STATUS = Struct("!cQQq"), Struct("!cQq?"), Struct("!cQQQq?")


class Sender:
    """Holds a slot until `close`. Only `receive` and `is_due` may run in an event loop.

    Attributes:
        has_more: whether the last batch has left messages that are ready.
    """

    def __init__(self, slots: SessionSlots, name: str, start: Lsn, options: Options, encoding: str) -> None:
        with ExitStack() as stack:
            slot = self._slot = stack.enter_context(slots.using(name))
            slots.check_readable(slot)
            after, newest = start.position >> LSN_SHIFT, slots.newest(of_node=bool(slot.run))
            if after > newest:
                raise invalid_argument(
                    f"requested starting point {start} is ahead of the current position {lsn_of(newest)}"
                )
            self._decoder = Decoder(slots.session, slot, options, encoding, start.position)
            self._stack = stack.pop_all()
        self._slots, self.has_more = slots, True
        self._messages: Iterator[Message | None] | None = None
        self._history, self._segments = slots.session.engine.history, object()
        self._announced, self._saved_at = -1, monotonic()
        slots.progress["state"] = "catchup"

    def receive(self, data: bytes) -> None:
        """Take a status update. Hot standby feedback has no meaning for a logical slot."""
        if data[:1] == b"h":
            return
        if data[:1] != b"r" or len(data) != _STATUS.size:
            raise ProtocolError("unexpected message in a replication stream")
        _, written, flushed, applied, _, wants_reply = _STATUS.unpack(data)
        held, name = self._slots.held, self._slot.name
        held[name] = max(held[name], min(flushed >> LSN_SHIFT, self._decoder.position))
        for column, position in ("write_lsn", written), ("flush_lsn", flushed), ("replay_lsn", applied):
            self._slots.progress[column] = Lsn(position) if position else None
        self._slots.progress["reply_time"] = datetime.now(UTC)
        if wants_reply:
            self._announced = -1

    @property
    def is_due(self) -> bool:
        """Whether `batch` may have work."""
        has_news = self.has_more or self._announced < 0 or self._history.segments() is not self._segments
        return has_news or monotonic() - self._saved_at >= SAVE_S

    def batch(self, wants_reply: bool) -> list[bytes]:
        """The next messages. There are none while the node is in doubt whether it still holds the slot."""
        self._slots.require_attribute()
        self.has_more, now_us, batch, size = False, time_ns() // 1000 - EPOCH_US, [], 0
        if not self._slots.session.coordination.is_certain_of_locks:
            return []
        if monotonic() - self._saved_at >= SAVE_S:
            self._save()
            if (stored := find_slot(self._slots.session.engine, self._slot.name)) and stored.is_lost:
                self._slots.check_readable(stored)
        if self._messages is None:
            self._segments, self._messages = self._history.segments(), self._decoder.messages(inf)
        for step, message in enumerate(self._messages):
            if message is None or not step % 32:
                give_way()
            if message is not None:
                lsn, _, data = message
                if data.startswith(self._decoder.plugin.descriptions):
                    lsn = 0
                batch.append(_DATA.pack(b"w", lsn, lsn, now_us) + data)
                size += len(data)
            if size >= _BATCH_BYTES or step >= _BATCH_STEPS:
                self.has_more = True
                break
        else:
            self._messages, self._slots.progress["state"] = None, "streaming"
        sent = self._slots.progress["sent_lsn"] = lsn_of(self._decoder.position)
        if wants_reply or sent.position > self._announced:
            self._announced = sent.position
            batch.append(_KEEPALIVE.pack(b"k", sent.position, now_us, wants_reply))
        return batch

    def _save(self) -> None:
        """The entry of a write advances the log too. Only a commit causes another write."""
        slots, slot, self._saved_at = self._slots, self._slot, monotonic()
        position = slots.held[slot.name]
        if min(position, self._decoder.last_commit) > slot.confirmed and slots.keeper.can_submit():
            with suppress(Error):  # The next call tries again, or the consumer gets some commits twice.
                slots.confirm(slot, position)
                self._slot = slot._replace(confirmed=position)

    def close(self) -> None:
        """Store the confirmed position, and release the slot."""
        with self._stack:
            self._messages, self._slots.progress = None, {"state": "startup"}
            self._save()
