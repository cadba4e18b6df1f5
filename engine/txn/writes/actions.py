"""The AFTER step of changed rows: referential actions, foreign key checks and triggers.

An action is a change of the referencing table, and fires its triggers. As in PostgreSQL, it runs as that table's owner.
Tables whose keys are not enforced get waivers instead (:mod:`exdbsql.engine.txn.waivers`).
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.txn.integrity.constraints import partition_violation
from exdbsql.engine.txn.integrity.foreign_keys import Reference
from exdbsql.engine.txn.integrity.reference_casts import cascaded
from exdbsql.engine.txn.large import pending_rows
from exdbsql.engine.txn.large.backlog import gathered
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.triggers.events import Events, RowEvent, fire
from exdbsql.engine.txn.waivers import is_enforced, waive
from exdbsql.engine.txn.writes.partitions import PartitionWriter, in_root, routing_of
from exdbsql.engine.txn.writes.references import (
    Child,
    Gone,
    check_children,
    check_references,
    lock_table,
    locked_children,
)
from exdbsql.schema.isolation.lock_modes import KEY_SHARE, REPLACED, ROW_EXCLUSIVE_LOCK, ROW_SHARE_LOCK, UPDATED
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.table import ONLY_CHECKS, ReferentialAction
from exdbsql.schema.model.partitioning.partition_tree import all_copies, original_of
from exdbsql.schema.model.published import require_identity
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

if TYPE_CHECKING:
    from exdbsql.engine.txn.writes.statement import Statement

_MOST_SCANS: Final = 16
"""Without an index on the referencing columns, more rows than this are handled together."""


def run_after(statement: Statement, events: Events, store: StoredTable) -> None:
    """Enforce the foreign keys for the events of a table, and fire their triggers."""
    txn, triggers, rows = statement.txn, events.triggers, events.rows
    links = txn.links
    incoming = () if triggers.event == "INSERT" else links.incoming.get(store, ())
    outgoing = () if triggers.event == "DELETE" else links.outgoing.get(store, ())
    is_observed = triggers.has_early or (incoming and any(statement.has_triggers(one.child) for one in incoming))
    for part in [[row] for row in rows] if is_observed and _may_go_singly(incoming, rows) else [rows]:
        if preempted:
            give_way()
        if triggers.has_early:
            fire(txn, events, _only(events, part, early=True))
        for reference in incoming:
            if statement.moved and reference.tree is not None and triggers.event == "DELETE":
                for key, old, _, _ in part:
                    new = statement.moved.get((store.definition.id, key), None)
                    if gone := _gone(reference, [(key, old, new, None)]):
                        _act(statement, reference, gone, deletes=new is None)
            elif gone := _gone(reference, part):
                _act(statement, reference, gone, deletes=triggers.event == "DELETE")
        if outgoing:  # As in PostgreSQL, a row that was written before is checked even if it keeps its references.
            rewritten = statement.rewritten.get(store, ())
            changed = {key: None if key in rewritten else old for key, old, _, _ in part}
            statement.checks.append((check_references, store, changed))
        if statement.fires_triggers:
            statement.run_checks()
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
            is_indexed = reference.children or reference.by_prefix or (reference.padded and reference.by_part)
            if len(gone) > _MOST_SCANS and not is_indexed:
                return False
            if any(new is not None and reference.parent_value(new) in gone for new in gone.values()):
                return False
    return True


def awaits_later_rows(txn: Transaction, events: Events, unplaced: Collection[StoredTable]) -> bool:
    """Whether an updated row has taken a referenced value that a later row must free. See `_may_go_singly`."""
    store = events.store
    for reference in txn.links.incoming.get(store, ()) if store and events.triggers.event == "UPDATE" else ():
        if reference.key.on_update is ReferentialAction.CASCADE:
            index = reference.parents.index
            for value in map(index.value_of, filter(None, _gone(reference, events.rows).values())):
                if store in unplaced or not (index.is_null(value) or len([*txn.seek(index, value)]) < 2):
                    return True
    return False


def _gone(reference: Reference, rows: Sequence[RowEvent]) -> Gone:
    read = reference.parent_value
    return {
        value: new
        for _, old, new, _ in rows
        if old is not None
        and not reference.is_null(value := read(old))
        and (new is None or read(new) != value or _is_respelled(reference, old, new))
    }


def _is_respelled(reference: Reference, old: Row, new: Row) -> bool:
    """Whether equal keys differ, as 1.0 and 1.00 do. An action passes such a change on."""
    columns = reference.parent.definition.columns
    return any(
        old[at] is not new[at] and columns[at].type.format(old[at]) != columns[at].type.format(new[at])
        for at in reference.parent_positions
    )


def _act(statement: Statement, reference: Reference, gone: Gone, *, deletes: bool) -> None:
    txn, key = statement.txn, reference.key
    action = key.on_delete if deletes else key.on_update
    if not is_enforced(txn, reference.parent):
        waive(txn, reference, gone)
        return
    is_deferred = action is ReferentialAction.NO_ACTION and txn.deferral.is_deferred(key)
    lock_table(txn, reference.child, ROW_SHARE_LOCK if action in ONLY_CHECKS else ROW_EXCLUSIVE_LOCK, is_deferred)
    if action is ReferentialAction.NO_ACTION:
        if not is_deferred:
            statement.checks.append((check_children, reference, gone))
        elif not deletes and key.on_delete is not ReferentialAction.NO_ACTION:
            txn.defers_key_change = True  # The commit could take this UPDATE for a DELETE.
    elif action is ReferentialAction.RESTRICT:
        for value, _, _ in locked_children(txn, reference, gone, KEY_SHARE):
            raise reference.remaining_child(value)
    elif reference.child.definition.partition_key or reference.child.definition.partition_of:
        _act_on_partitions(statement, reference, action, gone, deletes)
    else:
        change = partial(_change_children, statement, reference, action, gone, deletes)
        may_leave_rows = action is ReferentialAction.SET_DEFAULT or statement.has_triggers(reference.child)
        if owner := _other_owner(txn, reference.child, runs_code=may_leave_rows):
            txn.given_values.run_as(owner, change)
        else:
            change()
        if may_leave_rows:  # A BEFORE trigger may have kept a row, and the default may be the removed value.
            statement.checks.append((check_children, reference, gone))


def _other_owner(txn: Transaction, store: StoredTable, *, runs_code: bool) -> str | None:
    """The table's owner, if the action evaluates defaults, checks or triggers that must not run as the current role."""
    if txn.given_values.settings is None or not (runs_code or txn.row_rules(store).checks_use_session):
        return None
    owner = txn.access_to(store.name).acl(ObjectKey("table", store.name)).owner
    return None if owner == txn.given_values.current_user else owner


