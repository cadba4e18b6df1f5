"""The questions that planning asks about a statement's values and the contents of its tables.

A question compiles to a function of a transaction, its write buffers and the parameter tuple. Planning calls that
function once, and `variants` calls it before each execution. A question holds expressions but none of their values.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import product
from math import prod
from typing import Any, Final, NamedTuple, Protocol

from exdbsql.engine.mvcc.base.expression_errors import ROW_ERRORS
from exdbsql.engine.mvcc.base.sorted_set import Bound
from exdbsql.engine.mvcc.indexing.entry_counts import positions
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query import histograms
from exdbsql.engine.query.codegen.operands import (
    compile_filters,
    compile_list,
    compile_tuple,
    compile_value,
    listed_values,
)
from exdbsql.engine.query.ir.expressions import Expr, InArray, InList, ParamList
from exdbsql.engine.query.ir.plan import Access, ListAccess, RangeAccess, Scan, SeekAccess
from exdbsql.engine.query.runtime.ranges import KeyRanges
from exdbsql.schema.errors import IntegrityError, NotSupportedError
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

Buffers = Mapping[StoredTable, Overlay]
Ask = Callable[[Any, Buffers, Sequence[Any]], Any]
_Counter = Callable[[Any, Sequence[Any], tuple[Any, ...], Overlay | None], int]

SMALL_TABLE: Final = 256
"""Below this number of rows, all sizes share their plans, and index entries are not counted."""

UNANSWERED: Final = (*ROW_ERRORS, IntegrityError, NotSupportedError, TypeError)
"""The errors that leave a question open. The statement raises them itself if it needs the value."""

_COUNTED_KEYS: Final = 8
_TESTED_ROWS: Final = 30

# An answer is rounded by looking up its bit length.
EXACT: Final = (0, 1)
_DISK_BITS: Final = 64
_SIZES: Final = tuple(max(0, bits - SMALL_TABLE.bit_length() + 2) // 2 for bits in range(65))
SIZE_CLASSES: Final = (*_SIZES, *(_DISK_BITS + size for size in _SIZES[1:]))
"""Table sizes differ if they are about a factor of 4 apart, or if one table is on disk."""
COUNT_CLASSES: Final = tuple(max(0, bits - 3) // 3 for bits in range(65))
"""Other numbers are below 32, 256, 2,048 and so on."""
FINE_CLASSES: Final = tuple(bits // 2 for bits in range(65))
"""Rows of a small table or of a sample are below 2, 8, 32 and so on. Each may join many rows of a large table."""
_LARGEST: Final = 2**62


class Estimator(Protocol):
    """A store, or the module :mod:`.histograms`."""

    def estimate_value(self, index: Index, value: Any, overlay: Overlay | None) -> int: ...

    def estimate_range(self, index: Index, start: Bound, stop: Bound, overlay: Overlay | None) -> int: ...


class Execution(NamedTuple):
    """The arguments of an `Ask`."""

    txn: Any
    buffers: Buffers
    values: Sequence[Any]


class Question(NamedTuple):
    """A compiled question, with the classes to which its answers are rounded."""

    ask: Ask
    classes: tuple[int, ...]
    reads_session: bool = False

    def rounded(self, answer: int | None) -> int | None:
        """The class of an answer."""
        return None if answer is None else self.classes[answer.bit_length()]


@lazy_dataclass(frozen=True)
class ColumnLookup:
    """Reads one column of the newest committed row with a unique key. The value is NULL if there is no such row."""

    index: Index
    position: int

    def __call__(self, *key: Any) -> Any:
        """The value for a key."""
        store = self.index.store
        rows = store.get_many(store.lookup(self.index, key if len(key) == 1 else (key,)))
        return rows[0][self.position] if rows and rows[0] else None


def table_size(store: StoredTable) -> Ask:
    """How many rows has a table, and where? Each write of the transaction counts as a new row.

    One number has both answers, because each further question would cost time in every execution.
    """

    def ask(txn: Any, buffers: Buffers, p: Sequence[Any]) -> int:
        rows = store.count() + len(buffers[store].writes) if store in buffers else store.count()
        return (rows + 1) << _DISK_BITS if store.is_on_disk else rows

    return ask


def size_answer(rows: int, is_on_disk: bool) -> int:
    """The inverse of `rows_and_place`."""
    return (rows + 1) << _DISK_BITS if is_on_disk else rows


def rows_and_place(size: int) -> tuple[int, bool]:
    """The number of rows in an answer of `table_size`, and whether they are on disk."""
    return ((size >> _DISK_BITS) - 1, True) if size >> _DISK_BITS else (size, False)


def truth(condition: Expr, catalog: Catalog) -> Ask:
    """Is a condition TRUE?"""
    value = compile_value(condition, catalog)
    return lambda txn, buffers, p: bool(value(txn, p))


def magnitude(expr: Expr, catalog: Catalog) -> Ask:
    """How large is a number, or how long is a list? NULL leaves the question open."""
    if isinstance(expr, (InList, InArray, ParamList)) or (expr.type is not None and expr.type.is_array):
        values = compile_list(expr, catalog)
        return lambda txn, buffers, p: len(values(txn, p))
    value = compile_value(expr, catalog)
    return lambda txn, buffers, p: int(n) if -_LARGEST < (n := value(txn, p)) < _LARGEST else _LARGEST


def sample_count(scan: Scan, conditions: tuple[Expr, ...], catalog: Catalog) -> Ask:
    """How many rows of a small sample pass some filters?"""
    store, passing = catalog.table(scan.table), compile_filters(catalog, scan.rel, conditions)
    return lambda txn, buffers, p: passing(txn, p, store.sample(_TESTED_ROWS))


def as_range(access: Access) -> RangeAccess | None:
    """An access to one ordered index as a range, whose prefix may be the whole key."""
    if isinstance(access, (SeekAccess, ListAccess)):
        lists = access.lists if isinstance(access, ListAccess) else ()
        return RangeAccess(access.index, None, None, True, True, prefix=access.key, lists=lists)
    return access if isinstance(access, RangeAccess) and not access.skips else None


def operands(access: RangeAccess) -> tuple[Any, ...]:
    """The expressions that a count evaluates."""
    prefix = [listed_values(one) if is_list else one for one, is_list in zip(access.prefix, access.lists, strict=False)]
    tested = [listed_values(one.value) if one.is_list else one.value for tests in access.alternatives for one in tests]
    return *(prefix or access.prefix), access.low, access.high, *tested


def sampled_entry_count(index: Index, access: RangeAccess, typical: int, catalog: Catalog) -> Ask:
    """Like `entry_count`, from :mod:`.histograms`. What the sample misses is rare, and at most `typical`."""
    ask = entry_count(index, access, catalog, histograms)
    rare = min(typical, index.store.count() // (2 * histograms.SAMPLE_ROWS) + 1)
    return lambda txn, buffers, p: ask(txn, buffers, p) or rare


def entry_count(index: Index, access: RangeAccess, catalog: Catalog, source: Estimator | None = None) -> Ask:
    """About how many entries does an access read? A few keys of a long list stand for all."""
    store, count = index.store, _counter(index, access, catalog, source or index.store)
    flags = access.lists or (False,) * len(access.prefix)
    # A NULL in an expression that is not nullable stands for IS NULL.
    compared = [at for at, one in enumerate(access.prefix) if one.nullable or flags[at]]

    def of_prefix(txn: Any, buffers: Buffers, p: Sequence[Any], prefix: Any = None) -> int:
        prefix = prefix or prefix_of(txn, p)
        for at in compared:
            if prefix[at] is None:
                return 0
        has_many = store in buffers and len(buffers[store].writes) >= SMALL_TABLE and not index.is_functional
        return count(txn, p, prefix, buffers[store] if has_many else None)

    if not any(flags):
        prefix_of = compile_tuple(access.prefix, catalog)
        return of_prefix
    parts = [
        compile_list(one, catalog) if is_list else compile_tuple((one,), catalog)
        for one, is_list in zip(access.prefix, flags, strict=True)
    ]
    is_unique, per_list = index.unique and len(parts) == index.width, round(_COUNTED_KEYS ** (1 / sum(flags)))

    def of_lists(txn: Any, buffers: Buffers, p: Sequence[Any]) -> int:
        lists = [part(txn, p) for part in parts]
        total = prod(map(len, lists))
        if total and not is_unique:
            some = list(product(*[map(one.__getitem__, positions(len(one), per_list)) for one in lists]))
            total = total * sum([of_prefix(txn, buffers, p, prefix) for prefix in some]) // len(some)
        return min(total, _LARGEST)

    return of_lists


def _counter(index: Index, access: RangeAccess, catalog: Catalog, store: Estimator) -> _Counter:
    """The function that counts the entries of one prefix."""
    order, is_bare = index.order, index.width == 1
    if len(access.prefix) == index.width:
        return lambda txn, p, key, overlay: store.estimate_value(index, key[0] if is_bare else key, overlay)
    if access.alternatives:
        return _ranges_counter(KeyRanges(index, access), catalog, store)
    low_of, high_of = (e and compile_value(e, catalog) for e in (access.low, access.high))
    has_nulls = access.nulls and not (low_of or high_of)
    skips_nulls = not has_nulls and order.may_be_null[len(access.prefix)]
    low_inclusive, high_inclusive = access.low_inclusive or not low_of, access.high_inclusive

    def count(txn: Any, p: Sequence[Any], prefix: tuple[Any, ...], overlay: Overlay | None) -> int:
        low = high = None
        if (low_of and (low := low_of(txn, p)) is None) or (high_of and (high := high_of(txn, p)) is None):
            return 0
        if is_bare:
            start, stop = order.bounds(low, high, low_inclusive, high_inclusive)
            nulls = store.estimate_value(index, None, overlay) if has_nulls and order.may_be_null[0] else 0
            return nulls + store.estimate_range(index, start, stop, overlay)
        first, last = prefix if low is None else (*prefix, low), prefix if high is None else (*prefix, high)
        start, stop = order.bounds(first or None, last or None, low_inclusive, high_inclusive or high is None)
        if skips_nulls:
            start, stop = order.without_nulls(start, stop, order.entry(prefix))
        return store.estimate_range(index, start, stop, overlay)

    return count


def _ranges_counter(ranges: KeyRanges, catalog: Catalog, store: Estimator) -> _Counter:
    parts = [(compile_list if test.is_list else compile_value)(test.value, catalog) for test in ranges.tests]
    return lambda txn, p, prefix, overlay: ranges.estimate(store, prefix, [part(txn, p) for part in parts], overlay)
