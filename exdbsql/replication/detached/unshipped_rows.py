"""Saves the unshipped rows of a DISTRIBUTED table when DDL drops the table or one of its columns.

1. A voter saves its own changes that no other member is known to have received.
2. A node of rank 0 saves the changes that no voter has made or is known to have received. It may be their only relay.
3. The rows are captured before the DDL takes effect. Few rows are also saved before that. A thread saves many rows
   afterwards, and no checkpoint begins meanwhile (`EngineState.unsaved_drops`). If the write fails, the node stops.
4. Recovery applies the DDL again, and so repeats an unfinished save. A file lists the drops that were handled, so that
   a removed script stays removed.
5. Every node saves all rows of a table that DDL has replaced as empty.
"""

import hashlib
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from itertools import chain, groupby
from pathlib import Path
from typing import Final, NamedTuple

from exdbsql.engine.builds.builder import BULK_CHANGE
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.placement.sizes import added_bytes, bytes_in_memory
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.engine.txn.shared.faults import halt
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.replication.detached.discarded_rows import timestamp, write_durably
from exdbsql.replication.detached.local_changes import LocalChange, script_of_insertions
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.files import strict_paths
from exdbsql.schema.lexer.stored_names import split_name, without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import IO_ERROR
from exdbsql.schema.threads.jobs import Job
from exdbsql.schema.threads.locks import new_lock

log = logging.getLogger("exdbsql.cluster")


MAX_HANDLED: Final = 4096
"""How many drops are remembered. The replay of an older one saves its rows again."""

FEW_BYTES: Final = 512 << 10
"""Rows of at most this size are saved under the commit lock. Each counts as at least `_LEAST_ROW_BYTES`."""
_LEAST_ROW_BYTES: Final = 500
_ITEMS_PER_PAUSE: Final = 16

_recording: Final = new_lock()
"""Guards the changes of the files that list the handled drops."""


class Receivers(NamedTuple):
    """The ids of the voters, and what the other members have announced, by (table id, node id)."""

    voters: Collection[int]
    knowledge: Mapping[tuple[int, int], Mapping[int, int]]


class _Captured(NamedTuple):
    """The `rows` of a table that may be unshipped, with None for each that is not. `size` estimates their bytes."""

    of: DoubtfulRows
    rows: Iterable[tuple[Key, Row | None]]
    total: int
    size: int


def save_unshipped(
    engine: EngineState, folder: Path, peers: Receivers, definitions: Dictionary, dropped: list[DoubtfulRows]
) -> None:
    """Write or begin one script for each database that loses unshipped rows. Raises DiskError if that fails."""
    node_id = engine.node_id
    record = folder / f"handled-drops-{node_id}"
    try:
        for _, some in groupby(sorted(dropped, key=lambda one: (_database_of(one), one.store.name)), _database_of):
            tables = list(some)
            name = _name_of_drop(node_id, definitions, tables)
            if name not in engine.unsaved_drops and name not in _handled(record):
                _Script(engine, record, name, definitions, list(_capture(tables, node_id, peers))).begin()
    except OSError as error:
        raise _failure(folder, error) from error


def _failure(folder: Path, cause: Exception, prefix: str = "") -> DiskError:
    return DiskError(
        f"{prefix}the unshipped rows of a dropped table or column cannot be saved in {folder}: {cause}",
        sqlstate=IO_ERROR,
        hint="Free disk space and restart the node.",
    )


class _Script:
    """The script of one drop in one database. `record` is the file that lists the handled drops."""

    def __init__(
        self, engine: EngineState, record: Path, name: str, definitions: Dictionary, tables: list[_Captured]
    ) -> None:
        self._engine, self._record, self._name = engine, record, name
        self._definitions, self._tables = definitions, tables
        self._job = engine.jobs.job(BULK_CHANGE)

    def begin(self) -> None:
        """Write the script now, or start its thread (rule 3)."""
        engine = self._engine
        if sum(one.size for one in self._tables) > FEW_BYTES:
            engine.unsaved_drops.add(self._name)
            try:
                engine.supervisor.start("unshipped-rows", self._write_beside_commits)
                return
            except RuntimeError:
                engine.unsaved_drops.remove(self._name)
        with self._running():
            self._write(lambda: None)

    def _running(self) -> Job:
        self._job.report("saving unshipped rows", 0, sum(one.total for one in self._tables))
        return self._job

    def _write_beside_commits(self) -> None:
        engine = self._engine
        try:
            with self._running():
                self._write(self._job.pause)
        except Exception as error:  # noqa: BLE001  # The drop stays unsaved, so no checkpoint can lose its rows.
            folder = self._record.parent
            failure = _failure(folder, error, "DDL has committed, but ")
            engine.disk.fail(failure)  # This ends a wait under the commit lock.
            with engine.commit_lock:
                halt(engine, _failure(folder, error) if isinstance(error, OSError) else error)
        else:
            engine.unsaved_drops.remove(self._name)

    def _write(self, pause: Callable[[], None]) -> None:
        folder, changes = self._record.parent, self._changes(pause)
        for unfinished in strict_paths.glob(folder, f"discarded-rows-*-{self._name}.tmp"):  # from a crash
            unfinished.unlink(missing_ok=True)
        if (
            not any(strict_paths.glob(folder, f"discarded-rows-*-{self._name}.sql"))
            and (first := next(changes, None)) is not None
        ):
            path = folder / f"discarded-rows-{timestamp()}-{self._name}.sql"
            database, causes = _database_of(self._tables[0].of), dict.fromkeys(_cause(one.of) for one in self._tables)
            head = [f"-- Rows that this node may not have shipped{f', of database {database!r}' if database else ''}."]
            tables = [one.of.store.definition for one in self._tables if one.total]
            script = script_of_insertions(chain([first], changes), tables, self._definitions)
            write_durably(path, chain(head, (f"-- Dropped: {cause}" for cause in causes), _paced(script, pause)))
            log.warning("DDL has dropped %s: the unshipped rows are saved in %s", "; ".join(causes), path)
        with _recording:
            write_durably(self._record, [*_handled(self._record), self._name][-MAX_HANDLED:])

    def _changes(self, pause: Callable[[], None]) -> Iterator[LocalChange]:
        for (store, _, _, columns, _), rows, _, _ in self._tables:
            for key, row in _paced(rows, pause):
                self._job.advance(1)
                if row is not None and (not columns or any(row[at] is not None for at in columns)):
                    yield LocalChange(store, key, None, row)


