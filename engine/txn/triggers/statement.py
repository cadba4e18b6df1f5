"""Runs the changes of a statement that may fire triggers.

Generated code computes the rows of each change, and passes them to `insert`, `update`, `delete`, `upsert` or `merge`.

1. BEFORE STATEMENT triggers fire first. The statement's own reads do not see what they write.
2. Each row passes its BEFORE triggers, gets its generated columns, is tested and is written. Without such triggers,
   the rows are written as one batch.
3. Unique keys are checked after the last row.
4. `finish` enforces foreign keys and fires the AFTER triggers.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import repeat
from typing import TYPE_CHECKING, Any, NamedTuple, Self

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.statement_start import StatementStart
from exdbsql.engine.txn.triggers import deferred
from exdbsql.engine.txn.triggers.events import Events, RowEvent, Transition, applying, fire
from exdbsql.engine.txn.triggers.references import fire_with_references
from exdbsql.engine.txn.triggers.relations import EventTriggers, RelationTriggers
from exdbsql.engine.txn.triggers.writes import Writes, already_modified
from exdbsql.schema.base.lock_modes import REPLACED, UPDATED
from exdbsql.schema.base.preemption import give_way, preempted
from exdbsql.schema.model.triggers import Event

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

Accept = Callable[[Row], Row] | None
"""Computes the generated columns of a row, and tests NOT NULL and CHECK. None if there is nothing to do."""


class Target(NamedTuple):
    """What one change does.

    Attributes:
        store: None for a view.
        events: in the order of their BEFORE STATEMENT triggers.
        columns: those that SET names.
    """

    relation: RelationTriggers
    store: TableStore | None
    events: tuple[Event, ...]
    columns: tuple[str, ...] = ()


class TriggeredStatement:
    """One run of a statement, as a context manager. An error undoes the statement and its triggers.

    Args:
        relations: the triggers of the tables that referential actions reach.
        names: the relation of each change. Of several changes to one row, only the first applies.

    Attributes:
        reads: shows the tables as the statement found them. It is a `StatementReads` if writes may precede a read.
    """

    def __init__(self, txn: "Transaction", relations: Mapping[str, RelationTriggers], names: tuple[str, ...]) -> None:
        self.txn = txn
        self.reads: Any = txn
        self.writes = Writes(txn)
        self._relations, self._names = relations, names
        self._is_replica = txn.given_values.is_replica
        self._transitions: dict[tuple[str, Event], Transition] = {}
        self._queue: list[Events] = []
        self._open: Events | None = None
        self._changed: set[tuple[TableStore, Key]] | None = set() if len(names) > 1 else None

    def __enter__(self) -> Self:
        txn = self.txn
        self._before = txn.changing, txn.has_savepoints, txn.trigger_depth, txn.deferred_events, txn.statement_start
        txn.statement_start = StatementStart(txn)
        txn.changing += self._names
        txn.has_savepoints = True
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        txn = self.txn
        txn.changing, txn.has_savepoints, txn.trigger_depth, events, txn.statement_start = self._before
        if kind is not None:
            txn.deferred_events = events
            self.writes.undo()

    # Statement triggers

    def has_triggers(self, store: TableStore) -> bool:
        """Whether a referential action on a table may fire triggers."""
        return store.name in self._relations

    def triggers_of(self, store: TableStore, event: Event, columns: tuple[str, ...]) -> EventTriggers:
        """The triggers that a referential action fires."""
        relation = self._relations.get(store.name) or RelationTriggers(store.definition)
        return relation.select(event, columns, self._is_replica)

    def _select(self, target: Target, event: Event) -> EventTriggers:
        return target.relation.select(event, target.columns, self._is_replica)

    def begin(self, target: Target) -> None:
        """Fire the BEFORE STATEMENT triggers of a change."""
        for event in target.events:
            self.before_statement(self._select(target, event))

    def end(self, target: Target) -> None:
        """Queue the AFTER STATEMENT triggers of a change."""
        for event in reversed(target.events):
            self.after_statement(self._select(target, event))

    def before_statement(self, triggers: EventTriggers) -> None:
        """Fire the BEFORE STATEMENT triggers, unless an earlier change of this statement has."""
        transition = self._transitions.get(triggers.key)
        if transition is None or transition.is_closed:
            transition = self._transitions[triggers.key] = Transition()
            if triggers.before_statement:
                for trigger in triggers.before_statement:
                    event = None, None, None, applying(self.txn, (trigger,), None, None)
                    fire(self.txn, Events(triggers, transition, None, []), [event])

    def after_statement(self, triggers: EventTriggers) -> None:
        """Queue the AFTER STATEMENT triggers, in the place of an earlier event that has not fired."""
        if triggers.after_statement:
            transition = self._transitions[triggers.key]
            if transition.statement_event is not None:
                transition.statement_event.rows.clear()
            event = None, None, None, applying(self.txn, triggers.after_statement, None, None)
            transition.statement_event = Events(triggers, transition, None, [event])
            self._queue.append(transition.statement_event)
            self._open = None

    def finish(self) -> None:
        """Enforce foreign keys, and fire the AFTER triggers."""
        txn = self.txn
        self._changed, self.reads = None, txn
        if txn.counts_memory:
            deferred.check_memory(txn, sum(len(events.rows) for events in self._queue))
        for events in self._queue:  # it grows meanwhile
            if events is self._open:
                self._open = None
            if events.store is None:
                fire(txn, events, events.rows)
            elif events.rows:
                fire_with_references(self, events, events.store)

    # Changes. Each returns the written or deleted rows, with None for those that were skipped.

    def insert(self, target: Target, rows: Sequence[Row], accept: Accept) -> Sequence[Row | None]:
        """Insert rows."""
        nothing = [None] * len(rows)
        return self.change_rows(self._select(target, "INSERT"), target.store, nothing, nothing, rows, accept)

    def update(self, target: Target, items: Sequence[Sequence[Any]], accept: Accept) -> Sequence[Row | None]:
        """Replace rows. An item begins with the key and the new row. The key of a view's row is that row."""
        return self._change_items(target, "UPDATE", items, [item[1] for item in items], accept)

    def delete(self, target: Target, items: Sequence[Sequence[Any]]) -> Sequence[Row | None]:
        """Delete rows. An item begins with the key."""
        return self._change_items(target, "DELETE", items, None, None)

    def _change_items(
        self, target: Target, event: Event, items: Sequence[Sequence[Any]], news: Sequence[Row] | None, accept: Accept
    ) -> Sequence[Row | None]:
        keys = [item[0] for item in items]
        olds = keys if target.store is None else self.reads.get_each(target.store, keys)
        return self.change_rows(self._select(target, event), target.store, keys, olds, news, accept)

    def merge(self, target: Target, actions: Sequence[tuple[str, Key, Row | None]], accept: Accept) -> int:
        """Carry out the actions of MERGE, and return how many took effect."""
        store = target.store
        assert store is not None
        olds = iter(self.reads.get_each(store, [key for kind, key, _ in actions if kind != "insert"]))
        by_kind = {event.lower(): self._select(target, event) for event in target.events}
        for kind, triggers in by_kind.items():
            self._lock(triggers, store, (action[1] for action in actions if action[0] == kind))
        done: list[Row | None] = []
        for kind, key, new in actions:
            done += self._change_each(
                by_kind[kind], store, [(key, None if kind == "insert" else next(olds), new)], accept
            )
        self.writes.end_change(store)
        return len(done) - done.count(None)

    def upsert(
        self,
        target: Target,
        rows: Sequence[Row],
        accept: Accept,
        conflicting: Callable[[Row, set[Key]], tuple[Key, Row] | None],
        merged: Callable[[Row, Row], Row | None] | None,
    ) -> Iterator[tuple[Row, bool]]:
        """Run INSERT ... ON CONFLICT. Yield the written rows, each with whether it was updated.

        ``conflicting(row, keys written so far)`` finds and locks the existing row. ``merged(old, row)`` is DO UPDATE.
        """
        store, inserts = target.store, self._select(target, "INSERT")
        assert store is not None
        touched: set[Key] = set()
        for proposed in rows:
            if (row := self._before_row(inserts, store, None, None, proposed, accept)) is None:
                continue
            if (found := conflicting(row, touched)) is None:
                touched.add(self._write(inserts, store, None, None, row))
                yield row, False
            elif merged is not None and (new := merged(found[1], row)) is not None:
                updates = self._select(target, "UPDATE")
                if (new := self._before_row(updates, store, *found, new, accept)) is not None:
                    touched.add(self._write(updates, store, *found, new))
                    yield new, True
        self.writes.end_change(store)

    def change_rows(
        self,
        triggers: EventTriggers,
        store: TableStore | None,
        keys: Sequence[Key],
        olds: Sequence[Row | None],
        news: Sequence[Row] | None,
        accept: Accept,
    ) -> Sequence[Row | None]:
        """Apply one event to rows. `news` is None for a deletion."""
        changes = zip(keys, olds, news or repeat(None), strict=False)
        if store is None:
            return [self._call_row_triggers(triggers, old, new) for _, old, new in changes]
        if not keys:
            return ()
        self._lock(triggers, store, keys)
        if triggers.before_row or triggers.before_statement or self.reads is not self.txn or len(keys) == 1:
            done = self._change_each(triggers, store, changes, accept)
        else:
            done = self._change_batch(triggers, store, keys, olds, news, accept)
        self.writes.end_change(store)
        return done

    def _change_each(
        self,
        triggers: EventTriggers,
        store: TableStore,
        changes: Iterable[tuple[Key, Row | None, Row | None]],
        accept: Accept,
    ) -> Sequence[Row | None]:
        done: list[Row | None] = []
        events: list[RowEvent] = []
        changed, before_row, write = self._changed, self._before_row, self.writes.one
        for key, old, new in changes:
            is_done = changed is not None and old is not None and (store, key) in changed
            done.append(row := None if is_done else before_row(triggers, store, key, old, new, accept))
            if row is not None:
                row = None if new is None else row
                events.append((write(store, key, old, row), old, row, None))
                if changed is not None:
                    changed.add((store, key))
        self._queue_rows(triggers, store, events)
        return done

    def _change_batch(
        self,
        triggers: EventTriggers,
        store: TableStore,
        keys: Sequence[Key],
        olds: Sequence[Row | None],
        news: Sequence[Row] | None,
        accept: Accept,
    ) -> Sequence[Row | None]:
        if news is None:
            self.txn.delete_many(store, keys)
        else:
            news = news if accept is None else list(map(accept, news))
            keys = self.writes.insert(store, news) if olds[0] is None else self.writes.update(store, keys, news)
        self._queue_rows(triggers, store, zip(keys, olds, news or repeat(None), repeat(None)))
        return news or olds

    # Single rows

    def _before_row(
        self, triggers: EventTriggers, store: TableStore, key: Key, old: Row | None, new: Row | None, accept: Accept
    ) -> Row | None:
        """The row to write or delete, or None if a trigger skips it."""
        get, row = self.txn.get, old if new is None else new
        if triggers.before_row:
            if old is not None and get(store, key) is not old:
                raise already_modified("updated")
            if triggers.generated and new is not None:
                new = tuple([None if at in triggers.generated else value for at, value in enumerate(new)])
            if (row := self._call_row_triggers(triggers, old, new)) is None:
                return None
        if old is not None and get(store, key) is not old:
            raise already_modified("deleted" if new is None else "updated")
        return row if accept is None or new is None or row is None else accept(row)

    def _lock(self, triggers: EventTriggers, store: TableStore, keys: Iterable[Key]) -> None:
        """Lock rows even if a trigger skips or refuses them, because their latest versions may have another outcome."""
        if self.txn.needs is not None and triggers.before_row and triggers.event != "INSERT":
            self.txn.needs.add(store, keys, REPLACED if triggers.event == "DELETE" else UPDATED)

    def _call_row_triggers(self, triggers: EventTriggers, old: Row | None, new: Row | None) -> Row | None:
        """Call the BEFORE or INSTEAD OF triggers. `__exit__` restores the depth after an error."""
        txn, transition = self.txn, self._transitions[triggers.key]
        if preempted:
            give_way()
        for trigger in triggers.before_row:
            if trigger.condition is None or trigger.condition(txn, old, new):
                function = transition.functions.get(trigger) or transition.function(txn, trigger)
                txn.trigger_depth += 1
                row = function(txn, old, new)
                txn.trigger_depth -= 1
                if row is None:
                    return None
                if new is not None:
                    new = row
        return old if new is None else new

    def _write(self, triggers: EventTriggers, store: TableStore, key: Key, old: Row | None, new: Row | None) -> Key:
        if self._changed is not None:
            self._changed.add((store, key))
        key = self.writes.one(store, key, old, new)
        self._queue_rows(triggers, store, ((key, old, new, None),))
        return key

    def _queue_rows(self, triggers: EventTriggers, store: TableStore, events: Iterable[RowEvent]) -> None:
        queue, transition = self._queue, self._transitions[triggers.key]
        if triggers.has_after_conditions:
            events = [(key, old, new, applying(self.txn, triggers.after_row, old, new)) for key, old, new, _ in events]
        if triggers.has_transition_tables:
            events = list(events)
            transition.old_rows += [event[1] for event in events if event[1] is not None]
            transition.new_rows += [event[2] for event in events if event[2] is not None]
        if self._open is None or self._open.triggers is not triggers or self._open.transition is not transition:
            self._open = Events(triggers, transition, store, [])
            queue.append(self._open)
        self._open.rows.extend(events)
