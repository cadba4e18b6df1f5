"""State machines for the origin of a scatter, gather or tombstone sweep. coordinator.py describes the protocol."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from itertools import repeat
from typing import Any, Protocol

from exdbsql.cluster.exchange import frames, tasks
from exdbsql.cluster.information import ExchangeReport
from exdbsql.cluster.state_machine import ExchangeStore, Vector
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.base.dot_set import DotSet
from exdbsql.schema.base.knowledge import Knowledge
from exdbsql.schema.base.shipment import Phase, Progress, ScratchMap, TableShipment
from exdbsql.schema.base.steps import BLOCKED, Steps
from exdbsql.schema.errors import ClusterError, CommitOutcomeUnknownError, Error, ProtocolError

Done = Callable[[ExchangeReport | Exception], None]
"""Who waits for an operation; called once."""


class OperationHost(Protocol):
    """The node services that an operation uses; see ``coordinator.ExchangeHost``."""

    def send_bulk(self, node_id: int, frame: Frame) -> bool: ...

    def is_congested(self, node_id: int, operation: str) -> bool: ...

    def connected(self) -> list[int]: ...

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None: ...


class Operation(ABC):
    """One scatter or gather at its origin.

    Attributes:
        name: names it on every node, for ever.
        nodes: the other nodes that take part.
        asker: who waits for it.
        ended: the result was told.
        silent_for: how many looks ago something was heard of it.
    """

    def __init__(
        self,
        name: str,
        node_id: int,
        nodes: Sequence[int],
        vectors: Mapping[str, Vector],
        store: ExchangeStore,
        host: OperationHost,
        runner: tasks.Tasks,
        asker: Done,
        on_end: "Callable[[Operation, ExchangeReport | Exception], None]",
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> None:
        """`on_end` gets the result, once, and tells the asker."""
        self.name = name
        self.node_id = node_id
        self.nodes = list(nodes)
        self.asker = asker
        self.ended = False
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
            ClusterError(f"node {node_id} was lost while rows were shipped, so no node applied them", retryable=True)
        )

    def give_up(self) -> None:
        """Time out the operation, although no connection is known to be lost."""
        nodes = ", ".join(map(str, self.nodes))
        self.fail(ClusterError(f"not all nodes answered ({nodes}), so no rows were applied", retryable=True))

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
        """End with an error; the nodes are told that no commit will come."""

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
            raise ClusterError(f"node {node_id} cannot be reached, so nothing was shipped to or from any node")


class Scatter(Operation):
    """Push to several targets; the verdict is the log's."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._waiting: dict[int, dict[str, Vector]] = {}  # targets whose stream has not begun, with their vectors
        self._streams = 0
        self._progress: dict[int, Progress] = {}
        self._asked = set(self.nodes)  # vectors not told yet
        self._unprepared: set[int] = set()
        self._targets: set[int] = set()  # what was shipped to, and has not told that it finished
        self._deciding = False
        self._committed = False

    def start(self) -> None:
        for node in self.nodes:
            self._send(node, frames.ASK_VECTORS, list(self._vectors))

    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        if step == frames.VECTORS and sender in self._asked and fields:
            self._asked.discard(sender)
            self._ship(sender, frames.vectors_from_wire(fields[0]))
        elif step == frames.PREPARED and sender in self._unprepared and fields:
            self._unprepared.discard(sender)
            self._progress[sender] = Progress(Phase.APPLYING, 0, self._progress[sender].total)
            for table, count in frames.counts_from_wire(fields[0]).items():
                if count:
                    self._report.taken[table, self.node_id, sender] = count
        elif step == frames.PROGRESS and sender in self._progress:
            reported = frames.progress_from_wire(fields)
            self._progress[sender] = reported._replace(total=reported.total or self._progress[sender].total)
        elif step == frames.FAILED and not self._deciding and sender in self.nodes and fields:
            raise frames.error_from_wire(fields[0], sender)
        elif step == frames.FINISHED and self._deciding:
            self._targets.discard(sender)
        elif step == frames.FINISHED and sender in self._targets and fields == [False]:  # it had waited too long
            self.verdict(False)
        else:
            raise ProtocolError(f"unexpected exchange step {step}")
        self._go_on()

    def progress(self) -> Progress:
        """The progress of the slowest target."""
        return min((self._progress[target] for target in list(self._targets)), default=super().progress())

    def _ship(self, target: int, known: Mapping[str, Vector]) -> None:
        """Begin to send. A large shipment waits for all vectors, so that targets which lack the same can share it."""
        own = self._store.vectors(list(self._vectors))
        self._waiting[target] = {table: known.get(table, {}) for table in own}
        if self._asked and sum(changes_behind(known.get(table, {}), own[table]) for table in own) > tasks.TURN_ROWS:
            return
        lacks = {
            node: {table: _common(vectors[table], own[table]) for table in own}
            for node, vectors in self._waiting.items()
        }
        while self._waiting and not self.ended:
            wanted = lacks[next(iter(self._waiting))]
            group = [node for node in self._waiting if lacks[node] == wanted]
            for node in group:
                del self._waiting[node]
            self._streams += 1
            self._run(self._stream(group, wanted))

    def _stream(self, group: list[int], known: Mapping[str, Vector]) -> Steps[None]:
        sent, total = 0, count_unknown(self._store, known, self._filters)
        with closing(self._store.read_changes(known, self._filters)) as pieces:
            for piece in pieces:
                if piece is None:
                    yield BLOCKED
                elif piece.changes or _adds_knowledge(piece, known[piece.table]):
                    frame, cost = frames.shipment_frame(self.name, piece)
                    sent += frames.rows_in(piece)
                    for target in group:
                        self._progress[target] = Progress(Phase.TRANSFERRING, sent, max(sent, total))
                        self._targets.add(target)
                        self._count_travelled(piece, self.node_id, target)
                        self._send(target, frames.SHIPMENT, *frame[3:])
                    yield cost
                    while piece.more and any(self._host.is_congested(target, self.name) for target in group):
                        yield BLOCKED
        for target in group:
            if target in self._targets:
                self._unprepared.add(target)
                self._send(target, frames.SHIPPED, self._keep)
        self._streams -= 1
        self._go_on()

    def _go_on(self) -> None:
        if self._asked or self._waiting or self._streams or self._unprepared or self.ended:
            return
        if self._deciding:
            if self._committed and not self._targets:
                self.finish(self._report)
        elif not self._targets:
            self.finish(self._report)
        else:
            self._deciding = True
            self._host.propose_verdict(self.name, True, self._decided)

    def _decided(self, result: object) -> None:
        if isinstance(result, bool):
            self.verdict(result)
        elif isinstance(result, CommitOutcomeUnknownError):  # the targets learn the verdict from the log
            self.finish(result)
        elif isinstance(result, Error):  # surely not in the log, and never will be
            self._deciding = False
            self.fail(result)

    def verdict(self, commit: bool) -> None:
        if not commit:
            self._cancel()  # for targets that prepare only after the verdict
            self.finish(
                ClusterError(
                    "no rows were applied: a node lost its connection to this node and aborted the operation",
                    retryable=True,
                )
            )
        else:
            self._committed = True
            self._go_on()

    def give_up(self) -> None:
        if not self._deciding:
            super().give_up()
        elif self._committed:  # the targets learn the verdict from the log
            self.finish(self._report)

    def stop(self) -> None:
        if self._committed:  # likewise
            self.finish(self._report)
        elif self._deciding:
            self.finish(
                ClusterError(
                    "this node stopped or left its cluster before it learned whether the shipped rows were applied",
                    hint="Repeat the operation when the node is back. It ships only the missing rows.",
                    retryable=True,
                )
            )
        super().stop()

    def lost(self, node_id: int) -> None:
        if not self._deciding:
            super().lost(node_id)
            return
        self._targets.discard(node_id)  # it learns the verdict from the log
        self._go_on()

    def fail(self, error: Error) -> None:
        if self.ended or self._deciding:
            return
        self._cancel()
        self.finish(error)

    def _cancel(self) -> None:
        for target in self._targets:
            self._host.send_bulk(target, frames.frame(frames.CANCEL, self.name))


