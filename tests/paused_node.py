"""Stops a cluster node for the duration of a block, or drops its lock channel."""

import threading
from contextlib import contextmanager

from exdbsql.cluster.threads.request_queue import Request
from waiting import DEADLINE_S


@contextmanager
def paused(node):
    """Block the node's listener, so that it neither sends nor handles anything."""
    resume = threading.Event()

    def pause(request):
        request.settle(None)
        resume.wait(4 * DEADLINE_S)

    request = Request(pause)
    node._listener.put(request)
    try:
        assert request.wait(DEADLINE_S)
        yield
    finally:
        resume.set()


def drop_lock_channel(leader, node_id):
    """Make the leader's lock server see a disconnection."""
    listener = leader._listener
    listener.call("disconnecting", lambda call: call.settle(listener.runtime.locks.service.peer_lost(node_id)))
