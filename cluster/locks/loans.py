"""Lock loans, under which a node grants locks without asking the leader (R22).

The lock table has a loan as a lock of a placeholder owner: the node, and a negative serial number. A conflicting request
waits for it as for any lock. The node's REPORT with that serial number ends it, and puts the node's grants in its place.

The weak table locks are a standing loan (:mod:`.weak`). Its placeholder is made only when a strong request recalls it.

Row locks and unique values are lent with a grant to a distant node. A recall costs another node a round trip, and a
borrower that hangs delays that node until its locks are revoked. The leader therefore lends a space only if no other
node has lately wanted it, and a node returns the loans that it does not use.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import Message
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import LockRequest, LockTable, Owner, Space
from exdbsql.schema.isolation.lock_modes import CONFLICTS, EXCLUSIVE, KEY_SHARE, PROBE, RELATIONS, ROW_LOCKS, UNREPORTED

FAR_MS: Final = 5.0
"""The least round trip of a borrower. The pings of a busy node nearby take less."""

IDLE_S: Final = 0.9
"""A node returns a loan that it has not used for so long."""

QUIET_S: Final = 1.0
"""A space is lent only if no other node has made a conflicting request for so long. Each recall doubles this time."""

LONGEST_QUIET_S: Final = 64.0
"""The limit of that time. It starts again from `QUIET_S` when a space has had no recall for twice as long."""

_LENT_MODES: Final = ROW_LOCKS | EXCLUSIVE
_LENT_SPACES: Final = ("row", "unique")


def _covers(lent: int, mode: int) -> bool:
    """Whether a loan of one mode excludes all that a lock of another mode must exclude."""
    return mode & (_LENT_MODES | PROBE) != 0 and not CONFLICTS[mode] & ~CONFLICTS[lent]


class Lender:
    """The lock server's side. `position_for` gives the position that a node must apply before it uses a lock.

    Attributes:
        far_nodes: the nodes that may borrow row locks.
        contested: the tables on which the standing loan is recalled, so that the nodes request their weak locks.
    """

    def __init__(
        self, table: LockTable, send: Callable[[int, Message], None], position_for: Callable[[int], int]
    ) -> None:
        self.far_nodes: Collection[int] = ()
        self.contested: set[Hashable] = set()
        self._table, self._send, self._position_for = table, send, position_for
        self._nodes: set[int] = set()
        """The nodes that have reclaimed their locks on their present connection."""
        self._serial = 0
        self._unrecalled: dict[Owner, Space] = {}
        self._requested_at: dict[Space, dict[tuple[int, int, bool], float]] = {}
        """The time of the last request, by node, mode and `is_new`."""
        self._backoffs: dict[Space, tuple[float, float]] = {}
        """The time of the last recall, and the quiet time that a loan needs."""
        self._prune_at = 0.0
        table.recall = self._recall

    def add_node(self, node_id: int, *, is_serving: bool) -> None:
        """Note a node's RECLAIM. A server that does not serve yet calls `begin` later."""
        self._nodes.add(node_id)
        if is_serving:
            self._recall_standing([node_id], self.contested)

    def remove_node(self, node_id: int) -> None:
        """Forget a node whose locks, and so its loans, are leaving the table."""
        self._nodes.discard(node_id)
        self._unrecalled = {loan: space for loan, space in self._unrecalled.items() if loan[0] != node_id}

    def begin(self) -> None:
        """Recall the standing loan for the strong locks that the nodes have reclaimed."""
        self.contested = self._table.strong_tables()
        self._recall_standing(self._nodes, self.contested)

    def contest(self, requests: Iterable[LockRequest]) -> None:
        """Recall the standing loan for the strong requests among these."""
        new = {table for request in requests if request.is_strong for table in request.keys} - self.contested
        if new:
            self.contested |= new
            self._recall_standing(self._nodes, new)

    def end_contests(self) -> None:
        """Renew the standing loan if a table has lost its last strong lock."""
        if (tables := self._table.strong_tables()) != self.contested:
            self.contested = tables
            self._recall_standing(self._nodes, ())

    def _recall_standing(self, nodes: Collection[int], tables: Collection[Hashable]) -> None:
        self._serial += 1
        for node_id in sorted(nodes):
            if tables:
                self._table.grant(LockRequest((node_id, -self._serial), RELATIONS, set(tables), UNREPORTED))
            self._send(node_id, (messages.CONTESTED, self._serial, tuple(self.contested), self._position_for(node_id)))

    def note(self, requests: Iterable[LockRequest]) -> None:
        """Record that a node wants these locks. Near nodes count too, because a busy one can seem distant at any time."""
        for request in requests:
            if request.space[0] in _LENT_SPACES:
                times = self._requested_at.setdefault(request.space, {})
                times[request.owner[0], request.mode, request.is_new] = self._table.now

    def lend(self, granted: Iterable[LockRequest]) -> None:
        """Lend a distant node the modes of requests that did not have to wait."""
        for request in granted:
            node_id, space, mode = request.owner[0], request.space, request.mode
            if mode & _LENT_MODES and space[0] in _LENT_SPACES and self._may_lend(node_id, space, mode):
                self._serial += 1
                self._table.grant(LockRequest((node_id, -self._serial), space, {ALL}, mode))
                self._unrecalled[node_id, -self._serial] = space
                self._send(node_id, (messages.LEND, self._serial, space, mode, self._position_for(node_id)))

    def _may_lend(self, node_id: int, space: Space, mode: int) -> bool:
        since = self._table.now - self._backoffs.get(space, (0.0, QUIET_S))[1]
        for (other, wanted, is_new), time in self._requested_at.get(space, {}).items():
            if other != node_id and time > since and CONFLICTS[mode] & wanted and not (is_new and mode == KEY_SHARE):
                return False
        for (other, session), held, expires in self._table.modes_in(space):
            if other == node_id and not expires:
                if session < 0 and _covers(held, mode):
                    return False
            elif CONFLICTS[mode] & held:
                return False
        return True

    def _recall(self, loan: Owner) -> None:
        if (space := self._unrecalled.pop(loan, None)) is not None:
            quiet_s = self._backoffs.get(space, (0.0, QUIET_S))[1]
            self._backoffs[space] = self._table.now, min(2 * quiet_s, LONGEST_QUIET_S)
            self._send(loan[0], (messages.RECALL, -loan[1]))

    def take_report(self, node_id: int, serial: int, granted: Sequence[LockRequest]) -> None:
        """Record the grants of a node. A serial number other than 0 also ends that loan."""
        for request in granted:
            self._table.guard(request)
            self._table.grant(request)
        self.note(granted)
        if serial:
            self._unrecalled.pop((node_id, -serial), None)
            self._table.release((node_id, -serial))

    def tick(self, far_nodes: Collection[int]) -> None:
        """Note which nodes may borrow now, and forget old requests and recalls."""
        self.far_nodes, now = far_nodes, self._table.now
        if now >= self._prune_at:
            self._prune_at, oldest = now + LONGEST_QUIET_S / 8, now - 2 * LONGEST_QUIET_S
            self._backoffs = {space: backoff for space, backoff in self._backoffs.items() if backoff[0] > oldest}
            self._requested_at = {one: at for one, at in self._requested_at.items() if max(at.values()) > oldest}


