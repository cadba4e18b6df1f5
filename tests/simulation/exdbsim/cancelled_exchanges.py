"""Exchanges in many steps, which their clients cancel in any phase.

In addition to the checks of ``staged_exchanges.py``:

1. A cancelled scatter does not wait for its targets once it is committed.
2. Its report names each target that has yet to apply the rows.
"""

from collections import Counter
from functools import partial

from exdbsim.checks import Violation
from exdbsim.durable_exchanges import DurableExchanges
from exdbsim.staged_exchanges import StagedExchanges
from exdbsql.cluster.exchange.scatter import Scatter
from exdbsql.cluster.information import ExchangeReport
from exdbsql.cluster.threads.waits import cancelled

CHANCE, LATE_CHANCE = 0.005, 0.3
"""Of a cancellation, for each step. The second applies to a scatter whose verdict is proposed."""


class CancelledExchanges(StagedExchanges):
    """The world in memory. `counts` says how the cancelled exchanges ended."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.counts = Counter()
        self._cancelled = set()

    def _may_kill(self):
        super()._may_kill()
        for node_id, coordinator in list(self.coordinators.items()):
            for operation in list(coordinator._own.values()):
                chance = LATE_CHANCE if isinstance(operation, Scatter) and operation._deciding else CHANCE
                if self.faults and operation not in self._cancelled and self.rng.random() < chance:
                    self.say(f"{node_id} cancels {operation.name}")
                    self._cancelled.add(operation)
                    operation.asker = partial(self._cancelled_ends, operation, operation.asker)
                    coordinator.cancel(operation.asker, cancelled())
                    self.at(0, partial(self._resume, self.nodes[node_id]))
                is_committed = isinstance(operation, Scatter) and operation._committed
                if operation in self._cancelled and is_committed and not operation.ended:
                    raise Violation(f"{operation.name} is cancelled, and waits for its targets")

    def _resume(self, node):
        if node.id in self.coordinators:
            self.turn(node)

    def _cancelled_ends(self, operation, asker, result):
        if isinstance(result, ExchangeReport):
            self.counts["unconfirmed" if result.unconfirmed else "committed"] += 1
            for target in {target for _, _, target in result.taken} & self.coordinators.keys() - result.unconfirmed:
                progress = self.nodes[target].machine.engine.exchange.progress(operation.name)
                if progress is not None:
                    raise Violation(f"{operation.name} does not report that node {target} is {progress.phase.name}")
        else:
            self.counts["aborted"] += 1
        asker(result)


class CancelledDurableExchanges(CancelledExchanges, DurableExchanges):
    """The same with real data directories."""
