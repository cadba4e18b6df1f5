"""Decides whether a query reads few rows."""

from typing import Any

from exdbsql.engine.query.ir.plan import (
    Aggregate,
    AggregateCall,
    Cut,
    Derived,
    Distinct,
    Filter,
    Join,
    Limit,
    ListAccess,
    OneRow,
    Plan,
    PointAccess,
    Project,
    RangeAccess,
    Scan,
    SearchAccess,
    SeekAccess,
    Sort,
    walk,
)


def reads_few_rows(parts: Any) -> bool:
    """Whether all plans in `parts` read by key or through index ranges, whose length the generated code limits."""
    return all(map(_is_bounded, walk(parts)))


def _is_bounded(part: Any) -> bool:
    match part:
        case Scan(access=ListAccess(index=None, key=(_,))):
            return True
        case Scan(access=ListAccess(key=(_,))):
            return not part.keyed
        case Scan():
            return isinstance(part.access, (PointAccess, SeekAccess, RangeAccess, SearchAccess)) and not part.keyed
        case Join():
            return part.kind != "full" and isinstance(part.right, Scan) and isinstance(part.right.access, PointAccess)
        case Limit():
            return not part.locks
        case Aggregate():
            return not part.keys
        case AggregateCall():
            return part.name in ("count", "sum", "min", "max") and not part.template
    return isinstance(part, (Project, Sort, Distinct, Cut, Filter, Derived, OneRow)) or not isinstance(part, Plan)
