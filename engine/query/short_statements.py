"""Identifies statements that finish quickly and never block: reads and changes of a row by key.

An event loop may run these in its own thread. Other statements may scan a table, call a user-defined function or wait
for a sequence value from the cluster. As in `fast_path_eligibility`, only listed constructs are accepted.
"""

from collections.abc import Iterable
from typing import Any, Final

from exdbsql.engine.query.binder.index_matching import bound_index
from exdbsql.engine.query.codegen.fast_path_eligibility import HARMLESS, is_column
from exdbsql.engine.query.ir.expressions import Call, Case, Clock, Coalesce, Expr, InList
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
    SeekAccess,
    Sort,
    Values,
    walk,
)
from exdbsql.engine.query.ir.statements import BoundStatement, Delete, Insert, Update
from exdbsql.schema.model.dictionary import Dictionary

MAX_ROWS: Final = 100
"""Rows of VALUES."""

_PLANS: Final = (Project, Filter, OneRow, Derived, Limit, Sort, Cut, Distinct)
_AGGREGATES: Final = frozenset(("count", "sum", "min", "max", "avg"))
_EXPRESSIONS: Final = (*HARMLESS, Case, Clock, Coalesce, InList)
_CALLS: Final = frozenset(
    (
        "+",
        "-",
        "*",
        "/",
        "%",
        "||",
        "cast",
        "greatest",
        "least",
        "nullif",
        "abs",
        "lower",
        "upper",
        "length",
        "gen_random_uuid",
    )
)
"""Operators and functions, by their SQL names, that take microseconds whatever they are given, and belong to nobody else."""


def is_short(bound: BoundStatement, dictionary: Dictionary) -> bool:
    """Whether this statement touches a few rows, by their keys, and calls nothing.

    Args:
        bound: the statement, with its access paths chosen.
        dictionary: where other tables may refer to the one that it changes.
    """
    if bound.tables:
        return False
    if bound.change is None:
        return bound.query is not None and _is_short_plan(bound.query) and _is_quick(bound.query)
    change = bound.change
    if not isinstance(change, (Insert, Update, Delete)) or not _is_short_plan(change.source):
        return False
    return _is_quick(tuple(_expressions(change, dictionary))) and not _is_referred_to(change, dictionary)


def is_index_read(bound: BoundStatement) -> bool:
    """Whether a query reads one index range, does a bounded amount of work for each row, and never blocks."""
    if bound.tables or bound.change is not None or bound.query is None:
        return False
    ranges = 0
    for part in walk(bound.query):
        match part:
            case Scan(access=SeekAccess() | RangeAccess() | ListAccess()):
                ranges += 1
            case Scan(access=PointAccess()) | Join() | Aggregate():
                pass
            case AggregateCall(name=name) if name not in _AGGREGATES:
                return False
            case Plan() if not isinstance(part, _PLANS):
                return False
    return ranges <= 1 and _is_quick(bound.query)


def _is_short_plan(plan: Plan) -> bool:
    for part in walk(plan):
        match part:
            case Scan(access=PointAccess(), keyed=False):
                pass
            case Limit(locks=locks) if any(lock.option for lock in locks):  # it asks the leader in either lock mode
                return False
            case Values(rows=rows) if len(rows) <= MAX_ROWS:
                pass
            case Plan() if not isinstance(part, _PLANS):
                return False
    return True


def _is_quick(parts: Any) -> bool:
    """Whether its expressions take little time, and wait for nothing."""
    for part in walk(parts):
        if isinstance(part, Call):
            if part.name not in _CALLS:
                return False
        elif isinstance(part, Expr) and not isinstance(part, _EXPRESSIONS):
            return False
    return True


def _expressions(change: Insert | Update | Delete, dictionary: Dictionary) -> Iterable[Any]:
    row = change.row
    for definition in dictionary.indexes_of(row.table.name):
        index = bound_index(row.table, definition, dictionary)
        yield from (index.parts, index.where)
    yield from (change.source, *(check for _, check in row.checks), *(value for _, value in row.generated))
    if change.returning is not None:
        yield from change.returning.exprs
    if isinstance(change, Insert):
        if change.conflict is not None:
            yield from change.conflict.new_row or ()
            yield change.conflict.condition
        return
    yield from change.key
    if isinstance(change, Update):
        yield from change.new_row


def _is_referred_to(change: Insert | Update | Delete, dictionary: Dictionary) -> bool:
    """Whether rows of other tables, however many, may have to be looked at, or to follow, because a key goes."""
    if isinstance(change, Insert) and (change.conflict is None or change.conflict.new_row is None):
        return False
    table = change.row.table
    references = [key for other in dictionary.tables.values() for key in other.foreign_keys if key.parent == table.name]
    if not isinstance(change, Update):
        return bool(references)
    names = {name for key in references for name in key.parent_columns}
    columns = enumerate(table.column_names)
    return not all(is_column(change.new_row[i], change.target_rel, i) for i, name in columns if name in names)
