"""Checks the unique constraints and foreign keys of an exchange in pieces. Each step needs the commit lock.

All changed keys are reserved before the first step. Each step also reserves the unique values and the referenced rows
that it has checked, so commits between the steps cannot invalidate it.

The unique values and referenced rows of the *replaced* rows are reserved too. During installation those rows are still
visible, but commit validation, which reads the newest rows, no longer finds them.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import compress, repeat
from typing import Final

from exdbsql.engine.distributed.pieces import piece_rows, pieces, read_slices
from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Reference, Value
from exdbsql.engine.txn.reading.reads import NEWEST_READS
from exdbsql.schema.distribution.shipment import Phase, Progress, ScratchMap
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.steps import Steps

_DISK_COST: Final = 8
"""A step has so many times fewer rows if its lookups go to disk."""

Batch = tuple[int, Sequence[Key], Sequence[Row]]
"""The number of keys that were read, and those that have rows, with the rows."""


def check_constraints(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Pass each violation to `pending.rejections`. Raise ConflictError for something that another commit has reserved."""
    weight = _DISK_COST if any(store.is_on_disk for store in pending.incoming) else 1
    for rows in _check_all(pending, links):
        yield rows * weight


def _split(store: StoredTable, keys: Sequence[Key], rows: Sequence[Row | None]) -> Iterator[Batch]:
    size = piece_rows() // _DISK_COST + 1 if store.is_on_disk else piece_rows()
    for at in range(0, len(rows), size):
        some = rows[at : at + size]
        yield len(some), list(compress(keys[at : at + size], some)), list(filter(None, some))


def _row_batches(incoming: Incoming) -> Iterator[Batch]:
    return (some for keys, rows in incoming.batches() for some in _split(incoming.store, keys, rows))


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


def _is_excused(pending: PreparedExchange, store: StoredTable, key: Key) -> bool:
    """Whether a violation with this row needs no ``on_error``: its change is set aside, or a site has written it."""
    rejections, incoming = pending.rejections, pending.incoming.get(store)
    if any(key in keys for keys in rejections.omitted(store)):
        return True
    if not rejections.sites or store.distributed is None:
        return False
    return rejections.is_by_site(
        store, (incoming.dots_of([key])[0] if incoming else None) or store.distributed.get(key)
    )


def _check_index(pending: PreparedExchange, index: Index, incoming: Incoming) -> Steps[None]:
    store, writes = index.store, incoming.writes
    value_of = index.stored_value_of if isinstance(index, ComputedIndex) and index.is_lenient else index.verify
    is_excused, claimants = partial(_is_excused, pending, store), pending.new_map()

    def keeps(key: Key, value: Value) -> bool:
        return key not in writes or ((row := writes[key]) is not None and index.value_of(row) == value)

    for count, keys, rows in _row_batches(incoming):
        wanted = {}
        for key, row in zip(keys, rows, strict=True):
            try:
                value = value_of(row)
            except DataError as error:
                pending.rejections.add(store, key, error, depends=is_excused(key))
                continue
            if index.unique and not index.is_null(value):
                wanted[key] = index.name, value
        if index.unique:
            reserved = pending.reservations_in(store)
            may_exist = store.may_contain(index, [value for _, value in wanted.values()])
            claims: dict[tuple[str, Value], Key] = {}
            for (key, claim), holder in zip(wanted.items(), reserved.value_holders([*wanted.values()]), strict=True):
                value = claim[1]
                if holder is not None and holder is not pending:
                    raise constraints.pending_conflict(store, constraints.index_value_text(index, value))
                found = store.lookup(index, (value,)) if may_exist else ()
                owners = found and [one for one in found if one != key and keeps(one, value)]
                if owners or holder is pending or claim in claims:
                    others = owners or [claims.get(claim, claimants.get(value, key))]
                    violation, depends = (
                        constraints.unique_violation(store, index, value),
                        any(map(is_excused, (key, *others))),
                    )
                    pending.rejections.add(store, key, violation, depends=depends, is_rival=not owners)
                else:
                    claims[claim] = key
            reserved.take(pending, (), claims)
            if pending.rejections.sites and len(incoming.senders) > 1:
                claimants.update((value, key) for (_, value), key in claims.items())
        yield pending.advance(count)


