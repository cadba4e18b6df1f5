"""The compiled triggers of a table or view, and their selection for one event."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from functools import cached_property
from typing import TYPE_CHECKING, Final, get_args

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.txn.routine_host import TriggerCall, TriggerFunction
from exdbsql.schema.errors import OperationalError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.objects.triggers import BUILT_IN_TRIGGER_FUNCTIONS, Event
from exdbsql.schema.sqlstate import UNDEFINED_FUNCTION
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

_FOREIGN_KEYS: Final = "RI_ConstraintTrigger"
"""PostgreSQL enforces foreign keys with triggers whose names begin like this."""

_PROTOCOL_VIOLATED: Final = "39P01"


@lazy_dataclass(frozen=True, eq=False)
class CompiledTrigger:
    """A trigger for one event. ``condition(txn, old, new)`` is its WHEN clause.

    As in PostgreSQL, its routine sees NULL at the positions of the `virtual` columns.
    """

    call: TriggerCall
    condition: Callable[[Transaction, Row | None, Row | None], bool] | None
    virtual: frozenset[int] = frozenset()

    @property
    def is_early(self) -> bool:
        """Whether it fires before the checks and actions of foreign keys."""
        return self.call.trigger.name < _FOREIGN_KEYS

    def for_update_of(self, columns: frozenset[str]) -> CompiledTrigger:
        """The trigger for an UPDATE of these columns. Only built-in functions can ask for them."""
        is_built_in = self.call.trigger.function in BUILT_IN_TRIGGER_FUNCTIONS
        return CompiledTrigger(self.call._replace(updated=columns), self.condition) if is_built_in else self

    def function(self, txn: Transaction, transition_tables: Mapping[str, Sequence[Row]]) -> TriggerFunction:
        """The function, for the rest of one statement."""
        if self.call.routine is None:
            return _built_in_function(self.call)
        host = txn.given_values.host
        assert host is not None, "only sessions run statements with triggers"
        run = host.trigger(self.call, transition_tables)
        return (lambda txn, old, new: run(txn, self._visible(old), self._visible(new))) if self.virtual else run

    def _visible(self, row: Row | None) -> Row | None:
        return row and tuple(None if at in self.virtual else value for at, value in enumerate(row))


class EventTriggers:
    """The triggers that one event on one relation fires, each group in the order of names.

    Attributes:
        before_row: for a view, the INSTEAD OF triggers.
        generated: the positions of the generated columns.
    """

    def __init__(self, table: Table | None, event: Event, triggers: Sequence[CompiledTrigger]) -> None:
        def group(*, after: bool, row: bool) -> tuple[CompiledTrigger, ...]:
            kind = after, row
            return tuple(t for t in triggers if (t.call.trigger.timing == "AFTER", t.call.trigger.for_each_row) == kind)

        self.key = "" if table is None else table.name, event
        self.event = event
        self.before_statement, self.before_row = group(after=False, row=False), group(after=False, row=True)
        self.after_statement, self.after_row = group(after=True, row=False), group(after=True, row=True)
        self.has_transition_tables = any(t.call.trigger.old_table or t.call.trigger.new_table for t in triggers)
        self.has_after_conditions = any(t.condition for t in self.after_row)
        self.has_early = any(t.is_early for t in self.after_row)
        columns = () if table is None else table.columns
        self.generated = frozenset(at for at, column in enumerate(columns) if column.generated is not None)
        self._table = table

    @cached_property
    def through_ancestor(self) -> EventTriggers:
        """The triggers of a partition that a change of one of its ancestors fires."""
        found = EventTriggers(self._table, self.event, (*self.before_row, *self.after_row))
        found.key = "", self.event  # It is no statement on the partition.
        return found


NO_TRIGGERS: Final = {event: EventTriggers(None, event, ()) for event in get_args(Event)}


@lazy_dataclass(frozen=True, eq=False)
class RelationTriggers:
    """The triggers of a relation.

    Attributes:
        generated_from: for each generated column, the columns that it reads.
    """

    table: Table
    triggers: tuple[CompiledTrigger, ...] = ()
    generated_from: tuple[tuple[str, frozenset[str]], ...] = ()
    _selected: dict[tuple[Event, tuple[str, ...], bool], EventTriggers] = field(default_factory=dict)

    def select(self, event: Event, columns: tuple[str, ...], is_replica: bool) -> EventTriggers:
        """The enabled triggers for an event. `columns` are those that an UPDATE names."""
        found = self._selected.get(key := (event, columns, is_replica))
        if found is None:
            states = ("always", "replica" if is_replica else "origin")
            chosen = [t for t in self.triggers if t.call.event == event and t.call.trigger.firing in states]
            if event == "UPDATE":
                changed = self._with_generated(columns)
                chosen = [t for t in chosen if not t.call.trigger.columns or changed & {*t.call.trigger.columns}]
                chosen = [t.for_update_of(frozenset(changed)) for t in chosen]
            found = self._selected[key] = EventTriggers(self.table, event, chosen)
        return found

    def _with_generated(self, columns: tuple[str, ...]) -> set[str]:
        """After a BEFORE trigger, every generated column counts as updated."""
        calls = [one.call for one in self.triggers]
        any_column = any(c.event == "UPDATE" and c.trigger.timing == "BEFORE" and c.trigger.for_each_row for c in calls)
        return {*columns, *(name for name, read in self.generated_from if any_column or not read.isdisjoint(columns))}


def _suppress_redundant_updates(call: TriggerCall) -> TriggerFunction:
    for holds, when in (
        (call.event == "UPDATE", "on update"),
        (call.trigger.timing == "BEFORE", "before update"),
        (call.trigger.for_each_row, "for each row"),
    ):
        if not holds:
            raise OperationalError(f"{call.trigger.function}: must be called {when}", sqlstate=_PROTOCOL_VIOLATED)
    formats = [kind.format for _, kind in call.row_type.attributes or ()]

    def is_same(old: Row, new: Row) -> bool:
        """Equal values can differ, as 1.0 and 1.00 do."""
        return all(
            a is b or (a is not None and b is not None and text(a) == text(b))
            for a, b, text in zip(old, new, formats, strict=True)
        )

    return lambda txn, old, new: None if old and new and is_same(old, new) else new


def _built_in_function(call: TriggerCall) -> TriggerFunction:
    """Make the function of a trigger that names one of `BUILT_IN_TRIGGER_FUNCTIONS`."""
    name = call.trigger.function
    if name not in BUILT_IN_TRIGGER_FUNCTIONS:  # Another session may drop the function of a temporary trigger.
        raise ProgrammingError(f"function {bare_name(name)}() does not exist", sqlstate=UNDEFINED_FUNCTION)
    folder = BUILT_IN_TRIGGER_FUNCTIONS[name]
    return folder.load("triggers", "TRIGGER_FUNCTIONS")[name](call) if folder else _suppress_redundant_updates(call)
