"""Exchanges in many steps between durable nodes, with events that are aimed between two steps.

1. A node writes a checkpoint while it logs the pieces of an exchange, and dies soon after that exchange has ended.
2. A node pauses an installation until it has applied an ALTER TABLE.

The checks are those of ``staged_exchanges.py``.
"""

from collections import Counter
from functools import partial

from exdbsim.exchange_machine import ADDED
from exdbsim.staged_exchanges import StagedDurableExchanges
from exdbsql.schema.distribution.shipment import Phase

CHECKPOINT_CHANCE = 0.3
"""For each step that follows a logged piece."""
MAX_PAUSE_MS = 500


class InterruptedExchanges(StagedDurableExchanges):
    """`counts` has the number of events of each kind."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.counts = Counter()
        self._altered = set()

    def _may_kill(self):
        """Without these kills, more exchanges reach their last phases."""

    def _work(self, node, coordinator):
        is_running = self.faults and self.coordinators.get(node.id) is coordinator
        engine = node.machine.engine
        for name, pending in list(engine.exchange._pending.items()) if is_running else ():
            phase, done, _ = pending.progress
            if phase is Phase.LOGGING and done and not pending.is_kept and self.rng.random() < CHECKPOINT_CHANCE:
                self._write_checkpoint(node, name)
            elif phase is Phase.APPLYING and engine.installing and (node, name) not in self._altered:
                self._altered.add((node, name))
                self._pause(node, coordinator, self._alter(node), self.now + MAX_PAUSE_MS)
                return
        super()._work(node, coordinator)

    def _write_checkpoint(self, node, name):
        storage = node.machine.storage
        if node.disk.is_replaced or storage.is_checkpointing:
            return
        node.keeper._capture()
        if storage.is_checkpointing:
            self.say(f"{node.id} writes a checkpoint while it logs {name}")
            self.counts["checkpoints"] += 1
            storage._checkpoints.advance(least_bytes=1 << 30)
            self._die_after(node, node.incarnation, name)

    def _die_after(self, node, incarnation, name):
        """The next checkpoint would hide a gap in the log."""
        if not (self.faults and node.up and node.incarnation == incarnation):
            return
        if name in node.machine.engine.exchange._pending:
            self.at(5, partial(self._die_after, node, incarnation, name))
        else:
            self._die(node)

    def _alter(self, node):
        """Propose DDL for a table that is being installed, and return the number of the proposal, or None."""
        table = self.rng.choice(sorted(node.machine.engine.installing, key=lambda store: store.name)).definition
        name, value = self.rng.choice(list(ADDED.items()))
        is_there = any(column.name == name for column in table.columns)
        action = f"DROP COLUMN {name}" if is_there else f"ADD COLUMN {name} int NOT NULL DEFAULT {value}"
        if (command := node.machine.ddl_command(f"ALTER TABLE {table.name} {action}", self.rng)) is None:
            return None
        self.say(f"{node.id} pauses an installation for {action} of {table.name}")
        self.counts["alterations"] += 1
        number = node.replica.submit(command)
        node.waiting[number] = self.now
        self.at(0, partial(self.turn, node))
        return number

    def _pause(self, node, coordinator, proposal, end_ms):
        if proposal in node.waiting and self.now < end_ms:
            self.at(5, partial(self._pause, node, coordinator, proposal, end_ms))
        else:
            self._work(node, coordinator)