def _check_reference(
    pending: PreparedExchange, reference: Reference, children: Incoming, parents: Incoming
) -> Steps[None]:
    """Apply the two rules of :mod:`exdbsql.engine.txn.integrity.foreign_key_checks`."""
    parent = reference.parent
    made, gone = pending.new_map(), pending.new_map()
    for keys, rows in parents.batches():
        for key in keys if parent.reserved.has_other_holder(pending) else ():
            if parent.reserved.is_relied_on(key, pending):
                raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
        made.update(zip(map(reference.parent_value, filter(None, rows)), repeat(None)))
        yield pending.advance(len(keys))
    for count, keys, replaced in _replaced(parents):
        values = zip(map(reference.parent_value, replaced), keys, strict=True)
        lost = [(value, key) for value, key in values if not (value in made or reference.is_null(value))]
        if reference.padded:
            normal = [(reference.normalized(value), key) for value, key in lost]
            lost += [(value, key) for value, key in normal if not (value in made or reference.parent_keys(value))]
        gone.update(lost)
        yield count
    yield from _check_parents_exist(pending, reference, children, parents, made, gone)
    if gone:
        yield from _check_unreferenced(pending, reference, children, parents, gone)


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
    for count, _, replaced in () if reference.key.is_valid else _replaced(children):
        counts = Counter(map(read, replaced))
        tolerated.update([(value, tolerated.get(value, 0) + more) for value, more in counts.items()])
        yield count
    for size, keys, rows in _row_batches(children):
        relied, missing = [], set()
        for value, count in Counter(map(read, rows)).items():
            if value in made or reference.is_null(value):
                continue
            if found := [key for key in reference.parent_keys(value) if key not in changed]:
                relied += found
            elif value in gone or (left := tolerated.get(value, 0) - count) < 0:
                missing.add(value)
            else:
                tolerated.update([(value, left)])
        for key, value in zip(keys, map(read, rows), strict=True) if missing else ():
            if value in missing:
                depends = _is_reference_excused(pending, reference, key, value)
                pending.rejections.add(reference.child, key, reference.missing_parent(value), depends=depends)
        _rely(pending, reference.parent, relied)
        yield pending.advance(size)


def _is_reference_excused(pending: PreparedExchange, reference: Reference, child: Key, value: Value) -> bool:
    """Like `_is_excused`. Only a primary key finds a tombstone, so otherwise any site's change of the parents counts."""
    parent, rejections = reference.parent, pending.rejections
    if rejections.has_entries(reference.child, parent) or _is_excused(pending, reference.child, child):
        return True
    if keys := reference.parent_keys(value):
        return any(_is_excused(pending, parent, key) for key in keys)
    if reference.parents.index.is_primary:
        return _is_excused(pending, parent, reference.parents.value(value))
    return parent.distributed is not None and rejections.has_site(parent.distributed.vector)


def _rely(pending: PreparedExchange, parent: StoredTable, keys: list[Key]) -> None:
    for key in keys:
        if parent.reserved.key_taken(key, pending):
            raise constraints.pending_conflict(parent, constraints.key_text(parent, key))
    pending.reservations_in(parent).rely_on_all(pending, keys)


def _check_unreferenced(
    pending: PreparedExchange, reference: Reference, children: Incoming, parents: Incoming, gone: ScratchMap
) -> Steps[None]:
    """`gone` has the key of each value's parent. No new row can reference such a value, because that key is reserved."""

    def reject(key: Key, value: Value) -> None:
        depends = _is_reference_excused(pending, reference, key, value)
        pending.rejections.add(
            reference.parent, gone.get(value, None), reference.remaining_child(value), depends=depends
        )

    child, read, changed = reference.child, reference.child_value, children.writes
    if reference.children is not None or reference.by_prefix is not None:
        for count, _, replaced in _replaced(parents):
            for value in list(filter(gone.__contains__, map(reference.parent_value, replaced))):
                cost = 1
                for _, key in reference.newest_children({value: None}):
                    if key not in changed:
                        reject(key, value)
                        break
                    cost += 1
                yield cost
            yield count
        return
    for items in pieces((key, read(row)) for key, row in child.rows_at().items()):
        suspects = [key for key, value in items if value in gone and key not in changed]
        for key in suspects:
            if (row := child.newest(key)) and read(row) in gone:
                reject(key, read(row))
        yield len(items)


def reserve_replaced(pending: PreparedExchange, links: ForeignKeyGraph) -> Steps[None]:
    """Reserve the unique values and the parents of the rows that a large exchange replaces."""
    for incoming in pending.live() if pending.is_large else ():
        store = incoming.store
        references = links.outgoing.get(store, ())
        for count, _, rows in _replaced(incoming) if references or store.unique_indexes else ():
            reserved = pending.reservations_in(store)
            claims = constraints.claimed_values(store, rows)
            holders = zip(claims, reserved.value_holders(claims), strict=True)
            reserved.take(pending, (), [claim for claim, holder in holders if holder is None])
            for one in references:
                values = [value for value in set(map(one.child_value, rows)) if not one.is_null(value)]
                parents = [key for value in values for key in one.parent_keys(value)]
                pending.reservations_in(one.parent).rely_on_all(pending, parents)
            yield count


def _replaced(incoming: Incoming) -> Iterator[Batch]:
    """Yield batches of the committed rows that have incoming changes."""
    store = incoming.store
    for keys in pieces(incoming.writes if store.count() else ()):
        for part, rows in read_slices(store, keys, partial(NEWEST_READS.get_each, store)):
            yield from _split(store, keys[part], rows)
