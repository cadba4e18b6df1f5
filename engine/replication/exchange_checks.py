"""Checks the unique constraints and foreign keys of an exchange in pieces. Each step needs the commit lock.

All changed keys are reserved before the first step. Each step also reserves the unique values and the referenced rows
that it has checked, so commits between the steps cannot invalidate it.

The unique values and referenced rows of the *replaced* rows are reserved too. During installation those rows are still
visible, but commit validation, which reads the newest rows, no longer finds them.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import repeat
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.pieces import piece_rows, pieces, read_slices
from exdbsql.engine.replication.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.foreign_keys import ForeignKeyGraph, Reference, Value
from exdbsql.engine.txn.reads import NEWEST_READS
from exdbsql.schema.distribution.shipment import Phase, Progress, ScratchMap
from exdbsql.schema.threads.steps import Steps

_DISK_COST: Final = 8
"""A step has so many times fewer rows if its lookups go to disk."""


def check_constraints(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Raise IntegrityError for a violation, or ConflictError for something that another commit has reserved."""
    weight = _DISK_COST if any(store.is_on_disk for store in pending.incoming) else 1
    for rows in _check_all(pending, links):
        yield rows * weight


def _split(store: StoredTable, rows: Sequence[Row | None]) -> Iterator[Sequence[Row | None]]:
    size = piece_rows() // _DISK_COST + 1 if store.is_on_disk else piece_rows()
    return (rows[at : at + size] for at in range(0, len(rows), size))


def _row_batches(incoming: Incoming) -> Iterator[Sequence[Row | None]]:
    return (some for _, rows in incoming.batches() for some in _split(incoming.store, rows))


