"""Identifies the statements that an event loop may run in its own thread.

A *short* statement finishes quickly and never blocks: it reads or changes a few rows by key. A *restartable* query
may take long, but it never blocks, and can be abandoned at a yield point and run again.

As in `codegen.harmless`, only listed constructs are accepted. A change may call nextval; in a cluster, the
caller must check that the node has the values (`sequence_demand`).
"""

from collections.abc import Iterable
from itertools import compress
from math import prod
from typing import Any, Final

from exdbsql.engine.query.binder.index_matching import bound_index
from exdbsql.engine.query.codegen.harmless import HARMLESS, is_column
from exdbsql.engine.query.ir.call_costs import LINEAR_CALLS, QUICK_CALLS
from exdbsql.engine.query.ir.expressions import (
    Accumulator,
    Call,
    Case,
    Clock,
    Coalesce,
    Const,
    Exists,
    Expr,
    Fold,
    HasMatch,
    InArray,
    InList,
    InSubquery,
    IsDistinct,
    IsTruth,
    ParamList,
    Quantified,
    RowSubquery,
    ScalarSubquery,
)
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    AggregateCall,
    CteScan,
    Cut,
    Derived,
    Distinct,
    Filter,
    Join,
    Limit,
    LimitWithTies,
    ListAccess,
    OneRow,
    ParamRows,
    Plan,
    PointAccess,
    Project,
    Scan,
    SearchAccess,
    SeekAccess,
    SetOperation,
    Sort,
    Values,
    Window,
    With,
    walk,
)
from exdbsql.engine.query.ir.statements import BoundStatement, Delete, Insert, Update
from exdbsql.engine.query.ir.volatility import gives_the_same
from exdbsql.engine.query.rules.access.index_conditions import is_null_value
from exdbsql.engine.query.rules.indexes.index_searches import served_filters
from exdbsql.engine.txn.session_sequences import plain_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ONLY_CHECKS, ForeignKey, Sequence, Table
from exdbsql.schema.model.partitioning.partition_tree import keys_to_rows, subtree_of

MAX_ROWS: Final = 100
"""Rows of VALUES, or keys in an IN list."""

_PLANS: Final = (Project, Filter, OneRow, Derived, Limit, Sort, Cut, Distinct, Aggregate)
_RESTARTABLE_PLANS: Final = (
    *_PLANS,
    *(Scan, Join, Values, ParamRows, SetOperation, With, CteScan, Window, LimitWithTies),
)
_AGGREGATES: Final = frozenset(("count", "sum", "min", "max", "avg", "bool_and", "bool_or"))
_EXPRESSIONS: Final = (
    *HARMLESS,
    Case,
    Clock,
    Coalesce,
    InList,
    IsDistinct,
    IsTruth,
    ParamList,
    Exists,
    ScalarSubquery,
    *(Accumulator, Fold, InArray, InSubquery, HasMatch, Quantified, RowSubquery),
)


def is_short(bound: BoundStatement, dictionary: Dictionary) -> bool:
    """Whether this statement touches a few rows, by their keys, and calls nothing.

    Args:
        bound: the statement, with its access paths chosen.
        dictionary: where other tables may refer to the one that it changes.
    """
    if bound.tables or bound.has_triggers:
        return False
    change = bound.change
    if change is None:
        return bound.query is not None and has_few_rows(bound.query, dictionary) and _is_quick(bound.query)
    if not isinstance(change, (Insert, Update, Delete)) or is_referred_to(change, dictionary):
        return False
    parts = tuple(_expressions(change, dictionary))
    return has_few_rows(parts, dictionary) and _is_quick(parts, dictionary)


def sequence_demand(bound: BoundStatement, dictionary: Dictionary) -> dict[Sequence, int]:
    """The number of values that one run of a short change takes, by sequence."""
    demand: dict[Sequence, int] = {}
    if isinstance(bound.change, (Insert, Update, Delete)):
        parts = list(walk(tuple(_expressions(bound.change, dictionary))))
        rows = max((_length(part) for part in parts if isinstance(part, (Values, ParamRows))), default=1)
        for part in parts:
            if isinstance(part, Call) and (sequence := _sequence_of(part, dictionary)) is not None:
                demand[sequence] = demand.get(sequence, rows - 1) + 1
    return demand


def _sequence_of(call: Call, dictionary: Dictionary) -> Sequence | None:
    """The sequence of a call of nextval with a constant name."""
    match call:
        case Call(name="nextval", args=(Const(value=str(name)),)):
            return dictionary.sequences.get(plain_name(name))
    return None


