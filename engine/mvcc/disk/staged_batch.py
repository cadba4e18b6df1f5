"""Turns spilled writes into the changes of a table's key spaces, beside other commits, and applies them in one short step.

An empty table takes over the key spaces of the writes. For any other, *staging* reads the rows that the writes replace,
and puts the new rows, the deletions and the changed index entries into sorted files. The commit ingests these, as a new
generation (:mod:`.generations`).

A batch stays right while other rows change. If one of its own rows changes, the commit fails with a conflict. A commit
that finds no fitting batch stages one itself, so no outcome depends on work that was done ahead (R2).
"""

import heapq
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, compress
from typing import Final

from exdbsql.engine.disk.key_space import BATCH_KEYS, KeySpace
from exdbsql.engine.disk.rocks import BATCH_BYTES
from exdbsql.engine.disk.sorted_files import SortedFiles
from exdbsql.engine.mvcc.builds.build import Build
from exdbsql.engine.mvcc.disk.builds import DiskIndexBuild
from exdbsql.engine.mvcc.disk.changed_keys import LISTED_KEYS
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.layouts import FIRST_TAG
from exdbsql.engine.mvcc.disk.spilled_entries import SpilledEntries
from exdbsql.engine.mvcc.disk.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Row
from exdbsql.schema.base.steps import Steps

FEW_ROWS: Final = 500
"""The commit writes so many narrow rows in less time than an ingestion takes."""

_JOURNALED_BYTES: Final = 8 << 20

_Pairs = list[tuple[bytes, bytes | None]]


def stage(
    table: TableStore, writes: SpilledWrites, indexes: Sequence[Index], built: Mapping[Index, Build]
) -> Steps[None]:
    """Prepare `apply_spilled` without a lock. `indexes` are the table's at the commit. New ones have been `built`."""
    if _hands_over(table, writes):
        for index in indexes:
            yield from writes.build_entries(index)
    elif isinstance(store := table.storage, DiskStore):
        contents = store._contents
        new = {index: build.space for index, build in built.items() if isinstance(build, DiskIndexBuild)}
        batch = StagedBatch(contents, {one: at for one in indexes if (at := new.get(one) or contents.spaces.get(one))})
        if not isinstance(writes.staged, StagedBatch) or not writes.staged.covers(batch):
            yield from batch.compare(store, writes)
            if len(writes) > FEW_ROWS or writes.size > BATCH_BYTES:
                yield from batch.write_files(writes)
            writes.staged = batch


def apply_spilled(table: TableStore, version: int, writes: SpilledWrites, *, is_repeated: bool = False) -> int:
    """Like `TableStore.apply`, or `apply_again` if the call `is_repeated`. A table in memory reads the rows back."""
    if isinstance(store := table.storage, DiskStore):
        # This reads the table's former state, so the repetition after an interrupt must not do it again.
        if writes.application is None:
            writes.application = (_handing_over if _hands_over(table, writes) else _ingesting)(store, version, writes)
        writes.application()
        writes.application = lambda: None
        writes.drop_derived()
    elif is_repeated:
        store.apply_again(version, dict(writes.items()))
    else:
        return table.apply(table, version, dict(writes.items()))
    return 0


def _hands_over(table: TableStore, writes: SpilledWrites) -> bool:
    return not table.count() and writes.has_form_of(table)


def _handing_over(store: DiskStore, version: int, writes: SpilledWrites) -> Callable[[], None]:
    table, indexes = store.table, store.table.secondary_indexes()
    for index in indexes:
        sum(writes.build_entries(index))
        writes.entries(index).report_failure(index)
    writes.thaw()
    contents = Contents(table, store.disk, writes.rows.fork())
    contents.spaces.update({index: writes.entries(index).space.fork() for index in indexes})
    contents.versions.count, contents.row_bytes, contents.sample = writes.row_count, writes.size, writes.sample
    table.counts.inserted += writes.row_count
    return partial(store.replace_contents, version, DiskStore(table, store.disk, contents))


def _ingesting(store: DiskStore, version: int, writes: SpilledWrites) -> Callable[[], None]:
    contents = store._contents
    batch = StagedBatch(contents, {index: contents.space_of(index) for index in store.table.secondary_indexes()})
    if isinstance(ahead := writes.staged, StagedBatch) and ahead.covers(batch):
        batch = ahead
    else:
        sum(batch.compare(store, writes))
    batch.count(store, writes)
    return partial(batch.apply, store, version, writes)


