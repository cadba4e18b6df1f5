"""Batch forms, with which a costly function need not be called for every row of a top-N sort or of a filter.

A symmetric function of two arguments that returns double precision offers one in `Function.names`. The batch form
estimates the results. The statement calls the function for each row whose fate the estimate leaves open.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from itertools import islice
from math import isfinite
from operator import itemgetter
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.schema.threads.preemption import give_way

_LEAST_ROWS: Final = 32


class Request(NamedTuple):
    """The calls of a function with ``value_of(row)`` and `operand`.

    Attributes:
        rows: rows of one table, which may repeat. The list is never modified.
        value_of: an immutable expression, which may return None.
        criterion: maps an array of results to their sort keys, or to the outcomes of a filter. It is monotonic.
        table_rows: how many committed rows the table has.
        cache: takes a key and a factory, and returns the table's cache for that key and `value_of`.
        room: the bytes that caches may still take, or None without a limit.
    """

    rows: Sequence[Row]
    value_of: Callable[[Row], Any]
    operand: Any
    criterion: Callable[[Any], Any]
    table_rows: int
    cache: Callable[[Hashable, Callable[[], Any]], Any]
    room: int | None


class BatchForm:
    """The base class of batch forms.

    The methods return ascending positions of rows, or None if they cannot estimate. The fate of a row is open if the
    function fails for it, or returns NULL or NaN.
    """

    __slots__ = ()

    def nearest(self, request: Request, count: int, descending: bool) -> list[int] | None:
        """The rows that may be among the first `count`, including ties."""
        raise NotImplementedError

    def passing(self, request: Request) -> tuple[list[int], list[int]] | None:
        """The rows that pass the filter, and those whose fate is open."""
        raise NotImplementedError


class BatchSearch(NamedTuple):
    """The use of a batch form in one run of a statement.

    Attributes:
        members: rows of the table, or joined rows that have them at `position`.
        expression: identifies `value_of` across statements.
        arguments: gives the operand, and the numbers that `criterion` takes after the results.
        is_cached: whether the table keeps what the form derives from the rows.
    """

    txn: Reads
    form: BatchForm
    store: StoredTable
    members: Sequence[Any]
    position: int | None
    expression: Hashable
    value_of: Callable[[Row], Any]
    arguments: Callable[[], tuple[Any, ...]]
    criterion: Callable[..., Any]
    is_cached: bool = True

    def nearest(self, count: int | None, descending: bool) -> Sequence[Any]:
        """Members that include the first `count`."""
        if not count:
            return self.members if count is None else ()
        request = self._request()
        found = request and self.form.nearest(request, count, descending)
        return self.members if found is None else list(map(self.members.__getitem__, found))

    def passing(self, test: Callable[[Any], bool]) -> list[Any]:
        """The members that pass the filter `test`, in their order."""
        request, members = self._request(), self.members
        found = request and self.form.passing(request)
        if found is None:
            return [member for member in members if give_way() and test(member)]
        passed = found[0] + [at for at in found[1] if give_way() and test(members[at])]
        return list(map(members.__getitem__, sorted(passed)))

    def _request(self) -> Request | None:
        if len(self.members) < _LEAST_ROWS:
            return None
        operand, *numbers = self.arguments()
        if operand is None or None in numbers or not all(map(isfinite, numbers)):
            return None
        store, database = self.store, self.txn._database
        return Request(
            self.members if self.position is None else list(map(itemgetter(self.position), self.members)),
            self.value_of,
            operand,
            lambda results: self.criterion(results, *numbers),
            store.count(),
            lambda key, make: store.storage.cached((self.expression, key), make) if self.is_cached else make(),
            None if database.memory.limit is None else database.memory.room_for_scans(),
        )


class StreamedSearch:
    """A `BatchSearch` over members that come from disk. It holds a few batches of them, and keeps no cache."""

    def __init__(self, search: BatchSearch, members: Iterator[Any]) -> None:
        self._search = search._replace(is_cached=False)
        self._size = size = max(search.store.batch_rows(), _LEAST_ROWS)
        self._batches = iter(lambda: list(islice(members, size)), [])

    def nearest(self, count: int | None, descending: bool) -> Iterator[Any]:
        """Like `BatchSearch.nearest`. The candidates so far compete with the next batch."""
        kept: Sequence[Any] = ()
        for batch in self._batches:
            kept = self._search._replace(members=[*kept, *batch]).nearest(count, descending)
            if len(kept) > self._size:
                yield from kept
                kept = ()
        yield from kept

    def passing(self, test: Callable[[Any], bool]) -> Iterator[Any]:
        """Like `BatchSearch.passing`."""
        for batch in self._batches:
            yield from self._search._replace(members=batch).passing(test)
