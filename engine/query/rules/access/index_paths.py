"""Matches the restrictions of a scan with one ordered index, and estimates the resulting path.

Equalities and value lists fix the leading key parts. Bounds on the next part give a range. Anything more, such as a row
comparison, an OR, a pattern or a second upper bound, becomes `RangeAccess.alternatives`.

`key_alternatives` builds `RangeAccess.alternatives`: what a scan's filters say about an index key, as an OR of ANDs.
``a <= x AND (a < x OR b < y)`` becomes ``(a <= x AND a < x) OR (a <= x AND b < y)``. Anything that the index cannot
test counts as true, so the result only narrows the rows. No values are compared here; `runtime.ranges` does that.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from math import prod
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Const, Expr, InSubquery
from exdbsql.engine.query.ir.plan import (
    Access,
    KeyTest,
    ListAccess,
    PointAccess,
    RangeAccess,
    Scan,
    SeekAccess,
    used_rels,
)
from exdbsql.engine.query.ir.volatility import has_effects
from exdbsql.engine.query.rules.access.index_conditions import Conditions, Restriction, is_null_value, list_length
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.costing import unit_costs
from exdbsql.engine.query.rules.costing.estimates import share_of
from exdbsql.engine.query.rules.indexes.candidate_indexes import Candidate, KeyPart, distinct_values, share_held
from exdbsql.engine.query.runtime.patterns import PREFIX_FUNCTIONS
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BIGINT

SOME_ROWS: Final = 1000
"""A table counts as having at least this many rows, so that the plan for a small table suits its growth."""

_MOST_SKIPS: Final = 64
_RANGES_PER_SKIP: Final = 10

Alternatives = tuple[tuple[KeyTest, ...], ...]

_ALL_ROWS: Final = 1_000_000
_LONGEST_LIST: Final = 255
_MOST_COMBINATIONS: Final = 64
"""An OR is ignored if multiplying it out with other ORs would give more alternatives."""


@dataclass(eq=False)
class Path:
    """An access path, with the estimates for one use.

    Attributes:
        ensured: the conditions that it guarantees.
        used: the conditions that it uses, including those that need a recheck.
        startup: the cost of its lookups, without that of the rows.
        candidate: the index.
        is_unique: whether each lookup finds at most one row.
        may_be_wide: whether paths of its kind often read most of the table.
        branches: the paths of a union.
        row_cost: the cost of each row.
    """

    access: Access
    ensured: frozenset[Expr]
    used: frozenset[Expr]
    estimate: Callable[[], float]
    startup: float
    candidate: Candidate
    is_unique: bool = False
    may_be_wide: bool = False
    branches: tuple[Path, ...] = ()
    row_cost: float = unit_costs.SEEK_ROW

    @cached_property
    def rows(self) -> float:
        """The estimated number of rows. A path without a rival is chosen without it."""
        return self.estimate()

    @property
    def cost(self) -> float:
        """In units of `unit_costs`. A lookup of the primary key gives the row itself."""
        is_direct = self.is_unique and self.candidate.name is None
        return self.startup if is_direct else self.startup + self.rows * self.row_cost


class IndexMatch:
    """The restrictions of a scan on one index. With `is_ordered`, the path must keep the order of the key.

    The first `merged` key parts may then still have value lists.
    """

    def __init__(
        self,
        candidate: Candidate,
        scan: Scan,
        conditions: Conditions,
        statistics: Statistics,
        *,
        is_ordered: bool,
        merged: int = 0,
    ) -> None:
        self._candidate, self._scan, self._conditions, self._statistics = candidate, scan, conditions, statistics
        self._is_ordered, self._merged = is_ordered, merged
        self.prefix: list[Restriction] = []
        self.following: list[Restriction] = []
        for part in candidate.keys:
            found = conditions.on(part)
            equal = found and [one for one in found if self._gives_values(one)]
            if not equal:
                self.following = found
                break
            self.prefix.append(min(equal, key=lambda one: (one.is_list, one.field is None)))

    def _gives_values(self, one: Restriction) -> bool:
        return one.op == "==" and not (
            one.cast or one.padding or (one.is_list and self._is_ordered and len(self.prefix) >= self._merged)
        )

    def path(self) -> Path | None:
        """The path, or None if it would read the whole table and its order is not wanted."""
        if len(self.prefix) == len(self._candidate.keys):
            return self._whole_key()
        found = self._several_ranges() if self.following or self._conditions.disjunctions else None
        if found is not None:
            return found
        if self.prefix or self._is_ordered or self._candidate.is_partial or (self.following and self._bounds()):
            bounds = self._bounds()
            found = self._estimated(self._range(bounds), [one.condition for one in bounds.values()])
        skipping = None if self._is_ordered else self._skip_scan()
        if found is None or skipping is None:
            return found or skipping
        return skipping if skipping.startup < found.cost and skipping.cost < found.cost else found

    def _key(self) -> tuple[tuple[Expr, ...], tuple[bool, ...], tuple[int, ...]]:
        """The values of the prefix, with `ListAccess.lists` and `ListAccess.fields` if they are needed."""
        values, lists = tuple([one.value for one in self.prefix]), tuple([one.is_list for one in self.prefix])
        if not any(lists):
            return values, (), ()
        has_rows = any(one.field is not None for one in self.prefix)
        return values, lists, tuple(one.field or 0 for one in self.prefix if has_rows)

    def _whole_key(self) -> Path:
        name, (values, lists, fields) = self._candidate.name, self._key()
        if lists:
            return self._estimated(ListAccess(name, values, lists, fields), ())
        return self._estimated(PointAccess(values) if name is None else SeekAccess(name, values), ())

    def _bounds(self) -> dict[str, Restriction]:
        """The first lower bound, upper bound and IS NOT NULL of the part after the prefix."""
        found: dict[str, Restriction] = {}
        for one in self.following:
            if one.op in ("<", "<=", ">", ">=", "IS NOT") and not (one.cast or one.is_list):
                found.setdefault(one.op.rstrip("="), one)
        return found

    def _range(self, bounds: dict[str, Restriction]) -> RangeAccess:
        (values, lists, fields), low, high = self._key(), bounds.get(">"), bounds.get("<")
        return RangeAccess(
            self._candidate.name,
            low.value if low else None,
            high.value if high else None,
            low is None or low.op == ">=",
            high is None or high.op == "<=",
            prefix=values,
            lists=lists,
            fields=fields,
            nulls="IS NOT" not in bounds or len(bounds) > 1,
        )

    def _several_ranges(self) -> Path | None:
        """The path with alternatives, if they say more than the plain bounds."""
        bounds, at = self._bounds(), len(self.prefix)
        if len(bounds) == len(self.following) and not self._conditions.disjunctions:
            return None
        found, used = key_alternatives(self._conditions, self._candidate.keys, at, self._statistics)
        parts = [[test.part for test in tests] for tests in found]
        if not all(one and min(one) <= at for one in parts) or all(one.count(at) <= len(bounds) for one in parts):
            return None
        if not any(test.part == at and test.op in ("==", "IS") for tests in found for test in tests):
            later = {one.condition for part in self._candidate.keys[at + 1 :] for one in self._conditions.on(part)}
            used = [condition for condition in used if condition not in later]  # They hardly narrow the range.
        return self._estimated(replace(self._range(bounds), alternatives=found), used)

    def _skip_scan(self) -> Path | None:
        """The path for restrictions that follow a key part with few values."""
        candidate, at, statistics = self._candidate, len(self.prefix), self._statistics
        if at + 1 == len(candidate.keys) or self.following or not self._conditions.on(candidate.keys[at + 1]):
            return None
        values = self._distinct(at + 1) / self._distinct(at)
        if values > _MOST_SKIPS or statistics.row_count(self._scan.table) < SOME_ROWS:
            return None
        found, used = key_alternatives(self._conditions, candidate.keys[: at + 2], at, statistics)
        if not used:
            return None
        path = self._estimated(replace(self._range({}), alternatives=found, skips=True), used)
        return replace(path, startup=path.startup * max(1.0, values) * _RANGES_PER_SKIP)

    def _distinct(self, width: int) -> float:
        return distinct_values(self._candidate, width, self._scan, self._statistics) if width else 1.0

    def _estimated(self, access: Access, bounds: Sequence[Expr]) -> Path:
        """The path of an access. `bounds` are the filters that it uses beside those of the prefix."""
        candidate, prefix = self._candidate, self.prefix
        lists = {one.value for one in prefix if one.is_list}
        lookups = min(1e15, prod([list_length(one, self._statistics) for one in lists]))
        ensured = [*(one.condition for one in prefix if self._is_ensured(one)), *candidate.predicate]
        if isinstance(access, RangeAccess):
            is_unique, each = False, unit_costs.RANGE * self._ranges(access)
            is_bounded = bool(access.low or access.high or len(access.alternatives) == 1)
            is_vague = not is_bounded and (bool(access.alternatives) or self._has_only_flags())
            may_be_wide = bool(lists) or access.skips or is_vague
            ensured += () if access.alternatives else bounds
        else:
            is_unique = candidate.unique and not any(is_null_value(one.value) for one in prefix)
            each = unit_costs.GET if candidate.name is None else unit_costs.SEEK
            may_be_wide = bool(lists) or (not is_unique and self._has_only_flags())
        if may_be_wide and prefix and not lists and set(ensured).issuperset(self._scan.filters):
            may_be_wide = False  # The index can count the rows without reading them.
        rows = partial(float, lookups) if is_unique else partial(self._rows, lookups, tuple(bounds))
        used = frozenset([*(one.condition for one in prefix), *bounds])
        row_cost = unit_costs.fetched_row(self._scan, self._statistics, in_key_order=candidate.name is None)
        startup = lookups * unit_costs.lookup(self._scan, self._statistics, each)
        return Path(access, frozenset(ensured), used, rows, startup, candidate, is_unique, may_be_wide, (), row_cost)

    def _ranges(self, access: RangeAccess) -> float:
        """The estimated number of ranges for one prefix."""
        lists = {test.value for tests in access.alternatives for test in tests if test.is_list}
        return max(1, len(access.alternatives)) + sum(list_length(one, self._statistics) for one in lists)

    def _is_ensured(self, one: Restriction) -> bool:
        """A row IN needs no recheck only if the prefix has all its columns."""
        if one.field is None:
            return one.is_exact
        assert isinstance(one.value, InSubquery)
        return len({other.field for other in self.prefix if other.value is one.value}) == len(one.value.args)

    def _has_only_flags(self) -> bool:
        """Whether the prefix has only NULL, TRUE and FALSE, which are seldom as frequent as an average value."""
        values = [one.value for one in self.prefix]
        return all(type(one) is Const and (one.value is None or type(one.value) is bool) for one in values)

    def _rows(self, lookups: float, bounds: tuple[Expr, ...]) -> float:
        scan, statistics = self._scan, self._statistics
        size = statistics.row_count(scan.table)
        rows = max(SOME_ROWS, size) * share_held(self._candidate, scan, statistics)
        if self.prefix and size >= SOME_ROWS and self._has_only_flags():
            rows *= statistics.share(replace(scan, filters=tuple(one.condition for one in self.prefix)))
        elif self.prefix:
            rows *= min(1.0, lookups / self._distinct(len(self.prefix)))
        if len(used_rels(bounds)) > 1:
            return rows * share_of(bounds, {scan.rel: scan}, statistics)
        return rows * statistics.share_of_range(scan, bounds) if bounds else rows


@recursive
def key_alternatives(
    conditions: Conditions, keys: Sequence[KeyPart], fixed: int, statistics: Statistics
) -> tuple[Alternatives, list[Expr]]:
    """Return the alternatives and the filters that they come from. The first `fixed` parts are tested only in ORs."""
    tests, used = [], []
    for at in range(fixed, len(keys)):
        for one in conditions.on(keys[at]):
            if _can_be_tested(one, statistics):
                op = "IS" if one.op == "==" and is_null_value(one.value) else one.op
                tests.append(KeyTest(at, op, one.value, one.is_list, one.cast, one.padding))
                used.append(one.condition)
    found = [tuple(tests)]
    for condition, arms in conditions.disjunctions:
        choices = _of_arms(arms, keys, statistics)
        if choices and (len(found) == 1 or len(found) * len(choices) <= _MOST_COMBINATIONS):
            found = [common + choice for common in found for choice in choices]
            used.append(condition)
    return tuple(found), used


def _of_arms(arms: list[Conditions], keys: Sequence[KeyPart], statistics: Statistics) -> list[tuple[KeyTest, ...]]:
    """The alternatives of all arms, or none if an arm says nothing about the key."""
    choices: list[tuple[KeyTest, ...]] = []
    for arm in arms:
        found, used = key_alternatives(arm, keys, 0, statistics)
        if not used:
            return []
        choices += found
    return choices


def _can_be_tested(one: Restriction, statistics: Statistics) -> bool:
    """A pattern without a prefix is of no use. A long list is slow to sort, and serves better as a prefix."""
    if one.field is not None or has_effects(one.value):  # The filter computes the value again.
        return False
    if one.is_list:
        return bool(one.cast or one.padding) or list_length(one.value, statistics) <= _LONGEST_LIST
    if one.op not in PREFIX_FUNCTIONS:
        return True
    names = (("prefix_of", PREFIX_FUNCTIONS[one.op]),)
    breadth = Call(
        BIGINT, one.value.nullable, "prefix", f"(0 if prefix_of({{0}}) else {_ALL_ROWS})", (one.value,), names=names
    )
    return statistics.magnitude(breadth) != _ALL_ROWS  # Unlike `truth`, this has an answer in the first plan.