class StagedBatch:
    """What spilled writes change in a table that has rows."""

    def __init__(self, contents: Contents, indexes: Mapping[Index, KeySpace]) -> None:
        disk, self._layouts = contents.disk, contents.layouts
        # A generation that ends would freeze the table's handles. Equal indexes can share a key space.
        self._rows = disk.space(contents.rows.number)
        self._targets = {space.number: disk.space(space.number) for space in (self._rows, *indexes.values())}
        self._entries = {space.number: SpilledEntries(index, disk.new_space()) for index, space in indexes.items()}
        self._files: SortedFiles | None = None
        self._updated = self._deleted = self._freed_bytes = 0
        self._totals = 0, 0
        self._ended: Contents | None = None

    def covers(self, other: "StagedBatch") -> bool:
        """Whether it can stand for another batch of the same writes."""
        return self._targets.keys() >= other._targets.keys() and self._layouts.present == other._layouts.present

    def compare(self, store: DiskStore, writes: SpilledWrites) -> Steps[None]:
        """Find the replaced rows, and the index entries that come and go."""
        columns = frozenset(chain.from_iterable(one.inputs for one in self._entries.values()))
        for stored_keys, datas in writes.rows.batches(count=store.batch_rows()):
            self._updated += self._compare(stored_keys, writes.decode(datas, columns), columns)
            yield len(stored_keys)
        for stored_keys, _ in writes.deleted.batches(count=store.batch_rows()):
            self._deleted += self._compare(stored_keys, None, columns)
            yield len(stored_keys)

    def _compare(self, stored_keys: list[bytes], rows: list[Row] | None, columns: frozenset[int]) -> int:
        may_exist = self._rows.read(stored_keys[0], stored_keys[-1] + b"\0", count=1)[0]
        found = self._rows.get_many(stored_keys) if may_exist else []
        datas = list(filter(None, found))
        self._freed_bytes += sum(map(len, datas))
        if self._entries:
            old = dict(zip(compress(stored_keys, found), self._layouts.decode_many(datas, columns)[1], strict=True))
            new = {} if rows is None else dict(zip(stored_keys, rows, strict=True))
            for entries in self._entries.values():
                entries.write_difference(old, new)
        return len(datas)

    def write_files(self, writes: SpilledWrites) -> Steps[None]:
        """Write the result of `compare` to files."""
        files = SortedFiles(writes.disk)
        for space, pairs in self._changes(writes):
            files.add(space, pairs)
            yield 0
        files.finish()
        writes.disk.flush()  # The ingestion then has little to flush.
        self._files = files

    def _changes(self, writes: SpilledWrites) -> Iterator[tuple[KeySpace, _Pairs]]:
        """Yield all changes in the order of the disk's keys."""
        for number, space in sorted(self._targets.items()):
            if (entries := self._entries.get(number)) is None:
                yield from ((space, pairs) for pairs in self._row_changes(writes))
            else:
                for keys, values in entries.space.batches():
                    yield space, [(key, value or None) for key, value in zip(keys, values, strict=True)]

    def _row_changes(self, writes: SpilledWrites) -> Iterator[_Pairs]:
        rows = (zip(keys, self._stored(writes, datas), strict=True) for keys, datas in writes.rows.batches())
        deletions = (dict.fromkeys(keys).items() for keys, _ in writes.deleted.batches())
        pairs: _Pairs = []
        size = 0
        for pair in heapq.merge(chain.from_iterable(rows), chain.from_iterable(deletions)):
            pairs.append(pair)
            size += len(pair[1] or b"")
            if len(pairs) == BATCH_KEYS or size > BATCH_BYTES:
                yield pairs
                pairs, size = [], 0
        if pairs:
            yield pairs

    def _stored(self, writes: SpilledWrites, datas: list[bytes]) -> list[bytes]:
        """Return rows in the table's present layout."""
        if (tag := self._layouts.tag_of(writes.codec)) is None:
            rows = writes.by_key(datas)
            return self._layouts.encode(list(rows), list(rows.values()))
        return datas if tag == FIRST_TAG else [tag + data[len(tag) :] for data in datas]

    def count(self, store: DiskStore, writes: SpilledWrites) -> None:
        """Compute the table's next size, under the commit lock."""
        self._ended = store._contents
        growth = writes.row_count - self._updated - self._deleted
        self._totals = store.count() + growth, max(store._contents.row_bytes - self._freed_bytes, 0) + writes.size
        store.table.counts.note(writes.row_count, self._deleted, growth)

    def apply(self, store: DiskStore, version: int, writes: SpilledWrites) -> None:
        """Change the table. A repetition finishes an interrupted call."""
        # Builds can follow a commit of medium size. After a larger one they start again.
        is_journaled = len(writes) <= LISTED_KEYS and self._freed_bytes + writes.size <= _JOURNALED_BYTES
        if (ended := store._contents) is self._ended:
            contents = ended.fork()
            if is_journaled:
                writes.forget_proofs()  # Their journals need not record these writes.
                store.table._journals.note(writes)
                contents.lineage = ended.lineage
            store._begin_generation(version, contents, writes)
        store.attach()
        if is_journaled:
            store.table._journals.redirect(self._ended, store._contents)
        if self._files is None or not self._files.ingest():
            for space, pairs in self._changes(writes):
                space.write(pairs)
        contents = store._contents
        contents.cache.clear()
        contents.versions.count, contents.row_bytes = self._totals
        contents.written += len(writes)
        sampled = list(contents.sample.keys) if writes.deletions else []
        contents.sample.merge(writes.sample, compress(sampled, writes.deleted.get_many(sampled)))
        for index in store.table.secondary_indexes():
            self._entries[contents.space_of(index).number].report_failure(index)
