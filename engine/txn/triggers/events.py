"""The queue of one statement's AFTER events.

The order is PostgreSQL's. Each changed row fires its triggers by name, and foreign keys count as triggers. The rows that
a referential action changes join the end of the queue. An AFTER STATEMENT event that has not fired moves behind them.
"""

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.large.backlog import Backlog
from exdbsql.engine.txn.routine_host import TriggerFunction
from exdbsql.engine.txn.triggers import deferred
from exdbsql.engine.txn.triggers.relations import CompiledTrigger, EventTriggers
from exdbsql.schema.model.objects.access import denied
from exdbsql.schema.threads.preemption import give_way, preempted

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

RowEvent = tuple[Key, Row | None, Row | None, Sequence[CompiledTrigger] | None]
"""The new key, the old and the new row, and the AFTER triggers whose conditions hold.

None stands for all AFTER triggers. The garbage collector need not track such an event.
"""


class Transition:
    """What one statement does to one relation with one event.

    Attributes:
        is_closed: a trigger has seen the rows, so further changes count as another statement.
        statement_event: the AFTER STATEMENT event that is to fire.
    """

    __slots__ = ("_spilled", "functions", "is_closed", "new_rows", "old_rows", "statement_event")

    def __init__(self) -> None:
        self.old_rows: list[Row] = []
        self.new_rows: list[Row] = []
        self.is_closed = False
        self.statement_event: Events | None = None
        self.functions: dict[CompiledTrigger, TriggerFunction] = {}
        self._spilled: tuple[Backlog, ...] = ()

    def spill(self, txn: Transaction) -> tuple[Backlog, ...]:
        """Move the old and the new rows to disk, and return both tables."""
        if (self.old_rows or self.new_rows) and not self.is_closed:
            self._spilled = self._spilled or (Backlog(txn), Backlog(txn))
            for table, rows in zip(self._spilled, (self.old_rows, self.new_rows), strict=True):
                table.add([(None, rows)])
                rows.clear()
        return self._spilled

    def function(self, txn: Transaction, trigger: CompiledTrigger) -> TriggerFunction:
        """The function of a trigger, with its transition tables."""
        function = self.functions.get(trigger)
        if function is None:
            definition = trigger.call.trigger
            both: Any = self.spill(txn) if self._spilled else (self.old_rows, self.new_rows)
            named = ((definition.old_table, both[0]), (definition.new_table, both[1]))
            tables = {name: rows for name, rows in named if name is not None}
            self.is_closed |= bool(tables)
            function = self.functions[trigger] = trigger.function(txn, tables)
        return function


class Events(NamedTuple):
    """Consecutive row events of one kind. `store` is None for a view and for an AFTER STATEMENT event."""

    triggers: EventTriggers
    transition: Transition
    store: StoredTable | None
    rows: list[RowEvent]


def applying(
    txn: Transaction, triggers: Sequence[CompiledTrigger], old: Row | None, new: Row | None
) -> list[CompiledTrigger]:
    """The triggers whose conditions hold."""
    return [one for one in triggers if one.condition is None or one.condition(txn, old, new)]


def fire(txn: Transaction, events: Events, rows: Sequence[RowEvent]) -> None:
    """Call or defer the triggers of `rows`, which belong to `events`."""
    if txn.takes_locks:
        txn.locker.settle()
    if len(rows) > 1 and txn.given_values.host is not None:
        txn.sequences.expect(len(rows))  # A trigger that takes a value usually takes one for each row.
        txn.given_values.host.in_series(txn, partial(_fire, events, rows))
    else:
        _fire(events, rows, txn)


def _fire(events: Events, rows: Sequence[RowEvent], txn: Transaction) -> None:
    transition, every = events.transition, events.triggers.after_row
    functions = transition.functions
    txn.trigger_depth += 1
    try:
        for _, old, new, triggers in rows:
            for trigger in every if triggers is None else triggers:
                if trigger.call.trigger.is_deferrable and txn.deferral.defers(trigger.call.trigger):
                    if (settings := txn.given_values.settings) is not None and settings.is_restricted:
                        raise denied("cannot fire deferred trigger within security-restricted operation")
                    deferred.defer(txn, (trigger, old, new))
                else:
                    (functions.get(trigger) or transition.function(txn, trigger))(txn, old, new)
            if preempted:
                give_way()
    finally:
        txn.trigger_depth -= 1
