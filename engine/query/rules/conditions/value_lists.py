"""Normalizes membership tests to the forms that access paths and code generation recognize.

``a = 1 OR a = 2`` becomes ``a IN (1, 2)``. ``a = ANY (array)`` with a row-independent array becomes a set lookup. With
a subquery, ``= ANY`` becomes IN and ``<> ALL`` becomes NOT IN. A long ``(a = 1 AND b = 2) OR ...`` becomes a row IN.
All rewrites hold in three-valued logic.
"""

from __future__ import annotations

from typing import Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Column,
    Compare,
    Const,
    Expr,
    InArray,
    InList,
    InSubquery,
    Logical,
    Not,
    Param,
    ParamList,
    Quantified,
    conjuncts,
)
from exdbsql.engine.query.ir.plan import OutputColumn, Plan, Values, rewrite, used_rels
from exdbsql.engine.query.ir.volatility import differs_per_call
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.schema.types.sql_types import BOOLEAN

_ANY: Final = "== ANY"
_FEWEST_ROWS: Final = 8


def apply(plan: Plan, statistics: Statistics) -> Plan:
    """Rewrite every expression of the plan."""
    return rewrite(plan, _changed)


def _changed(expr: Expr) -> Expr | None:
    match expr:
        case Logical(op="or") if not differs_per_call(expr):
            return _as_row_list(expr) or _with_lists(expr)
        case Call(name=name, args=(arg, array)) if name == _ANY and not (used_rels(array) or differs_per_call(array)):
            return InArray(BOOLEAN, True, arg, array)
        case Quantified(op="==", every=False, is_repeated=False) | Quantified(op="!=", every=True):
            found: Expr = InSubquery(BOOLEAN, True, (rewrite(expr.arg, _changed),), rewrite(expr.plan, _changed))
            return Not(BOOLEAN, True, found) if expr.every else found
    return None


def _as_row_list(expr: Logical) -> Expr | None:
    """The row IN for an OR whose arms all equate the same columns of one relation with values."""
    if len(expr.args) < _FEWEST_ROWS or len(used_rels(expr)) > 1:
        return None
    keys, rows = set(), []
    for arm in expr.args:
        parts = conjuncts(arm)
        pairs = [found for part in parts if isinstance(part, Compare) and (found := _values_of(part))]
        if not 1 < len(pairs) == len(parts):
            return None
        keys.add(tuple(column for column, _ in pairs))
        rows.append(tuple(value for _, (value,) in pairs))
    if len(keys) > 1:
        return None
    columns = tuple(OutputColumn("value", value.type, expr.nullable) for value in rows[0])
    return InSubquery(BOOLEAN, expr.nullable, keys.pop(), Values(tuple(rows), columns))


def _with_lists(expr: Logical) -> Expr | None:
    """An OR whose equalities of one column with values are gathered in lists; None where there are none to gather."""
    groups: dict[object, list[Expr]] = {}
    for at, arg in enumerate(expr.args):
        found = _values_of(arg)
        groups.setdefault(at if found is None else (found[0].rel, found[0].index), []).append(arg)
    if len(groups) == len(expr.args):
        return None
    parts = [_joined(args) if len(args) > 1 else rewrite(args[0], _changed) for args in groups.values()]
    return parts[0] if len(parts) == 1 else Logical(BOOLEAN, expr.nullable, "or", tuple(parts))


def _joined(args: list[Expr]) -> Expr:
    lists = [found for arg in args if (found := _values_of(arg)) is not None]
    items = tuple(dict.fromkeys(item for _, found in lists for item in found))
    return InList(BOOLEAN, any(arg.nullable for arg in args), lists[0][0], items)


def _values_of(condition: Expr) -> tuple[Column, tuple[Expr, ...]] | None:
    """The column of ``column = value`` or ``column IN (values)``, and the values, which are the same for all rows."""
    if isinstance(condition, Compare) and condition.op == "==":
        for column, value in ((condition.left, condition.right), (condition.right, condition.left)):
            if isinstance(column, Column) and isinstance(value, (Const, Param)):
                return column, (value,)
    if not isinstance(condition, InList) or not isinstance(condition.arg, Column):
        return None
    is_fixed = all(isinstance(item, (Const, Param, ParamList)) for item in condition.items)
    return (condition.arg, condition.items) if is_fixed else None
