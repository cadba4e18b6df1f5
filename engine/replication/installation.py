"""Installs the rows of a large exchange in pieces, and makes them visible in one step.

The pieces are applied under a version far ahead of the database's. Every snapshot is older than that version, so
readers get the preimages, as they do during any commit (:mod:`exdbsql.engine.mvcc.table`). Other commits run between
the pieces and take the versions in the gap. They cannot touch the same keys, unique values or referenced rows, which
are reserved. The last step advances the database to the version of the pieces.

Code that reads the newest rows or the dots of a whole table must wait for the installation or complete it first.
"""

import itertools
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from exdbsql.engine.log.redo import take_in
from exdbsql.engine.mvcc.garbage import Garbage
from exdbsql.engine.mvcc.version_vectors import Dot
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.replication.pieces import pieces
from exdbsql.engine.replication.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange
from exdbsql.schema.base.shipment import Phase, Progress
from exdbsql.schema.base.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

VERSION_GAP: Final = 1 << 34
"""More commits than can run during an installation: two days at 100,000 a second."""

_ROWS_PER_SCALE: Final = 400_000
"""Each piece copies the block lists of the indexes. Pieces grow with the table, so that the cost per row stays level."""
_MAX_SCALE: Final = 30


class Installation:
    """One committed exchange on its way into the tables. The constructor and each step need the commit lock.

    Args:
        first_dots: by table id, the dot of the first resolved conflict. The others follow it.

    Attributes:
        steps: the remaining work.
        garbage: what is to be freed afterwards.
    """

    def __init__(self, database: "EngineState", pending: PreparedExchange, first_dots: Mapping[int, Dot]) -> None:
        self._database = database
        self._pending = pending
        self._first_dots = first_dots
        self._version = database.head[0] + VERSION_GAP
        self._reader = database.begin(read_only=True)  # while it is open, other commits keep the preimages
        self._tables = pending.live()
        self.garbage = {one.store: Garbage(one.store) for one in self._tables}
        self.steps = self._run()
        pending.progress = Progress(Phase.APPLYING, 0, pending.rows)
        self._allocate_dots()

    def _allocate_dots(self) -> None:
        """Make local commits continue after the dots of the resolved conflicts."""
        for one in self._tables:
            if one.settled:
                origin, counter = self._first_dots[one.store.definition.id]
                take_in(one.store.distributed, {origin: counter + one.settled - 1}, {}, ())

    def _run(self) -> Steps[None]:
        for one in self._tables:
            scale = min(_MAX_SCALE, (one.store.count() + len(one.writes)) // _ROWS_PER_SCALE)
            scale = 1 + scale // (1 + 3 * len(one.store.indexes))  # an index entry costs about three rows
            for keys, rows in zip(pieces(one.writes, scale), pieces(one.writes.values(), scale), strict=True):
                self._apply(one, dict(zip(keys, rows, strict=True)))
                yield self._pending.advance(len(rows))
            yield from self._assign_dots(one)
        self._publish()

    def _assign_dots(self, one: Incoming) -> Steps[None]:
        """Number the resolved conflicts in the order of the writes, which recovery reproduces."""
        distributed = one.store.distributed
        assert distributed is not None
        origin, first = self._first_dots[one.store.definition.id]
        counters = itertools.count(first)
        for piece in pieces(one.writes):
            keys = piece
            if one.vanished:
                distributed.forget(one.vanished.intersection(piece))
                keys = [key for key in piece if key not in one.vanished]
            dots = list(map(one.dots.__getitem__, keys))
            if one.settled:
                dots = [(origin, next(counters)) if dot == SETTLED_HERE else dot for dot in dots]
            distributed.assign(keys, dots)
            yield len(piece)

    def _apply(self, one: Incoming, writes: dict[Key, Row | None]) -> None:
        with self.garbage[one.store].collecting():
            self._database.memory_used += one.store.apply(one.store, self._version, writes)

    def _publish(self) -> None:
        database = self._database
        database.recent.note(self._version, self._pending.changes())
        for one in self._tables:
            take_in(one.store.distributed, one.vector, one.floor, ())
            self.garbage[one.store].seal(one.writes, one.dots)
            if one.writes:
                database.unpruned[one.store] = None
            if database.is_debug:
                one.store.check()
        database.head = (self._version, database.head[1])
        self._reader.end()
