"""Finds the calls of nextval whose number a statement can announce before it takes the first value."""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Const, Expr, Param
from exdbsql.engine.query.ir.plan import Plan, Project, used_rels, walk
from exdbsql.engine.query.ir.setting_dependence import calls_setter
from exdbsql.engine.query.ir.volatility import called_routines

_FUNCTIONS: Final = ("nextval", "currval", "lastval", "setval")
_NEXT: Final = "txn.sequences.next("


def draws(exprs: Sequence[Expr]) -> bool:
    """Whether a row has a column that takes a value whatever the row is."""
    return any(map(_always_draws, exprs))


def late_draws(plan: Project) -> set[int]:
    """The positions of such columns. It is empty if another call could notice that they are computed last."""
    late = {at for at, expr in enumerate(plan.exprs) if _always_draws(expr)}
    others = (plan.child, *(expr for at, expr in enumerate(plan.exprs) if at not in late)) if late else ()
    if any(routine.volatility == "volatile" for routine in called_routines(others)):
        return set()
    return set() if uses_sequences(others) or calls_setter(others) else late


def uses_sequences(value: object) -> bool:
    """Whether plans or expressions call a sequence function."""
    return any(isinstance(part, Call) and part.name in _FUNCTIONS for part in walk(value))


def batch_draw(expr: Expr) -> Call | None:
    """The call of nextval in such a column, if it names the same sequence for all rows."""
    call = _without_casts(expr)
    assert isinstance(call, Call)
    is_fixed = all(isinstance(arg, (Const, Param)) and not arg.nullable for arg in call.args)
    return call if is_fixed and call.template.startswith(_NEXT) else None


def batch_template(call: Call) -> str:
    """The template of all values of a `batch_draw`. Its second argument is their number."""
    return call.template.replace(_NEXT, "txn.sequences.next_many({1}, ")


def _without_casts(expr: Expr) -> Expr:
    while isinstance(expr, Call) and expr.name == "cast" and len(expr.args) == 1:
        expr = expr.args[0]
    return expr


def _always_draws(expr: Expr) -> bool:
    expr = _without_casts(expr)
    if not (isinstance(expr, Call) and expr.name == "nextval") or used_rels(expr.args):
        return False
    return not any(isinstance(part, Plan) for part in walk(expr.args))
