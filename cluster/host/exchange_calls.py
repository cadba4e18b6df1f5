"""Thread-safe entry points for SCATTER, GATHER and EVICT. The protocol is in cluster/exchange/coordinator.py."""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from random import uniform
from threading import Event
from time import monotonic
from typing import Any, Final, cast

from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.exchange.peer_vectors import offered
from exdbsql.cluster.host.listener import Listener
from exdbsql.cluster.information import ExchangeNodes, ExchangeReport
from exdbsql.cluster.parameters import wrong
from exdbsql.cluster.state_machine import Vector
from exdbsql.cluster.threads.request_queue import Request
from exdbsql.cluster.threads.waits import Wait, cancelled, wait_checking
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import RELOAD, SIDES, Progress
from exdbsql.schema.errors import ClusterError, ConflictError, Error, OperationalError

SURVEY_S: Final = 5.0
"""The longest wait for the listener to run a survey of version vectors."""

DEFINED_S: Final = 1.0
"""For how long an exchange waits, in s, until the other active nodes know the tables that this one knows: a commit is on a quorum when
it returns, and a CREATE TABLE just before the exchange may not be everywhere."""

_HELD_ROWS_S: Final = 60.0
"""For how long a QUARANTINE statement is repeated."""


Start = Callable[[ExchangeCoordinator, Request], None]


def _checked(check: Callable[[], None], start: Start) -> Start:
    def checked(coordinator: ExchangeCoordinator, request: Request) -> None:
        try:
            check()
        except Error as error:
            request.settle(error)
        else:
            start(coordinator, request)

    return checked