def is_restartable(bound: BoundStatement) -> bool:
    """Whether a query has no effects, never blocks, and does a bounded amount of work between its yield points."""
    if bound.changes or bound.query is None:
        return False
    calls = LINEAR_CALLS
    for part in walk(bound.query):
        if isinstance(part, Call) and part.name == "random":  # A second start would skip values after setseed.
            return False
        if isinstance(part, Plan):
            if not isinstance(part, _RESTARTABLE_PLANS) or (isinstance(part, Limit) and part.locks):
                return False
            if isinstance(part, Scan) and isinstance(part.access, SearchAccess):
                served = walk(served_filters(part))
                calls |= {one.name for one in served if isinstance(one, Call) and gives_the_same(one)}
    return _is_quick(bound.query, calls=calls)


def has_few_rows(parts: Any, dictionary: Dictionary) -> bool:
    """Whether each scan finds at most one row, except for one short list of keys or VALUES."""
    has_list = False
    for part in walk(parts):
        if not isinstance(part, Plan):
            continue
        match part:
            case Scan(access=PointAccess(), keyed=False) | Join(kind="inner" | "left"):
                pass
            case Scan(table=table, access=SeekAccess(index=index, key=key)):
                if any(map(is_null_value, key)) or not _is_unique(dictionary, table, index):
                    return False
            case Scan(table=table, access=ListAccess(index=name, key=key, lists=lists)) if not has_list:
                has_list = True
                if any(map(is_null_value, key)) or prod(map(_length, compress(key, lists))) > MAX_ROWS:
                    return False
                if name is not None and not _is_unique(dictionary, table, name):
                    return False
            case Limit(locks=locks) if any(lock.option for lock in locks):  # it asks the leader in either lock mode
                return False
            case Values() | ParamRows() if _length(part) <= MAX_ROWS and not has_list:
                has_list = True
            case _ if not isinstance(part, _PLANS):
                return False
    return True


def _length(listed: Expr | Plan) -> int:
    """The most rows or values that a list can have. A number above `MAX_ROWS` stands for an unknown one."""
    match listed:
        case Values(rows=rows):
            return len(rows)
        case ParamRows(most=most):
            return most
        case InList(items=items):
            return sum(item.most if isinstance(item, ParamList) else 1 for item in items)
    return MAX_ROWS + 1


def _is_unique(dictionary: Dictionary, table: str, index: str) -> bool:
    if any(key.name == index for key in dictionary.tables[table].unique_keys):
        return True
    return any(other.name == index and other.unique for other in dictionary.indexes_of(table))


def _is_quick(parts: Any, sequences: Dictionary | None = None, calls: frozenset[str] = QUICK_CALLS) -> bool:
    """Whether the expressions take little time. They may call nextval for the sequences of the given dictionary."""
    for part in walk(parts):
        if isinstance(part, Call):
            if part.template.startswith("own_"):  # a user-defined function may overload a listed name
                return False
            if (
                not part.is_quick
                and part.name not in calls
                and (sequences is None or _sequence_of(part, sequences) is None)
            ):
                return False
        elif isinstance(part, AggregateCall):
            if part.name not in _AGGREGATES or part.template:
                return False
        elif isinstance(part, Expr) and not isinstance(part, _EXPRESSIONS):
            return False
    return True


def _expressions(change: Insert | Update | Delete, dictionary: Dictionary) -> Iterable[Any]:
    row = change.row
    for table in subtree_of(dictionary, row.table):
        for definition in dictionary.indexes_of(table.name):
            index = bound_index(table, definition, dictionary)
            yield from (index.parts, index.where)
    yield from (change.source, *(check for _, check in row.checks), *(value for _, value in row.generated))
    yield from (check.condition for check in row.write_checks)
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


def is_referred_to(change: Insert | Update | Delete, dictionary: Dictionary) -> bool:
    """Whether rows of other tables, however many, may have to be looked at, or to follow, because a key goes."""
    if isinstance(change, Insert) and (change.conflict is None or change.conflict.new_row is None):
        return False
    table = change.row.table
    references = keys_to_rows(dictionary, table.name)
    if table.partition_key is not None:
        return bool(references)
    if not isinstance(change, Update):
        return any(isinstance(change, Insert) or not _is_one_lookup(dictionary, *one) for one in references)
    names = {name for _, key in references for name in key.parent_columns}
    columns = enumerate(table.column_names)
    return not all(is_column(change.new_row[i], change.target_rel, i) for i, name in columns if name in names)


def _is_one_lookup(dictionary: Dictionary, child: Table, key: ForeignKey) -> bool:
    """Whether deleting a referenced row only needs a look into an index of the referencing table."""
    indexed = [one.column_names for one in dictionary.indexes_of(child.name) if one.is_plain and one.method == "btree"]
    indexed += [unique.columns for unique in child.unique_keys]
    return key.on_delete in ONLY_CHECKS and any({*columns} == {*key.columns} for columns in indexed)
