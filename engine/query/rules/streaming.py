"""Decides which queries have a streaming form, which computes rows while a client reads earlier ones.

That form may be suspended, abandoned, or resumed after its transaction has ended. It must therefore have no effects,
and must read nothing but permanent tables at its snapshot.
"""

from exdbsql.engine.query.ir.expressions import Call, Column, Const, Param
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    AggregateCall,
    Cut,
    Derived,
    Distinct,
    Filter,
    FunctionScan,
    Join,
    Limit,
    LimitWithTies,
    OneRow,
    PartitionedAccess,
    Plan,
    PointAccess,
    Project,
    ProjectSet,
    Scan,
    SetOperation,
    Sort,
    Values,
    Window,
    walk,
)
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN, UUID, SqlType


def unbounded_columns(bound: BoundStatement) -> tuple[int, ...]:
    """The result columns in which the query may build values of any size. Values in memory take no more of it."""
    return wide_columns(bound) if any(map(_builds_values, walk(bound.query))) else ()


def wide_columns(bound: BoundStatement) -> tuple[int, ...]:
    """The result columns whose values may have any size."""
    return tuple(at for at, column in enumerate(bound.columns) if not _is_narrow(column.type))


def _builds_values(part: object) -> bool:
    if isinstance(part, Project):
        return not all(isinstance(one, (Column, Param, Const)) or _is_narrow(one.type) for one in part.exprs)
    return isinstance(part, (FunctionScan, ProjectSet, Values))


def _is_narrow(kind: SqlType | None) -> bool:
    return kind is not None and not kind.is_array and (kind.is_numeric or kind.is_temporal or kind in (BOOLEAN, UUID))


@recursive
def bounding_tables(plan: Plan | None) -> list[str] | None:
    """Tables whose cross product is about as large as the result at most, or None if the plan can make more rows."""
    match plan:
        case OneRow() | Aggregate(scalar=True) | Scan(access=PointAccess()):
            return []
        case Scan():
            return None if isinstance(plan.access, PartitionedAccess) else [plan.table]
        case Project() | Filter() | Sort() | Cut() | Limit() | LimitWithTies() | Distinct() | Aggregate() | Window():
            return bounding_tables(plan.child)
        case Derived():
            return bounding_tables(plan.plan)
        case Join(kind="inner" | "left", right_unique=True):
            return bounding_tables(plan.left)
        case Join() | SetOperation():
            left, right = bounding_tables(plan.left), bounding_tables(plan.right)
            return None if left is None or right is None else left + right
    return None


def may_stream(bound: BoundStatement, dictionary: Dictionary) -> bool:
    """Whether a statement is such a query."""
    if bound.query is None or bound.tables:
        return False
    for part in walk(bound.query):
        match part:
            case Call(template=template) if template != "random_number(txn)":
                if "txn" in template or template.startswith("own_"):
                    return False
            case AggregateCall(template=template) if "own_" in template:  # user-defined
                return False
            case Limit(locks=locks) if locks:
                return False
            case Scan(table=table) if table not in dictionary.tables or dictionary.tables[table].is_temporary:
                return False
    return True
