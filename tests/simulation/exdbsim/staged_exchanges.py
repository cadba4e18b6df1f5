"""Exchanges that run in many steps, with commits, DDL, checkpoints and crashes between any two of them.

Origins, targets and leaders are killed in each phase. In addition to the checks of the other exchange worlds:

1. No snapshot sees a row of an exchange before its last step.
2. At rest, no task or reservation is left.
3. A scan between two steps leaves no outdated list in the scan cache.
"""

from functools import partial
from itertools import product
from unittest.mock import patch

from exdbsim.checks import Violation
from exdbsim.durable_exchanges import DurableExchanges
from exdbsim.exchange_machine import TABLES
from exdbsim.exchange_world import ExchangeWorld
from exdbsql.cluster.exchange import tasks
from exdbsql.cluster.exchange.gather import Gather
from exdbsql.cluster.exchange.scatter import Scatter
from exdbsql.engine.distributed.installation import Installation
from exdbsql.engine.distributed.prepared_exchange import PreparedExchange
from exdbsql.engine.mvcc.base.versions import ROWS
from exdbsql.engine.mvcc.tables.storage import NEWEST
from exdbsql.schema.errors import ProtocolError

ROLES = ("origin", "peer", "leader")
"""The peer is a target of a scatter or a source of a gather."""
PHASES = ("transferring", "merging", "checking", "logging", "applying")
KILLS = [*product(["scatter"], (*PHASES, "deciding"), ROLES), *product(["gather"], PHASES, ROLES)]
ROUND = 3 * len(KILLS)
"""Seeds 3n to 3n + 2, with two to four nodes, aim at KILLS[n]. This repeats with every round of seeds."""
KILL_CHANCE = 0.3
"""For each step in the phase that the seed aims at."""
INDEX = "CREATE UNIQUE INDEX own_upper ON own (upper(id));"
"""Gives the exchanges something to check."""


class StagedExchanges(ExchangeWorld):
    """The world in memory. `kills` has the (command, phase, role) of each directed kill."""

    large_above = 2
    more_schema = INDEX

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.kills = []
        self._aim = KILLS[self.seed % ROUND // 3]
        if self.seed // ROUND % 2 == 0:  # without other faults, more exchanges reach their last phases
            self.mischief.happen = lambda: None
        self._working = set()
        self._hidden = {}

    def run(self):
        begin = Installation.__init__

        def watched(installation, engine, pending, first_dots):
            self._hidden[engine] = [
                (store, key, store.newest(key)) for store, writes in pending.changes() for key in writes
            ]
            self.ledger.installs(pending, first_dots)
            begin(installation, engine, pending, first_dots)

        with (
            patch("exdbsim.exchange_world.DEADLY", 0.002),
            patch.object(tasks, "TURN_ROWS", 3),
            patch.object(Installation, "__init__", watched),
        ):
            super().run()

    def exchange(self, node, kind, keep, done=lambda: None, only=None):
        """Start few exchanges at once, because overlapping ones mostly abort each other."""
        if self.faults and any(self._under_way()) and self.rng.random() < 0.8:
            return
        super().exchange(node, kind, keep, done, only)

    def is_congested(self):
        return self.rng.random() < 0.1

    def run_tasks(self, node):
        coordinator = self.coordinators.get(node.id)
        if coordinator is not None and coordinator.tasks and coordinator not in self._working:
            self._working.add(coordinator)
            self.at(self.rng.choice((1, 1, 2, 12)), partial(self._work, node, coordinator))

    def _work(self, node, coordinator):
        self._working.discard(coordinator)
        if self.coordinators.get(node.id) is not coordinator:
            return
        if self.faults and self.rng.random() < 0.1:
            node.machine.change(self.rng)
        self._check_hidden(node)
        try:
            coordinator.tasks.work()
        except ProtocolError as error:
            raise error.__cause__ or error from None
        self._check_scans(node)
        self.run_tasks(node)
        self.turn(node)
        self._may_kill()

    def frame_arrives(self, peer, node, frame):
        super().frame_arrives(peer, node, frame)
        self._may_kill()

    def _check_hidden(self, node):
        engine = node.machine.engine
        if engine.exchange.is_installing:
            reader = engine.begin(read_only=True)
            early = [key for store, key, row in self._hidden[engine] if reader.get(store, key) != row]
            reader.end()
            if early:
                raise Violation(f"node {node.id} shows a part of an exchange: {early}")

    def _check_scans(self, node):
        engine = node.machine.engine
        for store in filter(None, map(engine.tables.get, TABLES)):
            cached = store.storage.cached_columns(NEWEST, (ROWS,), None, None)
            if cached and store not in engine.installing and cached != [list(store.rows_at().values())]:
                raise Violation(f"node {node.id} has an outdated scan of {store.name}")

    def _may_kill(self):
        if not self.faults or len(self.kills) == 3:
            return
        for command, phase, origin, peer in self._under_way():
            role = self._aim[2]
            if (command, phase) != self._aim[:2] or self.rng.random() > KILL_CHANCE:
                continue
            victim = {"origin": origin, "peer": peer, "leader": self.nodes[origin].replica.status().leader}[role]
            if victim in self.coordinators:
                self._die(self.nodes[victim])
                if not self.nodes[victim].up:
                    self.say(f"{victim} was killed as the {role} of a {command} that is {phase}")
                    self.kills.append((command, phase, role))
                    return

    def _under_way(self):
        for origin, coordinator in self.coordinators.items():
            for name, operation in coordinator._own.items():
                if isinstance(operation, Gather):
                    peer = (operation._left or operation.nodes)[0]
                    yield "gather", operation.progress().phase.name.lower(), origin, peer
                elif isinstance(operation, Scatter):
                    for peer in sorted(operation._targets & self.coordinators.keys()):
                        progress = self.nodes[peer].machine.engine.exchange.progress(name)
                        phase = "transferring" if progress is None else progress.phase.name.lower()
                        if operation._deciding and phase != "applying":
                            phase = "deciding"
                        yield "scatter", phase, origin, peer

    def _busy(self, node):
        engine = node.machine.engine
        reserved = [
            holder
            for name in TABLES
            for holder in engine.tables[name].reserved.holders()
            if isinstance(holder, PreparedExchange)
        ]
        return [*super()._busy(node), *self.coordinators[node.id].tasks._tasks, *reserved]


class StagedDurableExchanges(StagedExchanges, DurableExchanges):
    """The same with real data directories."""
