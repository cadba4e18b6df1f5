"""Turns spilled writes into the changes of a table's key spaces, beside other commits, and applies them in one short step.

An empty table takes over the key spaces of the writes. For any other, *staging* reads the rows that the writes replace,
and puts the new rows, the deletions and the changed index entries into sorted files. The commit ingests these, as a new
generation (:mod:`.disk.generations`). A table in memory has another kind of batch (:mod:`.memory.staged_rows`).

A batch stays right while other rows change. If one of its own rows changes, the commit fails with a conflict. A commit
that finds no fitting batch stages one itself, so no outcome depends on work that was done ahead (R2).
"""

import heapq
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from itertools import chain, compress
from typing import Any, Final, NamedTuple, TypeGuard, cast

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.key_space import BATCH_KEYS, KeySpace
from exdbsql.engine.disk.masked_space import MaskedSpace
from exdbsql.engine.disk.rocks import BATCH_BYTES
from exdbsql.engine.disk.sorted_files import SortedFiles
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import Build, Source
from exdbsql.engine.mvcc.disk.builds import DiskIndexBuild
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.engine.mvcc.disk.store import DiskStore, disk_store
from exdbsql.engine.mvcc.encoding.layouts import FIRST_TAG, Columns
from exdbsql.engine.mvcc.memory.staged_rows import StagedRows, apply_in_memory
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.spill.memory_spaces import MEMORY
from exdbsql.engine.mvcc.spill.spilled_entries import SpilledEntries
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import LISTED_KEYS, NEWEST, Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.steps import Steps

FEW_ROWS: Final = 500
"""The commit writes so many narrow rows in less time than an ingestion takes."""

_JOURNALED_BYTES: Final = 8 << 20

_Pairs = list[tuple[bytes, bytes | None]]


class Target(NamedTuple):
    """Writes, their table, and its indexes at the commit."""

    table: StoredTable
    writes: SpilledWrites
    indexes: Collection[Index]


def stage(targets: Sequence[Target], built: Mapping[Index, Build]) -> Steps[None]:
    """Prepare `apply_spilled` without a lock, unless that has been done. New indexes have been `built`."""
    new = {index: build.space for index, build in built.items() if isinstance(build, DiskIndexBuild)}
    batches: dict[StagedBatch, SpilledWrites] = {}
    for table, writes, indexes in targets:
        if _hands_over(table, writes):
            for index in indexes:
                yield from writes.build_entries(index)
        elif isinstance(store := table.storage, DiskStore):
            spaces = {one: space for one in indexes if (space := new.get(one) or store._contents.spaces.get(one))}
            batch = _fitting(writes, StagedBatch(store._contents, spaces))
            yield from batch.compare(store, writes)
            yield from batch.read_for_journals(table, writes)
            batches[batch], writes.staged = writes, batch
    is_large = sum(map(len, batches.values())) > FEW_ROWS or sum(one.size for one in batches.values()) > BATCH_BYTES
    if is_large and _files_of(batches) is None:
        files = SortedFiles(disk := next(iter(batches))._rows.disk)
        for space, pairs in _changes(batches):
            files.add(space, pairs)
            yield 0
        files.finish()
        yield from disk.flush_steps()
        disk.flush()  # A failure is reported before the commit.
        for batch in batches:
            batch.files = files, len(batches)


def stage_in_memory(target: Target, source: Source, commit_lock: AbstractContextManager[Any]) -> Steps[None]:
    """Like `stage`, for a table in memory. Its rows come from `source`."""
    table, writes, indexes = target
    with commit_lock:
        store, ahead = table.storage, batch_in_memory(writes)
        if ahead is not None and ahead.holds(writes) and ahead.changes_for(table) is not None:
            return
        writes.prevalidations.pop(StagedRows, None)
        if not isinstance(store, MemoryStore) or store.is_converting or writes.open_generation:
            return
        ahead = StagedRows(store, source, [*filter(None, [table.primary]), *indexes])
    try:
        yield from ahead.prepare(writes, commit_lock)
    except DiskError:
        raise
    except Error:  # The expression of an index, perhaps a dropped one, fails for a row. The commit decides.
        pass


def batch_in_memory(writes: SpilledWrites) -> StagedRows | None:
    """Return the result of `stage_in_memory`."""
    return cast(StagedRows | None, writes.prevalidations.get(StagedRows))


def is_ingested(writes: Writes, table: StoredTable) -> TypeGuard[SpilledWrites]:
    """Whether these are spilled writes for a table on disk."""
    return table.is_on_disk and type(writes) is SpilledWrites


