"""Batch forms, with which a costly function narrows the input of ORDER BY with LIMIT.

A symmetric function of two arguments that returns double precision offers one in `Function.names`. The batch form only
chooses candidates. The statement then evaluates the function for them, and filters and sorts as usual.
"""

from collections.abc import Callable, Hashable, Sequence
from math import isfinite
from operator import itemgetter
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.scan_cache import derived
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Row
from exdbsql.engine.txn.reads import Reads

_LEAST_ROWS: Final = 32


class Request(NamedTuple):
    """A search for the first `count` rows by the function's result for ``value_of(row)`` and `operand`.

    Attributes:
        rows: rows of one table, which may repeat. The list is never modified.
        value_of: an immutable expression, which may return None.
        criteria: maps a result, or an array of results, to the ascending sort key and the outcome of each filter on the
            result. All are monotonic.
        table_rows: how many committed rows the table has.
        cache: takes a key and a factory, and returns the table's cache for that key and `value_of`.
        room: the bytes that caches may still take, or None without a limit.
    """

    rows: Sequence[Row]
    value_of: Callable[[Row], Any]
    operand: Any
    count: int  # type: ignore[assignment]  # It hides the method of tuple.
    criteria: Callable[[Any], tuple[Any, ...]]
    table_rows: int
    cache: Callable[[Hashable, Callable[[], Any]], Any]
    room: int | None


class BatchForm:
    """The base class of batch forms."""

    __slots__ = ()

    def candidates(self, request: Request) -> Sequence[int] | None:
        """The ascending positions of the rows that may be in the result; None for all.

        They include the ties, and each row for which the function fails or returns NULL or NaN.
        """
        raise NotImplementedError


class BatchSearch(NamedTuple):
    """The use of a batch form in one statement.

    Attributes:
        expression: identifies `Request.value_of` across statements.
        position: where the table's row is in each member; None if the members are the rows.
    """

    form: BatchForm
    store: TableStore
    expression: Hashable
    position: int | None

    def narrowed(
        self,
        txn: Reads,
        members: Sequence[Any],
        count: int | None,
        value_of: Callable[[Row], Any],
        arguments: Callable[[], tuple[Any, ...]],
        criteria: Callable[..., tuple[Any, ...]],
    ) -> Sequence[Any]:
        """The candidates among `members`. `arguments` gives the operand and the numbers that `criteria` takes."""
        if count == 0:
            return ()
        if len(members) < _LEAST_ROWS:
            return members
        operand, *numbers = arguments()
        if operand is None or None in numbers or not all(map(isfinite, numbers)):
            return members
        store, database = self.store, txn._database
        request = Request(
            members if self.position is None else list(map(itemgetter(self.position), members)),
            value_of,
            operand,
            count or len(members),
            lambda results: criteria(results, *numbers),
            len(store.rows),
            lambda key, make: derived(store, (self.expression, key), make),
            None if database.memory_limit is None else database.room_for_scans(),
        )
        found = self.form.candidates(request)
        return members if found is None else [members[at] for at in found]
