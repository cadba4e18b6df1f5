"""What the origins of a scatter, gather, eviction and sweep share. coordinator.py describes the protocol."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import Any, Protocol

from exdbsql.cluster.exchange import frames, tasks
from exdbsql.cluster.exchange.idle_runs import Run
from exdbsql.cluster.information import ExchangeReport
from exdbsql.cluster.state_machine import DistributedTables, Vector
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.distribution.knowledge import Knowledge, site_filter
from exdbsql.schema.distribution.shipment import Phase, Progress, TableShipment
from exdbsql.schema.errors import ClusterError, Error, ProtocolError
from exdbsql.schema.threads.steps import BLOCKED, Steps

Done = Callable[[ExchangeReport | Exception], None]
"""Who waits for an operation; called once."""


class OperationHost(Protocol):
    """The node services that an operation uses; see ``host.ExchangeHost`` and ``confinement.Confinement``."""

    def send_bulk(self, node_id: int, frame: Frame) -> bool: ...

    def is_congested(self, node_id: int, operation: str) -> bool: ...

    def read_changes(
        self, node_id: int, name: str, wanted: Mapping[str, Vector], filters: Mapping[str, str]
    ) -> Generator[TableShipment | None]: ...

    def reader(self, source: int) -> frames.ShipmentReader: ...

    def connected(self) -> list[int]: ...

    def members(self) -> frozenset[int]: ...

    def neighbours(self) -> frozenset[int]: ...

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None: ...


class Operation(ABC):
    """One operation at its origin.

    Attributes:
        name: names it on every node, for ever.
        nodes: the other nodes that take part.
        asker: who waits for it.
        ended: the result was told.
        absence_hint: the hint of an error about a node that is lost or silent.
        run: how a scatter or gather began, if it has one peer and may become idle.
        silent_for: how many looks ago something was heard of it.
    """

    def __init__(
        self,
        name: str,
        node_id: int,
        nodes: Sequence[int],
        vectors: Mapping[str, Vector],
        store: DistributedTables,
        host: OperationHost,
        runner: tasks.Tasks,
        asker: Done,
        on_end: Callable[[Operation, ExchangeReport | Exception], None],
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> None:
        """`on_end` gets the result, once, and tells the asker."""
        self.name = name
        self.node_id = node_id
        self.nodes = list(nodes)
        self.asker = asker
        self.ended = False
        self.absence_hint: str | None = None
        self.run: Run | None = None
        self.silent_for = 0
        self._vectors = vectors
        self._store = store
        self._host = host
        self._tasks = runner
        self._on_end = on_end
        self._keep = keep
        self._filters = filters or {}
        self._report = ExchangeReport()

    @abstractmethod
    def start(self) -> None:
        """Send the first frames."""

    @abstractmethod
    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        """A frame of a node that takes part. Raises ProtocolError, or the error that ends the operation."""

    def progress(self) -> Progress:
        """How far the operation is. Any thread may call."""
        return Progress(Phase.TRANSFERRING)

    def idle_result(self) -> object:
        """After a success with one peer, the result for idle_runs.py, or None if a repetition may ship rows."""
        return None

    @contextmanager
    def guard(self) -> Iterator[None]:
        """End the operation if the block fails. A peer's invalid data is also raised as ProtocolError."""
        try:
            yield
        except ProtocolError:
            self.fail(ClusterError("a node violated the exchange protocol, so nothing was shipped"))
            raise
        except Error as error:
            self.fail(error)
        except Exception as error:
            self.fail(ClusterError("a node shipped invalid rows, so no rows were applied"))
            raise ProtocolError(f"invalid exchange frame: {error!r:.200}") from error

    def _run(self, steps: Steps[None], *, is_cancellable: bool = True) -> None:
        def guarded() -> Steps[None]:
            with self.guard(), closing(steps):
                for cost in steps:
                    if cost != BLOCKED:
                        self.silent_for = 0
                    yield cost

        self._tasks.start(guarded(), self.name if is_cancellable else None)

    def lost(self, node_id: int) -> None:
        """Handle the loss of a participant."""
        self.fail(
            ClusterError(
                f"the connection to node {node_id} was lost while rows were shipped, so no node applied them",
                hint=self.absence_hint,
                retryable=True,
            )
        )

    def cancel(self, reason: Error) -> None:
        """Handle a client's request to stop, which may come repeatedly."""
        self.fail(reason)

    def give_up(self) -> None:
        """Time out the operation, although no connection is known to be lost."""
        nodes = ", ".join(map(str, self.nodes))
        message = f"not all nodes answered ({nodes}), so no rows were applied"
        self.fail(ClusterError(message, hint=self.absence_hint, retryable=True))

    def stop(self) -> None:
        """End the operation because the node is stopping."""
        self.finish(
            ClusterError(
                "this node stopped or left its cluster while rows were shipped, so no node applied them",
                retryable=True,
            )
        )

    def verdict(self, commit: bool) -> None:
        """The log's verdict on this operation, where it asks for one."""
        del commit  # an operation without a verdict has nothing to do

    @abstractmethod
    def fail(self, error: Error) -> None:
        """End with an error, unless the commit has begun. The nodes are told that no commit will come."""

    def finish(self, result: ExchangeReport | Exception) -> None:
        """Tell the result, once."""
        if not self.ended:
            self.ended = True
            self._tasks.cancel(self.name)
            self._on_end(self, result)

    def _count_travelled(self, shipment: TableShipment, source: int, target: int) -> None:
        if rows := frames.rows_in(shipment):
            way = shipment.table, source, target
            self._report.travelled[way] = self._report.travelled.get(way, 0) + rows

    def _send(self, node_id: int, step: int, *rest: object) -> None:
        if not self._host.send_bulk(node_id, frames.frame(step, self.name, *rest)):
            message = f"node {node_id} cannot be reached, so nothing was shipped to or from any node"
            raise ClusterError(message, hint=self.absence_hint)


def count_unknown(
    store: DistributedTables, node_id: int, known: Mapping[str, Vector], filters: Mapping[str, str]
) -> int:
    """The number of rows and tombstones that a shipment to a node with these vectors has to read."""
    if store.is_confined(node_id):
        filters = {table: site_filter(filters.get(table)) for table in known}
    return sum(store.count_unknown_to(table, vector, filters.get(table)) for table, vector in known.items())


def prepare_complete(
    store: DistributedTables,
    operation: str,
    told: Mapping[str, Vector],
    shipped: Sequence[tuple[int, Iterable[TableShipment]]],
    keep: str | None,
) -> Steps[list[dict[str, int]]]:
    """Prepare shipments that build on the vectors `told`. After an error, the caller aborts the operation.

    Raises:
        ClusterError: this node has lost rows since, which makes the shipments incomplete. That happens if it was away
            while a table was altered, and its rows could not be converted.
    """
    _check_complete(store, told)
    taken = yield from store.prepare(operation, shipped, keep)
    _check_complete(store, told)
    return taken


def _check_complete(store: DistributedTables, told: Mapping[str, Vector]) -> None:
    for table, vector in store.vectors(list(told)).items():
        if _is_behind(vector, told[table]):
            raise ClusterError(
                f"table {table} was altered while rows were shipped, so no node applied them", retryable=True
            )


def _is_behind(vector: Vector, other: Vector) -> bool:
    """Whether `other` covers a change that `vector` does not."""
    vector, other = Knowledge.of(vector).bound, Knowledge.of(other).bound
    return vector != other and any(counter > vector.get(origin, 0) for origin, counter in other.items())
