"""A world whose lease holders pass the unapplied entries that write other tables (R12, clause d)."""

from collections.abc import Iterator
from random import Random
from typing import Any

from exdbsim.checks import Violation
from exdbsim.engine_machine import EngineMachine
from exdbsim.node import SimNode
from exdbsim.reads import Leases, may_read
from exdbsql.cluster.core.messages import Message
from exdbsql.cluster.replica.unapplied import UnappliedWrites
from exdbsql.replication.state_machine import tables_written

TABLES = ("account", "code", "duty")
DELAYS_MS = (1, 1, 8, 30)

State = dict[str, object]


class MoreDdl(EngineMachine):
    ddl_share = 0.15


class PassingReads(Leases):
    """The nodes run the engine, and each link has its own delay.

    After every turn, each node is asked about each table. If a reader of that table need not wait, the node's
    definitions and rows must equal those of the node that has applied most. The check does not decode the log.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options | {"machine": MoreDdl})
        rng = Random(self.seed)
        self._delays_ms = {(a, b): rng.choice(DELAYS_MS) for a in range(16) for b in range(16)}
        self._states: dict[int, tuple[int, State]] = {}
        self._latest: dict[int, tuple[int, State]] = {}

    def equip(self, node: SimNode) -> None:
        super().equip(node)
        node.replica.unapplied = UnappliedWrites(tables_written)
        self._states.pop(node.id, None)

    def deliver_later(self, sender: int, to: int, message: Message) -> None:
        self.at(self._delays_ms[sender, to], lambda: Leases.deliver_later(self, sender, to, message))

    def turn(self, node: SimNode) -> None:
        super().turn(node)
        core = node.replica.core
        if not self.faults:
            self._latest.clear()
            return
        if may_read(node) and core.applied > self._latest.get(core.cluster, (0,))[0]:
            self._latest[core.cluster] = self._state(node)
        for other in self.nodes:
            if may_read(other):
                self._check_reader(other)

    def _check_reader(self, node: SimNode) -> None:
        core = node.replica.core
        index, latest = self._latest.get(core.cluster, (0, {}))
        if max(core.read_index(), index) <= core.applied:
            return
        for name, table_id in self._tables(node):
            if not node.replica.unapplied.is_current_for(core, [table_id], self.clock(node)):
                self.counts["waits"] += 1
            elif core.applied < index:
                self.counts["passes an applied entry"] += 1
                for part in ("definitions", name):
                    if self._state(node)[1][part] != latest[part]:
                        raise Violation(f"stale read of {part}: node {node.id} is at {core.applied} of {index}")

    def _tables(self, node: SimNode) -> Iterator[tuple[str, int]]:
        return ((name, node.machine.engine.dictionary.tables[name].id) for name in TABLES)

    def _state(self, node: SimNode) -> tuple[int, State]:
        applied, engine = node.replica.core.applied, node.machine.engine
        if self._states.get(node.id, (-1,))[0] != applied:
            rows = {name: dict(engine.tables[name].rows_at()) for name in TABLES}
            self._states[node.id] = applied, {"definitions": set(engine.dictionary.tables), **rows}
        return self._states[node.id]
