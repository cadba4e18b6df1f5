"""Classifies expressions by volatility.

A non-volatile result may be reused. A volatile function must be called exactly as often as SQL specifies.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import (
    Call,
    Clock,
    Const,
    Expr,
    Param,
    Quantified,
    RowSubquery,
    ScalarSubquery,
    null,
)
from exdbsql.engine.query.ir.plan import (
    AggregateCall,
    CteScan,
    Limit,
    LimitWithTies,
    Recursive,
    Window,
    rewrite,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.statements import BoundStatement, as_tuple
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLE_FUNCTIONS

_PARTIAL_FUNCTIONS: Final = frozenset(
    (
        *("ln", "log", "log10", "sqrt", "asin", "acos", "to_date", "to_number", "make_date", "decode", "convert_from"),
        *(
            f"{kind}_{name}"
            for kind in ("json", "jsonb")
            for name in ("array_length", "array_elements", "array_elements_text", "each", "each_text", "object_keys")
        ),
    )
)
"""Built-in functions that raise an error for ordinary values of their argument types."""


def gives_the_same(value: Any) -> bool:
    """Whether a plan or an expression may be repeated, or replaced by an earlier result for the same inputs."""
    if is_volatile(value) or any(called_routines(value)):  # Even a stable routine may send notices.
        return False
    if locks_rows(value):
        return False
    return not any(_is_of_program(item) for item in walk(value) if isinstance(item, Call))


def _is_of_program(call: Call) -> bool:
    functions = [function for _, function in call.names if not isinstance(function, (str, tuple))]
    return not all(str(getattr(function, "__module__", None)).startswith("exdbsql.") for function in functions)


def is_volatile(value: Any) -> bool:
    """Whether a plan or an expression calls a volatile function, or reads the session's state."""
    return any(needs_session(item) or _is_volatile_routine(item) for item in walk(value))


def needs_session(item: object) -> bool:
    """Whether a node is the call of a built-in function that is volatile or reads the session's state."""
    return isinstance(item, Call) and (item.volatility == "volatile" or "txn." in item.template)


def not_isolated(what: str) -> NotSupportedError:
    """The error for something that a routine cannot use without a session."""
    return NotSupportedError(
        f"a function in an index cannot use {what}", detail="Every node computes the keys itself, without a session."
    )


def require_isolated(value: Any) -> None:
    """Raise 0A000 unless a plan or an expression depends only on its parameters, and certainly ends."""
    for item in walk(value):
        if isinstance(item, Clock):
            raise not_isolated("the current time")
        if isinstance(item, Recursive):
            raise not_isolated("a recursive query")
        if isinstance(item, Call) and item.routine is None:
            if needs_session(item) or "txn" in item.template:
                raise not_isolated("a system catalog" if item.name == "system_rows" else item.name)
        elif isinstance(item, AggregateCall) and item.machine is not None:
            require_isolated((item.machine.step, item.machine.final))


def evaluated_parts(bound: BoundStatement) -> tuple[Any, ...]:
    """All plans and expressions of a statement, for `walk`."""
    rows = tuple((change.row.checks, change.row.generated) for change in bound.changes)
    return as_tuple((bound.query, bound.change, bound.tables)), rows


def called_routines(value: Any) -> Iterator[Routine]:
    """The routines of the dictionary that a plan or an expression calls."""
    for item in walk(value):
        if isinstance(item, Call):
            if item.routine is not None:
                yield item.routine.routine
        elif isinstance(item, AggregateCall) and item.machine is not None:
            yield from called_routines((item.machine.step, item.machine.final))


def uses_system_tables(value: Any) -> bool:
    """Whether a function on system tables is called. Like a volatile routine, it may write and move the snapshot."""
    return not SYSTEM_TABLE_FUNCTIONS.isdisjoint([item.name for item in walk(value) if type(item) is Call])


def _is_volatile_routine(item: object) -> bool:
    if isinstance(item, Call):
        return item.routine is not None and item.routine.routine.volatility == "volatile"
    machine = item.machine if isinstance(item, AggregateCall) else None
    return machine is not None and differs_per_call((machine.step, machine.final))


def differs_per_call(value: Any) -> bool:
    """Like `is_volatile`, but without the functions that only read the session's state, such as ``current_user``."""
    return any(map(is_volatile_call, walk(value)))


def is_volatile_call(item: object) -> bool:
    """Whether a node itself calls a volatile function."""
    return (isinstance(item, Call) and item.volatility == "volatile") or _is_volatile_routine(item)


def volatile_functions(value: Any) -> frozenset[str]:
    """The names of the called functions that may act, or read the clock or a sequence. Those of the program count."""
    return frozenset(
        item.name
        for item in walk(value)
        if isinstance(item, Call) and item.name not in ("random", "gen_random_uuid", "uuidv4")
        if item.volatility == "volatile" or item.template.startswith("own_")
    )


def differs_per_row(value: Any) -> bool:
    """Like `differs_per_call`, for a condition. A subquery that reads no outer row runs once, whatever it calls."""
    return differs_per_call(value) and differs_per_call(rewrite(value, without_fixed_subquery))


def without_fixed_subquery(expr: Expr) -> Expr | None:
    """For `rewrite`: NULL in place of a subquery that runs once for the statement."""
    plan = None if isinstance(expr, Quantified) and expr.is_repeated else getattr(expr, "plan", None)
    if plan is None or used_rels(plan) or differs_per_call((getattr(expr, "arg", None), getattr(expr, "args", None))):
        return None
    return null()


def locks_rows(value: Any) -> bool:
    """Whether a plan or an expression has a locking clause."""
    return any(type(item) is Limit and item.locks for item in walk(value))


def has_effects(value: Any) -> bool:
    """Whether a plan or an expression locks rows or calls a volatile function."""
    return differs_per_call(value) or locks_rows(value)


def may_move(value: Any) -> bool:
    """Whether a rule may change how often a plan or an expression runs. Functions of the program may have effects."""
    for item in walk(value):
        if type(item) is Call and (item.volatility == "volatile" or item.template.startswith("own_")):
            return False
        if (type(item) is Limit and item.locks) or (type(item) in (Call, AggregateCall) and _is_volatile_routine(item)):
            return False
    return True


def needs_guard(value: Any) -> bool:
    """Whether an expression acts, or has a call that other conditions may protect (`rejects_values`)."""
    return has_effects(value) or any(isinstance(item, Call) and rejects_values(item) for item in walk(value))


def rejects_values(call: Call) -> bool:
    """Whether a call is a division by a column, a parse, a partial function such as ``ln``, or a routine."""
    if call.name == "cast" and call.args and (source := call.args[0].type) and call.type:
        return (source.is_text or source.is_json) and not call.type.is_text
    if call.name in ("/", "%", "mod", "div") and call.routine is None:
        return not isinstance(call.args[-1], (Const, Param))
    return call.routine is not None or (call.name in _PARTIAL_FUNCTIONS and bool(used_rels(call)))


def is_observable(value: Any) -> bool:
    """Whether running a plan or an expression may act, fail or never end. A common table counts, unseen."""
    for item in walk(value):
        match item:
            case Call(template="{0}", checked=False) | AggregateCall(name="count" | "min" | "max", machine=None):
                pass
            case Call() | AggregateCall() | ScalarSubquery() | RowSubquery():
                return True
            case CteScan() | Recursive() | Limit() | LimitWithTies() | Window():
                return True
    return False
