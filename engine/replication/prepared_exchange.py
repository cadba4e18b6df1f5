"""The pending changes of a prepared exchange.

A durable database logs them in the `to_wire` format, because the outcome may arrive after a restart.
"""

import itertools
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dot, KeyDots
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.rebuilds import RowChange, changed_rows
from exdbsql.engine.txn.write_set import key_from_wire, rows_by_key

SETTLED_HERE: Final[Dot] = (-2, 1)
"""Stands for the dot that a settled conflict gets when the outcome comes; no vector covers it."""


@dataclass(slots=True)
class Incoming:
    """The pending changes to one table.

    Attributes:
        vector: the maximum of the sources' vectors.
        writes: rows to be written, None if one is deleted.
        dots: by key, the dots of rows that change or change their dot.
    """

    store: TableStore
    vector: dict[int, int] = field(default_factory=dict)
    writes: dict[Key, Row | None] = field(default_factory=dict)
    dots: dict[Key, Dot] = field(default_factory=dict)
    floor: dict[int, int] = field(default_factory=dict)
    vanished: set[Key] = field(default_factory=set)

    def dots_for(self, origin: int) -> KeyDots:
        """All dots, with new ones of this node where it settled a conflict."""
        distributed = self.store.distributed
        assert distributed is not None
        made = list(self.dots.items())
        if SETTLED_HERE in self.dots.values():
            upto = max(distributed.vector.get(origin, 0), self.vector.get(origin, 0))
            counter = itertools.count(upto + 1)
            made = [(key, (origin, next(counter)) if dot == SETTLED_HERE else dot) for key, dot in made]
        made.sort(key=itemgetter(1))
        return made

    def to_wire(self) -> list[Any]:
        """Encode the pending changes for the write-ahead log."""
        dots = [(key, *dot) for key, dot in self.dots.items()]
        vectors = [list(vector.items()) for vector in (self.vector, self.floor)]
        return [
            self.store.definition.id,
            list(self.writes),
            list(self.writes.values()),
            dots,
            *vectors,
            [*self.vanished],
        ]


def incoming_from_wire(
    store: TableStore, keys: Any, rows: Any, dots: Any, vector: Any, floor: Any, vanished: Any
) -> Incoming:
    """What `Incoming.to_wire` has written behind the table's id."""
    return Incoming(
        store,
        dict(vector),
        rows_by_key(keys, rows),
        {key_from_wire(key): (origin, counter) for key, origin, counter in dots},
        dict(floor),
        set(map(key_from_wire, vanished)),
    )


@dataclass(slots=True, eq=False)
class PreparedExchange:
    """A prepared operation: the holder of its reservations.

    Attributes:
        incoming: by table.
        reserved_in: the tables where it has reserved something.
        source: the first node that has shipped something.
        is_kept: the next incarnation of a durable database has it, too.
    """

    incoming: dict[TableStore, Incoming] = field(default_factory=dict)
    reserved_in: list[TableStore] = field(default_factory=list)
    source: int = -1
    is_kept: bool = False

    def move(self, old: TableStore, anew: TableStore, change: RowChange | None) -> None:
        """Move the pending writes from an altered table to its replacement, converting the rows."""
        incoming = self.incoming.pop(old, None)
        if incoming is not None:
            incoming.store = anew
            incoming.writes = changed_rows(incoming.writes, change)
            self.incoming[anew] = incoming

    def changes(self) -> Changes:
        """By table, the rows of its keys."""
        return [(one.store, one.writes) for one in self.incoming.values() if not one.store.dropped]

    def to_wire(self) -> list[Any]:
        """Encode the pending changes for the write-ahead log."""
        return [one.to_wire() for one in self.incoming.values() if not one.store.dropped]
