"""Answers a node that asks for its ID (cluster/core/node_ids.py).

The node repeats its request. A ready member proposes the assignment, and names the ID once it has applied it.
"""

from functools import partial

from exdbsql.cluster.core.node_ids import IdRequest
from exdbsql.cluster.host.first_level import Ask
from exdbsql.cluster.replica.replica import Replica


class IdRequests:
    """One incarnation's answers. `ask` proposes an entry."""

    def __init__(self, replica: Replica, ask: Ask) -> None:
        self._replica = replica
        self._ask = ask
        self._proposed: set[str] = set()

    def answer(self, request: IdRequest) -> int | str:
        """Return the ID, or the reason why there is none yet."""
        replica = self._replica
        status = replica.status()
        if not status.ready:
            return f"it is not ready, and waits for {status.waiting_for}"
        ids, (members, sites) = replica.applier.agreements.node_ids, replica.applier.id_holders(replica.core.applied)
        if (node_id := ids.id_of(request.addr, members, sites)) is not None:
            return node_id
        if ids.choose(request, members, sites) is None:
            return "all node IDs are taken"
        if request.addr not in self._proposed:
            self._proposed.add(request.addr)
            self._ask(partial(replica.submit_id_request, request), lambda _: self._proposed.discard(request.addr))
        return "it has proposed an ID"
