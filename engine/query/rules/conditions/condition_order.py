"""Chooses the order in which the conditions of one plan node run."""

from collections.abc import Callable, Sequence

from exdbsql.engine.query.ir.expressions import Call, Compare, Expr
from exdbsql.engine.query.ir.leakproof import behind_barrier
from exdbsql.engine.query.ir.plan import Scan, holds_plan, used_rels, walk
from exdbsql.engine.query.ir.setting_dependence import calls_setter, reads_settings
from exdbsql.engine.query.ir.volatility import differs_per_call, differs_per_row


def order_key(conditions: Sequence[Expr]) -> Callable[[Expr], float]:
    """Volatile conditions run last, so that ``pg_try_advisory_lock(id)`` runs only for the rows that meet the others.

    The result of the others may depend on ``set_config``. With that call, the order is therefore PostgreSQL's.
    """
    return _cost if calls_setter(tuple(conditions)) else differs_per_row


def in_order(conditions: Sequence[Expr]) -> tuple[Expr, ...]:
    """Sort conditions by `order_key`."""
    return tuple(sorted(conditions, key=order_key(conditions)) if len(conditions) > 1 else conditions)


def barrier_filters(scan: Scan, conditions: Sequence[Expr]) -> tuple[Expr, ...]:
    """Add to the filters of a scan that hides rows. Only a cheaper ``set_config`` that reads no row precedes them."""
    setters = [c for c in conditions if calls_setter(c) and not used_rels(c) and not holds_plan(c)]
    early = [c for c in setters if any(_cost(c) < _cost(own) for own in scan.filters)]
    return (*early, *scan.filters, *(behind_barrier(c, scan.rel) for c in in_order(conditions) if c not in early))


def _cost(condition: Expr) -> float:
    """PostgreSQL counts operators. It derives equalities from equivalence classes, after the others of their cost."""
    is_derived = isinstance(condition, Compare) and condition.op == "==" and not differs_per_call(condition)
    return sum(map(_operators, walk(condition))) + is_derived / 2


def _operators(node: object) -> int:
    if not isinstance(node, Call):
        return isinstance(node, Compare)
    if node.routine is not None:
        return 100
    if node.template == "{0}" or not (used_rels(node) or differs_per_call(node) or reads_settings(node)):
        return 0  # PostgreSQL folds it.
    uses_text_form = node.name == "cast" and node.known_type.is_text != node.args[0].known_type.is_text
    return 2 if uses_text_form else 1
