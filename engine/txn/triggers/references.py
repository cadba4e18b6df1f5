"""Foreign keys in a statement with triggers. An action is a change of the referencing table, and fires its triggers."""

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.foreign_key_actions import (
    Gone,
    changed_children,
    check_children,
    check_parents,
    note_key_change,
    other_owner,
)
from exdbsql.engine.txn.foreign_keys import Reference
from exdbsql.engine.txn.triggers.events import Events, RowEvent, fire
from exdbsql.engine.txn.waivers import is_enforced, waive
from exdbsql.schema.model.table import ReferentialAction
from exdbsql.schema.model.triggers import Event

if TYPE_CHECKING:
    from exdbsql.engine.txn.triggers.statement import TriggeredStatement

_MOST_SCANS: Final = 16
"""Without an index on the referencing columns, more rows than this are handled together."""


def fire_with_references(statement: "TriggeredStatement", events: Events, store: TableStore) -> None:
    """Enforce the foreign keys for the events of a table, and fire their triggers."""
    txn, triggers, rows = statement.txn, events.triggers, events.rows
    links = txn.links
    incoming = () if triggers.event == "INSERT" else links.incoming.get(store, ())
    outgoing = links.outgoing.get(store, ()) if triggers.event != "DELETE" else ()
    if not (incoming or outgoing):
        if triggers.after_row:
            fire(txn, events, rows)
        return
    is_observed = triggers.has_early or any(statement.has_triggers(one.child) for one in incoming)
    for part in [[row] for row in rows] if is_observed and _may_go_singly(incoming, rows) else [rows]:
        if triggers.has_early:
            fire(txn, events, _only(events, part, early=True))
        _act_and_check(statement, incoming, part)
        for reference in outgoing:
            _check_written(statement, reference, part)
        if triggers.after_row:
            fire(txn, events, _only(events, part, early=False) if triggers.has_early else part)


def _only(events: Events, rows: Sequence[RowEvent], *, early: bool) -> list[RowEvent]:
    every = events.triggers.after_row
    return [
        (key, old, new, [one for one in (every if triggers is None else triggers) if one.is_early is early])
        for key, old, new, triggers in rows
    ]


def _may_go_singly(incoming: Sequence[Reference], rows: Sequence[RowEvent]) -> bool:
    """If one row takes over the value of another, their referencing rows must be found before any of them changes."""
    for reference in incoming:
        if gone := _gone(reference, rows):
            if len(gone) > _MOST_SCANS and reference.children is None and reference.by_prefix is None:
                return False
            if any(new is not None and reference.parent_value(new) in gone for new in gone.values()):
                return False
    return True


def _gone(reference: Reference, rows: Sequence[RowEvent]) -> Gone:
    read = reference.parent_value
    changes = ((read(old), new) for _, old, new, _ in rows if old is not None)
    return {
        value: new for value, new in changes if (new is None or read(new) != value) and not reference.is_null(value)
    }


def _check_written(statement: "TriggeredStatement", reference: Reference, rows: Sequence[RowEvent]) -> None:
    txn, read, store = statement.txn, reference.child_value, reference.child
    if not is_enforced(txn, store):
        waive(txn, reference, [read(new) for _, _, new, _ in rows if new is not None])
    elif store in statement.writes.unproven and not txn.deferral.is_deferred(reference.key):
        keys = [key for key, old, new, _ in rows if new is not None and (old is None or read(old) != read(new))]
        check_parents(txn, reference, filter(None, txn.get_each(store, keys)))


def _act_and_check(statement: "TriggeredStatement", incoming: Sequence[Reference], rows: Sequence[RowEvent]) -> None:
    txn, deletes = statement.txn, rows[0][2] is None
    to_check: list[tuple[Reference, Gone]] = []
    for reference in incoming:
        if not (gone := _gone(reference, rows)):
            continue
        action = reference.key.on_delete if deletes else reference.key.on_update
        if not is_enforced(txn, reference.parent):
            waive(txn, reference, gone)
        elif action is ReferentialAction.NO_ACTION:
            if not txn.deferral.is_deferred(reference.key):
                to_check.append((reference, gone))
            elif not deletes:
                note_key_change(txn, reference)
        elif action is ReferentialAction.RESTRICT:
            for value, _, _ in reference.children_seen(txn, gone):
                raise reference.remaining_child(value)
        else:
            act = partial(_act, statement, reference, action, gone, deletes)
            if owner := other_owner(txn, reference.child, action, has_triggers=statement.has_triggers(reference.child)):
                txn.given_values.run_as(owner, act)
            else:
                act()
            # A BEFORE trigger may have kept a row, and the default may be the removed value.
            if action is ReferentialAction.SET_DEFAULT or statement.has_triggers(reference.child):
                to_check.append((reference, gone))
    for reference, gone in to_check:
        check_children(txn, reference, gone)


def _act(
    statement: "TriggeredStatement", reference: Reference, action: ReferentialAction, gone: Gone, deletes: bool
) -> None:
    txn, store = statement.txn, reference.child
    event: Event = "DELETE" if deletes and action is ReferentialAction.CASCADE else "UPDATE"
    columns = (deletes and reference.key.on_delete_columns) or reference.key.columns
    children = reference.children_seen(txn, gone)
    triggers = statement.triggers_of(store, event, columns)
    statement.before_statement(triggers)
    keys, olds = [key for _, key, _ in children], [row for _, _, row in children]
    news = None if event == "DELETE" else changed_children(txn, reference, action, gone, columns, children)
    accepted = txn.row_rules(store).accepted
    statement.change_rows(triggers, store, keys, olds, news, lambda row: accepted(row, txn))
    statement.after_statement(triggers)
