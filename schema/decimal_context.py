"""Decimal contexts that are independent of the host program.

Decimal arithmetic uses the context of the current thread, and ``decimal.Context()`` copies every omitted field from
``decimal.DefaultContext``. The host program may change both. Therefore every context is created by `new_context`, and
the entry points of the database install one while they run.
"""

from collections.abc import Callable, Iterable
from decimal import (
    ROUND_HALF_EVEN,
    Context,
    DecimalException,
    DivisionByZero,
    InvalidOperation,
    Overflow,
    getcontext,
    setcontext,
)
from functools import wraps
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
T = TypeVar("T")


def new_context(
    prec: int = 28,
    rounding: str = ROUND_HALF_EVEN,
    Emin: int = -999_999,
    Emax: int = 999_999,
    traps: Iterable[type[DecimalException]] = (InvalidOperation, DivisionByZero, Overflow),
) -> Context:
    """Create a context like ``decimal.Context()``, with Python's initial defaults for the omitted fields."""
    return Context(prec, rounding, Emin, Emax, capitals=1, clamp=0, flags=[], traps=list(traps))


def in_own_context(function: Callable[P, T]) -> Callable[P, T]:
    """Decorate an entry point, so that it neither reads nor changes the caller's decimal context."""
    template = new_context()

    @wraps(function)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        outer = getcontext()
        try:
            setcontext(template.copy())
            return function(*arguments, **options)
        finally:
            setcontext(outer)

    return call
