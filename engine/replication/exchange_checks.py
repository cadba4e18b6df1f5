"""Checks the unique constraints and foreign keys of an exchange in pieces. Each step needs the commit lock.

All changed keys are reserved before the first step. Each step also reserves the unique values and the referenced rows
that it has checked, so commits between the steps cannot invalidate it.

The unique values and referenced rows of the *replaced* rows are reserved too. During installation those rows are still
visible, but commit validation, which reads the newest rows, no longer finds them.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from itertools import filterfalse, repeat

from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.replication.pieces import pieces
from exdbsql.engine.replication.prepared_exchange import PreparedExchange
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, Reference, Value
from exdbsql.schema.base.shipment import Phase, Progress
from exdbsql.schema.base.steps import Steps

Writes = Mapping[Key, Row | None]


def check_constraints(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Raise IntegrityError for a violation, or ConflictError for something that another commit has reserved."""
    written = {store: writes for store, writes in pending.changes() if writes}
    references = dict.fromkeys(
        one for store in written for one in (*links.outgoing.get(store, ()), *links.incoming.get(store, ()))
    )
    related = [store for one in references for store in (one.child, one.parent)]
    pending.watch(related)
    total = sum(len(writes) * (len(store.checked_indexes) + related.count(store)) for store, writes in written.items())
    pending.progress = Progress(Phase.CHECKING, 0, total)
    for store, writes in written.items():
        for index in store.checked_indexes:
            yield from _check_index(pending, index, writes)
    for one in references:
        yield from _check_reference(pending, one, written.get(one.child, {}), written.get(one.parent, {}))
    yield from reserve_replaced(pending, links)


def _check_index(pending: PreparedExchange, index: Index, writes: Writes) -> Steps[None]:
    store = index.store
    for rows in pieces(writes.values()):
        values = list(map(index.verify, filter(None, rows)))
        if index.unique:
            reserved = pending.reservations_in(store)
            claims: dict[tuple[str, Value], None] = {}
            for claim in zip(repeat(index.name), values):
                value = claim[1]
                if index.is_null(value):
                    continue
                holder = reserved.values.get(claim)
                if holder is not None and holder is not pending:
                    raise constraints.pending_conflict(store, constraints.index_value_text(index, value))
                if (
                    holder is pending
                    or claim in claims
                    or not all(map(writes.__contains__, store.lookup(index, (value,))))
                ):
                    raise constraints.unique_violation(store, index, value)
                claims[claim] = None
            reserved.take(pending, (), claims)
        yield pending.advance(len(rows))


def _check_reference(pending: PreparedExchange, reference: Reference, children: Writes, parents: Writes) -> Steps[None]:
    """Apply the two rules of :mod:`exdbsql.engine.txn.foreign_key_checks`."""
    child, parent, read = reference.child, reference.parent, reference.child_value
    made: dict[Value, None] = {}
    for keys in pieces(parents):
        for key in filter(parent.reserved.relied.__contains__, keys):
            if parent.reserved.is_relied_on(key, pending):
                raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
        made.update(dict.fromkeys(map(reference.parent_value, _rows(parents.get, keys))))
        yield pending.advance(len(keys))
    gone: dict[Value, None] = {}
    for keys in pieces(parents):
        values = map(reference.parent_value, _rows(parent.newest, keys))
        gone.update((value, None) for value in values if value not in made and not reference.is_null(value))
        yield len(keys)
    # Under NOT VALID, rows without a parent may exist, but their number must not grow.
    tolerated: Counter[Value] = Counter()
    for keys in pieces(() if reference.key.is_valid else children):
        tolerated.update(map(read, _rows(child.newest, keys)))
        yield len(keys)
    for keys in pieces(children):
        relied = []
        for value, count in Counter(map(read, _rows(children.get, keys))).items():
            if value in made or reference.is_null(value):
                continue
            found = [key for key in reference.parent_keys(value) if key not in parents]
            if not found:
                tolerated[value] -= count
                if value in gone or tolerated[value] < 0:
                    raise reference.missing_parent(value)
            relied += found
        _rely(pending, parent, relied)
        yield pending.advance(len(keys))
    if gone:
        yield from _check_unreferenced(reference, children, gone)


def _rely(pending: PreparedExchange, parent: TableStore, keys: list[Key]) -> None:
    for key in keys:
        if parent.reserved.key_taken(key, pending):
            raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
    pending.reservations_in(parent).rely_on_all(pending, keys)


def _check_unreferenced(reference: Reference, children: Writes, gone: Mapping[Value, None]) -> Steps[None]:
    """No new row can reference a value in `gone`, because its parent row is reserved."""
    if reference.children is not None or reference.by_prefix is not None:
        for value in gone:
            found = list(reference.newest_children({value: None}))
            if any(key not in children for _, key in found):
                raise reference.remaining_child(value)
            yield 1 + len(found)
        return
    for keys in pieces(list(reference.child.rows_at())):
        for value in map(
            reference.child_value, _rows(reference.child.newest, filterfalse(children.__contains__, keys))
        ):
            if value in gone:
                raise reference.remaining_child(value)
        yield len(keys)


def reserve_replaced(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Reserve the unique values and the parents of the rows that a large exchange replaces."""
    for store, writes in pending.changes() if pending.is_large else ():
        references = links.outgoing.get(store, ())
        for keys in pieces(writes if store.count() and (references or store.unique_indexes) else ()):
            rows = _rows(store.newest, keys)
            reserved = pending.reservations_in(store)
            claims = constraints.claimed_values(store, rows)
            reserved.take(pending, (), [claim for claim in claims if claim not in reserved.values])
            for one in references:
                values = [value for value in set(map(one.child_value, rows)) if not one.is_null(value)]
                parents = [key for value in values for key in one.parent_keys(value)]
                pending.reservations_in(one.parent).rely_on_all(pending, parents)
            yield len(keys)


def _rows(get: Callable[[Key], Row | None], keys: Iterable[Key]) -> list[Row]:
    return list(filter(None, map(get, keys)))
