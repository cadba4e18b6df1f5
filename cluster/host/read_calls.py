"""Current reads as application threads and fibers use them. No call here blocks."""

from collections.abc import Collection

from exdbsql.cluster.host.current_reads import clock_s
from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.host.proposals import STOP
from exdbsql.cluster.replica.unapplied import UnappliedWrites
from exdbsql.cluster.threads.request_queue import Call, Request
from exdbsql.schema.errors import ClusterStoppedError, NoQuorumError


class ReadCalls:
    """Tells whether a node has applied all that any node has applied, and starts the wait for that.

    Attributes:
        expects_listen: `listen()` is about to be called, so a read waits for it instead of counting as cut off.
    """

    def __init__(self, listener: Listener) -> None:
        self.expects_listen = False
        self._listener = listener

    @property
    def is_cut_off(self) -> bool:
        """Whether the node has been without a quorum or a leader for so long that reads no longer wait."""
        return self._listener.runtime.ready_loop.reads.is_cut_off

    @property
    def was_cut_off(self) -> bool:
        """Whether the node has been cut off since it started or began to attach."""
        return self._listener.runtime.ready_loop.reads.was_cut_off

    @property
    def has_stopped_with_cluster(self) -> bool:
        """Whether the node has stopped together with all others, and so has their last commits."""
        runtime = self._listener.runtime
        is_orderly = runtime.proposals.ended_by == STOP and runtime.failure is None
        return self._listener.is_over and is_orderly and not runtime.departure.lacked_quorum

    def is_current(self) -> bool:
        """Whether the node's lease shows that a read need not wait. The call keeps the node asking for leases."""
        return self._listener.runtime.replica.core.lease.is_current(int(clock_s() * 1000))

    def is_current_for(self, tables: Collection[int], unapplied: UnappliedWrites) -> bool:
        """Like `is_current`, for a read of only the definitions and the tables with these ids."""
        return unapplied.is_current_for(self._listener.runtime.replica.core, tables, int(clock_s() * 1000))

    def begin(self, *, by_lease: bool) -> Call:
        """Return a call that gets None when the node is current, or else an error."""
        listener = self._listener

        def confirm(request: Request) -> None:
            ready_loop = listener.runtime.ready_loop
            ready_loop.reads.begin(request.settle, by_lease=by_lease)
            if ready_loop.replica.has_ready:
                ready_loop.schedule_run()  # the requests of one turn share a message

        request = Request(confirm)
        if listener.is_over:
            request.settle(ClusterStoppedError("the cluster runtime of this node has stopped"))
        elif listener.is_listening:
            listener.run_or_put(request)
        elif self.expects_listen:
            listener.put(request)
        else:
            request.settle(NoQuorumError("cannot determine the latest commit: listen() has not been called"))
        return request
