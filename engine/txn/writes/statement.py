"""The state of a change that has work after its last row.

1. `begin` fires the BEFORE STATEMENT triggers. The statement's own reads do not see what they write.
2. `before_row` fires the BEFORE ROW triggers. `insert`, `change` or `write_row` then writes rows and queues their events.
3. `finish` checks unique keys, so ``UPDATE t SET k = k + 1`` may create transient duplicates.
4. It then runs the AFTER step of the queued events (:mod:`.actions`).

Between batches of rows, `spill` moves the work of steps 3 and 4 to disk.

An action adds its own rows to the queue. Deferred events are an immutable list, which savepoints restore.
"""

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import repeat
from typing import Any, NamedTuple, Self

from exdbsql.engine.mvcc.base.keys import same
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.large.backlog import Backlog, Keys, Part, RowsByKey, bounded_keys, bounded_rows, room_for
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.row_locks import catch_up
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.triggers import deferred
from exdbsql.engine.txn.triggers.events import Events, RowEvent, Transition, applying, fire
from exdbsql.engine.txn.triggers.relations import NO_TRIGGERS, EventTriggers, RelationTriggers
from exdbsql.engine.txn.writes.actions import awaits_later_rows, run_after
from exdbsql.engine.txn.writes.rows import Changed, check_keys, insert_rows
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.isolation.lock_modes import REPLACED
from exdbsql.schema.model.objects.triggers import Event
from exdbsql.schema.threads.preemption import give_way, preempted

_NO_TRANSITION = Transition()


class Target(NamedTuple):
    """The triggers of one change.

    Attributes:
        events: in the order of their BEFORE STATEMENT triggers.
        columns: those that SET names.
    """

    relation: RelationTriggers
    events: tuple[Event, ...]
    columns: tuple[str, ...] = ()


class _Spilled(NamedTuple):
    """The earlier entries of the lists of a `Statement`."""

    unplaced: Backlog
    unchecked: Backlog
    queue: Backlog
    checks: Backlog


