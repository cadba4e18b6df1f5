"""Referential actions and immediate foreign key checks at the end of a statement.

1. Each referenced value that the statement removed triggers its actions. CASCADE, SET NULL and SET DEFAULT change the
   referencing rows. RESTRICT raises an error. This repeats until the actions remove no further values.
   As in PostgreSQL, the defaults and checks of a referencing table run as its owner.
2. Each immediate foreign key is checked. Neither a row left by NO ACTION nor a written row may reference a missing
   value.

Both steps skip the tables whose keys are not enforced (:mod:`exdbsql.engine.txn.waivers`).
They use the transaction's view. Concurrent changes and deferred constraints are checked at commit
(:mod:`exdbsql.engine.txn.foreign_key_checks`).
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from exdbsql.engine.mvcc.overlay import ABSENT, Overlay
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, Reference, Value
from exdbsql.engine.txn.waivers import is_enforced, waive, waivers_of
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.model.access import ObjectKey
from exdbsql.schema.model.table import ReferentialAction

if TYPE_CHECKING:
    from exdbsql.engine.txn.transaction import Transaction

UndoEntry = tuple[Overlay, Any, Any]
"""(buffer, keys, what it held before)."""

Move = tuple[TableStore, Key, Key, Row]
"""(table, old key, new key, new row)."""

Gone = dict[Value, Row | None]
"""A referenced value that was taken away -> the row that it became, or None."""


def settle_statement(transaction: "Transaction", links: ForeignKeyGraph, undo: Sequence[UndoEntry], start: int) -> None:
    """Run the actions for what the statement did, and check what it wrote.

    Args:
        transaction: whose statement it is.
        links: the foreign keys that it sees.
        undo: its undo log, which grows with what the actions do.
        start: where the statement begins in it.

    Raises:
        IntegrityError: 23503, a foreign key would be broken; 23502 or 23514, an action breaks another constraint.
    """
    left: dict[Reference, Gone] = {}
    done, placed = start, 0
    while done < len(undo):
        moves = transaction.placed_moves[placed:]
        removed = [
            (reference, _gone_values(reference, overlay, before, _new_keys(overlay.store, moves)))
            for overlay, before in changed_rows(transaction, links.incoming, undo[done:]).items()
            for reference in links.incoming[overlay.store]
        ]
        done, placed = len(undo), placed + len(moves)
        for reference, gone in removed:
            if not is_enforced(transaction, reference.parent):
                waive(transaction, reference, gone)
            elif gone:
                _act(transaction, links, reference, gone, left.setdefault(reference, {}))
    for reference, gone in left.items():
        if gone and not transaction.deferral.is_deferred(reference.key):
            check_children(transaction, reference, gone)
    written: dict[Overlay, list[Key]] = {}
    for overlay, keys, _ in undo[start:]:
        if overlay.store in links.outgoing:
            written.setdefault(overlay, []).extend(keys)
    for overlay, wanted in written.items():
        for reference in links.outgoing[overlay.store]:
            if not is_enforced(transaction, overlay.store):
                waive(transaction, reference, map(reference.child_value, filter(None, map(overlay.writes.get, wanted))))
            elif not transaction.deferral.is_deferred(reference.key):
                check_written(transaction, reference, overlay, wanted, undo[start:])


def check_written(
    transaction: "Transaction",
    reference: Reference,
    overlay: Overlay,
    keys: Sequence[Key],
    entries: Sequence[UndoEntry],
) -> None:
    """Check the references of the rows that `entries` wrote. An orphan may keep its reference."""
    with suppress(IntegrityError):
        check_parents(transaction, reference, filter(None, map(overlay.writes.get, keys)))
        return
    check_parents(transaction, reference, rows_to_check(transaction, reference, overlay, keys))
    check_parents(transaction, reference, _written_again(overlay, entries))


def _written_again(overlay: Overlay, entries: Sequence[UndoEntry]) -> list[Row]:
    """Rows under keys that an earlier statement wrote or deleted. PostgreSQL checks these even if the reference
    stays.
    """
    first = {key: previous for buffer, keys, previous in reversed(entries) if buffer is overlay for key in keys}
    rows = (overlay.writes.get(key) for key, previous in first.items() if previous is not ABSENT)
    return [row for row in rows if row is not None]


def rows_to_check(transaction: "Transaction", reference: Reference, overlay: Overlay, keys: Iterable[Key]) -> list[Row]:
    """The written rows that need a parent. A row that keeps its old reference needs none."""
    store, read = overlay.store, reference.child_value
    written = [(key, overlay.writes.get(key)) for key in keys]
    kept: set[Key] = set()
    new_keys = _new_keys(store, transaction.placed_moves)
    for key, _ in written:
        old = store.get(key, transaction.snapshot)
        new_key = new_keys.get(key, key)
        new = overlay.writes.get(new_key)
        if old is not None and new is not None and read(old) == read(new):
            kept.add(new_key)
    return [row for key, row in written if row is not None and key not in kept]


def changed_rows(
    transaction: "Transaction", wanted: Mapping[Any, object], entries: Iterable[UndoEntry]
) -> dict[Overlay, dict[Key, Row]]:
    """The rows that `entries` replaced in the tables that are `wanted`, as they were before the first of these."""
    found: dict[Overlay, dict[Key, Row]] = {}
    seen: dict[Overlay, set[Key]] = {}
    for overlay, keys, previous in entries:
        store = overlay.store
        if store not in wanted:
            continue
        known = seen.setdefault(overlay, set())
        if previous is ABSENT and not known:
            rows = store.get_many(keys)
            if store.changed_at <= transaction.snapshot:
                known.update(keys)
                found[overlay] = {key: row for key, row in zip(keys, rows, strict=True) if row} if any(rows) else {}
                continue
        for key in keys:
            if key in known:
                continue
            known.add(key)
            row = previous
            if previous is ABSENT:
                row = store.get(key, transaction.snapshot)
            if row is not None:
                found.setdefault(overlay, {})[key] = row
    return found


def _new_keys(store: TableStore, placed: Iterable[list[Move]]) -> dict[Key, Key]:
    """For each moved row of a table, the key before the first move and the key after the last one."""
    first_keys: dict[Key, Key] = {}
    for moves in placed:
        first_keys |= {new: first_keys.pop(old, old) for table, old, new, _ in moves if table is store}
    return {first: last for last, first in first_keys.items()}


def _gone_values(reference: Reference, overlay: Overlay, before: Mapping[Key, Row], new_keys: dict[Key, Key]) -> Gone:
    """The values that rows have lost. Another row may have taken over such a value, and the key too."""
    read, taken_over = reference.parent_value, set(new_keys.values())
    gone: Gone = {}
    for key, old in before.items():
        value = read(old)
        if reference.is_null(value):
            continue
        if key in new_keys:
            new = overlay.writes.get(new_keys[key])
        else:
            new = None if key in taken_over else overlay.writes.get(key)
        if new is None or read(new) != value:
            gone[value] = new
    return gone


def _act(transaction: "Transaction", links: ForeignKeyGraph, reference: Reference, gone: Gone, left: Gone) -> None:
    key = reference.key
    deleted: Gone = {value: new for value, new in gone.items() if new is None}
    changed: Gone = {value: new for value, new in gone.items() if new is not None}
    for action, values, columns in (
        (key.on_delete, deleted, key.on_delete_columns or key.columns),
        (key.on_update, changed, key.columns),
    ):
        if not values:
            continue
        if action is ReferentialAction.NO_ACTION:
            left.update(values)
            if values is changed:
                note_key_change(transaction, reference)
            continue
        children = reference.children_seen(transaction, values)
        if not children:
            continue
        if action is ReferentialAction.RESTRICT:
            raise reference.remaining_child(children[0][0])
        if action is ReferentialAction.CASCADE and values is deleted:
            transaction.delete_many(reference.child, [child_key for _, child_key, _ in children])
            continue
        change = partial(_change_children, transaction, reference, action, values, columns, children)
        if owner := other_owner(transaction, reference.child, action):
            transaction.given_values.run_as(owner, change)
        else:
            change()
        if action is ReferentialAction.SET_DEFAULT:  # the default may be the removed value
            check_children(transaction, reference, values)


def note_key_change(transaction: "Transaction", reference: Reference) -> None:
    """Record that an UPDATE under NO ACTION has removed a referenced value, if the commit could take it for a DELETE."""
    if transaction.deferral.is_deferred(reference.key) and reference.key.on_delete is not ReferentialAction.NO_ACTION:
        transaction.defers_key_change = True


def other_owner(
    transaction: "Transaction", store: TableStore, action: ReferentialAction, *, has_triggers: bool = False
) -> str | None:
    """The table's owner, if the action evaluates defaults, checks or triggers that must not run as the current role."""
    if transaction.given_values.settings is None:
        return None
    if not (has_triggers or action is ReferentialAction.SET_DEFAULT or transaction.row_rules(store).checks_use_session):
        return None
    owner = transaction.access_to(store.name).acl(ObjectKey("table", store.name)).owner
    return None if owner == transaction.given_values.current_user else owner