class ExchangeCalls:
    """One node's exchange calls. `wait_everywhere` waits, with a timeout in seconds, until nodes have caught up."""

    def __init__(
        self, listener: Listener, wait_everywhere: Callable[[float, Sequence[int] | None, Callable[[], None]], None]
    ) -> None:
        self._listener = listener
        self._wait_everywhere = wait_everywhere
        self._running: dict[Wait, tuple[str, Callable[[], Progress | None]]] = {}

    def ship(
        self,
        command: str,
        tables: Sequence[str] | None = None,
        nodes: ExchangeNodes = None,
        timeout: float | None = None,
        keep: str | None = None,
        wait: Wait | None = None,
        filters: Mapping[str, str] | None = None,
        may_skip: bool = False,
    ) -> ExchangeReport:
        """Ship the changes that the receivers lack, all or nothing.

        Args:
            command: "scatter" pushes to the nodes, and "gather" pulls from them.
            tables, nodes: None means all tables, or all members.
            timeout: seconds to wait for the result.
            keep: "source" or "target": whose row stays where both sides changed it; None: refuse. Or `RELOAD`.
            wait: cancels this call, from another thread.
            filters: the stored text of a row filter, by table.
            may_skip: send nothing if the exchange is known to be idle (cluster/exchange/idle_runs.py).

        Raises:
            ConflictError, IntegrityError: a row cannot be taken; names table, key and node.
            ClusterError: a node cannot be reached.
            NoQuorumError: the verdict cannot be written.
        """
        if keep not in (None, *SIDES) and (command, keep) != ("gather", RELOAD):
            raise wrong("keep", f"{keep!r} is not a valid side", '"source" or "target"')
        if may_skip and self._listener.runtime.coordinator.is_idle(command, tables, nodes, keep, filters):
            return ExchangeReport()

        def start(coordinator: ExchangeCoordinator, request: Request) -> None:
            begin = coordinator.scatter if command == "scatter" else coordinator.gather
            begin(tables, nodes, request.settle, keep, filters)

        return self._run(f"{command}()", start, nodes, timeout, wait or Wait())

    def evict(
        self,
        conditions: Mapping[str, Callable[[Any], bool] | None],
        nodes: Sequence[int],
        check: Callable[[], None] = lambda: None,
        wait: Wait | None = None,
    ) -> ExchangeReport:
        """Remove the rows that meet their table's condition and that all `nodes` have received.

        `check` runs in the listener just before the start. It raises an Error if DDL has outdated the conditions.
        """

        start = _checked(check, lambda coordinator, request: coordinator.evict(conditions, nodes, request.settle))
        return self._run("evict()", start, nodes, None, wait or Wait())

    def resolve_quarantined(
        self,
        conditions: Mapping[str, Callable[[Any], bool] | None],
        senders: Sequence[int] | None,
        keep: str | None,
        forbidden: Collection[str],
        check: Callable[[], None],
        wait: Wait,
    ) -> ExchangeReport:
        """Retry, accept or discard the entries that meet their table's condition. `check` is that of `evict`.

        Schedules bring the same rows again and again, so the call is repeated while another exchange holds one of them.
        """

        def start(coordinator: ExchangeCoordinator, request: Request) -> None:
            coordinator.resolve_quarantined(conditions, senders, request.settle, keep, forbidden)

        end = monotonic() + _HELD_ROWS_S
        while True:
            try:
                return self._run("quarantine()", _checked(check, start), (), None, wait)
            except ConflictError as error:
                is_held = error.retryable and error.key is not None
                if not is_held or monotonic() > end:
                    raise
            wait_checking(Event().wait, uniform(0.05, 0.5), wait.check)

    def running(self) -> list[tuple[Wait, str, Progress]]:
        """The exchanges that this node has started and not finished, oldest first, each with its command."""
        calls = self._running.copy().items()
        return [(wait, command, progress) for wait, (command, read) in calls if (progress := read()) is not None]

    def incoming(self) -> list[tuple[int, Progress]]:
        """See `ExchangeCoordinator.incoming`."""
        return self._listener.runtime.coordinator.incoming()

    def voters(self) -> set[int]:
        """The ids of the members with a rank above 0."""
        return {one.node_id for one in self._listener.runtime.status.members if one.rank}

    def announced(self) -> dict[tuple[int, int], Vector]:
        """See `PeerVectors.announced`."""
        return self._listener.runtime.coordinator.peers.announced

    def unshipped(self, *, refresh: bool = False) -> dict[tuple[str, int], int]:
        """Count the changed rows that each other member lacks, by (table, node id).

        With `refresh`, the connected nodes are asked first, for up to a second. Otherwise the call uses the last known
        state without waiting, and the nodes are asked in the background.
        """
        runtime = self._listener.runtime
        peers = runtime.coordinator.peers
        if refresh and runtime.status.ready and not runtime.ready_loop.ended:
            with suppress(ClusterError):
                self._listener.call(
                    "SHOW UNSHIPPED", lambda request: peers.survey(runtime.connected(), request.settle), SURVEY_S
                )
        else:
            peers.is_wanted = True
        return peers.unshipped(sorted(runtime.neighbours()))

    def offered_to(self, node_id: int, table_id: int) -> Knowledge:
        """The changes that do not count as unshipped, by the last known state of a node."""
        return offered(self._listener.runtime.coordinator.peers.known.get((table_id, node_id), {}))

    def _run(
        self,
        call: str,
        start: Start,
        nodes: ExchangeNodes,
        timeout: float | None,
        wait: Wait,
    ) -> ExchangeReport:
        begun: list[Request] = []

        def progress() -> Progress | None:
            return self._listener.runtime.coordinator.progress(begun[0].settle) if begun else None

        def begin(request: Request) -> None:
            begun.append(request)
            _checked(wait.check, start)(self._listener.runtime.coordinator, request)

        def cancel(reason: Error, request: Request) -> None:
            if begun:
                self._listener.runtime.coordinator.cancel(begun[0].settle, reason)
            request.settle(None)

        def pass_on_cancellation() -> None:
            """The coordinator decides the result, because the commit may have begun."""
            try:
                wait.check()
            except OperationalError as reason:
                self._listener.put(Request(partial(cancel, reason)))

        try:
            self._running[wait] = call.removesuffix("()").upper(), progress
            with suppress(ClusterError):  # what keeps a node from it is said by the exchange
                awaited = None if isinstance(nodes, str) else nodes
                self._wait_everywhere(DEFINED_S if timeout is None else min(timeout, DEFINED_S), awaited, wait.check)
            result = self._listener.call(call, begin, timeout, check=pass_on_cancellation)
        except BaseException:
            # After an interrupt or a timeout, the exchange must not commit without its caller.
            self._listener.put(Request(partial(cancel, cancelled())))
            raise
        finally:
            self._running.pop(wait, None)
        if isinstance(result, Error):
            raise result
        return cast(ExchangeReport, result)