class Gather(Operation):
    """Pull from several sources, one after the other; the verdict is this node's own."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._left = list(self.nodes)
        self._reader = frames.ShipmentReader(self._store.map_on_disk)
        self._shipped: list[tuple[int, frames.ShipmentReader]] = []
        self._announced = 0  # the rows that the current source will send, if they are many
        self._prepared = self._committed = False

    def start(self) -> None:
        self._ask_next()

    def _ask_next(self) -> None:
        """Ask the next source for what neither this node nor the earlier sources cover."""
        covered = {table: Knowledge.of(vector) for table, vector in self._vectors.items()}
        for _, reader in self._shipped:
            for table, theirs in reader.vectors.items():
                covered[table] |= theirs.passed_on(self._filters.get(table))
        self._reader, self._announced = frames.ShipmentReader(self._store.map_on_disk), 0
        self._send(self._left[0], frames.WANT, frames.vectors_to_wire(covered), *frames.filters_to_wire(self._filters))

    def progress(self) -> Progress:
        if self._left:
            return Progress(Phase.TRANSFERRING, self._reader.count, self._announced)
        found = self._store.progress(self.name) or Progress(Phase.APPLYING if self._committed else Phase.MERGING)
        return found._replace(total=found.total or sum(reader.count for _, reader in self._shipped))

    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        if not self._left or sender != self._left[0]:
            raise ProtocolError(f"unexpected exchange step {step}")
        if step == frames.SHIPMENT:
            self._reader.take(fields)
        elif step == frames.PROGRESS:
            self._announced = frames.progress_from_wire(fields).total
        elif step == frames.FAILED and fields:
            raise frames.error_from_wire(fields[0], sender)
        elif step == frames.SHIPPED:
            self._take(sender)
        else:
            raise ProtocolError(f"unexpected exchange step {step}")

    def _take(self, source: int) -> None:
        if not self._reader.vectors.keys() <= self._vectors.keys():
            raise ProtocolError("a node shipped a table that was not asked for")
        self._shipped.append((source, self._reader))
        self._left.pop(0)
        if self._left:
            self._ask_next()
        else:
            self._run(self._prepare())

    def _prepare(self) -> Steps[None]:
        """Prepare the rows of all sources as one operation, so that they become visible together."""
        later = yield from self._later_changes()
        shipped = [(source, self._pieces(place, later)) for place, (source, _) in enumerate(self._shipped)]
        self._prepared = True
        taken = yield from prepare_complete(self._store, self.name, self._vectors, shipped, self._keep)
        for (source, _), counts in zip(shipped, taken, strict=True):
            self._report.taken.update({(table, source, self.node_id): n for table, n in counts.items() if n})
        self._committed = True
        self._run(self._commit(), is_cancellable=False)

    def _later_changes(self) -> Steps[dict[tuple[int, str], ScratchMap]]:
        """By place of the source and table, the keys of each shipment that may supersede rows of an earlier one."""
        found: dict[tuple[int, str], ScratchMap] = {}
        for place, (_, reader) in enumerate(self._shipped):
            for table, vector in reader.vectors.items():
                new = vector.held - Knowledge.of(self._vectors[table]).under(self._filters.get(table))
                bounds = (earlier.vectors.get(table, Knowledge()).bound for _, earlier in self._shipped[:place])
                if any(new & DotSet.up_to(bound) for bound in bounds):
                    on_disk = self._store.map_on_disk(table, reader.cost)
                    found[place, table] = {} if on_disk is None else on_disk
                    for changes in reader.peek(table):
                        found[place, table].update(zip(changes.keys, repeat(None)))
                        yield len(changes)
        return found

    def _pieces(self, place: int, later: Mapping[tuple[int, str], ScratchMap]) -> Iterator[TableShipment]:
        """One source's pieces, without the rows that a later source has seen and changed since.

        The later source was not asked for what the earlier ones cover, so the other direction does not occur.
        """
        source, reader = self._shipped[place]
        for piece in reader.shipments():
            self._count_travelled(piece, source, self.node_id)
            changes = piece.changes
            for (other, table), keys in later.items():
                if other > place and table == piece.table and keys:
                    seen = self._shipped[other][1].vectors[table].held
                    changes = [one for one in changes if one[0] not in keys or (one[2], one[3]) not in seen]
            yield replace(piece, changes=changes)

    def _commit(self) -> Steps[None]:
        try:
            yield from self._store.finish(self.name, True)
        finally:
            self._prepared = self._committed = False
        self.finish(self._report)

    def lost(self, node_id: int) -> None:
        if self._left:
            super().lost(node_id)

    def give_up(self) -> None:
        if self._left:
            super().give_up()

    def stop(self) -> None:
        if not self._committed:
            self._discard()
            super().stop()

    def fail(self, error: Error) -> None:
        if not (self.ended or self._committed):
            self._discard()
            self.finish(error)

    def _discard(self) -> None:
        self._tasks.cancel(self.name)
        for reader in (self._reader, *dict(self._shipped).values()):
            self._tasks.start(reader.discard())
        if self._prepared:
            self._prepared = False
            self._tasks.start(self._store.finish(self.name, False))
        elif self._left and self._announced:
            self._host.send_bulk(self._left[0], frames.frame(frames.CANCEL, self.name))


class Sweep(Operation):
    """Ask all members for their vectors, and forget here the deleted rows that everybody knows to be deleted."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._asked = set(self.nodes)
        self._told: dict[str, list[Vector]] = {table: [] for table in self._vectors}

    def start(self) -> None:
        for node in self.nodes:
            self._send(node, frames.ASK_VECTORS, list(self._vectors))
        self._go_on()

    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        if step == frames.FAILED:
            self.finish(self._report)  # a table that is being made or dropped: another time
            return
        if step != frames.VECTORS or sender not in self._asked or not fields:
            raise ProtocolError(f"unexpected exchange step {step}")
        self._asked.discard(sender)
        told = frames.vectors_from_wire(fields[0])
        for table in self._told:
            self._told[table].append(told.get(table, {}))
        self._go_on()

    def _go_on(self) -> None:
        if not self._asked:
            self._run(self._forget())

    def _forget(self) -> Steps[None]:
        for table, vectors in self._told.items():
            yield from self._store.forget_tombstones(table, vectors)
        self.finish(self._report)

    def fail(self, error: Error) -> None:
        self.finish(error)


