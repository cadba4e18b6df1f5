"""Replans a statement when the sizes of its tables change.

A join order that was chosen for empty tables may be poor for full ones. Before each execution, the statement compares
each table's row count with the count at planning time. It is replanned if they differ by more than a factor of four,
plus a margin for small tables. A table that grows to a million rows causes about ten replans.

Only plans that depend on sizes are checked: joins, EXISTS, value lists and ORDER BY with LIMIT. Other plans depend only
on which indexes exist.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.query.ir.expressions import Exists, HasMatch, InArray, InList, InSubquery
from exdbsql.engine.query.ir.plan import Join, Limit, walk
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.schema.errors import Error

Run = Callable[[Any, tuple[Any, ...]], Any]

_DECIDED_BY_SIZES: Final = (Join, Limit, Exists, HasMatch, InList, InArray, InSubquery)
FACTOR: Final = 4
SOME_ROWS: Final = 200


def depends_on_sizes(bound: BoundStatement) -> bool:
    """Whether counts of rows decided something about the plan."""
    plan = bound.query if bound.query is not None else bound.change.source if bound.change is not None else None
    return any(isinstance(node, _DECIDED_BY_SIZES) for node in walk(plan))


class ReplanningFunction:
    """A statement's function that calls `compile_again` when table sizes no longer match its plan."""

    __slots__ = ("_bounds", "_compile_again", "_first_bounds", "_run", "_stores")

    def __init__(self, run: Run, stores: Iterable[TableStore], compile_again: Callable[[], Run | None]) -> None:
        self._run = run
        self._stores = tuple(stores)
        self._compile_again = compile_again
        self._bounds = self._first_bounds = self._measured()

    def sibling(self, compile_first: Callable[[], Run | None], compile_again: Callable[[], Run | None]) -> Run | None:
        """Another form of the statement, if it has that form. `compile_first` compiles it from the first plan."""
        if (run := compile_first()) is None:
            return None
        other = ReplanningFunction(run, self._stores, compile_again)
        other._bounds = self._first_bounds
        return other

    def _measured(self) -> list[tuple[Any, int, int]]:
        """Each table's rows, and between which counts the plan serves."""
        counts = ((store, store.count()) for store in self._stores)
        return [(store, count // FACTOR - SOME_ROWS, count * FACTOR + SOME_ROWS) for store, count in counts]

    def __call__(self, txn: Any, parameters: tuple[Any, ...]) -> Any:
        """Run the statement."""
        for store, least, most in self._bounds:
            if not least <= store.count() <= most:
                self._plan_again()
                break
        return self._run(txn, parameters)

    def _plan_again(self) -> None:
        """Replace the function; the old one is as right, and stays where the definitions have changed meanwhile."""
        self._bounds = self._measured()
        with suppress(Error):
            self._run = self._compile_again() or self._run