def apply_spilled(changes: Iterable[tuple[StoredTable, Writes]], version: int) -> int:
    """Apply those of a commit's writes that are spilled. Return the growth of the tables in memory in estimated bytes.

    For tables on disk, a repetition finishes an interrupted call.
    """
    spilled = {table: writes for table, writes in changes if type(writes) is SpilledWrites}
    ready = {table: batch_in_memory(writes) for table, writes in spilled.items() if writes.is_prevalidated(StagedRows)}
    for writes in spilled.values():
        writes.forget_prevalidations()  # Their journals need not record this commit.
    growth = 0
    for table, writes in spilled.items():
        if isinstance(store := table.storage, MemoryStore):
            growth += apply_in_memory(store, version, writes, ready.get(table))
            writes.mark_applied()
    _apply_on_disk([(disk_store(table), writes) for table, writes in spilled.items() if table.is_on_disk], version)
    return growth


def _apply_on_disk(spilled: list[tuple[DiskStore, SpilledWrites]], version: int) -> None:
    batches: dict[StagedBatch, SpilledWrites] = {}
    for store, writes in spilled:
        if writes.open_generation is None:  # This reads the table's former state, so it must not be repeated.
            writes.open_generation = (_handing_over if _hands_over(store.table, writes) else _ingesting)(
                store, version, writes
            )
        if isinstance(batch := writes.open_generation(), StagedBatch):
            batches[batch] = writes
    if (files := _files_of(batches)) is None or not files.ingest():
        for space, pairs in _changes(batches):
            space.write(pairs)
    for store, writes in spilled:
        store.drop_caches()  # Readers of the newest rows may have filled them meanwhile.
        store._contents.statistics.clear()
        writes.mark_applied()


def replace_all(table: StoredTable, version: int, writes: SpilledWrites, stand_ins: Mapping[Index, Index]) -> None:
    """Replace all rows of a table on disk. An index among `stand_ins` takes the entries that were made for the other."""
    assert writes.has_form_of(table)
    disk_store(table)._begin_generation(version, _as_contents(table, writes, stand_ins))


def _fitting(writes: SpilledWrites, fresh: StagedBatch) -> StagedBatch:
    return ahead if isinstance(ahead := writes.staged, StagedBatch) and ahead.covers(fresh) else fresh


def _files_of(batches: Collection[StagedBatch]) -> SortedFiles | None:
    """Return the files that have exactly these batches. All tables share them, because each ingestion syncs."""
    shared = {batch.files for batch in batches}
    files, count = shared.pop() if len(shared) == 1 else (None, 0)
    return files if count == len(batches) else None


def _changes(batches: Mapping[StagedBatch, SpilledWrites]) -> Iterator[tuple[KeySpace, _Pairs]]:
    """Yield all changes in the order of the disk's keys."""
    for number, batch in sorted({target: one for one in batches for target in one.targets}.items()):
        for pairs in batch.changes(number, batches[batch]):
            yield batch.targets[number], pairs


def _hands_over(table: StoredTable, writes: SpilledWrites) -> bool:
    return writes.spaces is not MEMORY and not table.count() and writes.has_form_of(table)


def _handing_over(store: DiskStore, version: int, writes: SpilledWrites) -> Callable[[], None]:
    contents = _as_contents(store.table, writes, {})
    store.table.counts.inserted += writes.row_count
    return partial(store._begin_generation, version, contents)


def _as_contents(table: StoredTable, writes: SpilledWrites, stand_ins: Mapping[Index, Index]) -> Contents:
    indexes = {index: stand_ins.get(index, index) for index in table.secondary_indexes()}
    for index, source in indexes.items():
        sum(writes.build_entries(source))
        writes.entries(source).report_failure(index)
    writes.thaw()
    contents = Contents(table, writes.rows.disk, writes.rows.fork())
    contents.spaces.update({index: writes.entries(source).space.fork() for index, source in indexes.items()})
    contents.versions.count, contents.row_bytes, contents.sample = writes.row_count, writes.size, writes.sample
    return contents


def _ingesting(store: DiskStore, version: int, writes: SpilledWrites) -> Callable[[], StagedBatch]:
    ended = store._contents
    batch = _fitting(writes, StagedBatch(ended, {one: ended.space_of(one) for one in store.table.secondary_indexes()}))
    sum(batch.compare(store, writes))
    return partial(batch.open_generation, store, ended, version, writes)


