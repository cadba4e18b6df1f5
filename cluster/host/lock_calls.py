"""The cluster-wide locks as threads and fibers use them. Each call is work for the node's event loop."""

from collections.abc import Callable
from typing import cast

from exdbsql.cluster.host.advisory_watch import AdvisoryWatch
from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.locks.client import LockClient, SequenceCall
from exdbsql.cluster.locks.table import LockInfo, LockRequest, Owner
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.threads.request_queue import Call, Request


class LockCalls:
    """Only `listing` blocks."""

    def __init__(self, listener: Listener, require_quorum: Callable[[], None], weak: WeakLocks) -> None:
        self.weak = weak
        self._listener = listener
        self.require_quorum = require_quorum

    @property
    def client(self) -> LockClient:
        """The lock client of the current runtime."""
        return self._listener.runtime.locks.service.client

    @property
    def advisory(self) -> AdvisoryWatch:
        """The watch over the advisory locks of the current runtime."""
        return self._listener.runtime.locks.advisory

    def acquire(self, *requests: LockRequest) -> Call | int:
        """Return the outcome, or a call that will have it or an error. The caller must be shielded from cancellation."""
        call = Request(self._run_calls)
        requests[0].notify = call.settle
        self.weak.calls.append(lambda: self.client.acquire(*requests))
        self._listener.run_or_put(call)
        return call.result if isinstance(call.result, int) else call

    def call(self, wanted: SequenceCall) -> Call:
        """Ask the sequence server; see :meth:`LockClient.call`. The caller must be shielded from cancellation."""
        call = Request(self._run_calls)
        self.weak.calls.append(lambda: self.client.call(wanted, call.settle))
        self._listener.run_or_put(call)
        return call

    def poll(self, request: LockRequest) -> None:
        """Raise NoQuorumError or ClusterStoppedError if a waiting request cannot be answered."""
        del request
        self.require_quorum()

    def unlock(self, request: LockRequest) -> None:
        """Undo a request."""
        self._listener.put(self._request(lambda: self.client.unlock(request)))

    def release(self, owner: Owner, session_ends: bool = False) -> None:
        """Release the locks of a transaction or a session."""
        put = self._listener.put if session_ends else self._listener.run_or_put
        put(self._request(lambda: self.client.release(owner, session_ends)))

    def listing(self) -> list[LockInfo]:
        """The cluster-wide locks that this node's sessions hold or await."""
        found = self._listener.call("listing locks", lambda call: call.settle(self.client.listing()))
        return cast(list[LockInfo], found) if isinstance(found, list) else []

    def _request(self, action: Callable[[], None]) -> Request:
        self.weak.calls.append(action)
        return Request(self._run_calls)

    def _run_calls(self, _: Request) -> None:
        self.weak.run_calls()
        service = self._listener.runtime.locks.service
        if service.server is not None:  # a free lock is then granted before the caller waits
            service.flush()
