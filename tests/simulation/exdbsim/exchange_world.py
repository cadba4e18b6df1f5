"""Scatter and gather in a simulated world: real exchange coordinators over real engines, a network of connections, and everybody may die.

Frames of an exchange travel as over TCP (``exchange_connections.py``). A node may die between any two of them, begin anew without its rows, or
be away until its rows cannot follow their table any more. What must hold:

1. An operation ends the same way on every node where it was prepared (R11), and as its origin was told.
2. At the end nothing is set aside any more, and no exchange coordinator waits for anything.
3. No change is lost or doubled: rows of the table `own` are each changed by one incarnation of one node only, and at the end every
   node has what the best informed node had.
4. Rows of the table `shared`, which everybody changes, converge once somebody says which to keep.
5. Both tables are altered meanwhile: rows are of the form that their table has, with the values of added columns, and an operation that is
   taken is taken whole, also where a table was altered between its preparation and its verdict.
6. A dot names one change, and a version vector has no gap (``dot_ledger.py``).
7. No operation waits for a frame that was lost: one that has to give up because it hears nothing any more was not told of the loss.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar
from unittest.mock import patch

from exdbsim.checks import Violation
from exdbsim.dot_ledger import DotLedger
from exdbsim.exchange_connections import Connections
from exdbsim.exchange_faults import ExchangeFaults
from exdbsim.exchange_machine import TABLES, ExchangeMachine
from exdbsim.exchange_store import CheckedStore, Finished
from exdbsim.node import SimNode
from exdbsim.world import TIMING, World
from exdbsql.cluster.core.phases import ENDED, LEFT, NORMAL
from exdbsql.cluster.core.ready import Event, PhaseChanged, QuorumChanged, VerdictReached
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.host.proposals import Proposals
from exdbsql.cluster.information import CONNECTED, ExchangeNodes, ExchangeReport
from exdbsql.cluster.transport.wire import Frame
from exdbsql.engine.mvcc.dots import memory_dots
from exdbsql.schema.errors import (
    ClusterError,
    ClusterStoppedError,
    CommitOutcomeUnknownError,
    Error,
    NoQuorumError,
    ProtocolError,
)

DEADLY = 0.02
"""How likely a node dies at a frame of an exchange."""
CoordinatorFactory = Callable[[int, int, Any, Any], ExchangeCoordinator]
"""Makes a node's exchange coordinator: id, incarnation, store, line."""


class SimLine:
    """A exchange coordinator's way to the other nodes."""

    def __init__(self, world: ExchangeWorld, node: SimNode) -> None:
        self._world = world
        self._node = node
        self.proposals = Proposals(node.replica)

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        return self._world.connections.send(self._node, node_id, frame)

    def is_congested(self, node_id: int, operation: str) -> bool:
        return self._world.is_congested()

    def run_tasks(self) -> None:
        self._world.run_tasks(self._node)

    def connected(self) -> list[int]:
        return sorted(o for one, o in self._world.linked if one == self._node.id and o in self._world.coordinators)

    def neighbours(self) -> frozenset[int]:
        return self.members() - {self._node.id}

    def members(self) -> frozenset[int]:
        return self._node.replica.core.configuration.ids()

    def waits_for(self) -> str:
        return self._node.replica.status().waiting_for

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        replica = self._node.replica
        if not replica.has_quorum():
            done(NoQuorumError(replica.quorum_report().text))
        else:
            self.proposals.ask(lambda: replica.submit_verdict(operation, commit), done)

    def finish(self, failure: Error) -> None:
        raise failure