def _change_children(
    statement: Statement, reference: Reference, action: ReferentialAction, gone: Gone, deletes: bool
) -> None:
    txn, store = statement.txn, reference.child
    removes = deletes and action is ReferentialAction.CASCADE
    columns = (deletes and reference.key.on_delete_columns) or reference.key.columns
    if txn.dictionary.publications:
        require_identity(txn.dictionary, store.name, "delete" if removes else "update")
    triggers = statement.triggers_of(store, "DELETE" if removes else "UPDATE", columns)
    children = locked_children(txn, reference, gone, REPLACED if removes else UPDATED)
    txn.trigger_depth += 1  # PostgreSQL runs an action as a trigger.
    try:
        statement.before_statement(triggers)
        accepted = txn.row_rules(store).accepted
        if store.definition.partition_of is not None:
            accepted = partial(_accepted_in_partition, store, admits(txn.dictionary, store.name))
        is_short = len(children) <= pending_rows.ONE_BATCH and not txn.has_spilled
        for batch in ([*children],) if is_short else _batches(statement, store, children):
            rows = [None] * len(batch) if removes else _new_rows(txn, reference, action, gone, columns, batch)
            if triggers.before_row or triggers.before_statement or txn.row_rules(store).checks_use_session:
                for (_, key, old), new in zip(yielding(batch), rows, strict=True):
                    if (row := statement.before_row(triggers, store, key, old, new)) is not None:
                        statement.write_row(triggers, store, key, old, None if removes else accepted(row, txn, old))
            else:
                writes = {key: row and accepted(row, txn, old) for (_, key, old), row in zip(batch, rows, strict=True)}
                statement.change(triggers, store, writes, {key: old for _, key, old in batch})
        statement.check_keys()
        statement.after_statement(triggers)
    finally:
        txn.trigger_depth -= 1


