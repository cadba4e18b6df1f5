"""Running states of the aggregates for which adding one value at a time is slow.

A state is the list of the values that it has not added yet. Generated code appends to it, and calls `add` when it is
full. Values are added in their order, so the rounding does not depend on the batches.
"""

import operator
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Sequence
from decimal import Decimal, localcontext
from functools import reduce
from math import sqrt
from typing import Any, Final

from exdbsql.engine.query.runtime.arithmetic import WIDE_CONTEXT
from exdbsql.engine.query.runtime.real_sums import sum_real
from exdbsql.engine.query.runtime.variances import running_spreads, variance_of_sums
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.special_numbers import ordered_float

PENDING_VALUES: Final = 256


class RunningState(list[Any], ABC):
    """The pending values, and the number and sum of the added ones."""

    _added = 0
    _total: Any

    def add(self, values: Sequence[Any] = ()) -> None:
        """Add the pending values, and then `values`."""
        self.extend(values)
        if self:
            self._add_pending()
            self._added += len(self)
            self.clear()

    @abstractmethod
    def _add_pending(self) -> None:
        """Add the pending values to the sums."""

    def total(self) -> Any:
        """The sum, or None without values."""
        self.add()
        return self._total if self._added else None

    def mean(self) -> Any:
        """The average, or None without values."""
        self.add()
        return self._total / self._added if self._added else None


class RealSum(RunningState):
    """A sum in single precision."""

    _total: Any = -0.0

    def _add_pending(self) -> None:
        self._total = sum_real([self._total, *self])


class IntervalSum(RunningState):
    """A sum of intervals."""

    _total = Interval()

    def _add_pending(self) -> None:
        self._total = sum(yielding(self), self._total)


class NumericSpread(RunningState):
    """The sum of exact numbers and that of their squares."""

    _total = _squares = Decimal(0)

    def _add_pending(self) -> None:
        with localcontext(WIDE_CONTEXT):
            self._total = sum(self, self._total)
            self._squares = sum(map(operator.mul, yielding(self), self), self._squares)

    def variance(self, *, population: bool, root: bool) -> Decimal | None:
        """The variance, or its square root."""
        self.add()
        return variance_of_sums(self._added, self._total, self._squares, population=population, root=root)


class FloatSpread(RunningState):
    """The sum of floats and that of their squared deviations."""

    _total = _spread = 0.0

    def _add_pending(self) -> None:
        self._spread = deque(running_spreads(self, self._added, self._total, self._spread), maxlen=1)[0]
        self._total = reduce(operator.add, self, self._total)  # `sum` compensates for rounding, unlike PostgreSQL.

    def variance(self, *, population: bool, root: bool) -> float | None:
        """The variance, or its square root."""
        self.add()
        divisor = self._added - (not population)
        if divisor < 1:
            return None
        return ordered_float(sqrt(self._spread / divisor)) if root else self._spread / divisor
