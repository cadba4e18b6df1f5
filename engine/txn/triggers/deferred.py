"""The events of deferred constraint triggers, which fire at the commit or at SET CONSTRAINTS ... IMMEDIATE."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.txn.large.backlog import Backlog, room_for
from exdbsql.engine.txn.routine_host import TriggerFunction
from exdbsql.engine.txn.triggers.relations import CompiledTrigger
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.partitioning.partition_changes import detached_leaves, narrowed_leaves
from exdbsql.schema.model.partitioning.partition_tree import partitions_of, subtree_of
from exdbsql.schema.sqlstate import OBJECT_IN_USE
from exdbsql.schema.threads.preemption import give_way, preempted

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

EVENT_BYTES: Final = 120
"""The memory of a queued event, without its rows."""

_MEASURED_EVERY: Final = 16

DeferredEvent = tuple[CompiledTrigger, Row | None, Row | None]


class DeferredEvents(NamedTuple):
    """An immutable list, so that a savepoint can keep it.

    Attributes:
        last: an event, or the number of a record of events in `file`.
        total: the events in memory. Like `relations`, it includes the earlier ones.
    """

    earlier: DeferredEvents | None
    last: DeferredEvent | int
    total: int
    relations: frozenset[str]
    file: Backlog | None


def check_memory(txn: Transaction, events: int) -> None:
    """Raise OperationalError 53200 if the writes, the deferred events and so many more pass the memory limit."""
    if txn.counts_memory:
        size = EVENT_BYTES * (events + (txn.deferred_events.total if txn.deferred_events else 0))
        txn._database.memory.check_growth(
            [(one.store, one.writes) for one in txn.overlays], txn.bytes_bound + size, size
        )


def defer(txn: Transaction, event: DeferredEvent) -> None:
    """Add an event to the transaction's queue."""
    earlier, name = txn.deferred_events, event[0].call.trigger.relation
    total, relations, file = (0, frozenset[str](), None) if earlier is None else earlier[2:]
    relations = relations if name in relations else relations | {name}
    if txn.has_spilled and not total % _MEASURED_EVERY and total > room_for(txn, [event[1:]]):
        events, file = [event], file or Backlog(txn)
        while earlier is not None and not isinstance(earlier.last, int):
            events.append(earlier.last)
            earlier = earlier.earlier
        record = file.add((one[0], one[1:]) for one in reversed(events))
        txn.deferred_events = DeferredEvents(earlier, record, 0, relations, file)
    else:
        txn.deferred_events = DeferredEvents(earlier, event, total + 1, relations, file)


def _in_order(queue: DeferredEvents | None) -> Iterator[DeferredEvent]:
    parts = []
    while queue is not None:
        parts.append(queue)
        queue = queue.earlier
    for part in reversed(parts):
        if not isinstance(part.last, int):
            yield part.last
        elif part.file is not None:
            yield from ((trigger, old, new) for trigger, (old, new) in part.file.record(part.last))


def fire_deferred(txn: Transaction, *, at_commit: bool) -> None:
    """Fire all deferred events, or those that are no longer deferred. That includes the events that they cause."""
    while (queue := txn.deferred_events) is not None:
        queued = set() if at_commit else {event[0] for event in _in_order(queue)}
        kept = {one for one in queued if (trigger := _current_trigger(txn, one)) and txn.deferral.defers(trigger)}
        if kept and kept == queued:
            return
        txn.deferred_events = None
        for event in _in_order(queue) if kept else ():
            if event[0] in kept:
                defer(txn, event)
        _fire(txn, (event for event in _in_order(queue) if event[0] not in kept))
        txn.end_statement()


def _fire(txn: Transaction, events: Iterable[DeferredEvent]) -> None:
    functions: dict[CompiledTrigger, TriggerFunction | None] = {}
    txn.trigger_depth += 1
    try:
        for trigger, old, new in events:
            if trigger not in functions:
                functions[trigger] = _current_function(txn, trigger)
            if (function := functions[trigger]) is not None:
                function(txn, old, new)
            if preempted:
                give_way()
    finally:
        txn.trigger_depth -= 1


def _current_function(txn: Transaction, queued: CompiledTrigger) -> TriggerFunction | None:
    if (trigger := _current_trigger(txn, queued)) is None:
        return None
    return CompiledTrigger(queued.call._replace(trigger=trigger).bound_in(txn.dictionary), None).function(txn, {})


def _current_trigger(txn: Transaction, queued: CompiledTrigger) -> Trigger | None:
    """The definition of a trigger that may have been renamed since its event. None if the trigger was dropped."""
    before = queued.call.trigger
    triggers = txn.dictionary.triggers.get(before.relation, ())
    found = [one for one in triggers if one.name == before.name]
    found = found or [one for one in triggers if replace(one, name=before.name) == before]
    return found[0] if found else None


def check_not_in_use(
    txn: Transaction, tables: Collection[str], command: str, dictionary: Dictionary | None = None
) -> None:
    """Raise OperationalError 55006 if a change or an open query uses one of the tables, or it has deferred events."""
    if (host := txn.given_values.host) is not None:
        host.release_tables()
    active = _active_tables(txn, dictionary or txn.dictionary)
    for name in tables:
        if name in active:
            reason = "it is being used by active queries in this session"
        elif txn.deferred_events is not None and name in txn.deferred_events.relations:
            reason = "it has pending trigger events"
        else:
            continue
        raise OperationalError(f'cannot {command} "{bare_name(name)}" because {reason}', sqlstate=OBJECT_IN_USE)


def _active_tables(txn: Transaction, dictionary: Dictionary) -> list[str]:
    host = txn.given_values.host
    changed = filter(None, map(dictionary.tables.get, txn.changing))
    partitions = (one.name for table in changed for one in subtree_of(dictionary, table)[1:])
    return [*txn.changing, *partitions, *(() if host is None else host.fetched_tables())]


def check_definitions_kept(txn: Transaction, before: Dictionary) -> None:
    """After DDL, apply `check_not_in_use` to the tables that it has changed."""
    after = txn.dictionary
    for name in (*_active_tables(txn, before), *(txn.deferred_events.relations if txn.deferred_events else ())):
        if (table := before.tables.get(name)) is None:
            continue
        states = {one.name: one.firing for one in after.triggers.get(name, ())}
        if name not in after.tables and after.table_by_id(table.id) is None:
            check_not_in_use(txn, (name,), "DROP TABLE", before)
        elif after.tables.get(name) != table or any(
            states.get(one.name, one.firing) != one.firing for one in before.triggers.get(name, ())
        ):
            check_not_in_use(txn, (name,), "ALTER TABLE", before)
        elif len(after.indexes_of(name)) > len(before.indexes_of(name)):
            check_not_in_use(txn, (name,), "CREATE INDEX")
        elif table.is_in_partition_tree and (
            partitions_of(before, table) != partitions_of(after, table)
            or table.id in (*narrowed_leaves(before, after), *detached_leaves(before, after))
        ):
            check_not_in_use(txn, (name,), "change the partitions of", before)
