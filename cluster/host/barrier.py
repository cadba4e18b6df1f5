"""Runs one call of ``barrier()`` in the listener thread, including its timeout.

Log order decides (cluster/replica/agreements.py), so a timeout is logged too. If all members entered before that entry,
the call succeeds. Otherwise the node counts as never having entered.
"""

from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.threads.request_queue import Request


class BarrierCall:
    """One call of barrier(). It binds to the runtime that is current when the listener handles it."""

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self._runtime = listener.runtime
        self._number = 0
        self._outcome: object = ...

    def enter(self, request: Request) -> None:
        """Enter the barrier. The request receives None when all members have entered, or an error."""

        def settle(result: object) -> None:
            self._outcome = result
            request.settle(result)

        self._runtime = self._listener.runtime
        self._runtime.ask(self._propose, settle)

    def _propose(self) -> int:
        self._number = self._runtime.replica.submit_barrier()
        return self._number

    def leave(self, request: Request) -> None:
        """Leave the barrier.

        The request receives whether it had already been released. After a quorum loss, the replica leaves by itself.
        """
        if self._outcome is ... and self._runtime.proposals.forget(self._number):
            self._runtime.ask(lambda: self._runtime.replica.submit_barrier_exit(self._number), request.settle)
        else:
            request.settle(self._outcome is None)
