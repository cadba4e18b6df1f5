"""Decimal contexts that are independent of the host program.

Decimal arithmetic uses the context of the current thread, and ``decimal.Context()`` copies every omitted field from
``decimal.DefaultContext``. The host program may change both. Therefore every context is created by `new_context`, and
the entry points of the database install one while they run.

An entry point installs it in a copy of the caller's context variables.

A session has its own context variables, with an exact context and the DateStyle. Its statements copy the caller's only
if the database has user-defined functions.
"""

from collections.abc import Callable, Iterable
from contextvars import copy_context
from decimal import (
    MAX_PREC,
    ROUND_HALF_EVEN,
    Context,
    Decimal,
    DecimalException,
    DivisionByZero,
    InvalidOperation,
    Overflow,
    getcontext,
    setcontext,
)
from functools import wraps
from typing import Any, Final


def new_context(
    prec: int = 28,
    rounding: str = ROUND_HALF_EVEN,
    Emin: int = -999_999,
    Emax: int = 999_999,
    traps: Iterable[type[DecimalException]] = (InvalidOperation, DivisionByZero, Overflow),
) -> Context:
    """Create a context like ``decimal.Context()``, with Python's initial defaults for the omitted fields."""
    return Context(prec, rounding, Emin, Emax, capitals=1, clamp=0, flags=[], traps=list(traps))


EXACT: Final = new_context(MAX_PREC)
"""For operations that must not round, such as ``scaleb``. It is not suitable for division."""


def negated(value: Any) -> Any:
    """Return ``-value``. Unlike the operator, this does not round a Decimal to the current context."""
    return EXACT.minus(value) if type(value) is Decimal else -value


def in_own_context[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate an entry point, so that it neither reads nor changes the caller's decimal context."""
    template = new_context()

    @wraps(function)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        variables = copy_context()
        variables.run(setcontext, template.copy())
        return variables.run(function, *arguments, **options)

    return call


class NumericContext(Context):
    """The context for exact numeric arithmetic. Generated code recognizes it by its class."""

    def __init__(self, model: Context) -> None:
        super().__init__(model.prec, model.rounding, model.Emin, model.Emax, 1, 0, [], dict(model.traps))


class SessionContext(Context):
    """The context in which the statements of one session run.

    Attributes:
        host: the context of the caller of the running statement.
    """

    host: Context

    def __init__(self) -> None:
        standard = new_context()
        super().__init__(standard.prec, standard.rounding, standard.Emin, standard.Emax, 1, 0, [], dict(standard.traps))


def in_host_context[T](function: Callable[..., T]) -> Callable[..., T]:
    """Wrap host code that a statement calls, so that it cannot change the statement's context.

    The code gets the host's context. If the statement has installed a more precise one, the code gets a copy of that.
    """

    def call(*arguments: object) -> T:
        own = getcontext()
        try:
            setcontext(own.host if type(own) is SessionContext else own.copy())
            return function(*arguments)
        finally:
            setcontext(own)

    return call
