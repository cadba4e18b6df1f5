"""Requests from one node to another, outside the log.

A request is ``[PEER_CALL, number, arguments]``. The reply uses a bulk connection, and is ``[PEER_REPLY, number, lane,
result, error message or None]``.
"""

import itertools
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.cluster.transport.frames import PEER_CALL, PEER_REPLY
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.errors import ClusterError, Error, ProtocolError

_LANE: Final = "call"

Send = Callable[[int, Frame], bool]


class PeerService(Protocol):
    """Answers the requests of other nodes in the listener thread."""

    def answer(self, node_id: int, arguments: list[Any]) -> Any:
        """Return the result without waiting, or raise an Error. A returned Call gets either later, in the listener."""

    def peer_lost(self, node_id: int) -> None:
        """Release what is held for a node."""


class PeerCalls:
    """The pending requests of one incarnation. Only the listener thread uses it.

    Attributes:
        handlers: the requests that the node itself answers, by their first argument. A handler gets the others.
        service: answers all other requests.
    """

    def __init__(self, send_control: Send, send_bulk: Send) -> None:
        self.handlers: dict[str, Callable[[list[Any]], None]] = {}
        self.service: PeerService | None = None
        self._send_control = send_control
        self._send_bulk = send_bulk
        self._numbers = itertools.count()
        self._pending: dict[int, dict[int, Callable[[object], None]]] = {}

    def call(self, node_id: int, arguments: list[Any], settle: Callable[[object], None]) -> None:
        """Send a request. `settle` receives the result or a ClusterError."""
        number = next(self._numbers)
        self._pending.setdefault(node_id, {})[number] = settle
        if not self._send_control(node_id, [PEER_CALL, number, arguments]):
            self.peer_lost(node_id)

    def received(self, node_id: int, frame: Frame) -> None:
        """Handle a request or a reply. Raises ProtocolError if it is malformed."""
        pending = self._pending.setdefault(node_id, {})
        match frame:
            case [kind, int(number), [str(name), *arguments]] if kind == PEER_CALL and name in self.handlers:
                self.handlers[name](arguments)
                self._reply(node_id, number, None)
            case [kind, int(number), [*arguments]] if kind == PEER_CALL and self.service is not None:
                try:
                    answer = self.service.answer(node_id, arguments)
                except Error as error:
                    answer = error
                if isinstance(answer, Call):
                    answer.watcher = partial(self._reply_later, node_id, number, answer, pending)
                else:
                    self._reply(node_id, number, answer)
            case [kind, int(number), _, result, problem] if kind == PEER_REPLY:
                if (settle := pending.pop(number, None)) is not None:
                    settle(result if problem is None else ClusterError(f"node {node_id}: {problem}"))
            case _:
                raise ProtocolError("invalid request or reply from a peer")

    def _reply(self, node_id: int, number: int, answer: object) -> None:
        outcome = [None, answer.message] if isinstance(answer, Error) else [answer, None]
        self._send_bulk(node_id, [PEER_REPLY, number, _LANE, *outcome])

    def _reply_later(self, node_id: int, number: int, call: Call, pending: object) -> None:
        """Reply unless the connection has ended. A restarted node uses the number for another request."""
        call.watcher = None
        if self._pending.get(node_id) is pending:
            self._reply(node_id, number, call.result)

    def peer_lost(self, node_id: int) -> None:
        """Fail the requests to a node whose connection has ended."""
        for settle in self._pending.pop(node_id, {}).values():
            settle(ClusterError(f"node {node_id} is not reachable"))
        if self.service is not None:
            self.service.peer_lost(node_id)

    def close(self) -> None:
        """Fail all requests."""
        for node_id in list(self._pending):
            self.peer_lost(node_id)
