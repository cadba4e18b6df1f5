"""Reads a whole index range from the batches of a store."""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, filterfalse, islice
from operator import itemgetter
from typing import Any

from exdbsql.engine.mvcc.base.batches import FIRST_BATCH, GROWTH, rows_of_keys
from exdbsql.engine.mvcc.base.keys import TOP
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS, Index
from exdbsql.engine.mvcc.tables.storage import View
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.threads.preemption import yielding


def read_whole(txn: View, index: Index, start: Bound, stop: Bound) -> Iterable[Any] | None:
    """Return the rows that `scan` reads, in any order, or None if the store does not list their keys."""
    store, snapshot = index.store, txn.snapshot
    keys = store.storage.list_keys(index, start, stop, snapshot)
    overlay = txn.by_table.get(store)
    if keys is None or (overlay is not None and overlay.is_spilled):
        return None
    if overlay is None:
        return rows_of_keys(store, keys, snapshot)
    own = overlay.first_rows(index, ALL_GROUPS, start, stop, False, len(overlay.writes))
    return chain(rows_of_keys(store, list(filterfalse(overlay.writes.__contains__, keys)), snapshot), own)


def by_keys(get_many: Callable[..., list[Any]], store: StoredTable, keys: Iterable[Any]) -> Iterator[Any]:
    """Call `Reads.get_many`, or its form for items, for one batch of keys at a time."""
    rest = iter(yielding(keys))
    while batch := list(islice(rest, store.batch_rows())):
        yield from get_many(store, batch)


def by_values(
    seek: Callable[..., Iterable[Any]], index: Index, values: Iterable[Any], columns: frozenset[int] | None = None
) -> Iterator[Any]:
    """Call `Reads.seek`, or its form for items, for one value at a time."""
    return chain.from_iterable(seek(index, value, columns) for value in yielding(values))


def scan(txn: View, index: Index, near: Bound, far: Bound, reverse: bool, with_keys: bool) -> Iterator[Any]:
    """Iterate lazily over what `Storage.read_range` reads."""

    def batches(near: Bound) -> Iterator[list[Any]]:
        wanted = FIRST_BATCH
        while True:
            found, near = index.store.read_range(txn, index, near, far, reverse, with_keys, wanted, False)
            yield found
            if near is None:
                return
            wanted = min(wanted * GROWTH, index.store.batch_rows())

    return chain.from_iterable(batches(near))


def scan_mixed(
    txn: View, index: Index, start: Bound, stop: Bound, fixed: int, reverse: bool, with_keys: bool
) -> Iterator[Any]:
    """Like `scan`, but in the declared order of an index with both ascending and descending columns.

    The first `fixed` columns are constant between the bounds. The scan follows the next column and sorts each batch by
    the others. The last group of a batch may be incomplete, so the next batch begins with it. A group that fills a
    batch is scanned separately.
    """
    order = index.order
    backwards = reverse is not order.descending[fixed]
    near, far = (stop, start) if backwards else (start, stop)
    if fixed >= order.uniform_from:
        yield from scan(txn, index, near, far, backwards, with_keys)
        return
    size = FIRST_BATCH
    while True:
        found, rest = index.store.read_range(txn, index, near, far, backwards, with_keys, size, False)
        values = map(index.value_of, map(itemgetter(1), found) if with_keys else found)
        batch = [(*entry, item) for entry, item in zip(map(order.entry, values), found, strict=True)]
        last = None if rest is None else batch[-1][: fixed + 1]
        while batch and batch[-1][: fixed + 1] == last:
            batch.pop()
        order.sort_as_declared(batch, fixed, reverse)
        yield from map(itemgetter(-1), batch)
        if last is None:
            return
        before, after = (last, False), ((*last, TOP), False)
        if batch:
            near = after if backwards else before
        else:
            yield from scan_mixed(txn, index, before, after, fixed + 1, reverse, with_keys)
            near = before if backwards else after
        size = min(2 * size, index.store.batch_rows())
