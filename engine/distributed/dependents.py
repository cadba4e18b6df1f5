"""Finds the changes that depend on rejected ones, and their causes. All functions and steps need the commit lock."""

from collections import deque
from collections.abc import Collection, Mapping
from itertools import chain

from exdbsql.engine.distributed.pieces import pieces
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE, PreparedExchange
from exdbsql.engine.distributed.rejections import Cause, Reason
from exdbsql.engine.distributed.rows_in_use import KeyLists
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.quarantine_blocks import Group, QuarantinedChange
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import ONLY_CHECKS
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION
from exdbsql.schema.threads.steps import Steps


def _is_to_primary_key(reference: Reference) -> bool:
    return reference.cast is None and reference.parents.index is reference.parent.primary


def causes_of(
    pending: PreparedExchange, links: ForeignKeyGraph, store: StoredTable, rows: Mapping[Key, Row]
) -> dict[Key, Cause]:
    """Return the causes of those rejected rows whose parent is absent, because it is rejected too.

    Only the entries of the exchange's senders count. An error must not tell a confined site the keys of others.
    """
    found: dict[Key, Cause] = {}
    senders = pending.incoming[store].senders
    for one in filter(_is_to_primary_key, links.outgoing.get(store, ()) if rows else ()):
        values = {key: value for key, row in rows.items() if not one.is_null(value := one.child_value(row))}
        absent = {value: one.parents.value(value) for value in set(values.values()) if not one.parent_keys(value)}
        causes = {
            parent: reason.cause or Cause.of(one.parent, parent, reason.text)
            for parent in absent.values()
            if (reason := pending.rejections.reason_for(one.parent, parent))
        }
        if one.parent.distributed and (others := set(absent.values()) - causes.keys()):
            entries = one.parent.distributed.conflicts.quarantine
            for entry in chain(*entries.search(others, among=lambda group: group.sender in senders)):
                own = Cause.of(one.parent, entry.key, entry.reason)
                causes.setdefault(entry.key, own._replace(row=entry.cause or own.row))
        found |= {key: causes[absent[value]] for key, value in values.items() if absent.get(value) in causes}
    return found


