"""Applies spilled writes to a table on disk, as a new generation (:mod:`.generations`).

| Case | Work |
|---|---|
| The table is empty | It takes over the key spaces, at constant cost. |
| All keys are new | The stored rows and entries are copied. |
| Otherwise | The rows are decoded and written in batches. |

Each step may be repeated, so a second call finishes an interrupted one.
"""

from collections.abc import Iterator
from itertools import islice
from operator import countOf

from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.layouts import FIRST_TAG
from exdbsql.engine.mvcc.disk.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.disk.store import DiskStore, disk_store, staged_like
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.schema.base.lazy_dataclasses import lazy_dataclass


@lazy_dataclass()
class Progress:
    """What was decided before the table changed. `count` is its number of rows afterwards."""

    count: int
    copies_bytes: bool
    replacement: DiskStore | None = None
    has_begun: bool = False
    is_done: bool = False


def apply_spilled(store: TableStore, version: int, writes: SpilledWrites, *, is_repeated: bool = False) -> int:
    """Like `Storage.apply`, or like `apply_again` if the call `is_repeated`. A table in memory reads the rows back."""
    if store.is_on_disk:
        for _ in apply_steps(store, version, writes):
            pass
    elif is_repeated:
        store.storage.apply_again(version, dict(writes.items()))
    else:
        return store.apply(store, version, dict(writes.items()))
    return 0


def apply_steps(table: TableStore, version: int, writes: SpilledWrites) -> Iterator[None]:
    """Change the table in bounded steps. It must be on disk, and no other commit may change it meanwhile."""
    store = disk_store(table)
    if writes.progress is None:
        yield from _plan(store, writes)
    progress = writes.progress
    assert progress is not None
    if progress.is_done:
        return
    if progress.replacement is not None:
        store.replace_contents(version, progress.replacement)
    else:
        if not progress.has_begun:
            store.begin_bulk(version, writes)
            progress.has_begun = True
        yield from _copy(store, writes) if progress.copies_bytes else _fill(store, writes)
        store._contents.versions.count = progress.count
        store.table._journals.abandon()  # A build may have begun between two steps.
    progress.is_done, progress.replacement = True, None
    writes.drop_entries()


def _plan(store: DiskStore, writes: SpilledWrites) -> Iterator[None]:
    indexes = store.table.secondary_indexes()
    fits = writes.has_form_of(store.table) and not store.table.exclusions
    fits = fits and not any(writes.entries(index).has_failed for index in indexes)
    if not store.count():
        staged = staged_like(store.table, writes.disk)
        if fits:
            _hand_over(writes, staged)
        else:
            yield from map(staged.fill, writes.batches())
        writes.progress = Progress(writes.row_count, fits, staged)
        store.table.counts.inserted += writes.row_count
        return
    target, found = store._contents.rows, [0, 0]
    for at, space in enumerate((writes.rows, writes.deleted)):
        first, last = space.read(count=1)[0], space.read(reverse=True, count=1)[0]
        if first and target.read(first[0], last[0] + b"\0", count=1)[0]:
            for stored_keys, _ in space.batches():
                found[at] += len(stored_keys) - countOf(map(target.get, stored_keys), None)
                yield
    replaced = sum(found)
    store.table.counts.note(writes.row_count, found[1], writes.row_count - replaced)
    fits = fits and store._contents.layouts.tag_of(writes.codec) is not None
    writes.progress = Progress(store.count() + writes.row_count - replaced, fits and not replaced)


def _hand_over(writes: SpilledWrites, staged: DiskStore) -> None:
    writes.thaw()
    contents = Contents(staged.table, writes.disk, writes.rows.fork())
    contents.spaces.update({index: writes.entries(index).space.fork() for index in staged.table.secondary_indexes()})
    contents.versions.count, contents.row_bytes, contents.sample = writes.row_count, writes.size, writes.sample
    staged._contents = contents


def _fill(store: DiskStore, writes: SpilledWrites) -> Iterator[None]:
    """A batch of deletions is small, but the rows that it replaces may be large."""
    for batch in writes.batches():
        rest = iter(batch.items())
        while some := dict(islice(rest, store._contents.batch_rows)):
            store.fill(some)
            yield


def _copy(store: DiskStore, writes: SpilledWrites) -> Iterator[None]:
    contents = store._contents
    tag = contents.layouts.tag_of(writes.codec) or FIRST_TAG
    for stored_keys, datas in writes.rows.batches():
        tagged = datas if tag == FIRST_TAG else [tag + data[len(tag) :] for data in datas]
        contents.rows.write(zip(stored_keys, tagged, strict=True))
        contents.sample.add(stored_keys)
        yield
    for index in store.table.secondary_indexes():
        for batch in writes.entries(index).space.batches():
            contents.space_of(index).write(zip(*batch, strict=True))
            yield
    contents.row_bytes += writes.size
    contents.written += writes.row_count
