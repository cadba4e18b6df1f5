"""Scatter and gather between durable nodes: each has a real storage in a folder of its own, and comes back with what that has.

Nodes die between any two frames, as in every exchange world, and also just before they wait for their disk. What must hold besides what
``exchange_world.py`` says: `folder_disk.py`, and

1. A commit that has changed replicated tables and own ones has both parts or none, whatever its node went through in between.
2. Dots are used once over all lives of a node; what is done again when it starts is no other change (`ReplayLedger`).
3. Nobody has a conflict over rows that only one incarnation of one node has changed.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from exdbsim.checks import Violation
from exdbsim.dot_ledger import DotLedger, Place
from exdbsim.durable_machine import DurableMachine
from exdbsim.exchange_faults import ExchangeFaults
from exdbsim.exchange_machine import ExchangeMachine
from exdbsim.exchange_store import CheckedStore, Finished
from exdbsim.exchange_world import CoordinatorFactory, ExchangeWorld
from exdbsim.folder_disk import FolderDisk
from exdbsim.node import SimNode
from exdbsql.cluster.core.phases import ENDED
from exdbsql.engine.database import Database
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE
from exdbsql.engine.durability import checkpoints
from exdbsql.engine.log.wal import log as engine_log
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.shipment import TableShipment
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.threads.steps import Steps

IN_MEMORY = Path("/dev/shm")
SMALL_LOG = 6000
"""Bytes after which a checkpoint is due."""
DIES_BEFORE_SYNC = 0.02


class Died(BaseException):
    """A node has died in the middle of what it did."""

    def __init__(self, node: SimNode) -> None:
        self.node = node


class ReplayLedger(DotLedger):
    """Knows of nodes that do again what their disks hold.

    A commit whose verdict comes with the log gets new dots then. Where the former incarnation had written what it made of it, that follows, and has
    the dots of that incarnation: the new ones are used up, and name nothing.
    """

    def __init__(self, say: Callable[[str], None]) -> None:
        super().__init__(say)
        self._starting: dict[int, dict[Place, Dot]] = {}

    def starts(self, node: int, engine: Database) -> None:
        """From now on it does again what was written."""
        self._starting[node] = {}
        self.watch(node, engine)

    def has_started(self, node: int, engine: Database, others: Sequence[Database]) -> None:
        """It is where its former incarnation was. No change has got another dot that somebody else knows."""
        for (table, key), dot in self._starting.pop(node).items():
            change = self._changes[table, dot]
            for former in self._of_row[table, key]:
                if former == dot or self._changes[table, former] != change:
                    continue
                if any(other.tables_by_id[table].distributed.get(key) == former for other in others):  # type: ignore[union-attr]
                    raise Violation(
                        f"node {node} gives {self.dot(dot)} to a change that others know as {self.dot(former)}: "
                        f"{key!r} became {change.row}"
                    )
        self.check(node, engine)

    def names_a_change(self, table: int, dot: Dot) -> bool:
        """Whether somebody made it and it stands for something."""
        return (table, dot) in self._changes

    def _changed(
        self, node: int, engine: Database, store: StoredTable, key: Key, former: Dot | None, *, made_here: bool
    ) -> None:
        made, place = self._starting.get(node), (store.definition.id, key)
        if made is not None and not made_here and place in made:
            dot = made.pop(place)
            del self._changes[place[0], dot]
            self._of_row[place].remove(dot)
        super()._changed(node, engine, store, key, former, made_here=made_here)
        if made is not None and made_here:
            made[place] = store.distributed.storage.by_key[key]

    def _check(self, node: int, store: StoredTable, keys: Any) -> None:
        if node not in self._starting:
            super()._check(node, store, keys)


class DurableStore(CheckedStore):
    """Remembers over the lives of a node what was shipped to it, and what it has promised."""

    def __init__(
        self,
        node_id: int,
        engine: Database,
        ledger: DotLedger,
        finished: Finished,
        sync: Callable[[], None],
        disk: FolderDisk,
        incoming: dict[str, Any],
    ) -> None:
        super().__init__(node_id, engine, ledger, finished, sync)
        self._disk = disk
        self._incoming = incoming
        for operation, pending in engine.exchange._pending.items():
            self._open[operation] = [
                (one.store.distributed, one.store.definition.id, key)
                for one in pending.incoming.values()
                for key, row in one.writes.items()
                if row is not None
            ]

    def prepare(
        self, operation: str, shipped: Sequence[tuple[int, Sequence[TableShipment]]], keep: str | None
    ) -> Steps[list[dict[str, int]]]:
        """Check 3."""
        try:
            result = yield from super().prepare(operation, shipped, keep)
        except ConflictError as error:
            if error.table == "own" and not error.retryable and error.key:
                raise Violation(f"one change has two dots: {error.message}") from error
            raise
        for one in self._exchange._pending[operation].incoming.values():
            settled = [key for key in one.writes if SETTLED_HERE in one.dots_of([key])]
            if one.store.name == "own" and settled:
                raise Violation(f"one change has two dots, of {settled} on node {self._node}")
        return result

    def keep(self, operation: str) -> Steps[bool]:
        is_kept = yield from super().keep(operation)
        if is_kept:
            self._disk.promised.add(operation)
        return is_kept

    def _checked_finish(self, operation: str, commit: bool) -> Steps[None]:
        self._disk.promised.discard(operation)
        yield from super()._checked_finish(operation, commit)


class DurableFaults(ExchangeFaults):
    """Of nodes with disks that do not always have what the node holds."""

    def may_fall(self, node: SimNode) -> bool:
        if node.disk.is_replaced:  # type: ignore[attr-defined]
            return self.may_forget(node)
        return super().may_fall(node)

    def happen(self) -> None:
        """Not so often that no node is a member for long enough to commit."""
        if self.world.rng.random() < 0.5:
            super().happen()
        elif self.world.faults:
            self.world.at(self.world.rng.randrange(50, 500), self.happen)


class DurableExchanges(ExchangeWorld):
    """See the module."""

    has_disks = True

    def __init__(
        self, seed: int, coordinator: CoordinatorFactory | None = None, trace: bool = False, gentle: bool | None = None
    ) -> None:
        super().__init__(seed, coordinator, trace, gentle)
        self.mischief = DurableFaults(self)
        self.ledger = self._replays = ReplayLedger(self.say)
        self._schema = Dictionary().with_all(parse_ddl(DurableMachine.schema + self.more_schema))
        self._incoming: dict[int, dict[str, Any]] = {}
        self._folder = Path()

    def run(self) -> None:
        """In folders that are gone afterwards."""
        place = IN_MEMORY if IN_MEMORY.is_dir() else None
        with (
            tempfile.TemporaryDirectory(prefix="exdbsim-", dir=place) as folder,
            patch.object(checkpoints, "SMALL_LOG", SMALL_LOG),
            patch.object(engine_log, "disabled", True),
        ):
            self._folder = Path(folder)
            try:
                super().run()
            finally:
                for node in self.nodes:
                    if isinstance(node.disk, FolderDisk):
                        node.disk.let_go()

    # ---- lives ----

    def start(self, node: SimNode) -> None:
        if not isinstance(node.disk, FolderDisk):
            node.disk = FolderDisk(self._folder / f"node-{node.id}", node.id, self._schema)  # type: ignore[assignment]
            node._make_machine = partial(self._make_machine, node)
        super().start(node)

    def _make_machine(self, node: SimNode, node_id: int) -> DurableMachine:
        machine = DurableMachine(node_id, node.disk.open(), node.disk.number)  # type: ignore[attr-defined]
        machine.engine.enter_cluster(node_id, node.incarnation % 2**32)
        self._replays.starts(node_id, machine.engine)
        return machine

    def begin_life(self, node: SimNode, machine: ExchangeMachine) -> None:
        assert isinstance(machine, DurableMachine)
        machine.attach(node.replica, self._folder)
        machine.about_to_sync = partial(self._may_die, node)
        others = [n.machine.engine for n in self.nodes if n.up and n is not node]  # type: ignore[attr-defined]
        self._replays.has_started(node.id, machine.engine, others)
        node.disk.check(machine.engine, self._replays.names_a_change)  # type: ignore[attr-defined]

    def make_store(self, node: SimNode, machine: ExchangeMachine, finished: Finished) -> CheckedStore:
        assert isinstance(machine, DurableMachine)
        storage, disk = machine.storage, node.disk
        assert isinstance(disk, FolderDisk)

        def sync() -> None:
            self._may_die(node)
            storage.sync()
            disk.note()

        incoming = self._incoming.setdefault(node.id, {})
        return DurableStore(node.id, machine.engine, self.ledger, finished, sync, disk, incoming)

    def equip(self, node: SimNode) -> None:
        super().equip(node)
        self.coordinators[node.id].take_up()

    def _may_die(self, node: SimNode) -> None:
        if self.faults and self.rng.random() < DIES_BEFORE_SYNC and (not self.gentle or self.mischief.may_fall(node)):
            raise Died(node)

    def at(self, delay_ms: int, action: Callable[[], None]) -> None:
        super().at(delay_ms, partial(self._act, action))

    def _act(self, action: Callable[[], None]) -> None:
        try:
            action()
        except Died as death:
            node = death.node
            self.say(f"{node.id} dies before it has synced")
            self.crash(node)
            self.at(self.rng.choice((5, 100, 700)), lambda: self.start(node))

    def tick(self, node: SimNode, incarnation: int) -> None:
        super().tick(node, incarnation)
        if node.up and node.incarnation == incarnation and node.replica.core.phase not in ENDED:
            assert node.keeper is not None
            node.keeper.tick()
            if node.replica.status().ready:
                self._settle(node)

    def _settle(self, node: SimNode) -> None:
        """The node is a synchronised member: check 1, unless commits were lost with all who had them."""
        machine = node.machine
        assert isinstance(machine, DurableMachine)
        if not machine.is_settled and self.faults and self.rng.random() < 0.2:
            self.at(1, lambda: self._take_from(node))
        machine.settle()
        if len(self.checks._succession) < 2 and not self.checks._forced and (halves := machine.halves()):
            raise Violation(f"node {node.id} has only one part of the commits {halves}")

    def outcome(self, node: SimNode, number: int, result: object) -> None:
        super().outcome(node, number, result)
        if node.up and node.machine.ended(number, result) and self.faults and self.rng.random() < 0.2:  # type: ignore[attr-defined]
            self.at(1, lambda: self._take_from(node))

    def _take_from(self, node: SimNode) -> None:
        """Somebody gathers what a node has just committed, or brought along, which dies soon."""
        others = [self.nodes[one] for one in self.coordinators if node.id in self.lines[one].connected()]
        if others:
            other = self.rng.choice(others)
            self.exchange(other, "gather", None, only=[node.id])
            self.turn(other)
            self.at(self.rng.randrange(5, 40), lambda: self._die(node))

    def _die_within_a_turn(self, node: SimNode, away_ms: int) -> None:
        """The node has saved what the log brings, and not applied it."""
        if node.up and self.faults and (not self.gentle or self.mischief.may_fall(node)):
            node.doom = 2
            self.at(10, lambda: self._spare(node))
            self.at(10 + away_ms, lambda: self.start(node))

    def _spare(self, node: SimNode) -> None:
        node.doom = None

    def _die(self, node: SimNode, away_ms: int | None = None) -> None:
        if node.up and (not self.gentle or self.mischief.may_fall(node)):
            self.crash(node)
            self.at(self.rng.choice((5, 100, 700)) if away_ms is None else away_ms, lambda: self.start(node))

    def client(self) -> None:
        """Some commits have parts in replicated tables and in own ones."""
        able = [n for n in self.nodes if n.id in self.coordinators and n.machine.is_member]  # type: ignore[attr-defined]
        if self.faults and able and self.rng.random() < 0.5:
            node = self.rng.choice(able)
            command = node.machine.command(self.rng)
            if command is not None:
                node.waiting[node.replica.submit(command)] = self.now
                self.turn(node)
                if self.rng.random() < 0.3:
                    end = self.rng.choice((self._die, self._die_within_a_turn))
                    self.at(self.rng.randrange(20), lambda: end(node, self.rng.choice((5, 1000))))
        super().client()

    # ---- what must hold ----

    def at_rest(self) -> bool:
        return super().at_rest() and all(n.machine.is_settled for n in self.alive())  # type: ignore[attr-defined]

    def _best_informed(self, alive: Sequence[SimNode]) -> dict[str, tuple[Any, ...]]:
        """By the dots of the rows: a commit that one incarnation has prepared may have taken effect in the next."""
        tables = {n.id: n.machine.engine.tables["own"] for n in alive}  # type: ignore[attr-defined]
        expected: dict[str, tuple[Any, ...]] = {}
        for life in {life for table in tables.values() for life in table.distributed.vector}:
            table = max(tables.values(), key=lambda one: one.distributed.vector.get(life, 0))
            for key, row in table.rows_at().items():
                if table.distributed.storage.by_key[key][0] == life:
                    expected[key] = row
        return expected