def _common(vector: Vector, own: Vector) -> Vector:
    """What `vector` knows of the changes that `own` covers."""
    known = Knowledge.of(vector)
    if known.is_partial:
        return known
    return {origin: min(counter, known.bound.get(origin, 0)) for origin, counter in Knowledge.of(own).bound.items()}


def _adds_knowledge(piece: TableShipment, known: Vector) -> bool:
    return not Knowledge.of(piece.vector).held <= Knowledge.of(known).under(piece.row_filter)


def count_unknown(store: ExchangeStore, known: Mapping[str, Vector], filters: Mapping[str, str]) -> int:
    """The number of rows and tombstones that a shipment to a node with these vectors has to read."""
    return sum(store.count_unknown_to(table, vector, filters.get(table)) for table, vector in known.items())


def prepare_complete(
    store: ExchangeStore,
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


def _check_complete(store: ExchangeStore, told: Mapping[str, Vector]) -> None:
    for table, vector in store.vectors(list(told)).items():
        if changes_behind(vector, told[table]):
            raise ClusterError(
                f"table {table} was altered while rows were shipped, so no node applied them", retryable=True
            )


def changes_behind(vector: Vector, other: Vector) -> int:
    """How many changes `other` covers that `vector` does not: at least as many as there are rows to ship."""
    vector, other = Knowledge.of(vector).bound, Knowledge.of(other).bound
    return sum(max(0, counter - vector.get(origin, 0)) for origin, counter in other.items())
