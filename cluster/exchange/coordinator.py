"""Coordinates SCATTER and GATHER, which ship rows of DISTRIBUTED tables between nodes atomically.

It implements version-vector merge (R10) and atomic exchange (R11). :class:`ExchangeCoordinator` runs in the listener
thread and performs no I/O; it sends through an :class:`ExchangeHost`.

A scatter is a two-phase commit:

1. The origin requests each target's version vectors. A target that is up to date takes no further part.
2. The origin ships the changes that each target lacks. The target prepares: it checks each row against R10 and the
   constraints, and reserves its key.
3. When all targets have prepared, the origin proposes "commit" to the replicated log. The first verdict in the log
   decides on every node. Targets then apply or discard the rows and notify the origin.
4. After a failure before step 3, the origin never proposes a commit, so sending CANCEL is enough.

A prepared target that loses its origin proposes "abort". So does an origin whose own proposal times out. This is safe
even if the origin was only partitioned, because the first verdict decides. A node that lost its connection to an origin
also reports the affected operations to it (replies.py).

A gather has one target, the requesting node, which decides locally. It queries the sources in turn, each for the
changes that neither it nor earlier sources had, so no row is shipped twice. It drops rows that another source has
superseded, then prepares and applies the rest atomically. Conflicting rows from two sources abort the gather.

An eviction (evict.py) and a sweep of tombstones (sweep.py) ask other nodes what they have, and change only this node.

A durable target syncs prepared rows before it acknowledges them. After a crash it prepares them again and reads the
verdict from the log; without one, it acts as if it had lost the origin. The number of retained verdicts is bounded
(cluster/replica/agreements.py). A node that was down for longer gets "abort", and the next scatter ships the rows
again. An in-memory target loses its distributed rows in a crash. One log record commits a gather.

Sending, preparing and applying are tasks (tasks.py). A small exchange completes them at once. For a large one, frames,
verdicts and failures arrive between their steps. A task that applies a verdict is never cancelled.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import Any, ClassVar, Protocol

from exdbsql.cluster.exchange import frames, tasks
from exdbsql.cluster.exchange.evict import Evict, check_receivers
from exdbsql.cluster.exchange.gather import Gather
from exdbsql.cluster.exchange.operations import Done, Operation, count_unknown, prepare_complete
from exdbsql.cluster.exchange.peer_vectors import SURVEY, PeerVectors
from exdbsql.cluster.exchange.replies import Replies
from exdbsql.cluster.exchange.scatter import Scatter
from exdbsql.cluster.exchange.sweep import Sweep
from exdbsql.cluster.information import ExchangeReport
from exdbsql.cluster.state_machine import ExchangeStore, Vector
from exdbsql.cluster.threads.waits import cancelled
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.base.shipment import Condition, Phase, Progress
from exdbsql.schema.base.steps import BLOCKED, Steps
from exdbsql.schema.errors import (
    ClusterError,
    CommitOutcomeUnknownError,
    Error,
    InternalError,
    ProgrammingError,
    ProtocolError,
)

SWEEP_EVERY = 100
"""After so many calls of `settle_orphans` deleted rows are looked at."""

TIMEOUT_CHECKS = 600
"""After so many calls of `settle_orphans` an operation that was prepared here is asked about, and one of this node's own ends if nothing
was heard of it."""


MANY = 1000
"""Shipments that may be on their way to a node; who begins more of them speaks out of protocol."""


class ExchangeHost(Protocol):
    """The node services that an exchange coordinator uses."""

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        """Send over the bulk connection; False if the node is not connected."""
        ...

    def is_congested(self, node_id: int, operation: str) -> bool:
        """Whether so much waits on the operation's connection that a sender should pause."""
        ...

    def run_tasks(self) -> None:
        """Call ``tasks.work()`` of the coordinator from now on, until no task is left."""
        ...

    def connected(self) -> list[int]:
        """The other nodes that are connected now."""
        ...

    def members(self) -> frozenset[int]:
        """All members of the cluster, this node included; empty where there is none."""
        ...

    def neighbours(self) -> frozenset[int]:
        """The other members that this node keeps links with, connected or not."""
        ...

    def waits_for(self) -> str:
        """What this node waits for before it is a synchronised member, in words; "" where it is one."""
        ...

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        """Propose a verdict; `done` gets the one that counts (a bool), or the error by which none was written."""
        ...

    def finish(self, failure: Error) -> None:
        """Stop this node because it cannot apply the log."""
        ...


