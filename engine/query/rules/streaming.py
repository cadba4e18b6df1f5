"""Decides which queries have a streaming form, which computes rows while a client reads earlier ones.

That form may be suspended, abandoned, or resumed after its transaction has ended. It must therefore have no effects,
and must read nothing but permanent tables at its snapshot.
"""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call
from exdbsql.engine.query.ir.plan import AggregateCall, Limit, Scan, walk
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.ir.volatility import VOLATILE
from exdbsql.schema.model.dictionary import Dictionary

_WITHOUT_SESSION: Final = frozenset({"random", "gen_random_uuid", "clock_timestamp", "timeofday"})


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