class ExchangeWorld(World):
    """A world whose nodes have DISTRIBUTED tables."""

    timing: ClassVar = {**TIMING, "compact_entries": 5}
    has_disks = False
    large_above = 1000
    more_schema = ""

    def __init__(
        self, seed: int, coordinator: CoordinatorFactory | None = None, trace: bool = False, gentle: bool | None = None
    ) -> None:
        ranks = [1] * (2 + seed % 3)
        super().__init__(seed, trace=trace, gentle=gentle, machine=ExchangeMachine, ranks=ranks, disks=self.has_disks)
        self.mischief = ExchangeFaults(self)
        self.make_desk = coordinator or ExchangeCoordinator
        self.coordinators: dict[int, ExchangeCoordinator] = {}
        self.lines: dict[int, SimLine] = {}
        self.verdicts: dict[tuple[int, str], bool] = {}
        """(Cluster, operation) -> how it ended. A node that was forced to go on has a log, and verdicts, of its own."""
        self.told: dict[tuple[int, str], bool] = {}
        self.ended = {True: 0, False: 0}
        self.connections = Connections(self)
        self.ledger = DotLedger(self.say)

    # ---- nodes ----

    def equip(self, node: SimNode) -> None:
        machine = node.machine
        assert isinstance(machine, ExchangeMachine)
        self.begin_life(node, machine)
        self._watch_restore(node, machine)

        def finished(operation: str, commit: bool) -> None:
            if node.id in self.coordinators:
                self.finished(node.replica.core.cluster, operation, commit)

        line = self.lines[node.id] = SimLine(self, node)
        store = self.make_store(node, machine, finished)
        self.coordinators[node.id] = self.make_desk(node.id, node.incarnation, store, line)

    def begin_life(self, node: SimNode, machine: ExchangeMachine) -> None:
        """The replica is there, and nobody else has seen the engine."""
        machine.engine.enter_cluster(node.id, node.incarnation % 2**32)
        self.ledger.watch(node.id, machine.engine)

    def make_store(self, node: SimNode, machine: ExchangeMachine, finished: Finished) -> CheckedStore:
        """What the node's exchange coordinator works on."""
        return CheckedStore(node.id, machine.engine, self.ledger, finished)

    def _watch_restore(self, node: SimNode, machine: ExchangeMachine) -> None:
        """Tell of rows that do not outlive another node's definitions (``engine/ddl/node_local_rows.py``)."""
        restore = machine.restore

        def watched(chunks: Iterator[bytes]) -> None:
            engine = machine.engine
            before = {name: (engine.tables[name].distributed, engine.tables[name].count()) for name in TABLES}
            restore(chunks)
            for name, (former, count) in before.items():
                if engine.tables[name].distributed is not former:
                    anew = self.ledger.origin(engine.origin)
                    self.say(f"{node.id} gives up {count} rows of {name}; its changes are {anew} from now on")
            self.ledger.check(node.id, engine)

        machine.restore = watched  # type: ignore[method-assign]

    def crash(self, node: SimNode) -> None:
        self.coordinators.pop(node.id, None)
        super().crash(node)

    def retire(self, node: SimNode) -> None:
        """It has left, or stopped: it drops what is prepared, like one that dies, and closes its connections."""
        coordinator = self.coordinators.pop(node.id, None)
        if coordinator is not None:
            self.lines[node.id].proposals.give_up_all("the node stopped", ClusterStoppedError)
            coordinator.close(leaves=node.replica.core.phase == LEFT)
        for other in self.nodes:
            self.connections.part(node.id, other.id)
            self.connections.lost_sight(other.id, node.id)

    def tick(self, node: SimNode, incarnation: int) -> None:
        super().tick(node, incarnation)
        if node.id in self.coordinators and node.incarnation == incarnation and self.rng.random() < 0.5:
            self.coordinators[node.id].settle_orphans()
            self.turn(node)

    def heard(self, node: SimNode, event: Event) -> None:
        if isinstance(event, VerdictReached) and node.id in self.coordinators:
            self.coordinators[node.id].verdict(event.operation, event.commit)
        elif isinstance(event, PhaseChanged) and event.phase in ENDED:
            self.retire(node)
        elif isinstance(event, QuorumChanged) and not event.has_quorum:
            self.at(300, partial(self._give_up, node, node.incarnation))

    def _give_up(self, node: SimNode, incarnation: int) -> None:
        if node.up and node.incarnation == incarnation and not node.replica.has_quorum():
            self.lines[node.id].proposals.give_up_all("no quorum", NoQuorumError)
            self.turn(node)

    def outcome(self, node: SimNode, number: int, result: object) -> None:
        super().outcome(node, number, result)
        if node.up:
            self.lines[node.id].proposals.settle([(number, result)])

    # ---- connections ----

    def is_congested(self) -> bool:
        return False

    def run_tasks(self, node: SimNode) -> None:
        raise Violation(f"node {node.id} needs several turns for a small exchange")

    def frame_arrives(self, peer: SimNode, node: SimNode, frame: Frame) -> None:
        """A frame of an exchange gets to a node; one of the two may die before or after."""
        dies = self.rng.choice((node, peer)) if self.faults and self.rng.random() < DEADLY else None
        before = self.rng.random() < 0.5
        if dies is not None and before:
            self._die(dies)
        if node.id in self.coordinators:
            try:
                self.coordinators[node.id].received(peer.id, frame)
            except ProtocolError as error:  # what a exchange coordinator makes of any exception
                raise error.__cause__ if isinstance(error.__cause__, Violation) else error from None
            self.turn(node)
        if dies is not None and not before:
            self._die(dies)

    def _die(self, node: SimNode) -> None:
        if node.up and (not self.gentle or self.mischief.may_fall(node)):
            self.crash(node)
            self.at(self.rng.choice((5, 100, 700)), lambda: self.start(node))

    def relink(self, a: SimNode, b: SimNode) -> None:
        ends = (a.id, b.id), (b.id, a.id)
        before = {end: self.linked.get(end) for end in ends}
        super().relink(a, b)
        for end in ends:
            if before[end] and self.linked.get(end) != before[end]:
                self.connections.part(*end)
                self.connections.lost_sight(*end)

    # ---- clients ----

    def client(self) -> None:
        if not self.faults:
            return
        node = self.rng.choice(self.nodes)
        if node.id in self.coordinators and node.replica.core.phase == NORMAL:
            kind = self.rng.random()
            if kind < 0.5:
                node.machine.change(self.rng)  # type: ignore[attr-defined]
            elif kind < 0.9:
                self.exchange(node, self.rng.choice(("scatter", "gather")), self.rng.choice((None, "source", "target")))
            self.turn(node)
        if self.rng.random() < 0.3:
            super().client()
        else:
            self.at(self.rng.randrange(5, 40), self.client)

    def exchange(
        self,
        node: SimNode,
        kind: str,
        keep: str | None,
        done: Callable[[], None] = lambda: None,
        only: list[int] | None = None,
    ) -> None:
        """Begin a scatter or a gather with these nodes, or with all connected ones or some."""
        coordinator = self.coordinators[node.id]
        others = self.lines[node.id].connected()
        if not others:
            done()
            return
        some: ExchangeNodes = CONNECTED if only is None else only
        if self.faults and only is None:
            some = self.rng.sample(others, self.rng.randrange(1, len(others) + 1))
        name = coordinator._name_of(coordinator._count + 1, list(coordinator._store.distributed_tables()))
        cluster = node.replica.core.cluster

        def ended(result: ExchangeReport | Exception) -> None:
            self.say(f"{node.id} · {name} {kind} ended: {result!r}")
            if isinstance(result, ClusterError) and "answered, so" in result.message:
                raise Violation(f"{name} waited for what was lost")
            if not isinstance(result, CommitOutcomeUnknownError):
                self._is_told(cluster, name, isinstance(result, ExchangeReport))
            done()

        (coordinator.scatter if kind == "scatter" else coordinator.gather)(None, some, ended, keep)

    # ---- what must hold ----

    def finished(self, cluster: int, name: str, commit: bool) -> None:
        """Check 1, at a node where it was prepared."""
        self.ended[commit] += 1
        if self.verdicts.setdefault((cluster, name), commit) is not commit:
            raise Violation(f"{name} was taken on one node and dropped on another")
        if self.told.get((cluster, name), commit) is not commit:
            raise Violation(f"{name} was told {not commit}, and ended as {commit}")

    def _is_told(self, cluster: int, name: str, success: bool) -> None:
        """Check 1, at the origin."""
        self.told[cluster, name] = success
        if self.verdicts.get((cluster, name), success) is not success:
            raise Violation(f"{name} is told {success}, and ended as {not success}")

    def run(self) -> None:
        """Everything is small, so that much happens: shipments of several frames, logs of dots that are compacted, sweeps."""
        with (
            patch("exdbsql.engine.distributed.pieces.PIECE_ROWS", 2),
            patch("exdbsql.engine.distributed.prepared_exchange.exceeds_one_step", self.large_above.__lt__),
            patch.object(ExchangeMachine, "schema", ExchangeMachine.schema + self.more_schema),
            patch.multiple(memory_dots, BLOCK_BITS=2, COMPACT_AT={2}),
            patch("exdbsql.cluster.exchange.coordinator.SWEEP_EVERY", 6),
        ):
            super().run()

    def compare(self, forced: bool) -> None:
        super().compare(forced)
        alive = [n for n in self.alive() if n.id in self.coordinators]
        if forced or len(alive) < 2:
            return
        if not self.run_until(self.now + 10_000, lambda: not any(self._busy(n) for n in alive)):
            raise Violation(f"still set aside: {[self._busy(n) for n in alive]}")
        expected = self._best_informed(alive)
        for turn in range(3):
            for node in alive:
                self._wait_for(node, "scatter", "source")
            if len({tuple(n.machine.content()) for n in alive}) == 1:  # type: ignore[attr-defined]
                break
            if turn == 2:
                raise Violation(f"no convergence: {[n.machine.content() for n in alive]}")  # type: ignore[attr-defined]
        for node in alive:
            there = node.machine.own_rows()  # type: ignore[attr-defined]
            if there != expected:
                raise Violation(f"node {node.id}: lost or doubled {sorted(set(there.items()) ^ set(expected.items()))}")

    def _busy(self, node: SimNode) -> list[object]:
        coordinator, store = self.coordinators[node.id], node.machine.engine.exchange  # type: ignore[attr-defined]
        return [*coordinator._own, *coordinator._participant._prepared, *store._pending]

    def _wait_for(self, node: SimNode, kind: str, keep: str) -> None:
        over: list[bool] = []
        self.exchange(node, kind, keep, lambda: over.append(True))
        self.turn(node)
        if not over and not self.run_until(self.now + 5000, lambda: bool(over)):
            raise Violation(f"a {kind} at rest did not end")

    def _best_informed(self, alive: Sequence[SimNode]) -> dict[str, tuple[Any, ...]]:
        """For each incarnation, the rows as the node has them that has heard most of it."""
        expected: dict[str, tuple[Any, ...]] = {}
        lives = {o for n in alive for o in n.machine.engine.tables["own"].distributed.vector}  # type: ignore[attr-defined]
        heard = {
            life: max(alive, key=lambda n: n.machine.engine.tables["own"].distributed.vector.get(life, 0))  # type: ignore[attr-defined]
            for life in lives
        }
        for life, node in heard.items():
            for key, row in node.machine.own_rows().items():  # type: ignore[attr-defined]
                if int(key.split("-")[0]) == life:
                    expected[key] = row
        return expected