def reject_dependents(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Follow the references to primary keys from the rejected changes. Otherwise each level would take an attempt."""
    rejections, children = pending.rejections, dict[Reference, KeyLists]()
    due = deque[tuple[StoredTable, Key]]()
    for store, reasons in rejections.found.items():
        for keys in pieces(list(reasons)):
            rows = {key: row for key in keys if not reasons[key].cause and (row := pending.incoming[store].writes[key])}
            for key, cause in causes_of(pending, links, store, rows).items():
                reasons[key] = reasons[key]._replace(cause=cause)
            due += ((store, key) for key in keys)
            yield len(keys)

    def is_followed(one: Reference) -> bool:
        is_exact = one.key.is_valid and _is_to_primary_key(one)
        return is_exact and one.child in pending.incoming and one.parent in pending.incoming

    def reject(dependent: StoredTable, keys: Collection[Key], error: Error, cause: Cause) -> Steps[None]:
        reasons, reason = rejections.found.setdefault(dependent, {}), Reason.of(error)._replace(cause=cause)
        for some in pieces(keys):
            for key in (key for key in some if key not in reasons):
                if key in rejections.earlier.get(dependent, ()):
                    raise error
                rejections.note(reasons, key, reason)
                due.append((dependent, key))
            yield len(some)

    while due:
        store, key = due.popleft()
        kept, lost = store.newest(key), pending.incoming[store].writes[key]
        if kept is not None:
            for one in filter(is_followed, links.outgoing.get(store, ())):
                parents = () if one.is_null(value := one.child_value(kept)) else one.parent_keys(value)
                if deleted := [at for at in parents if pending.incoming[one.parent].writes.get(at, ()) is None]:
                    yield from reject(one.parent, deleted, one.remaining_child(value), _cause(pending, store, key))
        elif lost is not None:
            for one in filter(is_followed, links.incoming.get(store, ())):
                if one not in children:
                    children[one] = KeyLists(one, pending.new_map)
                    for at, new in pending.incoming[one.child].batches():
                        children[one].add((child, row) for child, row in zip(at, new, strict=True) if row)
                        yield len(at)
                if orphans := list(children[one].keys_of(value := one.parent_value(lost))):
                    yield from reject(one.child, orphans, one.missing_parent(value), _cause(pending, store, key))
        yield 1


def _cause(pending: PreparedExchange, store: StoredTable, key: Key) -> Cause:
    """Return the cause of the changes that depend on a key which this attempt has rejected."""
    reason = pending.rejections.found[store][key]
    return reason.cause or Cause.of(store, key, reason.text)


def reject_cascades(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Reject what ON DELETE has done on the author of a quarantined delete. It runs after `leave_gaps`."""
    rejections, due = pending.rejections, list[tuple[StoredTable, Key, int, int, Cause]]()
    references = [one for store in pending.incoming for one in links.outgoing.get(store, ()) if rejections.quotas]
    for one in (one for one in references if one.key.on_delete not in ONLY_CHECKS):
        for store in one.parent_stores:
            for entry in (yield from _deletes_above(pending, one, store)):
                own = Cause.of(store, entry.key, entry.reason)
                due.append((store, entry.key, entry.sender, node_of(entry.dot[0]), own))
    detached = dict[Reference, KeyLists]()
    for store, key, sender, author, cause in due:  # It grows meanwhile.
        for one in links.incoming.get(store, ()):
            incoming = pending.incoming.get(one.child)
            if incoming is None or one.key.on_delete in ONLY_CHECKS or (parent := store.newest(key)) is None:
                continue
            if one not in detached:
                detached[one] = yield from detached_children(pending, one)
            message = f"the change follows the quarantined delete of {key_text(store, key)} of table {store.name}"
            reason = Reason(FOREIGN_KEY_VIOLATION, message, "", cause)
            for children in pieces(
                detached[one].keys_of(one.parent_value(parent)) if sender in incoming.senders else ()
            ):
                for child, dot in zip(children, incoming.dots_of(children), strict=True):
                    is_by_author = dot and (dot[:2] == SETTLED_HERE or node_of(dot[0]) == author)
                    if is_by_author and child not in rejections.found.get(one.child, ()):
                        rejections.note(rejections.found.setdefault(one.child, {}), child, reason)
                        due += [(one.child, child, sender, author, cause)] if incoming.writes[child] is None else []
                yield len(children)
        yield 1


def detached_children(pending: PreparedExchange, reference: Reference) -> Steps[KeyLists]:
    """Return the keys of the stored rows that lose their parent in an exchange, by its value."""
    found = KeyLists(reference, pending.new_map)
    for keys, rows in pending.incoming[reference.child].batches():
        found.add(_detached(reference, keys, rows))
        yield len(keys)
    return found


def add_quarantined_children(pending: PreparedExchange, reference: Reference, found: KeyLists) -> Steps[None]:
    """Add the keys of the stored rows whose deletes by the senders of an exchange are in the quarantine after it."""
    assert reference.child.distributed is not None
    incoming, stored = pending.incoming[reference.child], reference.child.distributed.conflicts.quarantine
    for block in stored.after(incoming.conflicts.quarantine).listed():
        if _is_delete(block.group) and block.group.sender in incoming.senders:
            keys = [one.key for one in block.entries()]
            found.add(_detached(reference, keys, [None] * len(keys)))
        yield block.rows


def _detached(reference: Reference, keys: Collection[Key], rows: Collection[Row | None]) -> list[tuple[Key, Row]]:
    """Return the stored rows that lose their parent through these changes."""
    read, changes = reference.child_value, zip(keys, map(reference.child.newest, keys), rows, strict=True)
    return [(key, old) for key, old, new in changes if old and not (new and read(new) == read(old))]


def _deletes_above(pending: PreparedExchange, one: Reference, store: StoredTable) -> Steps[list[QuarantinedChange]]:
    """Return the deletes in a parent's quarantine after the exchange, at least those from which it detaches a child.

    If the exchange lacks that table, omit the entries that a foreign key holds back. They may await these cascades.
    """
    if store.distributed is None:
        return []
    entries, incoming = store.distributed.conflicts.quarantine, pending.incoming.get(store)
    entries = entries if incoming is None else entries.after(incoming.conflicts.quarantine)
    found: dict[object, QuarantinedChange] = {}
    for keys, rows in pending.incoming[one.child].batches() if any(_is_delete(b.group) for b in entries.blocks) else ():
        values = {one.child_value(old) for _, old in _detached(one, keys, rows)}
        parents = [key for value in values if not one.is_null(value) for key in one.parent_keys(value)]
        for some in entries.search(parents, among=_is_delete):
            found |= {entry.dot[:2]: entry for entry in some}
            yield len(some)
        yield len(keys)
    return [entry for entry in found.values() if incoming or entry.sqlstate != FOREIGN_KEY_VIOLATION]


def _is_delete(group: Group) -> bool:
    return group.action == "delete"