@dataclass(slots=True)
class Prepared:
    """An operation of another node that is prepared here and waits for its verdict.

    Attributes:
        origin: whose operation it is.
        unsaid: what the origin is to hear as soon as a crash cannot take it back any more; None when it has.
        age: calls of `settle_orphans` that it has seen.
    """

    origin: int
    unsaid: dict[str, int] | None = None
    age: int = 0


class ExchangeCoordinator:
    """Runs one node's side of all exchanges, as origin and as participant."""

    def __init__(self, node_id: int, incarnation: int, store: ExchangeStore, host: ExchangeHost) -> None:
        self.node_id = node_id
        self._name = f"{node_id}-{incarnation:x}"
        self._store = store
        self._host = host
        self.peers = PeerVectors(store, host)
        self.tasks = tasks.Tasks(host.run_tasks)
        self._serving: dict[str, int] = {}  # the origins of the operations for which a task sends or prepares rows
        self._watchers: dict[str, int] = {}  # the origins that want PROGRESS frames
        self._count = 0
        self._own: dict[str, Operation] = {}
        self._incoming: dict[tuple[int, str], frames.ShipmentReader] = {}
        self._told: dict[tuple[int, str], Mapping[str, Vector]] = {}  # the vectors that an operation is founded on here
        self._prepared: dict[str, Prepared] = {}
        self._turns = 0
        self._answers = Replies(host, TIMEOUT_CHECKS)
        self._orphans: set[str] = set()  # prepared here, origin lost, no verdict proposed yet; and what is in doubt
        self._in_doubt: set[str] = set()  # own ones, of which nobody knows whether the proposed commit is in the log

    def take_up(self) -> None:
        """Treat the operations prepared by an earlier incarnation as having lost their origin."""
        self._prepared.update((name, Prepared(origin)) for name, origin in self._store.kept().items())
        self._orphans.update(self._prepared)

    # ---- asked by the application ----

    def scatter(
        self,
        tables: Sequence[str] | None,
        nodes: Sequence[int] | None,
        done: Done,
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> None:
        """Begin to push; `done` gets the report or the error, once."""
        self._begin(Scatter, tables, nodes, done, keep, filters)

    def gather(
        self,
        tables: Sequence[str] | None,
        nodes: Sequence[int] | None,
        done: Done,
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> None:
        """Begin to pull; `done` gets the report or the error, once."""
        self._begin(Gather, tables, nodes, done, keep, filters)

    def evict(self, conditions: Mapping[str, Condition | None], nodes: Sequence[int], done: Done) -> None:
        """Begin to remove the matching rows that all `nodes` have; `done` gets the report or the error, once."""
        try:
            check_receivers(self.node_id, nodes)
            self._others(nodes, "nothing was evicted")
        except Error as error:
            done(error)
        else:
            self._begin(partial(Evict, conditions), list(conditions), nodes, done)

    def _begin(
        self,
        kind: Callable[..., Operation],
        tables: Sequence[str] | None,
        nodes: Sequence[int] | None,
        done: Done,
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> None:
        try:
            names = list(self._store.distributed_tables() if tables is None else dict.fromkeys(tables))
            others = self._others(nodes)
            vectors = self._store.vectors(names)
        except Error as error:
            done(error)
            return
        if kind is not Sweep and (not others or not names):
            done(ExchangeReport())
            return
        self._count += 1
        name = f"{self._name}-{self._count}"
        operation = kind(
            name, self.node_id, others, vectors, self._store, self._host, self.tasks, done, self._ended, keep, filters
        )
        self._own[name] = operation
        self._guarded(operation, operation.start)

    def _ended(self, operation: Operation, result: ExchangeReport | Exception) -> None:
        """An own operation has its result."""
        self._own.pop(operation.name, None)
        if isinstance(result, CommitOutcomeUnknownError):  # its targets wait, and see no reason to ask
            self._in_doubt.add(operation.name)
            self._orphans.add(operation.name)
        elif isinstance(result, ExchangeReport) and result.travelled:
            self.peers.partners.update(operation.nodes)
        operation.asker(result)

    def cancel(self, done: Done) -> None:
        """End the operation that was begun with this `done`, unless its verdict is on its way: that counts then, and
        comes soon.
        """
        for operation in [operation for operation in self._own.values() if operation.asker == done]:
            operation.fail(cancelled())

    def progress(self, done: Done) -> Progress | None:
        """The progress of the operation that was begun with this `done`. Any thread may call."""
        return next((one.progress() for one in list(self._own.values()) if one.asker == done), None)

    @property
    def is_applying(self) -> bool:
        """Whether a verdict is still being applied."""
        return None in self.tasks

    def sweep(self) -> None:
        """Forget the tombstones that no member needs, if there are any."""
        tables = [table for table in self._store.distributed_tables() if self._store.has_tombstones(table)]
        sweeping = any(isinstance(operation, Sweep) for operation in self._own.values())
        if tables and not sweeping and (members := self._host.members()):
            self._begin(Sweep, tables, sorted(members.intersection(self._host.connected())), lambda result: None)

    def _others(
        self, nodes: Sequence[int] | None, outcome: str = "nothing was shipped to or from any node"
    ) -> list[int]:
        connected = self._host.connected()
        if nodes is None:
            return connected
        others = [node for node in dict.fromkeys(nodes) if node != self.node_id]
        missing = [node for node in others if node not in connected]
        if missing:
            members = self._host.members()
            unknown = bool(members) and not members.issuperset(missing)
            raise ClusterError(
                f"node {_listed(missing)} cannot be reached, so {outcome}",
                hint=f"The members are {_listed(sorted(members))}."
                if unknown
                else "Name only connected nodes, or wait until all nodes are connected.",
                retryable=not unknown,
            )
        return others

    # ---- what happens ----

    def received(self, sender: int, frame: Frame) -> None:
        """Handle an EXCHANGE frame.

        Raises:
            ProtocolError: it is malformed.
        """
        if len(frame) < 3 or type(frame[1]) is not int:
            raise ProtocolError("an exchange frame is malformed")
        step, name, fields = frame[1], frames.text(frame[2]), frame[3:]
        if step in _TO_ORIGIN:
            if step == frames.VECTORS and fields:
                self.peers.learn(sender, frames.vectors_from_wire(fields[0]), *fields[2:3])
            self.peers.answered(sender, name)
            operation = self._own.get(name)
            if operation is not None and step == frames.LOST:
                if sender in operation.nodes:
                    self._guarded(operation, lambda: operation.lost(sender))
            elif operation is not None:
                operation.silent_for = 0
                self._guarded(operation, lambda: operation.received(sender, step, fields))
            return
        handler = self._TO_PARTICIPANT.get(step)
        if handler is None:
            raise ProtocolError(f"unknown step {step} of an exchange")
        try:
            handler(self, sender, name, fields)
        except Error:
            raise
        except Exception as error:  # rows that no table can have, and the like
            raise ProtocolError(f"invalid exchange frame: {error!r:.200}") from error

    def peer_lost(self, node_id: int) -> None:
        """Abort the operations that wait for a node whose connection was lost."""
        for operation in list(self._own.values()):
            if node_id in operation.nodes:
                self._guarded(operation, partial(operation.lost, node_id))
        begun = [key for key in self._incoming if key[0] == node_id]
        for key in begun:
            self._discard(*key)
        self._told = {key: vectors for key, vectors in self._told.items() if key[0] != node_id}
        served = [name for name, origin in self._serving.items() if origin == node_id]
        for name in served:
            self._abort(name)
        self._answers.doubt(node_id, [*(name for _, name in begun), *served])
        self._orphans.update(name for name, prepared in self._prepared.items() if prepared.origin == node_id)
        self.settle_orphans()

    def settle_orphans(self) -> None:
        """Propose "abort" for what was prepared here and lost its origin; called ten times a second.

        What has waited very long is asked for in the same way, for its verdict may have passed in a snapshot.
        """
        self._turns += 1
        self._answers.look()
        self._store.free_garbage()
        if self._turns % SWEEP_EVERY == 0:
            self.sweep()
        for name, prepared in list(self._prepared.items()):
            self._say_prepared(name, prepared)
            if name not in self.tasks:
                prepared.age += 1
                if prepared.age % TIMEOUT_CHECKS == 0:
                    self._orphans.add(name)
        self._report_progress()
        for operation in list(self._own.values()):
            operation.silent_for += 1
            if operation.silent_for >= TIMEOUT_CHECKS:
                self._guarded(operation, operation.give_up)
        for name in list(self._orphans):
            self._orphans.discard(name)
            self._host.propose_verdict(name, False, partial(self._orphan_settled, name))

    def _report_progress(self) -> None:
        """The reports also keep the origin from timing out."""
        for name, origin in list(self._watchers.items()):
            progress = self._store.progress(name)
            if progress is None:
                del self._watchers[name]
            elif name in self.tasks or name not in self._prepared:
                self._answers.send(origin, name, frames.progress_frame(name, progress))

    def _orphan_settled(self, name: str, result: object) -> None:
        if isinstance(result, bool):
            self.verdict(name, result)
        elif name in self._prepared or name in self._in_doubt:
            self._orphans.add(name)

    def verdict(self, name: str, commit: bool) -> None:
        """The first verdict for an operation was applied in the log."""
        prepared = self._prepared.pop(name, None)
        self._orphans.discard(name)
        self._in_doubt.discard(name)
        if prepared is not None:
            self.tasks.cancel(name)
            self._serving.pop(name, None)
            self.tasks.start(self._apply(name, prepared.origin, commit))
        operation = self._own.get(name)
        if operation is not None:
            self._guarded(operation, lambda: operation.verdict(commit))

    def _apply(self, name: str, origin: int, commit: bool) -> Steps[None]:
        try:
            yield from self._store.finish(name, commit)
        except Error as error:  # the others have the rows: this node gets them when it starts again
            self._host.finish(error)
        except Exception as error:
            self._host.finish(InternalError(f"cannot apply the rows of an exchange: {error!r:.200}"))
            raise
        else:
            self.peers.partners.add(origin)
            self._answers.send(origin, name, frames.frame(frames.FINISHED, name, commit))

    def _discard(self, origin: int, name: str) -> None:
        reader = self._incoming.pop((origin, name), None)
        if reader is not None:
            self.tasks.start(reader.discard())

    def _abort(self, name: str) -> None:
        """Drop another node's operation that cannot commit."""
        self.tasks.cancel(name)
        for operations in (self._serving, self._watchers, self._prepared):
            operations.pop(name, None)
        self._orphans.discard(name)
        self.tasks.start(self._store.finish(name, False))

    def close(self, *, leaves: bool = True) -> None:
        """End running operations without a result and drop prepared ones, at shutdown.

        Args:
            leaves: it leaves its cluster; else what its next incarnation will have prepared again stays as it is.
        """
        for operation in list(self._own.values()):
            operation.stop()
        self._own.clear()
        self.peers.close()
        for name in [*self._serving, *self._prepared.keys() - (() if leaves else self._store.kept().keys())]:
            self._abort(name)
        self._prepared.clear()
        self.tasks.close()

    def _guarded(self, operation: Operation, work: Callable[[], None]) -> None:
        with operation.guard():
            work()

    # ---- the other side of an operation ----

    def _give_vectors(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        if name.startswith(SURVEY):
            self.peers.send(sender, name)
            return
        tables = frames.tables_from_wire(fields[0])
        if list(fields[1:]) == [True]:
            self._serve(sender, name, self._send_inventories(sender, name, tables))
            return
        try:
            vectors = self._store.vectors(tables)
        except Error as error:
            self._tell_failure(sender, name, error)
            return
        self._told[sender, name] = vectors
        if len(self._told) > MANY:  # most come to nothing: their origin has no more than this node
            del self._told[next(iter(self._told))]
        self._answers.send(sender, name, frames.frame(frames.VECTORS, name, frames.vectors_to_wire(vectors)))

    def _send_inventories(self, origin: int, name: str, tables: Sequence[str]) -> Steps[None]:
        present = self._store.distributed_tables()
        inventories = yield from self._store.inventories([table for table in tables if table in present])
        self._answers.send(origin, name, frames.inventories_frame(name, inventories))

    def _confirm(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        self._serve(
            sender, name, self._send_receipts(sender, name, frames.tables_from_wire(fields[0]), bool(fields[1]))
        )

    def _send_receipts(self, origin: int, name: str, tables: Sequence[str], needs_disk: bool) -> Steps[None]:
        inventories = yield from self._store.inventories(tables)
        for operation in self._own.values():
            if isinstance(operation, Evict):
                operation.refuse_receipts(tables)
        self._store.sync_receipts(needs_disk)
        self._answers.send(origin, name, frames.inventories_frame(name, inventories))

    def _ship(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        wanted = frames.vectors_from_wire(fields[0])
        self._serve(sender, name, self._stream(sender, name, wanted, frames.filters_from_wire(fields[1:])))

    def _serve(self, origin: int, name: str, steps: Steps[None]) -> None:
        """Run a task for another node's operation. A failure aborts the operation and is reported to its origin."""

        def guarded() -> Steps[None]:
            try:
                yield from steps
            except Error as error:
                self._abort(name)
                self._tell_failure(origin, name, error)
            except Exception as error:
                self._abort(name)
                self._tell_failure(origin, name, ClusterError("the shipped rows are invalid"))
                raise ProtocolError(f"invalid exchange frame: {error!r:.200}") from error
            self._serving.pop(name, None)

        self._serving[name] = origin
        self.tasks.start(guarded(), name)

    def _stream(self, origin: int, name: str, wanted: Mapping[str, Vector], filters: Mapping[str, str]) -> Steps[None]:
        if (total := count_unknown(self._store, wanted, filters)) > tasks.TURN_ROWS:
            self._answers.send(origin, name, frames.progress_frame(name, Progress(Phase.TRANSFERRING, 0, total)))
        with closing(self._store.read_changes(wanted, filters)) as pieces:
            for piece in pieces:
                if piece is None:
                    yield BLOCKED
                    continue
                frame, cost = frames.shipment_frame(name, piece)
                if not self._answers.send(origin, name, frame):
                    return
                yield cost
                while piece.more and self._host.is_congested(origin, name):
                    yield BLOCKED
        self._answers.send(origin, name, frames.frame(frames.SHIPPED, name))

    def _take_shipment(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        operation = self._own.get(name)
        if operation is not None:
            operation.silent_for = 0
            self._guarded(operation, lambda: operation.received(sender, frames.SHIPMENT, fields))
        elif (sender, name) in self._told:
            # Else this is the rest of what was lost, or for a gather of this node that has ended: neither may be taken for a scatter.
            if len(self._incoming) >= MANY and (sender, name) not in self._incoming:
                raise ProtocolError("too many exchanges at once")
            try:
                self._incoming.setdefault((sender, name), frames.ShipmentReader(self._store.map_on_disk)).take(fields)
            except ProtocolError:
                raise
            except Error as error:  # the spool cannot be written
                self._cancelled(sender, name, ())
                self._tell_failure(sender, name, error)

    def _prepare(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        operation = self._own.get(name)
        if operation is not None:
            operation.silent_for = 0
            self._guarded(operation, lambda: operation.received(sender, frames.SHIPPED, fields))
            return
        reader, told = self._incoming.pop((sender, name), None), self._told.pop((sender, name), None)
        if reader is None or told is None:  # lost sight of the origin since, which may not know it
            self._tell_failure(sender, name, ClusterError("an earlier part of the shipment was lost", retryable=True))
            return
        self._watchers[name] = sender
        told = {table: told.get(table, {}) for table in reader.vectors}
        self._serve(sender, name, self._validate(sender, name, reader, told, fields))

    def _validate(
        self, origin: int, name: str, reader: frames.ShipmentReader, told: Mapping[str, Vector], fields: Sequence[Any]
    ) -> Steps[None]:
        keep = frames.keep_from_wire(fields)
        try:
            (taken,) = yield from prepare_complete(self._store, name, told, [(origin, reader.shipments())], keep)
        finally:
            self.tasks.start(reader.discard())
        prepared = self._prepared[name] = Prepared(origin, taken)
        yield from self._keep(name, prepared, taken)

    def _say_prepared(self, name: str, prepared: Prepared) -> None:
        """Try again to make an operation durable, if that was not possible."""
        if prepared.unsaid is not None and name not in self.tasks:
            self._serve(prepared.origin, name, self._keep(name, prepared, prepared.unsaid))

    def _keep(self, name: str, prepared: Prepared, taken: Mapping[str, int]) -> Steps[None]:
        if (yield from self._store.keep(name)):
            prepared.unsaid = None
            self._answers.send(prepared.origin, name, frames.frame(frames.PREPARED, name, frames.counts_to_wire(taken)))

    def _cancelled(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        self._discard(sender, name)
        self._told.pop((sender, name), None)
        prepared = self._prepared.get(name)
        if sender == (self._serving.get(name) if prepared is None else prepared.origin):
            self._abort(name)

    def _tell_failure(self, sender: int, name: str, error: Error) -> None:
        waits_for = isinstance(error, ProgrammingError) and self._host.waits_for()
        if waits_for:  # it lacks what the others have defined meanwhile
            error = ClusterError(f"the node is not ready: it waits for {waits_for}", retryable=True)
        self._answers.send(sender, name, frames.frame(frames.FAILED, name, frames.error_to_wire(error)))

    _TO_PARTICIPANT: ClassVar = {
        frames.ASK_VECTORS: _give_vectors,
        frames.CONFIRM: _confirm,
        frames.WANT: _ship,
        frames.SHIPMENT: _take_shipment,
        frames.SHIPPED: _prepare,
        frames.CANCEL: _cancelled,
    }


_TO_ORIGIN = frozenset({frames.VECTORS, frames.PREPARED, frames.FAILED, frames.FINISHED, frames.LOST, frames.PROGRESS})


def _listed(nodes: Iterable[int]) -> str:
    return ", ".join(map(str, nodes))
