"""What has become of every change of a DISTRIBUTED table, known from outside (R10).

A change is written down when a node makes it: its dot, its row, and the changes of the same row that it replaces, which are those that
its node had at that moment and, where it settles a conflict, those that had arrived. What must hold of every node after each step:

1. A dot names one change: nobody makes it twice, and who has it has that row.
2. A vector has no gap: of a change that it covers, the row is there, or one that replaced it, or it covers the deletion of that row.
3. Nothing goes back: no row is there that was replaced by a change which the vector covers.
4. A vector is not ahead: it covers what is there, and no change that nobody has made yet.

In what the world tells, dots are written as 2b7: the seventh change of a table by the second life of node 2.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from exdbsim.checks import Violation
from exdbsql.engine.database import Database
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.origins import node_of, resolution_origin
from exdbsql.engine.mvcc.dots.version_vectors import Dot, covers
from exdbsql.engine.mvcc.tables.commit_dots import TableDots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import Changes
from exdbsql.schema.distribution.hybrid_clock import is_timestamp

BASE = 2
"""A row is known by its first columns: others come and go by ALTER TABLE, which gives no dot."""

Place = tuple[int, Key]
"""A row: the number of its table, and its key."""
Named = tuple[int, Dot]
"""A change: the number of its table, and its dot."""
Incoming = Mapping[Place, frozenset[Dot]]
"""The dots that an operation brings, by row."""


@dataclass(frozen=True, slots=True)
class Change:
    """One change of a row.

    Attributes:
        key: of the row.
        row: its first columns; None: it was deleted.
        replaced: every change that this one is to take the place of.
    """

    key: Key
    row: Row | None
    replaced: frozenset[Dot]


class DotLedger:
    """All changes of all nodes.

    Attributes:
        incoming: what the operation brings that is being taken.
    """

    def __init__(self, say: Callable[[str], None]) -> None:
        self.incoming: Incoming | None = None
        self._say = say
        self._is_within_step = False
        self._changes: dict[Named, Change] = {}
        self._of_row: dict[Place, list[Dot]] = {}
        self._highest: dict[tuple[int, int], int] = {}  # (table, origin) -> counter
        self._lives: dict[int, str] = {}  # origin -> how it is called

    # ---- names ----

    def origin(self, origin: int) -> str:
        """How an origin is called here."""
        if origin not in self._lives:
            number = sum(node_of(other) == node_of(origin) for other in self._lives)
            letters = chr(ord("a") + number % 26) * (1 + number // 26)
            self._lives[origin] = f"{node_of(origin)}{letters}"
        return self._lives[origin]

    def dot(self, dot: Dot | None) -> str:
        """A dot as the dialogue has it."""
        return "nothing" if dot is None else f"{self.origin(dot[0])}{dot[1]}"

    def vector(self, vector: Mapping[int, int]) -> str:
        """A version vector as the dialogue has it: the highest dot of each incarnation."""
        return f"[{' '.join(sorted(map(self.dot, vector.items())))}]"

    def _told(self, table: int, dot: Dot) -> str:
        change = self._changes.get((table, dot))
        return "nothing that was made" if change is None else f"{change.key!r} became {change.row}"

    # ---- what happens ----

    def watch(self, node: int, engine: Database) -> None:
        """Look over an engine's shoulder where it publishes changes."""
        publish = engine.publish

        def watched(
            changes: Changes, position: int, dots: Sequence[TableDots] | None = None, *redo: Any, **more: Any
        ) -> None:
            touched = _touched(changes, dots or ())
            before = [
                (store, key, _dots_of(store)[0].get(key), store.newest(key) is not None)
                for store, keys in touched.items()
                for key in keys
            ]
            publish(changes, position, dots, *redo, **more)
            while engine.record_late_dots():
                pass
            for store, key, former, was_there in before:
                dot = _dots_of(store)[0].get(key)
                if was_there or (dot != former and dot is not None):  # else it came and went within the transaction
                    self._changed(node, engine, store, key, former, made_here=dots is None)
            if self.incoming is None and not self._is_within_step:
                for store, keys in touched.items():
                    self._check(node, store, keys)

        engine.publish = watched  # type: ignore[method-assign]

    @contextmanager
    def one_step(self, engine: Database) -> Iterator[None]:
        """Check the versions that a block publishes only at its end. No thread and no log may see those before."""
        assert engine.redo is None, "a crash could separate the versions"
        self._is_within_step = True
        try:
            yield
        finally:
            self._is_within_step = False
        self.check(engine.node_id, engine)

    def _changed(
        self, node: int, engine: Database, store: StoredTable, key: Key, former: Dot | None, *, made_here: bool
    ) -> None:
        """A row is as an engine has just published it; before, it had the dot `former`."""
        table = store.definition.id
        dot = _dots_of(store)[0].get(key)
        row = _base(store.newest(key))
        if dot is None or (dot == former and not made_here):
            if made_here:
                raise Violation(f"node {node} changed {key!r} of {store.name} to {row}, and gave that no dot")
            return  # others have forgotten that it was deleted: no dot is left of it here either
        arrived = (self.incoming or {}).get((table, key), frozenset())
        if not made_here and (dot in arrived or (self.incoming is None and (table, dot) in self._changes)):
            self._known(node, store, key, dot)
            self._say(f"{node} · {store.name} takes {self.dot(dot)}: {key!r} is {row}; it had {self.dot(former)}")
            return
        if (
            dot[0] != (engine.origin if self.incoming is None else resolution_origin(engine.origin))
            or (table, dot) in self._changes
        ):
            raise Violation(
                f"node {node} gives the dot {self.dot(dot)} to a change of {key!r} in {store.name}, {row}: "
                f"it names another change, {self._told(table, dot)}"
            )
        parents = arrived | ({former} if former is not None else frozenset())
        self._made(table, dot, key, row, parents)
        replaced = ", ".join(sorted(map(self.dot, parents))) or "nothing"
        self._say(f"{node} · {store.name} changes {self.dot(dot)}: {key!r} is {row}; it replaces {replaced}")

    def installs(self, pending: Any, first_dots: Mapping[int, Dot]) -> None:
        """Record the resolved conflicts of an exchange that is about to be installed in pieces."""
        for one in pending.live() if self.incoming is not None else ():
            table = one.store.definition.id
            origin, first = first_dots[table]
            logged = [key for piece in one.pieces() for key in piece.keys]
            for counter, key in enumerate([key for key in logged if SETTLED_HERE in one.dots_of([key])], first):
                if (table, (origin, counter)) in self._changes:
                    raise Violation(f"{self.dot((origin, counter))} settles a conflict: it names another change")
                parents = filter(None, {*self.incoming[table, key], one.store.distributed.get(key)})
                self._made(table, (origin, counter), key, _base(one.writes[key]), parents)

    def _made(self, table: int, dot: Dot, key: Key, row: Row | None, parents: Iterable[Dot]) -> None:
        replaced: set[Dot] = set()
        for parent in parents:
            replaced |= {parent} | self._changes[table, parent].replaced
        self._changes[table, dot] = Change(key, row, frozenset(replaced))
        self._of_row.setdefault((table, key), []).append(dot)
        self._highest[table, dot[0]] = max(dot[1], self._highest.get((table, dot[0]), 0))

    # ---- what must hold ----

    def check(self, node: int, engine: Database) -> None:
        """All checks of one node, over all that was ever changed."""
        for store in () if engine.exchange.is_installing else engine.tables.values():
            if store.distributed is not None:
                there = [key for table, key in self._of_row if table == store.definition.id]
                self._check(node, store, there)
                for key, dot in store.distributed.items():
                    self._known(node, store, key, dot)

    def _known(self, node: int, store: StoredTable, key: Key, dot: Dot) -> None:
        """Check 1, of a row that is there."""
        change = self._changes.get((store.definition.id, dot))
        row = _base(store.newest(key))
        if change is None or (change.key, change.row) != (key, row):
            raise Violation(
                f"node {node} has {key!r} of {store.name} as {row} with the dot {self.dot(dot)}, "
                f"which names {self._told(store.definition.id, dot)}"
            )

    def _check(self, node: int, store: StoredTable, keys: Iterable[Key]) -> None:
        table = store.definition.id
        by_key, vector = _dots_of(store)
        for origin, counter in vector.items():
            if counter > self._highest.get((table, origin), 0):
                raise Violation(
                    f"the vector of {store.name} on node {node} covers {self.dot((origin, counter))}, which nobody has made"
                )
        for key in keys:
            covered = [dot for dot in self._of_row.get((table, key), ()) if covers(vector, dot)]
            there = by_key.get(key)
            if there is not None and there not in covered:
                raise Violation(
                    f"node {node} has {self.dot(there)} of {store.name}, and its vector does not cover that"
                )
            self._check_row(node, store, there, covered)

    def _check_row(self, node: int, store: StoredTable, there: Dot | None, covered: Sequence[Dot]) -> None:
        """Checks 2 and 3 of one row: the dot that it has, and its changes that the vector covers."""
        table = store.definition.id
        changes = {dot: self._changes[table, dot] for dot in covered}
        replaced = changes[there].replaced if there is not None else frozenset()
        for dot, change in changes.items():
            if dot == there or dot in replaced:
                continue
            if there in change.replaced:
                raise Violation(
                    f"node {node} has {self.dot(there)} of {change.key!r} in {store.name}, though its vector covers "
                    f"{self.dot(dot)}, which replaced it"
                )
            last = [other for other, later in changes.items() if other == there or later.row is None]
            if dot not in self._represented(table, last, changes):
                raise Violation(
                    f"the vector of {store.name} on node {node} covers {self.dot(dot)}, and the change is not there: "
                    f"{change.key!r} should be {change.row}, and has {self.dot(there)}"
                )

    def _represented(self, table: int, dots: Iterable[Dot], covered: Mapping[Dot, Change]) -> set[Dot]:
        """These changes, and all that they have replaced. A timestamp also replaces earlier dots of an equal row."""
        found, pending = set(), list(dots)
        while pending:
            if (dot := pending.pop()) not in found:
                found.add(dot)
                change = self._changes[table, dot]
                pending += change.replaced
                if is_timestamp(dot[1]):
                    pending += [one for one, other in covered.items() if other.row == change.row and one[1] <= dot[1]]
        return found


def _touched(changes: Changes, dots: Sequence[TableDots]) -> dict[StoredTable, dict[Key, None]]:
    """The rows of DISTRIBUTED tables that are changed, or get another dot; in order, so that the ledger is the same in each run."""
    touched: dict[StoredTable, dict[Key, None]] = {}
    for store, writes in changes:
        touched.setdefault(store, {}).update(dict.fromkeys(writes))
    for store, keyed in dots:
        touched.setdefault(store, {}).update(dict.fromkeys(key for key, _ in keyed))
    return {store: keys for store, keys in touched.items() if store.distributed is not None}


def _dots_of(store: StoredTable) -> tuple[Mapping[Key, Dot], Mapping[int, int]]:
    assert store.distributed is not None
    return store.distributed.storage.by_key, store.distributed.vector


def _base(row: Row | None) -> Row | None:
    return None if row is None else row[:BASE]
