"""Gives up or copies the contents of a table whose files are damaged. All functions need the commit lock."""

from collections.abc import Iterator
from typing import NoReturn, cast

from exdbsql.engine.disk.errors import DiskError, is_damage
from exdbsql.engine.disk.key_space import KeySpace, prefix_of
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.disk.old_versions import OldVersions
from exdbsql.engine.mvcc.disk.store import DiskStore, disk_store
from exdbsql.engine.mvcc.dots.dot_moves import open_dots, space_of_dots
from exdbsql.engine.mvcc.dots.dot_space import DotSpace
from exdbsql.engine.mvcc.dots.version_vectors import KeyDots
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.files.bad_sectors import Retries

_Ranges = list[tuple[bytes, bytes | None]]


class _UnreadableSpace:
    def __init__(self, error: DiskError) -> None:
        self._error = error.again()

    def __getattr__(self, name: str) -> NoReturn:
        raise self._error.again()


class _UnknownCount(OldVersions):
    def __init__(self, count: int, error: DiskError) -> None:
        super().__init__(max(count, 1))  # a read of an empty table would not reach its key spaces
        self._error = error.again()

    def count_at(self, snapshot: int) -> NoReturn:
        raise self._error.again()


def make_unreadable(table: StoredTable, version: int, error: DiskError) -> None:
    """Let reads from `version` on raise `error`, until the contents are replaced. Older snapshots are unaffected."""
    store = disk_store(table)
    space = cast(KeySpace, _UnreadableSpace(error))
    contents = store._contents._copy(space, dict.fromkeys(table.secondary_indexes(), space))
    contents.versions = _UnknownCount(store.count(), error)
    table._journals.abandon()
    store._begin_generation(version, contents)


def _spaces(store: DiskStore) -> list[KeySpace]:
    dots = [] if (stored := space_of_dots(store.table.distributed)) is None else [stored.space]
    return [store._contents.rows, *store._contents.spaces.values(), *dots]


def uses_damaged_file(table: StoredTable, *, reads_all: bool) -> bool:
    """Whether a file that is known to be damaged may have keys of the table. `reads_all` looks for damage first."""
    if not isinstance(store := table.storage, DiskStore):
        return False
    for space in _spaces(store) if reads_all else ():
        for _ in space.readable_batches([]):
            pass
    names = {path.name for path in store.disk.damaged_files.paths}
    return any(
        file.first_key < prefix_of(space.number + 1) and file.last_key >= prefix_of(space.number)
        for file in store.disk.rocks.files()
        if file.name in names
        for space in _spaces(store)
    )


class ReadableCopy:
    """The readable rows and dots of a table, in new key spaces.

    A lost row leaves no dot, which would pass for a tombstone. A row whose dot is lost gets a new one of `origin`.

    Attributes:
        staged: has the rows.
        has_lost_dots: whether a row or tombstone is missing, or has a new dot.
    """

    def __init__(self, table: StoredTable, origin: int, retries: Retries) -> None:
        store = disk_store(table)
        self.staged, self.has_lost_dots = SpilledWrites(store.disk, table), False
        self._store, self._origin, self._counter = store, origin, 0
        self._dots = DotSpace(store.disk.new_space())
        lost: _Ranges = []
        for _, datas in store._contents.rows.readable_batches(lost, retries):
            self.staged.load(dict(map(store._contents.layouts.decode, datas)))
        if (old := space_of_dots(table.distributed)) is not None:
            for batch in self._readable_dots(old, lost, retries):
                self._dots.assign([key for key, _ in batch], [dot for _, dot in batch])
            self.has_lost_dots = len(self._dots) - self._counter < len(old)

    def _readable_dots(self, old: DotSpace, lost_rows: _Ranges, retries: Retries) -> Iterator[KeyDots]:
        lost_dots: _Ranges = []
        if len(self.staged) == self._store.count():
            lost_rows = []
        for batch in old.readable_logs(lost_dots, retries):
            yield [(key, dot) for key, dot in batch if not self._may_be_lost(key, lost_rows)]
        for keys in map(list, self.staged.batches()) if lost_dots else ():
            known = zip(keys, self._dots.get_many(keys), strict=True)
            yield [(key, self._dot_of(old, key)) for key, dot in known if dot is None]

    def _may_be_lost(self, key: Key, lost: _Ranges) -> bool:
        at = self._store._contents.encode(key)
        is_covered = any(start <= at and (stop is None or at < stop) for start, stop in lost)
        return is_covered and key not in self.staged

    def _dot_of(self, old: DotSpace, key: Key) -> Dot:
        try:
            return old[key]
        except DiskError as error:
            if not is_damage(error):
                raise
        self._counter += 1
        return self._origin, self._counter

    def install_dots(self) -> None:
        """Give the table the copied dots."""
        if (dots := self._store.table.distributed) is not None and isinstance(dots.storage, DotSpace):
            vector = dots.vector | ({self._origin: self._counter} if self._counter else {})
            open_dots(dots, self._store.disk, [self._dots.space.number, self._dots.spans(), vector, {}])