def _change_children(
    transaction: "Transaction",
    reference: Reference,
    action: ReferentialAction,
    values: Gone,
    columns: Sequence[str],
    children: Sequence[tuple[Value, Key, Row]],
) -> None:
    store = reference.child
    accepted = transaction.row_rules(store).accepted
    rows = changed_children(transaction, reference, action, values, columns, children)
    for (_, key, _), row in zip(children, rows, strict=True):
        transaction.update(store, key, accepted(row, transaction))
    transaction.place_moved_rows()


def changed_children(
    transaction: "Transaction",
    reference: Reference,
    action: ReferentialAction,
    values: Gone,
    columns: Sequence[str],
    children: Sequence[tuple[Value, Key, Row]],
) -> list[Row]:
    """The referencing rows after an action that sets `columns`."""
    store, rows = reference.child, []
    positions = store.definition.column_positions(columns)
    defaults = (
        transaction.row_rules(store).defaults(transaction)
        if children and action is ReferentialAction.SET_DEFAULT
        else None
    )
    for value, _, row in children:
        new = list(row)
        parent_row = values[value]
        for at in positions:
            if action is ReferentialAction.CASCADE:
                assert parent_row is not None
                source = reference.parent_positions[reference.child_positions.index(at)]
                new[at], own_type = parent_row[source], store.definition.columns[at].type
                if new[at] is not None and own_type != reference.parent.definition.columns[source].type:
                    new[at] = own_type.coerce(new[at])
            else:
                new[at] = None if defaults is None else defaults[at]
        rows.append(tuple(new))
    return rows