def _paced[T](items: Iterable[T], pause: Callable[[], None]) -> Iterator[T]:
    for number, item in enumerate(items):
        if number % _ITEMS_PER_PAUSE == 0:
            pause()
        yield item


def _row_bytes(store: StoredTable) -> int:
    return max(bytes_in_memory(store) // (store.count() or 1), _LEAST_ROW_BYTES)


def _handled(record: Path) -> list[str]:
    return record.read_text("ascii", "ignore").split() if strict_paths.exists(record) else []


def _database_of(rows: DoubtfulRows) -> str:
    return split_name(rows.store.name)[0]


def _name_of_drop(node_id: int, definitions: Dictionary, tables: list[DoubtfulRows]) -> str:
    """A digest that is the same in a replay, and differs if the rows do."""
    facts = [
        (store.name, definitions.layouts.of(store.definition).revisions, columns, len(writes or ()), sorted(vector))
        for store, _, writes, columns, _ in tables
        for vector in [store.distributed.vector.items() if store.distributed else ()]
    ]
    return hashlib.blake2b(repr((node_id, facts)).encode(), digest_size=8).hexdigest()


def _cause(rows: DoubtfulRows) -> str:
    columns = ", ".join(f"column {rows.store.definition.columns[at].name!r}" for at in rows.columns)
    return f"{columns and columns + ' of '}table {without_prefixes(rows.store.name)!r}"


def _capture(tables: list[DoubtfulRows], node_id: int, peers: Receivers) -> Iterator[_Captured]:
    """Later commits do not affect the results. The row of a pending commit takes the place of the committed one."""
    pending = [
        (one, one.writes.frozen() if isinstance(one.writes, SpilledWrites) else dict(one.writes))
        for one in tables
        if one.writes is not None
    ]
    for table in tables:
        if table.writes is None:
            replaced = [writes for one, writes in pending if one.store is table.store]
            shipped = DotSet() if table.is_unexpected else _shipped(table.store, node_id, peers)
            yield _rows_outside(table, shipped, replaced)
    for table, writes in pending:
        size = max(len(writes) * _row_bytes(table.store), added_bytes(table.store, writes))
        yield _Captured(table, writes.items(), len(writes), size)


def _shipped(store: StoredTable, node_id: int, peers: Receivers) -> DotSet:
    """The dots whose rows this node need not save (rules 1 and 2)."""
    assert store.distributed is not None

    def counts(other: int) -> bool:
        return other != node_id and (node_id in peers.voters or other in peers.voters)

    found = DotSet.up_to({origin: last for origin, last in store.distributed.vector.items() if counts(node_of(origin))})
    for (table_id, other), knowledge in peers.knowledge.items():
        if table_id == store.definition.id and counts(other):
            found |= Knowledge.of(knowledge).received
    return found


def _rows_outside(table: DoubtfulRows, shipped: DotSet, replaced: Collection[Writes]) -> _Captured:
    store, dots = table.store, table.store.distributed
    assert dots is not None
    prefix = {origin: edges[1] for origin, edges in shipped.edges.items() if not edges[0]}
    total = dots.count_unknown_to(prefix)
    size = total * _row_bytes(store)
    is_pinned = store.is_on_disk or size > FEW_BYTES  # Pinning copies a table in memory, so few rows are read now.
    read = store.rows_at().get if total and is_pinned else store.newest
    rows = (
        (key, None if dot in shipped or any(one.get(key) for one in replaced) else read(key))
        for key, dot in chain.from_iterable(dots.batches_unknown_to(prefix))
    )
    return _Captured(table, rows if is_pinned else list(rows), total, size)
