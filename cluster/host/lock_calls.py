"""The cluster-wide locks as threads and fibers use them. Each call is work for the node's event loop."""

from collections.abc import Callable, Sequence
from typing import Any, Final, cast

from exdbsql.cluster.host.advisory_watch import AdvisoryWatch
from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.locks.client import CommitLocks, LockClient, SequenceCall
from exdbsql.cluster.locks.table import LockInfo, LockRequest, LockWait, Owner
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.threads.request_queue import Call, Request

WAITS_PER_TURN: Final = 16
"""The waits that one turn of the event loop lists. The cost of each grows with the number of waiting requests."""


class LockCalls:
    """Only `listing` and `waits` block."""

    def __init__(self, listener: Listener, require_quorum: Callable[[], None], weak: WeakLocks) -> None:
        self.weak = weak
        self._listener = listener
        self._is_running = False
        self.require_quorum = require_quorum

    @property
    def client(self) -> LockClient:
        """The lock client of the current runtime."""
        return self._listener.runtime.locks.service.client

    @property
    def advisory(self) -> AdvisoryWatch:
        """The watch over the advisory locks of the current runtime."""
        return self._listener.runtime.locks.advisory

    @property
    def round_trip_ms(self) -> float:
        """The measured round trip to the leader."""
        core = self._listener.runtime.replica.core
        return core.round_trips.to_ms(core.leader)

    @property
    def applied(self) -> int:
        """The log position that this node has applied."""
        return self._listener.runtime.locks.applied()

    def acquire(self, requests: Sequence[LockRequest]) -> Call | int:
        """Return the outcome, or a call that will have it or an error. The caller must be shielded from cancellation."""
        call = Request(self._run_calls)
        requests[0].notify = call.settle
        self._run(call, LockClient.acquire, *requests)
        result = call.result
        return result if isinstance(result, int) else call

    def call(self, wanted: SequenceCall) -> Call:
        """Ask the sequence server; see :meth:`LockClient.call`. The caller must be shielded from cancellation."""
        call = Request(self._run_calls)
        self._run(call, LockClient.call, wanted, call.settle)
        return call

    def poll(self, *requests: LockRequest) -> None:
        """Raise NoQuorumError or ClusterStoppedError if a waiting request cannot be answered."""
        del requests
        self.require_quorum()

    def unlock(self, request: LockRequest) -> None:
        """Undo a request."""
        self._put(None, LockClient.unlock, request)

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """Release the locks of a transaction or a session."""
        (self._put if session_ends else self._run)(None, LockClient.release, owner, session_ends)

    def keep_in_doubt(self, commit: CommitLocks) -> None:
        """Keep the locks of a commit whose outcome is unknown. Its session must call this before it releases any."""
        holder = self.weak.holders.get(commit.owner)
        self._put(None, LockClient.keep_in_doubt, commit, () if holder is None else holder.unregistered())

    def listing(self, is_brief: bool = False, check: Callable[[], None] | None = None) -> list[LockInfo]:
        """The cluster-wide locks that this node's sessions hold or await."""
        found = self._listener.call(
            "listing locks", lambda call: call.settle(self.client.listing(is_brief)), check=check
        )
        return cast(list[LockInfo], found) if isinstance(found, list) else []

    def waits(self, check: Callable[[], None], with_ahead: bool) -> tuple[int, list[LockWait]]:
        """The term in which this node serves the cluster's locks or 0, and the waits in its lock table."""
        service = self._listener.runtime.locks.service
        server, epoch, waits = service.server, service.epoch, list[LockWait]()
        if server is None or epoch is None:
            return 0, waits

        def read(method: Callable[..., object], *arguments: object) -> list[Any]:
            found = self._listener.call("listing waits", lambda call: call.settle(method(*arguments)), check=check)
            return found if isinstance(found, list) else []

        owners = read(server.table.waiters)
        for start in range(0, len(owners), WAITS_PER_TURN):
            waits += read(server.table.waits, owners[start : start + WAITS_PER_TURN], with_ahead)
        return epoch[0], waits

    def _run(self, call: Request | None, method: Callable[..., object], *arguments: object) -> None:
        """Call a method of the client now if the caller is in the event loop and no earlier call waits, or queue it."""
        if self._is_running or self.weak.calls or not self._listener.in_loop:
            self._put(call, method, *arguments)
            return
        host = self._listener.runtime.locks
        try:
            self._is_running = True  # a destructor may make the next call in the middle of this one
            method(host.service.client, *arguments)
            host.flush_soon()
        finally:
            self._is_running = False

    def _put(self, call: Request | None, method: Callable[..., object], *arguments: object) -> None:
        self.weak.calls.append(lambda: method(self.client, *arguments))
        self._listener.put(call or Request(self._run_calls))

    def _run_calls(self, _: Request) -> None:
        self.weak.run_calls()