@dataclass(slots=True)
class _Loan:
    mode: int
    position: int
    used_at: float


class BorrowedLoans:
    """The loans of row locks that a node has on its present connection.

    Attributes:
        by_space: the loans by space and serial number.
    """

    def __init__(self, now: Callable[[], float], has_reached: Callable[[int], bool]) -> None:
        self.by_space: dict[Space, dict[int, _Loan]] = {}
        self._now, self._has_reached = now, has_reached

    def add(self, serial: int, space: Space, mode: int, position: int) -> None:
        """Take a loan. An unknown mode raises ValueError."""
        if mode not in CONFLICTS:
            raise ValueError(f"unknown lock mode {mode!r}")
        self.by_space.setdefault(space, {})[serial] = _Loan(mode, position, self._now())

    def remove(self, serial: int) -> bool:
        """Give up a loan. Return whether the node still had it."""
        for space, loans in self.by_space.items():
            if loans.pop(serial, None) is not None:
                if not loans:
                    del self.by_space[space]
                return True
        return False

    def use(self, request: LockRequest) -> bool:
        """Return whether a loan covers a request. A process that has been paused finds its loans idle."""
        now = self._now()
        for loan in self.by_space.get(request.space, {}).values():
            if _covers(loan.mode, request.mode) and now < loan.used_at + IDLE_S and self._has_reached(loan.position):
                loan.used_at = now
                return ALL not in request.keys
        return False

    def to_return(self, *, is_in_doubt: bool) -> list[int]:
        """The serial numbers of the idle loans, or of all if the node may have lost its locks."""
        idle_at = self._now() - IDLE_S
        loans = (pair for loans in self.by_space.values() for pair in loans.items())
        return [serial for serial, loan in loans if is_in_doubt or loan.used_at <= idle_at]
