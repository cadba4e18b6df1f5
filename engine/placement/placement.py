"""Keeps each table where its option and the node's budget want it.

Commits review the sizes now and then. Beyond the budget, a thread moves the largest tables to disk beside the commits.
If they outrun it, a commit finishes the move itself. A table under ``auto`` never returns to memory by itself.

The place of a table affects no result, so a move is not logged, and the nodes of a cluster may differ.
"""

import logging
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from shutil import disk_usage
from tempfile import gettempdir
from time import monotonic
from typing import Any, Final, Protocol

from exdbsql.engine.disk.binding import HAS_ROCKSDB, INSTALLING, require_rocksdb
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.key_space import Spaces
from exdbsql.engine.mvcc.base.advisory_work import advisory
from exdbsql.engine.mvcc.dots.dot_moves import move_dots
from exdbsql.engine.mvcc.memory_account import MemoryAccount
from exdbsql.engine.mvcc.moves import STEP_ROWS, Move, MoveToDisk, MoveToMemory, is_settled
from exdbsql.engine.mvcc.spill.memory_spaces import MEMORY
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement import settings
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.placement.sizes import Demand, added_bytes, bytes_in_memory
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.objects.table import StorageOption, Table
from exdbsql.schema.threads.jobs import Scheduler
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.supervisor import Task

log = logging.getLogger("exdbsql.engine")

REVIEW_ROWS: Final = 1000
"""The sizes are reviewed after at most so many written rows."""
STAGED_COPIES: Final = 4
"""A node holds the parts of a large commit, the encoded rows, their index entries and the decoded rows."""
_AMPLE_BYTES: Final = 512 << 20
_OVERRUN: Final = 1.5
"""Commits wait for a move while the tables in memory exceed the budget by this factor."""
_MOST_PASSES: Final = 8
_POLL_S: Final = 0.1
_AFTER_FAILURE_S: Final = 10.0


class Pruning(Protocol):
    """What placement uses of :class:`exdbsql.engine.txn.shared.pruning.Pruner`."""

    unpruned: dict[StoredTable, None]
    converting: dict[StoredTable, None]

    def prune(self) -> None:
        """Remove what no snapshot needs."""


class Tables(Protocol):
    """The database state that placement uses."""

    disk: Disk
    jobs: Scheduler
    head: tuple[int, int]
    memory: MemoryAccount
    installing: frozenset[StoredTable]
    advance_installation: Callable[[], object]

    def stores(self) -> list[StoredTable]:
        """The permanent tables."""

    @property
    def commit_lock(self) -> AbstractContextManager[Any]:
        """It is acquired before the lock of the moves."""

    @property
    def pruner(self) -> Pruning:
        """It frees the former store of a moved table."""