class Statement:
    """One run of a statement. One that may call routines uses it as a context manager.

    Args:
        relations: the triggers of the tables that referential actions reach, or None if the statement fires no trigger.
        names: the relation of each change. Of several changes to one row, only the first applies.

    Attributes:
        checks: the pending checks of foreign keys, with their arguments. Without triggers, they follow all actions.
        rewritten: the updated rows that the transaction had written before.
        moved: the new versions of the referenced rows that have left a partition, by its id and their former key.
    """

    _open: Events | None = None
    _spilled: _Spilled | None = None
    _unspilled = 0
    _latest: Sequence[RowEvent] = ()
    _keeps_events = False
    moved: RowsByKey | None = None

    def __init__(
        self, txn: Transaction, relations: Mapping[int, RelationTriggers] | None = None, names: tuple[str, ...] = ()
    ) -> None:
        self.txn = txn
        self.fires_triggers = relations is not None
        self.checks: list[tuple[Callable[[Transaction, Any, Changed], None], Any, Changed]] = []
        self.rewritten: dict[StoredTable, Keys] = {}
        self._relations, self._names = relations or {}, names
        self._transitions: dict[tuple[str, Event], Transition] = {}
        self._queue: deque[Events] = deque()
        self._unchecked: dict[StoredTable, Changed] = {}
        self._unplaced: list[tuple[StoredTable, Sequence[tuple[Any, Key | None]]]] = []
        self._changed: Keys | None = set() if len(names) > 1 else None

    def __enter__(self) -> Self:
        txn = self.txn
        self._before = txn.changing, txn.trigger_depth
        txn.changing += self._names
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self.txn.changing, self.txn.trigger_depth = self._before

    # Statement triggers

    def has_triggers(self, store: StoredTable) -> bool:
        """Whether a referential action on a table may fire triggers."""
        return store.definition.id in self._relations

    def triggers_of(self, store: StoredTable, event: Event, columns: tuple[str, ...]) -> EventTriggers:
        """The triggers that a referential action fires."""
        relation = self._relations.get(store.definition.id)
        return NO_TRIGGERS[event] if relation is None else self.select(Target(relation, (), columns), event)

    def triggers_of_leaf(self, store: StoredTable, event: Event, columns: tuple[str, ...]) -> EventTriggers:
        """The row triggers that a change of a partitioned table fires in a leaf."""
        if store.definition.id not in self._relations:
            return NO_TRIGGERS[event]
        triggers = self.triggers_of(store, event, columns).through_ancestor
        if triggers.key not in self._transitions:
            self._transitions[triggers.key] = Transition()
        return triggers

    def select(self, target: Target, event: Event) -> EventTriggers:
        """The triggers that an event of a change fires."""
        return target.relation.select(event, target.columns, self.txn.given_values.is_replica)

    def begin(self, target: Target) -> None:
        """Fire the BEFORE STATEMENT triggers of a change."""
        for event in target.events:
            self.before_statement(self.select(target, event))

    def end(self, target: Target) -> None:
        """Queue the AFTER STATEMENT triggers of a change."""
        for event in reversed(target.events):
            self.after_statement(self.select(target, event))

    def before_statement(self, triggers: EventTriggers) -> None:
        """Fire the BEFORE STATEMENT triggers, unless an earlier change of this statement has."""
        transition = self._transitions.get(triggers.key)
        if transition is None or transition.is_closed:
            transition = self._transitions[triggers.key] = Transition()
            for trigger in triggers.before_statement:
                event = None, None, None, applying(self.txn, (trigger,), None, None)
                fire(self.txn, Events(triggers, transition, None, []), [event])

    def after_statement(self, triggers: EventTriggers) -> None:
        """Queue the AFTER STATEMENT triggers, in the place of an earlier event that has not fired."""
        if triggers.event == "UPDATE":  # A second action may change the same rows, and must cascade after this one.
            self._open = None
        if triggers.after_statement:
            transition = self._transitions[triggers.key]
            if transition.statement_event is not None:
                transition.statement_event.rows.clear()
            event = None, None, None, applying(self.txn, triggers.after_statement, None, None)
            transition.statement_event = Events(triggers, transition, None, [event])
            self._queue.append(transition.statement_event)
            self._open = None

    # Single rows, for a statement whose routines or other parts can change them meanwhile

    def before_row(
        self, triggers: EventTriggers, store: StoredTable | None, key: Key, old: Row | None, new: Row | None
    ) -> Row | None:
        """Fire the BEFORE or INSTEAD OF triggers. Return the row to write or delete, or None to skip it."""
        txn = self.txn
        if store is not None and old is not None:
            if self._changed is not None and (store.definition.id, key) in self._changed:
                return None
            if triggers.before_row:
                self._check_unchanged(store, key, old, "updated")
        if triggers.generated and triggers.before_row and new is not None:
            new = tuple([None if at in triggers.generated else value for at, value in enumerate(new)])
        for trigger in triggers.before_row:
            if trigger.condition is None or trigger.condition(txn, old, new):
                function = self._transitions[triggers.key].function(txn, trigger)
                txn.trigger_depth += 1  # `__exit__` restores it after an error.
                row = function(txn, old, new)
                txn.trigger_depth -= 1
                if row is None:
                    return None
                new = new and row
        return old if new is None else new

    def write_row(self, triggers: EventTriggers, store: StoredTable, key: Key, old: Row, new: Row | None) -> None:
        """Replace or delete a row that has passed `before_row`."""
        self._check_unchanged(store, key, old, "deleted" if new is None else "updated")
        if self._changed is not None:
            self._changed.add((store.definition.id, key))
        self.change(triggers, store, {key: new}, {key: old})

    def _may_be_copy(self, store: StoredTable, key: Key, current: Row | None) -> bool:
        """Reads copy spilled rows, those of a table without a key, and those that pass through a temporary file."""
        txn, start = self.txn, self.txn.statement_start
        if store.key_of is None or txn.by_table[store].is_spilled:
            return True
        return start is not None and start.copy(txn, (store.name,)).get(store, key) is current

    def _check_unchanged(self, store: StoredTable, key: Key, old: Row, verb: str) -> None:
        """A routine may have changed the row, or moved the snapshot past another transaction's change of it."""
        txn = self.txn
        if txn.newer_rows:
            catch_up(txn)
        if (current := txn.get(store, key)) is old:
            return
        if store not in txn.by_table or key not in txn.by_table[store].writes:
            if current != old:
                raise constraints.write_conflict(store, key, None)
        elif current != old or not self._may_be_copy(store, key, current):
            raise OperationalError(
                f"tuple to be {verb} was already modified by an operation triggered by the current command",
                sqlstate="27000",
                hint="Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
            )

    # Writes

    def insert(self, triggers: EventTriggers, store: StoredTable, rows: Sequence[Row]) -> Changed:
        """Insert rows, and return their keys."""
        keys = insert_rows(self.txn, store, rows)
        if store.checked_indexes:
            self._unchecked.setdefault(store, {}).update(keys)
        self._queue_rows(triggers, store, zip(keys, repeat(None), rows, repeat(None)))
        self._unspilled += len(rows)
        return keys

    def change(self, triggers: EventTriggers, store: StoredTable, writes: dict[Key, Row | None], olds: Changed) -> None:
        """Replace or delete the locked rows `olds`. The transaction takes ownership of the dictionary."""
        txn, keys, rows = self.txn, [*writes], [*writes.values()]
        new_keys, moved = keys, []
        if triggers.event == "UPDATE":
            if store.key_of is not None and (new_keys := [*map(store.key_of, filter(None, rows))]) != keys:
                moved = [at for at, key in enumerate(keys) if not same(key, new_keys[at])]
                writes.update({keys[at]: None for at in moved})
            if store.definition.foreign_keys and (own := txn.by_table.get(store)) is not None:
                again = (new for key, new in zip(keys, new_keys, strict=True) if key in own.writes)
                self.rewritten.setdefault(store, set()).update(again)
        txn.write(store, writes, moves_rows=bool(moved))
        if triggers.event == "UPDATE" and store.checked_indexes:
            unchecked = self._unchecked.setdefault(store, {})
            for key, old in olds.items():
                unchecked.setdefault(key, old)
        if txn.takes_locks and (moved or triggers.event == "DELETE") and txn.is_shared(store):
            removed = [keys[at] for at in moved] or keys  # MERGE or UPDATE may have taken only the weaker lock.
            txn.locker.lock_soon([(rows_of(store), removed, REPLACED)], lambda: None)
        if moved:
            origins = txn.replace_origins(store, {keys[at]: None for at in moved})
            self._unplaced.append((store, [(rows[at], origin) for at, origin in zip(moved, origins, strict=True)]))
            if not any(txn.get_each(store, [new_keys[at] for at in moved])):  # Otherwise a later row may free the key.
                self._place(*self._unplaced.pop())
        self._queue_rows(triggers, store, zip(new_keys, olds.values(), rows, repeat(None)))
        self._unspilled += len(rows)

    def _place(self, store: StoredTable, moved: Sequence[tuple[Row, Key | None]]) -> None:
        """Write updated rows, which come with their origins, under their new primary keys."""
        rows, origins = zip(*moved, strict=True)
        self._unchecked.setdefault(store, {}).update(insert_rows(self.txn, store, rows, origins))

    def _queue_rows(self, triggers: EventTriggers, store: StoredTable, events: Iterable[RowEvent]) -> None:
        transition, last = self._transitions.get(triggers.key, _NO_TRANSITION), self._open
        if triggers.has_after_conditions:
            events = [(key, old, new, applying(self.txn, triggers.after_row, old, new)) for key, old, new, _ in events]
        if triggers.has_transition_tables:
            events = list(events)
            transition.old_rows += [event[1] for event in events if event[1] is not None]
            transition.new_rows += [event[2] for event in events if event[2] is not None]
        if (
            last is None
            or last.triggers is not triggers
            or last.transition is not transition
            or last.store is not store
        ):
            last = self._open = Events(triggers, transition, store, [])
            self._queue.append(last)
            self._latest = last.rows
        last.rows.extend(events)

    def capture(self, triggers: EventTriggers, old: Row | None, new: Row | None) -> None:
        """Add a row of a leaf to the transition tables of its partitioned table."""
        if triggers.has_transition_tables:
            transition = self._transitions[triggers.key]
            transition.old_rows += () if old is None else (old,)
            transition.new_rows += () if new is None else (new,)

    def note_move(self, store: StoredTable, key: Key, new: Row) -> None:
        """Add a row to `moved`."""
        if self.moved is None:
            self.moved = {}
        self.moved.update([((store.definition.id, key), new)])

    # Spilling

    def spill(self) -> None:
        """Move the pending work to disk, if it is large."""
        txn = self.txn
        if self._unspilled <= room_for(txn, (event[:3] for event in reversed(self._latest))):
            return
        spilled = self._spilled = self._spilled or _Spilled(*(Backlog(txn) for _ in _Spilled._fields))
        unplaced = {store for store, _ in self._unplaced}
        self._keeps_events = self._keeps_events or any(awaits_later_rows(txn, one, unplaced) for one in self._queue)
        if not self._keeps_events:
            spilled.queue.add(map(self._as_part, self._queue))
            self._queue.clear()
            self._open = None
        spilled.unplaced.add(self._unplaced)
        spilled.unchecked.add((store, keys.items()) for store, keys in self._unchecked.items())
        spilled.checks.add(((check, subject), rows.items()) for check, subject, rows in self.checks)
        self._unplaced, self._unchecked, self.checks, self._unspilled = [], {}, [], 0
        self.rewritten = {store: bounded_keys(txn, keys) for store, keys in self.rewritten.items()}
        self._changed = self._changed and bounded_keys(txn, self._changed)
        self.moved = self.moved and bounded_rows(txn, self.moved)
        for transition in self._transitions.values():
            transition.spill(txn)

    def _as_part(self, events: Events) -> Part:
        """The spilled form of events. It omits those that have no trigger to fire and no foreign key to enforce."""
        triggers, _, store, rows = events
        if store is None:  # `after_statement` may still withdraw it.
            return partial(fire, self.txn, events, rows), [None] * len(rows)
        links, every = self.txn.links, triggers.after_row
        is_parent = triggers.event != "INSERT" and store in links.incoming
        if not (every or is_parent or (triggers.event != "DELETE" and store in links.outgoing)):
            return None, ()
        return events[:3], [(*one[:3], None if one[3] is None else [*map(every.index, one[3])]) for one in rows]

    def _run_spilled(self, queue: Backlog) -> None:
        for label, items in queue.drain():
            if callable(label):
                label()
                continue
            triggers, transition, store = label
            rows = [(key, old, new, some and [triggers.after_row[at] for at in some]) for key, old, new, some in items]
            run_after(self, Events(triggers, transition, store, rows), store)
            self._latest, self._unspilled = rows, self._unspilled + len(rows)
            self.spill()

    # The end

    def check_keys(self) -> None:
        """Check the unique keys of the rows that were written since the last call."""
        if self.txn.newer_rows:
            catch_up(self.txn)
        while self._unplaced:
            self._place(*self._unplaced.pop())
        if (spilled := self._spilled) is not None:
            for store, moved in spilled.unplaced.drain():
                self._place(store, moved)
                spilled.unchecked.add([(store, self._unchecked.pop(store).items())])
            for store, items in spilled.unchecked.drain():
                check_keys(self.txn, store, dict(items))
        for store, keys in self._unchecked.items():
            check_keys(self.txn, store, keys)
        self._unchecked.clear()

    def run_checks(self) -> None:
        """Run the pending `checks`."""
        for (check, subject), items in self._spilled.checks.drain() if self._spilled else ():
            check(self.txn, subject, dict(items))
        for check, subject, rows in self.checks:
            check(self.txn, subject, rows)
        self.checks.clear()

    def finish(self) -> None:
        """Check all keys, run the referential actions and fire the AFTER triggers."""
        txn, self._changed = self.txn, None
        self.check_keys()
        if self.fires_triggers:
            deferred.check_memory(txn, sum(len(events.rows) for events in self._queue))
        while True:  # Actions append to the queue, and may spill it.
            if self._spilled is not None:
                self._run_spilled(self._spilled.queue)
            if not self._queue:
                break
            if preempted:
                give_way()
            if (events := self._queue.popleft()) is self._open:
                self._open = None
            if events.store is None:
                fire(txn, events, events.rows)
            elif events.rows:
                run_after(self, events, events.store)
        self.run_checks()
