"""Extraction, comparison and ordering of table and index keys.

A single-column key is the bare value. A multicolumn key is a tuple. Two SQL values need special handling:

- By default, NULLs sort last (first if descending) and are distinct in a unique key. Python cannot order None. A
  single-column index lists NULLs separately (:mod:`.tables.index`), and a multicolumn index uses markers.
- NaN equals NaN and sorts after every number. A dict finds NaN only by identity, so each NaN is replaced by the
  canonical object of its class.

Entries are stored ascending in every column, whatever directions the index declares. An entry equals its value and has
the same hash, so it can be looked up in the hash part.
"""

from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from functools import partial
from math import inf
from operator import is_, is_not, itemgetter
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.generated_code import define_cached
from exdbsql.engine.mvcc.base.sorted_set import SORT_KEYS, Bound
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.schema.values.special_numbers import DECIMAL_NAN, NAN


class KeyPart(NamedTuple):
    """The sort properties of one key column."""

    may_be_null: bool
    may_be_nan: bool
    descending: bool
    nulls_swapped: bool = False


class _Top:
    """Greater than everything: ends a prefix after all that begin with it."""

    # Always false and always true, as entries contain no None. A search calls these often, so they are C functions.
    __lt__ = staticmethod(partial(is_, None))
    __gt__ = staticmethod(partial(is_not, None))


TOP: Final = _Top()
AFTER: Final = (TOP,)


class _Null:
    """Stands for NULL in a multicolumn entry. It equals None and sorts before or after all values."""

    __slots__ = ("int", "is_low", "position")

    def __init__(self, is_low: bool) -> None:
        self.is_low = is_low
        self.int = self.position = -inf if is_low else inf  # for `SORT_KEYS`

    def __lt__(self, other: object) -> bool:
        return other is TOP or (self.is_low and other is not self)

    def __gt__(self, other: object) -> bool:
        return not (self.is_low or other is TOP or other is self)

    def __eq__(self, other: object) -> bool:
        return other is None or other is self

    def __hash__(self) -> int:
        return hash(None)


_NULL_LOW: Final = _Null(True)
_NULL_HIGH: Final = _Null(False)


def canonical(value: Any) -> Any:
    """The value itself, or for any NaN (the only value that differs from itself) the one object of its class."""
    if value != value:  # noqa: PLR0124  true of NaN alone
        return DECIMAL_NAN if isinstance(value, Decimal) else NAN
    return value


def value_reader(positions: Sequence[int], may_be_nan: bool) -> Callable[[Row], Any]:
    """A function that reads the key at `positions` from a row."""
    if not may_be_nan:
        return itemgetter(*positions)
    parts = ", ".join(f"part if (part := row[{at}]) == part else canonical(part)" for at in positions)
    return define_cached("value_of", ["def value_of(row):", f"    return {parts}"], {"canonical": canonical})


def sorted_values(values: Iterable[Any], null: _Null | None = None) -> list[Any]:
    """Sort the distinct values of one column. NULL becomes the marker `null`, or is omitted if there is none."""
    given = list(values)
    if len(given) > 1 and type(given[0]) in (int, str):
        try:
            given.sort()
        except TypeError:  # a NULL
            pass
        else:
            return given
    found = [value for value in given if value is not None and value is not null]
    if found:
        found.sort(key=SORT_KEYS.get(type(found[0])))
    if null is not None and len(found) < len(given):
        found.insert(0 if null.is_low else len(found), null)
    return found


def has_null(value: Any, width: int) -> bool:
    """Whether a key holds a NULL (and so is equal to none)."""
    if width == 1:
        return value is None
    return any(part is None for part in value)


def same(left: Any, right: Any) -> bool:
    """Whether two keys are equal, NaN being equal to itself."""
    return left is right or bool(left == right)