def check_children(transaction: "Transaction", reference: Reference, gone: Gone) -> None:
    """Raise IntegrityError 23503 if a row still references a removed value."""
    really = {value: None for value in gone if not reference.parent_is_seen(transaction, value)}
    if really:
        for value, _, _ in reference.children_seen(transaction, really):
            raise reference.remaining_child(value)


def check_parents(transaction: "Transaction", reference: Reference, rows: Iterable[Row]) -> None:
    """Raise IntegrityError 23503 if a row references a missing value."""
    for value in dict.fromkeys(map(reference.child_value, rows)):
        if reference.is_null(value):
            reference.check_match(value)
        elif not reference.parent_is_seen(transaction, value):
            raise reference.missing_parent(value)


def check_all(transaction: "Transaction", references: Iterable[Reference]) -> None:
    """Check foreign keys for everything that the transaction has written: SET CONSTRAINTS ... IMMEDIATE.

    Raises:
        IntegrityError: 23503.
    """
    waivers = waivers_of(transaction)
    for reference in references:
        waived = waivers.get(reference.name, ())
        child = transaction.by_table.get(reference.child)
        if child is not None:
            rows = rows_to_check(transaction, reference, child, child.writes)
            check_parents(transaction, reference, (row for row in rows if reference.child_value(row) not in waived))
        parent = transaction.by_table.get(reference.parent)
        if parent is not None:
            store = reference.parent
            olds = (store.get(key, transaction.snapshot) for key in parent.writes)
            values = {reference.parent_value(row): None for row in olds if row is not None}
            check_children(
                transaction, reference, {v: None for v in values if not (reference.is_null(v) or v in waived)}
            )
