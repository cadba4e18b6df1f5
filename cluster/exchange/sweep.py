"""The origin of a sweep, which runs periodically while a node has tombstones.

It collects the inventories of the connected members. engine/distributed/tombstones.py decides which tombstones go.
"""

from collections.abc import Sequence
from typing import Any

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.idle_runs import IdleRuns, Run
from exdbsql.cluster.exchange.operations import Operation
from exdbsql.schema.distribution.shipment import Inventory
from exdbsql.schema.errors import Error, ProtocolError
from exdbsql.schema.threads.steps import Steps


class Sweep(Operation):
    """Asks the members, and continues without those that fail to answer."""

    def __init__(self, idle_runs: IdleRuns, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._idle_runs = idle_runs
        self._runs: dict[int, Run | None] = {}
        self._asked: set[int] = set()
        self._answers: dict[int, dict[str, Inventory]] = {}

    def start(self) -> None:
        request = frames.frame(frames.ASK_VECTORS, self.name, list(self._vectors), True)
        for node in self.nodes:
            if (answer := self._idle_runs.result(node, Sweep, self._vectors)) is not None:
                self._answers[node] = answer  # An old answer is safe, because a reply can be delayed equally long.
            else:
                self._runs[node] = self._idle_runs.begin(self.name, node, Sweep, self._vectors)
        self._asked = {node for node in self._runs if self._host.send_bulk(node, request)}
        if not self._asked:
            self._run(self._forget())

    def received(self, sender: int, step: int, fields: Sequence[Any]) -> None:
        if sender not in self.nodes or not fields or step not in (frames.VECTORS, frames.FAILED):
            raise ProtocolError(f"unexpected exchange step {step}")
        if step == frames.VECTORS:
            self._answers[sender] = frames.inventories_from_wire(fields)
            self._idle_runs.keep(self._runs.get(sender), self._answers[sender])
        self._stop_waiting({sender})

    def lost(self, node_id: int) -> None:
        self._stop_waiting({node_id})

    def give_up(self) -> None:
        self._stop_waiting(set(self.nodes))

    def _stop_waiting(self, nodes: set[int]) -> None:
        if self._asked:
            self._asked -= nodes
            if not self._asked:
                self._run(self._forget())

    def _forget(self) -> Steps[None]:
        for table, asked_at in self._vectors.items():
            if members := self._host.members():
                answers = {node: self._answers.get(node, {}).get(table) for node in members - {self.node_id}}
                yield from self._store.sweep(table, asked_at, answers, self._host.neighbours())
        self.finish(self._report)

    def fail(self, error: Error) -> None:
        self.finish(error)