class KeyOrder:
    """How the values of one index are ordered.

    Attributes:
        descending: the declared direction of each column.
        flipped: the last column is descending.
        uniform_from: the columns from this position on have one direction.
        nulls: the NULL marker of each column.
        nulls_low: the NULLs of a single-column index precede the stored entries.
    """

    __slots__ = ("descending", "flipped", "may_be_nan", "may_be_null", "nulls", "nulls_low", "uniform_from", "width")

    def __init__(self, parts: Sequence[KeyPart]) -> None:
        self.width = len(parts)
        self.descending = tuple(part.descending for part in parts)
        self.flipped = self.descending[-1]
        self.uniform_from = max((at + 1 for at, part in enumerate(parts) if part.descending != self.flipped), default=0)
        self.nulls_low = self.width == 1 and parts[0].nulls_swapped
        self.nulls = tuple(_NULL_LOW if part.nulls_swapped else _NULL_HIGH for part in parts)
        self.may_be_null = tuple(part.may_be_null for part in parts)
        self.may_be_nan = any(part.may_be_nan for part in parts)

    def entry(self, value: Any) -> Any:
        """Return the entry for an index value or a prefix of one."""
        if self.width == 1 or None not in value:
            return value
        return tuple([null if part is None else part for part, null in zip(value, self.nulls, strict=False)])

    def sorted_entries(self, values: Iterable[Any]) -> list[Any]:
        """Return the entries of distinct values in the stored order, without the NULL of a single-column index."""
        if self.width == 1:
            return sorted_values(values)
        entries = list(values)
        has_nulls = len(entries) == 1
        for at in reversed(range(len(entries[0]) if entries else 0)):  # stable passes are faster than comparing tuples
            try:
                entries = _sorted_by(entries, at)
            except TypeError, AttributeError:
                has_nulls = True
                nulls = [value for value in entries if value[at] is None]
                others = _sorted_by([value for value in entries if value[at] is not None], at)
                entries = nulls + others if self.nulls[at].is_low else others + nulls
        return list(map(self.entry, entries)) if has_nulls else entries

    def sort_as_declared(self, entries: list[Any], first: int, reverse: bool) -> None:
        """Sort entries by their columns from `first` on, in the declared directions or their reverse."""
        for at in reversed(range(first, self.width)):
            entries.sort(key=itemgetter(at), reverse=reverse is not self.descending[at])

    def bounds(self, low: Any, high: Any, low_inclusive: bool, high_inclusive: bool) -> tuple[Bound, Bound]:
        """Start and stop in the stored order, for the values from `low` to `high`; None is no bound.

        For an index of several columns they are tuples, prefixes of its columns, that differ in their last part at
        most; a prefix stands for all values that begin with it.
        """
        if self.width == 1:
            if self.may_be_nan:
                low, high = canonical(low), canonical(high)
            return None if low is None else (low, not low_inclusive), None if high is None else (high, high_inclusive)
        if self.may_be_nan or (low and None in low) or (high and None in high):
            low, high = [bound and self.entry(tuple(map(canonical, bound))) for bound in (low, high)]
        return (
            None if low is None else (low if low_inclusive else low + AFTER, False),
            None if high is None else (high + AFTER if high_inclusive else high, False),
        )

    def without_nulls(self, start: Bound, stop: Bound, prefix: tuple[Any, ...]) -> tuple[Bound, Bound]:
        """Narrow multicolumn bounds so that they exclude NULL in the column after `prefix`."""
        null = self.nulls[len(prefix)]
        if self.may_be_nan:
            prefix = tuple(map(canonical, prefix))
        if null.is_low:
            bound = ((*prefix, null, TOP), False)
            return bound if start is None else max(start, bound), stop
        bound = ((*prefix, null), False)
        return start, bound if stop is None else min(stop, bound)


def _sorted_by(values: list[Any], at: int) -> list[Any]:
    key = SORT_KEYS.get(type(values[0][at])) if values else None
    return sorted(values, key=itemgetter(at) if key is None else lambda value: key(value[at]))
