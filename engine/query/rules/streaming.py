"""Decides which queries have a streaming form, which computes rows while a client reads earlier ones.

That form may be suspended, abandoned, or resumed after its transaction has ended. It must therefore have no effects,
and must read nothing but permanent tables at its snapshot.
"""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Column, Const, Param
from exdbsql.engine.query.ir.plan import (
    AggregateCall,
    CteScan,
    FunctionScan,
    Limit,
    ParamRows,
    Project,
    ProjectSet,
    Scan,
    Values,
    walk,
)
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.ir.volatility import VOLATILE
from exdbsql.schema.model.dictionary import Dictionary

_MAKES_ROWS: Final = (FunctionScan, ProjectSet, CteScan, Values, ParamRows)
_WITHOUT_SESSION: Final = frozenset({"random", "gen_random_uuid", "clock_timestamp", "timeofday"})


def bounding_tables(bound: BoundStatement) -> list[str] | None:
    """Tables whose cross product is at least as large as the result, or None if the query can make rows or values."""
    tables = []
    for part in walk(bound.query):
        if isinstance(part, Scan):
            tables.append(part.table)
        elif isinstance(part, _MAKES_ROWS) or (
            isinstance(part, Project) and not all(isinstance(one, (Column, Param, Const)) for one in part.exprs)
        ):
            return None
    return tables


def may_stream(bound: BoundStatement, dictionary: Dictionary) -> bool:
    """Whether a statement is such a query."""
    if bound.query is None or bound.tables:
        return False
    for part in walk(bound.query):
        match part:
            case Call(name=name, template=template) if name not in _WITHOUT_SESSION:
                if name in VOLATILE or "txn" in template or template.startswith("own_"):
                    return False
            case AggregateCall(template=template) if "own_" in template:  # user-defined
                return False
            case Limit(locks=locks) if locks:
                return False
            case Scan(table=table) if table not in dictionary.tables or dictionary.tables[table].is_temporary:
                return False
    return True
