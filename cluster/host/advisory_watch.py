"""Ends the sessions that have lost an advisory lock, or may have lost one.

An advisory lock protects work that certification cannot validate, so its holder must not continue without it. The node
is *in doubt* from the moment at which it has no lock server, gets another one, or notices that its process has stalled.
A round trip to the current server ends the doubt. The statements of holders wait meanwhile. A holder is ended if:

1. The server refuses to restore its lock, or the log ends the lock's epoch.
2. The node gets another server after more than `GRACE_S` of doubt. An earlier server may have given the lock away.
3. The node has had no server for `ABANDON_S`.
4. The node leaves its cluster or stops.

A site notices a lost leader late. Its holders also wait while a heartbeat is due, so that they trust a replaced leader
no longer than those of other nodes.
"""

from collections.abc import Callable, Iterable
from typing import Final

from exdbsql.cluster.locks.server import GRACE_S
from exdbsql.cluster.locks.service import LockService
from exdbsql.cluster.locks.table import LockRequest, Owner
from exdbsql.cluster.replica.lock_epochs import Epoch
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK, ADVISORY

STALL_S: Final = 1.0
"""A longer gap between two calls of `look` is a stall. A shorter one cannot outlast a new server's grace period."""

SETTLE_S: Final = 0.7
"""The time after a stall within which a replaced leader steps down. Until then, its answers prove nothing."""

ABANDON_S: Final = 5.0
"""The longest time without a server, not counting stalls."""


class AdvisoryWatch:
    """Watches the advisory locks of one runtime. Only `holders` and `is_certain` may be used outside the node's strand.

    Attributes:
        holders: for each session that uses advisory locks, a function that ends it. It gets the cause in words.
    """

    def __init__(
        self, node_id: int, service: LockService, now: Callable[[], float], awaits_heartbeat: Callable[[], bool]
    ) -> None:
        self.holders: dict[Owner, Callable[[str], None]] = {}
        self._owner = (node_id, 0)  # sessions count from 1
        self._service = service
        self._now, self._awaits_heartbeat = now, awaits_heartbeat
        self._epoch: Epoch | None = None
        self._round_trip: LockRequest | None = None
        self._is_in_doubt = True
        self._looked_at = self._certain_at = self._settled_at = now()
        self._serverless_s = 0.0
        service.client.on_lost = self._refused

    @property
    def is_certain(self) -> bool:
        """Whether the server is known to have the advisory locks of all sessions that were not ended."""
        is_current = self._now() - self._looked_at <= STALL_S and self._epoch == self._service.epoch
        return is_current and not (self._is_in_doubt or self._awaits_heartbeat())

    def look(self, *, reaches_leader: bool) -> None:
        """Call this about ten times a second, and when the leader or a connection changes."""
        now, epoch = self._now(), self._service.epoch
        passed_s, has_server = now - self._looked_at, reaches_leader and epoch is not None
        if passed_s > STALL_S:
            self._settled_at = now + SETTLE_S
        if passed_s > STALL_S or not has_server or epoch != self._epoch:
            self._begin_doubt()
        if epoch != self._epoch and epoch is not None and now - self._certain_at > GRACE_S:
            self._end_all(f"Its node was out of touch with the leader for {now - self._certain_at:.1f} s.")
        self._epoch, self._looked_at = epoch, now
        self._serverless_s = 0.0 if has_server else self._serverless_s + min(passed_s, STALL_S)
        if self._serverless_s > ABANDON_S:
            self._end_all(f"Its node has had no leader for {ABANDON_S:g} s.")
        if not self._is_in_doubt:
            self._certain_at = now
        elif has_server and self._round_trip is None and now >= self._settled_at:
            self._ask_server()

    def close(self) -> None:
        """End all holders, because the runtime ends."""
        self._end_all("Its node has left the cluster.")
        self._is_in_doubt = True

    def _begin_doubt(self) -> None:
        if self._round_trip is not None:
            self._service.client.unlock(self._round_trip)
        self._is_in_doubt, self._round_trip = True, None

    def _ask_server(self) -> None:
        """Messages keep their order, so the answer follows the refusals of reclaimed locks."""
        request = self._round_trip = LockRequest(self._owner, ("round trip",), set(), ACCESS_SHARE_LOCK, False)

        def answered(_: object) -> None:
            self._service.client.unlock(request)
            if self._epoch == self._service.epoch:
                self._is_in_doubt, self._round_trip = False, None

        request.notify = answered
        self._service.client.acquire(request)
        self._service.flush()

    def _refused(self, request: LockRequest) -> None:
        """The session may have released some of the keys since they were reclaimed."""
        if request.space[0] == ADVISORY and any(
            self._service.client.holds(
                LockRequest(request.owner, request.space, {key}, request.mode, for_session=request.for_session)
            )
            for key in request.keys
        ):
            self._end([request.owner], "The leader released the lock while the session's node did not answer.")

    def _end_all(self, cause: str) -> None:
        if self.holders:
            locks = self._service.client.listing()
            self._end({lock.owner for lock in locks if lock.granted and lock.space[0] == ADVISORY}, cause)

    def _end(self, owners: Iterable[Owner], cause: str) -> None:
        for owner in owners:
            if (end := self.holders.pop(owner, None)) is not None:
                end(cause)
