"""Coordinates SCATTER and GATHER, which ship rows of DISTRIBUTED tables between nodes atomically.

It implements version-vector merge (R10) and atomic exchange (R11). :class:`ExchangeCoordinator` runs in the listener
thread and performs no I/O; it sends through an :class:`ExchangeHost`. participant.py serves the operations of other nodes.

A scatter is a two-phase commit:

1. The origin requests each target's version vectors. A target that is up to date takes no further part.
2. The origin ships the changes that each target lacks. The target prepares: it checks each row against R10 and the
   constraints, and reserves its key.
3. When all targets have prepared, the origin proposes "commit" to the replicated log. The first verdict in the log
   decides on every node. Targets then apply or discard the rows and notify the origin.
4. After a failure before step 3, the origin never proposes a commit, so sending CANCEL is enough.

A client that cancels during step 3 gets the verdict, but no longer waits for the targets.

A prepared target that loses its origin proposes "abort". So does an origin whose own proposal times out. This is safe
even if the origin was only partitioned, because the first verdict decides. A node that lost its connection to an origin
also reports the affected operations to it (replies.py).

A gather has one target, the requesting node, which decides locally. It queries the sources in turn, each for the
changes that neither it nor earlier sources had, so no row is shipped twice. It drops rows that another source has
superseded, then prepares and applies the rest atomically. Conflicting rows from two sources abort the gather.

An operation fails with its connection. When it is repeated, the transport sends only the bytes that have not arrived
(cluster/transport/resumption.py).

An eviction (evict.py) and a sweep of tombstones (sweep.py) ask other nodes what they have, and change only this node.

A durable target syncs prepared rows before it acknowledges them. After a crash it prepares them again and reads the
verdict from the log; without one, it acts as if it had lost the origin. The number of retained verdicts is bounded
(cluster/replica/agreements.py). A node that was down for longer gets "abort", and the next scatter ships the rows
again. An in-memory target loses its distributed rows in a crash. One log record commits a gather.

Sending, preparing and applying are tasks (tasks.py). A small exchange completes them at once. For a large one, frames,
verdicts and failures arrive between their steps. A task that applies a verdict is never cancelled.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from functools import partial
from hashlib import blake2b
from zlib import crc32

from exdbsql.cluster.exchange import frames, tasks
from exdbsql.cluster.exchange.confinement import Confinement
from exdbsql.cluster.exchange.evict import Evict, check_receivers
from exdbsql.cluster.exchange.gather import Gather, GatherQuarantined
from exdbsql.cluster.exchange.host import ExchangeHost
from exdbsql.cluster.exchange.idle_runs import IdleHost, IdleRuns
from exdbsql.cluster.exchange.operations import Done, Operation
from exdbsql.cluster.exchange.participant import TIMEOUT_CHECKS, Participant
from exdbsql.cluster.exchange.peer_vectors import PeerVectors
from exdbsql.cluster.exchange.scatter import Scatter
from exdbsql.cluster.exchange.sweep import Sweep
from exdbsql.cluster.information import CONNECTED, ExchangeNodes, ExchangeReport
from exdbsql.cluster.state_machine import DistributedTables
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.distribution.shipment import Condition, Progress
from exdbsql.schema.errors import (
    ClusterError,
    CommitOutcomeUnknownError,
    Error,
    ProtocolError,
)

SWEEP_EVERY = 100
"""The number of calls of `settle_orphans` between two sweeps."""

SWEPT_NODES = 25
"""The interval grows with each so many connected nodes, because a sweep compares the vectors of all pairs."""

_SKIP_OFFLINE = 'Wait until all members are connected. To skip the others, write CONNECTED, or nodes="connected".'


class ExchangeCoordinator:
    """Runs one node's side of all exchanges, as origin and as participant."""

    def __init__(
        self,
        node_id: int,
        incarnation: int,
        store: DistributedTables,
        host: ExchangeHost,
        idle_host: IdleHost | None = None,
    ) -> None:
        self.node_id = node_id
        self._secret = incarnation
        self._store = store
        self._host = Confinement(node_id, store, host)
        self.peers = PeerVectors(store, self._host)
        self._idle_runs = IdleRuns(self._host, idle_host)
        self.tasks = tasks.Tasks(host.run_tasks)
        self._count = 0
        self._own: dict[str, Operation] = {}
        self._turns = self._next_sweep = 0
        self._orphans: set[str] = set()  # prepared here, origin lost, no verdict proposed yet; and what is in doubt
        self._in_doubt: set[str] = set()  # own ones, of which nobody knows whether the proposed commit is in the log
        self._participant = Participant(store, self._host, self.tasks, self.peers, self._own, self._orphans)

    def take_up(self) -> None:
        """Treat the operations prepared by an earlier incarnation as having lost their origin."""
        self._participant.take_up()

    # ---- asked by the application ----

    def scatter(
        self,
        tables: Sequence[str] | None,
        nodes: ExchangeNodes,
        done: Done,
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> None:
        """Begin to push; `done` gets the report or the error, once."""
        self._begin(Scatter, tables, nodes, done, keep, filters)

    def gather(
        self,
        tables: Sequence[str] | None,
        nodes: ExchangeNodes,
        done: Done,
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> None:
        """Begin to pull; `done` gets the report or the error, once."""
        self._begin(Gather, tables, nodes, done, keep, filters)

    def is_idle(
        self,
        command: str,
        tables: Sequence[str] | None,
        nodes: ExchangeNodes,
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
    ) -> bool:
        """Whether a schedule may skip a "scatter" or "gather". Any thread may call. Raises as ``vectors`` does."""
        vectors = self._store.vectors(list(self._store.distributed_tables() if tables is None else tables))
        request = _request(Scatter if command == "scatter" else Gather, vectors, keep, filters)
        named = () if nodes is None or isinstance(nodes, str) else nodes
        return bool(named) and all(self._idle_runs.result(node, request, vectors) for node in named)

    def evict(self, conditions: Mapping[str, Condition | None], nodes: Sequence[int], done: Done) -> None:
        """Begin to remove the matching rows that all `nodes` have; `done` gets the report or the error, once."""
        try:
            check_receivers(self.node_id, nodes)
            self._others(nodes, "nothing was evicted")
        except Error as error:
            done(error)
        else:
            self._begin(partial(Evict, conditions), list(conditions), nodes, done)

    def resolve_quarantined(
        self,
        conditions: Mapping[str, Condition | None],
        senders: Sequence[int] | None,
        done: Done,
        keep: str | None,
        forbidden: Collection[str] = (),
    ) -> None:
        """Begin to retry or discard changes, as ``DistributedTables.prepare_quarantined`` describes."""
        kind = partial(GatherQuarantined, conditions, senders, forbidden)
        self._begin(kind, list(conditions), (), done, keep, runs_alone=True)

    def _begin(
        self,
        kind: Callable[..., Operation],
        tables: Sequence[str] | None,
        nodes: ExchangeNodes,
        done: Done,
        keep: str | None = None,
        filters: Mapping[str, str] | None = None,
        runs_alone: bool = False,
    ) -> None:
        try:
            names = list(self._store.distributed_tables() if tables is None else dict.fromkeys(tables))
            others = self._others(nodes)
            vectors = self._store.vectors(names)
        except Error as error:
            done(error)
            return
        if not (runs_alone or (others and names)):
            done(ExchangeReport())
            return
        self._count += 1
        name = self._name_of(self._count, names)
        operation = kind(
            name, self.node_id, others, vectors, self._store, self._host, self.tasks, done, self._ended, keep, filters
        )
        self._own[name] = operation
        if nodes is None:
            operation.absence_hint = _SKIP_OFFLINE
        if kind in (Scatter, Gather) and len(others) == 1:
            operation.run = self._idle_runs.begin(name, others[0], _request(kind, names, keep, filters), vectors)
        self._guarded(operation, operation.start)

    def _name_of(self, number: int, tables: Sequence[str]) -> str:
        """A confined site can abort any operation whose name it knows, so it must not be able to guess one.

        The part after the dot selects the connection, and is the same for each attempt.
        """
        secret = blake2b(b"%d %d" % (self._secret, number), digest_size=12).hexdigest()
        return f"{self.node_id}-{secret}.{crc32(repr(tables).encode()) % 256:02x}"

    def _ended(self, operation: Operation, result: ExchangeReport | Exception) -> None:
        """An own operation has its result."""
        self._own.pop(operation.name, None)
        if isinstance(result, CommitOutcomeUnknownError):  # its targets wait, and see no reason to ask
            self._in_doubt.add(operation.name)
            self._orphans.add(operation.name)
        elif isinstance(result, ExchangeReport) and result.travelled:
            self.peers.partners.update(operation.nodes)
        elif isinstance(result, ExchangeReport) and operation.run is not None:
            self._idle_runs.keep(operation.run, operation.idle_result())
        operation.asker(result)

    def cancel(self, done: Done, reason: Error) -> None:
        """Cancel the operation that was begun with this `done`."""
        for operation in [operation for operation in self._own.values() if operation.asker == done]:
            operation.cancel(reason)

    def progress(self, done: Done) -> Progress | None:
        """The progress of the operation that was begun with this `done`. Any thread may call."""
        return next((one.progress() for one in list(self._own.values()) if one.asker == done), None)

    def incoming(self) -> list[tuple[int, Progress]]:
        """The origin and the progress of each scatter that this node receives. Any thread may call."""
        return list(self._participant.progress().values())

    def operations(self) -> dict[str, tuple[Operation | None, Progress]]:
        """By name, this node's operations and the incoming scatters, which have no object here, with their progress."""
        incoming = {name: (None, progress) for name, (_, progress) in self._participant.progress().items()}
        return {**incoming, **{name: (one, one.progress()) for name, one in self._own.items()}}

    @property
    def is_applying(self) -> bool:
        """Whether a verdict is still being applied."""
        return None in self.tasks

    def sweep(self) -> None:
        """Forget the tombstones that no member needs, if there are any."""
        tables = [table for table in self._store.distributed_tables() if self._store.has_tombstones(table)]
        sweeping = any(isinstance(operation, Sweep) for operation in self._own.values())
        if tables and not sweeping and (members := self._host.members()):
            nodes = sorted(members.intersection(self._host.connected()))
            self._begin(partial(Sweep, self._idle_runs), tables, nodes, lambda _: None, runs_alone=True)

    def _others(self, nodes: ExchangeNodes, outcome: str = "nothing was shipped to or from any node") -> list[int]:
        connected: list[int] = self._host.connected()
        if nodes == CONNECTED:
            return connected
        members = self._host.members()
        if nodes is None and not members:
            raise ClusterError(f"this node has not joined its cluster, so {outcome}", retryable=True)
        named = sorted(self._host.neighbours()) if nodes is None else nodes
        others = [node for node in dict.fromkeys(named) if node != self.node_id]
        if missing := [node for node in others if node not in connected]:
            unknown = bool(members) and not members.issuperset(missing)
            if unknown:
                hint = f"The members are {_listed(sorted(members))}."
            elif nodes is None:
                hint = _SKIP_OFFLINE
            else:
                hint = "Name only connected nodes, or wait until all nodes are connected."
            subject = f"node{'s' * (len(missing) > 1)} {_listed(missing)}"
            raise ClusterError(f"{subject} cannot be reached, so {outcome}", hint=hint, retryable=not unknown)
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
        if self._store.is_confined(sender):
            if not self._host.admits(sender, step, name, name in self._own and sender in self._own[name].nodes):
                return
            self._host.check_size(frame)
            self._host.note(sender, frame)
        if step == frames.WATCH:
            self._idle_runs.watch(sender)
        elif step == frames.CHANGED:
            self._idle_runs.changed(sender)
        elif step in frames.TO_ORIGIN:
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
        else:
            self._participant.received(sender, step, name, fields)

    def peer_lost(self, node_id: int) -> None:
        """Abort the operations that wait for a node whose connection was lost."""
        for operation in list(self._own.values()):
            if node_id in operation.nodes:
                self._guarded(operation, partial(operation.lost, node_id))
        self._participant.origin_lost(node_id)
        self._idle_runs.peer_lost(node_id)
        self.settle_orphans()

    def settle_orphans(self) -> None:
        """Propose "abort" for what was prepared here and lost its origin; called ten times a second.

        What has waited very long is asked for in the same way, for its verdict may have passed in a snapshot.
        """
        self._turns += 1
        self._store.record_abandoned_dots()
        if self._turns % SWEEP_EVERY == 0 and self._turns >= self._next_sweep:
            self._next_sweep = self._turns + len(self._host.connected()) // SWEPT_NODES * SWEEP_EVERY
            self.sweep()
        self._participant.tick()
        self._idle_runs.tick()
        for site, name in self._host.tick():
            if (operation := self._own.get(name)) is None:
                self._participant.expire(site, name)
            else:
                self._guarded(operation, partial(operation.lost, site))
        for operation in list(self._own.values()):
            operation.silent_for += 1
            if operation.silent_for >= TIMEOUT_CHECKS:
                self._guarded(operation, operation.give_up)
        for name in list(self._orphans):
            self._orphans.discard(name)
            self._host.propose_verdict(name, False, partial(self._orphan_settled, name))

    def _orphan_settled(self, name: str, result: object) -> None:
        if isinstance(result, bool):
            self.verdict(name, result)
        elif self._participant.is_prepared(name) or name in self._in_doubt:
            self._orphans.add(name)

    def verdict(self, name: str, commit: bool) -> None:
        """The first verdict for an operation was applied in the log."""
        self._orphans.discard(name)
        self._in_doubt.discard(name)
        self._participant.verdict(name, commit)
        operation = self._own.get(name)
        if operation is not None:
            self._guarded(operation, lambda: operation.verdict(commit))

    def close(self, *, leaves: bool = True) -> None:
        """End running operations without a result and drop prepared ones, at shutdown.

        Args:
            leaves: it leaves its cluster; else what its next incarnation will have prepared again stays as it is.
        """
        for operation in list(self._own.values()):
            operation.stop()
        self._own.clear()
        self.peers.close()
        self._participant.close(leaves=leaves)
        self.tasks.close()

    def _guarded(self, operation: Operation, work: Callable[[], None]) -> None:
        with operation.guard():
            work()


def _request(kind: object, tables: Iterable[str], keep: str | None, filters: Mapping[str, str] | None) -> Hashable:
    return kind, frozenset(tables), keep, frozenset((filters or {}).items())


def _listed(nodes: Iterable[int]) -> str:
    return ", ".join(map(str, nodes))
