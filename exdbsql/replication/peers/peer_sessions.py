"""Carries the requests about sessions between nodes. :mod:`exdbsql.session.system.node_activity` answers them.

A request is ``["sessions", name, arguments]``. The arguments and the result are packed like rows. No request passes the
gate of a confined site (R21).
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.host.peer_calls import PeerService
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.cluster.threads.waits import wait_checking
from exdbsql.schema.errors import ClusterError, Error, ProtocolError
from exdbsql.schema.threads.supervisor import Supervisor
from exdbsql.schema.threads.workers import Workers
from exdbsql.schema.types import codec

log = logging.getLogger("exdbsql.cluster")

_REQUEST: Final = "sessions"

TIMEOUT_S: Final = 2.0
"""How long a node waits for an answer, apart from the allowance for the network."""

MAX_CANCEL_REQUESTS: Final = 256
"""The forwarded cancel requests that one node may have yet to answer. Anyone can send one, without logging in."""

_WORKERS: Final = 2


class PeerSessions:
    """A PeerService that answers requests about this node's sessions, and passes all others to `fallback`.

    Attributes:
        actions: by name, the functions that answer in the listener. They must not wait.
        report: answers the other names in a worker thread. It gets a function that raises an error when nobody awaits
            the answer any longer, the name and the arguments.
    """

    def __init__(self, node: Callable[[], Any], supervisor: Supervisor, fallback: PeerService) -> None:
        self.actions: dict[str, Callable[..., object]] = {}
        self.report: Callable[..., object] | None = None
        self._node, self._fallback = node, fallback
        self._workers = Workers(_WORKERS, "activity", supervisor)
        self._cancel_requests: defaultdict[int, list[Call]] = defaultdict(list)

    def close(self) -> None:
        """End the worker threads."""
        self._workers.end(wait=False)

    def time_limit(self) -> Callable[[], None]:
        """A function that raises ClusterError once `TIMEOUT_S` has passed."""
        deadline = monotonic() + TIMEOUT_S

        def check() -> None:
            if monotonic() >= deadline:
                raise _timed_out(self._node().node_id)

        return check

    # Answering

    def answer(self, node_id: int, arguments: list[Any]) -> Any:
        """See PeerService."""
        match arguments:
            case [kind, str(name), bytes(data)] if kind == _REQUEST and self.report is not None:
                if name in self.actions:
                    return _packed_result(self.actions[name], data)
                reply, check = Call(), self.time_limit()
                with suppress(RuntimeError):  # The database is closing, and so are its connections.
                    self._workers.submit(partial(self._work, partial(self.report, check, name), data, check, reply))
                return reply
        return self._fallback.answer(node_id, arguments)

    def _work(self, report: Callable[..., object], data: bytes, check: Callable[[], None], reply: Call) -> None:
        result: object
        try:
            check()
            result = _packed_result(report, data)
        except Error as error:
            result = error
        self._node().settle_in_listener(reply, result)

    def peer_lost(self, node_id: int) -> None:
        """See PeerService."""
        self._fallback.peer_lost(node_id)

    # Asking

    def other_voters(self) -> list[int]:
        """The IDs of the voters, without this node."""
        return [one.node_id for one in self._node().members() if one.qrank and not one.is_self]

    def answering_voters(self) -> list[int]:
        """Those of `other_voters` that are connected and not silent."""
        active = {one.node_id for one in self._node().members() if one.state == "active" and not one.silent_s}
        return [one for one in self.other_voters() if one in active]

    def ask(
        self, node_ids: Iterable[int], name: str, arguments: tuple[object, ...], check: Callable[[], None]
    ) -> dict[int, Any]:
        """Ask nodes at the same time, and return the result or the Error of each. `check` can end the wait."""
        node = self._node()
        node.refuse_in_callback("activity_scope = cluster")
        silent = {one.node_id for one in node.members() if one.silent_s}
        results: dict[int, Any] = {one: ClusterError(f"node {one} is silent") for one in node_ids}
        calls = {one: self._send(one, name, arguments) for one in results if one not in silent}
        deadline = monotonic() + TIMEOUT_S
        for node_id, call in calls.items():
            if not wait_checking(
                call.wait, deadline + node.round_trips.allowance_ms(node_id) / 1000 - monotonic(), check
            ):
                results[node_id] = _timed_out(node_id)
            else:
                results[node_id] = codec.unpack_tuples(call.result) if isinstance(call.result, bytes) else call.result
        return results

    def forward_cancel_request(self, node_id: int, key: bytes) -> Call | None:
        """Send a client's key to a member, unless that has too many to answer. Only one thread may call this."""
        if all(one.node_id != node_id for one in self._node().members()):
            return None
        unanswered = self._cancel_requests[node_id] = [one for one in self._cancel_requests[node_id] if not one.done]
        if len(unanswered) >= MAX_CANCEL_REQUESTS:
            return None
        unanswered.append(self._send(node_id, "cancel request", (key,)))
        return unanswered[-1]

    def _send(self, node_id: int, name: str, arguments: tuple[object, ...]) -> Call:
        call: Call = self._node().send_to_peer(node_id, [_REQUEST, name, codec.pack(arguments)])
        return call


def _timed_out(node_id: int) -> ClusterError:
    return ClusterError(f"node {node_id} did not answer within {TIMEOUT_S:g} s")


def _packed_result(function: Callable[..., object], data: bytes) -> bytes:
    try:
        return codec.pack(function(*codec.unpack_tuples(data)))
    except (TypeError, ValueError, LookupError) as problem:
        log.exception("could not answer a request about sessions")
        raise ProtocolError(f"invalid request about sessions: {problem}") from problem