def _check_all(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    written = {one.store: one for one in pending.live() if one.writes}
    references = dict.fromkeys(
        one for store in written for one in (*links.outgoing.get(store, ()), *links.incoming.get(store, ()))
    )
    related = [store for one in references for store in (one.child, one.parent)]
    pending.watch(related)
    total = sum(len(one.writes) * (len(store.checked_indexes) + related.count(store)) for store, one in written.items())
    pending.progress = Progress(Phase.CHECKING, 0, total)
    for store, incoming in written.items():
        for index in store.checked_indexes:
            yield from _check_index(pending, index, incoming)
    for one in references:
        children, parents = (written.get(store) or Incoming(store) for store in (one.child, one.parent))
        yield from _check_reference(pending, one, children, parents)
    yield from reserve_replaced(pending, links)


def _check_index(pending: PreparedExchange, index: Index, incoming: Incoming) -> Steps[None]:
    store, writes = index.store, incoming.writes
    value_of = index.stored_value_of if isinstance(index, ComputedIndex) and index.is_lenient else index.verify
    for rows in _row_batches(incoming):
        values = list(map(value_of, filter(None, rows)))
        if index.unique:
            reserved = pending.reservations_in(store)
            wanted = [(index.name, value) for value in values if not index.is_null(value)]
            may_exist = store.may_contain(index, [value for _, value in wanted])
            claims: dict[tuple[str, Value], None] = {}
            for claim, holder in zip(wanted, reserved.value_holders(wanted), strict=True):
                value = claim[1]
                if holder is not None and holder is not pending:
                    raise constraints.pending_conflict(store, constraints.index_value_text(index, value))
                if (
                    holder is pending
                    or claim in claims
                    or (may_exist and not all(map(writes.__contains__, store.lookup(index, (value,)))))
                ):
                    raise constraints.unique_violation(store, index, value)
                claims[claim] = None
            reserved.take(pending, (), claims)
        yield pending.advance(len(rows))


def _check_reference(
    pending: PreparedExchange, reference: Reference, children: Incoming, parents: Incoming
) -> Steps[None]:
    """Apply the two rules of :mod:`exdbsql.engine.txn.foreign_key_checks`."""
    parent = reference.parent
    made, gone = pending.new_map(), pending.new_map()
    for keys, rows in parents.batches():
        for key in keys if parent.reserved.has_other_holder(pending) else ():
            if parent.reserved.is_relied_on(key, pending):
                raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
        made.update(zip(map(reference.parent_value, filter(None, rows)), repeat(None)))
        yield pending.advance(len(keys))
    for count, replaced in _replaced(parents):
        values = list(map(reference.parent_value, replaced))
        if reference.padded:
            lost = (reference.normalized(value) for value in values if not (value in made or reference.is_null(value)))
            values += [value for value in lost if not reference.parent_keys(value)]
        gone.update((value, None) for value in values if value not in made and not reference.is_null(value))
        yield count
    yield from _check_parents_exist(pending, reference, children, parents, made, gone)
    if gone:
        yield from _check_unreferenced(reference, children, parents, gone)


def _check_parents_exist(
    pending: PreparedExchange,
    reference: Reference,
    children: Incoming,
    parents: Incoming,
    made: ScratchMap,
    gone: ScratchMap,
) -> Steps[None]:
    """Under NOT VALID, rows without a parent may exist, but their number must not grow."""
    read, changed, tolerated = reference.child_value, parents.writes, pending.new_map()
    for count, replaced in () if reference.key.is_valid else _replaced(children):
        counts = Counter(map(read, replaced))
        tolerated.update([(value, tolerated.get(value, 0) + more) for value, more in counts.items()])
        yield count
    for rows in _row_batches(children):
        relied = []
        for value, count in Counter(map(read, filter(None, rows))).items():
            if value in made or reference.is_null(value):
                continue
            found = [key for key in reference.parent_keys(value) if key not in changed]
            if not found:
                if value in gone or (left := tolerated.get(value, 0) - count) < 0:
                    raise reference.missing_parent(value)
                tolerated.update([(value, left)])
            relied += found
        _rely(pending, reference.parent, relied)
        yield pending.advance(len(rows))


def _rely(pending: PreparedExchange, parent: StoredTable, keys: list[Key]) -> None:
    for key in keys:
        if parent.reserved.key_taken(key, pending):
            raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
    pending.reservations_in(parent).rely_on_all(pending, keys)


def _check_unreferenced(reference: Reference, children: Incoming, parents: Incoming, gone: ScratchMap) -> Steps[None]:
    """No new row can reference a value in `gone`, because its parent row is reserved."""
    child, read, changed = reference.child, reference.child_value, children.writes
    if reference.children is not None or reference.by_prefix is not None:
        for count, replaced in _replaced(parents):
            for value in list(filter(gone.__contains__, map(reference.parent_value, replaced))):
                cost = 1
                for _, key in reference.newest_children({value: None}):
                    if key not in changed:
                        raise reference.remaining_child(value)
                    cost += 1
                yield cost
            yield count
        return
    for items in pieces((key, read(row)) for key, row in child.rows_at().items()):
        suspects = [key for key, value in items if value in gone and key not in changed]
        for value in map(read, _newest(child, suspects)):
            if value in gone:
                raise reference.remaining_child(value)
        yield len(items)


def reserve_replaced(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Reserve the unique values and the parents of the rows that a large exchange replaces."""
    for incoming in pending.live() if pending.is_large else ():
        store = incoming.store
        references = links.outgoing.get(store, ())
        for count, rows in _replaced(incoming) if references or store.unique_indexes else ():
            reserved = pending.reservations_in(store)
            claims = constraints.claimed_values(store, rows)
            holders = zip(claims, reserved.value_holders(claims), strict=True)
            reserved.take(pending, (), [claim for claim, holder in holders if holder is None])
            for one in references:
                values = [value for value in set(map(one.child_value, rows)) if not one.is_null(value)]
                parents = [key for value in values for key in one.parent_keys(value)]
                pending.reservations_in(one.parent).rely_on_all(pending, parents)
            yield count


def _replaced(incoming: Incoming) -> Iterator[tuple[int, Sequence[Row]]]:
    """Yield batches of the committed rows that have incoming changes, each after the number of keys that were read."""
    store = incoming.store
    for keys in pieces(incoming.writes if store.count() else ()):
        for _, rows in read_slices(store, keys, partial(NEWEST_READS.get_each, store)):
            yield from ((len(some), list(filter(None, some))) for some in _split(store, rows))


def _newest(store: StoredTable, keys: Iterable[Key]) -> Iterator[Row]:
    return filter(None, map(store.newest, keys))
