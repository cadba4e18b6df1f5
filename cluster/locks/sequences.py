"""The sequence server, which runs beside the lock server and gives out values in order (R13).

1. A value comes from a *reservation*: a range that a committed log entry has taken from the sequence. Only the server
   that proposed the entry uses it, so no value is given twice.
2. A request is served only if this node has led at some moment since the request arrived. A later leader's values are
   higher, so a deposed leader would give values out of order.
3. A request is served only after the changes of sequences that were committed before it have been applied. ``setval``,
   RESTART and changed options end a reservation.
4. The server stops using a reservation before it proposes to return the rest. The log ignores the return if the
   sequence has moved since the reservation.
5. A statement may give back the values that it has not used, if no later ones were drawn.
"""

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Final, NamedTuple, Protocol

from exdbsql.cluster.locks.table import Owner
from exdbsql.cluster.state_machine import Position, Reservation, SequenceState
from exdbsql.schema.errors import DataError, ProgrammingError

SMALLEST: Final = 32
LARGEST: Final = 4096
BUSY_S: Final = 1.0
"""A reservation that is used up within this time is followed by one of twice the size."""

UNORDERED: Final = 0
"""An answer: the leader cannot order sequences, or knows no position."""
EXHAUSTED: Final = 1
"""An answer: the sequence is at its end."""
DROPPED: Final = 2
"""An answer: the sequence does not exist."""

Ticket = tuple[int, int]
"""Identifies a draw: the server's term and a serial number."""


class Drawn(NamedTuple):
    """The answer to a draw."""

    first: int
    step: int
    number: int
    ticket: Ticket

    @property
    def values(self) -> range:
        """The values in order."""
        return range(self.first, self.first + self.step * self.number, self.step)


Answer = Drawn | Position | int


class SequenceHost(Protocol):
    """The node services that :class:`SequenceServer` uses. Callbacks run in the node's event loop."""

    def now(self) -> float:
        """A monotonic time in seconds."""

    def accepts(self, term: int) -> bool:
        """Whether this node believes that it leads in `term`, and is not handing over."""

    def is_current(self) -> bool:
        """Whether this node surely leads, and has applied every entry that may affect a sequence."""

    def confirm(self, settle: Callable[[object], None]) -> None:
        """Report None once this node has applied all that is committed now, or report an error."""

    def propose(self, command: bytes, settle: Callable[[object], None]) -> None:
        """Propose a command, and report its outcome."""


@dataclass(slots=True)
class _Request:
    """A request for `number` values, or for the position if that is 0."""

    sequence_id: int
    number: int
    answer: Callable[[Answer], None]
    is_confirmed: bool = False


@dataclass(slots=True)
class _Pool:
    """The server's state of one sequence. `latest` is the newest draw and its size."""

    reservation: Reservation | None = None
    used: int = 0
    latest: tuple[Ticket, int] | None = None
    is_proposing: bool = False
    size: int = SMALLEST
    reserved_at: float = -inf


