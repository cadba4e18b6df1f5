"""The operator classes of ranges. An index holds the extent of each value as a span of numbers."""

from collections.abc import Callable, Hashable
from datetime import date, datetime, time
from decimal import Decimal
from math import inf, isnan
from typing import Any, Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass, Overlap, Search, Span, Term, all_of, any_of
from exdbsql.extensions.ranges.values import RANGES, Cut, Extent

_EMPTY: Final = "empty"
_SECONDS_PER_DAY: Final = 86_400


def _number(value: Any) -> float:
    """A number that never decreases as the value grows. Close values may share one."""
    if isinstance(value, datetime):
        seconds = (value.hour * 60 + value.minute) * 60 + value.second
        return value.toordinal() * _SECONDS_PER_DAY + seconds + value.microsecond / 1e6
    if isinstance(value, date):
        return value.toordinal()
    if isinstance(value, int | float | Decimal):
        return inf if isnan(value) else float(value)
    if isinstance(value, time) and value.tzinfo is None:
        return (value.hour * 60 + value.minute) * 60 + value.second
    if isinstance(value, str | bytes):
        data = value[:6].encode("utf-8", "surrogatepass") if isinstance(value, str) else value
        return int.from_bytes(data[:6].ljust(6, b"\0"))
    return 0


def _position(cut: Cut) -> float:
    return _number(cut[1]) if len(cut) > 1 else inf if cut[0] else -inf


def _terms(value: Extent) -> tuple[Hashable]:
    return (_EMPTY if value.empty else Span(_position(value.start), _position(value.end)),)


def _search(by_span: Callable[[float, float], Search], for_empty: Search = any_of(())) -> Callable[[Any], Search]:  # noqa: B008 - immutable
    def search(operand: Any) -> Search:
        if not isinstance(operand, Extent):
            return by_span(number := _number(operand), number)
        return for_empty if operand.empty else by_span(_position(operand.start), _position(operand.end))

    return search


def _covering(low: float, high: float) -> Search:
    return Overlap(high, low)


_SEARCHES: Final = {
    "&&": _search(Overlap),
    "-|-": _search(lambda low, high: any_of((Overlap(low, low), Overlap(high, high)))),
    "@>": _search(_covering, all_of(())),
    "=": _search(_covering, Term(_EMPTY)),
    "<@": _search(lambda low, high: any_of((Overlap(low, high), Term(_EMPTY))), Term(_EMPTY)),
    "<<": _search(lambda low, _: Overlap(-inf, low)),
    ">>": _search(lambda _, high: Overlap(high, inf)),
}
_CLASSES: Final = (
    *((kind.name, method, "range_ops", ("=", "&&", "-|-")) for kind in RANGES for method in ("gist", "spgist")),
    *((kind.multirange.name, "gist", "multirange_ops", ()) for kind in RANGES),
)
OPERATOR_CLASSES: Final = tuple(
    OperatorClass(name, method, t, True, _terms, _SEARCHES, commutators={"<<": ">>", ">>": "<<"}, excludes=excludes)
    for t, method, name, excludes in _CLASSES
)