class Placement:
    """The places of one database's tables.

    Attributes:
        spill_bytes: see `StorageSettings`.
        rows_until_review: counts down with the rows that commits write.
        moves: those in progress.
    """

    def __init__(self, database: Tables, given: StorageSettings | None = None) -> None:
        self._database = database
        self.settings = given or settings.DEFAULT
        if self.settings.default == "disk":
            require_rocksdb("storage = disk")
        self.spill_bytes = self.settings.spill_bytes(database.memory.limit)
        self.rows_until_review = 0
        self._rows_left = 0
        """The rest of a countdown that DDL on empty tables has cut short."""
        self.moves: dict[StoredTable, Move] = {}
        self._stepping = new_lock()
        self._sizes: dict[int, tuple[int, int]] = {}
        self._mover = Task("mover", self._move_next, database.jobs.supervisor)
        self._retry_at = 0.0
        self._is_closed = False

    # The policy

    @property
    def budget(self) -> int | None:
        """The bytes for tables in memory, or None in a database without a data directory or without RocksDB."""
        database = self._database
        if database.disk.folder is None or not HAS_ROCKSDB:
            return None
        return self.settings.budget_bytes(database.memory.limit)

    def option_of(self, table: Table) -> StorageOption:
        """Return the option that applies to a table on this node."""
        if not HAS_ROCKSDB:
            return "memory"
        return self.settings.default if table.storage == "auto" else table.storage

    def allows_disk(self, table: Table) -> bool:
        """Whether a table may be moved to disk."""
        option = self.option_of(table)
        return option == "disk" or (option == "auto" and self._database.disk.folder is not None)

    def spaces_for(self, table: Table) -> Spaces:
        """Return the place for the spilled writes to a table."""
        return self._database.disk if self.allows_disk(table) or self.has_files else MEMORY

    @property
    def has_files(self) -> bool:
        """Whether the table files are open and have room."""
        disk = self._database.disk
        return disk.is_open and disk.failure is None and disk.reserve.has_room()

    @property
    def has_little_memory(self) -> bool:
        """Whether a long replicated log would take the room that large commits need."""
        return (limit := self._database.memory.limit) is not None and limit < _AMPLE_BYTES

    def fits(self, size: int) -> bool:
        """Whether the memory limit leaves room for so many bytes."""
        return (limit := self._database.memory.limit) is None or self._database.memory.used + size <= limit

    def fits_entry(self, demand: Demand) -> bool:
        """Whether a cluster node has room for all copies of a commit that it applies in one step."""
        return demand.encoded <= self.spill_bytes and self.fits(demand.decoded + STAGED_COPIES * demand.encoded)

    def open_files(self) -> bool:
        """Try to provide files for a commit whose copies do not fit in memory. A member cannot refuse it later."""
        disk = self._database.disk
        with suppress(DiskError, OSError):
            free = disk_usage(disk.temporary_folder() or gettempdir()).free
            if HAS_ROCKSDB and free > STAGED_COPIES * (self._database.memory.limit or 0):
                disk.require_writable()
                return self.has_files
        return False

    def wants_disk(self, table: Table, more_bytes: int = 0) -> bool:
        """Whether a table belongs on disk if it gains so many bytes."""
        return self.wants_any_on_disk((table,), more_bytes)

    def wants_any_on_disk(self, tables: Iterable[Table | None], more_bytes: int) -> bool:
        """Like `wants_disk`, for tables that gain the bytes together. None stands for one that does not exist yet."""
        options = {self.settings.default if table is None else self.option_of(table) for table in tables}
        if "disk" in options or "auto" not in options or (budget := self.budget) is None:
            return "disk" in options
        return sum(self._in_memory().values()) + more_bytes > budget

    def _in_memory(self) -> dict[StoredTable, int]:
        """Return the sizes of the tables in memory. Only those that have changed are measured again."""
        found, known = {}, {}
        for store in self._database.stores():
            if not store.is_on_disk:
                version, size = self._sizes.get(id(store), (-1, 0))
                found[store] = size if version == store.changed_at else bytes_in_memory(store)
                known[id(store)] = store.changed_at, found[store]
        self._sizes = known
        return found

    def _surplus(self, sizes: Mapping[StoredTable, int], room: float) -> list[StoredTable]:
        """Return the largest tables, without which the others fit."""
        found, excess = [], sum(sizes.values()) - room
        for store in sorted(sizes, key=sizes.__getitem__, reverse=True) if excess > 0 else ():
            if excess > 0 and sizes[store] and self.allows_disk(store.definition):
                found.append(store)
                excess -= sizes[store]
        return found

    def _is_misplaced(self, store: StoredTable) -> bool:
        """Whether an option wants a table elsewhere. A table that exceeds the memory limit stays on disk."""
        option = self.option_of(store.definition)
        if not store.is_on_disk:
            return option == "disk"
        return option == "memory" and self.fits(bytes_in_memory(store))

    # Reviews, under the commit lock

    def review(self, changes: Sequence[tuple[StoredTable, Writes]] = ()) -> None:
        """Make room for a commit that has not changed anything yet."""
        self.place(store for store, _ in changes if store.definition.id in SYSTEM_TABLES)  # No DDL places them.
        rows_left, self._rows_left, self.rows_until_review = self._rows_left, 0, REVIEW_ROWS
        if (budget := self.budget) is None:
            return
        sizes = self._sizes_after(changes, budget, rows_left)
        for store in self._surplus(sizes, budget * _OVERRUN):
            self._try_now(store)
        if self._surplus({store: size for store, size in sizes.items() if not store.is_on_disk}, budget):
            self._start_mover()

    @advisory("review the sizes of the tables", dict)
    def _sizes_after(
        self, changes: Sequence[tuple[StoredTable, Writes]], budget: int, rows_left: int
    ) -> dict[StoredTable, int]:
        """Return the sizes in memory after a commit. Wide rows bring the next review forward.

        A commit that fits in `rows_left` resumes that countdown, and gets only the sizes of its own tables. Otherwise
        each insert of a migration would visit all tables.
        """
        sizes = {}
        for store, writes in changes:
            if not store.is_on_disk:
                sizes[store] = bytes_in_memory(store) + added_bytes(store, writes)
                row_bytes = 1 + sizes[store] // (store.count() + len(writes) + 1)
                self.rows_until_review = min(self.rows_until_review, budget // 16 // row_bytes)
        rows_left = min(rows_left, self.rows_until_review) - sum(len(writes) for _, writes in changes)
        if rows_left <= 0:
            return self._in_memory() | sizes
        self.rows_until_review = rows_left
        return sizes

    def place(self, stores: Iterable[StoredTable]) -> None:
        """Follow the options of tables that were just created or altered."""
        self._rows_left, self.rows_until_review = max(self._rows_left, self.rows_until_review), 0
        for store in stores:
            if store.count():
                self._rows_left = 0
            if store.is_on_disk:  # its predecessor, whose dots it has, may have been in memory
                with suppress(DiskError):
                    move_dots(store.distributed, self._database.disk)
            if store.definition.storage == "disk" and not HAS_ROCKSDB:
                log.warning('table "%s" stays in memory: rocksdict is missing. %s', bare_name(store.name), INSTALLING)
            if not self._is_misplaced(store):
                continue
            if store.count() <= STEP_ROWS and not store.is_on_disk:
                self._try_now(store)
            else:
                self._start_mover()

    def _try_now(self, store: StoredTable) -> None:
        try:
            if monotonic() >= self._retry_at and self._is_published(store):
                self.move_now(store)
        except DiskError as error:
            self._give_up(store, error)

    def _is_published(self, store: StoredTable) -> bool:
        """False while an exchange installs rows under a future version."""
        return store not in self._database.installing and store.changed_at <= self._database.head[0] + 2

    def _give_up(self, store: StoredTable, error: DiskError) -> None:
        self._retry_at = monotonic() + _AFTER_FAILURE_S
        if not self._is_closed:
            log.warning('cannot move table "%s": %s', bare_name(store.name), error)

    # Moves

    def move_now(self, store: StoredTable) -> None:
        """Have a table on disk. The caller holds the commit lock."""
        if not store.is_on_disk:
            while store in self._database.installing:
                self._database.advance_installation()
            with self._stepping:
                move = self.moves.pop(store, None)
            self._finish(MoveToDisk(store, self._database.disk) if move is None or move.is_lost else move)

    def move_to_disk(self, store: StoredTable) -> None:
        """Have a table on disk, beside commits. The caller holds no lock."""
        while not (store.is_on_disk or store.is_obsolete or self._is_closed):
            self._move(store, to_disk=True)

    def _move(self, store: StoredTable, to_disk: bool) -> None:
        job = self._database.jobs.job("table move")
        job.report(f"moving table {store.name} to {'disk' if to_disk else 'memory'}", 0, store.count())
        job.run(self.move_steps(store, to_disk))

    def move_steps(self, store: StoredTable, to_disk: bool = True) -> Generator[int]:
        """Try to move a table in short steps, between which no lock is held. DDL on the table ends the attempt."""
        database = self._database
        while store in database.installing:
            with database.commit_lock:
                database.advance_installation()
            yield STEP_ROWS
        with database.commit_lock:
            if store.is_on_disk is to_disk:
                return
            if (move := self.moves.get(store)) is None:
                move = self.moves[store] = MoveToDisk(store, database.disk) if to_disk else MoveToMemory(store)
        try:
            for passes_left in reversed(range(_MOST_PASSES)):
                while self._step(move):
                    yield STEP_ROWS
                with database.commit_lock, self._stepping:
                    if self.moves.get(store) is not move or move.is_lost or not self._is_published(store):
                        break
                    if move.begin_pass() <= STEP_ROWS or not passes_left:
                        del self.moves[store]
                        self._finish(move)
                        break
        finally:
            if self.moves.get(store) is move:
                self.moves.pop(store, None)
        database.pruner.prune()

    def _step(self, move: Move) -> bool:
        with self._stepping:
            return self.moves.get(move.store) is move and not move.is_lost and move.step()

    def _finish(self, move: Move) -> None:
        database, store, size = self._database, move.store, move.store.size
        move.finish(database.head[0])
        database.memory.used += store.size - size
        database.pruner.converting.pop(store, None)
        database.pruner.unpruned[store] = None
        if move.done > STEP_ROWS:
            log.info('table "%s" is now %s', bare_name(store.name), "on disk" if store.is_on_disk else "in memory")

    # The thread

    @property
    def is_moving(self) -> bool:
        """Whether the thread has tables to move. Any commit may then have to finish a move."""
        return self._mover.is_running

    @advisory("start moving tables")
    def _start_mover(self) -> None:
        self._mover.start()

    def _move_next(self) -> float | None:
        database = self._database
        with database.commit_lock:
            wanted = list(filter(self._is_misplaced, database.stores()))
            wanted += [] if (budget := self.budget) is None else self._surplus(self._in_memory(), budget)
            if self._is_closed or not wanted:
                return None
            store = next(filter(is_settled, filter(self._is_published, wanted)), None)
            to_disk = store is not None and not store.is_on_disk
        if store is None or monotonic() < self._retry_at:
            database.pruner.prune()
            return _POLL_S
        try:
            self._move(store, to_disk)
        except DiskError as error:
            self._give_up(store, error)
        return 0.0

    def wait(self) -> None:
        """Return once the thread has no table left to move. The caller holds no lock and no snapshot."""
        self._mover.join()

    def close(self) -> None:
        """Abandon the moves."""
        self._is_closed = True
        self._mover.stop(0)
        self.moves.clear()
