"""Installs the rows of a large exchange in pieces, and makes them visible in one step.

The pieces are applied under a version far ahead of the database's. Every snapshot is older than that version, so
readers get the preimages, as they do during any commit (engine/mvcc/memory/rows.py). Other commits run between
the pieces and take the versions in the gap. They cannot touch the same keys, unique values or referenced rows, which
are reserved. The last step advances the database to the version of the pieces.

A table on disk gets only its dots in pieces. Its rows are a staged batch, which the last step applies.

Code that reads the newest rows or the dots of a whole table must wait for the installation or complete it first.
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.distributed.pieces import piece_rows
from exdbsql.engine.distributed.prepared_exchange import Incoming, PreparedExchange, numbered
from exdbsql.engine.history.encoding import Batch, TableChanges, size_of
from exdbsql.engine.log.redo import take_in
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.staged_batch import apply_spilled
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.moved_rows import record_deletions
from exdbsql.engine.txn.shared.faults import halting
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import Phase, Progress
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

VERSION_GAP: Final = 1 << 34
"""More commits than can run during an installation: two days at 100,000 a second."""

_ROWS_PER_SCALE: Final = 400_000
"""Each piece copies the block lists of the indexes. Pieces grow with the table, so that the cost per row stays level."""
_MAX_SCALE: Final = 30
_MOST_STAGINGS: Final = 2


class Installation:
    """One committed exchange on its way into the tables. The constructor and each step need the commit lock.

    Args:
        first_dots: by table id, the dot of the first resolved conflict. The others follow it.

    Attributes:
        is_done: whether the rows are visible.
    """

    def __init__(self, database: EngineState, pending: PreparedExchange, first_dots: Mapping[int, Dot]) -> None:
        self._database = database
        self._pending = pending
        self._first_dots = first_dots
        self._version = database.head[0] + VERSION_GAP
        self._reader = database.begin(read_only=True)  # while it is open, other commits keep the preimages
        self._tables = pending.live()
        self._on_disk = [one for one in self._tables if one.store.is_on_disk and one.writes]
        self._steps = self._run()
        self.is_done = False
        self._failure: BaseException | None = None
        database.installing = frozenset(one.store for one in self._tables if one.writes)
        database.advance_installation = self.step
        pending.progress = Progress(Phase.APPLYING, 0, pending.rows)
        self._allocate_dots()
        if database.history.announced is not None:
            self._record()

    def step(self) -> int | None:
        """Take a step and return its cost, or None at the end. After a failure, which only recovery repairs, raise it."""
        if self._failure is not None:
            raise self._failure
        try:
            with halting(self._database, DiskError):
                return next(self._steps, None)
        except BaseException as error:
            self._failure = error
            raise

    def includes(self, store: StoredTable) -> bool:
        """Whether the exchange changes the rows or the knowledge of a table."""
        return store in self._pending.incoming

    def complete(self) -> None:
        """Take the remaining steps."""
        while self.step() is not None:
            pass

    def _allocate_dots(self) -> None:
        """Make the timestamps of local commits follow the dots of the resolved conflicts."""
        for one in self._tables:
            if one.settled and one.store.distributed is not None:
                origin, counter = self._first_dots[one.store.definition.id][:2]
                one.store.distributed.knowledge |= Knowledge({origin: counter + one.settled - 1})

    def _record(self) -> None:
        """The history has the exchange where the log has it, before the commits between the steps."""
        merges = [(one.store, one.final_knowledge(), one.floor, (), one.conflicts) for one in self._tables]
        incoming = [
            TableChanges(
                one.store,
                one.store.name,
                _batches(one.frozen(), self._new_dots(one)),
                size=size_of(one.store, one.writes),
            )
            for one in self._tables
        ]
        self._database.history.add((), (), merges, incoming)

    def _new_dots(self, one: Incoming) -> Iterator[Dot]:
        origin, first = self._first_dots[one.store.definition.id][:2]
        return zip(itertools.repeat(origin), itertools.count(first))

    def _run(self) -> Steps[None]:
        """The dots follow all rows. In a single pass, the dicts of both would grow in the same step."""
        for one in self._tables:
            if not one.store.is_on_disk:
                yield from self._install_in_memory(one)
            elif one.rows:
                yield from one.spill(self._database.disk)
            new_dots = self._new_dots(one)
            for dots in one.dot_batches():
                assign_dots(one.store, list(dots), _numbered(one, list(dots.values()), new_dots))
                yield self._pending.advance(len(dots)) if one.store.is_on_disk else len(dots)
        if self._on_disk:  # The dots have filled the memtables.
            yield from (piece_rows() for _ in self._database.disk.flush_steps())
        # A commit between the steps may fill an empty table, which then needs another kind of batch.
        for _ in range(_MOST_STAGINGS):
            yield from self._pending.stage()
        self._publish()

    def _install_in_memory(self, one: Incoming) -> Steps[None]:
        scale = min(_MAX_SCALE, (one.store.count() + len(one.writes)) // _ROWS_PER_SCALE)
        scale = 1 + scale // (1 + 3 * len(one.store.indexes))  # an index entry costs about three rows
        for keys, rows in one.batches(scale):
            self._apply(one, dict(zip(keys, rows, strict=True)))
            yield self._pending.advance(len(rows))

    def _apply(self, one: Incoming, writes: dict[Key, Row | None]) -> None:
        self._database.memory.used += one.store.apply(one.store, self._version, writes)

    def _publish(self) -> None:
        database = self._database
        apply_spilled([(one.store, one.writes) for one in self._on_disk], self._version)
        for one in self._tables:
            take_in(one.store.distributed, one.final_knowledge(), one.floor, (), one.conflicts)
            if one.writes:
                one.store.storage.note_unordered_changes()
            if database.is_debug:
                one.store.check()
        database.advance(self._version, database.head[1], [one.store for one in self._tables if one.writes])
        for one in self._tables:
            record_deletions(one.store, self._version, one.writes, database.snapshots.holders)
        database.installing, database.advance_installation = frozenset(), lambda: None
        self.is_done = True
        self._reader.end()


def overflowing_tables(database: EngineState, pending: PreparedExchange) -> list[StoredTable]:
    """The tables in memory that have no room for their incoming rows."""
    stores = [one.store for one in pending.live() if one.spilled and not one.store.is_on_disk]
    return [store for store in stores if database.placement.allows_disk(store.definition)]


def _numbered(one: Incoming, dots: Sequence[Any], new_dots: Iterator[Dot]) -> Sequence[Any]:
    """Number the resolved conflicts in the order of the writes, which recovery reproduces."""
    return [dot and numbered(dot, new_dots) for dot in dots] if one.settled else dots


def _batches(one: Incoming, new_dots: Iterator[Dot]) -> Iterator[Batch]:
    return ((keys, rows, _numbered(one, dots, new_dots)) for keys, rows, dots in one.pieces())


def assign_dots(store: StoredTable, keys: Sequence[Key], dots: Sequence[Any]) -> None:
    """Set the dots of incoming changes. None leaves a key without one."""
    distributed = store.distributed
    assert distributed is not None
    if not all(dots):
        distributed.forget([key for key, dot in zip(keys, dots, strict=True) if dot is None])
        keys, dots = list(itertools.compress(keys, dots)), list(filter(None, dots))
    distributed.note_arrivals(dots)
    distributed.assign(keys, dots)