class StagedBatch:
    """What spilled writes change in a table that has rows.

    Attributes:
        targets: the table's key spaces by number.
        files: those with its changes, and the number of batches in them.
    """

    def __init__(self, contents: Contents, indexes: Mapping[Index, KeySpace]) -> None:
        disk, self._layouts = contents.disk, contents.layouts
        # A generation that ends would freeze the table's handles. Equal indexes can share a key space.
        self._rows = disk.space(contents.rows.number)
        self.targets = {space.number: disk.space(space.number) for space in (self._rows, *indexes.values())}
        self._entries = {space.number: SpilledEntries(index, disk.new_space()) for index, space in indexes.items()}
        self.files: tuple[SortedFiles | None, int] = None, 0
        self._updated = self._deleted = self._freed_bytes = 0
        self._is_compared = False
        self._replaced: dict[Key, Row | None] = {}

    def covers(self, other: StagedBatch) -> bool:
        """Whether it can stand for another batch of the same writes."""
        return self.targets.keys() >= other.targets.keys() and self._layouts.present == other._layouts.present

    def compare(self, store: DiskStore, writes: SpilledWrites) -> Steps[None]:
        """Find the replaced rows, and the index entries that come and go."""
        if self._is_compared:
            return
        columns = frozenset(chain.from_iterable(one.inputs for one in self._entries.values()))
        for stored_keys, datas in writes.rows.batches(count=store.batch_rows()):
            self._updated += self._compare(store._contents, stored_keys, writes.decode(datas, columns), columns)
            yield len(stored_keys)
        for stored_keys, _ in writes.deleted.batches(count=store.batch_rows()):
            self._deleted += self._compare(store._contents, stored_keys, None, columns)
            yield len(stored_keys)
        self._is_compared = True

    def _compare(self, contents: Contents, stored_keys: list[bytes], rows: list[Row] | None, columns: Columns) -> int:
        # The table's own handle never shows the rows of a successor, which have another layout.
        space = contents.rows.unmasked if isinstance(contents.rows, MaskedSpace) else contents.rows
        may_exist = space.read(stored_keys[0], stored_keys[-1] + b"\0", count=1)[0]
        found = space.get_many(stored_keys) if may_exist else []
        datas = list(filter(None, found))
        self._freed_bytes += sum(map(len, datas))
        if self._entries:
            old = dict(zip(compress(stored_keys, found), contents.layouts.decode_many(datas, columns)[1], strict=True))
            new = {} if rows is None else dict(zip(stored_keys, rows, strict=True))
            for entries in self._entries.values():
                entries.write_difference(old, new)
        return len(datas)

    def read_for_journals(self, table: StoredTable, writes: SpilledWrites) -> Steps[None]:
        """Read the replaced rows if a build follows the table."""
        if table._journals and self._is_journaled(writes) and not self._replaced:
            replaced: dict[Key, Row | None] = {}
            for keys in writes.batches():
                replaced.update(zip(keys, table.get_many(keys, NEWEST), strict=True))
                yield 0
            self._replaced = replaced

    def _is_journaled(self, writes: SpilledWrites) -> bool:
        """Builds can follow a commit of medium size. After a larger one they start again."""
        return len(writes) <= LISTED_KEYS and self._freed_bytes + writes.size <= _JOURNALED_BYTES

    def changes(self, number: int, writes: SpilledWrites) -> Iterator[_Pairs]:
        """Yield the changes to one of the `targets` in the order of their keys."""
        if (entries := self._entries.get(number)) is None:
            return self._row_changes(writes)
        return ([(key, value or None) for key, value in zip(*one, strict=True)] for one in entries.space.batches())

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

    def open_generation(self, store: DiskStore, ended: Contents, version: int, writes: SpilledWrites) -> StagedBatch:
        """Give the table the generation that will take the changes, and return this batch. The call may be repeated."""
        if store._contents is ended:
            sum(self.read_for_journals(store.table, writes))  # for a build that began after the staging
            self._count(store.table, contents := ended.fork(), writes)
            if self._is_journaled(writes):
                store.table._journals.note(self._replaced, self._replaced)
                contents.journal_epoch = ended.journal_epoch
            store._begin_generation(version, contents, writes)
            ended.cache.clear()  # Pruning would free its rows in one call.
        store.attach()
        if self._is_journaled(writes):
            store.table._journals.redirect(ended, store._contents)
        for index in store.table.secondary_indexes():
            self._entries[ended.space_of(index).number].report_failure(index)
        return self

    def _count(self, table: StoredTable, contents: Contents, writes: SpilledWrites) -> None:
        growth = writes.row_count - self._updated - self._deleted
        table.counts.note(writes.row_count, self._deleted, growth)
        contents.versions.count += growth
        contents.row_bytes = max(contents.row_bytes - self._freed_bytes, 0) + writes.size
        contents.written += len(writes)
        sampled = list(contents.sample.keys) if writes.deletions else []
        contents.sample.merge(writes.sample, compress(sampled, writes.deleted.get_many(sampled)))