def _batches(statement: Statement, store: StoredTable, children: Iterable[Child]) -> Iterator[list[Child]]:
    for batch in pending_rows.target_batches(statement.txn, store, children):
        yield [*batch]
        if statement.txn.has_spilled:
            statement.spill()


def _act_on_partitions(
    statement: Statement, reference: Reference, action: ReferentialAction, gone: Gone, deletes: bool
) -> None:
    """The table that declares the key acts for all its copies, because a row may move between their leaves."""
    txn = statement.txn
    if action is ReferentialAction.SET_DEFAULT or statement.has_triggers(reference.child):
        statement.checks.append((check_children, reference, gone))
    table = txn.dictionary.tables[reference.child.name]
    if original_of(table, reference.key.name, "foreign key") is None:
        function = _change_children if table.partition_key is None else _change_leaves
        change = partial(function, statement, reference, action, gone, deletes)
        if owner := _other_owner(txn, reference.child, runs_code=True):
            txn.given_values.run_as(owner, change)
        else:
            change()


def _change_leaves(
    statement: Statement, reference: Reference, action: ReferentialAction, gone: Gone, deletes: bool
) -> None:
    """Like `_change_children`, for a partitioned table. All rows are found before the first one changes."""
    txn, removes = statement.txn, deletes and action is ReferentialAction.CASCADE
    columns = (deletes and reference.key.on_delete_columns) or reference.key.columns
    triggers = statement.triggers_of(reference.child, "DELETE" if removes else "UPDATE", columns)
    table = txn.dictionary.tables[reference.child.name]
    routing = routing_of(txn.definitions, table, columns, is_observed=True)
    for leaf in routing.tree.leaves:
        lock_table(txn, leaf.store, ROW_EXCLUSIVE_LOCK)
    names = {(one.name, name) for one, name in all_copies(txn.dictionary, table, reference.key.name, "foreign key")}
    copies = {one.child: one for one in txn.links.incoming[reference.parent] if one.name in names}
    found = (
        (value, (leaf.number, key), in_root(leaf, row))
        for leaf in routing.tree.leaves
        for value, key, row in locked_children(txn, copies[leaf.store], gone, REPLACED if removes else UPDATED)
    )
    children = gathered(txn, found) if routing.tree.is_on_disk or txn.has_spilled else [*found]
    writer = PartitionWriter(statement, routing)
    txn.trigger_depth += 1
    try:
        statement.before_statement(triggers)
        for batch in _batches(statement, reference.child, children):
            rows = [None] * len(batch) if removes else _new_rows(txn, reference, action, gone, columns, batch)
            for (_, key, old), new in zip(yielding(batch), rows, strict=True):
                if new is None:
                    if writer.before_delete(key, old) is not None:
                        writer.delete(triggers, key, old)
                elif (row := writer.before_update(triggers, key, old, new)) is not None:
                    writer.update(triggers, key, old, writer.accepted(row, old))
        statement.check_keys()
        statement.after_statement(triggers)
    finally:
        txn.trigger_depth -= 1


def _accepted_in_partition(
    store: StoredTable, fits: Callable[[Row], bool], row: Row, txn: Transaction, old: Row
) -> Row:
    if not fits(row):
        partition_violation(store.name)
    return txn.row_rules(store).accepted(row, txn, old)


def _new_rows(
    txn: Transaction,
    reference: Reference,
    action: ReferentialAction,
    gone: Gone,
    columns: Sequence[str],
    children: Sequence[Child],
) -> Sequence[Row | None]:
    """The referencing rows after an action that sets `columns`."""
    store, rows = reference.child, []
    positions = store.definition.column_positions(columns)
    defaults = txn.row_rules(store).defaults(txn) if children and action is ReferentialAction.SET_DEFAULT else None
    for value, _, row in children:
        if preempted:
            give_way()
        new, parent_row = list(row), gone[value]
        for at in positions:
            if action is ReferentialAction.CASCADE:
                assert parent_row is not None
                source = reference.parent_positions[reference.child_positions.index(at)]
                new[at], own_type = parent_row[source], store.definition.columns[at].type
                if new[at] is not None and own_type != (other := reference.parent.definition.columns[source].type):
                    if reference.uses_casts():
                        new[at] = cascaded(new[at], other, own_type)
                    new[at] = own_type.coerce(new[at])
            else:
                new[at] = None if defaults is None else defaults[at]
        rows.append(tuple(new))
    return rows
