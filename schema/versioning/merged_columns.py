"""Keeps the texts valid that rely on a USING column being one side of its join, as it is in release 0.3.0.

Such a column has the common type of both sides. With ``integer`` and ``bigint``, it then fits no function of an integer,
and GROUP BY no longer covers the narrower side. A text that fails after such a join is bound again the former way.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import wraps
from typing import Final, ParamSpec, TypeVar

from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.versioning.overrides import in_startup_schema

P = ParamSpec("P")
T = TypeVar("T")

_is_one_sided: Final = ContextVar("is_one_sided", default=False)
_attempts: Final[ContextVar[tuple[list[bool], ...]]] = ContextVar("attempts", default=())
"""For each text that is being bound, whether it has used both sides. Deep recursion copies the context, hence lists."""


def use_both_sides() -> bool:
    """Whether a join may do so. The binder asks only where that changes the column."""
    if _is_one_sided.get() or in_startup_schema():
        return False
    for has_used in _attempts.get():
        has_used[0] = True
    return True


@contextmanager
def one_sided_joins() -> Iterator[None]:
    """Bind joins the former way."""
    token = _is_one_sided.set(True)
    try:
        yield
    finally:
        _is_one_sided.reset(token)


def or_one_sided(bind: Callable[P, T]) -> Callable[P, T]:
    """Give a function that binds a whole text its second attempt. If both fail, the first error is raised."""

    @wraps(bind)
    def call(*arguments: P.args, **options: P.kwargs) -> T:
        has_used = [False]
        token = _attempts.set((*_attempts.get(), has_used))
        try:
            return bind(*arguments, **options)
        except ProgrammingError:
            if has_used[0]:
                with one_sided_joins(), suppress(ProgrammingError):
                    return bind(*arguments, **options)
            raise
        finally:
            _attempts.reset(token)

    return call
