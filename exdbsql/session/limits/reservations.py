"""Sets memory aside before a session buffers, decodes or commits something large.

The watchdog only sees memory that is already in use, and it cannot interrupt a call into C or a commit. Sessions that
take such steps together could therefore pass the node's limit. They reserve the memory first:

1. Input of at most `LARGE_BYTES` needs no reservation. Neither does the work for other nodes.
2. A reservation succeeds if the process and all reservations stay within the limit.
3. A reservation also succeeds if all reservations together take at most `_SPARE` of the limit, and they and the process
   exceed the limit by at most twice that share. Ordinary writes thus go on in a nearly full node.
4. A session that does not fit waits for the others, at most for `WAIT_S`. It then fails with 53200, and at once if it is
   alone.
5. The reservation for a message lapses after `HOLD_S`, because its client may stall, or its statement may wait for a
   lock. What it has used by then is part of the process. Its later parts, its writes and its commit reserve again.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from math import inf
from time import monotonic
from typing import Final

from exdbsql.cluster.threads import fibers
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.memory.allocator import release_free_memory, release_when_quiet
from exdbsql.schema.sqlstate import OUT_OF_MEMORY
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.schema.threads.locks import new_lock
from exdbsql.session.limits.process_memory import resident_bytes

WAIT_S: Final = 10.0
HOLD_S: Final = 3.0
_POLL_S: Final = 0.02
_SPARE: Final = 1 / 9
"""A share of the limit, which is 90% of the node's memory. It is thus a tenth of that memory."""


class Reservations:
    """The reservations of one node.

    Attributes:
        limit_bytes: what the process and the reservations may take together.
    """

    def __init__(self) -> None:
        self.limit_bytes: float = inf
        self._held: dict[Reservation, None] = {}
        self._lock = new_lock(is_native=True)

    def bytes_beside(self, own: Reservation | None) -> int:
        """The sum of the other reservations. Any thread may ask."""
        now = monotonic()
        return sum(one.size for one in list(self._held) if one is not own and now < one.lapses_at)

    def _take(self, reservation: Reservation, size: int) -> bool:
        with self._lock:
            free, spare = self.limit_bytes - resident_bytes(), self.limit_bytes * _SPARE
            if self.bytes_beside(reservation) + size > max(free, min(spare, free + 2 * spare)):
                return False
            reservation.size, reservation.lapses_at, self._held[reservation] = size, inf, None
            return True


class Reservation:
    """The memory that one session has set aside.

    Attributes:
        size: its bytes.
        lapses_at: the time of `monotonic` from which it no longer counts.
    """

    def __init__(self, node: Reservations, running: Cancellation) -> None:
        self.size, self.lapses_at = 0, inf
        self._node, self._running, self._first_lapse = node, running, 0.0

    @property
    def is_limited(self) -> bool:
        """Whether the node has a limit on its memory."""
        return self._node.limit_bytes != inf

    def covers(self, size: int) -> bool:
        """Whether the session holds so many bytes now."""
        return size <= self.size and monotonic() < self.lapses_at

    def reserve(self, size: int, subject: str) -> None:
        """Set aside at least `size` bytes for a message, until `release` or rule 5. `subject` names it in the error.

        Raises:
            OperationalError: they do not fit (53200), or the wait is cancelled (57014).
        """
        is_first = not self.size
        self._acquire(size, subject)
        self.lapses_at = monotonic() + HOLD_S
        if is_first:
            self._first_lapse = self.lapses_at

    def _acquire(self, size: int, subject: str) -> None:
        if self.covers(size):
            self.lapses_at = inf
        elif not self._node._take(self, size):
            fibers.within_statement(partial(self._running.wait, self._wait, size, subject))

    def _wait(self, size: int, subject: str) -> None:
        node, deadline, self.lapses_at = self._node, monotonic() + WAIT_S, 0.0  # Two waiters must not block each other.
        is_trimmed = False
        while not node._take(self, size):
            if node.bytes_beside(self) and size < node.limit_bytes and monotonic() < deadline:
                fibers.sleep(_POLL_S)
                self._running.check()
            elif is_trimmed:
                raise _no_room(size, subject)
            else:
                release_free_memory()
                is_trimmed = True

    def suspend(self) -> None:
        """Note that the session waits for the next part of a message.

        During that wait, the reservation lapses `HOLD_S` after the message's first part. A slow client thus cannot keep
        the memory by sending a part now and then.
        """
        self.lapses_at = min(self.lapses_at, self._first_lapse)

    def release(self) -> None:
        """Give the memory back. This takes no lock, so a finalizer may call it."""
        if self.size:
            self.size = 0
            self._node._held.pop(self, None)
            release_when_quiet()

    @contextmanager
    def holding(self, size: int, subject: str) -> Iterator[None]:
        """Like `reserve`, for exactly one block. A reservation from before it goes on afterwards."""
        size_before, lapses_at = self.size, self.lapses_at
        try:
            self._acquire(size, subject)
            yield
        finally:
            if size_before:
                self.size, self.lapses_at = min(self.size, size_before), lapses_at
            else:
                self.release()


def _no_room(size: int, subject: str) -> OperationalError:
    return OperationalError(
        f"out of memory: {subject} needs about {size // 2**20 + 1} MB, which the node cannot spare",
        sqlstate=OUT_OF_MEMORY,
        hint="Send smaller values or fewer rows at once, or raise the node's memory.",
    )