class SequenceServer:
    """Serves one term. Each session has at most one request."""

    def __init__(self, term: int, store: SequenceState, host: SequenceHost) -> None:
        self._term, self._store, self._host = term, store, host
        self._pools: defaultdict[int, _Pool] = defaultdict(_Pool)
        self._waiting: dict[Owner, _Request] = {}
        self._is_confirming = self._is_closed = False
        self._serial = 0

    def ask(self, owner: Owner, sequence_id: int, number: int, answer: Callable[[Answer], None]) -> None:
        """Draw at least one and at most `number` values. With 0, ask for the position."""
        self._waiting[owner] = _Request(sequence_id, number, answer, self._host.is_current())
        self._serve()

    def give_back(self, sequence_id: int, ticket: Ticket, number: int) -> None:
        """Take back the last `number` values of a draw, unless a later draw has followed."""
        pool = self._pools.get(sequence_id)
        if pool is not None and pool.latest is not None and pool.latest[0] == ticket and 0 < number <= pool.latest[1]:
            pool.used, pool.latest = pool.used - number, None

    def withdraw(self, owner: Owner) -> None:
        """Forget the request of a session."""
        self._waiting.pop(owner, None)

    def withdraw_node(self, node_id: int) -> None:
        """Forget the requests of a node."""
        for owner in [owner for owner in self._waiting if owner[0] == node_id]:
            del self._waiting[owner]

    def tick(self) -> None:
        """Retry after a failed proposal, confirmation or transfer of leadership."""
        self._serve()

    def return_all(self) -> None:
        """Propose to return all unused values, so that the next leader skips none."""
        for pool in list(self._pools.values()):
            self._return(pool)
        self._pools = defaultdict(_Pool, {one: pool for one, pool in self._pools.items() if pool.is_proposing})

    def close(self) -> None:
        """End the term. The clients send their requests to the next server."""
        self._is_closed = True
        self._waiting.clear()
        self.return_all()

    def _serve(self) -> None:
        if not self._waiting or not self._host.accepts(self._term):
            return
        for owner, request in list(self._waiting.items()):
            if request.is_confirmed and self._waiting.get(owner) is request:
                answer = self._answer(request, self._pools[request.sequence_id])
                if answer is not None:
                    del self._waiting[owner]
                    request.answer(answer)
        if not self._is_confirming and (batch := [one for one in self._waiting.values() if not one.is_confirmed]):
            self._is_confirming = True
            self._host.confirm(partial(self._confirmed, batch))

    def _confirmed(self, requests: list[_Request], error: object) -> None:
        self._is_confirming = False
        if error is None:
            for request in requests:
                request.is_confirmed = True
            self._serve()

    def _answer(self, request: _Request, pool: _Pool) -> Answer | None:
        """The answer, or None if the request must wait for a log entry."""
        if pool.reservation is not None and not self._store.is_current(pool.reservation):
            self._return(pool)
        if pool.is_proposing:
            return None
        if not request.number:
            return self._store.position(request.sequence_id, pool.reservation, pool.used) or UNORDERED
        values = range(0) if pool.reservation is None else pool.reservation.values[pool.used :][: request.number]
        if not values:
            self._reserve(request, pool)
            return None
        self._serial += 1
        pool.used, pool.latest = pool.used + len(values), ((self._term, self._serial), len(values))
        return Drawn(values.start, values.step, len(values), (self._term, self._serial))

    def _reserve(self, request: _Request, pool: _Pool) -> None:
        now = self._host.now()
        pool.size = min(2 * pool.size, LARGEST) if now < pool.reserved_at + BUSY_S else SMALLEST
        pool.reservation, pool.latest, pool.reserved_at, pool.is_proposing = None, None, now, True
        command = self._store.reserving(request.sequence_id, request.number + pool.size - 1)
        self._host.propose(command, partial(self._reserved, request, pool))

    def _reserved(self, request: _Request, pool: _Pool, outcome: object) -> None:
        pool.is_proposing = False
        if isinstance(outcome, Reservation):
            pool.reservation, pool.used = outcome, 0
            if self._is_closed or not self._host.accepts(self._term):
                self._return(pool)
        elif isinstance(outcome, (DataError, ProgrammingError)):
            self._refuse(request, EXHAUSTED if isinstance(outcome, DataError) else DROPPED)
        else:
            return
        self._serve()

    def _refuse(self, request: _Request, answer: int) -> None:
        """Fail the draw that caused the proposal. A ``setval`` may have preceded the requests that came later."""
        for owner in [owner for owner, one in self._waiting.items() if one is request]:
            self._waiting.pop(owner).answer(answer)

    def _return(self, pool: _Pool) -> None:
        reservation, pool.reservation, pool.latest = pool.reservation, None, None
        if reservation is not None and (command := self._store.returning(reservation, pool.used)) is not None:
            pool.is_proposing = True
            self._host.propose(command, partial(self._returned, pool))

    def _returned(self, pool: _Pool, outcome: object) -> None:
        pool.is_proposing = False
        if not isinstance(outcome, Exception):
            self._serve()
